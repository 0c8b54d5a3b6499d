//! A cluster whose state machine records every command.

use raft_node::{ApplyError, Cause, Error, Node, NodeError, Options, Snapshot, StateMachine};
use std::collections::BTreeMap;
use std::io::{self, BufRead};
use std::net::{Ipv4Addr, TcpListener};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tempfile::TempDir;

const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct Lines(Vec<String>);

impl StateMachine for Lines {
    /// Runs on the state machine's thread.
    type Query = Box<dyn FnOnce() + Send>;
    type Response = Vec<String>;

    fn try_apply(&mut self, _: u64, command: &[u8]) -> Result<Vec<String>, ApplyError> {
        let line = String::from_utf8(command.to_vec()).unwrap();
        if line == "slow" {
            std::thread::sleep(Duration::from_millis(100));
        }
        self.0.push(line.clone());
        Ok(vec![line])
    }

    fn query(&self, hook: Self::Query) -> Vec<String> {
        hook();
        self.0.clone()
    }

    fn snapshot(&self) -> Snapshot {
        let lines = self.0.clone();
        assert!(lines.last().is_none_or(|line| line != "panic in the capture"), "deliberate panic");
        Snapshot::new(move |output| {
            match lines.last().map(String::as_str) {
                Some("unserializable") => return Err(io::Error::other("unserializable")),
                Some("panic in the function") => panic!("deliberate panic"),
                Some("slow snapshot") => std::thread::sleep(Duration::from_secs(1)),
                _ => {}
            }
            while lines.iter().any(|line| line == "endless snapshot") {
                std::thread::park();
            }
            lines.iter().try_for_each(|line| writeln!(output, "{line}"))
        })
    }

    /// Ignores errors, as a careless state machine would.
    fn restore(&mut self, input: &mut dyn BufRead) -> io::Result<()> {
        self.0 = input.lines().map_while(Result::ok).collect();
        Ok(())
    }
}

pub(crate) struct Cluster {
    pub(crate) nodes: BTreeMap<u64, Node<Lines>>,
    /// For the members 1 to 6, of which those after the initial ones join.
    pub(crate) options: BTreeMap<u64, Options>,
    pub(crate) root: TempDir,
    /// The acknowledged commands of [`Cluster::write`].
    pub(crate) written: Vec<String>,
}

impl Cluster {
    pub(crate) fn plan(size: u64, configure: impl Fn(&mut Options)) -> Cluster {
        // On an address of its own, no other test takes the port of a stopped member.
        let [b, c, d, ..] = runtime::clock::random_u64().to_le_bytes();
        let ip = if cfg!(target_os = "linux") {
            Ipv4Addr::new(127, b.clamp(1, 254), c, d)
        } else {
            Ipv4Addr::LOCALHOST
        };
        let ports: Vec<_> = (0..6).map(|_| TcpListener::bind((ip, 0)).unwrap()).collect();
        let peer = |id: u64| (id, ports[id as usize - 1].local_addr().unwrap().to_string());

        let root = tempfile::tempdir().unwrap();
        let options = (1..=6).map(|id| {
            let mut options =
                Options::new(id, root.path().join(id.to_string()), (1..=size.max(id)).map(peer));
            options.join = id > size;
            options.request_timeout = TIMEOUT;
            configure(&mut options);
            (id, options)
        });
        Cluster { nodes: BTreeMap::new(), options: options.collect(), root, written: Vec::new() }
    }

    pub(crate) async fn running(size: u64, configure: impl Fn(&mut Options)) -> Cluster {
        let mut cluster = Cluster::plan(size, configure);
        for id in 1..=size {
            cluster.start(id).await;
        }
        until(|| {
            cluster
                .nodes
                .values()
                .flat_map(|node| node.status().members)
                .all(|member| member.error.is_none())
        })
        .await;
        cluster.write(1, 1).await;
        cluster
    }

    /// A sole member that can add others.
    pub(crate) async fn growable() -> Cluster {
        let mut cluster = Cluster::running(1, |_| {}).await;
        cluster.stop(1).await;
        cluster.options.get_mut(&1).unwrap().join = true;
        cluster.start(1).await;
        cluster
    }

    pub(crate) async fn start(&mut self, id: u64) {
        self.nodes.insert(id, self.try_start(id, |_| {}).await.unwrap());
    }

    pub(crate) async fn try_start(
        &self,
        id: u64,
        configure: impl FnOnce(&mut Options),
    ) -> Result<Node<Lines>, NodeError> {
        let mut options = self.options[&id].clone();
        configure(&mut options);
        Node::start(options, Lines::default()).await
    }

