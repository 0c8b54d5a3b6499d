//! Keys for tuning threads and queues.

use super::super::value::{COUNT, ValueKind};
use super::{ZooCfgKey, key};

const THREADS: &str = "the key threads says how many threads serve clients";
const CACHE: &str = "responses are not cached";
const WATCHES: &str = "there is only one way to store watches, and it needs no cleaning";
const LINKS: &str = "queues to other servers are limited by bytes";
const KEEP_ALIVE: &str =
    "servers ping each other over the quorum port, and connections for elections are always kept up by the system, as with true";
const CLIENT_KEEP_ALIVE: &str = "clients ping their server, and connections that are silent for too long are closed";

pub(super) const KEYS: &[ZooCfgKey] = &[
    key("threads", ValueKind::Number(0, 1024), "0")
        .ours("threads for clients and the tree; with more than 1, another runs Zab. 0: one for each core, or 1 with two cores"),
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
