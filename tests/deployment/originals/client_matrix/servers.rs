//! The clusters that the clients share. All clients connect to one follower, because some libraries
//! take only one address.

use super::driver::Failure;
use crate::support::certificates::Pki;
use crate::support::compare::etcdctl;
use crate::support::zookeeper::client::{Client, PERSISTENT, acl, set};
use crate::support::zookeeper::{self, Ensemble, Setup};
use crate::support::{self, Addresses, Cluster, Member, free_ports, http_get, peer, wait};
use std::path::{Path, PathBuf};
use znodes::WriteOp;
use zookeeper_wire::opcode;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Implementation {
    Original,
    Quorate,
}

impl Implementation {
    pub const BOTH: [Implementation; 2] = [Implementation::Original, Implementation::Quorate];
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Transport {
    Plaintext,
    /// With a client certificate and a password.
    Tls,
}

pub trait Servers: Sync {
    /// Returns the `HOST:PORT` for the clients.
    fn address(&self, transport: Transport) -> String;

    /// Prepares `keys` for writes. Over TLS, a write must require authentication.
    fn create(&self, keys: &[String], transport: Transport);

    /// Writes `keys` in one transaction of another client.
    fn write_together(&self, keys: &[String]) -> Result<(), Failure>;

    /// Kills the leader. If an unplanned election has made the clients' server the leader, the
    /// attempt fails and is repeated.
    fn kill_leader(&mut self);
}

pub struct ZooKeeper {
    ensemble: Ensemble,
    follower: usize,
    secure_ports: Vec<u16>,
}

impl ZooKeeper {
    pub fn start(implementation: Implementation, pki: &Pki) -> ZooKeeper {
        let kind = match implementation {
            Implementation::Original => zookeeper::Kind::Java393,
            Implementation::Quorate => zookeeper::Kind::Quorate,
        };
        let settings = [
            // Starting the drivers must not cause an election.
            "syncLimit=100",
            "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
            "secureClientPortAddress=127.0.0.1",
            &format!("ssl.keyStore.location={}", pki.path("server.pem").display()),
            &format!("ssl.trustStore.location={}", pki.path("ca.pem").display()),
        ];
        let mut ensemble =
            Ensemble::prepare(&[kind; 3], &Setup { settings: &settings, ..Setup::default() });
        let secure_ports = free_ports(3);
        for (server, port) in ensemble.servers.iter().zip(&secure_ports) {
            let config = std::fs::read_to_string(&server.config).expect("read zoo.cfg");
            std::fs::write(&server.config, format!("{config}secureClientPort={port}\n"))
                .expect("write zoo.cfg");
        }
        ensemble.respawn_all();
        ZooKeeper { follower: (ensemble.leader() + 1) % 3, ensemble, secure_ports }
    }

    fn write(&self, operations: Vec<WriteOp>) {
        let mut client = Client::new(&self.ensemble.servers[self.follower]);
        assert_eq!(client.authenticate("digest", "alice:secret"), Some(Ok(())));
        client.write(WriteOp::Multi(operations));
    }
}

impl Servers for ZooKeeper {
    fn address(&self, transport: Transport) -> String {
        match transport {
            Transport::Plaintext => self.ensemble.servers[self.follower].address(),
            Transport::Tls => format!("127.0.0.1:{}", self.secure_ports[self.follower]),
        }
    }

    fn create(&self, keys: &[String], transport: Transport) {
        let acl = match transport {
            Transport::Plaintext => acl("world", "anyone"),
            Transport::Tls => acl("auth", ""),
        };
        let create = |key: &String| WriteOp::Create {
            path: key.clone(),
            data: None,
            acl: acl.clone(),
            mode: PERSISTENT,
            op: opcode::CREATE,
        };
        self.write(keys.iter().map(create).collect());
    }

    fn write_together(&self, keys: &[String]) -> Result<(), Failure> {
        self.write(keys.iter().map(|key| set(key)).collect());
        Ok(())
    }

