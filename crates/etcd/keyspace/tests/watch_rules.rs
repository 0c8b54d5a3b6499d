//! Watch semantics. Client-visible behavior follows etcd (server/etcdserver/api/v3rpc/watch.go,
//! server/mvcc). Flow control and scheduling are specific to Quorate.

use crate::counting_store::CountingStore;
use crate::kit::{Machine, delete, put, watch};
use consensus::{Instant, Position, StateMachine};
use core::time::Duration;
use keyspace::{
    Command, CreateWatchRequest, KeyChange, Keyspace, Op, StreamId, TxnRequest, WatchDispatcher,
    WatchPayload, WatchRejection, WatchResponse, WatchServerSettings,
};

const ONE: StreamId = StreamId(1);
const TWO: StreamId = StreamId(2);

/// A state machine with a watch dispatcher.
struct Member {
    machine: Machine,
    watches: WatchDispatcher,
    now: Instant,
}

impl Member {
    fn new(options: WatchServerSettings) -> Member {
        let mut watches = WatchDispatcher::new(1, options, 7);
        watches.open(Instant::ZERO, ONE);
        watches.open(Instant::ZERO, TWO);
        Member { machine: Machine::default(), watches, now: Instant::ZERO }
    }

    fn put(&mut self, key: &str, value: &str) {
        self.machine.put(put(key, value)).unwrap();
    }

    /// Runs one loop iteration and returns the responses with their streams.
    fn poll(&mut self) -> Vec<(StreamId, WatchResponse)> {
        self.watches.advance(self.now, &self.machine.keyspace);
        while self.watches.deadline() == Instant::ZERO {
            assert_eq!(
                self.watches.replay(&self.machine.keyspace),
                None,
                "everything is in memory"
            );
        }
        self.watches.check_invariants();
        self.watches.responses().collect()
    }

    /// Like `poll`, but consumes all responses immediately and returns summaries of those for
    /// stream `ONE`.
    fn received(&mut self) -> Vec<String> {
        let received = self.poll();
        for (stream, response) in &received {
            self.watches.release(*stream, response.weight());
        }
        received
            .iter()
            .filter(|(stream, _)| *stream == ONE)
            .map(|(_, response)| summarize(response))
            .collect()
    }

    fn watch(&mut self, request: CreateWatchRequest) -> Vec<String> {
        self.watches.create(self.now, ONE, request);
        self.received()
    }
}

impl Default for Member {
    fn default() -> Member {
        Member::new(WatchServerSettings::default())
    }
}

/// Formats a response as `id@revision: payload`.
fn summarize(response: &WatchResponse) -> String {
    let payload = match &response.payload {
        WatchPayload::Created => "created".to_owned(),
        WatchPayload::Rejected(rejection) => rejection.reason().to_owned(),
        WatchPayload::Canceled => "canceled".to_owned(),
        WatchPayload::Compacted { compact_revision } => format!("compacted {compact_revision}"),
        WatchPayload::Progress => "progress".to_owned(),
        WatchPayload::LargeRevision { .. } => "large".to_owned(),
        WatchPayload::Events { events, prev_kv, .. } => {
            let event = |event: &keyspace::WatchEvent| {
                let key = str::from_utf8(event.change.key()).unwrap();
                let current = match &event.change {
                    KeyChange::Put(kv) => format!("{key}={}", str::from_utf8(&kv.value).unwrap()),
                    KeyChange::Delete { .. } => format!("-{key}"),
                };
                let previous = event.prev_kv.as_ref().filter(|_| *prev_kv);
                let previous = previous.map_or(String::new(), |kv| {
                    format!("(was {})", str::from_utf8(&kv.value).unwrap())
                });
                format!("{}{current}{previous}", event.revision.main)
            };
            events.iter().map(|it| event(it)).collect::<Vec<_>>().join(" ")
        }
    };
    format!("{}@{}: {payload}", response.watch_id, response.revision)
}

