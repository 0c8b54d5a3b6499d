//! Fetches Go etcd and etcdctl.

use super::apt::Apt;
use super::{commit_staging, peer_dir, staging_dir};
use anyhow::{Context, Result, bail};
use std::path::PathBuf;

/// An upstream binary that the tests use.
struct Peer {
    /// Name in `target/peers`, without the version.
    name: &'static str,
    version: &'static str,
    /// The Debian release that provides this version.
    suite: &'static str,
    /// The Debian package.
    package: &'static str,
    /// Path of the binary within the package.
    program: &'static str,
}

const PEERS: [Peer; 4] = [
    Peer {
        name: "etcd",
        version: "3.5.16",
        suite: "trixie",
        package: "etcd-server",
        program: "usr/bin/etcd",
    },
    Peer {
        name: "etcdctl",
        version: "3.5.16",
        suite: "trixie",
        package: "etcd-client",
        program: "usr/bin/etcdctl",
    },
    Peer {
        name: "etcd",
        version: "3.4.23",
        suite: "bookworm",
        package: "etcd-server",
        program: "usr/bin/etcd",
    },
    Peer {
        name: "etcdctl",
        version: "3.4.23",
        suite: "bookworm",
        package: "etcd-client",
        program: "usr/bin/etcdctl",
    },
];

impl Peer {
    fn dir_name(&self) -> String {
        format!("{}-{}", self.name, self.version)
    }

    /// The path that tests use.
    fn binary(&self) -> PathBuf {
        peer_dir(&self.dir_name()).join(self.name)
    }
}

pub(super) fn fetch() -> Result<()> {
    for suite in ["trixie", "bookworm"] {
        let mut apt = None;
        for peer in PEERS.iter().filter(|peer| peer.suite == suite) {
            if !peer.binary().is_file() {
                let apt = match &apt {
                    Some(apt) => apt,
                    None => apt.insert(Apt::open(suite)?),
                };
                println!(
                    "peers: fetching {} {} (package {} from Debian {suite})",
                    peer.name, peer.version, peer.package
                );
                unpack(peer, apt)?;
            }
            println!(
                "peers: {} {} is ready at {}",
                peer.name,
                peer.version,
                peer.binary().display()
            );
        }
    }
    Ok(())
}

fn unpack(peer: &Peer, apt: &Apt) -> Result<()> {
    let name = peer.dir_name();
    let staging = staging_dir(&name)?;
    apt.unpack(peer.version, &[peer.package], &staging)?;
    if !staging.join(peer.program).is_file() {
        bail!("peers: package {} does not contain {}", peer.package, peer.program);
    }
    let link = staging.join(peer.name);
    std::os::unix::fs::symlink(peer.program, &link)
        .with_context(|| format!("cannot link {}", link.display()))?;
    commit_staging(&name)
}
