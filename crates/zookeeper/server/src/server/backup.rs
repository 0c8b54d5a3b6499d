//! The server's side of the continuous backup: its transaction log, and snapshots of its tree.

use crate::assemble::repair_policy;
use crate::config::{BACKUP_STATE_FILE, Config};
use crate::engine::{Event, Tree};
use crate::error::StartError;
use crate::replica_state::ReplicaThreadState;
use crate::status::SharedStatus;
use archive::{
    Backup, BackupGuard, BaseSnapshot, LogLookup, MemberDirs, Product, ProductError, Source,
    StateHash,
};
use consensus::{Entry, Position, StateMachine};
use identity::{Claim, History, Lineage};
use runtime::own_pod;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use storage::Disk;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::spawn_local;
use tracing::warn;
use znodes::{ClientWriteRequest, Query, QueryOp, WriteOp};
use zookeeper_member::Outcome;
use zookeeper_storage::{LogReader, Recovered, read_identity};
use zookeeper_wire::config::{Ensemble, Server};

const CHUNK_BYTES: usize = 256 << 10;
/// Maximum time that a barrier waits for a lagging server.
const SYNC_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs on the replica's thread. It is dropped if the server does not serve.
type ReplicaRequest = Box<dyn FnOnce(&ReplicaThreadState) + Send>;

struct BackupSource {
    log: LogReader,
    replica: mpsc::UnboundedSender<ReplicaRequest>,
    status: Arc<SharedStatus>,
    site: Site,
    data: Disk,
    lineage: Option<Lineage>,
    started_with_data: bool,
    /// All empty writes have the same request id, so only one may be in flight.
    empty_write: Arc<Semaphore>,
}

/// The settings that distinguish a server from a copy of its data directory.
struct Site {
    /// Identifies a server whose membership has no usable address.
    standalone: Vec<String>,
    /// The Kubernetes namespace. Short host names are the same in each.
    namespace: Option<String>,
}

pub(super) fn start(
    backup: &Backup,
    core: &Rc<ReplicaThreadState>,
    log: LogReader,
) -> io::Result<BackupGuard> {
    let (replica, mut requests) = mpsc::unbounded_channel::<ReplicaRequest>();
    let task_core = core.clone();
    let facts = backup.clone();
    spawn_local(core.panic_watch.task(async move {
        while let Some(request) = requests.recv().await {
            // In read-only mode, the tree may have uncommitted transactions.
            if task_core.serving() {
                request(&task_core);
            }
        }
    }));
    core.shared.integrity().report_backup(move || facts.facts());

    let config = core.config();
    let data = vec![config.data_dir.clone(), config.data_log_dir.clone()];
    let source = BackupSource {
        log,
        replica,
        status: core.shared.clone(),
        site: Site::new(config)?,
        data: Disk::real(&config.data_dir),
        lineage: config.lineage,
        started_with_data: core.tree().applied() > Position::ZERO,
        empty_write: Arc::new(Semaphore::new(1)),
    };
    backup.start(source, MemberDirs { state_file: config.data_dir.join(BACKUP_STATE_FILE), data })
}

/// Keeps a server without transactions from starting an empty history, if its archive has one of
/// its ensemble. The server then waits for a leader that has data, as after the corruption of its
/// own.
pub(super) async fn guard_empty_start(
    config: &Config,
    recovered: &mut Recovered,
) -> Result<(), StartError> {
    let is_empty = recovered.last == Position::ZERO && recovered.repair_bound.is_none();
    if !is_empty {
        return Ok(());
    }
    let Some(backup) = &config.backup else { return Ok(()) };
    let Some(owner) = archive::find_owner(&backup.location, Product::ZooKeeper).await else {
        return Ok(());
    };
    if !owner
        .has_address(&Site::new(config).map_err(StartError::Thread)?.addresses(&config.ensemble))
    {
        return Ok(());
    }

    let problem = format!(
        "this server has no data, but the backup archive {} has data of its ensemble",
        backup.location
    );
    let advice = "run `quorate backup restore`, or create quorate.accept-loss in dataDir and restart to \
         start EMPTY";
    if !repair_policy(config).has_peers {
        return Err(StartError::Data(format!("{problem}; {advice}")));
    }
    warn!("{problem}, so it votes only for a server that has data. If none is left, {advice}");
    recovered.repair_bound = Some(owner.end);
    Ok(())
}

impl BackupSource {
    /// Returns `None` if the server does not serve.
    fn with_tree<T: Send + 'static>(
        &self,
        read: impl FnOnce(&mut Tree) -> T + Send + 'static,
    ) -> Option<T> {
        let (sender, result) = oneshot::channel();
        self.replica
            .send(Box::new(move |core| {
                drop(sender.send(read(core.replica.borrow_mut().machine_mut())))
            }))
            .ok()?;
        result.blocking_recv().ok()
    }

    fn entries(
        &self,
        first: Position,
        last: Position,
        bytes: usize,
    ) -> Result<Vec<Entry>, ProductError> {
        self.log.read(first.zxid(), last.zxid(), bytes).map_err(ProductError::from)
    }
}

impl Source for BackupSource {
    fn product(&self) -> Product {
        Product::ZooKeeper
    }

    fn sync(&self) -> Option<Position> {
        let (sender, synced) = std::sync::mpsc::channel();
        let request = move |core: &ReplicaThreadState| {
            let query = Query { session: 0, ids: Vec::new(), op: QueryOp::Sync { path: None } };
            let outcome = core.own_request(|token| Event::Queries(vec![(token, query)]));
            spawn_local(async move {
                if let Ok(Outcome::Read(applied, _)) = outcome.await {
                    let _ = sender.send(applied);
                }
            });
        };
        self.replica.send(Box::new(request)).ok()?;
        synced.recv_timeout(SYNC_TIMEOUT).ok()
    }

