//! The input of the verdict. Different releases exchange these types as JSON, so every field has a
//! default. `None` means unknown.

use serde::{Deserialize, Serialize};
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

/// Everything that one member or client has found out about a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterFacts {
    pub product: Product,
    /// Time of collection.
    pub unix_seconds: i64,
    /// All configured members, including those that are down.
    pub members: Vec<Member>,
    /// Set if the membership is unknown, so that `members` lists only those that were contacted.
    pub is_partial: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Product {
    #[default]
    Etcd,
    ZooKeeper,
}

/// A configured member.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Member {
    pub id: String,
    /// For display. May be empty or ambiguous.
    pub name: String,
    /// False for learners and observers.
    pub is_voter: bool,
    /// The group in a hierarchical quorum. If any voter has one, voters without a group are not
    /// counted.
    pub group: Option<u64>,
    /// The weight within `group`, 1 by default.
    pub weight: Option<u64>,
    pub contact: Contact,
    /// Such as "Quorate 0.4.0", "etcd 3.5.16" or "ZooKeeper 3.9.3".
    pub version: Option<String>,
    /// The member's own report.
    pub facts: Option<MemberFacts>,
}

/// The result of the request for a member's facts. Unless it responded, the other members' links
/// take precedence.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Contact {
    /// The process responded, with or without facts.
    Responded,
    /// The connection was refused or closed.
    Failed,
    TimedOut,
    /// No request was sent, or its failure proves nothing.
    #[default]
    #[serde(other)]
    Unknown,
}

/// A member's report on itself.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberFacts {
    /// The id of the leader, which may be this member. Empty if it follows a leader whose id is
    /// unknown, `None` without a leader.
    pub leader: Option<String>,
    /// The Raft term or Zab epoch.
    pub term: u64,
    /// The last applied log index or zxid.
    pub applied: Option<u64>,
    /// A log index or zxid that was committed at least two seconds ago.
    pub committed_earlier: Option<u64>,
    /// Determines the acceptable round-trip time.
    pub election_timeout_ms: Option<u64>,
    pub sync: Option<SyncFacts>,
    /// Only the peers that this member expects to be connected to.
    pub links: Vec<LinkFacts>,
    /// Only peers to which this member has no connection.
    pub unresolved_peers: Vec<UnresolvedPeer>,
    pub alarms: Vec<Alarm>,
    /// The size that counts toward the quota.
    pub size_bytes: Option<u64>,
    pub quota_bytes: Option<u64>,
    pub disk: Option<DiskSpace>,
    /// Whether the member finds that its disk will soon be full, and that it is.
    pub is_disk_low: bool,
    pub is_disk_full: bool,
    /// Whether the member takes no entries and serves no clients, because only its own disk is
    /// full.
    pub is_suspended: bool,
    /// Whether the member has closed its client ports, because only the others can serve.
    pub is_withdrawn: bool,
    /// Whether a write of this member's clients has timed out under the current leader, and none
    /// has completed since.
    pub has_stalled_writes: bool,
    /// The ports, such as "client", that cannot be bound at their address in the membership.
    pub unbound_ports: Vec<String>,
    pub certificates: Vec<Certificate>,
    pub reload_failures: Vec<ReloadFailure>,
    pub lockouts: Vec<Lockout>,
    /// Identifies the CAs of the certificates that this member presents to its peers.
    pub peer_issuer_ids: Vec<String>,
    /// Whether a new client was recently rejected at the limit on all connections.
    pub is_at_connection_limit: bool,
    /// Whether a client was recently denied a compaction, and the member does not compact
    /// automatically.
    pub has_denied_compaction: bool,
    /// Number of connections whose clients have stopped reading their watch events.
    pub stalled_watchers: u64,
    pub is_repairing: bool,
    /// Set while the member's vote does not count, because its disk was wiped or put back to a
    /// copy.
    pub forgotten: Option<Forgotten>,
    /// Finished repairs of the last 24 hours.
    pub recent_repairs: u64,
    pub is_scrub_failing: bool,
    /// `None` without a continuous backup.
    pub backup: Option<BackupFacts>,
    /// Whether ZooKeeper serves in read-only mode.
    pub is_read_only: bool,
    /// Whether the member has stopped serving, because its committed history conflicts with the
    /// leader's.
    pub has_diverged: bool,
    /// The ids of the ZooKeeper servers that this member rejects, because a split or a standalone
    /// start has given them other data.
    pub split_peers: Vec<String>,
    /// The voters of each ZooKeeper membership of which decisions also need a majority, during a
    /// change of server lines.
    pub other_memberships: Vec<Vec<String>>,
    /// Whether the member has continued without a removed majority that did not respond.
    pub has_unconfirmed_removal: bool,
    /// Whether the digest of ZooKeeper's tree differs from the leader's.
    pub has_digest_mismatch: bool,
    /// Number of ZooKeeper subtrees whose quota rejects writes.
    pub hard_quotas_reached: u64,
    /// Number of ZooKeeper subtrees above a quota that is not enforced.
    pub soft_quotas_exceeded: u64,
    /// Set only if one client dominates the load. In requests or bytes per second.
    pub busiest_client: Option<Share>,
    /// Set only if one prefix dominates the space. In bytes.
    pub largest_prefix: Option<Share>,
}

