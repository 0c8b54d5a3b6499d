//! Verifies that the checkers reject invalid histories.

use super::leases::{self, Deletion, LeaseHistory};
use super::linearizability::{self, Log, ObservedChange};
use super::model::{
    Call, CallResult, Entry, Guard, Key, Operation, State, Step, StepResult, Target,
};
use super::watches::{self, Notification, WatchHistory};
use std::collections::{BTreeSet, HashMap};

/// The first revision after those of a new cluster.
const FIRST: i64 = 2;
const SECOND: u64 = 1_000_000_000;

/// A sequential store that records a valid history, one operation per microsecond.
#[derive(Default)]
struct ReferenceStore {
    state: State,
    audit_log: Vec<(i64, Vec<ObservedChange>)>,
    operations: Vec<Operation>,
}

impl ReferenceStore {
    fn head(&self) -> i64 {
        FIRST - 1 + self.audit_log.len() as i64
    }

    fn call(&mut self, call: Call) -> &mut Operation {
        let (mut response, changes) = self.state.evaluate(&call, self.head() + 1);
        if changes.is_empty() {
            response.revision = self.head();
        } else {
            self.audit_log.push((
                response.revision,
                changes.iter().map(|change| (change.key, change.current)).collect(),
            ));
        }
        self.state.apply(&changes);
        let at = self.operations.len() as u64 * 1_000;
        self.operations.push(Operation {
            client: 1,
            call,
            invoked_at: at,
            response: Some((at + 500, response)),
        });
        self.operations.last_mut().expect("just pushed")
    }

    fn put(&mut self, key: Key, value: u64) -> &mut Operation {
        self.call(Call::single(Step::Put { key, value, lease: 0 }))
    }

    fn read(&mut self, key: Key) -> &mut Operation {
        self.call(Call::single(Step::Range { from: key, to: key + 1 }))
    }

    fn check(&self) -> Result<Log, String> {
        linearizability::check(FIRST, &self.operations, &self.audit_log)
    }

    fn violation(&self) -> String {
        self.check().expect_err("history is invalid")
    }
}

/// Builds a history with every kind of operation.
fn valid_history() -> ReferenceStore {
    let mut store = ReferenceStore::default();
    store.put(1, 10);
    store.put(1, 11);
    store.read(1);
    store.put(2, 12);
    store.call(Call::single(Step::Delete { from: 1, to: 3 }));
    let swap = |equals: i64, value: u64| Call {
        guards: vec![Guard { key: 1, target: Target::Modified, equals }],
        then: vec![
            Step::Put { key: 1, value, lease: 0 },
            Step::Put { key: 7, value: value + 1, lease: 0 },
        ],
        otherwise: vec![Step::Range { from: 1, to: 2 }],
        ..Call::default()
    };
    store.call(swap(0, 20));
    store.call(swap(0, 30));
    store.read(1);
    store
}

fn entry(value: u64, revision: i64, version: i64) -> Entry {
    Entry {
        value,
        create_revision: revision - version + 1,
        mod_revision: revision,
        version,
        lease: 0,
    }
}

#[test]
fn valid_history_is_accepted() {
    let log = valid_history().check().expect("history is valid");
    assert_eq!(log.head(), 6);
}

#[test]
fn revision_of_another_workload_is_accepted_unless_a_write_claims_it() {
    let mut store = valid_history();
    store.audit_log.push((store.head() + 1, Vec::new()));
    store.put(1, 40);
    store.check().expect("history is valid");
    store.audit_log.last_mut().expect("history is not empty").1.clear();
    assert!(store.violation().contains("was acknowledged as"), "{}", store.violation());
}

#[test]
fn detects_lost_write() {
    // An acknowledged write whose revision belongs to another write.
    let mut store = valid_history();
    let revision = store.head();
    let lost = CallResult { revision, succeeded: true, results: vec![StepResult::Put(None)] };
    store.operations.push(Operation {
        client: 2,
        call: Call::single(Step::Put { key: 9, value: 99, lease: 0 }),
        invoked_at: 0,
        response: Some((1, lost)),
    });
    assert!(store.violation().contains("two writes were acknowledged"), "{}", store.violation());
    // The history ends before the write's revision.
    store
        .operations
        .last_mut()
        .expect("history is not empty")
        .response
        .as_mut()
        .expect("operation completed")
        .1
        .revision = revision + 1;
    assert!(store.violation().contains("lost write"), "{}", store.violation());
    // The watcher saw a different change at the write's revision.
    let mut store = valid_history();
    store.audit_log[0].1[0].1 = Some(entry(77, 2, 1));
    assert!(store.violation().contains("was acknowledged as"), "{}", store.violation());
}

