//! Confirms leadership without waiting for the log, the write queue or the leader's state machine.
//!
//! A *confirmation* is a REVALIDATE with a negative timeout, for a session that does not exist. The
//! leader replies *valid* as soon as a quorum has followed it since the request, on the same
//! evidence as for a sync (see `read`). By then it has also received the requester's earlier
//! touches. Unlike a sync, a confirmation does not make the requester's data current.
//!
//! A leader without this extension replies *invalid* at once (`Leader.revalidateSession`), and
//! every observer master relays both packets. A master expects replies in the order of its requests
//! (`ObserverMaster.revalidateLearnerSession`), so confirmations and ordinary revalidations share
//! one queue per learner.

use crate::lead::{Leader, Leading};
use crate::read::PendingSync;
use crate::{Decision, Packet};
use alloc::collections::VecDeque;
use consensus::{NodeId, Output, SessionMessage, SideMessage};

/// One server's REVALIDATE requests that await their replies, by session id and in order.
#[derive(Clone, Default, Debug)]
pub(crate) struct Revalidations(VecDeque<(i64, Progress)>);

#[derive(Clone, Copy, Debug)]
enum Progress {
    AwaitsQuorum(PendingSync),
    /// Has no reply, but delays the next one until a quorum has the list of `unleased` servers.
    Barrier(PendingSync),
    AwaitsDriver,
    Ready {
        valid: bool,
    },
}

impl Revalidations {
    /// Records the driver's reply. The driver replies in order, so it has dropped any earlier
    /// request that still awaits it.
    pub(crate) fn complete(&mut self, session: i64, valid: bool) {
        let awaits_driver = |progress| matches!(progress, Progress::AwaitsDriver);
        let Some(index) =
            self.0.iter().position(|&(id, progress)| id == session && awaits_driver(progress))
        else {
            return;
        };
        self.0[index].1 = Progress::Ready { valid };
        for earlier in (0..index).rev() {
            if awaits_driver(self.0[earlier].1) {
                self.0.remove(earlier);
            }
        }
    }
}

impl Leading {
    /// The oldest request of each server, including the leader `me`.
    fn next_revalidations(&self, me: NodeId) -> impl Iterator<Item = (NodeId, (i64, Progress))> {
        let queues = self.learners.iter().map(|(&id, learner)| (id, &learner.revalidations));
        queues
            .chain([(me, &self.revalidations)])
            .filter_map(|(id, queue)| Some((id, *queue.0.front()?)))
    }

    /// The confirmations that are first in their queues.
    pub(crate) fn next_confirmations(
        &self,
        me: NodeId,
    ) -> impl Iterator<Item = (NodeId, PendingSync)> {
        self.next_revalidations(me).filter_map(|(id, (_, progress))| match progress {
            Progress::AwaitsQuorum(sync) | Progress::Barrier(sync) => Some((id, sync)),
            _ => None,
        })
    }

    /// The queue of a learner, or else the leader's own.
    fn revalidations_of(&mut self, id: NodeId) -> &mut VecDeque<(i64, Progress)> {
        self.learners
            .get_mut(&id)
            .map_or(&mut self.revalidations.0, |learner| &mut learner.revalidations.0)
    }
}

impl Leader<'_> {
    /// Handles a REVALIDATE from a learner.
    pub(crate) fn on_revalidate_request(&mut self, from: NodeId, message: &SessionMessage) {
        let SessionMessage::Revalidate { session, timeout } = *message else {
            return self
                .out
                .explain(Decision::ProtocolViolation { from, what: "unexpected REVALIDATE" });
        };
        if self.serving(from) {
            self.queue_revalidation(from, session, timeout);
        }
    }

    /// Handles a request from a serving learner, or from this leader's own driver.
    pub(crate) fn queue_revalidation(&mut self, from: NodeId, session: i64, timeout: i32) {
        // A quorum must have the list of unleased servers before one of them gets a session; see
        // `unleased`.
        let needs_barrier = timeout >= 0
            && self.unleased.serves_without_lease(self.ensemble, &self.leading.learners, from);
        self.leading.sync_sequence += u64::from(timeout < 0 || needs_barrier);
        let sync = PendingSync { last: self.log.last(), sequence: self.leading.sync_sequence };

        let queue = self.leading.revalidations_of(from);
        // A negative timeout marks a confirmation. Its session does not exist, so the driver has
        // nothing to check.
        if timeout < 0 {
            return queue.push_back((session, Progress::AwaitsQuorum(sync)));
        }

        queue.extend(needs_barrier.then_some((session, Progress::Barrier(sync))));
        queue.push_back((session, Progress::AwaitsDriver));
        self.out.push(Output::SideMessageReceived {
            from,
            note: SideMessage::Sessions(SessionMessage::Revalidate { session, timeout }),
        });
    }

    /// Sends the replies that are ready.
    pub(crate) fn release_revalidations(&mut self) {
        while let Some((to, reply)) = self.take_ready_revalidation() {
            let Some(reply) = reply else { continue };
            if to == self.ensemble.id() {
                self.out.push(Output::SideMessageReceived {
                    from: to,
                    note: SideMessage::Sessions(reply),
                });
            } else {
                self.out.send(to, Packet::Revalidate(reply));
            }
        }
    }

    fn take_ready_revalidation(&mut self) -> Option<(NodeId, Option<SessionMessage>)> {
        let (id, session, valid) = self.leading.next_revalidations(self.ensemble.id()).find_map(
            |(id, (session, progress))| match progress {
                Progress::AwaitsQuorum(sync) => {
                    self.is_confirmed(id, sync).then_some((id, session, Some(true)))
                }
                Progress::Barrier(sync) => {
                    self.is_confirmed(id, sync).then_some((id, session, None))
                }
                Progress::AwaitsDriver => None,
                Progress::Ready { valid } => Some((id, session, Some(valid))),
            },
        )?;

        self.leading.revalidations_of(id).pop_front();
        Some((id, valid.map(|valid| SessionMessage::Revalidated { session, valid })))
    }
}
