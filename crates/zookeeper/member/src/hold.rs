//! Keeps clients connected through an election. Java disconnects them all, which suspends their
//! locks.
//!
//! ```text
//!   serving ──▶ draining ──▶ holding ──▶ serving again, sessions revalidated ──▶ queued requests run
//!      │   (transfer only)    ▲  └─────▶ timeout, snapshot or read-only mode ──▶ all sessions are disconnected
//!      └──────────────────────┘
//! ```
//!
//! A session is held for as long as its client is better off here than reconnecting; see
//! [`crate::lease`]. That ends soon after the others have a leader. Handshakes wait only briefly,
//! because their clients lose nothing by trying another server.
//!
//! While draining, new writes, syncs and handshakes stay in the input buffers. While holding, all
//! requests do, including pings.
//!
//! # Safety
//!
//! **Exactly once, in order.** The pending writes are *in doubt* during a hold, and get their
//! replies if they are applied. A sync ends the hold. It covers the whole history of a new leader.
//! With the same leader, it follows all writes from the old link through the leader's queue. So a
//! write that is still pending afterwards can never commit, and is submitted again before the
//! connection's later requests (`replica/resubmit`). A pending sync has no effect, so it is
//! submitted again too.
//!
//! A client may have moved to another server and left a write behind on its old connection
//! (ZOOKEEPER-417). That write must fail:
//!
//! - If the client resumed its session under the new leader, its new server owns the session.
//!   REVALIDATE would take the ownership back, so held sessions are revalidated with a touch and a
//!   sync (see [`crate::lease`]).
//! - If it resumed its session under an earlier leader, the old connection is fenced (see
//!   [`crate::order`]).
//!
//! A connection is also closed if its client has shown no [activity](crate::session) for its read
//! timeout.
//!
//! Within an epoch, a session keeps its owner. A Java leader identifies the owner by its connection
//! (`Leader.revalidateSession`), and every leader takes an observer's master for the owner. If
//! either has changed, the next write would fail, so the hold ends.
//!
//! **No missed watch.** Only committed transactions are applied (DESIGN: committed entries), so the
//! tree advances through the same sequence as without an election, and fires the same watches. A
//! snapshot skips transactions and therefore ends the hold.
//!
//! **No two lock holders.** [`crate::lease`] limits all output, during a hold too. If a session has
//! expired meanwhile, its closeSession is applied before the revalidation completes, and closes the
//! connection.

use crate::submissions::Submissions;
use crate::{Outcome, ServerView};
use alloc::collections::BTreeSet;
use consensus::{Instant, Role};
use core::time::Duration;
use replica::{Rejection, RequestToken};

/// Time to synchronize with a new leader, as a multiple of the time to reach it. Synchronizing
/// takes five syncs of the disk.
const SYNCHRONIZATION_FACTOR: u32 = 3;

/// The state of the connections around an election.
#[derive(Default)]
pub(crate) struct ElectionHold {
    timer: Option<HoldTimer>,
    /// Whether the replica has stopped serving, and not started again.
    is_leaderless: bool,
    drain: TransferDrain,
    /// Syncs that the previous leader did not complete.
    syncs: BTreeSet<RequestToken>,
    /// The sync in flight that releases the hold.
    release_sync: Option<RequestToken>,
    /// The epoch and role in which this server last started serving.
    served_in: Option<(u64, Role)>,
    /// Whether it had served in that epoch before.
    has_rejoined: bool,
}

#[derive(Clone, Copy)]
struct HoldTimer {
    began_at: Instant,
    /// When the next connection has been held for too long.
    until: Instant,
    /// Whether only established sessions are still held.
    is_extended: bool,
    /// When this server must have joined the leader that it knows of. The clients are better off at
    /// another server afterwards.
    join_by: Instant,
    /// Whether `join_by` allows for synchronizing with the leader of a new epoch.
    is_synchronizing: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum TransferDrain {
    #[default]
    None,
    Waiting,
    Reported,
}

impl ElectionHold {
    pub(crate) fn is_holding(&self) -> bool {
        self.timer.is_some()
    }

    pub(crate) fn is_leaderless(&self) -> bool {
        self.is_leaderless
    }

    /// Whether requests that need the leader wait for the next one.
    pub(crate) fn awaits_next_leader(&self) -> bool {
        self.is_holding() || self.drain != TransferDrain::None
    }

    pub(crate) fn deadline(&self) -> Instant {
        self.timer.map_or(Instant::NEVER, |timer| timer.until.min(timer.join_by))
    }

    /// Whether a handshake waits, instead of being processed or refused.
    pub(crate) fn defers_handshakes(&self) -> bool {
        self.awaits_next_leader()
            && !(self.is_leaderless && self.timer.is_some_and(|timer| timer.is_extended))
    }

    /// Limits the hold to `duration` from now if this server follows a leader, but does not serve
    /// yet. A new epoch shows that the server has reached its leader, and extends that limit once.
    pub(crate) fn on_role(&mut self, view: &ServerView<'_>, duration: Duration) {
        let has_leader = matches!(
            view.role,
            Role::Follower { leader: Some(_) } | Role::Learner { leader: Some(_) }
        );
        if !has_leader || !self.is_leaderless {
            return;
        }
        let Some(timer) = self.timer.as_mut() else { return };

        let has_new_epoch = self.served_in.is_some_and(|(served, _)| served < view.epoch);
        if has_new_epoch && !timer.is_synchronizing {
            timer.is_synchronizing = true;
            timer.join_by = view.now + duration * SYNCHRONIZATION_FACTOR;
        } else if timer.join_by == Instant::NEVER {
            timer.join_by = view.now + duration;
        }
    }

