//! The differences between an etcd cluster and a ZooKeeper ensemble.

use super::plan::MemberPlan;
use crate::args;
use crate::certificates::CertificateDir;
use launcher::zookeeper::base_config;
use serde::{Deserialize, Serialize};
use std::ffi::OsString;
use std::net::Ipv4Addr;

/// The kind of cluster: etcd or ZooKeeper.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum ClusterKind {
    /// Members run `quorate etcd`.
    #[default]
    Etcd,
    /// Members run `quorate zookeeper`.
    Zookeeper,
}

impl ClusterKind {
    pub(super) fn of(options: &args::DevArgs) -> ClusterKind {
        if options.zookeeper { ClusterKind::Zookeeper } else { ClusterKind::Etcd }
    }

    /// The upstream default client port.
    pub(super) fn base_port(self) -> u16 {
        match self {
            ClusterKind::Etcd => 2379,
            ClusterKind::Zookeeper => 2181,
        }
    }

    /// Offsets of a member's other ports from its client port. For ZooKeeper on 2181, they give the
    /// quorum port 2888, the election port 3888 and the admin port 2182 (Java's 8080 is often in
    /// use).
    pub(super) fn peer_port_offsets(self) -> &'static [u16] {
        match self {
            ClusterKind::Etcd => &[1],
            ClusterKind::Zookeeper => &[707, 1707, 1],
        }
    }

    pub(super) fn highest_offset(self) -> u16 {
        self.peer_port_offsets().iter().copied().max().unwrap_or(0)
    }

    pub(super) fn default_dir(self) -> &'static str {
        match self {
            ClusterKind::Etcd => "quorate-dev",
            ClusterKind::Zookeeper => "quorate-dev-zookeeper",
        }
    }

    /// Extension of the configuration file.
    pub(super) fn extension(self) -> &'static str {
        match self {
            ClusterKind::Etcd => "yml",
            ClusterKind::Zookeeper => "cfg",
        }
    }

    /// Offset of the port that serves the status endpoint.
    pub(super) fn status_port_offset(self) -> u16 {
        match self {
            ClusterKind::Etcd => 0,
            ClusterKind::Zookeeper => 1,
        }
    }

    /// Formats a loopback address as clients and peers expect it.
    pub(super) fn address(self, port: u16, tls: bool) -> String {
        match self {
            ClusterKind::Etcd if tls => format!("https://127.0.0.1:{port}"),
            ClusterKind::Etcd => format!("http://127.0.0.1:{port}"),
            ClusterKind::Zookeeper => format!("127.0.0.1:{port}"),
        }
    }

    /// The protocol's name for a leadership term.
    pub(super) fn term_label(self) -> &'static str {
        match self {
            ClusterKind::Etcd => "term",
            ClusterKind::Zookeeper => "epoch",
        }
    }

    /// Command-line arguments that start a member.
    pub(super) fn arguments(self, member: &MemberPlan) -> Vec<OsString> {
        let config = member.config.as_os_str().to_owned();
        match self {
            ClusterKind::Etcd => vec!["etcd".into(), "--config-file".into(), config],
            ClusterKind::Zookeeper => vec!["zookeeper".into(), config],
        }
    }

    /// Example write and read commands.
    pub(super) fn examples(self) -> [&'static str; 2] {
        match self {
            ClusterKind::Etcd => ["put greeting hello", "get greeting"],
            ClusterKind::Zookeeper => ["zk create /greeting hello", "zk get /greeting"],
        }
    }

    /// Renders a member's configuration file.
    pub(super) fn configuration(self, member: &MemberPlan, members: &[MemberPlan]) -> String {
        match self {
            ClusterKind::Etcd => etcd(member, members),
            ClusterKind::Zookeeper => zookeeper(member, members),
        }
    }
}

fn etcd(member: &MemberPlan, members: &[MemberPlan]) -> String {
    let cluster: Vec<String> =
        members.iter().map(|member| format!("{}={}", member.name, member.peer())).collect();
    let client = member.client();
    let peer = member.peer();
    format!(
        "# Written by `quorate dev`. Starts this member by hand: quorate etcd --config-file {}\n\
         name: {}\n\
         data-dir: {:?}\n\
         listen-client-urls: {client}\n\
         advertise-client-urls: {client}\n\
         listen-peer-urls: {peer}\n\
         initial-advertise-peer-urls: {peer}\n\
         initial-cluster: {}\n\
         initial-cluster-token: quorate-dev\n\
         initial-cluster-state: {}\n{}",
        storage::escape_controls(&cli::text::shell_word(member.config.display()), &[]),
        member.name,
        member.data_dir.display().to_string(),
        cluster.join(","),
        if member.joins_existing { "existing" } else { "new" },
        member.tls.as_ref().map(CertificateDir::configuration).unwrap_or_default()
    )
}

fn zookeeper(member: &MemberPlan, members: &[MemberPlan]) -> String {
    let mut text = format!(
        "# Written by `quorate dev`. Starts this server by hand: quorate zookeeper {}\n\
         {}tickTime=2000\n\
         initLimit=10\n\
         syncLimit=5\n\
         admin.serverPort={}\n\
         4lw.commands.whitelist=*\n",
        storage::escape_controls(&cli::text::shell_word(member.config.display()), &[]),
        base_config(&member.data_dir, Some(Ipv4Addr::LOCALHOST), member.client_port),
        member.ports()[3]
    );
    if member.observer {
        text.push_str("peerType=observer\n");
    }
    for member in members {
        let role = if member.observer { ":observer" } else { "" };
        let ports = member.ports();
        text.push_str(&format!(
            "server.{}=127.0.0.1:{}:{}{role}\n",
            member.number, ports[1], ports[2]
        ));
    }
    text
}
