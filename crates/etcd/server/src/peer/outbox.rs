//! The send queue for a stream that a peer dialed.
//!
//! A leader announces a commit with an empty append, and the follower responds by repeating its
//! last acknowledgement. Neither always justifies a write and a wake-up. Raft tolerates lost and
//! delayed messages (§5.1), so the queue drops an empty append that is immediately followed by
//! another append. A repeated acknowledgement is held until the next message, at the latest the
//! next heartbeat response.
//!
//! Nothing repeats a forwarded write, so it is not sent on a stream that the peer [may have
//! abandoned](StreamSilence). That stream is ended instead, and the write waits until the peer has
//! dialed again.

use super::outgoing::OutgoingMessage;
use bytes::Bytes;
use consensus::Instant;
use etcd_member::{STREAM_IDLE_TIMEOUT, StreamSilence};
use raft::{Body, Message};
use runtime::clock::Clock;
use std::collections::VecDeque;
use std::mem::take;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

/// Maximum number of queued messages, as in etcd.
const MESSAGES_MAX: usize = 4096;
/// Soft limit on queued bytes, above Raft's in-flight limit per follower and above all writes that
/// a follower admits. Below it, a message of any size is accepted: one rejected for its size would
/// be retried forever and block replication.
const BYTES_MAX: usize = 96 << 20;

/// The queue of one stream. Only one connection drains it at a time: a newer one takes over from
/// the older.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    state: Mutex<State>,
    clock: Clock,
}

#[derive(Debug, Default)]
struct State {
    /// Sequence number of the current connection, or 0 before the first.
    generation: u64,
    /// Present while a connection is attached.
    silence: Option<StreamSilence>,
    /// Set when the connection must end. Until this time, forwarded writes wait for the next one.
    redial_deadline: Option<Instant>,
    /// Forwarded writes for the next connection. They count towards the limits.
    held: VecDeque<OutgoingMessage>,
    queue: VecDeque<OutgoingMessage>,
    bytes: usize,
    waker: Option<Waker>,
    /// Term and index of the last [`Body::Appended`] for this connection.
    acknowledged: Option<(u64, u64)>,
}

/// The result of queueing a message.
#[derive(Debug)]
pub(crate) enum PushResult {
    Queued,
    /// No connection is attached. The caller may use another channel.
    Detached(OutgoingMessage),
    /// The queue is full and the message was dropped.
    Full,
}

/// A handle that drains the queue until a newer connection attaches.
#[derive(Debug)]
pub(crate) struct QueueReader {
    outbox: Arc<Outbox>,
    generation: u64,
}

impl Outbox {
    /// Attaches a new connection and discards the messages queued for the previous one, except
    /// forwarded writes.
    pub(crate) fn attach(self: &Arc<Outbox>) -> QueueReader {
        let mut state = self.state();
        state.generation += 1;
        state.discard_queue();
        state.queue = take(&mut state.held);
        state.silence = Some(StreamSilence::new(self.clock.now()));
        state.redial_deadline = None;
        if let Some(waker) = state.waker.take() {
            waker.wake();
        }
        QueueReader { outbox: self.clone(), generation: state.generation }
    }

    pub(crate) fn push(&self, outgoing: impl Into<OutgoingMessage>) -> PushResult {
        self.push_at(|| self.clock.now(), outgoing.into())
    }

