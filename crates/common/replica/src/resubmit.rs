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
//! new copy. The outcome of any other write is [unknown](crate::respond).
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
//! A client that has given up may have sent later writes elsewhere, so its write is [dropped](crate::call). Of ordered writes, the
//! driver chooses the ones to submit.

use crate::request::WriteRequest;
use crate::respond::{Retry, Submission};
use crate::{Codec, Effects, Replica, RequestId, RequestToken};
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
    /// The number of lost writes that were queued again.
    pub fn resubmissions(&self) -> u64 {
        self.resubmissions
    }

    /// Called when a member with ordered writes stops serving. Those that were not sent must stay behind those that were.
    pub(crate) fn doubt_writes(&mut self) {
        while let Some(WriteRequest { id, token, deadline, encoded, call, .. }) = self.unsent.pop() {
            let deadline = self.response_deadline(deadline);
            let submission = Submission { epoch: self.epoch, to: None, deadline, retry: Retry::IfLost, call };
            self.waiting.insert(id, token, &encoded, submission);
        }
        self.waiting.doubt_all();
    }

    /// Handles [`Event::Resubmit`](crate::Event::Resubmit).
    pub(crate) fn on_resubmit(&mut self, tokens: Vec<RequestToken>, effects: &mut Effects<M>) {
        let mut lost: BTreeMap<RequestToken, RequestId> = self.waiting.in_doubt().collect();
        let tokens = if self.serving() { tokens } else { Vec::new() };
        for id in tokens.iter().filter_map(|token| lost.remove(token)) {
            self.resubmit(id, effects);
        }
        lost.into_values().for_each(|id| self.reject_pending(id, effects));
    }

    /// Queues a write of an ended epoch again if it is known to be lost, and rejects it otherwise.
    pub(crate) fn resubmit(&mut self, id: RequestId, effects: &mut Effects<M>) {
        if self.waiting.submission(id).is_some_and(|submission| submission.retry == Retry::IfLost) {
            self.resubmissions += 1;
            self.requeue(id, EntryKind::Command, effects);
        } else {
            self.reject_pending(id, effects);
        }
    }
}
