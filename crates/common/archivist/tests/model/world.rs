//! The state of the model, and its clock.

use super::checks::Oracle;
use super::cluster::{Cluster, Role};
use super::driver::Operation;
use super::node::{Node, Process, Replica};
use super::store::Store;
use super::{INTERVAL, Link, MINUTE, SECOND, START, TICK};
use archivist::{Event, Failure, Product};
use consensus::Rng;
use std::fmt::Arguments;
use std::ops::Range;

#[derive(Clone, Copy, Debug)]
pub struct Config {
    pub product: Product,
    /// The number of members that upload. The quorum does not depend on them, because others may
    /// run Go or Java.
    pub members: usize,
    pub retention_ms: u64,
    pub read_entries_max: usize,
    /// Maximum number of entries that a log keeps for the archive.
    pub log_entries_max: usize,
    pub has_conditional_writes: bool,
    /// Otherwise each member sees its own clock, as in a local directory.
    pub store_has_clock: bool,
    /// The permanent error of the first member's clock.
    pub clock_error_ms: i64,
}

/// Production is the first cluster, and has the first nodes.
pub struct World {
    pub config: Config,
    pub rng: Rng,
    pub now_ms: u64,
    pub clusters: Vec<Cluster>,
    pub nodes: Vec<Node>,
    pub processes: Vec<Option<Process>>,
    pub store: Store,
    /// The node that wrote the manifest last.
    pub holder: usize,
    pub events: Vec<Event>,
    pub counts: Counts,
    pub oracle: Oracle,
    pub operations: Vec<(u64, Operation)>,
    pub(super) trace_level: u8,
}

#[derive(Clone, Copy, Default, Debug)]
pub struct Counts {
    /// Without deletions.
    pub requests: u64,
    pub manifests: u64,
    pub bases_started: u64,
    pub bases_recorded: u64,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            product: Product::Etcd,
            members: 3,
            retention_ms: 5 * MINUTE,
            read_entries_max: 1000,
            log_entries_max: 1000,
            has_conditional_writes: true,
            store_has_clock: true,
            clock_error_ms: 0,
        }
    }
}

impl World {
    /// No uploader runs yet.
    pub fn new(config: Config, seed: u64) -> World {
        let mut rng = Rng::new(seed);
        let production = Cluster::new(Role::Production, config.product, rng.next_u64(), START);
        let node = |_| Node {
            directory: rng.next_u64(),
            retention_ms: config.retention_ms,
            ..Node::default()
        };
        World {
            config,
            nodes: (0..config.members).map(node).collect(),
            processes: (0..config.members).map(|_| None).collect(),
            rng,
            now_ms: START,
            clusters: vec![production],
            store: Store::default(),
            holder: 0,
            events: Vec::new(),
            counts: Counts::default(),
            oracle: Oracle::default(),
            operations: Vec::new(),
            trace_level: std::env::var("QUORATE_BACKUP_TRACE")
                .map_or(0, |level| level.parse().unwrap()),
        }
    }

    /// A world with a working backup.
    pub fn running(config: Config) -> World {
        let mut world = World::new(config, 1);
        world.converge();
        world
    }

    pub fn members(&self) -> Range<usize> {
        0..self.config.members
    }

    pub fn process(&self, node: usize) -> &Process {
        self.processes[node].as_ref().expect("the member runs")
    }

    pub fn failure(&self, node: usize) -> Option<Failure> {
        self.processes[node].as_ref()?.uploader.status().failure.map(|(failure, _)| failure)
    }

    pub fn lag_ms(&self, node: usize) -> u64 {
        let process = self.process(node);
        process
            .uploader
            .status()
            .lag_ms(&process.progress.borrow(), self.nodes[node].now(self.now_ms))
    }

    pub fn is_green(&self, node: usize) -> bool {
        self.processes[node].is_some()
            && self.failure(node).is_none()
            && self.lag_ms(node) <= 2 * INTERVAL
    }

    pub fn trace(&self, message: Arguments) {
        if self.trace_level > 0 {
            println!("{:>8} {message}", self.now_ms - START);
        }
    }

    pub fn run(&mut self, duration_ms: u64) {
        for _ in 0..duration_ms / TICK {
            self.now_ms += TICK;
            self.store.now_ms = self.now_ms;
            for cluster in self.clusters.iter_mut().filter(|cluster| cluster.has_quorum) {
                if cluster.write_pause_ms.is_some_and(|pause_ms| self.rng.one_in(TICK, pause_ms)) {
                    cluster.write(self.rng.next_u64(), self.now_ms);
                }
            }

            let due: Vec<_> =
                self.operations.extract_if(.., |(due_ms, _)| *due_ms <= self.now_ms).collect();
            due.into_iter().for_each(|(_, operation)| self.perform(operation));
            (0..self.nodes.len()).for_each(|node| self.step(node));
            self.check_tick();
        }
    }

    fn step(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        let cluster = &self.clusters[node.cluster];
        let process = self.processes[index].as_mut().filter(|_| !node.is_paused);
        let is_current = cluster.has_quorum
            && node.lag_ms == 0
            && process.as_ref().is_some_and(|it| it.stop_deadline_ms.is_none());
        if !is_current
            || node.link != Link::Working
            || self.store.capacity.is_some()
            || self.store.rejects_writes
        {
            node.faulty_ms = self.now_ms;
        }

        let Some(process) = process else { return };
        node.replicate(process, cluster, self.now_ms);
        if self.rng.one_in(TICK, 20 * SECOND) {
            node.compact(process.uploader.status().needed_from, cluster, &self.config);
        }

        let now = node.now(self.now_ms);
        let replica = Replica {
            node,
            cluster,
            progress: &process.progress,
            config: &self.config,
            now_ms: self.now_ms,
        };
        let uploader = &mut process.uploader;
        let memory = uploader.memory();
        if let Some(response) = process.response.take() {
            uploader.on_response(response, &replica);
        }
        if let Some(result) = process.job_result.take() {
            uploader.on_job_result(result, now);
        }
        let job = uploader.poll_job(now);
        let request = uploader.poll(&replica);
        if uploader.memory() != memory {
            node.memory = uploader.memory().to_string();
        }

        let has_exited = process
            .stop_deadline_ms
            .is_some_and(|deadline_ms| uploader.has_stopped() || deadline_ms <= self.now_ms);
        for event in uploader.take_events() {
            self.trace(format_args!("m{index} {event:?}"));
            self.events.push(event);
        }
        job.into_iter().for_each(|job| self.start_job(index, job));
        request.into_iter().for_each(|request| self.send(index, request));
        if has_exited {
            self.crash(index);
        }
    }
}
