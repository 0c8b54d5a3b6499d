//! The description of a cluster, and what it needs from the machine.

use super::{ArchiveKind, Cluster, FileSystem, cgroup, volume};
use crate::support::{self, network, peer, skip};

/// The timeouts of `zoo_sample.cfg`. Without them, ensembles have the short timeouts of the other
/// tests.
pub const SAMPLE_TIMEOUTS: &[&str] = &["tickTime=2000", "initLimit=10", "syncLimit=5"];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Product {
    Etcd,
    ZooKeeper,
}

impl Product {
    /// Returns the value for this product.
    pub fn select<T>(self, etcd: T, zookeeper: T) -> T {
        if self == Product::Etcd { etcd } else { zookeeper }
    }

    /// Whether the original server is available. If not, reports the test as skipped.
    pub fn has_original(self) -> bool {
        match self {
            Product::Etcd => peer("etcd-3.5.16/etcd").is_some() && support::etcdctls().is_some(),
            Product::ZooKeeper => support::zookeeper::peers() && peer("curator-5.7.1").is_some(),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Network {
    /// Has no link faults.
    Loopback,
    /// Three members behind a TCP proxy. Needs no root.
    Proxy,
    /// A network namespace for each member.
    Hosts,
}

/// All kinds but the first need [`Network::Hosts`], which also gives the test a mount namespace.
#[derive(Clone, Copy)]
pub enum Disk<'a> {
    /// Directories on the machine's file system.
    Shared,
    /// One file system of this size for each of the first members.
    Volumes { file_systems: &'a [FileSystem], mebibytes: u32 },
}

#[derive(Clone, Copy)]
pub struct Spec<'a> {
    pub product: Product,
    pub size: usize,
    /// The members that run Go etcd or Java ZooKeeper.
    pub originals: &'a [usize],
    /// The number of ZooKeeper observers, which are the last members.
    pub observers: usize,
    /// Flags for etcd.
    pub flags: &'a [&'a str],
    /// Lines of zoo.cfg for ZooKeeper.
    pub settings: &'a [&'a str],
    pub environment: &'a [(&'a str, &'a str)],
    pub network: Network,
    pub disk: Disk<'a>,
    /// Whether the members load the [`Shim`](super::Shim).
    pub has_shim: bool,
    /// The memory limit of each member.
    pub memory_mebibytes: Option<u32>,
    /// Whether peers use TLS. etcd then also has client TLS and authentication. Needs
    /// [`Network::Hosts`].
    pub is_secure: bool,
    /// The destination of a continuous backup.
    pub archive: Option<ArchiveKind>,
}

impl<'a> Spec<'a> {
    /// Three Quorate members on loopback.
    pub fn new(product: Product) -> Spec<'a> {
        Spec {
            product,
            size: 3,
            originals: &[],
            observers: 0,
            flags: &[],
            settings: &[],
            environment: &[],
            network: Network::Loopback,
            disk: Disk::Shared,
            has_shim: false,
            memory_mebibytes: None,
            is_secure: false,
            archive: None,
        }
    }

    pub fn on_hosts(product: Product) -> Spec<'a> {
        Spec { network: Network::Hosts, ..Spec::new(product) }
    }

    /// Runs `test` on a new cluster. See [`Spec::enter`].
    pub fn run(self, test: impl FnOnce(Cluster)) {
        self.enter(|| test(Cluster::start(self)));
    }

    /// Runs `test` where it can start such clusters, or reports it as skipped. With
    /// [`Network::Hosts`], the calling test starts again in another process, so call this only
    /// once.
    pub fn enter(self, test: impl FnOnce()) {
        if !self.originals.is_empty() && !self.product.has_original() {
            return;
        }
        if let Disk::Volumes { file_systems, .. } = self.disk
            && let Some(missing) =
                file_systems.iter().find_map(|&file_system| volume::missing(file_system))
        {
            return skip(&format!("a real file system needs {missing}"));
        }
        if self.memory_mebibytes.is_some() && cgroup::Cgroup::create(1).is_none() {
            return skip("a memory limit needs root and a writable memory cgroup");
        }

        if self.network == Network::Hosts {
            let hosts: Vec<String> = (0..self.size).map(|member| self.host(member)).collect();
            network::run(&hosts.iter().map(String::as_str).collect::<Vec<_>>(), test);
        } else {
            test();
        }
    }

    pub fn host(self, member: usize) -> String {
        format!("{}{}", self.product.select("m", "z"), member + 1)
    }
}
