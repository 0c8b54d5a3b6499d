//! Watch clients, and checks of the events that they receive.
//!
//! Each client multiplexes several watches on a stream to one member, and may read slowly. After
//! losing its stream, it reconnects to another member and resumes after the last reported revision.
//! The events between two reported revisions must match the keyspace checker's model exactly:
//! complete, in order, and without duplicates.

use super::keyspace_checker::KeyspaceChecker;
use super::model::is_within;
use super::server::EtcdEvent;
use super::{EtcdClientsAndServers, EtcdStack, EtcdWorld};
use crate::members::Members;
use crate::on_raft::Raft;
use crate::trace::Trace;
use bytes::Bytes;
use checker::{Invariant, RaftRules, SharedChecker};
use consensus::{Instant, Rng};
use etcd_member::WatchStreamRequest;
use keyspace::{
    CreateWatchRequest, KeyChange, Revision, StreamId, WatchEvent, WatchPayload, WatchResponse,
};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

#[derive(Debug)]
pub(super) struct WatchClient {
    /// Stream id, member, and member incarnation.
    pub(super) stream: Option<(StreamId, usize, u64)>,
    watches: Vec<Watch>,
    /// Received responses that have not been read yet.
    inbox: VecDeque<WatchResponse>,
    /// Maximum number of responses read at a time.
    batch_size: u64,
    /// Maximum interval between reads.
    read_interval_max: Duration,
    pub(super) require_leader: bool,
}

/// A watch, which is resumed across streams.
#[derive(Clone, Debug)]
struct Watch {
    request: CreateWatchRequest,
    /// The watch is confirmed on the current stream.
    created: bool,
    /// All events before this revision were received.
    next_revision: Option<i64>,
}

const WATCHES_MAX: u64 = 6;

impl WatchClient {
    pub(super) fn new(rng: &mut Rng) -> WatchClient {
        WatchClient {
            stream: None,
            watches: Vec::new(),
            inbox: VecDeque::new(),
            batch_size: [100, 3, 1][rng.below(3) as usize],
            read_interval_max: Duration::from_millis([20, 200, 3_000][rng.below(3) as usize]),
            require_leader: rng.one_in(1, 2),
        }
    }

    /// A counter that increases with each revision received.
    pub(super) fn progress(&self) -> i64 {
        self.watches.iter().filter_map(|watch| watch.next_revision).sum()
    }
}

/// Generates a random watch request.
fn request(rng: &mut Rng, id: i64, head: i64) -> CreateWatchRequest {
    let (key, range_end) = match rng.below(6) {
        0 => (super::kv_clients::key(rng), Bytes::new()),
        1 => (Bytes::from_static(b"t/2"), Bytes::from_static(b"t/5")),
        2 => (Bytes::from_static(b"l/"), Bytes::from_static(b"l0")),
        3 => (Bytes::from_static(b"r/00000"), Bytes::new()),
        4 => (Bytes::from_static(b"s"), Bytes::from_static(b"\0")),
        _ => (Bytes::new(), Bytes::from_static(b"\0")),
    };
    let start_revision = match rng.below(5) {
        0 | 1 => 0,
        2 => 1 + rng.below(head.unsigned_abs()) as i64,
        3 => (head - rng.below(50) as i64).max(1),
        _ => head + rng.below(30) as i64,
    };
    CreateWatchRequest {
        key,
        range_end,
        start_revision,
        watch_id: id,
        no_put: rng.one_in(1, 8),
        no_delete: rng.one_in(1, 8),
        prev_kv: rng.one_in(1, 2),
        fragment: rng.one_in(1, 4),
        progress_notify: rng.one_in(1, 2),
    }
}

impl Watch {
    fn matches(&self, change: &KeyChange) -> bool {
        let CreateWatchRequest { key, range_end, no_put, no_delete, .. } = &self.request;
        let first = if key.is_empty() { Bytes::from_static(b"\0") } else { key.clone() };
        let filtered = match change {
            KeyChange::Put(_) => *no_put,
            KeyChange::Delete { .. } => *no_delete,
        };
        is_within(change.key(), &first, range_end) && !filtered
    }

    /// The events that the watch must report for these revisions.
    fn expected_events<'c>(
        &'c self,
        keyspace_checker: &'c KeyspaceChecker,
        from: i64,
        upto: i64,
    ) -> impl Iterator<Item = &'c (Revision, KeyChange)> {
        let revisions = keyspace_checker
            .model
            .events
            .iter()
            .skip(from.max(0) as usize)
            .take((upto - from + 1).max(0) as usize);
        revisions.flatten().filter(|(_, change)| self.matches(change))
    }
}