#[test]
fn assigned_ids_start_at_0_and_skip_client_ids() {
    let mut member = Member::default();
    assert_eq!(member.watch(watch("a", "", 0)), ["0@1: created"]);
    assert_eq!(
        member.watch(CreateWatchRequest { watch_id: 1, ..watch("a", "", 0) }),
        ["1@1: created"]
    );
    assert_eq!(
        member.watch(CreateWatchRequest { watch_id: -7, ..watch("a", "", 0) }),
        ["-7@1: created"]
    );
    assert_eq!(member.watch(watch("a", "", 0)), ["2@1: created"]);
    let duplicate = ["-1@1: mvcc: duplicate watch ID provided on the WatchStream"];
    assert_eq!(member.watch(CreateWatchRequest { watch_id: 2, ..watch("b", "", 0) }), duplicate);
    member.watches.cancel(ONE, 2);
    assert_eq!(member.received(), ["2@1: canceled"]);
    assert_eq!(
        member.watch(CreateWatchRequest { watch_id: 2, ..watch("b", "", 0) }),
        ["2@1: created"]
    );
    assert_eq!(member.watch(watch("a", "", 0)), ["3@1: created"], "assigned ids are not reused");
}

#[test]
fn empty_range_is_rejected_before_duplicate_id() {
    let mut member = Member::default();
    let empty = "-1@1: mvcc: watcher range is empty";
    assert_eq!(member.watch(watch("b", "a", 0)), [empty]);
    assert_eq!(member.watch(watch("b", "b", 0)), [empty]);
    assert_eq!(
        member.watch(CreateWatchRequest { watch_id: 3, ..watch("b", "", 0) }),
        ["3@1: created"]
    );
    assert_eq!(member.watch(CreateWatchRequest { watch_id: 3, ..watch("b", "a", 0) }), [empty]);
    assert_eq!(WatchRejection::EmptyRange.reason(), "mvcc: watcher range is empty");
}

#[test]
fn empty_key_means_smallest_key() {
    let mut member = Member::default();
    member.watch(CreateWatchRequest { watch_id: 1, ..watch("", "", 0) });
    member.watch(CreateWatchRequest { watch_id: 2, ..watch("", "\0", 0) });
    member.watch(CreateWatchRequest { watch_id: 3, ..watch("", "b", 0) });
    member.put("a", "1");
    assert_eq!(member.received(), ["2@2: 2a=1", "3@2: 2a=1"]);
    member.put("\0", "2");
    assert_eq!(member.received(), ["1@3: 3\0=2", "2@3: 3\0=2", "3@3: 3\0=2"]);
    member.put("b", "3");
    assert_eq!(member.received(), ["2@4: 4b=3"]);
}

#[test]
fn start_revision_can_be_current_past_or_future() {
    let mut member = Member::default();
    member.put("a", "1");
    member.put("a", "2");
    member.received();
    assert_eq!(member.watch(watch("a", "", 0)), ["0@3: created"]);
    assert_eq!(member.watch(watch("a", "", 3)), ["1@3: created", "1@3: 3a=2"]);
    assert_eq!(member.watch(watch("a", "", 2)), ["2@3: created", "2@3: 2a=1 3a=2"]);
    assert_eq!(
        member.watch(watch("a", "", -1)),
        ["-1@3: etcdserver: mvcc: required revision has been compacted"],
        "matches etcd since 3.5.24"
    );
    assert_eq!(member.watch(watch("a", "", 5)), ["3@3: created"]);
    member.put("a", "3");
    assert_eq!(member.received(), ["0@4: 4a=3", "1@4: 4a=3", "2@4: 4a=3"]);
    member.put("a", "4");
    assert_eq!(member.received(), ["0@5: 5a=4", "1@5: 5a=4", "2@5: 5a=4", "3@5: 5a=4"]);
}

#[test]
fn compacted_watch_is_created_then_canceled() {
    let mut member = Member::default();
    for value in ["1", "2", "3"] {
        member.put("a", value);
    }
    member.machine.compact(3).unwrap();
    member.received();
    assert_eq!(member.watch(watch("a", "", 2)), ["0@4: created", "0@0: compacted 3"]);
    assert_eq!(
        member.watch(watch("a", "", 3)),
        ["1@4: created", "1@4: 3a=2 4a=3"],
        "a watch can start at the compact revision"
    );
    member.watches.cancel(ONE, 0);
    assert_eq!(member.received(), Vec::<String>::new(), "the watcher is already removed");
}

#[test]
fn synced_watcher_survives_compaction_in_same_iteration() {
    let mut member = Member::default();
    member.watch(watch("a", "", 0));
    for value in ["1", "2", "3"] {
        member.put("a", value);
    }
    member.machine.compact(4).unwrap();
    assert_eq!(
        member.received(),
        ["0@2: 2a=1", "0@3: 3a=2", "0@4: 4a=3"],
        "clients expect one response per revision"
    );
}

