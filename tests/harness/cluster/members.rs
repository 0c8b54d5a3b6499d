//! The configuration and the processes of either product's members.

use super::{Certificates, Network, Product, Spec};
use crate::harness::proxy::Proxy;
use crate::support::zookeeper::{self, Ensemble, Setup};
use crate::support::{self, Addresses, Kind, free_ports, http_get};
use launcher::MemberProcess;
use std::fs;
use std::path::{Path, PathBuf};

/// In a secure etcd cluster, the harness's own clients use this port, which has no TLS.
const PLAIN_PORT: u16 = 2479;

pub enum Members {
    Etcd(support::Cluster),
    ZooKeeper(Ensemble),
}

/// Evaluates an expression on the members of either product, whose types have fields and methods of
/// the same names.
macro_rules! with {
    ($members:expr, $list:ident => $body:expr) => {
        match $members {
            Members::Etcd(support::Cluster { members: $list, .. }) => $body,
            Members::ZooKeeper(Ensemble { servers: $list, .. }) => $body,
        }
    };
}

impl Members {
    pub(super) fn prepare(
        spec: Spec<'_>,
        proxy: Option<&Proxy>,
        certificates: Option<&Certificates>,
    ) -> Members {
        match spec.product {
            Product::Etcd => Members::Etcd(prepare_etcd(spec, proxy, certificates)),
            Product::ZooKeeper => Members::ZooKeeper(prepare_zookeeper(spec, proxy, certificates)),
        }
    }

    /// Sets an etcd flag or a key of zoo.cfg for the member's next start.
    pub fn configure(&mut self, member: usize, name: &str, value: &str) {
        match self {
            Members::Etcd(cluster) => {
                cluster.members[member].set_flag(name, Some(Path::new(value)))
            }
            Members::ZooKeeper(ensemble) => {
                let config = &ensemble.servers[member].config;
                let text = fs::read_to_string(config).expect("read zoo.cfg");
                fs::write(config, format!("{text}{name}={value}\n")).expect("write zoo.cfg");
            }
        }
    }

    /// Selects another build of Quorate for the member's next start.
    pub fn set_build(&mut self, member: usize, build: Option<PathBuf>) {
        with!(self, list => list[member].build = build);
    }

    pub(super) fn set_cgroup(&mut self, member: usize, cgroup: &Path) {
        with!(self, list => list[member].cgroup = Some(cgroup.to_owned()));
    }

    pub(super) fn environment(&mut self, member: usize) -> &mut Vec<(String, String)> {
        with!(self, list => &mut list[member].environment)
    }

    pub(super) fn spawn(&mut self, member: usize) {
        with!(self, list => list[member].spawn());
    }

    pub fn has_exited(&mut self, member: usize) -> bool {
        with!(self, list => list[member].has_exited())
    }

    pub(super) fn kill_all(&mut self) {
        with!(self, list => list.iter_mut().for_each(|member| member.kill()));
    }

    pub fn process(&self, member: usize) -> &MemberProcess {
        with!(self, list => &list[member].process)
    }

    pub fn host(&self, member: usize) -> &str {
        with!(self, list => &list[member].name)
    }

    pub fn dir(&self, member: usize) -> PathBuf {
        match self {
            Members::Etcd(cluster) => cluster.members[member].data_dir(),
            Members::ZooKeeper(ensemble) => ensemble.servers[member].dir.clone(),
        }
    }

    /// The host and port of the member's own client listener.
    pub(super) fn address(&self, member: usize) -> String {
        match self {
            Members::Etcd(cluster) => cluster.members[member].client.replace("http://", ""),
            Members::ZooKeeper(ensemble) => ensemble.servers[member].address(),
        }
    }

