//! The hosts of one cluster. Each is a network namespace, and the worker's namespace is the router
//! between them.
//!
//! ```text
//!                                        for peers    for clients    proxy, on the router
//!   router and clients ─┬─ veth ── m1    192.0.2.1    198.51.100.1   203.0.113.1
//!   198.51.100.254      └─ veth ── m2    192.0.2.2    198.51.100.2   203.0.113.2
//! ```
//!
//! A partition is a set of blackhole rules between peer addresses, so senders get no error and
//! clients are not affected. All three subnets are reserved for documentation (RFC 5737).

use super::{isolation, proxy};
use crate::layout::{ClusterLayout, MemberLayout};
use anyhow::{Context, Result};
use cli::processes::namespaces;
use dev::certificates::CertificateDir;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;

const ROUTER: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 254);
const CLIENT_PORT: u16 = 2379;
const PEER_PORT: u16 = 2380;
const ELECTION_PORT: u16 = 3888;
/// Number of peer addresses that a host uses in turn.
const ADDRESSES_PER_HOST: u8 = 10;

/// One direction between two hosts: the indexes of the sender and the receiver.
pub(super) type Link = (usize, usize);

pub(super) struct Network {
    dir: PathBuf,
    hosts: Vec<Host>,
    has_proxies: bool,
    /// The source and destination addresses whose packets the router drops.
    blocked: Vec<(Ipv4Addr, Ipv4Addr)>,
}

#[derive(Clone, Copy)]
struct Host {
    /// From 1 to 9.
    number: u8,
    address_index: u8,
}

impl Network {
    /// Creates `count` hosts. With proxies, the name of each host resolves to its proxy.
    pub(super) async fn create(dir: &Path, count: usize, has_proxies: bool) -> Result<Network> {
        isolation::verify()?;
        fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
        let hosts = (1..).take(count).map(|number| Host { number, address_index: 0 }).collect();
        let network = Network { dir: dir.to_owned(), hosts, has_proxies, blocked: Vec::new() };
        // Reverse path filtering would extend a one-way partition to both directions.
        for (setting, value) in
            [("ip_forward", "1"), ("conf/all/rp_filter", "0"), ("conf/default/rp_filter", "0")]
        {
            let path = format!("/proc/sys/net/ipv4/{setting}");
            fs::write(&path, value).with_context(|| format!("cannot write {path}"))?;
        }
        configure_router(format!(
            "link set lo up\naddress add {ROUTER} dev lo\nroute add blackhole default\n"
        ))
        .await?;
        namespaces::mount_names(dir, &network.names())?;
        for (index, host) in network.hosts.iter().enumerate() {
            network.add_host(index).await?;
            if has_proxies {
                configure_router(format!("address add {} dev lo\n", host.proxy_ip())).await?;
                for port in [PEER_PORT, ELECTION_PORT] {
                    proxy::start((host.proxy_ip(), port).into(), (host.peer_ip(), port).into())
                        .await?;
                }
            }
        }
        Ok(network)
    }

    /// Places one member on each host.
    pub(super) fn layout(&self, peer_tls: bool) -> Result<ClusterLayout> {
        if peer_tls {
            let mut names = vec![ROUTER.to_string()];
            for &host in &self.hosts {
                names.extend([host.name(), host.proxy_ip().to_string()]);
                names.extend(
                    (0..ADDRESSES_PER_HOST)
                        .map(|address_index| Host { address_index, ..host }.peer_ip().to_string()),
                );
            }
            CertificateDir::of(&self.dir).prepare_for(&names)?;
        }
        let members = self.hosts.iter().map(|&host| MemberLayout {
            client_ip: host.client_ip(),
            client_port: CLIENT_PORT,
            secure_client_port: 0,
            peer_host: host.name(),
            peer_port: PEER_PORT,
            peer_listen_port: PEER_PORT,
            election_port: ELECTION_PORT,
            namespace: Some(namespaces::path(&self.dir, &host.name())),
        });
        Ok(ClusterLayout {
            cloud_disk: false,
            dir: self.dir.clone(),
            members: members.collect(),
            client_tls: false,
            peer_tls,
            proxies: Default::default(),
        })
    }

