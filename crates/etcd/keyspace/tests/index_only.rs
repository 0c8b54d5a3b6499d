//! Requests served from the index alone. Reading large values only to discard them would stall the
//! member.

use crate::counting_store::CountingStore;
use crate::kit::{all, bytes, delete, put, txn};
use consensus::{Position, StateMachine};
use keyspace::{
    Command, KeyValue, Keyspace, KeyspaceResponse, LeaseGrantRequest, Op, OpResult, PutRequest,
    Query, RangeRequest, RangeResult, SortOrder, SortTarget,
};

fn apply(machine: &mut Keyspace<CountingStore>, command: Command) -> KeyspaceResponse {
    let Position { epoch, index } = machine.applied();
    machine.apply(Position::new(epoch, index + 1), command, &mut Vec::new()).unwrap()
}

fn range(machine: &Keyspace<CountingStore>, request: RangeRequest) -> RangeResult {
    match machine.read(Query::Range(request)) {
        Ok(KeyspaceResponse::Range(response)) => response,
        other => panic!("{other:?}"),
    }
}

/// Runs `work` and counts its value store reads.
fn count_reads<T>(
    machine: &mut Keyspace<CountingStore>,
    work: impl FnOnce(&mut Keyspace<CountingStore>) -> T,
) -> (T, usize) {
    machine.values().take_reads();
    let result = work(machine);
    (result, machine.values().take_reads())
}

/// Revisions 2 to 9: put a to f, some with leases, then move b to another lease and delete c.
fn machine() -> Keyspace<CountingStore> {
    let mut machine = Keyspace::with_values(CountingStore::default());
    for id in [7, 8] {
        apply(&mut machine, Command::LeaseGrant(LeaseGrantRequest { id, ttl: 60 }));
    }
    for (key, lease) in [("a", 0), ("b", 7), ("c", 7), ("d", 8), ("e", 0), ("f", 8), ("b", 8)] {
        apply(
            &mut machine,
            Command::Put(PutRequest { lease, ..put(key, &format!("{key} on {lease}")) }),
        );
    }
    apply(&mut machine, Command::DeleteRange(delete("c", "")));
    machine
}

/// Every order, with and without a limit and a filter.
fn requests(revision: i64) -> Vec<RangeRequest> {
    let mut requests = Vec::new();
    for sort_order in [SortOrder::None, SortOrder::Ascend, SortOrder::Descend] {
        for sort_target in [
            SortTarget::Key,
            SortTarget::Version,
            SortTarget::Create,
            SortTarget::Mod,
            SortTarget::Value,
        ] {
            for (limit, min_mod_revision) in [(0, 0), (2, 0), (0, 5), (2, 5)] {
                requests.push(RangeRequest {
                    revision,
                    sort_order,
                    sort_target,
                    limit,
                    min_mod_revision,
                    ..all()
                });
            }
        }
    }
    requests
}

#[test]
fn keys_only_range_is_served_from_index() {
    let mut machine = machine();
    for revision in 0..=9 {
        for request in requests(revision) {
            let mut expected = range(&machine, request.clone());
            expected.kvs.iter_mut().for_each(|kv| kv.value = bytes(""));
            let keys_only = RangeRequest { keys_only: true, ..request.clone() };
            let (response, read_count) =
                count_reads(&mut machine, |machine| range(machine, keys_only));
            assert_eq!(response, expected, "{request:?}");
            // The lease of an overwritten or deleted version is only in the value store.
            let changed_since = if (3..9).contains(&revision) { 2 } else { 0 };
            assert!(
                request.sort_target == SortTarget::Value || read_count <= changed_since,
                "{read_count} reads for {request:?}"
            );
        }
    }
}

#[test]
fn count_only_reads_no_values() {
    let mut machine = machine();
    for (revision, count) in [(0, 5), (7, 6), (4, 3)] {
        let request = RangeRequest { count_only: true, revision, ..all() };
        let (response, read_count) = count_reads(&mut machine, |machine| range(machine, request));
        assert_eq!((response.count, read_count), (count, 0));
    }
}

#[test]
fn keys_only_txn_reads_no_values() {
    let mut machine = machine();
    let ranges = vec![
        Op::Range(RangeRequest { keys_only: true, ..all() }),
        Op::Range(RangeRequest { count_only: true, ..all() }),
        Op::DeleteRange(delete("a", "c")),
        Op::Put(PutRequest { lease: 7, ..put("b", "anew") }),
        Op::Range(RangeRequest { keys_only: true, ..all() }),
    ];
    let command = Command::Txn(txn(vec![], ranges, vec![]));
    let (response, read_count) = count_reads(&mut machine, |machine| apply(machine, command));
    assert_eq!(read_count, 0);
    let KeyspaceResponse::Txn(response) = response else { panic!("{response:?}") };
    let Some(OpResult::Range(last)) = response.responses.last() else { panic!("{response:?}") };
    let b = KeyValue {
        key: bytes("b"),
        create_revision: 10,
        mod_revision: 10,
        version: 1,
        value: bytes(""),
        lease: 7,
    };
    assert_eq!((last.kvs.len(), &last.kvs[0]), (4, &b));
}

#[test]
fn delete_reads_values_only_for_prev_kv() {
    for (prev_kv, expected) in [(false, 0), (true, 5)] {
        let mut machine = machine();
        let request = keyspace::DeleteRangeRequest { prev_kv, ..delete("\0", "\0") };
        let (response, read_count) =
            count_reads(&mut machine, |machine| apply(machine, Command::DeleteRange(request)));
        let KeyspaceResponse::DeleteRange(response) = response else { panic!("{response:?}") };
        assert_eq!((response.deleted, read_count), (5, expected));
    }
}

#[test]
fn measuring_reads_only_overwritten_or_newly_restored_values() {
    // Returns the total encoded size at a revision and the number of reads needed to compute it.
    let measure = |machine: &mut Keyspace<CountingStore>, revision| {
        count_reads(machine, |machine| {
            let view = machine.read_view();
            let mut sum = 0;
            let (_, mut cursors) =
                view.begin_chunked(&Query::Range(RangeRequest { revision, ..all() }), 0).unwrap();
            view.measure(&mut cursors[0], &mut |bytes| sum += bytes).unwrap();
            sum
        })
    };
    let mut machine = Keyspace::with_values(CountingStore::default());
    for (key, value) in [("a", "1"), ("b", "22"), ("c", ""), ("a", "4444")] {
        apply(&mut machine, Command::Put(put(key, value)));
    }
    assert_eq!(
        [0, 4, 0].map(|revision| measure(&mut machine, revision)),
        [(37, 0), (34, 1), (37, 0)]
    );

    let mut cursor = machine.begin_snapshot();
    let mut chunks = std::iter::from_fn(|| machine.snapshot_chunk(&mut cursor, 1_000));
    let mut restored = Keyspace::restore_into(CountingStore::default(), &mut chunks).unwrap();
    assert_eq!(
        [4, 0, 0].map(|revision| measure(&mut restored, revision)),
        [(34, 3), (37, 1), (37, 0)]
    );
}
