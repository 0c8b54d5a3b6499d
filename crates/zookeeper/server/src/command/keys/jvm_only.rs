//! Keys that apply only to a JVM.

use super::super::value::ValueKind;
use super::{ZooCfgKey, file_key, key};

const JVM: &str = "there is no JVM here to watch or to ask";

pub(super) const KEYS: &[ZooCfgKey] = &[
    file_key("jvm.pause.*", ValueKind::Text, "").warned(JVM),
    key("jmx.*", ValueKind::Text, "").warned(JVM),
    key("traceFile", ValueKind::Text, "").warned("it is a setting of Java's log, which servers do not read"),
    key("clientCnxnSocket", ValueKind::Text, "").warned("it is a setting of Java's clients"),
    key("serverCnxnSocket", ValueKind::Text, "")
        .warned("it chooses between parts of Java's server; which clients are served is the same"),
    key("observer.syncEnabled", ValueKind::Bool, "true")
        .warned("an observer always writes its log and its snapshots, as by default"),
    key("controllerPort", ValueKind::Text, "")
        .warned("it is the port of a program in Java's own tests, which servers do not read"),
];
