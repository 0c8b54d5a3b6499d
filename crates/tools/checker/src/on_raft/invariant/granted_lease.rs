//! Invariant 12 at one voter: with lease reads, a member casts no vote within a lease that it has
//! granted, except in a transfer.
//!
//! A broken promise causes a stale read only if a whole quorum breaks it at the right moment, so it
//! is checked directly.

use crate::checker::{Checker, id};
use crate::invariant::Invariant;
use crate::on_raft::RaftRules;
use crate::on_raft::input_record::{CheckerMessageSummary, InputSummary};
use consensus::{Instant, Output};
use raft::{Body, Decision, Message, VoteKind};

/// A member's promise to the leader of `term`, on its own clock. It outlasts that term.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GrantedLease {
    term: u64,
    until: Instant,
}

impl Checker<RaftRules> {
    /// Checks the votes of a step, and records the lease that the step grants.
    pub(crate) fn check_granted_lease(
        &mut self,
        member: usize,
        now: Instant,
        input: InputSummary,
        outputs: &[Output<Message, Decision>],
        raft: &raft::Raft,
    ) {
        if !self.protocol.settings.lease_reads {
            return;
        }

        let protocol = &self.members[member].protocol;
        if let Some(lease) = protocol.granted_lease.filter(|lease| now < lease.until) {
            let is_transfer_request = matches!(
                input,
                InputSummary::Received {
                    message: CheckerMessageSummary::VoteRequest { transfer: true, .. },
                    ..
                }
            );
            let is_transfer_target = protocol.transfer_term >= lease.term;
            let vote_term =
                |output: &Output<Message, Decision>| match output {
                    Output::Explain(Decision::Voted { kind: VoteKind::Real, term, .. })
                        if !is_transfer_request =>
                    {
                        Some(*term)
                    }
                    Output::Explain(Decision::Campaigned {
                        kind: VoteKind::Real, term, ..
                    }) if !is_transfer_target => Some(*term),
                    _ => None,
                };
            // A vote in the lease's own term cannot elect another leader.
            if let Some(term) = outputs.iter().filter_map(vote_term).find(|&term| term > lease.term)
            {
                let detail = format!(
                    "member {} voted in term {term}, but the lease that it granted in term {} has \
                     {} ms left",
                    member + 1,
                    lease.term,
                    lease.until.since(now).as_millis()
                );
                self.violate(Invariant::LeaseHasOneLeader, detail);
            }
        }

        let protocol = &mut self.members[member].protocol;
        if let InputSummary::Received { from, term, message: CheckerMessageSummary::LeaderContact } =
            input
            && term == raft.term()
            && raft.leader() == Some(id(from))
        {
            protocol.granted_lease =
                Some(GrantedLease { term, until: now + self.protocol.settings.election_timeout });
        }
        if outputs.iter().any(is_acknowledgement) {
            protocol.acknowledged_lease = protocol.granted_lease;
        }
    }
}

fn is_acknowledgement(output: &Output<Message, Decision>) -> bool {
    matches!(
        output,
        Output::Send {
            message: Message { body: Body::HeartbeatAck { .. } | Body::Appended { .. }, term: 1.. },
            ..
        }
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{CheckedCore, RaftCheckerState, RecoveredState, SharedChecker};
    use consensus::{Configuration, Consensus, HardState, Input, Position};
    use std::time::Duration;

    /// Starts a member that honors no lease, under a checker that expects lease reads.
    fn start(checker: &SharedChecker<RaftRules>) -> CheckedCore<RaftRules> {
        let hard_state = HardState { epoch: 1, ..HardState::default() };
        let zero = Position::ZERO;
        let state = RecoveredState {
            hard_state,
            base: zero,
            runs: Vec::new(),
            last: zero,
            applied: zero,
            configuration: None,
        };
        checker.borrow_mut().members[0].hard_state_synced = hard_state;
        checker.borrow_mut().on_started(0, &state);

        let configuration = checker.borrow().configurations[0].clone();
        let recovered = raft::Recovered {
            hard_state,
            base: zero,
            terms: Vec::new(),
            last: 0,
            applied: zero,
            configuration,
        };
        let config = raft::Config { vote_lease: false, ..raft::Config::new(id(0)) };
        CheckedCore::new(raft::Raft::new(config, recovered, 1, Instant::ZERO), 0, checker.clone())
    }

    /// The invariant that a vote breaks `delay` after a heartbeat.
    fn vote_after_heartbeat(delay: Duration, transfer: bool, restarts: bool) -> Option<Invariant> {
        let configuration = Configuration::of((0..3).map(id));
        let config = raft::Config { lease_reads: true, ..raft::Config::new(id(0)) };
        let record = RaftCheckerState::new(&config, configuration.clone());
        let checker = SharedChecker::new(Checker::new(3, 3, configuration, record, |_| 0));
        let mut core = start(&checker);

        let message =
            Message { term: 1, body: Body::Heartbeat { commit: 0, context: Default::default() } };
        core.step(Instant::ZERO, Input::Receive { from: id(1), message }, &mut Vec::new());
        if restarts {
            checker.borrow_mut().on_exit(0);
            core = start(&checker);
        }

        let message =
            Message { term: 2, body: Body::RequestVote { last: Position::ZERO, transfer } };
        core.step(Instant::ZERO + delay, Input::Receive { from: id(2), message }, &mut Vec::new());
        checker.violation().map(|violation| violation.invariant)
    }

    #[test]
    fn vote_within_granted_lease_is_a_violation_even_after_a_restart() {
        let timeout = raft::Config::new(id(0)).election_timeout;
        for restarts in [false, true] {
            assert_eq!(
                vote_after_heartbeat(timeout / 2, false, restarts),
                Some(Invariant::LeaseHasOneLeader)
            );
            assert_eq!(vote_after_heartbeat(timeout / 2, true, restarts), None);
            assert_eq!(vote_after_heartbeat(timeout, false, restarts), None);
        }
    }
}
