//! Flags for cluster bootstrap and discovery.

use super::{Flag, flag};
use crate::command::value::FlagKind;

const DISCOVERY: &str = "without discovery, each member would bootstrap its own cluster";
const DISCOVERY_OPTION: &str = "this flag applies only to discovery, which Quorate does not implement";

const fn discovery_option(name: &'static str, kind: FlagKind, default: &'static str) -> Flag {
    flag(name, kind, default, "Discovery client option.").new_in_36().not_in_file().ignored(DISCOVERY_OPTION)
}

pub(super) const FLAGS: &[Flag] = &[
    flag(
        "initial-advertise-peer-urls",
        FlagKind::Urls,
        "http://localhost:2380",
        "Comma-separated peer URLs to advertise to other members.",
    ),
    flag("advertise-client-urls", FlagKind::Urls, "http://localhost:2379", "Comma-separated URLs to advertise to clients."),
    flag(
        "initial-cluster",
        FlagKind::Text,
        "default=http://localhost:2380",
        "Initial members, as comma-separated name=URL pairs.",
    ),
    flag(
        "initial-cluster-state",
        FlagKind::OneOf(&["new", "existing"]),
        "new",
        "Whether to bootstrap a new cluster or join an existing one.",
    ),
    flag(
        "initial-cluster-token",
        FlagKind::Text,
        "etcd-cluster",
        "Token from which the cluster ID is derived, to keep clusters distinct.",
    ),
    flag("found-anew", FlagKind::Bool, "false", "Bootstrap a new, EMPTY cluster even if a surviving member still has data.")
        .quorate_only(),
    flag("strict-reconfig-check", FlagKind::Bool, "true", "Reject membership changes that would cause quorum loss."),
    flag("pre-vote", FlagKind::Bool, "true", "Run Raft's pre-vote phase before starting an election."),
    flag(
        "failure-detector",
        FlagKind::Bool,
        "true",
        "Replace a leader whose host is unreachable before the election timeout. Requires --pre-vote.",
    )
    .quorate_only(),
    flag(
        "leader-priority",
        FlagKind::Number(replica::LeaderPriority::MAX as u64),
        "50",
        "Preference for this member as leader, from 0 to 100. Leadership moves to the healthy voter with the highest value.",
    )
    .quorate_only(),
    flag("discovery", FlagKind::Text, "", "URL of the discovery service.").rejected(DISCOVERY),
    flag("discovery-fallback", FlagKind::OneOf(&["proxy", "exit"]), "proxy", "Behavior when the discovered cluster is full.")
        .removed_in_36()
        .ignored(DISCOVERY_OPTION),
    flag("discovery-proxy", FlagKind::Text, "", "HTTP proxy for the discovery service.").ignored(DISCOVERY_OPTION),
    flag("discovery-srv", FlagKind::Text, "", "DNS domain whose SRV records list the members.").rejected(DISCOVERY),
    flag("discovery-srv-name", FlagKind::Text, "", "Service name suffix for DNS SRV discovery.").ignored(DISCOVERY_OPTION),
    flag("discovery-endpoints", FlagKind::List, "", "Endpoints of the etcd cluster that provides discovery.")
        .new_in_36()
        .not_in_file()
        .rejected(DISCOVERY),
    flag("discovery-token", FlagKind::Text, "", "Token of the cluster to discover.")
        .new_in_36()
        .not_in_file()
        .rejected(DISCOVERY),
    discovery_option("discovery-dial-timeout", FlagKind::Duration, "2s"),
    discovery_option("discovery-request-timeout", FlagKind::Duration, "5s"),
    discovery_option("discovery-keepalive-time", FlagKind::Duration, "2s"),
    discovery_option("discovery-keepalive-timeout", FlagKind::Duration, "6s"),
    discovery_option("discovery-insecure-transport", FlagKind::Bool, "true"),
    discovery_option("discovery-insecure-skip-tls-verify", FlagKind::Bool, "false"),
    discovery_option("discovery-cert", FlagKind::Text, ""),
    discovery_option("discovery-key", FlagKind::Text, ""),
    discovery_option("discovery-cacert", FlagKind::Text, ""),
    discovery_option("discovery-user", FlagKind::Text, ""),
    discovery_option("discovery-password", FlagKind::Text, ""),
    flag("max-learners", FlagKind::Number(u32::MAX as u64), "1", "Maximum number of learners in the cluster.")
        .new_in_36()
        .ignored("the limit is always one learner, as in etcd 3.5"),
    flag(
        "force-new-cluster",
        FlagKind::Bool,
        "false",
        "Remove all other members after quorum loss. Ignored if a quorum is running or if the previous start also used this \
         flag.",
    ),
];
