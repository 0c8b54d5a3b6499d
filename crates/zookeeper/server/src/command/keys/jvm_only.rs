//! Keys that apply only to a JVM.

use super::super::value::ValueKind;
use super::{ZooCfgKey, file_key, key};

const JVM: &str = "Quorate does not run on a JVM";

pub(super) const KEYS: &[ZooCfgKey] = &[
    file_key("jvm.pause.*", ValueKind::Text, "").ignored(JVM),
    key("jmx.*", ValueKind::Text, "")
        .ignored("JMX is not available; use the Prometheus endpoint (metricsProvider.className)"),
    key("client.secure", ValueKind::Text, "")
        .ignored("applies only to Java clients; a server enables TLS with secureClientPort"),
    key("traceFile", ValueKind::Text, "")
        .ignored("a Java logging setting that servers do not read"),
    key("clientCnxnSocket", ValueKind::Text, "").ignored("applies only to Java clients"),
    key("shuffleDnsResponse", ValueKind::Text, "").ignored("applies only to Java clients"),
    key("hostProvider.*", ValueKind::Text, "").ignored("applies only to Java clients"),
    key("serverCnxnSocket", ValueKind::Text, "")
        .ignored("selects a Java server component and does not affect which clients are served"),
    key("observer.syncEnabled", ValueKind::Bool, "true")
        .ignored("observers always write the transaction log and snapshots, which is the default"),
    key("controllerPort", ValueKind::Text, "")
        .ignored("used only by a Java test tool, not by servers"),
];
