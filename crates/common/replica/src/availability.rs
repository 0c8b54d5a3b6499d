//! Decides when a member that cannot serve *withdraws*: it disconnects its clients and closes its
//! client ports, so that clients and load balancers treat it like a process that has exited. Its
//! peer and monitoring ports stay open, and report the reason.
//!
//! ```text
//!   available ── impaired, and the others can serve, for the grace period ──▶ withdrawn
//!       ▲──────────── no longer impaired, or the others cannot serve either ──────┘
//! ```
//!
//! A member withdraws only where the original would have exited. A slow or lagging member keeps
//! serving what it can.
//!
//! Clients gain nothing if no other member can serve them. A fault that all members share therefore
//! disconnects no client. Withdrawal does not affect votes or replication, so it cannot cost the
//! quorum.

use consensus::Instant;
use core::time::Duration;

/// Time for which a removed member completes the requests that follow its removal, as in Go etcd.
const REMOVAL_GRACE: Duration = Duration::from_secs(1);

/// The reason that a running member cannot serve.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Impairment {
    Removed,
    Repairing,
    DiskFull,
    /// The member is behind because its disk was full, or has no room for a snapshot.
    CatchingUp,
}

/// A member's knowledge of the others. An *able* member is reachable, and not known to be impaired.
#[derive(Clone, Copy, Debug, Default)]
pub struct PeerAbility {
    /// The number of voters, which may include this member.
    pub voters: usize,
    pub able_other_voters: usize,
    /// Whether another member leads, and is able. Its quorum may include this member.
    pub has_able_leader: bool,
}

/// The withdrawal state of one member.
#[derive(Debug)]
pub struct Availability {
    grace: Duration,
    /// Since when clients have been better off elsewhere.
    since: Option<Instant>,
    withdrawal: Option<Impairment>,
}

impl Impairment {
    /// Whether a restart would undo the member's progress. Its liveness probes must then pass, or
    /// it might never recover.
    pub fn is_recovery(self) -> bool {
        matches!(self, Impairment::Repairing | Impairment::CatchingUp)
    }

    /// The explanation for probes, clients and the log.
    pub fn reason(self) -> &'static str {
        match self {
            Impairment::Removed => "this member was removed from the cluster",
            Impairment::Repairing => {
                "this member is repairing its data file: it is waiting for a snapshot from a peer"
            }
            Impairment::DiskFull => {
                "this member's disk is full: it serves again when it has room and has caught up"
            }
            Impairment::CatchingUp => {
                "this member is catching up with the leader after it ran out of disk space"
            }
        }
    }
}

impl PeerAbility {
    /// Whether the able voters form a quorum without this member.
    pub fn has_quorum(self) -> bool {
        self.able_other_voters > self.voters / 2
    }
}

impl Availability {
    /// `grace` is the time for which clients wait for the end of a catch-up.
    pub fn new(grace: Duration) -> Availability {
        Availability { grace, since: None, withdrawal: None }
    }

    /// Returns the reason for which the member is withdrawn, if it is. Call this periodically.
    pub fn decide(
        &mut self,
        now: Instant,
        impairment: Option<Impairment>,
        peers: PeerAbility,
    ) -> Option<Impairment> {
        let has_quorum = peers.has_quorum();
        let (others_can_serve, grace) = match impairment {
            None => (false, Duration::ZERO),
            Some(Impairment::Removed) => (true, REMOVAL_GRACE),
            // These members acknowledge entries, so a leader can serve with their help.
            Some(Impairment::Repairing) => (has_quorum || peers.has_able_leader, Duration::ZERO),
            Some(Impairment::CatchingUp) => (has_quorum || peers.has_able_leader, self.grace),
            Some(Impairment::DiskFull) => (has_quorum, Duration::ZERO),
        };

        self.since = others_can_serve.then(|| self.since.unwrap_or(now));
        let is_due =
            self.since.is_some_and(|since| self.withdrawal.is_some() || now.since(since) >= grace);
        self.withdrawal = if is_due { impairment } else { None };
        self.withdrawal
    }

    /// The last decision.
    pub fn withdrawal(&self) -> Option<Impairment> {
        self.withdrawal
    }
}

#[cfg(test)]
mod tests {
    use super::Impairment::{CatchingUp, DiskFull, Removed, Repairing};
    use super::*;

    /// Whether one voter of three is withdrawn in each second, given its impairment and the number
    /// of able peers.
    fn withdrawals<const N: usize>(samples: [(Option<Impairment>, usize); N]) -> [bool; N] {
        let mut availability = Availability::new(Duration::from_secs(2));
        let mut now = Instant::ZERO;
        samples.map(|(impairment, able_other_voters)| {
            now = now + Duration::from_secs(1);
            let peers = PeerAbility {
                voters: 3,
                able_other_voters,
                has_able_leader: able_other_voters > 0,
            };
            availability.decide(now, impairment, peers).is_some()
        })
    }

    #[test]
    fn full_member_withdraws_at_once_and_until_it_has_caught_up() {
        assert_eq!(
            withdrawals([(Some(DiskFull), 2), (Some(CatchingUp), 2), (None, 2)]),
            [true, true, false]
        );
    }

    #[test]
    fn fault_of_a_majority_withdraws_no_member() {
        for sample in [(Some(DiskFull), 1), (Some(Repairing), 0), (Some(CatchingUp), 0)] {
            assert_eq!(withdrawals([sample; 4]), [false; 4], "{sample:?}");
        }
    }

    #[test]
    fn grace_period_starts_when_the_others_recover_and_withdrawal_ends_when_they_fail() {
        let samples = [0, 0, 2, 2, 2, 0].map(|able| (Some(CatchingUp), able));
        assert_eq!(withdrawals(samples), [false, false, false, false, true, false]);
    }

    #[test]
    fn witness_and_removed_member_need_no_quorum_of_others() {
        assert_eq!(withdrawals([(Some(Repairing), 1)]), [true]);
        assert_eq!(withdrawals([(Some(Removed), 0); 2]), [false, true]);
    }
}
