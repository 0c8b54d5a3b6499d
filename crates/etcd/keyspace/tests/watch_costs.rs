//! The cost of watches follows the events that they deliver. The tests count the changes that are
//! read from the value store.

use crate::counting_store::CountingStore;
use crate::kit::{delete, put, watch};
use consensus::{Instant, Position, StateMachine};
use keyspace::{
    Command, CompactRequest, CreateWatchRequest, Keyspace, KeyspaceError, Op, Revision, StreamId,
    TxnRequest, WatchDispatcher, WatchEvent, WatchPayload, WatchResponse, WatchServerSettings,
};
use std::collections::BTreeMap;
use std::sync::Arc;

struct Member {
    keyspace: Keyspace<CountingStore>,
    watches: WatchDispatcher,
}

/// What it took to deliver all events.
#[derive(Default)]
struct Cost {
    reads: usize,
    pages: usize,
    /// The number of events of each stream.
    events: BTreeMap<u64, usize>,
}

impl Member {
    fn new() -> Member {
        let settings = WatchServerSettings {
            page_bytes: 16 << 10,
            revision_bytes_max: 1 << 20,
            ..WatchServerSettings::default()
        };
        Member { keyspace: Keyspace::default(), watches: WatchDispatcher::new(1, settings, 7) }
    }

    fn apply(&mut self, command: Command) {
        let position = Position::new(1, self.keyspace.applied().index + 1);
        self.keyspace.apply(position, command, &mut Vec::new()).unwrap();
    }

    /// Puts `count` keys under `prefix`, ten per revision.
    fn put_keys(&mut self, prefix: &str, count: usize, value: &str) {
        for first in (0..count).step_by(10) {
            let op = |number| Op::Put(put(&format!("{prefix}{number:05}"), value));
            let success = (first..count.min(first + 10)).map(op).collect();
            self.apply(Command::Txn(TxnRequest { compare: vec![], success, failure: vec![] }));
        }
    }

    /// Treats the history as on disk, as after a restart.
    fn evict(&mut self) {
        self.watches.advance(Instant::ZERO, &self.keyspace);
        self.keyspace.values_mut().cold = self.keyspace.revision();
    }

    fn open(&mut self, stream: u64, requests: impl IntoIterator<Item = CreateWatchRequest>) {
        self.watches.open(Instant::ZERO, StreamId(stream));
        for request in requests {
            self.watches.create(Instant::ZERO, StreamId(stream), request);
        }
    }

    /// Runs one loop iteration, and consumes its responses.
    fn iterate(&mut self, cost: &mut Cost) -> Vec<WatchResponse> {
        self.keyspace.values().take_reads();
        self.watches.advance(Instant::ZERO, &self.keyspace);
        if let Some(request) = self.watches.replay(&self.keyspace) {
            cost.pages += 1;
            self.watches
                .on_page_read(&self.keyspace, request.read(&self.keyspace.read_view()).unwrap());
        }
        cost.reads += self.keyspace.values().take_reads();

        let responses: Vec<_> = self.watches.responses().collect();
        for (stream, response) in &responses {
            self.watches.release(*stream, response.weight());
            if let WatchPayload::Events { events, .. } = &response.payload {
                *cost.events.entry(stream.0).or_default() += events.len();
            }
        }
        responses.into_iter().map(|(_, response)| response).collect()
    }

    fn catch_up(&mut self) -> Cost {
        let mut cost = Cost::default();
        self.iterate(&mut cost);
        while self.watches.unsynced() > 0 {
            self.iterate(&mut cost);
        }
        self.watches.check_invariants();
        cost
    }
}

#[test]
fn narrow_watchers_read_only_their_events() {
    let mut member = Member::new();
    member.put_keys("busy/", 3000, "value");
    member.put_keys("quiet/", 10, "value");
    member.evict();
    for stream in 0..20 {
        member.open(stream, [watch("quiet/", "quiet0", 1 + 10 * stream as i64)]);
    }
    let cost = member.catch_up();
    assert!(cost.events.values().eq(&[10; 20]));
    assert_eq!(cost.reads, 10);

    // The watchers of one stream share the handoff to the read thread.
    member.open(20, (0..320).map(|number| watch(&format!("busy/{number:05}"), "", 1)));
    let cost = member.catch_up();
    assert_eq!((cost.events[&20], cost.reads, cost.pages), (320, 320, 10));
}

#[test]
fn wide_watchers_share_a_scan_from_different_revisions() {
    const CHANGES: usize = 8000;
    for has_same_range in [true, false] {
        let mut member = Member::new();
        member.put_keys("k", CHANGES, "value");
        member.evict();
        for stream in 0..10 {
            let end = if has_same_range { "l".to_owned() } else { format!("l{stream}") };
            member.open(stream, [watch("k", &end, 2 + 80 * stream as i64)]);
        }
        let cost = member.catch_up();
        assert!(cost.events.values().copied().eq((0..10).map(|stream| CHANGES - 800 * stream)));
        assert!(cost.reads < CHANGES * 3 / 2, "{} reads", cost.reads);
    }
}

