//! State machines that persist themselves, fail, or are upgraded.

use crate::cluster::{Cluster, soon, stable_leader, until};
use crate::redb_store::Store;
use raft_node::{ApplyError, Error, Node, NodeError, Options, Snapshot, StateMachine};
use std::collections::BTreeMap;
use std::io::{self, BufRead};
use std::sync::{Arc, Mutex};

/// Stands for the files of a state machine.
#[derive(Clone, Default)]
struct Files {
    index: u64,
    commands: Vec<String>,
    restores: usize,
}

/// Records its commands, and knows those up to its version: `v1 …`, `v2 …`.
#[derive(Clone)]
struct Recorder {
    version: u8,
    files: Arc<Mutex<Files>>,
}

impl Recorder {
    fn new() -> Recorder {
        Recorder { version: 1, files: Arc::default() }
    }

    fn files(&self) -> Files {
        self.files.lock().unwrap().clone()
    }

    async fn start(&self, options: &Options) -> Node<Recorder> {
        Node::start(options.clone(), self.clone()).await.unwrap()
    }
}

impl StateMachine for Recorder {
    type Query = ();
    type Response = Vec<String>;

    fn applied_index(&self) -> Option<u64> {
        Some(self.files().index)
    }

    fn try_apply(&mut self, index: u64, command: &[u8]) -> Result<Vec<String>, ApplyError> {
        if command[1] - b'0' > self.version {
            return Err("unknown command".into());
        }
        let mut files = self.files.lock().unwrap();
        files.index = index;
        files.commands.push(String::from_utf8(command.to_vec())?);
        Ok(Vec::new())
    }

    fn query(&self, (): ()) -> Vec<String> {
        self.files().commands
    }

    fn snapshot(&self) -> Snapshot {
        let commands = self.files().commands;
        Snapshot::new(move |output| {
            commands.iter().try_for_each(|command| writeln!(output, "{command}"))
        })
    }

    fn restore(&mut self, input: &mut dyn BufRead) -> io::Result<()> {
        let mut files = self.files.lock().unwrap();
        *files = Files {
            index: 0,
            commands: input.lines().collect::<io::Result<_>>()?,
            restores: files.restores + 1,
        };
        Ok(())
    }
}

async fn write(node: &Node<Recorder>, written: &mut Vec<String>, version: u8, padding: usize) {
    written.push(format!("v{version} {}{}", written.len(), " ".repeat(padding)));
    node.write(written.last().unwrap()).await.unwrap();
}

#[tokio::test]
async fn stored_state_gets_each_command_once_and_an_older_one_is_restored() {
    let mut cluster = Cluster::plan(1, |_| {});
    let options = cluster.options.get_mut(&1).unwrap();
    let recorder = Recorder::new();
    let mut written = Vec::new();

    options.snapshot_entries = 1;
    let node = recorder.start(options).await;
    write(&node, &mut written, 1, 0).await;
    let old_files = recorder.files();
    while node.status().snapshot <= old_files.index {
        write(&node, &mut written, 1, 0).await;
    }
    node.stop().await.unwrap();

    options.snapshot_entries = 1000;
    let node = recorder.start(options).await;
    write(&node, &mut written, 1, 0).await;
    node.stop().await.unwrap();

    for (files, restores) in [(recorder.files(), 0), (old_files, 1), (Files::default(), 1)] {
        *recorder.files.lock().unwrap() = Files { restores: 0, ..files };
        let node = recorder.start(options).await;
        write(&node, &mut written, 1, 0).await;
        assert_eq!(
            (node.read(()).await.unwrap(), recorder.files().restores),
            (written.clone(), restores)
        );
        node.stop().await.unwrap();
    }
}

#[tokio::test]
async fn replay_below_the_stored_state_takes_no_snapshot() {
    let mut cluster = Cluster::plan(1, |_| {});
    let options = cluster.options.get_mut(&1).unwrap();
    let recorder = Recorder::new();
    let mut written = Vec::new();
    let node = recorder.start(options).await;
    // The replay then needs several batches.
    for _ in 0..8 {
        write(&node, &mut written, 1, 900 << 10).await;
    }
    node.stop().await.unwrap();

    options.snapshot_entries = 1;
    let node = recorder.start(options).await;
    until(|| node.status().snapshot > 0).await;
    assert!(node.status().snapshot >= recorder.files().index);
    node.stop().await.unwrap();

    let node = Recorder::new().start(options).await;
    assert!(node.read(()).await.unwrap() == written);
    node.stop().await.unwrap();
}