    fn push_at(&self, now: impl FnOnce() -> Instant, outgoing: OutgoingMessage) -> PushResult {
        let mut state = self.state();
        let is_held = outgoing.has_calls() && state.await_redial_if_suspect(now());
        if state.silence.is_none() && !is_held {
            return PushResult::Detached(outgoing);
        }
        if state.queue.len() + state.held.len() >= MESSAGES_MAX || state.bytes >= BYTES_MAX {
            return PushResult::Full;
        }
        if is_held {
            state.bytes += estimated_size(&outgoing.message);
            state.held.push_back(outgoing);
            return PushResult::Queued;
        }

        let message = &outgoing.message;
        if state.queue.back().is_some_and(|last| supersedes(message, &last.message)) {
            state.bytes -= state.queue.pop_back().map_or(0, |last| estimated_size(&last.message));
        }
        let is_repeated = match message.body {
            // Never delay `upto: 0`: it is itself a heartbeat response, which informs a deposed
            // leader of the current term.
            Body::Appended { upto: upto @ 1.. } => {
                state.acknowledged.replace((message.term, upto)) == Some((message.term, upto))
            }
            _ => false,
        };
        state.bytes += estimated_size(message);
        state.queue.push_back(outgoing);
        if !is_repeated && let Some(waker) = state.waker.take() {
            waker.wake();
        }
        PushResult::Queued
    }

    /// Called when a stream from the peer reopens. A leader then probes and waits for the response,
    /// so the next acknowledgement must not be delayed even if it is a repeat.
    pub(crate) fn expect_probe(&self) {
        let mut state = self.state();
        state.acknowledged = None;
        if let Some(waker) = state.waker.take() {
            waker.wake();
        }
    }

    /// Records that data has arrived on the peer's stream of the same type.
    pub(crate) fn on_received(&self) {
        if let Some(silence) = &mut self.state().silence {
            silence.on_received(self.clock.now());
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("lock poisoned")
    }
}

impl State {
    /// Ends a connection that the peer may have abandoned. Returns whether a forwarded write must
    /// wait for the next one.
    fn await_redial_if_suspect(&mut self, now: Instant) -> bool {
        if self.silence.is_some_and(|silence| silence.may_be_abandoned(now)) {
            self.redial_deadline = Some(now + STREAM_IDLE_TIMEOUT);
            if let Some(waker) = self.waker.take() {
                waker.wake();
            }
        }
        self.redial_deadline.is_some_and(|deadline| now < deadline)
    }