#[test]
fn watcher_near_the_head_does_not_wait_for_a_long_replay() {
    let mut member = Member::new();
    member.put_keys("k", 3000, "value");
    member.evict();
    member.open(0, [watch("k", "l", 2)]);
    member.open(1, [watch("k", "l", member.keyspace.revision() - 11)]);
    let mut cost = Cost::default();
    while cost.events.get(&1) != Some(&120) {
        member.iterate(&mut cost);
    }
    assert!(cost.events[&0] < 1000, "{:?}", cost.events);
}

#[test]
fn quiet_wide_range_skips_the_history() {
    let mut member = Member::new();
    member.put_keys("wide/", 2000, "value");
    let start = member.keyspace.revision() + 1;
    member.put_keys("busy/", 5000, "value");
    member.put_keys("wide/", 1, "value");
    member.evict();
    member.open(0, [watch("wide/", "wide0", start)]);
    let cost = member.catch_up();
    assert_eq!(cost.events[&0], 1);
    assert!(cost.reads < 500, "{} reads", cost.reads);
}

#[test]
fn revision_is_built_once_for_all_watchers_of_a_stream() {
    let mut member = Member::new();
    member.put_keys("k", 2000, "value");
    member.evict();
    member.open(0, (0..250).map(|_| CreateWatchRequest { prev_kv: true, ..watch("k", "l", 0) }));
    member.apply(Command::DeleteRange(delete("k", "l")));

    let mut cost = Cost::default();
    let responses = member.iterate(&mut cost);
    assert_eq!((cost.events[&0], cost.reads), (250 * 2000, 2 * 2000));
    let mut lists = responses.iter().filter_map(|response| match &response.payload {
        WatchPayload::Events { events, .. } => Some(events.as_ptr()),
        _ => None,
    });
    let first = lists.next().unwrap();
    assert!(lists.all(|list| list == first), "the watchers share one list");
}

#[test]
fn large_revision_is_read_in_chunks_by_its_stream() {
    const KEYS: usize = 1500;
    const VALUE_BYTES: usize = 10_000;
    for is_live in [true, false] {
        let mut member = Member::new();
        member.put_keys("k", KEYS, &"v".repeat(VALUE_BYTES));
        member.evict();
        let revision = member.keyspace.revision() + 1;
        let request = |end| CreateWatchRequest { prev_kv: true, ..watch("k", end, revision) };
        member.open(0, [request("l"), request("k01000"), watch("other", "", revision)]);
        member.apply(Command::DeleteRange(delete("k", "l")));
        if !is_live {
            member.keyspace.values_mut().cold = revision;
        }

        // The dispatcher stops reading previous values at its limit.
        let mut cost = Cost::default();
        let mut responses = member.iterate(&mut cost);
        while member.watches.unsynced() > 0 {
            responses.extend(member.iterate(&mut cost));
        }
        assert!(cost.events.is_empty() && cost.reads < KEYS + 250, "{} reads", cost.reads);

        let view = member.keyspace.unswept_view();
        member.apply(Command::Compact(CompactRequest { revision, physical: false }));
        let mut counts = BTreeMap::new();
        for response in responses {
            let WatchPayload::LargeRevision { mut events, .. } = response.payload else { continue };
            let compacted = events.read(&member.keyspace.read_view(), 1);
            assert_eq!(compacted, Err(KeyspaceError::Compacted), "the previous values are gone");

            let mut all: Vec<Arc<WatchEvent>> = Vec::new();
            while !events.is_done() {
                let chunk = events.read(&view, 10 * VALUE_BYTES).unwrap();
                assert!(chunk.len() <= 10);
                all.extend(chunk);
            }
            assert!(
                (0..).zip(&all).all(|(sub, event)| event.revision == Revision::new(revision, sub))
            );
            assert!(all.iter().all(|event| event.prev_kv.is_some()));
            counts.insert(response.watch_id, all.len());
        }
        assert_eq!(counts, BTreeMap::from([(0, KEYS), (1, 1000)]));
    }
}

#[test]
fn unread_streams_hold_a_bounded_total_of_distinct_values() {
    let settings = WatchServerSettings { buffer_bytes_total: 4 << 20, ..Default::default() };
    let mut member = Member { watches: WatchDispatcher::new(1, settings, 7), ..Member::new() };
    let value = "v".repeat(1_000_000);
    let put_for_new_stream = |member: &mut Member, stream: u64| {
        member.open(stream, [watch(&stream.to_string(), "", 0)]);
        member.apply(Command::Put(put(&stream.to_string(), &value)));
        member.iterate(&mut Cost::default()).pop().unwrap().payload
    };
    let has_events = |payload: &WatchPayload| matches!(payload, WatchPayload::Events { .. });

    let unread: Vec<_> = (0..10).map(|stream| put_for_new_stream(&mut member, stream)).collect();
    assert!(unread[..4].iter().all(has_events));
    assert!(unread[4..].iter().all(|it| matches!(it, WatchPayload::LargeRevision { .. })));
    drop(unread);
    assert!(has_events(&put_for_new_stream(&mut member, 10)));
}
