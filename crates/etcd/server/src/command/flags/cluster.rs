//! Flags for bootstrapping a cluster: how members first find each other.

use super::{Flag, flag};
use crate::command::value::FlagKind;

const DISCOVERY: &str = "discovery is not built, so each member would start its own cluster";
const DISCOVERY_PART: &str = "discovery is not built, and alone this flag does nothing in etcd either";

const fn part(name: &'static str, kind: FlagKind, default: &'static str) -> Flag {
    flag(name, kind, default, "A detail of discovery.").new_in_36().not_in_file().warned(DISCOVERY_PART)
}

pub(super) const FLAGS: &[Flag] = &[
    flag("initial-advertise-peer-urls", FlagKind::Urls, "http://localhost:2380", "The addresses that other members are told."),
    flag("advertise-client-urls", FlagKind::Urls, "http://localhost:2379", "The addresses that clients are told."),
    flag("initial-cluster", FlagKind::Text, "default=http://localhost:2380", "The first members: name=URL, apart by commas."),
    flag(
        "initial-cluster-state",
        FlagKind::OneOf(&["new", "existing"]),
        "new",
        "Whether the cluster is to be founded or joined.",
    ),
    flag("initial-cluster-token", FlagKind::Text, "etcd-cluster", "Part of the cluster's identity, so that two cannot mix."),
    flag("found-anew", FlagKind::Bool, "false", "Bootstrap a new, EMPTY cluster even if a surviving member still has data.")
        .ours(),
    flag("strict-reconfig-check", FlagKind::Bool, "true", "Refuse changes of membership that would lose the quorum."),
    flag("pre-vote", FlagKind::Bool, "true", "Ask before standing for election."),
    flag("discovery", FlagKind::Text, "", "The URL of a discovery service.").refused(DISCOVERY),
    flag("discovery-fallback", FlagKind::OneOf(&["proxy", "exit"]), "proxy", "What to do when the discovered cluster is full.")
        .gone_in_36()
        .warned(DISCOVERY_PART),
    flag("discovery-proxy", FlagKind::Text, "", "The HTTP proxy that leads to the discovery service.").warned(DISCOVERY_PART),
    flag("discovery-srv", FlagKind::Text, "", "The DNS domain whose records name the members.").refused(DISCOVERY),
    flag("discovery-srv-name", FlagKind::Text, "", "The service name that is asked for in DNS.").warned(DISCOVERY_PART),
    flag("discovery-endpoints", FlagKind::Words, "", "The etcd cluster that serves discovery.")
        .new_in_36()
        .not_in_file()
        .refused(DISCOVERY),
    flag("discovery-token", FlagKind::Text, "", "The name of the cluster to discover.")
        .new_in_36()
        .not_in_file()
        .refused(DISCOVERY),
    part("discovery-dial-timeout", FlagKind::Span, "2s"),
    part("discovery-request-timeout", FlagKind::Span, "5s"),
    part("discovery-keepalive-time", FlagKind::Span, "2s"),
    part("discovery-keepalive-timeout", FlagKind::Span, "6s"),
    part("discovery-insecure-transport", FlagKind::Bool, "true"),
    part("discovery-insecure-skip-tls-verify", FlagKind::Bool, "false"),
    part("discovery-cert", FlagKind::Text, ""),
    part("discovery-key", FlagKind::Text, ""),
    part("discovery-cacert", FlagKind::Text, ""),
    part("discovery-user", FlagKind::Text, ""),
    part("discovery-password", FlagKind::Text, ""),
    flag("max-learners", FlagKind::Number(u32::MAX as u64), "1", "How many learners a cluster may have.")
        .new_in_36()
        .warned("a cluster has one learner at a time, as in etcd 3.5"),
    flag(
        "force-new-cluster",
        FlagKind::Bool,
        "false",
        "Remove all other members after quorum loss. Ignored if a quorum runs, or if the previous start had it.",
    ),
];
