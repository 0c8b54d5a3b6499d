//! The differences between etcd and ZooKeeper.

use crate::scenarios::corruption::trial::{Client, Members};
use crate::support::zookeeper::{self, Ensemble, Setup, succeeded};
use crate::support::{Addresses, Cluster, Kind, quorate_binary, wait};
use std::fs;
use std::path::Path;
use std::process::{Command, Output};

/// The prefix of the clients' keys, which only an administrator may see.
pub const PREFIX: &str = "/payroll";

pub trait Product: Members + Sized {
    const HOSTS: [&str; 3];
    const FULL_QUOTA_EXIT_CODE: i32;
    /// Returns the cluster and its leader.
    fn start_on_hosts(environment: &[(&str, &str)]) -> (Self, usize);
    /// The member's name in a verdict.
    fn name(member: usize) -> String;
    fn page_url(member: usize) -> String;
    /// Runs the product's client as an administrator, with one endpoint.
    fn command(member: usize, args: &[&str]) -> Output;
    fn pid(&self, member: usize) -> u32;
    /// Takes effect when the member restarts.
    fn add_tls_port(&mut self, member: usize, key_pair: &Path);
    fn set_quota(&mut self, bytes: u64);
    /// Deletes [`PREFIX`] and makes its space available.
    fn free_space(&self);
}

impl Product for Cluster {
    const HOSTS: [&str; 3] = ["m1", "m2", "m3"];
    const FULL_QUOTA_EXIT_CODE: i32 = 2;

    fn start_on_hosts(environment: &[(&str, &str)]) -> (Cluster, usize) {
        let mut cluster = Cluster::assemble(&[Kind::Quorate; 3], &Self::HOSTS.map(Addresses::of_host), &[], environment);
        cluster.respawn_all();
        let leader = cluster.leader();
        (cluster, leader)
    }

    fn name(member: usize) -> String {
        Self::HOSTS[member].to_owned()
    }

    fn page_url(member: usize) -> String {
        Addresses::of_host(Self::HOSTS[member]).client
    }

    fn command(member: usize, args: &[&str]) -> Output {
        Command::new(quorate_binary()).args(args).args(["--endpoints", &Self::page_url(member)]).output().expect("run quorate")
    }

    fn pid(&self, member: usize) -> u32 {
        self.members[member].pid()
    }

    fn add_tls_port(&mut self, member: usize, key_pair: &Path) {
        let urls = Path::new("http://0.0.0.0:2379,https://0.0.0.0:2479");
        for (flag, value) in [("--listen-client-urls", urls), ("--cert-file", key_pair), ("--key-file", key_pair)] {
            self.members[member].set_flag(flag, Some(value));
        }
    }

    fn set_quota(&mut self, bytes: u64) {
        self.kill_all();
        self.members.iter_mut().for_each(|member| member.set_flag("--quota-backend-bytes", Some(Path::new(&bytes.to_string()))));
        self.respawn_all();
    }

    fn free_space(&self) {
        let leader = self.leader();
        succeeded("del", &Self::command(leader, &["del", "--prefix", PREFIX]));
        let revision = self.members[leader].status().expect("member reports status").revision;
        succeeded("compact", &Self::command(leader, &["compact", "--physical", &revision.to_string()]));
        wait("writes to succeed", || {
            succeeded("alarm", &Self::command(leader, &["alarm", "disarm"]));
            self.client(leader).put("/other", Vec::new())
        });
    }
}

impl Product for Ensemble {
    const HOSTS: [&str; 3] = ["z1", "z2", "z3"];
    const FULL_QUOTA_EXIT_CODE: i32 = 1;

    fn start_on_hosts(environment: &[(&str, &str)]) -> (Ensemble, usize) {
        let settings = &["admin.serverAddress=0.0.0.0", "tickTime=2000"];
        let ensemble = Ensemble::start_with(&[zookeeper::Kind::Quorate; 3], &Setup { settings, environment, observers: 0 });
        let leader = ensemble.leader();
        (ensemble, leader)
    }

    fn name(member: usize) -> String {
        format!("server {}", member + 1)
    }

    fn page_url(member: usize) -> String {
        format!("http://{}:8080", Self::HOSTS[member])
    }

    fn command(member: usize, args: &[&str]) -> Output {
        let server = format!("--servers={}:2181", Self::HOSTS[member]);
        Command::new(quorate_binary()).args(["zk", &server, "--digest=super:super"]).args(args).output().expect("run quorate")
    }

    fn pid(&self, member: usize) -> u32 {
        self.servers[member].pid()
    }

    fn add_tls_port(&mut self, member: usize, key_pair: &Path) {
        let settings = format!("secureClientPort=2281\nssl.clientAuth=none\nssl.keyStore.location={}\n", key_pair.display());
        let config = &self.servers[member].config;
        fs::write(config, fs::read_to_string(config).expect("read zoo.cfg") + &settings).expect("write zoo.cfg");
    }

    fn set_quota(&mut self, bytes: u64) {
        succeeded("quota", &Self::command(self.leader(), &["quota", "set", "--hard-bytes", &bytes.to_string(), PREFIX]));
    }

    fn free_space(&self) {
        succeeded("rm", &Self::command(self.leader(), &["rm", "--recursive", "--timeout=120", PREFIX]));
    }
}