#[test]
fn filtered_events_produce_no_response() {
    let mut member = Member::default();
    member.watch(CreateWatchRequest { watch_id: 1, no_put: true, ..watch("a", "", 0) });
    member.watch(CreateWatchRequest { watch_id: 2, no_delete: true, ..watch("a", "", 0) });
    member.put("a", "1");
    assert_eq!(member.received(), ["2@2: 2a=1"]);
    member.machine.delete(delete("a", ""));
    assert_eq!(member.received(), ["1@3: 3-a"]);
}

#[test]
fn prev_kv_is_sent_only_on_request() {
    let mut member = Member::default();
    member.watch(CreateWatchRequest { watch_id: 1, prev_kv: true, ..watch("a", "", 0) });
    member.watch(CreateWatchRequest { watch_id: 2, ..watch("a", "", 0) });
    member.put("a", "1");
    member.put("a", "2");
    member.machine.delete(delete("a", ""));
    let expected =
        ["1@2: 2a=1", "2@2: 2a=1", "1@3: 3a=2(was 1)", "2@3: 3a=2", "1@4: 4-a(was 2)", "2@4: 4-a"];
    assert_eq!(member.received(), expected);
    member.machine.compact(3).unwrap();
    member.received();
    let from = |start| CreateWatchRequest { prev_kv: true, ..watch("a", "", start) };
    assert_eq!(
        member.watch(from(3)),
        ["0@4: created", "0@4: 3a=2 4-a(was 2)"],
        "the version before revision 3 is compacted"
    );
}

#[test]
fn idle_watcher_gets_progress_once_per_interval() {
    let interval = Duration::from_secs(600);
    let mut member = Member::default();
    member.watch(CreateWatchRequest { watch_id: 1, progress_notify: true, ..watch("a", "", 0) });
    member.watch(CreateWatchRequest { watch_id: 2, ..watch("a", "", 0) });
    let due = member.watches.deadline();
    assert!(
        due >= Instant::ZERO + interval && due < Instant::ZERO + interval + interval / 10,
        "expected up to 10% jitter: {due}"
    );
    let period = Duration::from_nanos(due.as_nanos());

    member.now = due - Duration::from_nanos(1);
    assert_eq!(member.received(), Vec::<String>::new());
    member.put("b", "1");
    member.now = due;
    assert_eq!(member.received(), ["1@2: progress"]);
    assert_eq!(member.watches.deadline(), due + period);
    member.put("a", "2");
    assert_eq!(member.received().len(), 2);
    member.now = due + period;
    assert_eq!(
        member.received(),
        Vec::<String>::new(),
        "the watcher received an event in this interval"
    );
    member.now = due + period + period;
    assert_eq!(member.received(), ["1@3: progress"]);
    member.watches.cancel(ONE, 1);
    assert_eq!(member.watches.deadline(), Instant::NEVER);
}

#[test]
fn progress_response_requires_all_watchers_synced() {
    let mut member = Member::new(WatchServerSettings {
        buffer_bytes_max: 300,
        buffer_bytes_min: 300,
        ..WatchServerSettings::default()
    });
    member.watches.request_progress(ONE);
    assert_eq!(member.received(), Vec::<String>::new(), "the stream has no watchers");
    member.watch(watch("a", "", 0));
    member.put("c", "1");
    member.received();
    member.watches.request_progress(ONE);
    assert_eq!(member.received(), ["-1@2: progress"]);
    // After a progress notification, a watcher with a future start revision would resume too early.
    member.watch(CreateWatchRequest { watch_id: 7, progress_notify: true, ..watch("b", "", 3) });
    member.watches.request_progress(ONE);
    assert_eq!(member.received(), Vec::<String>::new());
    member.now = member.watches.deadline();
    assert_eq!(member.received(), Vec::<String>::new());
    member.put("c", "1");
    member.received();
    member.watches.request_progress(ONE);
    assert_eq!(member.received(), ["-1@3: progress"]);

    // The client stops reading, so one watcher falls behind.
    let mut unconsumed = 0;
    for _ in 0..5 {
        member.put("a", "1");
        unconsumed += member.poll().iter().map(|(_, response)| response.weight()).sum::<usize>();
    }
    assert_eq!(member.watches.unsynced(), 1);
    member.watches.request_progress(ONE);
    assert_eq!(member.poll(), []);
    member.watches.release(ONE, unconsumed);
    assert_eq!(member.received().len(), 1, "the watcher catches up");
    member.watches.request_progress(ONE);
    assert_eq!(member.received(), ["-1@8: progress"]);
}

