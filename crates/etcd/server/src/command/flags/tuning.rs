//! Flags for limits, intervals and experimental features.

use super::{Flag, flag};
use crate::command::value::FlagKind;
use archive::BackupSettings;

const NO_BBOLT: &str = "Quorate does not use bbolt";
const PEER_TIMEOUT: &str = "a stalled peer connection is always closed after five seconds";
const COMPACTION_STEPS: &str =
    "compaction always runs in small batches, interleaved with other work";
const NO_DEFRAG: &str = "free space is reused automatically, so defragmentation is not needed";
const fn experimental(
    name: &'static str,
    kind: FlagKind,
    default: &'static str,
    reason: &'static str,
) -> Flag {
    flag(name, kind, default, "Experimental form of the etcd 3.6 flag or feature gate.")
        .ignored(reason)
}

pub(super) const FLAGS: &[Flag] = &[
    flag(
        "threads",
        FlagKind::Number(1024),
        "0",
        "Maximum threads for clients and the keyspace. Above 1, an extra thread is reserved for \
         Raft. 0 means one per core up to 16, or 1 on a two-core host.",
    )
    .quorate_only(),
    flag(
        "quota-backend-bytes",
        FlagKind::Signed,
        "0",
        "Reject writes once the key history reaches this size in bytes. 0 or less means no limit, \
         whereas 0 is 2 GiB in etcd.",
    )
    .differs(),
    flag(
        "scrub-interval",
        FlagKind::Text,
        "auto",
        "Pause between background checks of the storage. auto scales it with the size of the data; \
         0 disables them.",
    )
    .quorate_only(),
    flag(
        "scrub-bytes-per-second",
        FlagKind::Number(u64::MAX),
        "8388608",
        "Maximum read rate of the background checks.",
    )
    .quorate_only(),
    flag(
        "backup-url",
        FlagKind::Text,
        "",
        "Archive of the continuous backup: a directory or s3://BUCKET/PREFIX. Empty disables it.",
    )
    .quorate_only(),
    flag(
        "backup-interval",
        FlagKind::Text,
        BackupSettings::INTERVAL_DEFAULT,
        "Time within which a committed write is in the archive.",
    )
    .quorate_only(),
    flag(
        "backup-retention",
        FlagKind::Text,
        BackupSettings::RETENTION_DEFAULT,
        "Age of the oldest point that stays restorable.",
    )
    .quorate_only(),
    flag(
        "max-txn-ops",
        FlagKind::Number(u64::MAX),
        "128",
        "Maximum number of operations per nesting level of a transaction.",
    ),
    flag(
        "max-request-bytes",
        FlagKind::Number(u64::MAX),
        "1572864",
        "Maximum size of a client request, in bytes.",
    ),
    flag(
        "max-concurrent-streams",
        FlagKind::Number(u32::MAX as u64),
        "4294967295",
        "Maximum number of concurrent streams per client connection.",
    ),
    flag(
        "auto-compaction-mode",
        FlagKind::OneOf(&["periodic", "revision"]),
        "periodic",
        "How to interpret --auto-compaction-retention: periodic or revision.",
    ),
    flag(
        "auto-compaction-retention",
        FlagKind::Text,
        "0",
        "History to retain, as hours, a duration or a number of revisions. 0 disables \
         auto-compaction.",
    ),
    flag(
        "backend-batch-interval",
        FlagKind::Duration,
        "0s",
        "Maximum time between backend commits.",
    )
    .ignored(NO_BBOLT),
    flag(
        "backend-batch-limit",
        FlagKind::Signed,
        "0",
        "Maximum number of operations between backend commits.",
    )
    .ignored(NO_BBOLT),
    flag("backend-bbolt-freelist-type", FlagKind::Text, "map", "Type of bbolt's freelist.")
        .ignored(NO_BBOLT),
    flag(
        "grpc-keepalive-min-time",
        FlagKind::Duration,
        "5s",
        "Minimum interval between pings from a client.",
    )
    .ignored("clients are not disconnected for frequent pings"),
    flag(
        "grpc-keepalive-interval",
        FlagKind::Duration,
        "2h0m0s",
        "Interval between keepalive pings to clients.",
    ),
    flag(
        "grpc-keepalive-timeout",
        FlagKind::Duration,
        "20s",
        "Timeout for the response to a keepalive ping.",
    ),
    flag("enable-grpc-gateway", FlagKind::Bool, "true", "Serve gRPC as JSON over HTTP."),
    flag(
        "socket-reuse-port",
        FlagKind::Bool,
        "false",
        "Set SO_REUSEPORT, so that several processes can listen on one port.",
    )
    .key("socket-options.reuse-port"),
    flag(
        "socket-reuse-address",
        FlagKind::Bool,
        "false",
        "Set SO_REUSEADDR, to allow binding an address in TIME_WAIT.",
    )
    .always_on()
    .key("socket-options.reuse-address"),
    flag("raft-read-timeout", FlagKind::Duration, "5s", "Read timeout for peer connections.")
        .not_in_file()
        .ignored(PEER_TIMEOUT),
    flag("raft-write-timeout", FlagKind::Duration, "5s", "Write timeout for peer connections.")
        .not_in_file()
        .ignored(PEER_TIMEOUT),
    flag("unsafe-no-fsync", FlagKind::Bool, "false", "Disable fsync, at the risk of data loss.")
        .ignored("Quorate always syncs writes to disk"),
    flag(
        "feature-gates",
        FlagKind::List,
        "",
        "Comma-separated name=true|false pairs; may be repeated. InitialCorruptCheck compares \
         hashes with the peers before serving. LeaseCheckpoint preserves remaining lease TTLs \
         across leader changes; if unset, it is on once all members run Quorate. \
         SetMemberLocalAddr connects to peers from the first non-loopback IP address in \
         --initial-advertise-peer-urls. AllAlpha and AllBeta set the remaining gates of their \
         stage. CompactHashCheck and LeaseCheckpointPersist are always on, and other gates have \
         no effect.",
    )
    .new_in_36(),
    flag(
        "corrupt-check-time",
        FlagKind::Duration,
        "0s",
        "Interval between full corruption checks. 0 selects it automatically (at least 10 \
         minutes), whereas it disables them in etcd.",
    )
    .differs()
    .new_in_36(),
    flag(
        "compact-hash-check-time",
        FlagKind::Duration,
        "1m0s",
        "Interval between compaction hash checks.",
    )
    .new_in_36(),
    flag(
        "compaction-batch-limit",
        FlagKind::Signed,
        "1000",
        "Maximum number of revisions deleted per compaction batch.",
    )
    .new_in_36()
    .ignored(COMPACTION_STEPS),
    flag(
        "compaction-sleep-interval",
        FlagKind::Duration,
        "10ms",
        "Delay between compaction batches.",
    )
    .new_in_36()
    .ignored(COMPACTION_STEPS),
    flag(
        "watch-progress-notify-interval",
        FlagKind::Duration,
        "10m",
        "Interval between progress notifications to idle watches that request them. 0 means 10 \
         minutes.",
    )
    .new_in_36(),
    flag("memory-mlock", FlagKind::Bool, "false", "Lock the process's pages in memory.")
        .new_in_36()
        .ignored("memory is not locked, so pages may be swapped out"),
    flag(
        "bootstrap-defrag-threshold-megabytes",
        FlagKind::Number(u32::MAX as u64),
        "0",
        "Defragment at startup if that frees at least this many megabytes.",
    )
    .new_in_36()
    .ignored(NO_DEFRAG),
    flag(
        "snapshot-catchup-entries",
        FlagKind::Number(u64::MAX),
        "5000",
        "Number of entries to retain for slow followers after Raft log compaction.",
    )
    .new_in_36(),
    flag(
        "downgrade-check-time",
        FlagKind::Duration,
        "5s",
        "Interval between downgrade status checks.",
    )
    .new_in_36(),
    flag(
        "experimental-initial-corrupt-check",
        FlagKind::Bool,
        "false",
        "Check for corruption by comparing hashes with peers before serving.",
    ),
    flag(
        "experimental-corrupt-check-time",
        FlagKind::Duration,
        "0s",
        "Older name of --corrupt-check-time.",
    )
    .differs(),
    flag(
        "experimental-compact-hash-check-enabled",
        FlagKind::Bool,
        "false",
        "Compare compaction hashes between members.",
    )
    .always_on(),
    flag(
        "experimental-compact-hash-check-time",
        FlagKind::Duration,
        "1m0s",
        "Older name of --compact-hash-check-time.",
    ),
    flag(
        "experimental-enable-lease-checkpoint",
        FlagKind::Bool,
        "false",
        "Older form of the LeaseCheckpoint feature gate. If neither is set, checkpoints start once \
         all members run Quorate.",
    )
    .differs(),
    flag(
        "experimental-enable-lease-checkpoint-persist",
        FlagKind::Bool,
        "false",
        "Persist lease checkpoints.",
    )
    .always_on(),
    experimental("experimental-compaction-batch-limit", FlagKind::Signed, "1000", COMPACTION_STEPS),
    experimental(
        "experimental-compaction-sleep-interval",
        FlagKind::Duration,
        "10ms",
        COMPACTION_STEPS,
    ),
    flag(
        "experimental-watch-progress-notify-interval",
        FlagKind::Duration,
        "10m",
        "Older name of --watch-progress-notify-interval.",
    ),
    flag(
        "experimental-downgrade-check-time",
        FlagKind::Duration,
        "5s",
        "Older name of --downgrade-check-time.",
    ),
    experimental(
        "experimental-memory-mlock",
        FlagKind::Bool,
        "false",
        "memory is not locked, so pages may be swapped out",
    ),
    experimental(
        "experimental-txn-mode-write-with-shared-buffer",
        FlagKind::Bool,
        "true",
        NO_BBOLT,
    ),
    experimental("experimental-stop-grpc-service-on-defrag", FlagKind::Bool, "false", NO_DEFRAG),
    experimental(
        "experimental-bootstrap-defrag-threshold-megabytes",
        FlagKind::Number(u32::MAX as u64),
        "0",
        NO_DEFRAG,
    ),
    flag(
        "experimental-snapshot-catchup-entries",
        FlagKind::Number(u64::MAX),
        "5000",
        "Older name of --snapshot-catchup-entries.",
    )
    .key("experimental-snapshot-catch-up-entries"),
];
