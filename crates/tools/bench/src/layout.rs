//! The addresses, network namespaces and directory of a benchmark cluster.

use crate::delay::DelayProxies;
use anyhow::{Context, Result, bail};
use dev::certificates::CertificateDir;
use launcher::free_ports;
use std::fs::{self, DirBuilder};
use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub(crate) struct ClusterLayout {
    /// Holds the members' data, logs and certificates.
    pub(crate) dir: PathBuf,
    pub(crate) members: Vec<MemberLayout>,
    pub(crate) client_tls: bool,
    pub(crate) peer_tls: bool,
    pub(crate) proxies: DelayProxies,
    /// Whether each member has the write limits of a cloud volume.
    pub(crate) cloud_disk: bool,
}

pub(crate) struct MemberLayout {
    pub(crate) client_ip: Ipv4Addr,
    pub(crate) client_port: u16,
    /// ZooKeeper only.
    pub(crate) secure_client_port: u16,
    /// The name or address that peers connect to.
    pub(crate) peer_host: String,
    pub(crate) peer_port: u16,
    /// Differs from `peer_port` if peers connect through a delaying proxy.
    pub(crate) peer_listen_port: u16,
    /// ZooKeeper only.
    pub(crate) election_port: u16,
    /// The file of the member's network namespace. With one, the member listens for peers on all
    /// addresses.
    pub(crate) namespace: Option<PathBuf>,
}

impl ClusterLayout {
    /// Like [`ClusterLayout::loopback`], with an optional delay on the peer ports. ZooKeeper's
    /// election ports have no delay.
    pub(crate) async fn delayed(
        count: u16,
        parent_dir: Option<&Path>,
        tls: bool,
        round_trip_ms: Option<u64>,
    ) -> Result<ClusterLayout> {
        if round_trip_ms.is_some() && count < 2 {
            bail!(
                "--round-trip delays only the traffic between members; omit it, or use --members 2 \
                 or more"
            );
        }

        let mut layout = ClusterLayout::loopback(count, parent_dir, tls)?;
        if let Some(round_trip) = round_trip_ms.map(Duration::from_millis) {
            for member in &mut layout.members {
                let port = layout.proxies.add(member.peer_listen_port, round_trip).await;
                member.peer_port = port.context("cannot start a delaying proxy")?;
            }
        }
        Ok(layout)
    }

    /// Places `count` members on free loopback ports. With `tls`, all connections use mutual TLS.
    pub(crate) fn loopback(
        count: u16,
        parent_dir: Option<&Path>,
        tls: bool,
    ) -> Result<ClusterLayout> {
        let ports = free_ports(4 * usize::from(count)).context("cannot find enough free ports")?;
        let members = ports.chunks(4).map(|ports| MemberLayout {
            client_ip: Ipv4Addr::LOCALHOST,
            client_port: ports[0],
            secure_client_port: ports[1],
            peer_host: Ipv4Addr::LOCALHOST.to_string(),
            peer_port: ports[2],
            peer_listen_port: ports[2],
            election_port: ports[3],
            namespace: None,
        });
        let dir = create_work_dir(parent_dir)?;
        if tls {
            CertificateDir::of(&dir).prepare()?;
        }
        Ok(ClusterLayout {
            dir,
            members: members.collect(),
            client_tls: tls,
            peer_tls: tls,
            proxies: DelayProxies::default(),
            cloud_disk: false,
        })
    }
}

/// Creates a new, private directory, by default in the system temporary directory. An existing one
/// is never reused, because the benchmark overwrites and deletes its contents, possibly as root.
pub(crate) fn create_work_dir(parent: Option<&Path>) -> Result<PathBuf> {
    let parent = parent.map_or_else(std::env::temp_dir, Path::to_owned);
    fs::create_dir_all(&parent).with_context(|| format!("cannot create {}", parent.display()))?;
    let mut number = std::process::id();
    loop {
        let dir = parent.join(format!("quorate-bench-{number}"));
        match DirBuilder::new().mode(0o700).create(&dir) {
            Ok(()) => return Ok(dir),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => number += 1,
            Err(error) => {
                return Err(error).with_context(|| format!("cannot create {}", dir.display()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn existing_work_dir_is_not_reused() {
        let first = create_work_dir(None).unwrap();
        let second = create_work_dir(None).unwrap();
        assert_ne!(first, second);
        for dir in [first, second] {
            fs::remove_dir(dir).unwrap();
        }
    }
}