/// The report of a member that has lost synced data.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Forgotten {
    /// The command that lets the cluster continue without the lost data.
    pub accept_command: String,
    /// The ids of the voters that have not responded. During a membership change, they include
    /// former members.
    pub awaited: Vec<String>,
    /// The backup archive whose data keeps this empty member from starting a new history.
    pub archive: Option<String>,
}

/// A member's view of the continuous backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupFacts {
    /// `None` until the member has found its own writes in the archive.
    pub newest_write_age_ms: Option<u64>,
    /// The age of the oldest write that the member does not know to be restorable, or 0.
    pub lag_ms: u64,
    /// The configured limit of the lag.
    pub interval_ms: u64,
    /// Whether the member's attempts have failed for that long.
    pub is_failing: bool,
}

/// The latest syncs of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SyncFacts {
    /// Number of syncs behind `median_us`. Zero if the member is idle.
    pub count: u64,
    pub median_us: u64,
    /// The longest recent sync.
    pub max_us: u64,
    /// Total duration of the recent syncs that took half a second or more.
    pub stalled_us: u64,
    /// Age of the sync in progress, or zero.
    pub pending_us: u64,
}

/// A member's view of a peer. The counters cover the recent past.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LinkFacts {
    /// The peer's id.
    pub peer: String,
    /// Whether the peer is connected and has not fallen silent.
    pub is_up: bool,
    /// The last log index or zxid that the peer acknowledged. Only a leader knows it.
    pub acknowledged: Option<u64>,
    pub round_trip_us: Option<u64>,
    pub sent_packets: u64,
    pub lost_packets: u64,
    pub reconnects: u64,
    /// Why TLS with the peer fails. Its process is then running.
    pub tls_failure: Option<String>,
}

/// A peer whose host name does not resolve.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct UnresolvedPeer {
    /// The peer's id.
    pub peer: String,
    pub host: String,
}

/// An active etcd alarm.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Alarm {
    /// "NOSPACE" or "CORRUPT".
    pub alarm: String,
    /// The id of the member that the alarm concerns.
    pub member: String,
}

/// The space of a file system.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DiskSpace {
    pub free_bytes: u64,
    pub total_bytes: u64,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Certificate {
    /// The port that uses the certificate, such as "client" or "peer".
    pub port: String,
    pub is_ca: bool,
    pub expires_unix_seconds: i64,
}

/// TLS files that cannot be reloaded, so that their previous contents stay in use.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ReloadFailure {
    pub port: String,
    /// Such as "trusted CAs".
    pub files: String,
}

/// Clients or peers that TLS keeps from connecting to a port, or would at their next attempt.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Lockout {
    pub port: String,
    /// Whether the port is for the other members.
    pub is_peer: bool,
    pub cause: LockoutCause,
    /// Number of hosts whose handshakes fail, or of open connections.
    pub count: u64,
    /// Some of the addresses and subjects. Never serialized, like [`Share::name`].
    #[serde(skip)]
    pub names: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum LockoutCause {
    /// Handshakes keep failing. The text includes the remedy.
    Handshakes { reason: String },
    /// Connections are open, but their CA is no longer trusted. A self-signed certificate has no
    /// name here.
    UntrustedCa { name: Option<String>, id: String },
    #[default]
    #[serde(other)]
    Unknown,
}

/// The largest contributor to a total.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Share {
    pub amount: u64,
    pub total: u64,
    /// Whether the unit is bytes rather than requests.
    pub is_bytes: bool,
    /// The part of a prefix's bytes that a compaction would free.
    pub history_bytes: u64,
    /// Never serialized, because facts are public. An administrator's command fills it in before it
    /// calls `judge`.
    #[serde(skip)]
    pub name: Option<String>,
}

impl ClusterFacts {
    /// Facts that were collected just now.
    pub fn new(product: Product, members: Vec<Member>) -> ClusterFacts {
        let unix_seconds = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_secs()
            .cast_signed();
        ClusterFacts { product, unix_seconds, members, is_partial: false }
    }
}

impl DiskSpace {
    /// Returns the file system with the least free space among those of `directories`. Blocks if a
    /// file system hangs.
    pub fn of(directories: impl IntoIterator<Item = impl AsRef<Path>>) -> Option<DiskSpace> {
        let statistics = directories
            .into_iter()
            .filter_map(|directory| rustix::fs::statvfs(directory.as_ref()).ok());
        let spaces =
            statistics.filter(|statistics| statistics.f_blocks > 0).map(|statistics| DiskSpace {
                free_bytes: statistics.f_bavail.saturating_mul(statistics.f_frsize),
                total_bytes: statistics.f_blocks.saturating_mul(statistics.f_frsize),
            });
        spaces.min_by_key(|space| space.free_bytes)
    }
}

impl Certificate {
    /// The certificates of a port, from the expiry times of its own certificate and of its CA.
    pub fn of_port(port: &str, (own, ca): (Option<i64>, Option<i64>)) -> Vec<Certificate> {
        let certificate = |is_ca, expiry: Option<i64>| {
            Some(Certificate { port: port.to_owned(), is_ca, expires_unix_seconds: expiry? })
        };
        certificate(false, own).into_iter().chain(certificate(true, ca)).collect()
    }
}

impl ReloadFailure {
    pub fn of_port(port: &str, unusable: Vec<&str>) -> Vec<ReloadFailure> {
        unusable
            .into_iter()
            .map(|files| ReloadFailure { port: port.to_owned(), files: files.to_owned() })
            .collect()
    }
}
