//! Fast-path reads and chunk sizes of read views. `random` checks the responses against the model.

use crate::kit::{Machine, complete, delete, put, range, txn};
use keyspace::{
    Command, CompactRequest, DeleteRangeRequest, KeyspaceError, KeyspaceResponse, Op, Query,
    RangeRequest, SortOrder,
};

#[test]
fn fast_path_depends_on_keys_visited() {
    let mut machine = Machine::default();
    for number in 0..20_000 {
        machine.put(put(&format!("k/{number:05}"), "v")).unwrap();
    }
    machine.delete(delete("k/0", "k/1"));
    let view = machine.keyspace.read_view();
    let live = || range("k/1", "k0");
    let deleted = || range("k/0", "k/1");
    for (request, is_fast_path) in [
        (range("k/10000", ""), true),
        (range("k/10000", "k/10050"), true),
        (RangeRequest { limit: 10, ..live() }, true),
        (RangeRequest { count_only: true, ..live() }, true),
        (RangeRequest { revision: 1 << 40, ..live() }, true),
        (live(), false),
        (RangeRequest { limit: 10, sort_order: SortOrder::Descend, ..live() }, false),
        (RangeRequest { limit: 10, min_mod_revision: 5, ..live() }, false),
        (deleted(), false),
        (RangeRequest { count_only: true, revision: 9_000, ..deleted() }, false),
    ] {
        assert_eq!(
            view.try_quick_read(&Query::Range(request.clone())).is_some(),
            is_fast_path,
            "{request:?}"
        );
    }
    let range_txn = |request| Query::Txn(txn(Vec::new(), vec![Op::Range(request)], Vec::new()));
    assert!(
        view.try_quick_read(&range_txn(range("k/10000", ""))).is_some()
            && view.try_quick_read(&range_txn(live())).is_none()
    );
}

/// Twenty small values, and then twenty of 300 KB.
fn small_then_large() -> Machine {
    let mut machine = Machine::default();
    for number in 0..40 {
        machine
            .put(put(&format!("k/{number:02}"), &"v".repeat(if number < 20 { 1 } else { 300_000 })))
            .unwrap();
    }
    machine
}

#[test]
fn multiple_large_values_skip_fast_path() {
    let view = small_then_large().keyspace.read_view();
    let gets = |keys: [&str; 2]| {
        Query::Txn(txn(Vec::new(), keys.map(|key| Op::Range(range(key, ""))).into(), Vec::new()))
    };
    for (query, is_fast_path) in [
        (Query::Range(range("k/39", "")), true),
        (Query::Range(range("k/00", "k/21")), true),
        (Query::Range(RangeRequest { keys_only: true, ..range("k/", "k0") }), true),
        (gets(["k/00", "k/39"]), true),
        (Query::Range(range("k/00", "k/22")), false),
        (gets(["k/38", "k/39"]), false),
    ] {
        assert!(
            view.try_quick_read(&query) == is_fast_path.then(|| view.read(&query)),
            "{query:?}"
        );
    }
}

#[test]
fn chunk_ends_at_first_value_reaching_budget() {
    let view = small_then_large().keyspace.read_view();
    let (response, mut cursors) =
        view.begin_chunked(&Query::Range(range("k/", "k0")), 500_000).unwrap();
    let KeyspaceResponse::Range(first) = response else { panic!("expected a range response") };
    let mut lengths = vec![first.kvs.len()];
    while !cursors[0].is_done() {
        lengths.push(view.next_chunk(&mut cursors[0], 1_000_000).unwrap().len());
    }
    assert_eq!(lengths, [22, 4, 4, 4, 4, 2]);
}

#[test]
fn sorted_range_takes_four_bytes_per_key_and_resumes_in_newer_view() {
    const KEYS: usize = 270_000;
    let mut machine = Machine::default();
    let key = |number: usize| format!("k/{number:06}");
    for number in 0..KEYS {
        machine.put(put(&key(number), "")).unwrap();
    }
    machine.delete(delete(&key(0), &key(10)));
    let revision = machine.keyspace.revision();
    let query = Query::Range(RangeRequest {
        sort_order: SortOrder::Descend,
        limit: KEYS as i64 - 20,
        ..range("k/", "k0")
    });
    let (KeyspaceResponse::Range(mut response), mut cursors) =
        machine.keyspace.read_view().begin_chunked(&query, 1).unwrap()
    else {
        panic!("expected a range response")
    };
    // Insert and remove index keys among the unread ones.
    machine.put(put("k/000100a", "")).unwrap();
    machine.delete(delete(&key(200), &key(300)));
    machine.apply(Command::Compact(CompactRequest { revision, physical: false })).unwrap();
    while machine.keyspace.sweep(100_000) {}
    let mut ahead = cursors[0].clone();
    let mut measured = response.kvs.len();
    while !ahead.is_done() {
        machine.keyspace.read_view().measure(&mut ahead, &mut |_| measured += 1).unwrap();
    }
    assert_eq!(measured, KEYS - 20);
    while !cursors[0].is_done() {
        assert_eq!(cursors[0].bytes() / (KEYS - 10), 4);
        response
            .kvs
            .extend(machine.keyspace.read_view().next_chunk(&mut cursors[0], 500_000).unwrap());
    }
    assert!(
        response.more && response.kvs.into_iter().map(|kv| kv.key).eq((20..KEYS).rev().map(key))
    );
}

