//! Starts servers on loopback, for the benchmarks that need other settings than `quorate bench`
//! offers.
//!
//! It does not use the launcher in `cli::processes`, because every `cargo xtask` command would
//! first have to build that crate.

use std::fs::{self, File};
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Child, Command};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Product {
    Etcd,
    ZooKeeper,
}

pub(super) struct Addresses {
    pub(super) client: SocketAddr,
    pub(super) peer: SocketAddr,
    pub(super) election: SocketAddr,
}

/// A server process that is killed on drop.
pub(super) struct Server(Child);

impl Product {
    pub(super) fn name(self) -> &'static str {
        if self == Product::Etcd { "etcd" } else { "zookeeper" }
    }
}

/// Returns unused addresses for `count` members.
pub(super) fn free_addresses(count: usize) -> io::Result<Vec<Addresses>> {
    let listeners =
        (0..3 * count).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<io::Result<Vec<_>>>()?;
    let addresses =
        listeners.iter().map(TcpListener::local_addr).collect::<io::Result<Vec<_>>>()?;
    Ok(addresses
        .chunks(3)
        .map(|chunk| Addresses { client: chunk[0], peer: chunk[1], election: chunk[2] })
        .collect())
}

/// Returns the flags with the name and the addresses of an etcd member.
pub(super) fn etcd_flags(members: &[Addresses], member: usize, client_scheme: &str) -> Vec<String> {
    let Addresses { client, peer, .. } = &members[member];
    let peers: Vec<String> =
        members.iter().zip(0..).map(|(other, id)| format!("m{id}=http://{}", other.peer)).collect();

    let mut flags =
        vec![format!("--name=m{member}"), format!("--initial-cluster={}", peers.join(","))];
    flags.extend(
        ["listen-client", "advertise-client"]
            .map(|flag| format!("--{flag}-urls={client_scheme}://{client}")),
    );
    flags.extend(
        ["listen-peer", "initial-advertise-peer"]
            .map(|flag| format!("--{flag}-urls=http://{peer}")),
    );
    flags
}

impl Server {
    /// Starts an etcd member in `dir`. `quorate` is the command that runs the binary.
    pub(super) fn etcd(mut quorate: Command, dir: &Path, flags: &[String]) -> io::Result<Server> {
        Server::spawn(quorate.arg("etcd").args(flags), dir)
    }

    /// Starts a ZooKeeper server in `dir`. `quorate` is the command that runs the binary.
    pub(super) fn zookeeper(mut quorate: Command, dir: &Path, config: &str) -> io::Result<Server> {
        fs::write(
            dir.join("zoo.cfg"),
            format!("maxClientCnxns=0\nadmin.enableServer=false\n{config}\n"),
        )?;
        Server::spawn(quorate.args(["zookeeper", "zoo.cfg"]), dir)
    }

    fn spawn(command: &mut Command, dir: &Path) -> io::Result<Server> {
        let log = File::create(dir.join("output"))?;
        command.current_dir(dir).stdout(log.try_clone()?).stderr(log).spawn().map(Server)
    }

    pub(super) fn pid(&self) -> u32 {
        self.0.id()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}
