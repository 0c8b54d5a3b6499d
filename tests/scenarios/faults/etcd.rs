//! An etcd cluster with TLS and authentication.

mod clients;
mod etcdctl;
mod traffic;

use super::history::History;
use super::inject::Certificates;
use super::round::{Product, Side};
use super::schedule::Load;
use crate::support::{Addresses, Cluster, Kind, wait};
use clients::Clients;
use etcdctl::Etcdctl;
use serde_json::Value;
use std::path::PathBuf;

pub struct Etcd {
    clients: Option<Clients>,
    cluster: Cluster,
    etcdctl: Etcdctl,
}

impl Product for Etcd {
    const NAME: &str = "etcd";
    const HOSTS: [&str; 3] = ["m1", "m2", "m3"];
    const CLIENT_PORT: u16 = 2379;
    const PEER_PORT: u16 = 2380;
    const TLS_PORT: u16 = 2379;

    fn prepare(side: Side, certificates: &Certificates) -> Etcd {
        let url = |host: &str, port: u16| format!("https://{host}:{port}");
        let addresses = Self::HOSTS.map(|host| Addresses {
            listen_client: url("0.0.0.0", Self::CLIENT_PORT),
            listen_peer: url("0.0.0.0", Self::PEER_PORT),
            client: url(host, Self::CLIENT_PORT),
            peer: url(host, Self::PEER_PORT),
        });
        let files = ["cert", "key", "peer-cert", "peer-key"].map(|name| format!("--{name}-file={}", certificates.identity()));
        let authority = format!("--peer-trusted-ca-file={}", certificates.authority());
        // Every write logs in, and the default cost would saturate a small machine.
        let mut flags = vec!["--bcrypt-cost=4", "--peer-client-cert-auth", &authority];
        flags.extend(files.iter().map(String::as_str));
        let kinds = side.originals().map(|is_original| if is_original { Kind::Go } else { Kind::Quorate });
        let cluster = Cluster::assemble(&kinds, &addresses, &flags, &[]);
        Etcd { clients: None, etcdctl: Etcdctl::new(cluster.endpoints(), certificates.authority()), cluster }
    }

    fn data_dir(&self, member: usize) -> PathBuf {
        self.cluster.members[member].data_dir()
    }

    fn bootstrap(&mut self) {
        (0..3).for_each(|member| self.spawn(member));
        self.wait_for_leader();
        self.etcdctl.enable_authentication();
    }

    fn spawn(&mut self, member: usize) {
        self.cluster.members[member].spawn();
    }

    fn has_exited(&mut self, member: usize) -> bool {
        self.cluster.members[member].has_exited()
    }

    fn pid(&self, member: usize) -> u32 {
        self.cluster.members[member].pid()
    }

    fn log(&self, member: usize) -> String {
        self.cluster.members[member].log_text()
    }

    fn wait_for_leader(&self) -> usize {
        let mut found = None;
        wait("members to agree on a leader", || {
            let output = self.etcdctl.try_run(None, &["endpoint", "status", "-w=json"]);
            let members: Vec<Value> = output.and_then(|output| serde_json::from_str(&output).ok()).unwrap_or_default();
            let leads = |id: &Value| members.len() == 3 && members.iter().all(|member| member["Status"]["leader"] == *id);
            found = members.iter().position(|member| leads(&member["Status"]["header"]["member_id"]));
            found.is_some()
        });
        found.expect("leader was found")
    }

    fn start_clients(&mut self, round: usize, load: Load, focus: usize) {
        self.clients = Some(Clients::start(self.etcdctl.clone(), round, load, focus));
    }

    fn start_pipelines(&mut self) {
        self.clients.as_mut().expect("clients are running").start_pipeline();
    }

    fn finish_clients(&mut self) -> History {
        self.clients.take().expect("clients are running").finish()
    }
}
