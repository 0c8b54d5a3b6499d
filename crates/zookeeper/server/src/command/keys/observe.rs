//! Keys for monitoring and admin commands.

use super::super::value::{COUNT, LONG, PORT, ValueKind};
use super::{ZooCfgKey, file_key, key};

const ADMIN_TLS: &str = "TLS is not built yet, so requests to the admin server would not be encrypted";
const PROMETHEUS: &str = "metrics need neither threads of their own nor a JVM here";
const AUDIT: &str = "there is no audit log yet";

pub(super) const KEYS: &[ZooCfgKey] = &[
    key("quorate.log.format", ValueKind::Text, "zookeeper"),
    key("quorate.log.level", ValueKind::Text, "info"),
    key("quorate.log.file", ValueKind::Text, "stderr"),
    key("4lw.commands.whitelist", ValueKind::Text, "srvr"),
    key("admin.enableServer", ValueKind::Bool, "true"),
    key("admin.serverAddress", ValueKind::Text, "0.0.0.0"),
    key("admin.serverPort", PORT, "8080"),
    key("admin.commandURL", ValueKind::Text, "/commands"),
    key("admin.idleTimeout", LONG, "30000").warned("silent connections to the admin server are closed after a fixed time"),
    key("admin.httpVersion", COUNT, "11").warned("the admin server speaks HTTP/1.1, as by default"),
    key("admin.needClientAuth", ValueKind::Bool, "false").refused(ADMIN_TLS),
    key("admin.forceHttps", ValueKind::Bool, "false").refused(ADMIN_TLS),
    key("admin.portUnification", ValueKind::Bool, "false").refused(ADMIN_TLS),
    key("admin.snapshot.enabled", ValueKind::Bool, "true"),
    key("admin.restore.enabled", ValueKind::Bool, "true"),
    key("quorate.admin.restore.maxBytes", ValueKind::Number(1, i64::MAX), "2147483648"),
    key("admin.rateLimiterIntervalInMS", COUNT, "300000"),
    file_key("metricsProvider.className", ValueKind::Text, "org.apache.zookeeper.metrics.impl.DefaultMetricsProvider"),
    file_key("metricsProvider.httpHost", ValueKind::Text, "0.0.0.0"),
    file_key("metricsProvider.httpPort", PORT, "7000"),
    file_key("metricsProvider.exportJvmInfo", ValueKind::Bool, "true").warned(PROMETHEUS),
    file_key("metricsProvider.numWorkerThreads", COUNT, "1").warned(PROMETHEUS),
    file_key("metricsProvider.maxQueueSize", COUNT, "1000000").warned(PROMETHEUS),
    file_key("metricsProvider.workerShutdownTimeoutMs", COUNT, "1000").warned(PROMETHEUS),
    file_key("metricsProvider.*", ValueKind::Text, "").warned("it is a setting of a metrics provider that exists only in Java"),
    key("audit.enable", ValueKind::Bool, "false").warned(AUDIT),
    key("audit.impl.class", ValueKind::Text, "").warned(AUDIT),
    key("pathStats.*", ValueKind::Text, "").warned("requests are not counted by path; Java's counts go to its log"),
    key("messageTracker.*", ValueKind::Text, "")
        .warned("messages between servers are not kept; Java's are printed to its log when a link ends"),
    key("leader.ackLoggingFrequency", COUNT, "1000").warned("it is about lines that only Java's log has"),
];