#[test]
fn blocked_stream_stops_buffering_and_catches_up_later() {
    let mut member = Member::new(WatchServerSettings {
        buffer_bytes_max: 1000,
        buffer_bytes_min: 1000,
        ..WatchServerSettings::default()
    });
    member.watch(watch("a", "", 0));
    let value = "x".repeat(400);
    let mut buffered = 0;
    for _ in 0..20 {
        member.put("a", &value);
        buffered += member.poll().iter().map(|(_, response)| response.weight()).sum::<usize>();
    }
    assert!(
        (1000..1600).contains(&buffered),
        "expected the window plus at most one response: {buffered}"
    );
    assert_eq!((member.watches.unsynced(), member.watches.deadline()), (1, Instant::NEVER));
    // The client resumes reading. A page, like a single response, may overshoot the window.
    member.watches.release(ONE, buffered);
    let received = member.received();
    assert_eq!(received.len(), 1);
    assert!(
        received[0].starts_with("0@21: 4a=xxx"),
        "expected to resume at revision 4: {}",
        &received[0][..20]
    );
    assert_eq!(member.watches.unsynced(), 0);
}

#[test]
fn replay_shares_pages_and_favors_the_rearmost_after_own_turns() {
    let mut member =
        Member::new(WatchServerSettings { page_bytes: 1, ..WatchServerSettings::default() });
    for number in 0..12 {
        member.put("a", &number.to_string());
    }
    member.received();
    // Three watchers on one stream start at revision 2, and one on another stream at 8. A page
    // holds one revision, and an iteration replays four pages.
    for _ in 0..3 {
        member.watches.create(Instant::ZERO, ONE, watch("a", "", 2));
    }
    member.watches.create(Instant::ZERO, TWO, watch("a", "", 8));
    member.watches.responses().for_each(drop);
    assert_eq!(member.watches.replay(&member.machine.keyspace), None);
    let received: Vec<_> = member
        .watches
        .responses()
        .map(|(stream, response)| format!("{} {}", stream.0, summarize(&response)))
        .collect();
    let expected = [
        "1 0@2: 2a=0",
        "1 1@2: 2a=0",
        "1 2@2: 2a=0",
        "2 0@8: 8a=6",
        "1 0@3: 3a=1",
        "1 1@3: 3a=1",
        "1 2@3: 3a=1",
        "1 0@4: 4a=2",
        "1 1@4: 4a=2",
        "1 2@4: 4a=2",
    ];
    assert_eq!(received, expected);
    assert_eq!(member.watches.deadline(), Instant::ZERO, "replay is unfinished");
}

#[test]
fn long_replay_is_split_into_bounded_responses() {
    let mut member = Member::default();
    let value = "x".repeat(50_000);
    for _ in 0..20 {
        member.put("a", &value);
    }
    member.received();
    let received = member.watch(watch("a", "", 1));
    let revisions: Vec<_> =
        received.iter().map(|received| received.split(':').next().unwrap()).collect();
    assert_eq!(
        revisions,
        ["0@21", "0@7", "0@13", "0@19", "0@21"],
        "each header carries the last revision covered"
    );
}

#[test]
fn prev_kv_reads_are_bounded_by_window() {
    let mut keyspace: Keyspace<CountingStore> = Keyspace::default();
    let mut apply = |command| {
        let position = Position::new(1, keyspace.applied().index + 1);
        keyspace.apply(position, command, &mut Vec::new()).unwrap();
    };
    let value = "x".repeat(300_000);
    (0..40).for_each(|number| apply(Command::Put(put(&format!("{number}"), &value))));
    (0..40).for_each(|number| apply(Command::DeleteRange(delete(&format!("{number}"), ""))));
    let mut watches = WatchDispatcher::new(keyspace.revision(), WatchServerSettings::default(), 7);
    watches.open(Instant::ZERO, ONE);
    watches.create(Instant::ZERO, ONE, CreateWatchRequest { prev_kv: true, ..watch("", "\0", 42) });
    keyspace.values().take_gets();
    while watches.deadline() == Instant::ZERO {
        assert_eq!(watches.replay(&keyspace), None);
    }
    let mut revisions = Vec::new();
    loop {
        let gets = keyspace.values().take_gets();
        assert!(gets < 12, "{gets} values read in one batch");
        let mut consumed = 0;
        for (_, response) in watches.responses() {
            consumed += response.weight();
            if let WatchPayload::Events { events, .. } = &response.payload {
                assert!(events.iter().all(|event| event.prev_kv.is_some()));
                revisions.extend(events.iter().map(|event| event.revision.main));
            }
        }
        if consumed == 0 {
            break;
        }
        watches.release(ONE, consumed);
        assert_eq!(watches.replay(&keyspace), None);
    }
    assert_eq!(revisions, (42..=81).collect::<Vec<_>>());
}

