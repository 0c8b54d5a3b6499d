//! The files of a ZooKeeper server, and Java's command line.

use anyhow::{Context, Result};
use std::fs;
use std::io::{self, Write};
use std::net::{Ipv4Addr, TcpStream, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The main class of Java's server.
pub const SERVER_CLASS: &str = "org.apache.zookeeper.server.quorum.QuorumPeerMain";

/// The lines of zoo.cfg with the data directory and the client port. Without `ip`, the server
/// listens on all addresses.
pub fn base_config(data_dir: &Path, ip: Option<Ipv4Addr>, port: u16) -> String {
    // java.util.Properties treats a backslash as an escape character.
    let data_dir = data_dir.display().to_string().replace('\\', "\\\\");
    let address = ip.map(|ip| format!("clientPortAddress={ip}\n")).unwrap_or_default();
    format!("dataDir={data_dir}\nclientPort={port}\n{address}")
}

/// Creates the data directory with its `myid`, and writes `config` beside it. Returns the path of
/// the configuration file.
pub fn write_files(data_dir: &Path, id: usize, config: &str) -> Result<PathBuf> {
    let write = |path: &Path, text: &str| {
        fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
    };
    let config_path = data_dir.with_extension("cfg");
    fs::create_dir_all(data_dir)
        .with_context(|| format!("cannot create {}", data_dir.display()))?;
    write(&data_dir.join("myid"), &id.to_string())?;
    write(&config_path, config)?;
    Ok(config_path)
}

/// The classpath of a bundle of jars that `cargo xtask peers` has fetched.
pub fn classpath(bundle: &Path) -> Result<String> {
    let list = bundle.join("classpath");
    let jars =
        fs::read_to_string(&list).with_context(|| format!("cannot read {}", list.display()))?;
    let jars: Vec<String> =
        jars.lines().map(|jar| bundle.join(jar).display().to_string()).collect();
    Ok(jars.join(":"))
}

/// Sends a four-letter word, and returns the response. `timeout` applies to each read.
pub fn four_letter_word(
    address: impl ToSocketAddrs,
    word: &str,
    timeout: Duration,
) -> io::Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.write_all(word.as_bytes())?;
    io::read_to_string(stream)
}
