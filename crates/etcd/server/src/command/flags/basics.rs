//! Flags for a member's name, data folder and listen addresses.

use super::{Flag, flag};
use crate::command::value::FlagKind;

pub(super) const FLAGS: &[Flag] = &[
    flag("name", FlagKind::Text, "default", "What this member is called."),
    flag("data-dir", FlagKind::Text, "", "Where it keeps its data; ${name}.etcd if not given."),
    flag("wal-dir", FlagKind::Text, "", "Where it keeps its log, if apart from its data."),
    flag("snapshot-count", FlagKind::Number(u64::MAX), "100000", "The log is cut after so many applied entries, if not earlier."),
    flag("heartbeat-interval", FlagKind::Number(u32::MAX as u64), "100", "Milliseconds between a leader's heartbeats."),
    flag(
        "election-timeout",
        FlagKind::Number(u32::MAX as u64),
        "1000",
        "Milliseconds of silence after which an election begins.",
    ),
    flag("initial-election-tick-advance", FlagKind::Bool, "true", "Whether the first election comes early.")
        .warned("there are no ticks here: a first election always comes after one to two election timeouts"),
    flag("listen-peer-urls", FlagKind::Urls, "http://localhost:2380", "Where it listens for other members."),
    flag("listen-client-urls", FlagKind::Urls, "http://localhost:2379", "Where it listens for clients."),
    flag("listen-client-http-urls", FlagKind::Urls, "", "Where it listens for clients' HTTP, if apart from gRPC."),
    flag("listen-metrics-urls", FlagKind::Urls, "", "Where it answers for metrics and health beside the client port."),
    flag("max-snapshots", FlagKind::Number(u32::MAX as u64), "5", "How many snapshot files are kept.")
        .gone_in_36()
        .warned("there are no snapshot files: the keyspace is in one data file"),
    flag("max-wals", FlagKind::Number(u32::MAX as u64), "5", "How many log files are kept.")
        .warned("old log files are deleted when the data file has their entries and no follower needs them"),
    flag("config-file", FlagKind::Text, "", "A YAML file; with it, flags and ETCD_* variables are ignored.").not_in_file(),
    flag("version", FlagKind::Bool, "false", "Print the version and exit.").not_in_file(),
];