    /// Returns the error of a start that a peer's response rejects. The timeout for that response
    /// follows the election timeout.
    pub(crate) async fn rejected_start(&self, id: u64, join: bool) -> NodeError {
        let configure = |options: &mut Options| {
            options.join = join;
            options.election_timeout = TIMEOUT;
        };
        soon(self.try_start(id, configure)).await.unwrap_err()
    }

    pub(crate) async fn stop(&mut self, id: u64) {
        soon(self.nodes.remove(&id).unwrap().stop()).await.unwrap();
    }

    /// Stops a member without a transfer, by a panic of its state machine.
    pub(crate) async fn crash(&mut self, id: u64) {
        let node = self.nodes.remove(&id).unwrap();
        assert!(matches!(
            node.read(Box::new(|| panic!("deliberate crash"))).await,
            Err(Error::NotApplied(_))
        ));
        assert!(matches!(soon(node.stopped()).await, Err(NodeError::StateMachine(_))));
    }

    pub(crate) async fn add_voter(&mut self, via: u64, id: u64) {
        self.nodes[&via].add_learner(id, self.address(id)).await.unwrap();
        self.start(id).await;
        self.nodes[&via].promote(id).await.unwrap();
    }

    /// Waits for a member with a token, and returns both.
    pub(crate) async fn leader(&self) -> (u64, u64) {
        soon(async {
            loop {
                let term = self.nodes.values().map(|node| node.status().term).max();
                for (&id, node) in &self.nodes {
                    if node.leadership().next().await.unwrap().token == term {
                        return (id, term.unwrap());
                    }
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        })
        .await
    }

    pub(crate) async fn write(&mut self, via: u64, count: usize) {
        for _ in 0..count {
            self.write_line(via, format!("command {}", self.written.len())).await;
        }
    }

    pub(crate) async fn write_line(&mut self, via: u64, line: String) {
        assert!(self.nodes[&via].write(&line).await.unwrap() == [line.as_str()]);
        self.written.push(line);
    }

    /// Writes until the running members have dropped their current entries. One snapshot covers
    /// them, the next exceeds the retained tail, and the third starts only after the compaction.
    pub(crate) async fn compact(&mut self) {
        for _ in 0..3 {
            let applied = self.nodes.values().map(|node| node.status().applied).max().unwrap();
            while self.nodes.values().any(|node| node.status().snapshot <= applied) {
                self.write(self.leader().await.0, 1).await;
            }
        }
    }

    pub(crate) async fn verify(&self) {
        for (id, node) in &self.nodes {
            assert!(read(node).await.unwrap() == self.written, "member {id} has other commands");
        }
    }

    pub(crate) fn address(&self, id: u64) -> String {
        self.options[&id].peers[&id].clone()
    }

    pub(crate) fn dir(&self, id: u64) -> PathBuf {
        self.options[&id].dir.clone()
    }

    pub(crate) fn copy_dir(&self, from: u64, to: u64) {
        assert!(
            std::process::Command::new("cp")
                .arg("-R")
                .args([self.dir(from), self.dir(to)])
                .status()
                .unwrap()
                .success()
        );
    }

    /// Whether member `id` reports `text` as the error of one of its links.
    pub(crate) fn reports(&self, id: u64, text: &str) -> bool {
        self.nodes[&id]
            .status()
            .members
            .iter()
            .any(|member| member.error.as_ref().is_some_and(|error| error.contains(text)))
    }

    pub(crate) fn journal(&self, id: u64) -> String {
        std::fs::read_to_string(self.dir(id).join("journal")).unwrap()
    }
}

/// Stops the members before their directories are deleted.
impl Drop for Cluster {
    fn drop(&mut self) {
        let nodes = std::mem::take(&mut self.nodes);
        let stop = move || {
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            nodes.values().for_each(|node| drop(runtime.block_on(node.stop())));
        };
        std::thread::spawn(stop).join().unwrap();
    }
}

/// Keeps a starved test from causing an election.
pub(crate) fn stable_leader(options: &mut Options) {
    options.election_timeout = Duration::from_secs(10);
}

pub(crate) async fn read(node: &Node<Lines>) -> Result<Vec<String>, Error> {
    node.read(Box::new(|| {})).await
}

/// Blocks the state machine until the result is dropped.
pub(crate) async fn block(node: &Node<Lines>) -> std::sync::mpsc::Sender<()> {
    loop {
        let (release, released) = std::sync::mpsc::channel();
        let (entered, has_entered) = tokio::sync::oneshot::channel();
        let hook = move || {
            let _ = entered.send(());
            released.recv().unwrap_err();
        };
        tokio::select! {
            Ok(()) = has_entered => return release,
            result = node.read(Box::new(hook)) => assert_ne!(result, Err(Error::NotApplied(Cause::Stopped))),
        }
    }
}

pub(crate) async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future).await.expect("timed out")
}

pub(crate) async fn until(condition: impl Fn() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
