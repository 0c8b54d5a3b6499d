//! Keys for the transaction log, snapshots, and purging old files.

use super::super::value::{COUNT, LONG, ValueKind};
use super::{ZooCfgKey, file_key, key};
use archive::BackupSettings;
use runtime::scrub::ScrubSettings;

const LOG_CATCH_UP: &str = "a lagging follower catches up from the transaction log, however far behind it is; at least 16 \
     MiB of the log before the leader's startup snapshot is available for this";
const GROUP_COMMIT: &str = "all pending transactions are synced in one batch, without a delay";

pub(super) const KEYS: &[ZooCfgKey] = &[
    key("snapCount", LONG, "100000"),
    key("snapSizeLimitInKb", LONG, "4194304"),
    key("preAllocSize", COUNT, "65536"),
    key("txnLogSizeLimitInKb", LONG, "-1")
        .ignored("the transaction log rolls over at each snapshot, as with -1"),
    file_key("autopurge.snapRetainCount", COUNT, "3"),
    file_key("autopurge.purgeInterval", ValueKind::Interval, "0"),
    key("quorate.scrub.intervalMs", ValueKind::Number(-1, i64::MAX), "-1"),
    key(
        "quorate.scrub.bytesPerSecond",
        ValueKind::Number(ScrubSettings::BYTES_PER_SECOND_MIN as i64, i64::MAX),
        "8388608",
    ),
    key("quorate.backup.url", ValueKind::Text, ""),
    key("quorate.backup.interval", ValueKind::Text, BackupSettings::INTERVAL_DEFAULT),
    key("quorate.backup.retention", ValueKind::Text, BackupSettings::RETENTION_DEFAULT),
    key("forceSync", ValueKind::YesNo, "yes").ignored(
        "the transaction log is always synced before a write is acknowledged, as with \
             forceSync=yes",
    ),
    key("fsync.warningthresholdms", COUNT, "1000")
        .ignored("use the fsynctime metric to monitor fsync latency"),
    key("flushDelay", LONG, "0").ignored(GROUP_COMMIT),
    key("maxWriteQueuePollTime", LONG, "0").ignored(GROUP_COMMIT),
    key("maxBatchSize", COUNT, "1000").ignored(GROUP_COMMIT),
    key("db.autocreate", ValueKind::Bool, "true"),
    key("datadir.autocreate", ValueKind::Bool, "true"),
    key("snapshot.trust.empty", ValueKind::Bool, "false"),
    key("snapshot.compression.method", ValueKind::Text, "")
        .ignored("snapshots are written uncompressed, which every server can read"),
    key("serializeLastProcessedZxid.enabled", ValueKind::Bool, "true")
        .ignored("snapshots always include the last processed zxid, which older versions ignore"),
    key("digest.enabled", ValueKind::Bool, "true"),
    key("closeSessionTxn.enabled", ValueKind::Bool, "true"),
    key("commitLogCount", COUNT, "500").ignored(LOG_CATCH_UP),
    key("snapshotSizeFactor", ValueKind::Float, "0.33").ignored(LOG_CATCH_UP),
    key("forceSnapshotSync", ValueKind::Bool, "false").ignored(LOG_CATCH_UP),
];
