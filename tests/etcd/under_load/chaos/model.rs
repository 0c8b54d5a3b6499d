//! Sequential model of the key-value store.
//!
//! Keys and values are integers. Each value is written at most once, so it identifies its writer.

use std::collections::BTreeMap;

/// Encoded as eight digits, so that byte order equals numeric order.
pub type Key = u32;

/// A value and its MVCC metadata.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Held {
    pub value: u64,
    pub created: i64,
    pub modified: i64,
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
pub enum Told {
    Put(Option<Held>),
    Deleted(Vec<(Key, Held)>),
    Ranged(Vec<(Key, Held)>),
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
pub struct Answer {
    pub revision: i64,
    pub succeeded: bool,
    pub told: Vec<Told>,
}

/// A recorded request. Times are nanoseconds on the test clock.
#[derive(Clone, Debug)]
pub struct Done {
    pub client: u32,
    pub call: Call,
    pub called: u64,
    /// Completion time and result, or `None` if the outcome is indeterminate.
    pub answer: Option<(u64, Answer)>,
}

/// A change to one key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Change {
    pub key: Key,
    /// `None` if the key was deleted.
    pub now: Option<Held>,
    pub before: Option<Held>,
}

/// All keys at a revision.
#[derive(Clone, Default, Debug)]
pub struct State(BTreeMap<Key, Held>);

impl Call {
    pub fn one(step: Step) -> Call {
        Call { then: vec![step], ..Call::default() }
    }

    pub fn may_write(&self) -> bool {
        self.then.iter().chain(&self.otherwise).any(|step| !matches!(step, Step::Range { .. }))
    }

    pub fn steps(&self) -> impl Iterator<Item = &Step> {
        self.then.iter().chain(&self.otherwise)
    }
}

impl Answer {
    /// Whether the response reports a modification.
    pub fn wrote(&self) -> bool {
        self.told.iter().any(|told| match told {
            Told::Put(_) => true,
            Told::Deleted(keys) => !keys.is_empty(),
            Told::Ranged(_) => false,
        })
    }
}

impl State {
    pub fn get(&self, key: Key) -> Option<Held> {
        self.0.get(&key).copied()
    }

    pub fn range(&self, from: Key, to: Key) -> Vec<(Key, Held)> {
        self.0.range(from..to).map(|(&key, &held)| (key, held)).collect()
    }

    pub fn holds(&self, guard: &Guard) -> bool {
        let held = self.get(guard.key);
        guard.equals
            == held.map_or(0, |held| match guard.target {
                Target::Modified => held.modified,
                Target::Version => held.version,
            })
    }

    /// Returns the expected result and changes of executing `call` at `revision`, without applying them.
    pub fn answer(&self, call: &Call, revision: i64) -> (Answer, Vec<Change>) {
        let succeeded = call.guards.iter().all(|guard| self.holds(guard));
        let mut state = Overlay { under: self, over: BTreeMap::new() };
        let mut changes = Vec::new();
        let steps = if succeeded { &call.then } else { &call.otherwise };
        let told = steps.iter().map(|step| state.step(step, revision, &mut changes)).collect();
        (Answer { revision, succeeded, told }, changes)
    }

    pub fn apply(&mut self, changes: &[Change]) {
        for change in changes {
            match change.now {
                Some(held) => self.0.insert(change.key, held),
                None => self.0.remove(&change.key),
            };
        }
    }
}

/// A transaction's pending changes on top of a base state.
struct Overlay<'a> {
    under: &'a State,
    over: BTreeMap<Key, Option<Held>>,
}

impl Overlay<'_> {
    fn get(&self, key: Key) -> Option<Held> {
        self.over.get(&key).copied().unwrap_or_else(|| self.under.get(key))
    }

    fn range(&self, from: Key, to: Key) -> Vec<(Key, Held)> {
        let mut found: BTreeMap<Key, Held> = self.under.range(from, to).into_iter().collect();
        for (&key, held) in self.over.range(from..to) {
            match held {
                Some(held) => found.insert(key, *held),
                None => found.remove(&key),
            };
        }
        found.into_iter().collect()
    }

    fn step(&mut self, step: &Step, revision: i64, changes: &mut Vec<Change>) -> Told {
        match *step {
            Step::Put { key, value, lease } => {
                let before = self.get(key);
                let (created, version) = before.map_or((revision, 1), |held| (held.created, held.version + 1));
                let now = Some(Held { value, created, modified: revision, version, lease });
                changes.push(Change { key, now, before });
                self.over.insert(key, now);
                Told::Put(before)
            }
            Step::Delete { from, to } => {
                let found = self.range(from, to);
                for &(key, held) in &found {
                    changes.push(Change { key, now: None, before: Some(held) });
                    self.over.insert(key, None);
                }
                Told::Deleted(found)
            }
            Step::Range { from, to } => Told::Ranged(self.range(from, to)),
        }
    }
}