    fn log_empty_write(&self) {
        let Ok(permit) = self.empty_write.clone().try_acquire_owned() else { return };

        // A check outside a multi becomes an error transaction, also under a Java leader.
        let op = WriteOp::Check { path: "/".to_owned(), version: -1 };
        let write = ClientWriteRequest { session: 0, cxid: 0, ids: Vec::new(), op };
        let request = move |core: &ReplicaThreadState| {
            let outcome = core.own_request(|token| Event::Requests(vec![(token, write)]));
            spawn_local(async move {
                let _ = outcome.await;
                drop(permit);
            });
        };
        let _ = self.replica.send(Box::new(request));
    }

    fn addresses(&self) -> Option<Vec<String>> {
        Some(self.site.addresses(&self.status.servers()))
    }

    fn history(&self) -> History {
        let stored = read_identity(&self.data).ok().flatten().and_then(|text| Claim::decode(&text));
        History {
            lineage: self.lineage,
            ..stored.map(|claim| claim.sender.history).unwrap_or_default()
        }
    }

    fn started_with_data(&self) -> bool {
        self.started_with_data
    }

    fn find(&self, position: Position) -> Result<LogLookup, ProductError> {
        // No transaction has the zxid that starts an epoch, so only a later one shows that the log
        // has passed it.
        let last = if position.index == 0 { Position::from_zxid(u64::MAX) } else { position };
        let mut entries = self.entries(position, last, 0)?;
        let is_passed = entries.pop_if(|entry| entry.position > position).is_some();
        Ok(match (entries.pop(), self.log.base()) {
            (_, base) if position < base => LogLookup::Compacted,
            (Some(entry), _) if entry.position == position || is_passed => LogLookup::Found(entry),
            (_, base) if position == base || is_passed => LogLookup::Start,
            _ => LogLookup::Absent,
        })
    }

    fn read(
        &self,
        after: Position,
        last: Position,
        bytes: usize,
    ) -> Result<Vec<Entry>, ProductError> {
        let mut entries = self.entries(after, last, bytes)?;
        let is_in_log =
            after.index == 0 || entries.first().is_some_and(|entry| entry.position == after);
        // A snapshot may have replaced the log meanwhile.
        let base = self.log.base();
        let is_continuous = base == after || base < after && is_in_log;
        entries.retain(|entry| is_continuous && entry.position > after);
        Ok(entries)
    }

    fn snapshot(&self) -> Result<BaseSnapshot, ProductError> {
        let snapshot = self.with_tree(|tree| (tree.applied(), tree.detached_snapshot(CHUNK_BYTES)));
        let (position, chunks) = snapshot.ok_or("the server is not serving")?;
        Ok(BaseSnapshot { position, point: position.zxid(), chunks: Box::new(chunks.map(Ok)) })
    }

    fn hash(&self) -> Option<StateHash> {
        self.with_tree(|tree| {
            Some(StateHash {
                point: tree.applied().zxid(),
                compacted: 0,
                value: tree.tree_digest()?.value,
            })
        })?
    }
}

impl Site {
    fn new(config: &Config) -> io::Result<Site> {
        let data_dir = std::path::absolute(&config.data_dir)?;
        let client_address = config.client_address.or(config.secure_client_address);
        let host = dns_lookup::get_hostname()?;
        let mut standalone = vec![format!("{host} {}", data_dir.display())];
        standalone.extend(client_address.map(|address| format!("{host}:{}", address.port())));
        standalone.extend(config.standalone_server.iter().flat_map(quorum_addresses));

        let pod = config.pod.clone().or_else(own_pod::find);
        let namespace = pod.and_then(|pod| pod.to_string().split('.').nth(2).map(str::to_owned));
        Ok(Site { standalone, namespace })
    }

    fn addresses(&self, membership: &Ensemble) -> Vec<String> {
        let members: Vec<String> = membership.servers.values().flat_map(quorum_addresses).collect();
        let addresses = if members.is_empty() { &self.standalone } else { &members };
        let suffix =
            self.namespace.as_ref().map(|namespace| format!(" {namespace}")).unwrap_or_default();
        addresses.iter().map(|address| format!("{address}{suffix}")).collect()
    }
}

fn quorum_addresses(server: &Server) -> impl Iterator<Item = String> {
    let addresses = server.addresses.iter().map(|address| address.quorum());
    addresses
        .filter(|address| !address.is_wildcard())
        .map(|address| address.to_string().to_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::NodeId;
    use zookeeper_wire::config::QuorumAndElectionAddress;

    fn membership(hosts: &[&str]) -> Ensemble {
        let servers = (1..).zip(hosts).map(|(id, &host)| {
            let address = QuorumAndElectionAddress {
                host: host.to_owned(),
                quorum_port: 2888,
                election_port: 3888,
            };
            (
                NodeId(id),
                Server {
                    addresses: vec![address],
                    observer: false,
                    client: None,
                    secure_client: None,
                },
            )
        });
        Ensemble { servers: servers.collect(), ..Ensemble::default() }
    }

    #[test]
    fn wildcard_hosts_identify_no_site() {
        let site =
            Site { standalone: vec!["/data".to_owned()], namespace: Some("test".to_owned()) };
        assert_eq!(site.addresses(&membership(&["0.0.0.0", "ZK-2", "::"])), ["zk-2:2888 test"]);
        assert_eq!(site.addresses(&membership(&["0.0.0.0"])), ["/data test"]);
    }
}