#[test]
fn detects_stale_read() {
    // The read's revision precedes a write that completed before the read was invoked.
    let mut store = ReferenceStore::default();
    store.put(1, 10);
    store.put(1, 11);
    let (_, response) = store.read(1).response.as_mut().expect("operation completed");
    *response = CallResult {
        revision: 2,
        succeeded: true,
        results: vec![StepResult::Ranged(vec![(1, entry(10, 2, 1))])],
    };
    assert!(store.violation().contains("stale read"), "{}", store.violation());
    store.operations.last_mut().expect("history is not empty").call.serializable = true;
    store.check().expect("a serializable read may be stale");
    // The revision is current, but the value is stale.
    store
        .operations
        .last_mut()
        .expect("history is not empty")
        .response
        .as_mut()
        .expect("operation completed")
        .1
        .revision = 3;
    assert!(store.violation().contains("stale or incorrect read"), "{}", store.violation());
}

#[test]
fn detects_write_applied_before_invocation() {
    let mut store = ReferenceStore::default();
    store.put(1, 10).invoked_at = 5_000;
    store.operations[0].response.as_mut().expect("operation completed").0 = 6_000;
    store.put(1, 11);
    assert!(store.violation().contains("stale write"), "{}", store.violation());
}

#[test]
fn detects_proposal_applied_twice() {
    let mut store = ReferenceStore::default();
    store.put(1, 10).response = None;
    store.audit_log.push((3, vec![(1, Some(entry(10, 3, 2)))]));
    assert!(store.violation().contains("applied twice"), "{}", store.violation());
}

#[test]
fn detects_unrequested_change() {
    let mut store = ReferenceStore::default();
    store.put(1, 10);
    store.audit_log.push((3, vec![(1, None)]));
    assert!(store.violation().contains("no client deleted"), "{}", store.violation());
    store.audit_log[1].1[0].1 = Some(entry(11, 3, 2));
    assert!(store.violation().contains("no client wrote"), "{}", store.violation());
    // An indeterminate delete accounts for the change.
    store.audit_log[1].1[0].1 = None;
    let delete = Call::single(Step::Delete { from: 0, to: 5 });
    store.operations.push(Operation { client: 2, call: delete, invoked_at: 0, response: None });
    store.check().expect("deletion is accounted for");
}

#[test]
fn detects_incorrect_compare_and_swap() {
    let mut store = valid_history();
    let failed = store
        .operations
        .iter_mut()
        .filter(|operation| !operation.call.guards.is_empty())
        .nth(1)
        .expect("history has two swaps");
    failed.response.as_mut().expect("operation completed").1.succeeded = true;
    assert!(store.violation().contains("incorrect read"), "{}", store.violation());
}

/// Builds the history of a watcher that received every event in `log`.
fn notifications(log: &Log) -> WatchHistory {
    let notifications = log
        .from(1)
        .map(|(revision, change)| Notification::Event {
            revision,
            key: change.key,
            current: change.current,
            previous: change.previous,
            at: 0,
            response: revision as u32,
        })
        .collect();
    let puts = true;
    let deletes = true;
    let before = true;
    WatchHistory {
        name: "forged".into(),
        to: 100,
        start: 1,
        end: log.head(),
        notifications,
        puts,
        deletes,
        prev_kv: before,
        ..WatchHistory::default()
    }
}

/// Applies `tamper` to a valid watch history and returns the checker's error.
fn tampered(tamper: impl FnOnce(&mut Vec<Notification>)) -> String {
    let log = valid_history().check().expect("history is valid");
    let mut history = notifications(&log);
    watches::check(&log, &history, &[]).expect("watch history is valid");
    tamper(&mut history.notifications);
    watches::check(&log, &history, &[]).expect_err("tampering is detected")
}

