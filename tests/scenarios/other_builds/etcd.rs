//! An etcd cluster with keys, history, a compaction and leases.

use super::{Build, Members};
use crate::support::{Addresses, Cluster, Kind, free_ports, run_as, signal, wait};
use rustix::process::Signal;
use serde_json::Value;

pub(super) struct Etcd(Cluster);

impl Etcd {
    fn etcdctl(&self, index: usize, args: &[&str], input: &str) -> String {
        let options = ["--endpoints", &self.0.members[index].client, "--command-timeout=30s", "--dial-timeout=30s"];
        run_as("etcdctl", &[&options, args].concat(), input)
    }

    fn json(&self, index: usize, args: &[&str]) -> Value {
        serde_json::from_str(&self.etcdctl(index, &[args, &["-w", "json"]].concat(), "")).expect("valid JSON")
    }
}

impl Members for Etcd {
    fn new() -> Etcd {
        let url = |port: u16| format!("http://127.0.0.1:{port}");
        let addresses: Vec<_> = free_ports(6).chunks(2).map(|ports| Addresses::plain(url(ports[0]), url(ports[1]))).collect();
        let flags = ["--snapshot-count=20", "--experimental-snapshot-catchup-entries=10"];
        Etcd(Cluster::assemble(&[Kind::Quorate; 3], &addresses, &flags, &[]))
    }

    fn start(&mut self, index: usize, build: &Build) {
        self.0.members[index].build.clone_from(build);
        self.0.members[index].spawn();
    }

    fn wait_serving(&self) {
        self.0.wait_healthy();
    }

    fn stop(&mut self, index: usize) {
        let member = &mut self.0.members[index];
        signal(member.pid(), Signal::TERM);
        wait("the member to stop", || member.has_exited());
    }

    fn kill_all(&mut self) {
        self.0.kill_all();
    }

    fn write(&self, index: usize, round: usize) {
        let run = |args: &[&str]| self.etcdctl(index, args, "");
        let puts: String = (0..100).map(|key| format!("put {round}/{key} {}\n", "ü".repeat(key * 3 + 1))).collect();
        self.etcdctl(index, &["txn"], &format!("\n{puts}\n\n"));
        self.etcdctl(index, &["put", &format!("{round}/large")], &"0123456789".repeat(30_000));
        let lease = self.json(index, &["lease", "grant", "3600"])["ID"].as_i64().expect("a lease id");
        run(&["put", &format!("{round}/leased"), "x", &format!("--lease={lease:x}")]);
        for version in 0..60 {
            let revision = self.json(index, &["put", "versions", &version.to_string()])["header"]["revision"].to_string();
            if version == 5 {
                run(&["compaction", &revision, "--physical"]);
            }
        }
        run(&["del", "--prefix", &format!("{round}/7")]);
    }

    fn dump(&self, index: usize) -> String {
        let all = self.json(index, &["get", "", "--from-key"]);
        let revision = all["header"]["revision"].as_i64().expect("a revision");
        let past = self.json(index, &["get", "", "--from-key", &format!("--rev={}", revision - 40)]);
        assert!(all["count"].as_i64() > Some(90) && past["count"].as_i64() > all["count"].as_i64(), "{all}");
        let mut leases: Vec<String> = self.etcdctl(index, &["lease", "list"], "").lines().map(str::to_owned).collect();
        leases.sort();
        let hashes = &self.json(index, &["endpoint", "hashkv"])[0]["HashKV"];
        assert!(hashes["hash"].is_number() && leases.len() > 1, "{hashes} {leases:?}");
        format!("{revision} {} {} {leases:?}\n{}\n{}", hashes["hash"], hashes["compact_revision"], all["kvs"], past["kvs"])
    }

    fn has_installed_snapshot(&self, index: usize) -> bool {
        self.0.members[index].log_contains(&["installed a snapshot"])
    }
}
