//! The etcd side of the backup test.

use super::{Environment, INTERVAL, Product, State, quorate, succeeded};
use crate::support::free_ports;
use crate::support::{Addresses, Cluster, Kind, peer, wait};
use serde_json::Value;
use std::path::Path;
use std::process::Command;

pub struct Etcd(Cluster);

impl Etcd {
    /// The commands are idempotent.
    fn retry(&self, command: &str) -> Value {
        let (command, mut response) = (format!("{command} -w json --endpoints {}", self.0.endpoints().join(",")), None);
        wait(&command, || {
            response = serde_json::from_slice(&quorate(&command, &[]).stdout).ok();
            response.is_some()
        });
        response.unwrap()
    }
}

impl Product for Etcd {
    const POINT_OPTION: &str = "--to-revision";
    const POINT_FIELD: &str = "revision";

    fn start(url: &str, environment: Environment<'_>) -> Etcd {
        // Go only warns about these variables.
        let environment = [environment, &[("ETCD_BACKUP_URL", url), ("ETCD_BACKUP_INTERVAL", INTERVAL)]].concat();
        Etcd(Cluster::start_with(&[Kind::Quorate, Kind::Quorate, Kind::Go], &[], &environment))
    }

    fn restart_leader(&mut self) {
        let leader = self.0.leader();
        self.0.members[leader].kill();
        self.retry("put other value");
        self.0.members[leader].spawn();
        self.0.wait_healthy();
    }

    fn load_and_status(&self) -> [String; 2] {
        let endpoints = self.0.endpoints()[..2].join(",");
        [
            format!("bench etcd put --total 100 --clients 4 --keep --endpoints {endpoints}"),
            format!("status --endpoints {endpoints}"),
        ]
    }

    fn put(&self, key: &str, value: &str) -> u64 {
        self.retry(&format!("put /test/{key} ={value}"))["header"]["revision"].as_u64().unwrap()
    }

    fn delete(&self, key: &str) {
        self.retry(&format!("del /test/{key}"));
    }

    fn read_snapshot(file: &Path, with_original: bool) -> State {
        let urls: Vec<String> = free_ports(2).iter().map(|port| format!("http://127.0.0.1:{port}")).collect();
        let kind = if with_original { Kind::Go } else { Kind::Quorate };
        let mut cluster = Cluster::assemble(&[kind], &[Addresses::plain(urls[0].clone(), urls[1].clone())], &[], &[]);
        let member = &mut cluster.members[0];
        let (name, url, dir) = (&member.name, &member.peer, member.data_dir());
        let restore = format!(
            "snapshot restore {} --name {name} --data-dir {} --initial-cluster {name}={url} --initial-advertise-peer-urls {url}",
            file.display(),
            dir.display()
        );
        let mut original = Command::new(peer("etcdctl-3.5.16/etcdctl").unwrap());
        succeeded(if with_original { original.args(restore.split(' ')).output().unwrap() } else { quorate(&restore, &[]) });
        member.spawn();
        member.wait_healthy();
        let found =
            String::from_utf8(quorate(&format!("get /test/ --prefix --endpoints {}", member.client), &[]).stdout).unwrap();
        let lines: Vec<&str> = found.lines().collect();
        lines.chunks(2).map(|pair| (pair[0]["/test/".len()..].to_owned(), pair[1][1..].to_owned())).collect()
    }
}