#[tokio::test]
async fn state_that_is_ahead_of_the_log_is_rejected_and_kept() {
    let cluster = Cluster::plan(1, |_| {});
    let options = &cluster.options[&1];
    let backup = cluster.root.path().join("backup");
    let recorder = Recorder::new();
    let mut written = Vec::new();
    let node = recorder.start(options).await;
    write(&node, &mut written, 1, 0).await;
    node.backup(&backup).await.unwrap();
    write(&node, &mut written, 1, 0).await;
    node.stop().await.unwrap();

    for restores_backup in [false, true] {
        std::fs::remove_dir_all(&options.dir).unwrap();
        if restores_backup {
            raft_node::restore(options, &backup).await.unwrap();
        }
        let error = Node::start(options.clone(), recorder.clone()).await.unwrap_err();
        assert!(
            matches!(&error, NodeError::StateMachine(problem) if problem.contains("applied index")),
            "{error}"
        );
        assert_eq!(recorder.files().commands, written);
    }

    let node = Recorder::new().start(options).await;
    assert_eq!(node.read(()).await.unwrap(), written[..1]);
    node.stop().await.unwrap();
}

#[tokio::test]
async fn commands_are_upgraded_one_member_at_a_time_and_a_forgotten_member_stops() {
    let cluster = Cluster::plan(3, |_| {});
    let mut recorders = BTreeMap::from([1, 2, 3].map(|id| (id, Recorder::new())));
    let mut nodes = BTreeMap::new();
    for (&id, recorder) in &recorders {
        nodes.insert(id, recorder.start(&cluster.options[&id]).await);
    }
    let mut written = Vec::new();

    for id in [1, 2, 3] {
        write(&nodes[&1], &mut written, 1, 0).await;
        if id == 3 {
            // The new command comes too early.
            nodes[&1].transfer_leadership(1).await.unwrap();
            write(&nodes[&1], &mut written, 2, 0).await;
            write(&nodes[&1], &mut written, 1, 0).await;
            let error = soon(nodes[&3].stopped()).await.unwrap_err();
            assert!(
                matches!(&error, NodeError::StateMachine(problem) if problem.ends_with("unknown command")),
                "{error}"
            );
            assert_eq!(recorders[&3].files().commands, written[..written.len() - 2]);
            assert!(matches!(nodes[&3].read(()).await, Err(Error::NotApplied(_))));
        } else {
            nodes[&id].stop().await.unwrap();
        }
        recorders.get_mut(&id).unwrap().version = 2;
        nodes.insert(id, recorders[&id].start(&cluster.options[&id]).await);
    }

    write(&nodes[&3], &mut written, 2, 0).await;
    for node in nodes.values() {
        assert_eq!(node.read(()).await.unwrap(), written);
    }
    for node in nodes.values() {
        node.stop().await.unwrap();
    }
}

#[tokio::test]
async fn redb_store_of_the_manual_resumes_and_is_rebuilt() {
    let cluster = Cluster::plan(1, |options| {
        stable_leader(options);
        options.snapshot_entries = 7;
    });
    let path = cluster.root.path().join("store.redb");
    let mut value = 0;
    for round in 0..4 {
        if round == 2 {
            std::fs::remove_file(&path).unwrap();
        }
        let store = Store::open(&path).unwrap();
        assert_eq!(store.applied_index() > Some(0), round % 2 == 1);

        let node = Node::start(cluster.options[&1].clone(), store).await.unwrap();
        if round == 0 {
            node.write("put count 0").await.unwrap();
        }
        let snapshot = node.status().snapshot;
        while node.status().snapshot == snapshot {
            assert_eq!(node.write(format!("cas count {value} {}", value + 1)).await.unwrap(), "ok");
            value += 1;
        }
        assert_eq!(node.read("count".into()).await.unwrap(), format!("value {value}"));
        node.stop().await.unwrap();
    }
}

#[test]
fn snapshot_round_trips_through_a_buffer() {
    let dir = tempfile::tempdir().unwrap();
    let [mut original, mut copy] =
        ["original", "copy"].map(|name| Store::open(dir.path().join(name)).unwrap());
    original.try_apply(1, b"put color red").unwrap();
    let snapshot = original.snapshot();
    original.try_apply(2, b"put color blue").unwrap();
    copy.try_apply(1, b"put size 7").unwrap();

    let mut buffer = Vec::new();
    snapshot.write_to(&mut buffer).unwrap();
    copy.restore(&mut &buffer[..]).unwrap();
    assert_eq!([copy.query("color".into()), copy.query("size".into())], ["value red", "none"]);
}