    pub fn serves(&self, member: usize) -> bool {
        match self {
            Members::Etcd(cluster) => responds(cluster, member, "/health", r#""health":"true""#),
            Members::ZooKeeper(ensemble) => ensemble.servers[member].mode().is_some(),
        }
    }

    pub fn leads(&self, member: usize) -> bool {
        match self {
            Members::Etcd(cluster) => {
                responds(cluster, member, "/metrics", "\netcd_server_is_leader 1")
            }
            Members::ZooKeeper(ensemble) => {
                matches!(ensemble.servers[member].mode().as_deref(), Some("leader" | "standalone"))
            }
        }
    }

    pub fn etcd(&self) -> &support::Cluster {
        let Members::Etcd(cluster) = self else { panic!("not an etcd cluster") };
        cluster
    }

    pub fn zookeeper(&self) -> &Ensemble {
        let Members::ZooKeeper(ensemble) = self else { panic!("not a ZooKeeper ensemble") };
        ensemble
    }
}

fn responds(cluster: &support::Cluster, member: usize, path: &str, text: &str) -> bool {
    http_get(&cluster.members[member].client, path).is_some_and(|response| response.contains(text))
}

fn prepare_etcd(
    spec: Spec<'_>,
    proxy: Option<&Proxy>,
    certificates: Option<&Certificates>,
) -> support::Cluster {
    let addresses = |member: usize| match spec.network {
        Network::Hosts if spec.is_secure => Addresses {
            listen_client: format!("https://0.0.0.0:2379,http://0.0.0.0:{PLAIN_PORT}"),
            listen_peer: "https://0.0.0.0:2380".to_owned(),
            client: format!("https://{}:2379", spec.host(member)),
            peer: format!("https://{}:2380", spec.host(member)),
        },
        Network::Hosts => Addresses::of_host(&spec.host(member)),
        Network::Loopback | Network::Proxy => {
            let ports = free_ports(2);
            let url = |port: u16| format!("http://127.0.0.1:{port}");
            let peer = url(proxy.map_or(ports[1], |proxy| proxy.route_peers(member, ports[1])));
            Addresses { peer, ..Addresses::plain(url(ports[0]), url(ports[1])) }
        }
    };
    let addresses: Vec<Addresses> = (0..spec.size).map(addresses).collect();
    let kind = |member| if spec.originals.contains(&member) { Kind::Go } else { Kind::Quorate };
    let kinds: Vec<Kind> = (0..spec.size).map(kind).collect();
    let mut cluster = support::Cluster::assemble(&kinds, &addresses, spec.flags, spec.environment);

    let Some(certificates) = certificates else { return cluster };
    for member in &mut cluster.members {
        member.client = format!("http://{}:{PLAIN_PORT}", member.name);
        let mut set = |flag: &str, value: &str| member.set_flag(flag, Some(Path::new(value)));
        for flag in ["--cert-file", "--key-file", "--peer-cert-file", "--peer-key-file"] {
            set(flag, &certificates.identity());
        }
        set("--peer-trusted-ca-file", &certificates.authority());
        set("--peer-client-cert-auth", "true");
        // Every run of etcdctl logs in, and the default cost would saturate a small machine.
        set("--bcrypt-cost", "4");
    }
    cluster
}

fn prepare_zookeeper(
    spec: Spec<'_>,
    proxy: Option<&Proxy>,
    certificates: Option<&Certificates>,
) -> Ensemble {
    let tls = certificates.map(|certificates| {
        let stores = format!(
            "ssl.quorum.keyStore.location={}\nssl.quorum.trustStore.location=",
            certificates.identity()
        );
        format!(
            "sslQuorum=true\nsslQuorumReloadCertFiles=true\n{stores}{}",
            certificates.authority()
        )
    });
    let settings = [spec.settings, tls.as_deref().as_slice()].concat();
    let kind = |member| {
        if spec.originals.contains(&member) {
            zookeeper::Kind::Java393
        } else {
            zookeeper::Kind::Quorate
        }
    };
    let kinds: Vec<zookeeper::Kind> = (0..spec.size).map(kind).collect();
    let ensemble = Ensemble::prepare(
        &kinds,
        &Setup { observers: spec.observers, settings: &settings, environment: spec.environment },
    );

    // Each server's configuration has real ports for itself, and the proxy's ports for its peers.
    let Some(proxy) = proxy else { return ensemble };
    let through_proxy = |member: usize| {
        let route = |part: &str| {
            part.parse().map_or(part.to_owned(), |port| proxy.route_peers(member, port).to_string())
        };
        ensemble.servers[member].line.split(':').map(route).collect::<Vec<_>>().join(":")
    };
    let proxied: Vec<String> = (0..spec.size).map(through_proxy).collect();
    for (member, server) in ensemble.servers.iter().enumerate() {
        let mut lines = proxied.clone();
        lines[member].clone_from(&server.line);
        server.set_membership(&lines);
    }
    ensemble
}
