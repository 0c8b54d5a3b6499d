//! State machines that block, or are slow.

use crate::cluster::{Cluster, block, soon, stable_leader, until};
use raft_node::{ApplyError, Node, NodeError, Snapshot, StateMachine};
use std::io::{self, BufRead};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

/// Owns a runtime, as the synchronous clients of many databases do. Using or dropping it inside
/// another runtime panics.
struct RuntimeOwner {
    runtime: Runtime,
    count: u8,
}

impl RuntimeOwner {
    fn new() -> RuntimeOwner {
        RuntimeOwner { runtime: Builder::new_current_thread().build().unwrap(), count: 0 }
    }
}

impl StateMachine for RuntimeOwner {
    type Query = ();
    type Response = u8;

    fn try_apply(&mut self, _: u64, _: &[u8]) -> Result<u8, ApplyError> {
        self.count += 1;
        Ok(self.query(()))
    }

    fn query(&self, (): ()) -> u8 {
        self.runtime.block_on(async { self.count })
    }

    fn snapshot(&self) -> Snapshot {
        let count = self.query(());
        Snapshot::new(move |output| output.write_all(&[count]))
    }

    fn restore(&mut self, input: &mut dyn BufRead) -> io::Result<()> {
        self.count = self.runtime.block_on(async { input.fill_buf().map(|data| data[0]) })?;
        Ok(())
    }
}

/// Counts the steps of long work: a backlog of slow commands, or a snapshot or a restore that never
/// ends.
struct Endless(Arc<AtomicU64>);

impl StateMachine for Endless {
    type Query = ();
    type Response = ();

    fn try_apply(&mut self, _: u64, _: &[u8]) -> Result<(), ApplyError> {
        self.0.fetch_add(1, Ordering::SeqCst);
        std::thread::sleep(Duration::from_millis(100));
        Ok(())
    }

    fn query(&self, (): ()) {}

    fn snapshot(&self) -> Snapshot {
        let mut state = Endless(self.0.clone());
        Snapshot::new(move |output| {
            loop {
                output.write_all(b"row")?;
                state.try_apply(0, &[]).unwrap();
            }
        })
    }

    fn restore(&mut self, input: &mut dyn BufRead) -> io::Result<()> {
        loop {
            input.fill_buf()?;
            self.try_apply(0, &[]).unwrap();
        }
    }
}

async fn assert_stop_interrupts(cluster: &Cluster, id: u64) {
    let steps = Arc::new(AtomicU64::new(0));
    let node = Node::start(cluster.options[&id].clone(), Endless(steps.clone())).await.unwrap();
    until(|| steps.load(Ordering::SeqCst) > 2).await;
    assert_eq!(soon(node.stop()).await, Ok(()));
    assert_eq!(Arc::strong_count(&steps), 1, "the state machine and its snapshots are dropped");
}

#[tokio::test]
async fn state_machine_may_block_at_a_start_and_in_its_destructor() {
    let cluster = Cluster::plan(1, |options| options.snapshot_entries = 2);
    let options = &cluster.options[&1];
    let node = Node::start(options.clone(), RuntimeOwner::new()).await.unwrap();
    node.write("").await.unwrap();
    until(|| node.status().snapshot > 0).await;

    let mut invalid = options.clone();
    invalid.peers.clear();
    assert!(matches!(
        Node::start(invalid, RuntimeOwner::new()).await,
        Err(NodeError::InvalidOptions(_))
    ));
    assert!(matches!(
        Node::start(options.clone(), RuntimeOwner::new()).await,
        Err(NodeError::AlreadyRunning(_))
    ));
    node.stop().await.unwrap();

    let node = Node::start(options.clone(), RuntimeOwner::new()).await.unwrap();
    assert_eq!(node.read(()).await, Ok(1));
    node.stop().await.unwrap();
}

#[tokio::test]
async fn stop_interrupts_a_batch() {
    let mut cluster = Cluster::running(1, |_| {}).await;
    let writes: JoinSet<_> = vec![cluster.nodes[&1].clone(); 1000]
        .into_iter()
        .map(|node| async move { node.write("x").await.unwrap() })
        .collect();
    writes.join_all().await;
    cluster.stop(1).await;
    assert_stop_interrupts(&cluster, 1).await;
}

#[tokio::test]
async fn stop_interrupts_a_snapshot() {
    assert_stop_interrupts(&Cluster::plan(1, |options| options.snapshot_entries = 1), 1).await;
}

#[tokio::test]
async fn interrupted_backup_leaves_no_temporary_file() {
    let mut cluster = Cluster::plan(1, |_| {});
    let root = cluster.root.path().to_owned();
    let temp_file = root.join("backup.m1.tmp");
    let steps = Arc::new(AtomicU64::new(0));
    let node = Node::start(cluster.options[&1].clone(), Endless(steps.clone())).await.unwrap();
    let (result, ()) = tokio::join!(node.backup(root.join("backup")), async {
        until(|| steps.load(Ordering::SeqCst) > 0).await;
        assert!(temp_file.exists());
        node.stop().await.unwrap();
    });
    assert!(result.is_err() && Arc::strong_count(&steps) == 1 && !temp_file.exists());

    std::fs::write(&temp_file, "left by a crash").unwrap();
    cluster.start(1).await;
    let backup = || cluster.nodes[&1].backup(root.join("backup"));
    tokio::try_join!(backup(), backup()).unwrap();
    assert!(!temp_file.exists());
}

#[tokio::test]
async fn stop_interrupts_a_restore() {
    let mut cluster = Cluster::running(2, |options| options.snapshot_entries = 4).await;
    cluster.compact().await;
    cluster.nodes[&1].add_learner(3, cluster.address(3)).await.unwrap();
    assert_stop_interrupts(&cluster, 3).await;

    cluster.start(3).await;
    cluster.verify().await;
}

#[tokio::test]
async fn blocked_leader_delays_no_write_at_a_follower() {
    let mut cluster = Cluster::running(3, stable_leader).await;
    cluster.nodes[&1].transfer_leadership(1).await.unwrap();
    let release = block(&cluster.nodes[&1]).await;
    cluster.write(2, 5).await;
    assert_eq!(cluster.nodes[&2].status().leader, Some(1));

    drop(release);
    cluster.verify().await;
}
