//! Sessions, connections and requests.

use super::super::value::{COUNT, LONG, OPTIONAL_COUNT, POSITIVE, ValueKind};
use super::{JavaKeyLookup, ZooCfgKey, file_key, key};

const THROTTLE: &str = "requests are throttled by globalOutstandingLimit and by memory usage";
const CONNECTIONS: &str =
    "connections are not rate-limited; only maxClientCnxns and maxCnxns apply";

pub(super) const KEYS: &[ZooCfgKey] = &[
    file_key("minSessionTimeout", OPTIONAL_COUNT, "-1"),
    file_key("maxSessionTimeout", OPTIONAL_COUNT, "-1"),
    file_key("localSessionsEnabled", ValueKind::Bool, "false"),
    file_key("localSessionsUpgradingEnabled", ValueKind::Bool, "false"),
    file_key("maxClientCnxns", ValueKind::Number(i32::MIN as i64, i32::MAX as i64), "60"),
    key("maxCnxns", COUNT, "0"),
    key("globalOutstandingLimit", POSITIVE, "1000"),
    key("jute.maxbuffer", ValueKind::Number(1024, i32::MAX as i64), "1048575")
        .with_lookup(JavaKeyLookup::EnsembleWideFlags),
    key("jute.maxbuffer.extrasize", COUNT, ""),
    key("multiRead.maxOps", LONG, "1000"),
    key("multiRead.maxResponseBytes", LONG, "67108864"),
    key("enforceQuota", ValueKind::Bool, "false"),
    key("extendedTypesEnabled", ValueKind::Bool, "false"),
    key("emulate353TTLNodes", ValueKind::Bool, "false"),
    key("znode.container.checkIntervalMs", POSITIVE, "60000").with_lookup(JavaKeyLookup::Flags),
    key("znode.container.maxPerMinute", POSITIVE, "10000").with_lookup(JavaKeyLookup::Flags),
    key("znode.container.maxNeverUsedIntervalMs", ValueKind::Number(0, i64::MAX), "300000")
        .with_lookup(JavaKeyLookup::EnsembleWideFlags),
    key("largeRequestMaxBytes", LONG, "104857600").ignored(THROTTLE),
    key("largeRequestThreshold", LONG, "-1").ignored(THROTTLE),
    key("request_throttle_max_requests", COUNT, "0").ignored(THROTTLE),
    key("request_throttle_stall_time", COUNT, "100").ignored(THROTTLE),
    key("request_throttle_drop_stale", ValueKind::Bool, "true").ignored(THROTTLE),
    key("request_stale_latency_check", ValueKind::Bool, "false").ignored(THROTTLE),
    key("request_stale_connection_check", ValueKind::Bool, "true").ignored(THROTTLE),
    key("request_throttler.shutdownTimeout", COUNT, "10000").ignored(THROTTLE),
    key("throttled_op_wait_time", COUNT, "0").ignored(THROTTLE),
    key("request.timeout", LONG, "").ignored("a client setting that Java servers also ignore"),
    key("connection_throttle_*", ValueKind::Text, "").ignored(CONNECTIONS),
];