#[test]
fn deferred_response_survives_immediate_compaction() {
    let ops = vec![
        Op::Put(put("other", "")),
        Op::DeleteRange(DeleteRangeRequest { prev_kv: true, ..delete("k/", "k0") }),
    ];
    let command = Command::Txn(txn(Vec::new(), ops, Vec::new()));
    let mut machine = small_then_large();
    machine.keyspace.defer_reads_above(2_000);
    let Ok(KeyspaceResponse::Deferred(deferred)) = machine.apply(command.clone()) else {
        panic!("expected a deferred response for 40 keys")
    };
    machine
        .apply(Command::Compact(CompactRequest {
            revision: machine.keyspace.revision(),
            physical: false,
        }))
        .unwrap();
    let view = machine.keyspace.unswept_view();
    while machine.keyspace.sweep(100) {}
    assert!(complete(&view, (*deferred).clone()) == small_then_large().apply(command));
    assert_eq!(
        complete(&machine.keyspace.unswept_view(), *deferred),
        Err(KeyspaceError::Compacted)
    );
}

#[test]
fn deferral_threshold_is_cumulative_per_command() {
    let mut machine = small_then_large();
    machine.keyspace.defer_reads_above(2_000);
    for (ranges, is_deferred) in [(2, false), (3, true), (2, false)] {
        let response = machine.apply(Command::Txn(txn(
            Vec::new(),
            vec![Op::Range(range("k/00", "k/08")); ranges],
            Vec::new(),
        )));
        assert_eq!(matches!(response, Ok(KeyspaceResponse::Deferred(_))), is_deferred);
    }
}

#[test]
fn values_read_for_lease_ids_count_toward_chunk_budget() {
    let mut machine = small_then_large();
    let revision = machine.keyspace.read_view().revision();
    machine.delete(delete("k/", "k0"));
    let query = Query::Range(RangeRequest { keys_only: true, revision, ..range("k/", "k0") });
    let (KeyspaceResponse::Range(first), _) =
        machine.keyspace.read_view().begin_chunked(&query, 500_000).unwrap()
    else {
        panic!("expected a range response")
    };
    assert_eq!((first.kvs.len(), first.kvs.iter().map(|kv| kv.value.len()).sum()), (22, 0));
}

#[test]
fn space_scan_matches_the_stored_rows_despite_concurrent_writes() {
    use keyspace::{ReadValues, Revision, SpaceCursor, row};
    let mut machine = Machine::default();
    for number in 0..200 {
        machine.put(put(["a", "k/1", "k/2", "z"][number % 4], &"v".repeat(number))).unwrap();
    }
    machine.delete(delete("k/2", ""));
    let mut expected = 0;
    for (at, change) in machine
        .keyspace
        .values()
        .scan(Revision::default())
        .map(Result::unwrap)
        .filter(|(_, change)| change.key().starts_with(b"k/"))
    {
        let mut encoded = Vec::new();
        row::ChangeRef::of(at, &change).encode_frame(&mut encoded);
        expected += encoded.len() as u64;
    }
    let mut cursor = SpaceCursor::new("k/".into(), machine.keyspace.revision());
    let mut changes = Vec::new();
    while machine
        .keyspace
        .read_view()
        .space_step(&mut cursor, 1, &mut |_, bytes, is_current| changes.push((bytes, is_current)))
        .unwrap()
    {
        machine.put(put("k/1", "later")).unwrap();
    }
    assert_eq!(changes.iter().map(|(bytes, _)| bytes).sum::<u64>(), expected);
    assert_eq!(
        (changes.len(), changes.iter().filter(|(_, is_current)| *is_current).count()),
        (101, 1)
    );
}
