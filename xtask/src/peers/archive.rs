//! Creates class data sharing (CDS) archives for Java ZooKeeper. The tests start more than a
//! hundred servers, and each uses about a quarter less CPU time with an archive.

use super::{peer_dir, staging_dir};
use crate::shell::run_quiet;
use anyhow::{Context, Result, anyhow};
use std::fs::{self, File};
use std::io::{self, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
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
    let log = staging.join("log");
    let start = || -> io::Result<(Child, u16)> {
        let classpath = fs::read_to_string(bundle.join("classpath"))?;
        let jars: Vec<String> =
            classpath.lines().map(|jar| bundle.join(jar).display().to_string()).collect();
        let [client, peers, election] = free_ports()?;
        let data = staging.join("data");
        fs::create_dir(&data)?;
        fs::write(data.join("myid"), "1")?;
        let config = format!(
            "dataDir={}\nclientPort={client}\nclientPortAddress=127.0.0.1\n\
             admin.enableServer=false\nstandaloneEnabled=false\ninitLimit=10\nsyncLimit=5\n\
             server.1=127.0.0.1:{peers}:{election}\n",
            data.display()
        );
        let config_path = staging.join("zoo.cfg");
        fs::write(&config_path, config)?;
        let output = File::create(&log)?;
        let mut server = Command::new(peer_dir("java").join("bin/java"));
        server
            .args(["-XX:+UseSerialGC", &format!("-XX:ArchiveClassesAtExit={}", archive.display())])
            .args(["-cp", &jars.join(":"), "org.apache.zookeeper.server.quorum.QuorumPeerMain"])
            .arg(config_path)
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output);
        Ok((server.spawn()?, client))
    };
    let (mut server, port) = start()?;
    let started = Instant::now();
    while !is_serving(port) && started.elapsed() < Duration::from_secs(60) {
        std::thread::sleep(Duration::from_millis(50));
    }
    run_quiet(Command::new("kill").arg(server.id().to_string()))?;
    server.wait()?;
    fs::rename(archive, bundle.join(ARCHIVE))
        .map_err(|_| anyhow!(fs::read_to_string(log).unwrap_or_default()))?;
    Ok(fs::remove_dir_all(staging)?)
}

/// An open port is not enough: the server listens before it becomes leader.
fn is_serving(port: u16) -> bool {
    let query = || -> io::Result<String> {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        stream.set_read_timeout(Some(Duration::from_secs(1)))?;
        stream.write_all(b"srvr")?;
        io::read_to_string(stream)
    };
    query().is_ok_and(|reply| reply.contains("Mode: "))
}

fn free_ports() -> io::Result<[u16; 3]> {
    let listen = || TcpListener::bind((Ipv4Addr::LOCALHOST, 0));
    // Hold all listeners at once, so that the ports are distinct.
    let listeners = [listen()?, listen()?, listen()?];
    let [client, peers, election] =
        listeners.map(|listener| listener.local_addr().map(|address| address.port()));
    Ok([client?, peers?, election?])
}