pub(super) fn on_watch_client(world: &mut EtcdWorld, client: usize) {
    let read_interval_max = if world.clients.core.is_some() {
        Duration::from_millis(3)
    } else {
        world.clients.watch_clients[client].read_interval_max
    };
    let delay = world.clients.rng.between(Duration::from_millis(1), read_interval_max);
    world.clients.schedule(&mut world.time, delay, EtcdEvent::WatchClientActs(client));
    let connected = world.clients.watch_clients[client]
        .stream
        .is_some_and(|(_, member, incarnation)| world.is_running(member, incarnation));
    let eligible = world.clients.watch_clients[client]
        .stream
        .is_some_and(|(_, member, _)| world.clients.is_eligible(member));
    if !connected || !eligible || world.clients.core.is_none() && world.clients.rng.one_in(1, 60) {
        return reconnect_watch_client(world, client);
    }
    let batch_size = if world.clients.core.is_some() {
        100
    } else {
        world.clients.watch_clients[client].batch_size
    };
    for _ in 0..batch_size {
        let Some(response) = world.clients.watch_clients[client].inbox.pop_front() else { break };
        let Some((stream, member, _)) = world.clients.watch_clients[client].stream else { return };
        let weight = response.weight();
        world.clients.read_response(
            &world.checker,
            &mut world.trace,
            world.time.now(),
            client,
            response,
        );
        world.clients.servers[member]
            .housekeeping
            .on_stream(stream, WatchStreamRequest::Consumed(weight));
        world.clients.servers[member].consumed.push((stream, weight));
    }
    if world.clients.core.is_none() {
        world.clients.change_watches(&world.members, &mut world.trace, world.time.now(), client);
    }
    if let Some((_, member, incarnation)) = world.clients.watch_clients[client].stream
        && world.is_running(member, incarnation)
        && !world.members[member].paused
    {
        world.run_housekeeping(member);
    }
}

/// Closes the stream, and opens another one to a random member.
fn reconnect_watch_client(world: &mut EtcdWorld, client: usize) {
    if let Some((stream, member, incarnation)) = world.clients.watch_clients[client].stream.take()
        && world.is_running(member, incarnation)
    {
        let server = &mut world.clients.servers[member];
        server.streams.remove(&stream);
        server.housekeeping.on_stream(stream, WatchStreamRequest::Close);
    }
    let watch_client = &mut world.clients.watch_clients[client];
    watch_client.inbox.clear();
    watch_client.watches.iter_mut().for_each(|watch| watch.created = false);
    let Some(member) = world.clients.random_member(&world.members) else { return };
    world.update_server(member);
    if world.clients.watch_clients[client].require_leader && world.leader_wait_expired(member) {
        return;
    }
    let stream = StreamId(world.clients.next_id());
    let incarnation = world.members[member].incarnation;
    let server = &mut world.clients.servers[member];
    server.streams.insert(stream, (client, Instant::ZERO));
    server.housekeeping.on_stream(stream, WatchStreamRequest::Open);
    world.clients.watch_clients[client].stream = Some((stream, member, incarnation));
    if world.clients.watch_clients[client].watches.is_empty() {
        world.clients.add_watch(client);
    }
    (0..world.clients.watch_clients[client].watches.len()).for_each(|index| {
        world.clients.create_watch(&mut world.trace, world.time.now(), client, index)
    });
    world.run_housekeeping(member);
}

/// Compares the events that a watch received with the model.
fn find_event_error(
    watch: &Watch,
    keyspace_checker: &KeyspaceChecker,
    from: i64,
    upto: i64,
    events: &[Arc<WatchEvent>],
) -> Option<(Invariant, String)> {
    if upto > keyspace_checker.model.revisions.revision {
        return Some((
            Invariant::WatchesAreBookmarked,
            format!("revision {upto} is in the future"),
        ));
    }
    if let Some(early) = events.iter().find(|event| event.revision.main < from) {
        return Some((
            Invariant::WatchesAreUnique,
            format!("{:?} is a duplicate or precedes the start revision", early.revision),
        ));
    }
    if let Some(pair) = events.windows(2).find(|pair| pair[0].revision >= pair[1].revision) {
        return Some((
            Invariant::WatchesAreOrdered,
            format!("{:?} was delivered before {:?}", pair[0].revision, pair[1].revision),
        ));
    }
    if events.last().is_some_and(|last| last.revision.main > upto) {
        return Some((
            Invariant::WatchesAreOrdered,
            format!("an event is newer than the response revision {upto}"),
        ));
    }
    let mut received = events.iter().peekable();
    for (at, change) in watch.expected_events(keyspace_checker, from, upto) {
        match received.next() {
            Some(event) if event.revision == *at && event.change == *change => {
                if let Some(detail) = find_prev_kv_error(watch, keyspace_checker, event) {
                    return Some((Invariant::WatchesAreReliable, detail));
                }
            }
            other => {
                let split = events.iter().any(|event| event.revision.main == at.main);
                let invariant =
                    if split { Invariant::WatchesAreAtomic } else { Invariant::WatchesAreReliable };
                return Some((invariant, format!("expected {change:?} at {at}, got {other:?}")));
            }
        }
    }
    received
        .next()
        .map(|extra| (Invariant::WatchesAreReliable, format!("unexpected event {extra:?}")))
}

