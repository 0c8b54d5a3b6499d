//! A cluster's committed log. Each write has the state before it and after it, so a replay shows
//! any missing or foreign entry.

use archivist::Product;
use consensus::{Entry, EntryKind, Position};

/// The random id of a state.
pub type State = u64;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    Production,
    CopyElsewhere,
    CopyAtSameAddresses,
    EmptyAtSameAddresses,
}

#[derive(Clone)]
pub struct Cluster {
    pub role: Role,
    pub log: Vec<Commit>,
    /// The average time between writes.
    pub write_pause_ms: Option<u64>,
    pub has_quorum: bool,
    product: Product,
    position: Position,
}

#[derive(Clone)]
pub struct Commit {
    pub entry: Entry,
    pub state: State,
    pub point: u64,
    pub time_ms: u64,
    /// An online restore replaces the state and discards the log.
    pub is_restore: bool,
}

impl Cluster {
    pub fn new(role: Role, product: Product, state: State, time_ms: u64) -> Cluster {
        let first = Commit {
            entry: entry(Position::ZERO, Vec::new()),
            state,
            point: 0,
            time_ms,
            is_restore: false,
        };
        let mut cluster = Cluster {
            role,
            log: vec![first],
            write_pause_ms: Some(1000),
            has_quorum: true,
            product,
            position: Position::ZERO,
        };
        cluster.elect(time_ms);
        cluster
    }

    pub fn last(&self) -> &Commit {
        self.log.last().unwrap()
    }

    pub fn elect(&mut self, time_ms: u64) {
        self.position.epoch += 1;
        if self.product == Product::ZooKeeper {
            self.position.index = 0;
            return;
        }
        self.position.index += 1;
        self.log.push(Commit {
            entry: entry(self.position, Vec::new()),
            time_ms,
            is_restore: false,
            ..*self.last()
        });
    }

    pub fn write(&mut self, state: State, time_ms: u64) {
        self.append(
            [self.last().state.to_le_bytes(), state.to_le_bytes()].concat(),
            state,
            time_ms,
        );
    }

    pub fn restore(&mut self, state: State, time_ms: u64) {
        self.elect(time_ms);
        self.append(Vec::new(), state, time_ms);
    }

    /// Continues from the commit `index` in the next epoch, which the discarded commits may have
    /// used too.
    pub fn fork(&mut self, index: usize, time_ms: u64) {
        self.log.truncate(index + 1);
        self.position = self.last().entry.position;
        self.elect(time_ms);
    }

    /// The index of the last commit at a time.
    pub fn index_at(&self, time_ms: u64) -> usize {
        self.log.partition_point(|commit| commit.time_ms <= time_ms).saturating_sub(1)
    }

    fn append(&mut self, data: Vec<u8>, state: State, time_ms: u64) {
        self.position.index += 1;
        let point = if self.product == Product::Etcd {
            self.last().point + 1
        } else {
            self.position.zxid()
        };
        self.log.push(Commit {
            is_restore: data.is_empty(),
            entry: entry(self.position, data),
            state,
            point,
            time_ms,
        });
    }
}

pub fn apply(state: State, entry: &Entry) -> State {
    let Some((before, after)) = entry.data.split_first_chunk() else { return state };
    assert_eq!(
        u64::from_le_bytes(*before),
        state,
        "a replay leaves the history at {}",
        entry.position
    );
    u64::from_le_bytes(after.try_into().unwrap())
}

fn entry(position: Position, data: Vec<u8>) -> Entry {
    Entry { position, kind: EntryKind::Command, data: data.into() }
}
