//! Fast-path reads and chunk sizes of read views. `random` checks the responses against the model.

use crate::kit::{Machine, complete, delete, put, range, txn};
use keyspace::{Answer, Command, CompactRequest, DeleteRangeRequest, KeyspaceError, Op, Query, RangeRequest, SortOrder};

#[test]
fn a_read_is_quick_if_it_looks_at_few_keys_however_many_there_are() {
    let mut machine = Machine::default();
    for number in 0..20_000 {
        machine.put(put(&format!("k/{number:05}"), "v")).unwrap();
    }
    machine.delete(delete("k/0", "k/1"));
    let view = machine.keyspace.read_view();
    let (live, deleted) = (|| range("k/1", "k0"), || range("k/0", "k/1"));
    for (request, is_quick) in [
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
        assert_eq!(view.read_quickly(&Query::Range(request.clone())).is_some(), is_quick, "{request:?}");
    }
    let reading = |request| Query::Txn(txn(Vec::new(), vec![Op::Range(request)], Vec::new()));
    assert!(view.read_quickly(&reading(range("k/10000", ""))).is_some() && view.read_quickly(&reading(live())).is_none());
}

/// Twenty small values, and then twenty of 300 KB.
fn small_then_large() -> Machine {
    let mut machine = Machine::default();
    for number in 0..40 {
        machine.put(put(&format!("k/{number:02}"), &"v".repeat(if number < 20 { 1 } else { 300_000 }))).unwrap();
    }
    machine
}

#[test]
fn a_read_of_several_large_values_is_not_quick() {
    let view = small_then_large().keyspace.read_view();
    let gets = |keys: [&str; 2]| Query::Txn(txn(Vec::new(), keys.map(|key| Op::Range(range(key, ""))).into(), Vec::new()));
    for (query, is_quick) in [
        (Query::Range(range("k/39", "")), true),
        (Query::Range(range("k/00", "k/21")), true),
        (Query::Range(RangeRequest { keys_only: true, ..range("k/", "k0") }), true),
        (gets(["k/00", "k/39"]), true),
        (Query::Range(range("k/00", "k/22")), false),
        (gets(["k/38", "k/39"]), false),
    ] {
        assert!(view.read_quickly(&query) == is_quick.then(|| view.read(&query)), "{query:?}");
    }
}

#[test]
fn a_piece_ends_with_the_value_that_fills_it() {
    let view = small_then_large().keyspace.read_view();
    let (answer, mut cursors) = view.begin_in_pieces(&Query::Range(range("k/", "k0")), 500_000).unwrap();
    let Answer::Range(first) = answer else { panic!("expected a range response") };
    let mut lengths = vec![first.kvs.len()];
    while !cursors[0].is_done() {
        lengths.push(view.next_piece(&mut cursors[0], 1_000_000).unwrap().len());
    }
    assert_eq!(lengths, [22, 4, 4, 4, 4, 2]);
}

#[test]
fn a_sorted_range_holds_a_batch_of_its_keys_and_goes_on_in_a_newer_view() {
    const KEYS: usize = 270_000;
    let (mut machine, key) = (Machine::default(), |number: usize| format!("k/{number:06}"));
    for number in 0..KEYS {
        machine.put(put(&key(number), "")).unwrap();
    }
    machine.delete(delete(&key(0), &key(10)));
    let revision = machine.keyspace.revision();
    let query = Query::Range(RangeRequest { sort_order: SortOrder::Descend, limit: KEYS as i64 - 20, ..range("k/", "k0") });
    let (Answer::Range(mut answer), mut cursors) = machine.keyspace.read_view().begin_in_pieces(&query, 1).unwrap() else {
        panic!("expected a range response")
    };
    // Insert and remove index keys, both before and within the second batch.
    machine.put(put("k/000100a", "")).unwrap();
    machine.delete(delete(&key(200), &key(300)));
    machine.apply(Command::Compact(CompactRequest { revision, physical: false })).unwrap();
    while machine.keyspace.sweep(100_000) {}
    let (mut ahead, mut measured) = (cursors[0].clone(), answer.kvs.len());
    while !ahead.is_done() {
        machine.keyspace.read_view().measure(&mut ahead, &mut |_, _| measured += 1).unwrap();
    }
    assert_eq!(measured, KEYS - 20);
    while !cursors[0].is_done() {
        assert!(cursors[0].bytes() <= 8 << 20);
        answer.kvs.extend(machine.keyspace.read_view().next_piece(&mut cursors[0], 500_000).unwrap());
    }
    assert!(answer.more && answer.kvs.into_iter().map(|kv| kv.key).eq((20..KEYS).rev().map(key)));
}

#[test]
fn a_compaction_right_after_a_command_takes_nothing_from_its_deferred_answer() {
    let steps = vec![Op::Put(put("other", "")), Op::DeleteRange(DeleteRangeRequest { prev_kv: true, ..delete("k/", "k0") })];
    let command = Command::Txn(txn(Vec::new(), steps, Vec::new()));
    let mut machine = small_then_large();
    machine.keyspace.defer_reads_above(16);
    let Ok(Answer::Deferred(deferred)) = machine.apply(command.clone()) else { panic!("expected a deferred response for 40 keys") };
    machine.apply(Command::Compact(CompactRequest { revision: machine.keyspace.revision(), physical: false })).unwrap();
    let view = machine.keyspace.unswept_view();
    while machine.keyspace.sweep(100) {}
    assert!(complete(&view, (*deferred).clone()) == small_then_large().apply(command));
    assert_eq!(complete(&machine.keyspace.unswept_view(), *deferred), Err(KeyspaceError::Compacted));
}

#[test]
fn short_ranges_of_one_command_are_deferred_once_they_add_up() {
    let mut machine = small_then_large();
    machine.keyspace.defer_reads_above(16);
    for (ranges, is_deferred) in [(2, false), (3, true), (2, false)] {
        let answer = machine.apply(Command::Txn(txn(Vec::new(), vec![Op::Range(range("k/00", "k/08")); ranges], Vec::new())));
        assert_eq!(matches!(answer, Ok(Answer::Deferred(_))), is_deferred);
    }
}

#[test]
fn values_that_are_read_only_for_their_leases_count_too() {
    let mut machine = small_then_large();
    let revision = machine.keyspace.read_view().revision();
    machine.delete(delete("k/", "k0"));
    let query = Query::Range(RangeRequest { keys_only: true, revision, ..range("k/", "k0") });
    let (Answer::Range(first), _) = machine.keyspace.read_view().begin_in_pieces(&query, 500_000).unwrap() else {
        panic!("expected a range response")
    };
    assert_eq!((first.kvs.len(), first.kvs.iter().map(|kv| kv.value.len()).sum()), (22, 0));
}
