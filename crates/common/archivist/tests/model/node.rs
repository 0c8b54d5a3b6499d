//! A machine with a data directory, and the member's process on it.

use super::cluster::{Cluster, Role};
use super::{Config, INTERVAL, SECOND};
use archivist::{
    JobResult, LogLookup, Manifest, Member, Memory, Now, Product, Progress, Response, Settings,
    Uploader,
};
use consensus::{DirId, DirIds, Entry, NodeId, Position};
use identity::{History, Lineage};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::ops::{DerefMut, RangeInclusive};
use std::rc::Rc;

pub const LOCATION: u64 = 0x10c;

#[derive(Clone, Default)]
pub struct Node {
    pub cluster: usize,
    /// The member's log has the commits after `compacted`, up to `applied`.
    pub compacted: usize,
    pub applied: usize,
    /// Whether the member starts empty, and receives its data from the leader.
    pub is_joining: bool,
    pub memory: String,
    pub directory: u64,
    pub retention_ms: u64,
    pub clock_error_ms: i64,
    pub lag_ms: u64,
    pub is_paused: bool,
    pub link: Link,
    pub started_ms: u64,
    /// The last times at which the member had no leader, and had any fault.
    pub leaderless_ms: u64,
    pub faulty_ms: u64,
}

/// The connection to the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Link {
    #[default]
    Working,
    /// Uploads take up to this time.
    Slow(u64),
    /// Some requests fail, and some failed writes take effect, at once or later.
    Flaky,
    Down,
}

pub struct Process {
    pub uploader: Uploader,
    pub progress: RefCell<Progress>,
    /// The version that was last read or written.
    pub version: Option<Rc<Manifest>>,
    pub response: Option<Response>,
    pub job_result: Option<JobResult>,
    pub stop_deadline_ms: Option<u64>,
    /// The commit that the sync in flight waits for, and its start.
    sync: Option<(usize, Now)>,
    next_sync_ms: u64,
    has_leader: bool,
}

pub struct Replica<'a> {
    pub node: &'a Node,
    pub cluster: &'a Cluster,
    pub progress: &'a RefCell<Progress>,
    pub config: &'a Config,
    pub now_ms: u64,
}

impl Node {
    pub fn start(&mut self, config: &Config, seed: u64, now_ms: u64) -> Process {
        let Node { retention_ms, directory, .. } = *self;
        let has_data = self.applied > 0 && !std::mem::take(&mut self.is_joining);
        let settings = Settings {
            product: config.product,
            interval_ms: INTERVAL,
            retention_ms,
            location: LOCATION,
            directory,
            has_data,
        };
        self.started_ms = now_ms;
        self.leaderless_ms = now_ms;
        self.faulty_ms = now_ms;

        let uploader = Uploader::new(settings, Memory::parse(&self.memory), seed);
        self.memory = uploader.memory().to_string();
        Process {
            uploader,
            progress: RefCell::default(),
            version: None,
            response: None,
            job_result: None,
            stop_deadline_ms: None,
            sync: None,
            next_sync_ms: 0,
            has_leader: false,
        }
    }

    pub fn now(&self, now_ms: u64) -> Now {
        Now {
            monotonic_ms: now_ms - self.started_ms,
            wall_ms: now_ms.saturating_add_signed(self.clock_error_ms),
        }
    }

    pub fn replicate(&mut self, process: &mut Process, cluster: &Cluster, now_ms: u64) {
        let now = self.now(now_ms);
        let progress = process.progress.get_mut();
        let has_leader = cluster.has_quorum && process.stop_deadline_ms.is_none();
        if !std::mem::replace(&mut process.has_leader, has_leader) || !has_leader {
            self.leaderless_ms = now_ms;
        }
        if !has_leader {
            process.sync = None;
            return;
        }

        while let Some(commit) = cluster
            .log
            .get(self.applied + 1)
            .filter(|commit| commit.time_ms + self.lag_ms <= now_ms)
        {
            self.applied += 1;
            if commit.is_restore {
                self.compacted = self.applied;
            }
        }
        let applied = &cluster.log[self.applied];
        progress.record(applied.entry.position, applied.point, now);

        if process.sync.is_none() && now_ms >= process.next_sync_ms {
            process.sync = Some((cluster.log.len() - 1, now));
            process.next_sync_ms = now_ms + Progress::sync_interval_ms(INTERVAL);
        }
        if let Some((index, started)) = process.sync.take_if(|(index, _)| *index <= self.applied) {
            progress.record_sync(cluster.log[index].entry.position, started, now);
        }
    }

    pub fn compact(&mut self, needed_from: Option<Position>, cluster: &Cluster, config: &Config) {
        let needed = cluster.log.partition_point(|commit| {
            needed_from.is_none_or(|needed| commit.entry.position < needed)
        });
        let bound = self.applied.saturating_sub(config.log_entries_max);
        self.compacted = self.compacted.max(bound).max(needed.min(self.applied).saturating_sub(1));
    }
}

impl Member for Replica<'_> {
    type Error = Infallible;

    fn now(&self) -> Now {
        self.node.now(self.now_ms)
    }

    fn archive_clock_ms(&self) -> Option<RangeInclusive<u64>> {
        let clock_ms = if self.config.store_has_clock { self.now_ms } else { self.now().wall_ms };
        let date_ms = clock_ms / SECOND * SECOND;
        Some(date_ms..=date_ms + SECOND)
    }

    fn progress(&self) -> impl DerefMut<Target = Progress> {
        self.progress.borrow_mut()
    }

    fn site(&self) -> Option<BTreeSet<u64>> {
        Some(if self.cluster.role == Role::CopyElsewhere { [8, 16, 32] } else { [1, 2, 4] }.into())
    }

    fn history(&self) -> History {
        let id = self.cluster.log[0].state;
        let history = History { lineage: Some(Lineage::new(id)), ..History::default() };
        let dir_ids = DirIds::of(NodeId(1), DirId::new(id).unwrap());
        match self.config.product {
            Product::Etcd => History { dir_ids, ..history },
            Product::ZooKeeper => History { founders: dir_ids, ..history },
        }
    }

    fn find(&self, position: Position) -> Result<LogLookup, Infallible> {
        let log = &self.cluster.log[self.node.compacted..=self.node.applied];
        Ok(match log.binary_search_by_key(&position, |commit| commit.entry.position) {
            Ok(index) => {
                let last = log[1..=index].iter().rfind(|commit| !commit.entry.data.is_empty());
                last.map_or(LogLookup::Start, |commit| LogLookup::Found(commit.entry.clone()))
            }
            Err(0) => LogLookup::Compacted,
            Err(_) => LogLookup::Absent,
        })
    }

    fn read(&self, after: Position, last: Position) -> Result<Vec<Entry>, Infallible> {
        let log = &self.cluster.log[self.node.compacted..=self.node.applied];
        let entries = log
            .iter()
            .map(|commit| &commit.entry)
            .skip_while(|entry| entry.position != after)
            .skip(1);
        Ok(entries
            .take_while(|entry| entry.position <= last)
            .take(self.config.read_entries_max)
            .cloned()
            .collect())
    }
}
