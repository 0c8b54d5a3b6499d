//! Invariants 2, 3, 7, 8 and 22: synced data survives a restart, and no message is sent before the sync that it depends on.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::system_under_test::SystemUnderTest;
use consensus::{Configuration, Position, Promise, Role, Ticket};

/// State recovered from disk at startup.
#[derive(Clone, Debug)]
pub(crate) struct RecoveredState {
    pub(crate) promise: Promise,
    pub(crate) base: Position,
    /// (first position, length) of each run of entries after the base, in order.
    pub(crate) runs: Vec<(Position, u64)>,
    pub(crate) last: Position,
    /// The last position in the newest snapshot.
    pub(crate) applied: Position,
    /// The configuration in the snapshot, if it has one.
    pub(crate) configuration: Option<Configuration>,
}

impl<P: SystemUnderTest> Checker<P> {
    /// Checks a request to persist a new hard state.
    pub(crate) fn on_promise(&mut self, member: usize, promise: Promise) {
        let before = std::mem::replace(&mut self.members[member].promise, promise);
        if promise.epoch < before.epoch || promise.current < before.current || promise.committed < before.committed {
            let what = format!("hard state of member {} regressed from {before:?} to {promise:?}", member + 1);
            self.violate(Invariant::NothingGoesBack, what);
        }
        P::on_promise(self, member, before, promise);
    }

    /// Records that all writes up to `ticket` are synced.
    pub(crate) fn synced(&mut self, member: usize, ticket: Ticket) {
        while self.members[member].pending.front().is_some_and(|pending| pending.ticket <= ticket) {
            let record = &mut self.members[member];
            let pending = record.pending.pop_front().expect("there is a pending write");
            record.synced = record.synced.max(pending.upto);
            if let Some(promise) = pending.promise {
                record.promise_synced = promise;
                P::promise_synced(self, member, promise);
            }
        }
    }

    /// Checks that entries are acknowledged only after they and the term are synced.
    pub(crate) fn check_append_synced(&mut self, member: usize, term: u64, upto: u64) {
        let record = &self.members[member];
        if record.synced < upto || record.promise_synced.epoch < term {
            let what = format!(
                "member {} acknowledged {upto} entries in term {term}, but has synced only {} entries and term {}",
                member + 1,
                record.synced,
                record.promise_synced.epoch
            );
            self.violate(Invariant::SyncedBeforeSaid, what);
        }
    }

    pub(crate) fn died(&mut self, member: usize) {
        let record = &mut self.members[member];
        record.alive = false;
        record.role = Role::Follower { leader: None };
    }

    /// Records a disk wipe after which the member must never rejoin.
    pub(crate) fn wiped(&mut self, member: usize) {
        self.members[member].disk_lost = true;
    }

    /// Records a disk wipe after which the member may rejoin, once a leader has resynchronized it.
    pub(crate) fn emptied(&mut self, member: usize) {
        self.damaged(member);
        let record = &mut self.members[member];
        record.snapshot = 0;
        record.promise_synced = Promise::default();
        record.pending.clear();
    }

    /// Records corruption of synced data. The member's remaining data is not counted until it learns the commit index from a
    /// leader.
    pub(crate) fn damaged(&mut self, member: usize) {
        let record = &mut self.members[member];
        if !record.damaged {
            record.lost_entries = record.log.clone();
            record.lost_entries.truncate(record.synced as usize);
        }
        record.damaged = true;
        record.synced = 0;
        record.promise = Promise::default();
    }

    /// Checks that a member abstains until it has synced everything that was committed when it started.
    pub(crate) fn check_abstention(&mut self, member: usize, abstains: bool) {
        let record = &mut self.members[member];
        if abstains {
            return;
        }
        record.damaged = false;
        record.lost_entries = Vec::new();
        if record.synced < record.committed_at_start {
            let what = format!(
                "member {} resumed voting with {} entries, but {} were committed when it started",
                member + 1,
                record.synced,
                record.committed_at_start
            );
            self.violate(Invariant::StrangersAbstain, what);
        }
    }

