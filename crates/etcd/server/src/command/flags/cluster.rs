//! Flags for cluster bootstrap and membership.

use super::{Flag, flag};
use crate::command::value::FlagKind;

pub(super) const FLAGS: &[Flag] = &[
    flag(
        "initial-advertise-peer-urls",
        FlagKind::Urls,
        "http://localhost:2380",
        "Comma-separated peer URLs to advertise to other members.",
    ),
    flag(
        "advertise-client-urls",
        FlagKind::Urls,
        "http://localhost:2379",
        "Comma-separated URLs to advertise to clients.",
    ),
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
    flag(
        "found-anew",
        FlagKind::Bool,
        "false",
        "Bootstrap a new, EMPTY cluster even if a surviving member still has data.",
    )
    .quorate_only(),
    flag(
        "strict-reconfig-check",
        FlagKind::Bool,
        "true",
        "Reject membership changes that would cause quorum loss.",
    ),
    flag(
        "pre-vote",
        FlagKind::Bool,
        "true",
        "Run Raft's pre-vote phase before starting an election.",
    ),
    flag(
        "failure-detector",
        FlagKind::Bool,
        "true",
        "Replace a leader whose host is unreachable before the election timeout. Requires \
         --pre-vote.",
    )
    .quorate_only(),
    flag(
        "target-cluster-version",
        FlagKind::OneOf(&["keep", "3.5", "3.6", "3.7"]),
        "keep",
        "Cluster version to upgrade to once all members support it. Rolling back to an older etcd \
         then requires a downgrade.",
    )
    .quorate_only(),
    flag(
        "leader-priority",
        FlagKind::Number(replica::LeaderPriority::MAX as u64),
        "50",
        "Preference for this member as leader, from 0 to 100. Leadership moves to the healthy \
         voter with the highest value.",
    )
    .quorate_only(),
    flag(
        "max-learners",
        FlagKind::Number(u32::MAX as u64),
        "1",
        "Maximum number of learners in the cluster.",
    )
    .new_in_36(),
    flag(
        "force-new-cluster",
        FlagKind::Bool,
        "false",
        "Remove all other members after quorum loss. Ignored if a quorum is running or if the \
         previous start also used this flag.",
    )
    .differs(),
];
