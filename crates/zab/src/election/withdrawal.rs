//! Withdraws a candidate that cannot reach a quorum, or whose disk or state machine is slow.
//!
//! In a partial partition, the best vote can spread to servers that cannot reach its candidate, and
//! Java elects that candidate again and again. Here only a server that is connected to a quorum
//! campaigns (Ng, Haridi and Carbone, "Omni-Paxos", 2023). A voter is *isolated* if the peers that
//! reply to its polls form no quorum with it. It then withdraws:
//!
//! - It votes like an observer: only for others, and only for a history at least as recent as its
//!   own.
//! - It cannot count a quorum of votes, so it follows any server with such a history that reports
//!   LEADING.
//! - It campaigns again as soon as it hears from a quorum.
//!
//! A voter whose quorum port is unreachable withdraws in the same way, for a limited time; see
//! `reachability`.
//!
//! So does a voter with a slow disk, because an epoch waits for several syncs of its leader. Java
//! has a similar effect by flushing its log before it votes (`SyncRequestProcessor.shutdown`). The
//! withdrawal lasts about as long as one sync, so if all disks are slow, the fastest campaigns
//! first. A voter whose state machine hangs could never serve its epoch, and stays withdrawn
//! meanwhile.
//!
//! These rules only choose which server attempts discovery. That server still needs a quorum in
//! which no history is newer, so there is no leader while the only connected server is behind.

use super::ROUND_MAX;
use crate::election::Election;
use crate::{Decision, Vote};
use core::time::Duration;

/// Minimum duration of a sync on a slow disk.
const SLOW_SYNC: Duration = Duration::from_millis(100);

impl Election<'_> {
    /// Whether this server must withhold its `initial` vote.
    pub(crate) fn must_withdraw(&self, initial: Vote) -> bool {
        let is_isolated = !self.ensemble.lists.is_local_quorum(|id| !self.polls.is_silent(id));
        // In a transfer, the previous leader has chosen a successor whose disk keeps up.
        let is_slow = !initial.is_for_successor() && self.yields_to_faster_disks();
        let is_unfit = is_isolated || is_slow || self.election_state.reachability.is_unreachable();
        self.ensemble.is_voter() && self.log.is_trusted() && is_unfit
    }

    fn yields_to_faster_disks(&self) -> bool {
        let me = self.ensemble.id();
        let is_disk_stalled =
            self.log.disk.stalled_since().is_some_and(|since| self.now.since(since) >= SLOW_SYNC);
        if is_disk_stalled || self.applier.is_stalled(&self.ensemble.config, self.now) {
            return self.ensemble.lists.is_local_quorum(|id| id != me);
        }

        // The winner of the first election may have failed because this server has a newer history.
        let latency = self.log.disk.sync_latency();
        if latency < SLOW_SYNC || !self.election_state.is_first_election {
            return false;
        }

        // If every quorum needs this server, the epoch waits for its disk under any leader.
        let is_dispensable =
            self.ensemble.lists.is_local_quorum(|id| id != me && !self.is_absent(id));
        // The poll interval exceeds the finalize wait of the other voters.
        let duration =
            latency.min(self.ensemble.config.tick).max(self.ensemble.config.poll_interval());
        is_dispensable && self.now < self.looking.begin_at + duration
    }

    /// After a poll, withdraws if this server must and its vote can spread, or else ends a
    /// withdrawal.
    pub(crate) fn update_candidacy(&mut self) {
        self.election_state.reachability.on_poll(self.ensemble, self.polls, self.now);
        let Some(election) = &self.looking.election else { return };
        if !self.must_withdraw(election.initial)
            || self.ensemble.lists.voters().all(|id| self.polls.latest(id).is_none())
        {
            return self.resume_campaign();
        }

        let Some(election) = &mut self.looking.election else { return };
        election.is_withdrawn = true;
        if election.proposal.leader == self.ensemble.config.id.0 as i64 {
            // A vote never gets worse within a round, so only a new round releases the peers that
            // have adopted it.
            election.proposal = Vote::NONE;
            election.votes.clear();
            self.election_state.round = self.election_state.round.saturating_add(1).min(ROUND_MAX);
            self.out.explain(Decision::ElectionStarted {
                round: self.election_state.round,
                vote: Vote::NONE,
            });
            self.broadcast_vote();
        }
    }

    /// Ends a withdrawal whose cause has passed.
    pub(crate) fn resume_campaign(&mut self) {
        let must_withdraw = self
            .looking
            .election
            .as_ref()
            .is_some_and(|election| self.must_withdraw(election.initial));
        let Some(election) = &mut self.looking.election else { return };
        let initial = election.initial;
        let proposal = election.proposal;
        if !must_withdraw
            && core::mem::take(&mut election.is_withdrawn)
            && self.ensemble.is_better(initial, proposal)
        {
            self.change_vote(initial);
            self.count_votes();
        }
    }
}