    /// Checks and records the state that a process recovered at startup.
    pub(crate) fn started(&mut self, member: usize, found: &RecoveredState) {
        if self.members[member].disk_lost {
            let what = format!("member {} rejoined after losing its disk", member + 1);
            return self.violate(Invariant::StrangersAbstain, what);
        }
        if !self.members[member].damaged {
            self.check_promise_kept(member, found);
        }
        self.check_log_kept(member, found);
        let applied = self.histories.place(found.applied).unwrap_or(0);
        let committed_at_start = self.committed.len() as u64;
        let record = &mut self.members[member];
        if applied < record.snapshot {
            let what =
                format!("member {} recovered the snapshot at {}, but a newer one was durable", member + 1, found.applied);
            return self.violate(Invariant::NothingGoesBack, what);
        }
        let synced = record.log.len() as u64;
        record.alive = true;
        record.incarnation += 1;
        record.term = found.promise.epoch;
        record.role = Role::Follower { leader: None };
        (record.applied, record.snapshot, record.commit) = (applied, applied, applied);
        record.synced = synced;
        (record.promise, record.promise_synced) = (found.promise, found.promise);
        record.pending.clear();
        record.committed_at_start = committed_at_start;
        P::on_start(self, member, found);
    }

    fn check_promise_kept(&mut self, member: usize, RecoveredState { promise: found, last, .. }: &RecoveredState) {
        let record = &self.members[member];
        let synced = record.promise_synced;
        let same = |promise: Promise| (promise.epoch, promise.current, promise.vote) == (found.epoch, found.current, found.vote);
        let kept =
            found.epoch > synced.epoch || found.epoch == synced.epoch && (synced.vote.is_none() || found.vote == synced.vote);
        let made = same(synced)
            || P::accepts_recovered_promise(synced, *found, *last)
            || record.pending.iter().filter_map(|pending| pending.promise).any(same);
        // The commit index is only a hint, and a snapshot may raise it.
        let kept = kept && found.current >= synced.current;
        let kept = kept && (synced.committed..=self.committed.len() as u64).contains(&found.committed);
        if !kept || !made {
            let what = format!("member {} had synced {synced:?} but recovered {found:?}", member + 1);
            self.violate(Invariant::NothingGoesBack, what);
        }
    }

    fn check_log_kept(&mut self, member: usize, found: &RecoveredState) {
        let RecoveredState { base, runs, last, .. } = found;
        let chain = self.histories.log_up_to(*base).filter(|chain| {
            let at = chain.len().checked_sub(1);
            !P::SNAPSHOTS_ARE_COMMITTED || at.is_none_or(|at| self.committed.get(at) == chain.get(at))
        });
        let Some(mut log) = chain else {
            let what = format!("the log of member {} begins after {base}, which is not committed", member + 1);
            return self.violate(Invariant::SnapshotsAreWhole, what);
        };
        for &(first, length) in runs {
            for position in (0..length).map(|after| Position::new(first.epoch, first.index + after)) {
                let known = self.histories.entry(position);
                let here = self.histories.place(position) == Some(log.len() as u64 + 1);
                let Some(logged) = known.filter(|_| here) else {
                    let what = format!("member {} recovered entry {position}, which was never appended at that point in the log", member + 1);
                    return self.violate(Invariant::LogMatching, what);
                };
                log.push(logged);
            }
        }
        let record = &self.members[member];
        let synced = record.synced as usize;
        if log.len() < synced || synced > 0 && log[synced - 1] != record.log[synced - 1] {
            let what = format!("member {} had synced {synced} entries, but recovered a log ending at {last}", member + 1);
            return self.violate(Invariant::SyncedBeforeSaid, what);
        }
        self.members[member].log = log;
    }
}
