//! The member's side of the continuous backup: its WAL, and snapshots of its data file.

use crate::config::Config;
use crate::disk::SnapshotTransfers;
use crate::peer::TransportState;
use crate::shared::handle::{Operation, ReplicaHandle, RequestOutcome};
use crate::shared::status::SharedStatus;
use archive::{BaseSnapshot, LogLookup, Product, ProductError, Source, StateHash};
use consensus::{Entry, NodeId, Position};
use etcd_member::StartupState;
use etcd_storage::SnapshotStream;
use identity::{History, Lineage};
use keyspace::Member;
use replica::{Rejection, SpaceLevel};
use runtime::integrity::Integrity;
use runtime::own_pod;
use std::cmp::Ordering;
use std::sync::{Arc, Mutex, PoisonError, Weak, mpsc};
use std::time::{Duration, Instant};
use storage::LogReader;
use tokio::runtime::Handle;

/// The file in which a member remembers its archive.
pub(crate) const STATE_FILE: &str = "member/backup";
const CHUNK_BYTES: usize = 256 << 10;
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout for the upload of one part of a base snapshot, because a mount may hang. It suffices for
/// a link of 10 kB/s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(900);
/// Maximum time that a barrier waits for a lagging member.
const SYNC_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for reading the applied membership.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(1);

/// A snapshot with the time of its last read, or why it was closed.
type OpenSnapshot = Mutex<Result<(SnapshotStream, Instant), &'static str>>;

pub(crate) struct BackupSource {
    /// Known only under `quorate pod`.
    pub lineage: Option<Lineage>,
    pub(crate) log: LogReader,
    /// The position before the WAL's first entry. It changes shortly after the WAL.
    pub(crate) log_base: Arc<Mutex<Position>>,
    pub(crate) snapshots: Arc<SnapshotTransfers>,
    pub(crate) replica: ReplicaHandle,
    pub(crate) status: SharedStatus,
    pub(crate) site: Site,
    pub(crate) transport: Weak<TransportState>,
    pub(crate) started_with_data: bool,
    pub(crate) runtime: Handle,
}

/// The settings that distinguish a member from a copy of its data directory.
pub(crate) struct Site {
    me: NodeId,
    /// The configured peer URLs, unless they are the default. The stored ones of a copy are those
    /// of its original.
    peer_urls: Option<Vec<String>>,
    /// The Kubernetes namespace. Short host names are the same in each.
    namespace: Option<String>,
}

impl Site {
    pub(crate) fn new(config: &Config, me: NodeId) -> Site {
        let configured = config.initial_advertise_peer_urls.iter().map(ToString::to_string);
        let peer_urls = (!config.has_default_peer_urls).then(|| configured.collect());
        let namespace =
            own_pod::find().and_then(|pod| pod.to_string().split('.').nth(2).map(str::to_owned));
        Site { me, peer_urls, namespace }
    }

    /// The addresses of a member that knows no membership yet.
    pub(crate) fn own_addresses(&self) -> Vec<String> {
        self.addresses(&[Member { id: self.me.0, ..Member::default() }])
    }

    fn addresses(&self, members: &[Member]) -> Vec<String> {
        let suffix =
            self.namespace.as_ref().map(|namespace| format!(" {namespace}")).unwrap_or_default();
        let urls = members.iter().flat_map(|member| match &self.peer_urls {
            Some(configured) if member.id == self.me.0 => configured,
            _ => &member.peer_urls,
        });
        urls.map(|url| format!("{url}{suffix}")).collect()
    }
}

impl BackupSource {
    fn entry(&self, index: u64) -> Result<Option<Entry>, ProductError> {
        Ok(self.log.read(index, index, 0)?.pop())
    }

    /// Looks up a position at whose index the WAL has no entry.
    fn find_outside_log(&self, position: Position) -> Result<LogLookup, ProductError> {
        let order = position.index.cmp(&self.log.base_index());
        let base = *self.log_base.lock().unwrap_or_else(PoisonError::into_inner);
        match order {
            Ordering::Less => Ok(LogLookup::Compacted),
            Ordering::Equal if position == base => Ok(LogLookup::Start),
            Ordering::Equal if position.index != base.index => {
                Err("the WAL was compacted during a lookup".into())
            }
            Ordering::Equal | Ordering::Greater => Ok(LogLookup::Absent),
        }
    }

    /// Waits without the runtime's timers, which panic once the runtime has stopped.
    fn wait_for<T: Send + 'static>(
        &self,
        timeout: Duration,
        task: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let (sender, receiver) = mpsc::channel();
        let task = self.runtime.spawn(async move {
            let output = task.await;
            let _ = sender.send(output);
        });
        let output = receiver.recv_timeout(timeout).ok();
        task.abort();
        output
    }
}