    /// Whether this server has reached the leader of a new epoch, but does not serve yet.
    pub(crate) fn is_synchronizing(&self) -> bool {
        self.is_leaderless && self.timer.is_some_and(|timer| timer.is_synchronizing)
    }

    /// When the hold began, if it has reached the time of an extension.
    pub(crate) fn expired(&self, now: Instant) -> Option<Instant> {
        self.timer.filter(|timer| timer.until <= now).map(|timer| timer.began_at)
    }

    /// How often a write may be submitted again. It may be the write itself that makes the leader
    /// close the link, or fail. An observer's master may be Java's, which could still read from the
    /// old link in the same epoch.
    pub(crate) fn resubmissions_max(&self) -> u8 {
        match self.served_in {
            Some((_, Role::Learner { .. })) if self.has_rejoined => 0,
            _ if self.has_rejoined => 1,
            _ => 3,
        }
    }

    pub(crate) fn extend(&mut self, until: Instant) {
        self.timer = self.timer.map(|timer| HoldTimer { until, is_extended: true, ..timer });
    }

    pub(crate) fn begin_drain(&mut self) {
        self.drain = TransferDrain::Waiting;
    }

    /// Returns `true` once, when the drain is complete.
    pub(crate) fn take_drained(&mut self, submissions: &Submissions) -> bool {
        let is_drained = self.drain == TransferDrain::Waiting && submissions.is_empty();
        if is_drained {
            self.drain = TransferDrain::Reported;
        }
        is_drained
    }

    /// Whether this server was the leader when it last served.
    pub(crate) fn was_leader(&self) -> bool {
        matches!(self.served_in, Some((_, Role::Leader)))
    }

    /// Whether there may have been an epoch between `epoch` and the one in which this server last
    /// served.
    pub(crate) fn has_missed_epoch(&self, epoch: u64) -> bool {
        self.served_in.is_some_and(|(served, _)| served + 1 < epoch)
    }

    pub(crate) fn on_stopped_serving(&mut self) {
        self.is_leaderless = true;
        self.drain = TransferDrain::None;
        self.release_sync = None;
        self.has_rejoined = false;
    }

    /// Begins a hold, and returns whether it did. A second election does not extend the hold.
    pub(crate) fn begin(&mut self, now: Instant, duration: Duration) -> bool {
        let is_new = !self.is_holding();
        self.timer.get_or_insert(HoldTimer {
            began_at: now,
            until: now + duration,
            is_extended: false,
            join_by: Instant::NEVER,
            is_synchronizing: false,
        });
        is_new
    }

    /// Returns whether the hold must be abandoned, because this server's role has changed within an
    /// epoch.
    pub(crate) fn on_started_serving(&mut self, view: &ServerView<'_>) -> bool {
        let previous = self
            .served_in
            .replace((view.epoch, view.role))
            .filter(|&(epoch, _)| epoch == view.epoch);
        self.is_leaderless = false;
        self.has_rejoined = previous.is_some();
        self.timer = self.timer.map(|timer| HoldTimer { join_by: Instant::NEVER, ..timer });
        self.is_holding() && previous.is_some_and(|(_, role)| role != view.role)
    }

    /// Whether the holding server is slow to join its leader, or now leads with `leaderServes=no`.
    pub(crate) fn has_failed(&self, view: &ServerView<'_>) -> bool {
        self.timer
            .is_some_and(|timer| timer.join_by <= view.now || !self.is_leaderless && !view.serving)
    }

    /// Whether the hold must be abandoned if a confirmation reveals a [legacy
    /// leader](crate::lease), which replies to it before the hold's sync.
    pub(crate) fn needs_confirming_leader(&self) -> bool {
        self.is_holding() && self.has_rejoined
    }

    /// Keeps a sync that failed with its leader for the next one. Returns whether it did.
    pub(crate) fn keep_sync(
        &mut self,
        submissions: &Submissions,
        token: RequestToken,
        outcome: &Outcome,
    ) -> bool {
        matches!(outcome, Outcome::Rejected(Rejection::LeaderChanged))
            && (self.is_holding() || !self.is_leaderless)
            && submissions.sync(token).is_some()
            && self.syncs.insert(token)
    }

    /// Submits the sync that releases the hold, if it is due. Returns whether it did. Session notes
    /// precede it in the iteration.
    pub(crate) fn begin_sync(&mut self, submissions: &mut Submissions) -> bool {
        let is_due = self.release_sync.is_none() && (self.is_holding() || !self.syncs.is_empty());
        if is_due {
            let token = submissions.token();
            submissions.submit_own_sync(token);
            self.release_sync = Some(token);
        }
        is_due
    }

    /// Returns whether `token` is the sync that releases the hold, which is then no longer in
    /// flight.
    pub(crate) fn complete_sync(&mut self, token: RequestToken) -> bool {
        self.release_sync.take_if(|pending| *pending == token).is_some()
    }

    /// Ends the hold. Returns the syncs that waited for the next leader.
    pub(crate) fn end(&mut self) -> BTreeSet<RequestToken> {
        self.timer = None;
        core::mem::take(&mut self.syncs)
    }
}
