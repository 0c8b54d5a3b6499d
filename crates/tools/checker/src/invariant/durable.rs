//! Invariants 2, 3, 7, 8 and 22: synced data survives a restart, and no message is sent before the
//! sync that it depends on.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::rules::Rules;
use consensus::{Configuration, HardState, Position, Role, Ticket};

/// State recovered from disk at startup.
#[derive(Clone, Debug)]
pub struct RecoveredState {
    pub hard_state: HardState,
    pub base: Position,
    /// (first position, length) of each run of entries after the base, in order.
    pub runs: Vec<(Position, u64)>,
    pub last: Position,
    /// The last position in the newest snapshot.
    pub applied: Position,
    /// The configuration in the snapshot, if it has one.
    pub configuration: Option<Configuration>,
}

impl<R: Rules> Checker<R> {
    /// Checks a request to persist a new hard state.
    pub(crate) fn on_hard_state(&mut self, member: usize, hard_state: HardState) {
        let before = std::mem::replace(&mut self.members[member].hard_state, hard_state);
        if hard_state.epoch < before.epoch
            || hard_state.current < before.current
            || hard_state.committed < before.committed
        {
            let detail = format!(
                "hard state of member {} regressed from {before:?} to {hard_state:?}",
                member + 1
            );
            self.violate(Invariant::MonotonicState, detail);
        }
        R::on_hard_state(self, member, before, hard_state);
    }

    /// Records that all writes up to `ticket` are synced.
    pub fn synced(&mut self, member: usize, ticket: Ticket) {
        while self.members[member].pending.front().is_some_and(|pending| pending.ticket <= ticket) {
            let record = &mut self.members[member];
            let pending = record.pending.pop_front().expect("there is a pending write");
            record.synced = record.synced.max(pending.upto);
            if let Some(hard_state) = pending.hard_state {
                record.hard_state_synced = hard_state;
                R::on_hard_state_synced(self, member, hard_state);
            }
        }
    }

    /// Checks that entries are acknowledged only after they and the term are synced.
    pub(crate) fn check_append_synced(&mut self, member: usize, term: u64, upto: u64) {
        let record = &self.members[member];
        if record.synced < upto || record.hard_state_synced.epoch < term {
            let detail = format!(
                "member {} acknowledged {upto} entries in term {term}, but has synced only {} \
                 entries and term {}",
                member + 1,
                record.synced,
                record.hard_state_synced.epoch
            );
            self.violate(Invariant::SyncBeforeAck, detail);
        }
    }

    /// Records the exit or crash of a process.
    pub fn on_exit(&mut self, member: usize) {
        let record = &mut self.members[member];
        record.alive = false;
        record.states = Default::default();
        record.role = Role::Follower { leader: None };
    }

    /// Records a disk wipe after which the member must never rejoin.
    pub fn on_wiped(&mut self, member: usize) {
        self.members[member].disk_lost = true;
    }

    /// Records a disk wipe after which the member may rejoin, once a leader has resynchronized it.
    pub fn on_recoverable_wipe(&mut self, member: usize) {
        self.on_corrupted(member);
        let record = &mut self.members[member];
        record.snapshot = 0;
        record.hard_state_synced = HardState::default();
        record.pending.clear();
    }

    /// Records corruption of synced data. The member's remaining data is not counted until it
    /// learns the commit index from a leader.
    pub fn on_corrupted(&mut self, member: usize) {
        let record = &mut self.members[member];
        if !record.corrupt {
            record.lost_entries = record.log.clone();
            record.lost_entries.truncate(record.synced as usize);
        }
        record.corrupt = true;
        record.committed_at_start = None;
        record.synced = 0;
        record.hard_state = HardState::default();
    }

    /// Checks that a member abstains until it has synced everything that was committed when it
    /// started.
    pub(crate) fn check_abstention(&mut self, member: usize, abstains: bool) {
        let record = &mut self.members[member];
        if abstains {
            return;
        }
        record.corrupt = false;
        record.lost_entries = Vec::new();
        if let Some(committed) =
            record.committed_at_start.filter(|&committed| record.synced < committed)
        {
            let detail = format!(
                "member {} resumed voting with {} entries, but {} were committed when it started",
                member + 1,
                record.synced,
                committed
            );
            self.violate(Invariant::AbstainAfterDataLoss, detail);
        }
    }