#[test]
fn detects_lost_event() {
    for index in 0..7 {
        let violation = tampered(|notifications| {
            notifications.remove(index);
        });
        assert!(violation.contains("an event was lost"), "{violation}");
    }
    let violation = tampered(|notifications| {
        notifications.remove(2);
        notifications.insert(2, Notification::Bookmark { revision: 4 });
    });
    assert!(violation.contains("a bookmark at 4 came before"), "{violation}");
    // The audit watcher is the reference for all checks, so gaps in its events must be detected
    // too.
    let mut store = valid_history();
    store.audit_log.remove(2);
    assert!(store.violation().contains("audit log is missing revision 4"), "{}", store.violation());
}

#[test]
fn detects_duplicate_event() {
    let violation = tampered(|notifications| notifications.insert(2, notifications[1]));
    assert!(violation.contains("was duplicated"), "{violation}");
    let violation = tampered(|notifications| notifications.insert(4, notifications[1]));
    assert!(violation.contains("duplicated or out of order"), "{violation}");
}

#[test]
fn detects_reordered_or_split_events() {
    let violation = tampered(|notifications| notifications.swap(1, 2));
    assert!(violation.contains("out of order") || violation.contains("lost"), "{violation}");
    let violation = tampered(|notifications| {
        let Some(Notification::Event { response, .. }) = notifications.last_mut() else {
            panic!("expected an event")
        };
        *response += 1;
    });
    assert!(violation.contains("was split"), "{violation}");
    let violation =
        tampered(|notifications| notifications.insert(2, Notification::Bookmark { revision: 5 }));
    assert!(violation.contains("bookmark"), "{violation}");
}

#[test]
fn detects_incorrect_event_value() {
    let violation = tampered(|notifications| {
        let Notification::Event { current: Some(entry), .. } = &mut notifications[1] else {
            panic!("expected a put event")
        };
        entry.value += 1;
    });
    assert!(violation.contains("received as"), "{violation}");
}

#[test]
fn detects_missing_previous_value() {
    let log = valid_history().check().expect("history is valid");
    let mut history = notifications(&log);
    let Notification::Event { previous: before, at, .. } = &mut history.notifications[1] else {
        panic!("expected a put event")
    };
    *before = None;
    *at = 10;
    let violation = watches::check(&log, &history, &[]).expect_err("no compaction happened");
    assert!(violation.contains("before 3"), "{violation}");
    watches::check(&log, &history, &[(9, 2)]).expect_err("compaction does not reach the event");
    watches::check(&log, &history, &[(11, 3)]).expect_err("compaction happened after the event");
    watches::check(&log, &history, &[(9, 3)]).expect("previous value was compacted");
}

#[test]
fn detects_early_revocation() {
    let mut store = ReferenceStore::default();
    store.call(Call::single(Step::Put { key: 5, value: 50, lease: 77 }));
    store.audit_log.push((3, vec![(5, None)]));
    let log = store.check().expect("lease expiry needs no delete request");
    let lease = LeaseHistory {
        id: 77,
        term: 2,
        key: 5,
        renewals: vec![(0, 2), (SECOND, 2)],
        revoked_at: None,
    };
    let check = |lease: &LeaseHistory, at: u64, go_term: u64| {
        let deletions = HashMap::from([(5, Deletion { at, term: 3 })]);
        leases::check(&log, std::slice::from_ref(lease), &deletions, &BTreeSet::from([go_term]))
    };
    assert_eq!(check(&lease, 3 * SECOND, 1), Ok(1));
    let violation = check(&lease, 3 * SECOND - 1, 1).expect_err("lease expired early");
    assert!(violation.contains("was revoked early"), "{violation}");
    // Only a Go leader that was deposed during the lease's life is an excuse.
    assert_eq!(check(&lease, SECOND, 2), Ok(1));
    check(&lease, SECOND, 3).expect_err("the Go leader is still in office");
    // A revoked lease may end at the time of the request, but not before.
    let revoked = LeaseHistory { revoked_at: Some(2 * SECOND), ..lease.clone() };
    assert_eq!(check(&revoked, 2 * SECOND, 1), Ok(0));
    check(&revoked, 2 * SECOND - 1, 1).expect_err("key was deleted before the revocation");
    // A lease that is not renewed must expire.
    store.audit_log.pop();
    let log = store.check().expect("history is valid");
    let violation = leases::check(&log, &[lease], &HashMap::new(), &BTreeSet::new())
        .expect_err("lease never expired");
    assert!(violation.contains("never expired"), "{violation}");
}
