//! Creates class data sharing (CDS) archives for Java ZooKeeper. The tests start more than a
//! hundred servers, and each uses about a quarter less CPU time with an archive.

use super::{peer_dir, staging_dir};
use anyhow::{Context, Result, anyhow};
use launcher::zookeeper::{SERVER_CLASS, base_config, classpath, four_letter_word, write_files};
use launcher::{MemberProcess, Signal, free_ports};
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

const BUNDLES: [&str; 2] = ["zookeeper-3.9.3", "zookeeper-3.8.0"];

/// Stored next to the `classpath` file, and valid only for that classpath.
const ARCHIVE: &str = "classes.jsa";

pub(super) fn write() -> Result<()> {
    for bundle in BUNDLES.map(peer_dir).iter().filter(|bundle| !bundle.join(ARCHIVE).is_file()) {
        write_for(bundle).with_context(|| {
            format!("peers: cannot create the class archive for {}", bundle.display())
        })?;
        println!("peers: class archive is ready at {}", bundle.join(ARCHIVE).display());
    }
    Ok(())
}

/// Runs a server that dumps the archive on exit. It forms a one-server ensemble, so that the
/// leader's classes are loaded.
fn write_for(bundle: &Path) -> Result<()> {
    let staging = staging_dir("archive")?;
    let archive = staging.join(ARCHIVE);
    let data_dir = staging.join("data");
    let ports = free_ports(3)?;
    let config = format!(
        "{}admin.enableServer=false\nstandaloneEnabled=false\ninitLimit=10\nsyncLimit=5\n\
         server.1=127.0.0.1:{}:{}\n",
        base_config(&data_dir, Some(Ipv4Addr::LOCALHOST), ports[0]),
        ports[1],
        ports[2]
    );
    let mut java = Command::new(peer_dir("java").join("bin/java"));
    java.args(["-XX:+UseSerialGC", &format!("-XX:ArchiveClassesAtExit={}", archive.display())])
        .args(["-cp", &classpath(bundle)?, SERVER_CLASS])
        .arg(write_files(&data_dir, 1, &config)?);
    let mut server = MemberProcess::new(&staging, "server");
    server.spawn(&mut java)?;

    let started = Instant::now();
    while !is_serving(ports[0]) && started.elapsed() < Duration::from_secs(60) {
        std::thread::sleep(Duration::from_millis(50));
    }
    server.signal(Signal::TERM);
    while !server.has_exited() {
        std::thread::sleep(Duration::from_millis(50));
    }
    fs::rename(archive, bundle.join(ARCHIVE)).map_err(|_| anyhow!(server.log_text()))?;
    Ok(fs::remove_dir_all(staging)?)
}

/// An open port is not enough: the server listens before it becomes leader.
fn is_serving(port: u16) -> bool {
    four_letter_word((Ipv4Addr::LOCALHOST, port), "srvr", Duration::from_secs(1))
        .is_ok_and(|reply| reply.contains("Mode: "))
}