#[test]
fn streams_share_total_buffer_limit() {
    let options = WatchServerSettings {
        buffer_bytes_max: 1000,
        buffer_bytes_min: 100,
        buffer_bytes_total: 4000,
        ..WatchServerSettings::default()
    };
    let mut member = Member::new(options);
    let value = "x".repeat(200);
    let streams: Vec<_> = (10..30).map(StreamId).collect();
    for &stream in &streams {
        member.watches.open(Instant::ZERO, stream);
        member.watches.create(Instant::ZERO, stream, watch("a", "", 0));
    }
    let mut buffered = member.poll().iter().map(|(_, response)| response.weight()).sum::<usize>();
    for _ in 0..20 {
        member.put("a", &value);
        buffered += member.poll().iter().map(|(_, response)| response.weight()).sum::<usize>();
    }
    assert!(
        buffered < 4000 + 20 * 400,
        "exceeds one share plus one response per stream: {buffered}"
    );
    assert_eq!(member.watches.unsynced(), 20);
}

#[test]
fn full_stream_takes_one_revision_for_all_its_watchers_and_no_more() {
    let mut member = Member::default();
    for _ in 0..10_000 {
        member.watches.create(Instant::ZERO, ONE, watch("a", "b", 0));
    }
    member.received();
    let value = "x".repeat(1000);
    for _ in 0..3 {
        member.put("aa", &value);
    }
    let mut received = 0;
    let mut rounds = 0;
    loop {
        let round = member.poll();
        if round.is_empty() {
            break;
        }
        let buffered: usize = round.iter().map(|(_, response)| response.weight()).sum();
        if rounds == 0 {
            assert!(round.len() == 10_000 && round.iter().all(|(_, it)| it.revision == 2));
        } else {
            assert!(buffered < 2 << 20, "exceeds the stream's window and a page: {buffered}");
        }
        for (_, response) in &round {
            let WatchPayload::Events { events, .. } = &response.payload else {
                panic!("{response:?}")
            };
            received += events.len();
        }
        member.watches.release(ONE, buffered);
        rounds += 1;
    }
    assert_eq!((received, member.watches.unsynced()), (30_000, 0));
    assert!(rounds > 10, "{rounds}");
}

#[test]
fn revision_is_never_split_across_responses() {
    let window = 1 << 30;
    let mut member = Member::new(WatchServerSettings {
        buffer_bytes_max: window,
        buffer_bytes_min: window,
        ..WatchServerSettings::default()
    });
    let watch_all = |member: &mut Member, stream, start| {
        for _ in 0..300 {
            member.watches.create(Instant::ZERO, stream, watch("", "\0", start));
        }
        member.watches.responses().for_each(drop);
    };
    let verify = |received: Vec<(StreamId, WatchResponse)>| {
        let mut lengths = vec![Vec::new(); 300];
        for (_, response) in received {
            let WatchPayload::Events { events, .. } = &response.payload else {
                panic!("{response:?}")
            };
            lengths[response.watch_id as usize].push(events.len());
        }
        assert!(lengths.iter().all(|lengths| lengths == &[128, 1]), "{:?}", lengths[0]);
    };
    watch_all(&mut member, ONE, 0);
    let value = "x".repeat(4000);
    let success = (0..128).map(|number| Op::Put(put(&format!("{number:03}"), &value))).collect();
    member.machine.txn(TxnRequest { compare: vec![], success, failure: vec![] }).unwrap();
    member.put("after", "1");
    verify(member.poll());
    // Repeat with watchers that replay history.
    watch_all(&mut member, TWO, 2);
    verify(member.poll());
}
