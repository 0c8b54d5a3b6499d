//! Keys for the transaction log, snapshots, and purging old files.

use super::super::value::{COUNT, LONG, ValueKind};
use super::{ZooCfgKey, file_key, key};

const HISTORY: &str = "a follower that is behind gets the missing transactions from the log, however many they are; of those that are older than the leader's newest snapshot at its start, at least the last 16 MiB";
const GROUPED: &str = "all transactions that wait for the disk are synced together, without a delay";

pub(super) const KEYS: &[ZooCfgKey] = &[
    key("snapCount", LONG, "100000"),
    key("snapSizeLimitInKb", LONG, "4194304"),
    key("preAllocSize", COUNT, "65536"),
    key("txnLogSizeLimitInKb", LONG, "-1").warned("a new file of the log begins with each snapshot, as with -1"),
    file_key("autopurge.snapRetainCount", COUNT, "3"),
    file_key("autopurge.purgeInterval", UNLESS_HOURS, "0"),
    key("forceSync", ValueKind::YesNo, "yes")
        .warned("the log is always synced before anything is acknowledged, as with forceSync=yes"),
    key("fsync.warningthresholdms", COUNT, "1000").warned("the metric fsynctime shows how long syncs take"),
    key("flushDelay", LONG, "0").warned(GROUPED),
    key("maxWriteQueuePollTime", LONG, "0").warned(GROUPED),
    key("maxBatchSize", COUNT, "1000").warned(GROUPED),
    key("db.autocreate", ValueKind::Bool, "true"),
    key("datadir.autocreate", ValueKind::Bool, "true"),
    key("snapshot.trust.empty", ValueKind::Bool, "false"),
    key("snapshot.compression.method", ValueKind::Text, "")
        .warned("snapshots are written without compression, which every server reads"),
    key("serializeLastProcessedZxid.enabled", ValueKind::Bool, "true")
        .warned("snapshots always name their last transaction, and older versions pass over that"),
    key("digest.enabled", ValueKind::Bool, "true"),
    key("closeSessionTxn.enabled", ValueKind::Bool, "true"),
    key("commitLogCount", COUNT, "500").warned(HISTORY),
    key("snapshotSizeFactor", ValueKind::Fraction, "0.33").warned(HISTORY),
    key("forceSnapshotSync", ValueKind::Bool, "false").warned(HISTORY),
];

/// Hours; below one: never.
const UNLESS_HOURS: ValueKind = ValueKind::Number(i32::MIN as i64, i32::MAX as i64);
