//! The queue of messages for a stream that a peer opened to us.
//!
//! A leader tells of a commit with an empty append, and its follower answers with what it has said before. Neither is always worth a write and a
//! wake-up. Raft allows for messages that are lost or late (§5.1), so the queue drops an empty append if another append follows at once.
//! A repeated acknowledgement waits for the next message: the answer to the next heartbeat at the latest.

use bytes::Bytes;
use raft::{Body, Message};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

/// The most messages that wait, as in etcd.
const MESSAGES_MAX: usize = 4096;
/// Once so many bytes wait, which is more than raft ever keeps in flight to one follower, no more are taken. Until then a message of any
/// size is: one that was refused for its size would be sent again and refused for ever, and nothing would come after it.
const BYTES_MAX: usize = 32 << 20;

/// The queue of one stream. Only one connection drains it at a time: a newer one takes over from the older.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Numbers the connections; 0 before the first.
    attachment: u64,
    attached: bool,
    queue: VecDeque<Message>,
    bytes: usize,
    waker: Option<Waker>,
    /// Term and index of the last [`Body::Appended`] for this connection.
    acknowledged: Option<(u64, u64)>,
}

/// The result of queueing a message.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum PushResult {
    /// It will be written.
    Queued,
    /// Nobody reads this stream; it may go another way.
    Detached(Message),
    /// Too much waits already; it is gone.
    Full,
}

/// The right to drain the queue, until a newer connection takes it.
#[derive(Debug)]
pub(crate) struct QueueReader {
    outbox: Arc<Outbox>,
    number: u64,
}

impl Outbox {
    /// Gives the queue, emptied, to a new connection. What waited was meant for a connection that is no more.
    pub(crate) fn attach(self: &Arc<Outbox>) -> QueueReader {
        let mut state = self.state();
        state.attachment += 1;
        state.attached = true;
        state.queue.clear();
        state.bytes = 0;
        state.acknowledged = None;
        if let Some(waker) = state.waker.take() {
            waker.wake();
        }
        QueueReader { outbox: self.clone(), number: state.attachment }
    }

    /// Queues a message for the connection that drains the queue.
    pub(crate) fn push(&self, message: Message) -> PushResult {
        let mut state = self.state();
        if !state.attached {
            return PushResult::Detached(message);
        }
        if state.queue.len() >= MESSAGES_MAX || state.bytes >= BYTES_MAX {
            return PushResult::Full;
        }
        if state.queue.back().is_some_and(|last| supersedes(&message, last)) {
            state.bytes -= state.queue.pop_back().as_ref().map_or(0, weight);
        }
        let is_repeated = match message.body {
            // With 0 it tells a former leader of our term, and is itself the answer to a heartbeat.
            Body::Appended { upto: upto @ 1.. } => state.acknowledged.replace((message.term, upto)) == Some((message.term, upto)),
            _ => false,
        };
        state.bytes += weight(&message);
        state.queue.push_back(message);
        if !is_repeated && let Some(waker) = state.waker.take() {
            waker.wake();
        }
        PushResult::Queued
    }

