//! Keys for monitoring and admin commands.

use super::super::value::{COUNT, LONG, OPTIONAL_COUNT, PORT, ValueKind};
use super::{ZooCfgKey, file_key, key};

const PROMETHEUS: &str = "metrics use neither worker threads nor a JVM";
/// The value of `metricsProvider.className` that enables the Prometheus endpoint.
pub(in crate::command) const PROMETHEUS_PROVIDER: &str =
    "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";

pub(super) const KEYS: &[ZooCfgKey] = &[
    key("quorate.log.format", ValueKind::Text, "zookeeper"),
    key("quorate.log.level", ValueKind::Text, "info"),
    key("quorate.log.file", ValueKind::Text, "stderr"),
    key("quorate.slowRequestThresholdMs", OPTIONAL_COUNT, "100")
        .extension("minimum duration of a request that is logged as slow; -1 disables the log"),
    key("quorate.clientPortFacts", ValueKind::Bool, "true").extension(
        "whether the client port serves the membership and health measurements to quorate zk \
             status",
    ),
    key("4lw.commands.whitelist", ValueKind::Text, "srvr"),
    key("admin.enableServer", ValueKind::Bool, "true")
        .differs("the default in Java 3.10 is `false`"),
    // The default is loopback, because most commands are unauthenticated.
    key("admin.serverAddress", ValueKind::Text, "127.0.0.1")
        .differs("Java listens on all addresses by default"),
    key("admin.serverPort", PORT, "8080"),
    key("admin.commandURL", ValueKind::Text, "/commands"),
    key("admin.idleTimeout", LONG, "30000")
        .ignored("idle admin connections are closed after a fixed timeout"),
    key("admin.httpVersion", COUNT, "11")
        .ignored("the admin server always uses HTTP/1.1, which is the default"),
    key("admin.needClientAuth", ValueKind::Bool, "false"),
    key("admin.forceHttps", ValueKind::Bool, "false"),
    key("admin.portUnification", ValueKind::Bool, "false"),
    key("admin.snapshot.enabled", ValueKind::Bool, "true"),
    key("admin.restore.enabled", ValueKind::Bool, "true"),
    key("quorate.admin.restore.maxBytes", ValueKind::Number(1, i64::MAX), "2147483648"),
    key("admin.rateLimiterIntervalInMS", COUNT, "300000"),
    file_key(
        "metricsProvider.className",
        ValueKind::Text,
        "org.apache.zookeeper.metrics.impl.DefaultMetricsProvider",
    ),
    file_key("metricsProvider.httpHost", ValueKind::Text, "0.0.0.0"),
    // Parsed only if the endpoint is enabled, as in Java.
    file_key("metricsProvider.httpPort", ValueKind::Text, "7000"),
    file_key("metricsProvider.exportJvmInfo", ValueKind::Bool, "true").ignored(PROMETHEUS),
    file_key("metricsProvider.numWorkerThreads", COUNT, "1").ignored(PROMETHEUS),
    file_key("metricsProvider.maxQueueSize", COUNT, "1000000").ignored(PROMETHEUS),
    file_key("metricsProvider.workerShutdownTimeoutMs", COUNT, "1000").ignored(PROMETHEUS),
    file_key("metricsProvider.prometheusMetricsSummaryRotateIntervalSeconds", COUNT, "60")
        .ignored("quantiles are not rotated"),
    key("audit.enable", ValueKind::Bool, "false"),
    key("audit.impl.class", ValueKind::Text, "org.apache.zookeeper.audit.Slf4jAuditLogger")
        .ignored(
            "Java classes cannot be loaded, so audit events go to quorate.audit.file or the \
             server's log",
        ),
    key("quorate.audit.file", ValueKind::Text, "")
        .extension("a separate, rotated file for the audit log, or stdout or stderr"),
    key("quorate.audit.maxFileBytes", ValueKind::Number(1, i64::MAX), "10485760")
        .extension("size above which the audit file is rotated"),
    key("quorate.audit.maxBackups", COUNT, "10")
        .extension("number of rotated audit files to keep; 0 keeps all"),
    key("pathStats.*", ValueKind::Text, "")
        .ignored("per-path request statistics, which Java writes to its log, are not collected"),
    key("messageTracker.*", ValueKind::Text, "")
        .ignored("peer messages, which Java logs when a connection closes, are not recorded"),
    key("leader.ackLoggingFrequency", COUNT, "1000")
        .ignored("controls log messages that only Java emits"),
];
