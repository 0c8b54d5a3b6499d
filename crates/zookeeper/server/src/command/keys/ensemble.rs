//! Keys for ensemble membership, elections and replication.

use super::super::value::{COUNT, OPTIONAL_COUNT, PORT, POSITIVE, ValueKind};
use super::{ZooCfgKey, file_key, key};

const ADDRESS_FAILOVER: &str =
    "a peer's addresses are tried in order until one accepts the connection";

pub(super) const KEYS: &[ZooCfgKey] = &[
    file_key("server.*", ValueKind::Text, ""),
    file_key("group.*", ValueKind::Text, ""),
    file_key("weight.*", COUNT, "1"),
    file_key("version", ValueKind::Text, "0"),
    file_key("dynamicConfigFile", ValueKind::Text, ""),
    file_key("initLimit", POSITIVE, ""),
    file_key("syncLimit", POSITIVE, ""),
    file_key("connectToLearnerMasterLimit", COUNT, "0")
        .ignored("initLimit bounds a learner's total time to connect and synchronize"),
    file_key("electionAlg", ValueKind::Number(3, 3), "3"),
    file_key("peerType", ValueKind::Text, "participant"),
    file_key("standaloneEnabled", ValueKind::Bool, "true"),
    file_key("reconfigEnabled", ValueKind::Bool, "false"),
    file_key("oraclePath", ValueKind::Text, "").rejected(
        "the oracle breaks ties between two servers; without it, a quorum would require both",
    ),
    file_key("quorumListenOnAllIPs", ValueKind::Bool, "false"),
    key("multiAddress.enabled", ValueKind::Bool, "false"),
    key("multiAddress.reachabilityCheckEnabled", ValueKind::Bool, "true").ignored(ADDRESS_FAILOVER),
    key("multiAddress.reachabilityCheckTimeoutMs", COUNT, "1000").ignored(ADDRESS_FAILOVER),
    file_key("observerMasterPort", PORT, "0"),
    key("observerMaster.sizeLimit", COUNT, "33554432").ignored(
        "followers do not cache transactions for observers, but read them from the transaction \
             log",
    ),
    file_key("syncEnabled", ValueKind::Bool, "true").ignored(
        "observers always write the transaction log and snapshots, as with syncEnabled=true",
    ),
    key("cnxTimeout", POSITIVE, "5000"),
    key("quorumCnxnTimeoutMs", OPTIONAL_COUNT, "-1")
        .ignored("a connecting peer must send its id within a fixed timeout, as with -1"),
    file_key("quorum.cnxn.threads.size", COUNT, "20")
        .ignored("peer connections do not use dedicated threads"),
    key("electionPortBindRetry", COUNT, "3"),
    key("fastleader.minNotificationInterval", POSITIVE, "200"),
    key("fastleader.maxNotificationInterval", POSITIVE, "60000"),
    key("quorate.electionHoldMs", COUNT, "").extension(
        "a fixed limit for keeping clients through an election; if unset, up to half the \
             session timeout",
    ),
    key("observer.reconnectDelayMs", COUNT, "0"),
    key("observer.election.DelayMs", COUNT, "200"),
    key("leader.maxTimeToWaitForEpoch", OPTIONAL_COUNT, "-1")
        .ignored("the leader waits initLimit ticks to establish its epoch, as with -1"),
    key("leaderConnectDelayDuringRetryMs", COUNT, "100")
        .ignored("learners retry the connection to the leader at a fixed interval"),
    key("testingonly.initialZxid", ValueKind::Text, "")
        .ignored("the key overrides the initial zxid and is intended only for Java's tests"),
];
