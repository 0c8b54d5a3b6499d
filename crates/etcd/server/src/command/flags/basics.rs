//! Flags for a member's name, data directory and listen addresses.

use super::{Flag, flag};
use crate::command::value::FlagKind;

pub(super) const FLAGS: &[Flag] = &[
    flag("name", FlagKind::Text, "default", "Human-readable name of this member."),
    flag("data-dir", FlagKind::Text, "", "Path to the data directory. Defaults to ${name}.etcd."),
    flag("wal-dir", FlagKind::Text, "", "Path to a dedicated WAL directory."),
    flag(
        "snapshot-count",
        FlagKind::Number(u64::MAX),
        "100000",
        "Maximum number of applied entries between Raft log compactions. The default is that of \
         etcd 3.5.",
    )
    .differs(),
    flag(
        "heartbeat-interval",
        FlagKind::Number(u32::MAX as u64),
        "100",
        "Leader heartbeat interval, in milliseconds.",
    ),
    flag(
        "election-timeout",
        FlagKind::Number(u32::MAX as u64),
        "1000",
        "Time without a heartbeat before an election starts, in milliseconds.",
    ),
    flag(
        "initial-election-tick-advance",
        FlagKind::Bool,
        "true",
        "Fast-forward election ticks at startup for an earlier first election.",
    )
    .ignored(
        "Quorate has no ticks; the first election always starts after one to two election timeouts",
    ),
    flag(
        "listen-peer-urls",
        FlagKind::Urls,
        "http://localhost:2380",
        "Comma-separated URLs to listen on for peer traffic.",
    ),
    flag(
        "listen-client-urls",
        FlagKind::Urls,
        "http://localhost:2379",
        "Comma-separated URLs to listen on for client traffic.",
    ),
    flag(
        "listen-client-http-urls",
        FlagKind::Urls,
        "",
        "Comma-separated URLs to listen on for HTTP client traffic, separately from gRPC.",
    ),
    flag(
        "listen-metrics-urls",
        FlagKind::Urls,
        "",
        "Additional URLs on which to serve /metrics and /health.",
    ),
    flag(
        "max-snapshots",
        FlagKind::Number(u32::MAX as u64),
        "5",
        "Maximum number of snapshot files to retain.",
    )
    .ignored("Quorate stores the keyspace in one data file and keeps no snapshot files"),
    flag(
        "max-wals",
        FlagKind::Number(u32::MAX as u64),
        "5",
        "Maximum number of WAL files to retain.",
    )
    .ignored(
        "WAL files are deleted once their entries are in the data file and no follower needs them",
    ),
    flag(
        "config-file",
        FlagKind::Text,
        "",
        "Path to a YAML configuration file. If set, flags and ETCD_* variables are ignored.",
    )
    .not_in_file(),
    flag("version", FlagKind::Bool, "false", "Print the version and exit.").not_in_file(),
];
