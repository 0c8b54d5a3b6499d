//! Keys for tuning threads and queues.

use super::super::value::{COUNT, ValueKind};
use super::{ZooCfgKey, key};

const THREADS: &str = "use the `threads` key to set the number of client threads";
const CACHE: &str = "responses are not cached";
const WATCHES: &str = "Quorate has a single watch manager, which needs no cleaner threads";
const LINKS: &str = "peer send queues are bounded by size in bytes";
const KEEP_ALIVE: &str =
    "quorum connections use pings, and election connections always use TCP keep-alive, as with true";
const CLIENT_KEEP_ALIVE: &str = "clients send pings, and idle connections time out";

pub(super) const KEYS: &[ZooCfgKey] = &[
    key("threads", ValueKind::Number(0, 1024), "0")
        .ours("number of threads for clients and the tree. Above 1, Zab runs on an additional thread. 0 means one per core, \
             or 1 on two cores"),
    key("serverCnxnFactory", ValueKind::Text, "").warned(THREADS),
    key("nio.*", ValueKind::Text, "").warned(THREADS),
    key("netty.*", ValueKind::Text, "").warned(THREADS),
    key("commitProcessor.*", ValueKind::Text, "").warned(THREADS),
    key("maxResponseCacheSize", ValueKind::Text, "400").warned(CACHE),
    key("maxGetChildrenResponseCacheSize", ValueKind::Text, "400").warned(CACHE),
    key("intBufferStartingSizeBytes", COUNT, "1024").warned(CACHE),
    key("watchManagerName", ValueKind::Text, "").warned(WATCHES),
    key("watcherCleanThreadsNum", COUNT, "2").warned(WATCHES),
    key("watcherCleanThreshold", COUNT, "1000").warned(WATCHES),
    key("watcherCleanIntervalInSeconds", COUNT, "600").warned(WATCHES),
    key("maxInProcessingDeadWatchers", ValueKind::Text, "-1").warned(WATCHES),
    key("bitHashCacheSize", COUNT, "10").warned(WATCHES),
    key("leader.maxConcurrentSnapSyncs", COUNT, "10").warned(LINKS),
    key("leader.maxConcurrentDiffSyncs", COUNT, "100").warned(LINKS),
    key("leader.closeSocketAsync", ValueKind::Bool, "false").warned(LINKS),
    key("learner.closeSocketAsync", ValueKind::Bool, "false").warned(LINKS),
    key("learner.asyncSending", ValueKind::Bool, "false").warned(LINKS),
    key("forward_learner_requests_to_commit_processor_disabled", ValueKind::Bool, "false").warned(LINKS),
    key("follower.skipLearnerRequestToNextProcessor", ValueKind::Bool, "false").warned(LINKS),
    key("tcpKeepAlive", ValueKind::Bool, "false").warned(KEEP_ALIVE),
    key("clientTcpKeepAlive", ValueKind::Bool, "false").warned(CLIENT_KEEP_ALIVE),
];
