//! The server's side of the continuous backup: its transaction log, and snapshots of its tree.

use crate::engine::Tree;
use crate::replica_state::ReplicaThreadState;
use archive::{Backup, BackupGuard, BaseSnapshot, LogLookup, MemberDirs, Product, Result, Source, StateHash};
use consensus::{Entry, Position, StateMachine};
use std::io;
use std::rc::Rc;
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_local;
use zookeeper_storage::LogReader;

/// The file in dataDir in which a server remembers its archive.
const STATE_FILE: &str = "quorate.backup";
const CHUNK_BYTES: usize = 256 << 10;

type TreeRequest = Box<dyn FnOnce(&mut Tree) + Send>;

struct BackupSource {
    log: LogReader,
    tree: mpsc::UnboundedSender<TreeRequest>,
}

pub(super) fn start(backup: &Backup, core: &Rc<ReplicaThreadState>, log: LogReader) -> io::Result<BackupGuard> {
    let (tree, mut requests) = mpsc::unbounded_channel::<TreeRequest>();
    let (task_core, facts) = (core.clone(), backup.clone());
    spawn_local(core.panic_watch.task(async move {
        while let Some(request) = requests.recv().await {
            // In read-only mode, the tree may have uncommitted transactions.
            if task_core.serving() {
                request(task_core.replica.borrow_mut().machine_mut());
            }
        }
    }));
    core.shared.integrity().report_backup(move || facts.facts());
    let config = core.config();
    let data = vec![config.data_dir.clone(), config.data_log_dir.clone()];
    backup.start(BackupSource { log, tree }, MemberDirs { state_file: config.data_dir.join(STATE_FILE), data })
}

impl BackupSource {
    /// Returns `None` if the server does not serve.
    fn with_tree<T: Send + 'static>(&self, read: impl FnOnce(&mut Tree) -> T + Send + 'static) -> Option<T> {
        let (sender, result) = oneshot::channel();
        self.tree.send(Box::new(move |tree| drop(sender.send(read(tree))))).ok()?;
        result.blocking_recv().ok()
    }

    fn entries(&self, first: Position, last: Position, bytes: usize) -> Result<Vec<Entry>> {
        self.log.read(first.zxid(), last.zxid(), bytes).map_err(|error| error.to_string())
    }
}

impl Source for BackupSource {
    fn product(&self) -> Product {
        Product::ZooKeeper
    }

    fn find(&self, position: Position) -> Result<LogLookup> {
        // No transaction has the zxid that starts an epoch. A server has it only from a snapshot.
        let is_epoch_start = position.index == 0;
        Ok(match (self.entries(position, position, 0)?.pop(), self.log.base()) {
            (Some(entry), _) if entry.position == position || is_epoch_start => LogLookup::Found(entry),
            (_, base) if position < base => LogLookup::Compacted,
            (_, base) if position == base || is_epoch_start => LogLookup::Start,
            _ => LogLookup::Absent,
        })
    }

    fn read(&self, after: Position, last: Position, bytes: usize) -> Result<Vec<Entry>> {
        let mut entries = self.entries(after, last, bytes)?;
        // A snapshot may have replaced the log meanwhile.
        let is_continuous = self.log.base() <= after;
        entries.retain(|entry| is_continuous && entry.position > after);
        Ok(entries)
    }

    fn snapshot(&self) -> Result<BaseSnapshot> {
        let snapshot = self.with_tree(|tree| (tree.applied(), tree.detached_snapshot(CHUNK_BYTES)));
        let (position, chunks) = snapshot.ok_or("the server is not serving")?;
        Ok(BaseSnapshot { position, point: position.zxid(), chunks: Box::new(chunks.map(Ok)) })
    }

    fn hash(&self) -> Option<StateHash> {
        self.with_tree(|tree| Some(StateHash { point: tree.applied().zxid(), compacted: 0, value: tree.tree_digest()?.value }))?
    }
}
