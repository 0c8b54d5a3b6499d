//! Flags for logging and monitoring.

use super::{Flag, flag};
use crate::command::value::FlagKind;

const TRACING: &str = "Quorate does not implement distributed tracing";

const fn tracing(name: &'static str, kind: FlagKind, default: &'static str) -> Flag {
    flag(name, kind, default, "Distributed tracing option.").ignored(TRACING)
}

pub(super) const FLAGS: &[Flag] = &[
    flag(
        "logger",
        FlagKind::OneOf(&["zap"]),
        "zap",
        "Logger whose output format to use. Only etcd's zap is available.",
    ),
    flag(
        "log-level",
        FlagKind::OneOf(&["debug", "info", "warn", "warning", "error", "dpanic", "panic", "fatal"]),
        "info",
        "Minimum log level: debug, info, warn, error, dpanic, panic or fatal.",
    ),
    flag(
        "log-format",
        FlagKind::OneOf(&["json", "console"]),
        "json",
        "Log format: json or console.",
    )
    .new_in_36(),
    flag(
        "log-outputs",
        FlagKind::List,
        "default",
        "Comma-separated log targets: default, stderr, stdout or file paths.",
    ),
    flag("enable-log-rotation", FlagKind::Bool, "false", "Rotate the log file by size."),
    flag(
        "log-rotation-config-json",
        FlagKind::Text,
        r#"{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}"#,
        "Log rotation settings, as JSON.",
    ),
    flag(
        "audit-log-path",
        FlagKind::Text,
        "",
        "Write an audit log to this file, or to stdout or stderr.",
    )
    .quorate_only(),
    flag(
        "audit-log-rotation-config-json",
        FlagKind::Text,
        r#"{"maxsize": 100, "maxage": 0, "maxbackups": 10, "localtime": false, "compress": false}"#,
        "Rotation settings of the audit log, as JSON.",
    )
    .quorate_only(),
    flag("enable-pprof", FlagKind::Bool, "false", "Serve Go pprof profiles.")
        .ignored("Quorate has no Go runtime to profile"),
    flag(
        "metrics",
        FlagKind::Text,
        "basic",
        "Metrics detail: basic, or extensive to include gRPC histograms.",
    ),
    flag(
        "enable-distributed-tracing",
        FlagKind::Bool,
        "false",
        "Export traces with OpenTelemetry.",
    )
    .new_in_36()
    .ignored(TRACING),
    tracing("distributed-tracing-address", FlagKind::Text, "localhost:4317").new_in_36(),
    tracing("distributed-tracing-service-name", FlagKind::Text, "etcd").new_in_36(),
    tracing("distributed-tracing-instance-id", FlagKind::Text, "").new_in_36(),
    tracing("distributed-tracing-sampling-rate", FlagKind::Signed, "0").new_in_36(),
    tracing("experimental-enable-distributed-tracing", FlagKind::Bool, "false"),
    tracing("experimental-distributed-tracing-address", FlagKind::Text, "localhost:4317"),
    tracing("experimental-distributed-tracing-service-name", FlagKind::Text, "etcd"),
    tracing("experimental-distributed-tracing-instance-id", FlagKind::Text, ""),
    tracing("experimental-distributed-tracing-sampling-rate", FlagKind::Signed, "0"),
    flag(
        "warning-apply-duration",
        FlagKind::Duration,
        "100ms",
        "Log requests that take longer than this to apply.",
    )
    .new_in_36(),
    flag(
        "experimental-warning-apply-duration",
        FlagKind::Duration,
        "100ms",
        "Older name of --warning-apply-duration.",
    ),
    flag(
        "warning-unary-request-duration",
        FlagKind::Duration,
        "300ms",
        "Log unary requests that take longer than this.",
    )
    .new_in_36(),
    flag(
        "experimental-warning-unary-request-duration",
        FlagKind::Duration,
        "300ms",
        "Older name of --warning-unary-request-duration.",
    )
    .new_in_36(),
];
