//! Submits a write again if an election has lost it, so that its client notices nothing.
//!
//! # Exactly once
//!
//! A write is *bound* to epoch E if only the leader of E can append it, and only once:
//!
//! - A leader's own proposal is bound by [`leadership`](crate::ProtocolCommand::Propose).
//! - A Zab learner forwards over a connection that ends with the epoch. A Raft follower sends its term, if the leader supports that
//!   (`raft/forward`). When a leadership ends, its replica discards or returns all forwarded writes that it has not proposed.
//! - etcd's transport can fall back to HTTP requests, which a proxy may repeat. The leader drops such [duplicates](RecentIds).
//!
//! Epochs never decrease along the committed log. So once a member has applied an entry of a later epoch, no entry of E can follow.
//! The member has also seen the id of every entry since the submission, unless it has installed a snapshot. A bound write that is
//! still pending is therefore *lost*: no copy of it can ever commit. It is submitted again, and the same argument holds for the
//! new copy. Any other write is rejected, because its outcome is unknown.
//!
//! A Zab epoch has no first entry, and a learner may also rejoin the same leader. So its writes are *in doubt* from the moment it
//! stops serving, and its driver finds the lost ones with a sync (`zookeeper/member/hold`).
//!
//! # Order
//!
//! A ZooKeeper leader proposes a prefix of the writes that it received over a connection, and a prefix of an epoch survives. The lost
//! writes of a session are thus a suffix, which the driver submits in order and before any new write. etcd's pending writes are
//! concurrent, so any order is correct.
//!
//! Only the driver knows whether a client still waits. One that has given up may have sent later writes elsewhere, so the driver
//! chooses the writes to submit.

use crate::request::WriteRequest;
use crate::respond::{Retry, Submission, reject};
use crate::{Codec, Effects, Event, Rejection, Replica, RequestId, RequestToken};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use consensus::{EntryKind, StateMachine};

/// Minimum number of ids that [`RecentIds`] remembers.
const RECENT_IDS_MIN: usize = 1 << 15;

/// The ids of the latest writes that were forwarded to this leader.
#[derive(Default)]
pub(crate) struct RecentIds {
    newer: BTreeSet<RequestId>,
    older: BTreeSet<RequestId>,
}

impl RecentIds {
    /// Returns whether `id` is new.
    pub(crate) fn insert(&mut self, id: RequestId) -> bool {
        if self.newer.len() >= RECENT_IDS_MIN {
            self.older = core::mem::take(&mut self.newer);
        }
        !self.older.contains(&id) && self.newer.insert(id)
    }
}

impl<M: StateMachine, K: Codec<Machine = M>> Replica<M, K> {
    /// Returns the event that submits the writes which the last event has shown to be lost, as far as their clients still wait. The
    /// driver must call this after each event, unless its writes are [ordered](crate::OverloadPolicy::Backpressure).
    pub fn resubmit_lost(&mut self, is_awaited: impl Fn(RequestToken) -> bool) -> Option<Event<M, M::Request, M::Query>> {
        let has_lost = core::mem::take(&mut self.has_lost_writes);
        has_lost.then(|| Event::Resubmit(self.waiting.in_doubt().map(|(token, _)| token).filter(|&it| is_awaited(it)).collect()))
    }

    /// Called when a member with ordered writes stops serving. Those that were not sent must stay behind those that were.
    pub(crate) fn doubt_writes(&mut self) {
        while let Some(WriteRequest { id, token, deadline, encoded, .. }) = self.unsent.pop() {
            let deadline = self.response_deadline(deadline);
            self.waiting.insert(id, token, &encoded, Submission { epoch: self.epoch, to: None, deadline, retry: Retry::IfLost });
        }
        self.waiting.doubt_all();
    }

    /// Handles [`Event::Resubmit`].
    pub(crate) fn on_resubmit(&mut self, tokens: Vec<RequestToken>, effects: &mut Effects<M>) {
        let mut lost: BTreeMap<RequestToken, RequestId> = self.waiting.in_doubt().collect();
        let tokens = if self.serving() { tokens } else { Vec::new() };
        for token in tokens {
            let Some(id) = lost.remove(&token) else { continue };
            let kind = EntryKind::Command;
            let copy = self.waiting.take_lost(id);
            match copy.and_then(|(encoded, due)| Some((self.codec.decode_request(kind, &encoded).ok()?.1, encoded, due))) {
                Some((request, encoded, due)) => {
                    // An ordered write never expires in the queue, where later ones would overtake it.
                    let deadline = if self.is_ordered() { self.queue_deadline() } else { due };
                    self.unsent.push(WriteRequest { id, token: Some(token), from: self.me, deadline, encoded, kind, request });
                }
                None => reject(Some(token), Rejection::LeaderChanged, effects),
            }
        }
        lost.into_values().for_each(|id| self.reject_pending(id, effects));
    }
}