    /// Keeps only the forwarded writes, for the next connection.
    fn discard_queue(&mut self) {
        self.held = take(&mut self.queue)
            .into_iter()
            .filter(OutgoingMessage::has_calls)
            .chain(take(&mut self.held))
            .collect();
        self.bytes = self.held.iter().map(|outgoing| estimated_size(&outgoing.message)).sum();
        self.acknowledged = None;
    }
}

impl QueueReader {
    /// Polls for the next message. Returns `None` once another connection has attached, or is
    /// awaited.
    pub(crate) fn poll_next(&self, cx: &mut Context<'_>) -> Poll<Option<Message>> {
        let mut state = self.outbox.state();
        if state.generation != self.generation {
            return Poll::Ready(None);
        }
        while let Some(outgoing) = state.queue.pop_front() {
            state.bytes -= estimated_size(&outgoing.message);
            if let Some(message) = outgoing.without_abandoned() {
                return Poll::Ready(Some(message));
            }
        }
        if state.redial_deadline.is_some() {
            return Poll::Ready(None);
        }
        state.waker = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for QueueReader {
    fn drop(&mut self) {
        let mut state = self.outbox.state();
        if state.generation == self.generation {
            state.discard_queue();
            state.silence = None;
            state.waker = None;
        }
    }
}

/// Returns whether `older` is an empty append that `newer` makes redundant.
fn supersedes(newer: &Message, older: &Message) -> bool {
    match (&newer.body, &older.body) {
        (
            Body::Append { previous, commit, .. },
            Body::Append { previous: old_previous, commit: old_commit, entries },
        ) => {
            entries.is_empty()
                && newer.term == older.term
                && previous == old_previous
                && commit >= old_commit
        }
        _ => false,
    }
}

/// Returns the approximate size of a message in bytes.
pub(crate) fn estimated_size(message: &Message) -> usize {
    64 + match &message.body {
        Body::Append { entries, .. } => entries.iter().map(|entry| 32 + entry.data.len()).sum(),
        Body::Propose { proposals } => proposals.iter().map(|(_, data)| 32 + data.len()).sum(),
        Body::Heartbeat { context, .. }
        | Body::HeartbeatAck { context }
        | Body::ReadIndex { context }
        | Body::ReadIndexReady { context, .. } => Bytes::len(context),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::outgoing::ForwardedCalls;
    use consensus::{Entry, EntryKind, Position};
    use replica::CallGuard;
    use std::task::Waker;

    fn message(term: u64) -> Message {
        Message { term, body: Body::TimeoutNow }
    }

    fn next(reader: &QueueReader) -> Poll<Option<u64>> {
        let mut cx = Context::from_waker(Waker::noop());
        reader.poll_next(&mut cx).map(|message| message.map(|message| message.term))
    }

    #[test]
    fn new_connection_takes_over_and_clears_queue() {
        let outbox = Arc::new(Outbox::default());
        assert!(matches!(outbox.push(message(1)), PushResult::Detached(_)));
        let older = outbox.attach();
        assert!(matches!(outbox.push(message(2)), PushResult::Queued));
        let newer = outbox.attach();
        assert_eq!(next(&older), Poll::Ready(None));
        assert_eq!(next(&newer), Poll::Pending);
        drop(older);
        assert!(matches!(outbox.push(message(3)), PushResult::Queued));
        assert_eq!(next(&newer), Poll::Ready(Some(3)));
        drop(newer);
        assert!(matches!(outbox.push(message(4)), PushResult::Detached(_)));
    }

    #[test]
    fn empty_append_is_dropped_only_if_superseded() {
        let append = |term, after, count, commit| {
            let entry = |index| Entry {
                position: Position::new(1, index),
                kind: EntryKind::Command,
                data: Bytes::new(),
            };
            let entries = (after + 1..=after + count).map(entry).collect();
            Message {
                term,
                body: Body::Append { previous: Position::new(1, after), entries, commit },
            }
        };
        for (older, newer, dropped) in [
            (append(1, 5, 0, 5), append(1, 5, 2, 5), 1),
            (append(1, 5, 0, 4), append(1, 5, 0, 5), 1),
            (append(1, 5, 1, 5), append(1, 5, 0, 5), 0),
            (append(1, 5, 0, 5), append(1, 3, 1, 5), 0),
            (append(1, 5, 0, 5), append(1, 5, 1, 4), 0),
            (append(1, 5, 0, 5), append(2, 5, 1, 5), 0),
        ] {
            let outbox = Arc::new(Outbox::default());
            let _reader = outbox.attach();
            outbox.push(older.clone());
            outbox.push(newer.clone());
            let state = outbox.state();
            let queue: Vec<_> =
                state.queue.iter().map(|outgoing| outgoing.message.clone()).collect();
            assert_eq!(queue, &[older, newer][dropped..]);
            assert_eq!(state.bytes, queue.iter().map(estimated_size).sum::<usize>());
        }
    }

    #[test]
    fn repeated_ack_is_sent_with_next_message() {
        let outbox = Arc::new(Outbox::default());
        // Returns the number of messages written by a connection that runs only when woken.
        let written = |reader: &QueueReader, term, body| {
            outbox.push(Message { term, body });
            let is_woken = outbox.state().waker.is_none();
            (0..).take_while(|_| is_woken && next(reader).is_ready()).count()
        };
        let first = outbox.attach();
        assert_eq!(written(&first, 1, Body::Appended { upto: 5 }), 1);
        assert_eq!(written(&first, 1, Body::Appended { upto: 5 }), 0);
        assert_eq!(written(&first, 1, Body::HeartbeatAck { context: Bytes::new() }), 2);
        assert_eq!(written(&first, 1, Body::Appended { upto: 6 }), 1);
        assert_eq!(
            written(&first, 2, Body::Appended { upto: 6 }),
            1,
            "not a repeat for a new leader"
        );
        let second = outbox.attach();
        assert_eq!(next(&second), Poll::Pending);
        assert_eq!(
            written(&second, 2, Body::Appended { upto: 6 }),
            1,
            "the previous ack may have been lost with the connection"
        );
        outbox.expect_probe();
        assert_eq!(next(&second), Poll::Pending);
        assert_eq!(
            written(&second, 2, Body::Appended { upto: 6 }),
            1,
            "a probe response must not be delayed"
        );
        for _ in 0..2 {
            assert_eq!(
                written(&second, 3, Body::Appended { upto: 0 }),
                1,
                "a response to a deposed leader must not be delayed"
            );
        }
    }

    #[test]
    fn queued_write_is_dropped_when_its_call_ends() {
        let [first, second, awaited] =
            ["a", "b", "c"].map(|write| (Bytes::from(write), CallGuard::begin()));
        let propose = |writes: &[&Bytes]| {
            let proposals =
                writes.iter().map(|&write| (EntryKind::Command, write.clone())).collect();
            Message { term: 1, body: Body::Propose { proposals } }
        };
        let mut calls = ForwardedCalls::default();
        for (write, call) in [&first, &second, &awaited] {
            calls.insert(write, &call.handle());
        }

        let outbox = Arc::new(Outbox::default());
        let reader = outbox.attach();
        outbox.push_at(|| Instant::ZERO, calls.attach_to(propose(&[&first.0])));
        outbox.push_at(|| Instant::ZERO, calls.attach_to(propose(&[&second.0, &awaited.0])));
        drop((first, second));
        assert_eq!(
            reader.poll_next(&mut Context::from_waker(Waker::noop())),
            Poll::Ready(Some(propose(&[&awaited.0])))
        );
        assert_eq!(outbox.state().bytes, 0);
    }

    #[test]
    fn write_waits_for_a_new_stream_after_a_silence() {
        let write = |term| {
            let data = Bytes::from("a");
            let mut calls = ForwardedCalls::default();
            calls.insert(&data, &replica::CallHandle::default());
            calls.attach_to(Message {
                term,
                body: Body::Propose { proposals: vec![(EntryKind::Command, data)] },
            })
        };
        let outbox = Arc::new(Outbox::default());
        let old = outbox.attach();
        let now = outbox.clock.now() + STREAM_IDLE_TIMEOUT;
        outbox.push_at(|| now, write(1));
        outbox.push(message(2));
        assert_eq!([next(&old), next(&old)], [Some(2), None].map(Poll::Ready));

        drop(old);
        outbox.push_at(|| now, write(3));
        assert!(matches!(
            outbox.push_at(|| now + STREAM_IDLE_TIMEOUT, write(4)),
            PushResult::Detached(_)
        ));
        let new = outbox.attach();
        assert_eq!(
            [next(&new), next(&new), next(&new)],
            [Poll::Ready(Some(1)), Poll::Ready(Some(3)), Poll::Pending]
        );
    }

    #[test]
    fn full_queue_drops_messages() {
        let outbox = Arc::new(Outbox::default());
        let _reader = outbox.attach();
        for term in 0..MESSAGES_MAX as u64 {
            assert!(matches!(outbox.push(message(term)), PushResult::Queued));
        }
        assert!(matches!(outbox.push(message(0)), PushResult::Full));
    }

    #[test]
    fn oversized_message_is_accepted_below_byte_limit() {
        let outbox = Arc::new(Outbox::default());
        let reader = outbox.attach();
        let position = Position::new(1, 1);
        let data = Bytes::from(vec![0; BYTES_MAX + 1]);
        let entry = Entry { position, kind: EntryKind::Command, data };
        let append = Body::Append { previous: Position::ZERO, entries: vec![entry], commit: 0 };
        let large = Message { term: 1, body: append };
        assert!(matches!(outbox.push(large.clone()), PushResult::Queued));
        assert!(matches!(outbox.push(large.clone()), PushResult::Full));
        assert!(matches!(outbox.push(message(2)), PushResult::Full));
        assert_eq!(next(&reader), Poll::Ready(Some(1)));
        assert!(matches!(outbox.push(message(2)), PushResult::Queued));
        assert!(matches!(outbox.push(large), PushResult::Queued));
    }
}
