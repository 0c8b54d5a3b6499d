//! The revisions that a cluster skips after a restore.

use crate::kit::{Machine, all, put, range, txn};
use consensus::{Instant, Restore, StateMachine, WallTime};
use core::time::Duration;
use keyspace::{
    Command, CreateWatchRequest, Keyspace, KeyspaceError, Member, MemberChange, Op, Query,
    RangeRequest, StreamId, WatchDispatcher, WatchPayload, WatchServerSettings,
    revision_after_restore,
};

const DAY: u64 = 24 * 60 * 60;
/// 2027-01-15, in seconds.
const TODAY: u64 = 1_800_000_000;

/// Has writes at revisions 2, 3 and 1001, and a gap that ends at 1000.
fn restored() -> Machine {
    let mut machine = Machine::default();
    machine.put(put("k", "first")).unwrap();
    machine.put(put("k", "saved")).unwrap();
    machine.apply(Command::SkipRevisions { to: 1000 }).unwrap();
    machine.put(put("k", "new")).unwrap();
    machine
}

fn through_snapshot(machine: &mut Machine) -> Machine {
    let mut cursor = machine.keyspace.begin_snapshot();
    let keyspace = Keyspace::restore(&mut core::iter::from_fn(|| {
        machine.keyspace.snapshot_chunk(&mut cursor, 1)
    }))
    .unwrap();
    machine.keyspace.end_snapshot(cursor);
    Machine { keyspace }
}

/// Watches all keys. Returns the revisions of the events, or the compaction revision.
fn watch(machine: &Machine, start_revision: i64) -> Result<Vec<i64>, i64> {
    let mut watches = WatchDispatcher::new(
        machine.keyspace.revision(),
        WatchServerSettings { page_bytes: 1, ..Default::default() },
        7,
    );
    watches.open(Instant::ZERO, StreamId(1));
    watches.create(
        Instant::ZERO,
        StreamId(1),
        CreateWatchRequest { range_end: "\0".into(), start_revision, ..Default::default() },
    );
    while watches.deadline() == Instant::ZERO {
        assert_eq!(watches.replay(&machine.keyspace), None);
    }

    let mut revisions = Vec::new();
    for (_, response) in watches.responses() {
        match response.payload {
            WatchPayload::Events { events, .. } => {
                revisions.extend(events.iter().map(|event| event.revision.main))
            }
            WatchPayload::Compacted { compact_revision } => return Err(compact_revision),
            _ => {}
        }
    }
    Ok(revisions)
}

#[test]
fn history_is_readable_around_a_gap_but_not_inside() {
    for machine in [restored(), through_snapshot(&mut restored())] {
        assert_eq!(
            [2, 3, 1000, 1001].map(|revision| machine.value("k", revision).unwrap()),
            ["first", "saved", "saved", "new"]
        );
        assert_eq!((machine.keys(all()), machine.keyspace.status().keys), ("k".to_owned(), 1));
        assert_eq!(
            [2, 3, 1000].map(|start| watch(&machine, start).unwrap()),
            [vec![2, 3, 1001], vec![3, 1001], vec![1001]]
        );

        for revision in [4, 999] {
            let request = RangeRequest { revision, ..all() };
            assert_eq!(machine.range(request.clone()), Err(KeyspaceError::Compacted));
            assert_eq!(
                machine.keyspace.read_view().begin_chunked(&Query::Range(request), 1).err(),
                Some(KeyspaceError::Compacted)
            );
            assert_eq!(watch(&machine, revision), Err(1000));
        }
    }
}

#[test]
fn gap_does_not_change_the_effect_of_a_command() {
    let mut machine = restored();
    let read = Op::Range(RangeRequest { revision: 500, ..range("k", "") });
    assert_eq!(
        machine
            .txn(txn(vec![], vec![read, Op::Put(put("k", "as in Go"))], vec![]))
            .unwrap()
            .revision,
        1002
    );

    // Kubernetes compacts at a revision that it saw five minutes earlier.
    machine.compact(500).unwrap();
    while machine.keyspace.sweep(100) {}
    for machine in [through_snapshot(&mut machine), machine] {
        assert_eq!(
            [3, 500, 501].map(|start| watch(&machine, start)),
            [Err(1000), Err(1000), Err(1000)]
        );
        assert_eq!(watch(&machine, 1000), Ok(vec![1001, 1002]));
    }
}

#[test]
fn watch_between_adjacent_gaps_is_canceled() {
    let mut machine = restored();
    machine.keyspace.skip_revisions(2000);
    machine.keyspace.skip_revisions(3000);
    assert_eq!(
        [1002, 2000, 2001].map(|start| watch(&machine, start)),
        [Err(3000), Err(3000), Err(3000)]
    );
    assert_eq!(machine.value("k", 2000).unwrap(), "new");
}

#[test]
fn highest_proposal_before_the_first_announcement_applies() {
    let mut machine = Machine::default();
    machine
        .apply(Command::Member(MemberChange::Add(Member { id: 1, ..Member::default() })))
        .unwrap();
    let announcement = Command::MemberAttributes {
        id: 1,
        name: "m1".into(),
        client_urls: vec!["http://m1".into()],
    };
    let skip = |to| Command::SkipRevisions { to };
    for command in [skip(200), skip(300), skip(100), announcement, skip(400)] {
        machine.apply(command).unwrap();
    }
    assert_eq!(machine.keyspace.revision(), 300);
}

#[test]
fn revision_rises_with_any_clock() {
    let after =
        |known, seconds| revision_after_restore(known, WallTime(Duration::from_secs(seconds)));
    let first = after(5, TODAY);
    assert_eq!(after(first + 100, TODAY + 1), after(5, TODAY + 1), "a right clock alone decides");

    let after_future_clock = after(5, TODAY + 3650 * DAY);
    for known in [5, first, after_future_clock] {
        for seconds in [0, DAY, TODAY - 3650 * DAY, TODAY - DAY, TODAY + DAY] {
            assert!(after(known, seconds) > known + 1_000_000, "{known} at {seconds}");
            assert!(
                after(known, seconds + 60) > after(known, seconds) + 100_000,
                "a second attempt, {known} at {seconds}"
            );
        }
    }

    let after_many_wrong_clocks = (0..1000).fold(5, |known, _| after(known, u64::MAX));
    assert!(after_many_wrong_clocks < 1 << 53);
}