impl Source for BackupSource {
    fn product(&self) -> Product {
        Product::Etcd
    }

    fn sync(&self) -> Option<Position> {
        let replica = self.replica.clone();
        let status = self.status.clone();
        self.wait_for(SYNC_TIMEOUT, async move {
            while status.is_serving() && status.term_and_role().leader.is_some() {
                match replica.outcome(Operation::Barrier).await {
                    Ok(RequestOutcome::Read(applied, _)) => return Some(applied),
                    Ok(RequestOutcome::Rejected(Rejection::TimedOut)) => {}
                    _ => break,
                }
            }
            None
        })?
    }

    fn addresses(&self) -> Option<Vec<String>> {
        // Until a recovered copy has replayed its WAL, it has the membership of its original.
        if self.status.phase() != StartupState::Serving {
            return None;
        }
        let replica = self.replica.clone();
        let membership =
            self.wait_for(MEMBERS_TIMEOUT, async move { replica.members().await })??;
        Some(self.site.addresses(&membership.members))
    }

    fn history(&self) -> History {
        let history = self
            .transport
            .upgrade()
            .map(|transport| transport.own_identity().history)
            .unwrap_or_default();
        History { lineage: self.lineage, ..history }
    }

    fn started_with_data(&self) -> bool {
        self.started_with_data
    }

    fn find(&self, position: Position) -> Result<LogLookup, ProductError> {
        let Some(mut entry) = self.entry(position.index)? else {
            return self.find_outside_log(position);
        };
        if entry.position != position {
            return Ok(LogLookup::Absent);
        }
        while entry.data.is_empty() {
            let Some(previous) = self.entry(entry.position.index - 1)? else {
                return Ok(LogLookup::Start);
            };
            entry = previous;
        }
        Ok(LogLookup::Found(entry))
    }

    fn read(
        &self,
        after: Position,
        last: Position,
        bytes: usize,
    ) -> Result<Vec<Entry>, ProductError> {
        self.log.read(after.index + 1, last.index, bytes).map_err(ProductError::from)
    }

    fn snapshot(&self) -> Result<BaseSnapshot, ProductError> {
        self.runtime.block_on(self.replica.flush());
        let stream = self.snapshots.file().stream()?;
        let position = stream.head().applied;
        let point = stream.head().revision.cast_unsigned();
        let open = Arc::new(Mutex::new(Ok((stream, Instant::now()))));
        self.runtime
            .spawn(close_if_harmful(Arc::downgrade(&open), self.status.integrity().clone()));
        let chunks = std::iter::from_fn(move || {
            match &mut *open.lock().unwrap_or_else(PoisonError::into_inner) {
                Ok((stream, read_at)) => {
                    *read_at = Instant::now();
                    stream.next_chunk(CHUNK_BYTES).map_err(ProductError::from).transpose()
                }
                Err(reason) => {
                    Some(Err(format!("the snapshot was ended, because {reason}").into()))
                }
            }
        });
        Ok(BaseSnapshot { position, point, chunks: Box::new(chunks) })
    }

    fn hash(&self) -> Option<StateHash> {
        let hash = self.runtime.block_on(self.replica.hash_kv(0))?.ok()?;
        Some(StateHash {
            point: hash.hash_revision.cast_unsigned(),
            compacted: hash.compact_revision,
            value: hash.hash.into(),
        })
    }
}

/// While a snapshot is open, the data file cannot reuse its free pages. The uploading thread cannot
/// close it if the archive hangs.
async fn close_if_harmful(snapshot: Weak<OpenSnapshot>, integrity: Integrity) {
    let limit = if integrity.status().has_reached(SpaceLevel::Scarce) {
        SpaceLevel::Low
    } else {
        SpaceLevel::Scarce
    };
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(snapshot) = snapshot.upgrade() else { return };
        let Ok(mut open) = snapshot.try_lock() else { continue };
        if open.as_ref().is_ok_and(|(_, read_at)| read_at.elapsed() > IDLE_TIMEOUT) {
            *open = Err("the archive has stalled");
        } else if integrity.status().has_reached(limit) {
            *open = Err("this member's disk is nearly full");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn configured_peer_urls_replace_only_the_stored_ones_of_this_member() {
        let members = [1, 2].map(|id| Member {
            id,
            peer_urls: vec![format!("http://m{id}:2380")],
            ..Member::default()
        });
        let original = Site { me: NodeId(1), peer_urls: None, namespace: None };
        assert_eq!(original.addresses(&members), ["http://m1:2380", "http://m2:2380"]);

        let copy = Site {
            peer_urls: Some(vec!["http://copy:2380".to_owned()]),
            namespace: Some("test".to_owned()),
            ..original
        };
        assert_eq!(copy.addresses(&members), ["http://copy:2380 test", "http://m2:2380 test"]);
    }
}