/// Checks the previous key-value pair of an event. It may be missing if it was compacted.
fn find_prev_kv_error(
    watch: &Watch,
    keyspace_checker: &KeyspaceChecker,
    event: &WatchEvent,
) -> Option<String> {
    if !watch.request.prev_kv {
        return None;
    }
    let before = keyspace_checker.model.before(event.change.key(), event.revision.main);
    let may_be_compacted = event.revision.main - 1 < keyspace_checker.model.revisions.compacted;
    let valid = event.prev_kv.as_ref() == before || event.prev_kv.is_none() && may_be_compacted;
    (!valid).then(|| {
        format!(
            "incorrect prev_kv at {:?}: expected {before:?}, got {:?}",
            event.revision, event.prev_kv
        )
    })
}

impl EtcdClientsAndServers {
    fn is_eligible(&self, member: usize) -> bool {
        self.core.as_ref().is_none_or(|core| core.contains(&member))
    }

    fn add_watch(&mut self, client: usize) {
        let head = self.keyspace_checker.borrow().model.revisions.revision;
        let id = self.next_id() as i64;
        let request = request(&mut self.rng, id, head);
        self.watch_clients[client].watches.push(Watch {
            request,
            created: false,
            next_revision: None,
        });
    }

    fn create_watch(&mut self, trace: &mut Trace, now: Instant, client: usize, index: usize) {
        let Some((stream, member, _)) = self.watch_clients[client].stream else { return };
        let Watch { request, next_revision, .. } = &self.watch_clients[client].watches[index];
        let start_revision = next_revision.unwrap_or(request.start_revision);
        let request = CreateWatchRequest { start_revision, ..request.clone() };
        trace.record(now, stream.0 << 8 | 19, || {
            format!(
                "m{} receives request from watch client {client}: watch {:?} from revision \
                 {start_revision}",
                member + 1,
                request.key
            )
        });
        let server = &mut self.servers[member];
        server.housekeeping.on_stream(stream, WatchStreamRequest::Create(request));
        server.synced = None;
    }

    /// Randomly requests progress, cancels a watch, or adds one.
    fn change_watches(
        &mut self,
        members: &Members<Raft<EtcdStack>>,
        trace: &mut Trace,
        now: Instant,
        client: usize,
    ) {
        let Some((stream, member, _)) = self.watch_clients[client].stream else { return };
        if members[member].paused {
            return;
        }
        match self.rng.below(100) {
            0..8 => {
                self.servers[member].housekeeping.on_stream(stream, WatchStreamRequest::Progress);
            }
            8..10 => {
                let count = self.watch_clients[client].watches.len() as u64;
                if count > 1 {
                    let index = self.rng.below(count) as usize;
                    let watch = self.watch_clients[client].watches.swap_remove(index);
                    let request = WatchStreamRequest::Cancel(watch.request.watch_id);
                    self.servers[member].housekeeping.on_stream(stream, request);
                }
            }
            10..16 if (self.watch_clients[client].watches.len() as u64) < WATCHES_MAX => {
                self.add_watch(client);
                self.create_watch(trace, now, client, self.watch_clients[client].watches.len() - 1);
            }
            _ => {}
        }
    }

    pub(super) fn on_response(&mut self, client: usize, stream: StreamId, response: WatchResponse) {
        let watch_client = &mut self.watch_clients[client];
        if watch_client.stream.is_some_and(|(current, ..)| current == stream) {
            watch_client.inbox.push_back(response);
        }
    }

