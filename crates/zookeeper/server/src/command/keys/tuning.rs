//! Keys for tuning threads and queues.

use super::super::value::{COUNT, ValueKind};
use super::{ZooCfgKey, key};

const THREADS: &str = "use the `threads` key to set the number of client threads";
const CACHE: &str = "responses are not cached";
const WATCHES: &str = "Quorate has a single watch manager, which needs no cleaner threads";
const PEER_QUEUES: &str = "peer send queues are bounded by size in bytes";
const KEEP_ALIVE: &str = "quorum connections use pings, and election connections always use TCP keep-alive, as with \
     true";
const CLIENT_KEEP_ALIVE: &str = "clients send pings, and idle connections time out";

pub(super) const KEYS: &[ZooCfgKey] = &[
    key("threads", ValueKind::Number(0, 1024), "0").extension(
        "maximum threads for clients and the tree. Above 1, an extra thread is reserved for Zab. 0 \
         means one per core up to 16, or 1 on two cores",
    ),
    key("serverCnxnFactory", ValueKind::Text, "").ignored(THREADS),
    key("nio.*", ValueKind::Text, "").ignored(THREADS),
    key("netty.*", ValueKind::Text, "").ignored(THREADS),
    key("commitProcessor.*", ValueKind::Text, "").ignored(THREADS),
    key("maxResponseCacheSize", ValueKind::Text, "400").ignored(CACHE),
    key("maxGetChildrenResponseCacheSize", ValueKind::Text, "400").ignored(CACHE),
    key("intBufferStartingSizeBytes", COUNT, "1024").ignored(CACHE),
    key("watchManagerName", ValueKind::Text, "").ignored(WATCHES),
    key("watcherCleanThreadsNum", COUNT, "2").ignored(WATCHES),
    key("watcherCleanThreshold", COUNT, "1000").ignored(WATCHES),
    key("watcherCleanIntervalInSeconds", COUNT, "600").ignored(WATCHES),
    key("maxInProcessingDeadWatchers", ValueKind::Text, "-1").ignored(WATCHES),
    key("bitHashCacheSize", COUNT, "10").ignored(WATCHES),
    key("leader.maxConcurrentSnapSyncs", COUNT, "10").ignored(PEER_QUEUES),
    key("leader.maxConcurrentDiffSyncs", COUNT, "100").ignored(PEER_QUEUES),
    key("leader.closeSocketAsync", ValueKind::Bool, "false").ignored(PEER_QUEUES),
    key("learner.closeSocketAsync", ValueKind::Bool, "false").ignored(PEER_QUEUES),
    key("learner.asyncSending", ValueKind::Bool, "false").ignored(PEER_QUEUES),
    key("forward_learner_requests_to_commit_processor_disabled", ValueKind::Bool, "false")
        .ignored(PEER_QUEUES),
    key("follower.skipLearnerRequestToNextProcessor", ValueKind::Bool, "false")
        .ignored(PEER_QUEUES),
    key("tcpKeepAlive", ValueKind::Bool, "false").ignored(KEEP_ALIVE),
    key("clientTcpKeepAlive", ValueKind::Bool, "false").ignored(CLIENT_KEEP_ALIVE),
];