    fn kill_leader(&mut self) {
        let leader = self.ensemble.leader();
        self.ensemble.servers[leader].kill();
    }
}

pub struct Etcd {
    cluster: Cluster,
    follower: usize,
    secure_ports: Vec<u16>,
    etcdctl: PathBuf,
    has_auth: bool,
}

impl Etcd {
    pub fn start(implementation: Implementation, pki: &Pki) -> Etcd {
        let kind = match implementation {
            Implementation::Original => support::Kind::Go,
            Implementation::Quorate => support::Kind::Quorate,
        };
        let addresses = Addresses::loopback(&free_ports(6));
        let mut cluster = Cluster::assemble(
            &[kind; 3],
            &addresses,
            &["--client-cert-auth=true", "--bcrypt-cost=4"],
            &[],
        );
        let secure_ports = free_ports(3);
        for (member, port) in cluster.members.iter_mut().zip(&secure_ports) {
            let urls = format!("{},https://127.0.0.1:{port}", member.client);
            member.set_flag("--listen-client-urls", Some(Path::new(&urls)));
            for (flag, file) in [
                ("--cert-file", "server.crt"),
                ("--key-file", "server.key"),
                ("--trusted-ca-file", "ca.crt"),
            ] {
                member.set_flag(flag, Some(&pki.path(file)));
            }
        }
        cluster.respawn_all();

        let etcdctl = peer("etcdctl-3.5.16/etcdctl").expect("etcdctl is available");
        Etcd {
            follower: (leader(&cluster) + 1) % 3,
            cluster,
            secure_ports,
            etcdctl,
            has_auth: false,
        }
    }

    /// The clients' user is not root, so the servers check its permissions.
    pub fn start_with_auth(implementation: Implementation, pki: &Pki) -> Etcd {
        let etcd = Etcd::start(implementation, pki);
        for line in [
            "user add root:root",
            "user add alice:secret",
            "role add clients",
            "role grant-permission clients readwrite / --prefix",
            "user grant-role alice clients",
            "auth enable",
        ] {
            etcd.run_etcdctl(line, "").expect("set up authentication");
        }
        Etcd { has_auth: true, ..etcd }
    }

    fn run_etcdctl(&self, line: &str, input: &str) -> Result<(), Failure> {
        let mut arguments = vec!["--dial-timeout=60s", "--command-timeout=60s"];
        arguments.extend(self.has_auth.then_some("--user=alice:secret"));
        arguments.extend(line.split(' '));
        let output =
            etcdctl(&self.etcdctl, &self.cluster.members[self.follower].client, &arguments, input);
        if output.code == Some(0) {
            Ok(())
        } else {
            Err(Failure::ClientError(format!("etcdctl {line}: {output}")))
        }
    }
}

impl Servers for Etcd {
    fn address(&self, transport: Transport) -> String {
        match transport {
            Transport::Plaintext => {
                self.cluster.members[self.follower].client.replace("http://", "")
            }
            Transport::Tls => format!("127.0.0.1:{}", self.secure_ports[self.follower]),
        }
    }

    fn create(&self, _: &[String], transport: Transport) {
        assert_eq!(self.has_auth, transport == Transport::Tls);
    }

    fn write_together(&self, keys: &[String]) -> Result<(), Failure> {
        let puts: String = keys.iter().flat_map(|key| ["put ", key, " together\n"]).collect();
        self.run_etcdctl("txn", &format!("\n{puts}\n\n"))
    }

    fn kill_leader(&mut self) {
        let leader = leader(&self.cluster);
        self.cluster.members[leader].kill();
    }
}

/// Uses the metrics, which need no authentication.
fn leader(cluster: &Cluster) -> usize {
    let is_leader = |member: &Member| {
        http_get(&member.client, "/metrics")
            .is_some_and(|page| page.contains("\netcd_server_is_leader 1"))
    };
    let mut found = None;
    wait("a leader to be elected", || {
        found = cluster.members.iter().position(is_leader);
        found.is_some()
    });
    found.expect("leader was found")
}
