//! Flags for cluster bootstrap and discovery.

use super::{Flag, flag};
use crate::command::value::FlagKind;

const DISCOVERY: &str = "without discovery, each member would bootstrap its own cluster";
const DISCOVERY_PART: &str = "this flag applies only to discovery, which Quorate does not implement";

const fn part(name: &'static str, kind: FlagKind, default: &'static str) -> Flag {
    flag(name, kind, default, "Discovery client option.").new_in_36().not_in_file().warned(DISCOVERY_PART)
}

pub(super) const FLAGS: &[Flag] = &[
    flag("initial-advertise-peer-urls", FlagKind::Urls, "http://localhost:2380", "Comma-separated peer URLs to advertise to other members."),
    flag("advertise-client-urls", FlagKind::Urls, "http://localhost:2379", "Comma-separated URLs to advertise to clients."),
    flag("initial-cluster", FlagKind::Text, "default=http://localhost:2380", "Initial members, as comma-separated name=URL pairs."),
    flag(
        "initial-cluster-state",
        FlagKind::OneOf(&["new", "existing"]),
        "new",
        "Whether to bootstrap a new cluster or join an existing one.",
    ),
    flag("initial-cluster-token", FlagKind::Text, "etcd-cluster", "Token from which the cluster ID is derived, to keep clusters distinct."),
    flag("found-anew", FlagKind::Bool, "false", "Bootstrap a new, EMPTY cluster even if a surviving member still has data.")
        .ours(),
    flag("strict-reconfig-check", FlagKind::Bool, "true", "Reject membership changes that would cause quorum loss."),
    flag("pre-vote", FlagKind::Bool, "true", "Run Raft's pre-vote phase before starting an election."),
    flag("discovery", FlagKind::Text, "", "URL of the discovery service.").refused(DISCOVERY),
    flag("discovery-fallback", FlagKind::OneOf(&["proxy", "exit"]), "proxy", "Behavior when the discovered cluster is full.")
        .gone_in_36()
        .warned(DISCOVERY_PART),
    flag("discovery-proxy", FlagKind::Text, "", "HTTP proxy for the discovery service.").warned(DISCOVERY_PART),
    flag("discovery-srv", FlagKind::Text, "", "DNS domain whose SRV records list the members.").refused(DISCOVERY),
    flag("discovery-srv-name", FlagKind::Text, "", "Service name suffix for DNS SRV discovery.").warned(DISCOVERY_PART),
    flag("discovery-endpoints", FlagKind::Words, "", "Endpoints of the etcd cluster that provides discovery.")
        .new_in_36()
        .not_in_file()
        .refused(DISCOVERY),
    flag("discovery-token", FlagKind::Text, "", "Token of the cluster to discover.")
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
    flag("max-learners", FlagKind::Number(u32::MAX as u64), "1", "Maximum number of learners in the cluster.")
        .new_in_36()
        .warned("the limit is always one learner, as in etcd 3.5"),
    flag(
        "force-new-cluster",
        FlagKind::Bool,
        "false",
        "Remove all other members after quorum loss. Ignored if a quorum is running or if the previous start also used this \
         flag.",
    ),
];
