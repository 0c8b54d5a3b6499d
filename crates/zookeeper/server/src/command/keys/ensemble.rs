//! Keys for the ensemble: its servers, and how they reach agreement.

use super::super::value::{COUNT, PORT, SOME, UNLESS, ValueKind};
use super::{ZooCfgKey, file_key, key};

const SAME_LINK: &str = "the addresses of another server are tried in turn until one takes a connection";

pub(super) const KEYS: &[ZooCfgKey] = &[
    file_key("server.*", ValueKind::Text, ""),
    file_key("group.*", ValueKind::Text, ""),
    file_key("weight.*", COUNT, "1"),
    file_key("version", ValueKind::Text, "0"),
    file_key("dynamicConfigFile", ValueKind::Text, ""),
    file_key("initLimit", SOME, ""),
    file_key("syncLimit", SOME, ""),
    file_key("connectToLearnerMasterLimit", COUNT, "0").warned("a learner has initLimit to connect and to synchronize, together"),
    file_key("electionAlg", ValueKind::Number(3, 3), "3"),
    file_key("peerType", ValueKind::Text, "participant"),
    file_key("standaloneEnabled", ValueKind::Bool, "true"),
    file_key("reconfigEnabled", ValueKind::Bool, "false"),
    file_key("oraclePath", ValueKind::Text, "")
        .refused("an oracle decides between two servers, and without it two would count as a quorum of two"),
    file_key("quorumListenOnAllIPs", ValueKind::Bool, "false"),
    key("multiAddress.enabled", ValueKind::Bool, "false"),
    key("multiAddress.reachabilityCheckEnabled", ValueKind::Bool, "true").warned(SAME_LINK),
    key("multiAddress.reachabilityCheckTimeoutMs", COUNT, "1000").warned(SAME_LINK),
    file_key("observerMasterPort", PORT, "0"),
    key("observerMaster.sizeLimit", COUNT, "33554432")
        .warned("a follower keeps no transactions for observers: what they lack is read from its log"),
    file_key("syncEnabled", ValueKind::Bool, "true")
        .warned("an observer always writes its log and its snapshots, as with syncEnabled=true"),
    key("cnxTimeout", SOME, "5000"),
    key("quorumCnxnTimeoutMs", UNLESS, "-1").warned("a server that connects must send its id within a fixed time, as with -1"),
    file_key("quorum.cnxn.threads.size", COUNT, "20").warned("connections of servers need no threads of their own here"),
    key("electionPortBindRetry", COUNT, "3"),
    key("fastleader.minNotificationInterval", SOME, "200"),
    key("fastleader.maxNotificationInterval", SOME, "60000"),
    key("observer.reconnectDelayMs", COUNT, "0"),
    key("observer.election.DelayMs", COUNT, "200"),
    key("leader.maxTimeToWaitForEpoch", UNLESS, "-1").warned("a leader waits initLimit ticks for its epoch, as with -1"),
    key("leaderConnectDelayDuringRetryMs", COUNT, "100").warned("a learner tries its leader again after 100 ms, as by default"),
    key("testingonly.initialZxid", ValueKind::Text, "")
        .refused("it forges the number of the first transaction, for Java's own tests only"),
];