    /// Checks and records the state that a process recovered at startup.
    pub fn on_started(&mut self, member: usize, recovered: &RecoveredState) {
        if self.members[member].disk_lost {
            let detail = format!("member {} rejoined after losing its disk", member + 1);
            return self.violate(Invariant::AbstainAfterDataLoss, detail);
        }
        if !self.members[member].corrupt {
            self.check_recovered_hard_state(member, recovered);
        }
        self.check_recovered_log(member, recovered);
        let applied = self.histories.ordinal(recovered.applied).unwrap_or(0);
        let committed_at_start = self.committed.len() as u64;
        let record = &mut self.members[member];
        if applied < record.snapshot {
            let detail = format!(
                "member {} recovered the snapshot at {}, but a newer one was durable",
                member + 1,
                recovered.applied
            );
            return self.violate(Invariant::MonotonicState, detail);
        }
        let synced = record.log.len() as u64;
        record.alive = true;
        record.incarnation += 1;
        record.term = recovered.hard_state.epoch;
        record.role = Role::Follower { leader: None };
        record.applied = applied;
        record.snapshot = applied;
        record.commit = applied;
        record.synced = synced;
        record.hard_state = recovered.hard_state;
        record.hard_state_synced = recovered.hard_state;
        record.pending.clear();
        record.committed_at_start.get_or_insert(committed_at_start);
        R::on_start(self, member, recovered);
    }

    fn check_recovered_hard_state(
        &mut self,
        member: usize,
        RecoveredState { hard_state: recovered, last, .. }: &RecoveredState,
    ) {
        let record = &self.members[member];
        let synced = record.hard_state_synced;
        let same = |hard_state: HardState| {
            (hard_state.epoch, hard_state.current, hard_state.vote)
                == (recovered.epoch, recovered.current, recovered.vote)
        };
        let preserved = recovered.epoch > synced.epoch
            || recovered.epoch == synced.epoch
                && (synced.vote.is_none() || recovered.vote == synced.vote);
        let was_written = same(synced)
            || R::accepts_recovered_hard_state(self, synced, *recovered, *last)
            || record.pending.iter().filter_map(|pending| pending.hard_state).any(same);
        // The commit index is only a hint, and a snapshot may raise it.
        let preserved = preserved && recovered.current >= synced.current;
        let preserved = preserved
            && (synced.committed..=self.committed_ahead.max(self.committed.len() as u64))
                .contains(&recovered.committed);
        if !preserved || !was_written {
            let detail =
                format!("member {} had synced {synced:?} but recovered {recovered:?}", member + 1);
            self.violate(Invariant::MonotonicState, detail);
        }
    }

    fn check_recovered_log(&mut self, member: usize, recovered: &RecoveredState) {
        let RecoveredState { base, runs, last, .. } = recovered;
        let chain = self.histories.log_up_to(*base).filter(|chain| {
            let at = chain.len().checked_sub(1);
            !R::SNAPSHOTS_ARE_COMMITTED
                || at.is_none_or(|at| self.committed.get(at) == chain.get(at))
        });
        let Some(mut log) = chain else {
            let detail = format!(
                "the log of member {} begins after {base}, which is not committed",
                member + 1
            );
            return self.violate(Invariant::SnapshotIntegrity, detail);
        };
        for &(first, length) in runs {
            for position in
                (0..length).map(|offset| Position::new(first.epoch, first.index + offset))
            {
                let known = self.histories.entry(position);
                let ordinal_matches =
                    self.histories.ordinal(position) == Some(log.len() as u64 + 1);
                let Some(logged) = known.filter(|_| ordinal_matches) else {
                    let detail = format!(
                        "member {} recovered entry {position}, which was never appended at that \
                         point in the log",
                        member + 1
                    );
                    return self.violate(Invariant::LogMatching, detail);
                };
                log.push(logged);
            }
        }
        let record = &self.members[member];
        let synced = record.synced as usize;
        if log.len() < synced || synced > 0 && log[synced - 1] != record.log[synced - 1] {
            let detail = format!(
                "member {} had synced {synced} entries, but recovered a log ending at {last}",
                member + 1
            );
            return self.violate(Invariant::SyncBeforeAck, detail);
        }
        self.members[member].log = log;
    }
}
