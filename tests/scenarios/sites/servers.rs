//! The processes of either product, with default timeouts.

use super::layout::Layout;
use super::writers::Address;
use crate::support::zookeeper::{self, Ensemble, Setup};
use crate::support::{self, Addresses, Cluster, http_get, wait};
use std::fs;
use std::path::Path;

#[derive(Clone, Copy)]
pub enum Implementation {
    Etcd(support::Kind),
    ZooKeeper(zookeeper::Kind),
}

pub enum Servers {
    Etcd(Cluster),
    ZooKeeper(Ensemble),
}

impl Implementation {
    pub fn is_quorate(self) -> bool {
        matches!(self, Implementation::Etcd(support::Kind::Quorate) | Implementation::ZooKeeper(zookeeper::Kind::Quorate))
    }

    pub fn hosts(self, layout: Layout) -> Vec<String> {
        let prefix = if matches!(self, Implementation::Etcd(_)) { "m" } else { "z" };
        (0..=layout.tie_breaker()).map(|member| format!("{prefix}{}", member + 1)).collect()
    }
}

impl Servers {
    pub fn prepare(implementation: Implementation, layout: Layout) -> Servers {
        let hosts = implementation.hosts(layout);
        match implementation {
            Implementation::Etcd(kind) => {
                let addresses: Vec<Addresses> = hosts.iter().map(|host| Addresses::of_host(host)).collect();
                let mut cluster = Cluster::assemble(&vec![kind; hosts.len()], &addresses, &[], &[]);
                let priority = implementation.is_quorate().then_some(Path::new("0"));
                cluster.members[layout.tie_breaker()].set_flag("--leader-priority", priority);
                Servers::Etcd(cluster)
            }
            Implementation::ZooKeeper(kind) => {
                let settings = ["tickTime=2000", "initLimit=10", "syncLimit=5", "preAllocSize=65536"];
                let ensemble = Ensemble::prepare(&vec![kind; hosts.len()], &Setup { settings: &settings, ..Setup::default() });
                if implementation.is_quorate() {
                    let config = &ensemble.servers[layout.tie_breaker()].config;
                    fs::write(config, fs::read_to_string(config).unwrap() + "quorate.leaderPriority=0\n").unwrap();
                }
                Servers::ZooKeeper(ensemble)
            }
        }
    }

    pub fn start(&mut self, members: impl IntoIterator<Item = usize>) {
        members.into_iter().for_each(|member| self.spawn(member));
        self.wait_until_all_serve();
    }

    pub fn spawn(&mut self, member: usize) {
        match self {
            Servers::Etcd(cluster) => cluster.members[member].spawn(),
            Servers::ZooKeeper(ensemble) => ensemble.servers[member].spawn(),
        }
    }

    pub fn kill(&mut self, member: usize) {
        match self {
            Servers::Etcd(cluster) => cluster.members[member].kill(),
            Servers::ZooKeeper(ensemble) => ensemble.servers[member].kill(),
        }
    }

    pub fn running(&self) -> Vec<usize> {
        match self {
            Servers::Etcd(Cluster { members, .. }) => (0..members.len()).filter(|&index| members[index].is_running()).collect(),
            Servers::ZooKeeper(Ensemble { servers, .. }) => {
                (0..servers.len()).filter(|&index| servers[index].is_running()).collect()
            }
        }
    }

    pub fn address(&self, member: usize) -> Address {
        match self {
            Servers::Etcd(cluster) => Address::Etcd(cluster.members[member].client.clone()),
            Servers::ZooKeeper(ensemble) => Address::ZooKeeper(ensemble.servers[member].address()),
        }
    }

    pub fn wait_until_all_serve(&self) {
        match self {
            Servers::Etcd(cluster) => cluster.wait_healthy(),
            Servers::ZooKeeper(ensemble) => ensemble.wait_serving(),
        }
    }

    pub fn wait_for_leader(&self) -> usize {
        let mut found = None;
        wait("a leader", || {
            found = self.leader();
            found.is_some()
        });
        found.expect("leader was found")
    }

    pub fn leader(&self) -> Option<usize> {
        self.running().into_iter().find(|&member| match self {
            Servers::Etcd(cluster) => http_get(&cluster.members[member].client, "/metrics")
                .is_some_and(|text| text.contains("\netcd_server_is_leader 1")),
            Servers::ZooKeeper(ensemble) => ensemble.servers[member].mode().as_deref() == Some("leader"),
        })
    }
}
