//! The state that every handler needs: settings, time, term, membership, and the outputs of the
//! current step.

use crate::disk::PersistTracker;
use crate::members::Members;
use crate::{Body, Config, Decision, Message, RaftOutput};
use alloc::vec::Vec;
use consensus::{DropReason, Dropped, HardState, Instant, NodeId, Output, Rng, Ticket};
use core::mem;
use core::time::Duration;

/// A handler's access to the member and its driver.
///
/// Invariant: every change of the term or the vote is scheduled for the current step's write.
#[derive(Clone, Debug)]
pub(crate) struct Context {
    config: Config,
    rng: Rng,
    /// Time of the last step.
    now: Instant,
    /// Time at which this member last detected that it had been paused.
    resumed_at: Instant,

    term: u64,
    vote: Option<NodeId>,
    /// Membership as of the last applied change.
    members: Members,
    pub(crate) disk: PersistTracker,

    /// Outgoing messages of the current step.
    outbox: Vec<(NodeId, Message)>,
    /// Outputs of the current step.
    out: Vec<RaftOutput>,
}

impl Context {
    /// The context of a member that starts at `now`, with a log that is synced up to `last`.
    pub(crate) fn new(
        config: Config,
        rng: Rng,
        now: Instant,
        hard_state: HardState,
        members: Members,
        last: u64,
    ) -> Context {
        Context {
            config,
            rng,
            now,
            resumed_at: Instant::ZERO,
            term: hard_state.epoch,
            vote: hard_state.vote,
            members,
            disk: PersistTracker::new(last, hard_state.committed),
            outbox: Vec::new(),
            out: Vec::new(),
        }
    }

    pub(crate) fn config(&self) -> &Config {
        &self.config
    }

    pub(crate) fn id(&self) -> NodeId {
        self.config.id
    }

    pub(crate) fn now(&self) -> Instant {
        self.now
    }

    /// The end of the last pause, or `Instant::ZERO` if there was none.
    pub(crate) fn resumed_at(&self) -> Instant {
        self.resumed_at
    }

    /// Records the end of a pause that lasted for `paused`.
    pub(crate) fn resume_after(&mut self, paused: Duration) {
        self.resumed_at = self.now;
        self.disk.shift_write_timers(paused, self.now);
    }

    pub(crate) fn random_duration(&mut self, min: Duration, max: Duration) -> Duration {
        self.rng.between(min, max)
    }

    pub(crate) fn term(&self) -> u64 {
        self.term
    }

    pub(crate) fn vote(&self) -> Option<NodeId> {
        self.vote
    }

    pub(crate) fn enter_term(&mut self, term: u64, vote: Option<NodeId>) {
        // Entering a term again would erase its vote.
        assert!(term > self.term, "term {term} is not higher than the current term");

        self.term = term;
        self.vote = vote;
        self.disk.on_hard_state_changed(term);
    }

    pub(crate) fn vote_for(&mut self, candidate: NodeId) {
        // A second vote could elect a second leader (§5.2).
        assert!(
            self.vote.is_none_or(|vote| vote == candidate),
            "second vote in term {}, for {candidate}",
            self.term
        );

        self.vote = Some(candidate);
        self.disk.on_hard_state_changed(self.term);
    }

    pub(crate) fn members(&self) -> &Members {
        &self.members
    }

    /// Switches to `members`, and returns the previous membership.
    pub(crate) fn replace_members(&mut self, members: Members) -> Members {
        mem::replace(&mut self.members, members)
    }

    /// Whether this member is a voter in its own configuration.
    pub(crate) fn is_voter(&self) -> bool {
        self.members.is_voter(self.id())
    }

    pub(crate) fn other_voters(&self) -> Vec<NodeId> {
        self.members.voters().into_iter().filter(|&voter| voter != self.id()).collect()
    }

    /// All other voters and learners, ordered by id.
    pub(crate) fn other_members(&self) -> impl Iterator<Item = NodeId> {
        self.members.all().members().filter(|&member| member != self.id())
    }

    /// Sends a message in the current term, once the term is durable.
    pub(crate) fn send(&mut self, to: NodeId, body: Body) {
        self.send_at(self.term, to, body, self.disk.hard_state_ticket());
    }

    /// Sends a message once the write `until` is durable.
    pub(crate) fn send_at(&mut self, term: u64, to: NodeId, body: Body, until: Ticket) {
        let message = Message { term, body };
        if self.disk.is_synced(until) {
            self.outbox.push((to, message));
        } else {
            self.disk.withhold(until, to, message);
        }
    }

    /// Sends a message that has no term and does not depend on persistent state.
    pub(crate) fn send_without_term(&mut self, to: NodeId, body: Body) {
        self.send_immediately(0, to, body);
    }

    /// Sends a message that does not depend on persistent state.
    pub(crate) fn send_immediately(&mut self, term: u64, to: NodeId, body: Body) {
        self.outbox.push((to, Message { term, body }));
    }

    pub(crate) fn emit(&mut self, output: RaftOutput) {
        self.out.push(output);
    }

    pub(crate) fn explain(&mut self, decision: Decision) {
        self.emit(Output::Explain(decision));
    }

    pub(crate) fn drop_request(&mut self, what: Dropped, reason: DropReason) {
        self.emit(Output::Drop { what, reason });
    }

    /// Advances the time, and borrows the driver's `out` until [`Context::end_step`].
    pub(crate) fn begin_step(&mut self, now: Instant, out: &mut Vec<RaftOutput>) {
        mem::swap(&mut self.out, out);
        self.now = self.now.max(now);
    }

    /// Releases the messages that were waiting for the writes up to `ticket`.
    pub(crate) fn on_persisted(&mut self, ticket: Ticket) {
        let released = self.disk.on_persisted(ticket, self.now);
        self.outbox.extend(released);
    }

    /// Emits the step's write, which may record `committed`, and then its messages.
    pub(crate) fn flush(&mut self, committed: u64) {
        let hard_state = HardState { epoch: self.term, current: 0, vote: self.vote, committed };
        if let Some(persist) = self.disk.flush(self.now, hard_state) {
            self.out.push(Output::Persist(persist));
        }

        for (to, message) in self.outbox.drain(..) {
            self.out.push(Output::Send { to, message });
        }
    }

    pub(crate) fn end_step(&mut self, out: &mut Vec<RaftOutput>) {
        mem::swap(&mut self.out, out);
    }

    pub(crate) fn has_outputs(&self) -> bool {
        !self.outbox.is_empty() || !self.out.is_empty()
    }
}
