//! Sequential model of the key-value store.
//!
//! Keys and values are integers. Each value is written at most once, so it identifies its writer.
//!
//! Unlike the other keyspace models, this one shares no type with the server, and is itself tested
//! against Go etcd.

use std::collections::BTreeMap;

/// Encoded as eight digits, so that byte order equals numeric order.
pub type Key = u32;

/// A value and its MVCC metadata.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Entry {
    pub value: u64,
    pub create_revision: i64,
    pub mod_revision: i64,
    pub version: i64,
    pub lease: i64,
}

/// One operation of a transaction. A plain request is modeled as a single-step transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    Put { key: Key, value: u64, lease: i64 },
    Delete { from: Key, to: Key },
    Range { from: Key, to: Key },
}

/// The result of a step. Puts and deletes return the previous values.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StepResult {
    Put(Option<Entry>),
    Deleted(Vec<(Key, Entry)>),
    Ranged(Vec<(Key, Entry)>),
}

/// The field that a guard compares.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target {
    /// Mod revision, or 0 if the key does not exist.
    Modified,
    /// Version, or 0 if the key does not exist.
    Version,
}

/// An equality comparison.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Guard {
    pub key: Key,
    pub target: Target,
    pub equals: i64,
}

/// A request.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Call {
    pub guards: Vec<Guard>,
    pub then: Vec<Step>,
    pub otherwise: Vec<Step>,
    /// Revision to read at, or 0 for the latest.
    pub revision: i64,
    /// Whether to read from the member's local state.
    pub serializable: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CallResult {
    pub revision: i64,
    pub succeeded: bool,
    pub results: Vec<StepResult>,
}

/// A recorded request. Times are nanoseconds on the test clock.
#[derive(Clone, Debug)]
pub struct Operation {
    pub client: u32,
    pub call: Call,
    pub invoked_at: u64,
    /// Completion time and result, or `None` if the outcome is indeterminate.
    pub response: Option<(u64, CallResult)>,
}

/// A change to one key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Change {
    pub key: Key,
    /// `None` if the key was deleted.
    pub current: Option<Entry>,
    pub previous: Option<Entry>,
}

/// All keys at a revision.
#[derive(Clone, Default, Debug)]
pub struct State(BTreeMap<Key, Entry>);

impl Call {
    pub fn single(step: Step) -> Call {
        Call { then: vec![step], ..Call::default() }
    }

    pub fn may_write(&self) -> bool {
        self.then.iter().chain(&self.otherwise).any(|step| !matches!(step, Step::Range { .. }))
    }

    pub fn steps(&self) -> impl Iterator<Item = &Step> {
        self.then.iter().chain(&self.otherwise)
    }
}

impl CallResult {
    /// Whether the response reports a modification.
    pub fn wrote(&self) -> bool {
        self.results.iter().any(|result| match result {
            StepResult::Put(_) => true,
            StepResult::Deleted(keys) => !keys.is_empty(),
            StepResult::Ranged(_) => false,
        })
    }
}

impl State {
    pub fn get(&self, key: Key) -> Option<Entry> {
        self.0.get(&key).copied()
    }

    pub fn range(&self, from: Key, to: Key) -> Vec<(Key, Entry)> {
        self.0.range(from..to).map(|(&key, &entry)| (key, entry)).collect()
    }

    pub fn satisfies(&self, guard: &Guard) -> bool {
        let entry = self.get(guard.key);
        guard.equals
            == entry.map_or(0, |entry| match guard.target {
                Target::Modified => entry.mod_revision,
                Target::Version => entry.version,
            })
    }

    /// Returns the expected result and changes of executing `call` at `revision`, without applying
    /// them.
    pub fn evaluate(&self, call: &Call, revision: i64) -> (CallResult, Vec<Change>) {
        let succeeded = call.guards.iter().all(|guard| self.satisfies(guard));
        let mut state = Overlay { base: self, pending: BTreeMap::new() };
        let mut changes = Vec::new();
        let steps = if succeeded { &call.then } else { &call.otherwise };
        let results = steps.iter().map(|step| state.step(step, revision, &mut changes)).collect();
        (CallResult { revision, succeeded, results }, changes)
    }

    pub fn apply(&mut self, changes: &[Change]) {
        for change in changes {
            match change.current {
                Some(entry) => self.0.insert(change.key, entry),
                None => self.0.remove(&change.key),
            };
        }
    }
}

/// A transaction's pending changes on top of a base state.
struct Overlay<'a> {
    base: &'a State,
    pending: BTreeMap<Key, Option<Entry>>,
}

impl Overlay<'_> {
    fn get(&self, key: Key) -> Option<Entry> {
        self.pending.get(&key).copied().unwrap_or_else(|| self.base.get(key))
    }

    fn range(&self, from: Key, to: Key) -> Vec<(Key, Entry)> {
        let mut entries: BTreeMap<Key, Entry> = self.base.range(from, to).into_iter().collect();
        for (&key, entry) in self.pending.range(from..to) {
            match entry {
                Some(entry) => entries.insert(key, *entry),
                None => entries.remove(&key),
            };
        }
        entries.into_iter().collect()
    }

    fn step(&mut self, step: &Step, revision: i64, changes: &mut Vec<Change>) -> StepResult {
        match *step {
            Step::Put { key, value, lease } => {
                let previous = self.get(key);
                let (create_revision, version) = previous
                    .map_or((revision, 1), |entry| (entry.create_revision, entry.version + 1));
                let current =
                    Some(Entry { value, create_revision, mod_revision: revision, version, lease });
                changes.push(Change { key, current, previous });
                self.pending.insert(key, current);
                StepResult::Put(previous)
            }
            Step::Delete { from, to } => {
                let entries = self.range(from, to);
                for &(key, entry) in &entries {
                    changes.push(Change { key, current: None, previous: Some(entry) });
                    self.pending.insert(key, None);
                }
                StepResult::Deleted(entries)
            }
            Step::Range { from, to } => StepResult::Ranged(self.range(from, to)),
        }
    }
}