    /// The source and destination addresses of the links that match `filter`.
    pub(super) fn links(&self, filter: impl Fn(Link) -> bool) -> Vec<(Ipv4Addr, Ipv4Addr)> {
        let pairs =
            (0..self.hosts.len()).flat_map(|from| (0..self.hosts.len()).map(move |to| (from, to)));
        let links = pairs.filter(|&(from, to)| from != to && filter((from, to)));
        links.map(|(from, to)| (self.hosts[from].peer_ip(), self.hosts[to].peer_ip())).collect()
    }

    /// Drops all packets on the links that match `filter`, and on no others.
    pub(super) async fn block(&mut self, filter: impl Fn(Link) -> bool) -> Result<()> {
        let blocked = self.links(filter);
        let rules = |action: &str, links: &[(Ipv4Addr, Ipv4Addr)]| -> String {
            links
                .iter()
                .map(|(from, to)| format!("rule {action} from {from} to {to} blackhole\n"))
                .collect()
        };
        configure_router(rules("delete", &self.blocked) + &rules("add", &blocked)).await?;
        self.blocked = blocked;
        Ok(())
    }

    /// Replaces a host's namespace, so that its kernel state is lost as in a power failure.
    pub(super) async fn reboot(&mut self, index: usize, changes_address: bool) -> Result<()> {
        let host = self.hosts[index];
        configure_router(format!("link delete dev {}\n", host.name())).await?;
        let namespace = namespaces::path(&self.dir, &host.name());
        blocking(|| {
            namespaces::execute(
                Command::new("umount").args(["--no-mtab", "--lazy"]).arg(namespace),
                "",
            )
            .map(drop)
        })
        .await?;
        if changes_address {
            self.hosts[index].address_index = (host.address_index + 1) % ADDRESSES_PER_HOST;
            namespaces::update_names(&self.dir, &self.names())?;
        }
        self.add_host(index).await
    }

    async fn add_host(&self, index: usize) -> Result<()> {
        let host = self.hosts[index];
        let dir = self.dir.clone();
        let name = host.name();
        let peer_ip = host.peer_ip();
        let client_ip = host.client_ip();
        let commands = format!(
            "address add {peer_ip} dev eth0\naddress add {client_ip}/24 dev eth0\nroute add \
             default via {ROUTER} src {peer_ip}\n"
        );
        let routes =
            [peer_ip, client_ip].map(|ip| format!("route add {ip} dev {name} src {ROUTER}\n"));
        // Without segmentation offload, the router sees packets of their size on a wire.
        blocking(move || namespaces::add_host(&dir, &name, &name, "gso_max_segs 1", &commands))
            .await?;
        configure_router(routes.concat()).await
    }

    /// The lines of `/etc/hosts`. Their length does not depend on the addresses.
    fn names(&self) -> String {
        let ip = |host: &Host| if self.has_proxies { host.proxy_ip() } else { host.peer_ip() };
        self.hosts.iter().map(|host| format!("{:15} {}\n", ip(host), host.name())).collect()
    }
}

impl Host {
    fn name(self) -> String {
        format!("m{}", self.number)
    }

    fn peer_ip(self) -> Ipv4Addr {
        Ipv4Addr::new(192, 0, 2, 10 * self.address_index + self.number)
    }

    fn client_ip(self) -> Ipv4Addr {
        Ipv4Addr::new(198, 51, 100, self.number)
    }

    fn proxy_ip(self) -> Ipv4Addr {
        Ipv4Addr::new(203, 0, 113, self.number)
    }
}

async fn configure_router(commands: String) -> Result<()> {
    blocking(move || namespaces::ip(&commands)).await
}

/// Keeps the clients and proxies running during `step`.
async fn blocking(step: impl FnOnce() -> Result<()> + Send + 'static) -> Result<()> {
    tokio::task::spawn_blocking(step).await?
}