    fn read_response(
        &mut self,
        checker: &SharedChecker<RaftRules>,
        trace: &mut Trace,
        now: Instant,
        client: usize,
        response: WatchResponse,
    ) {
        let WatchResponse { watch_id, revision, payload } = response;
        if let (-1, WatchPayload::Progress) = (watch_id, &payload) {
            let count = self.watch_clients[client].watches.len();
            return (0..count).for_each(|index| self.on_progress(checker, client, index, revision));
        }
        let watches = &mut self.watch_clients[client].watches;
        // A watch that was just cancelled may still get events.
        let Some(index) = watches.iter().position(|watch| watch.request.watch_id == watch_id)
        else {
            return;
        };
        match payload {
            WatchPayload::Created => {
                let watch = &mut watches[index];
                watch.created = true;
                if watch.next_revision.is_none() {
                    let start = watch.request.start_revision;
                    watch.next_revision = Some(if start == 0 { revision + 1 } else { start });
                }
            }
            WatchPayload::Rejected(reason) => {
                let payload = format!("watch of client {client} was rejected: {}", reason.reason());
                checker.violate(Invariant::WatchesAreReliable, payload);
            }
            WatchPayload::Canceled => {}
            WatchPayload::Compacted { compact_revision } => {
                self.on_compaction(checker, trace, now, client, index, compact_revision)
            }
            WatchPayload::Events { events, .. } => {
                self.on_events(checker, client, index, revision, &events)
            }
            WatchPayload::LargeRevision { .. } => unreachable!("revisions have no size limit"),
            WatchPayload::Progress => self.on_progress(checker, client, index, revision),
        }
    }

    /// Checks that `events` are exactly the watch's outstanding events up to `revision`.
    fn on_events(
        &mut self,
        checker: &SharedChecker<RaftRules>,
        client: usize,
        index: usize,
        revision: i64,
        events: &[Arc<WatchEvent>],
    ) {
        let watch = &mut self.watch_clients[client].watches[index];
        let mut keyspace_checker = self.keyspace_checker.borrow_mut();
        keyspace_checker.count("watch responses");
        let from = watch.next_revision.unwrap_or(0);
        let violation = find_event_error(watch, &keyspace_checker, from, revision, events);
        watch.next_revision = Some(from.max(revision + 1));
        drop(keyspace_checker);
        if let Some((invariant, detail)) = violation {
            checker.violate(
                invariant,
                format!(
                    "watch client {client} got an incorrect response for revisions {from} to \
                     {revision}: {detail}"
                ),
            );
        }
    }

    fn on_progress(
        &mut self,
        checker: &SharedChecker<RaftRules>,
        client: usize,
        index: usize,
        revision: i64,
    ) {
        let watch = &mut self.watch_clients[client].watches[index];
        let (true, Some(from)) = (watch.created, watch.next_revision) else { return };
        let mut keyspace_checker = self.keyspace_checker.borrow_mut();
        keyspace_checker.count("watch bookmarks");
        let missing = watch.expected_events(&keyspace_checker, from, revision).next().cloned();
        let future = revision > keyspace_checker.model.revisions.revision;
        watch.next_revision = Some(from.max(revision + 1));
        drop(keyspace_checker);
        if missing.is_some() || future {
            let detail = format!(
                "watch client {client} got a progress notification at {revision} before receiving \
                 {missing:?}"
            );
            checker.violate(Invariant::WatchesAreBookmarked, detail);
        }
    }

    /// Handles a compacted watch, and resumes it at the oldest remaining revision.
    fn on_compaction(
        &mut self,
        checker: &SharedChecker<RaftRules>,
        trace: &mut Trace,
        now: Instant,
        client: usize,
        index: usize,
        compact_revision: i64,
    ) {
        let watch = &mut self.watch_clients[client].watches[index];
        let next_revision = watch.next_revision.unwrap_or(0);
        watch.next_revision = Some(next_revision.max(compact_revision));
        // Progress notifications for the whole stream do not include this watch until it is created
        // again.
        watch.created = false;
        let mut keyspace_checker = self.keyspace_checker.borrow_mut();
        keyspace_checker.count("watches compacted");
        let compacted = keyspace_checker.model.revisions.compacted;
        drop(keyspace_checker);
        if next_revision >= compact_revision || compacted < compact_revision {
            let detail = format!(
                "watch client {client} at revision {next_revision} was canceled with compact \
                 revision {compact_revision}; the last compaction is {compacted}"
            );
            return checker.violate(Invariant::WatchesReportCompaction, detail);
        }
        self.create_watch(trace, now, client, index);
    }

    /// Describes the first event that a client has yet to receive, if any.
    pub(super) fn missing_events(&self, client: usize) -> Option<String> {
        let keyspace_checker = self.keyspace_checker.borrow();
        let watch_client = &self.watch_clients[client];
        watch_client.watches.iter().find_map(|watch| {
            let Some(next_revision) = watch.next_revision else {
                return Some(format!(
                    "watch client {client} never got a response to its create request"
                ));
            };
            let missing = watch
                .expected_events(
                    &keyspace_checker,
                    next_revision,
                    keyspace_checker.model.revisions.revision,
                )
                .next()?;
            Some(format!(
                "watch client {client} never received {missing:?}, at or after revision \
                 {next_revision}"
            ))
        })
    }
}