    /// A stream from the peer was opened anew. A leader then probes, and sends nothing more until it has an answer, repeated or not.
    pub(crate) fn expect_probe(&self) {
        let mut state = self.state();
        state.acknowledged = None;
        if let Some(waker) = state.waker.take() {
            waker.wake();
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nobody panics while holding it")
    }
}

impl QueueReader {
    /// The next message; pending if there is none, `None` once another connection has taken over.
    pub(crate) fn poll_next(&self, cx: &mut Context<'_>) -> Poll<Option<Message>> {
        let mut state = self.outbox.state();
        if state.attachment != self.number {
            return Poll::Ready(None);
        }
        if let Some(message) = state.queue.pop_front() {
            state.bytes -= weight(&message);
            return Poll::Ready(Some(message));
        }
        state.waker = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for QueueReader {
    fn drop(&mut self) {
        let mut state = self.outbox.state();
        if state.attachment == self.number {
            *state = State { attachment: self.number, ..State::default() };
        }
    }
}

/// Whether `older` is an empty append, and `newer` says all that it does.
fn supersedes(newer: &Message, older: &Message) -> bool {
    match (&newer.body, &older.body) {
        (Body::Append { previous, commit, .. }, Body::Append { previous: old_previous, commit: old_commit, entries }) => {
            entries.is_empty() && newer.term == older.term && previous == old_previous && commit >= old_commit
        }
        _ => false,
    }
}

/// About how many bytes a message takes.
pub(crate) fn weight(message: &Message) -> usize {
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
    use consensus::{Entry, EntryKind, Position};
    use std::task::Waker;

    fn message(term: u64) -> Message {
        Message { term, body: Body::TimeoutNow }
    }

    fn next(attachment: &QueueReader) -> Poll<Option<u64>> {
        let mut cx = Context::from_waker(Waker::noop());
        attachment.poll_next(&mut cx).map(|message| message.map(|message| message.term))
    }

    #[test]
    fn a_newer_connection_takes_over_an_empty_queue() {
        let outbox = Arc::new(Outbox::default());
        assert_eq!(outbox.push(message(1)), PushResult::Detached(message(1)));
        let older = outbox.attach();
        assert_eq!(outbox.push(message(2)), PushResult::Queued);
        let newer = outbox.attach();
        assert_eq!(next(&older), Poll::Ready(None));
        assert_eq!(next(&newer), Poll::Pending);
        drop(older);
        assert_eq!(outbox.push(message(3)), PushResult::Queued);
        assert_eq!(next(&newer), Poll::Ready(Some(3)));
        drop(newer);
        assert_eq!(outbox.push(message(4)), PushResult::Detached(message(4)));
    }

    #[test]
    fn an_empty_append_is_dropped_only_for_one_that_says_the_same() {
        let append = |term, after, count, commit| {
            let entry = |index| Entry { position: Position::new(1, index), kind: EntryKind::Command, data: Bytes::new() };
            let entries = (after + 1..=after + count).map(entry).collect();
            Message { term, body: Body::Append { previous: Position::new(1, after), entries, commit } }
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
            let _attachment = outbox.attach();
            outbox.push(older.clone());
            outbox.push(newer.clone());
            let state = outbox.state();
            assert_eq!(state.queue, &[older, newer][dropped..]);
            assert_eq!(state.bytes, state.queue.iter().map(weight).sum::<usize>());
        }
    }

    #[test]
    fn a_repeated_acknowledgement_leaves_with_the_next_message() {
        let outbox = Arc::new(Outbox::default());
        // How many messages the connection writes, if it runs only when it is woken.
        let written = |attachment: &QueueReader, term, body| {
            outbox.push(Message { term, body });
            let is_woken = outbox.state().waker.is_none();
            (0..).take_while(|_| is_woken && next(attachment).is_ready()).count()
        };
        let first = outbox.attach();
        assert_eq!(written(&first, 1, Body::Appended { upto: 5 }), 1);
        assert_eq!(written(&first, 1, Body::Appended { upto: 5 }), 0);
        assert_eq!(written(&first, 1, Body::HeartbeatAck { context: Bytes::new() }), 2);
        assert_eq!(written(&first, 1, Body::Appended { upto: 6 }), 1);
        assert_eq!(written(&first, 2, Body::Appended { upto: 6 }), 1, "a new leader has not heard it");
        let second = outbox.attach();
        assert_eq!(next(&second), Poll::Pending);
        assert_eq!(written(&second, 2, Body::Appended { upto: 6 }), 1, "it may have been lost with the connection");
        outbox.expect_probe();
        assert_eq!(next(&second), Poll::Pending);
        assert_eq!(written(&second, 2, Body::Appended { upto: 6 }), 1, "it answers a probe");
        for _ in 0..2 {
            assert_eq!(written(&second, 3, Body::Appended { upto: 0 }), 1, "no other message follows it");
        }
    }

    #[test]
    fn what_is_over_the_bound_is_dropped() {
        let outbox = Arc::new(Outbox::default());
        let _attachment = outbox.attach();
        for term in 0..MESSAGES_MAX as u64 {
            assert_eq!(outbox.push(message(term)), PushResult::Queued);
        }
        assert_eq!(outbox.push(message(0)), PushResult::Full);
    }

    #[test]
    fn a_message_that_is_larger_than_the_bound_goes_alone() {
        let outbox = Arc::new(Outbox::default());
        let attachment = outbox.attach();
        let position = Position::new(1, 1);
        let data = Bytes::from(vec![0; BYTES_MAX + 1]);
        let entry = Entry { position, kind: EntryKind::Command, data };
        let append = Body::Append { previous: Position::ZERO, entries: vec![entry], commit: 0 };
        let large = Message { term: 1, body: append };
        assert_eq!(outbox.push(large.clone()), PushResult::Queued);
        assert_eq!(outbox.push(large.clone()), PushResult::Full);
        assert_eq!(outbox.push(message(2)), PushResult::Full);
        assert_eq!(next(&attachment), Poll::Ready(Some(1)));
        assert_eq!(outbox.push(message(2)), PushResult::Queued);
        assert_eq!(outbox.push(large), PushResult::Queued);
    }
}
