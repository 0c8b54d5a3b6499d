//! The decisions of a member, with their reasons. They are structured data; `Display` formats them
//! as sentences.

use alloc::collections::BTreeSet;
use consensus::{Configuration, NodeId, Position};
use core::fmt;
use core::time::Duration;

/// A member's decision and its reason. `Display` formats it as a log message.
///
/// "This member" is the one that emitted the decision with `Output::Explain`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Decision {
    /// This member started a campaign by requesting pre-votes or votes.
    Campaigned {
        /// Pre-votes or votes.
        kind: VoteKind,
        /// The term in which this member would lead.
        term: u64,
        /// The reason for campaigning.
        why: CampaignReason,
    },
    /// A campaign was due, but this member is ineligible.
    CampaignSkipped(Ineligibility),
    /// This member withdrew in favor of another pre-candidate, to avoid a split vote.
    Withdrew {
        /// The other pre-candidate.
        before: NodeId,
        /// The last entry of that pre-candidate's log.
        theirs: Position,
        /// The last entry of this member's log.
        mine: Position,
        /// If true, that pre-candidate campaigned first and can win. If false, it has a more
        /// up-to-date log, or an equal log and a higher id.
        asked_first: bool,
    },
    /// This member won the election.
    Won {
        /// The term of the election.
        term: u64,
        /// The number of votes received, including its own.
        votes: usize,
        /// The number of voters.
        of: usize,
    },
    /// This member received too many rejections to win.
    Lost {
        /// Pre-votes or votes.
        kind: VoteKind,
        /// The term in which this member would have led.
        term: u64,
        /// The number of rejections.
        against: usize,
        /// The number of voters.
        of: usize,
    },
    /// This member granted a pre-vote or a vote.
    Voted {
        /// The candidate.
        candidate: NodeId,
        /// Pre-vote or vote.
        kind: VoteKind,
        /// The term in which the candidate would lead.
        term: u64,
    },
    /// This member rejected or ignored a pre-vote or vote request.
    RejectedVote {
        /// The candidate.
        candidate: NodeId,
        /// Pre-vote or vote.
        kind: VoteKind,
        /// The term in which the candidate would lead.
        term: u64,
        /// The reason for the rejection.
        because: VoteRejection,
    },
    /// This member deferred a pre-vote request because of leader contact within the election
    /// timeout. It responds when that lease expires or the leader's address refuses connections.
    PreVoteDeferred {
        /// The waiting candidate.
        candidate: NodeId,
        /// The leader that holds the lease.
        leader: NodeId,
        /// The remaining lease time, unless the leader renews it.
        left: Duration,
    },
    /// This member adopted a higher term from a peer's message.
    AdoptedTerm {
        /// The new term.
        term: u64,
        /// The sender of the message.
        from: NodeId,
    },
    /// This member stepped down as leader.
    SteppedDown {
        /// The term that it led.
        term: u64,
        /// The reason for stepping down.
        because: StepDownReason,
    },
    /// This leader is trying to transfer leadership to a more suitable member.
    LeadershipTransfer {
        /// The reason for the transfer.
        because: StepDownReason,
    },
    /// This member detected from an overdue timer that its process was paused. It waits for the
    /// next heartbeat before it treats peers as failed.
    Paused {
        /// The time by which the timer was overdue.
        lasted: Duration,
    },
    /// This member sent its higher term to a stale leader. This unblocks a candidate that could
    /// neither win nor follow (etcd PR
    /// #5468).
    StaleLeader {
        /// The stale leader.
        leader: NodeId,
        /// The stale leader's term.
        theirs: u64,
        /// This member's term.
        mine: u64,
    },
    /// This member rejected an append because its log lacks the preceding entry.
    RejectedAppend {
        /// The leader that sent the append.
        leader: NodeId,
        /// The entry just before the new ones, in the leader's log.
        previous: Position,
        /// The last entry at which the two logs may match.
        hint: Position,
    },
    /// This member ignored an invalid message.
    ProtocolViolation {
        /// The sender.
        from: NodeId,
        /// A description of the problem.
        what: &'static str,
    },
    /// This member has [diverged](crate::Raft::has_diverged): its leader has committed a different
    /// history.
    ContradictsCommitted {
        /// The sender.
        from: NodeId,
        /// A position in the sender's log that cannot be in this member's.
        entry: Position,
        /// This member's commit index.
        committed: u64,
    },
    /// A follower lost entries that it had acknowledged. This leader resends them.
    FollowerLostEntries {
        /// The follower.
        follower: NodeId,
        /// The last index that the follower had acknowledged.
        matched: u64,
    },
    /// This leader is sending a snapshot to a follower that needs compacted entries.
    SendsSnapshot {
        /// The follower.
        to: NodeId,
        /// The index of the first entry that the follower needs.
        needs: u64,
        /// The last compacted index.
        base: u64,
    },
    /// This member rejected a received snapshot.
    RejectedSnapshot {
        /// The sender.
        from: NodeId,
        /// The index of the last entry that the snapshot covers.
        index: u64,
        /// This member's commit index.
        committed: u64,
    },
    /// This leader started a leadership transfer.
    Transfers {
        /// The transfer target.
        to: NodeId,
        /// The target's match index.
        matched: u64,
        /// The last index of the leader's log.
        last: u64,
    },
    /// A leadership transfer was rejected or aborted.
    TransferEnded {
        /// The transfer target.
        to: NodeId,
        /// The reason for the failure.
        because: &'static str,
    },
    /// This member learned that its disk has lost synced data, and abstains: see
    /// [`Raft::remember_peers`](crate::Raft::remember_peers).
    Forgot {
        /// The peer that has the evidence.
        from: NodeId,
        /// The index of a committed entry that this member had synced.
        synced: u64,
        /// The last index of this member's log.
        last: u64,
    },
    /// This member ended its abstention without a leader, because all other voters have responded.
    AllResponded {
        /// The term that this member entered, after all of theirs.
        term: u64,
        /// The position that a candidate's log must reach to get this member's vote.
        longest: Position,
    },
    /// This member resumed voting after data loss: it has persisted all entries that a leader
    /// confirmed as committed.
    VotesAgain {
        /// This member's commit index.
        committed: u64,
    },
    /// A membership change was applied and has taken effect.
    MembersChanged {
        /// The new membership.
        configuration: Configuration,
        /// The outgoing voters of a joint configuration, whose quorum is also required. Otherwise
        /// empty.
        old: BTreeSet<NodeId>,
    },
    /// A non-leader shared its commit position because no leader could be elected.
    CommitReceived {
        /// The sender.
        from: NodeId,
        /// The last entry that the sender knows to be committed.
        entry: Position,
    },
    /// This leader rejected a membership change because an earlier one may be pending.
    ChangeWaits {
        /// The index that must be applied before a change is accepted.
        entry: u64,
        /// This member's applied index.
        applied: u64,
    },
    /// This member dropped a message that only the leader can handle.
    NotLeader {
        /// The sender.
        from: NodeId,
        /// The kind of request.
        what: &'static str,
    },
}

/// The two rounds of an election.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VoteKind {
    /// The pre-vote, which tests whether the member could win without changing any term or vote
    /// (thesis §9.6).
    Pre,
    /// The vote (§5.2).
    Real,
}

/// The reason for a campaign.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CampaignReason {
    /// The member lost contact with its leader.
    Silence {
        /// The leader.
        leader: NodeId,
        /// Time since the last contact.
        lasted: Duration,
    },
    /// No leader was known.
    NoLeader {
        /// Time without a leader.
        lasted: Duration,
    },
    /// The previous election ended without a winner.
    Undecided,
    /// The leader's address refuses connections, so its process has exited.
    LinkRefused {
        /// The leader.
        leader: NodeId,
    },
    /// The member won the pre-vote.
    PreVoteWon {
        /// The number of pre-votes received, including its own.
        votes: usize,
        /// The number of voters.
        of: usize,
    },
    /// The leader is transferring leadership to the member (thesis §3.10).
    Transfer {
        /// The leader.
        leader: NodeId,
    },
    /// The member is the only voter.
    Alone,
}

/// The reason why a member cannot campaign.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ineligibility {
    /// The member is not a voter in its own configuration.
    NotAVoter,
    /// The disk is stalled, so the member could not persist its own vote.
    DiskStuck {
        /// Age of the oldest pending write.
        lasted: Duration,
    },
    /// A snapshot is being installed.
    Installing,
    /// A committed membership change may still be unapplied. The campaign starts once it is
    /// applied.
    ChangeNotApplied {
        /// The commit index.
        committed: u64,
        /// The applied index.
        applied: u64,
    },
    /// The log lacks an entry that a peer has reported as committed.
    LacksCommitted {
        /// That entry.
        entry: Position,
    },
}

/// The reason for rejecting a vote or pre-vote request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VoteRejection {
    /// The voter had leader contact within the election timeout (thesis §4.2.3).
    Lease {
        /// The leader.
        leader: NodeId,
        /// The remaining lease time, unless the leader renews it.
        left: Duration,
    },
    /// The voter is the leader.
    Leads,
    /// The voter may have granted a lease before it restarted. With lease reads, it waits an
    /// election timeout before voting.
    LeaseBeforeRestart {
        /// The remaining wait.
        left: Duration,
    },
    /// The candidate's log is behind the voter's (§5.4.1).
    LogBehind {
        /// The last entry of the candidate's log.
        theirs: Position,
        /// The last entry of the voter's log.
        mine: Position,
    },
    /// The voter already voted for another candidate in this term.
    AlreadyVoted {
        /// The other candidate.
        candidate: NodeId,
    },
    /// This term has a leader.
    LeaderKnown {
        /// The leader.
        leader: NodeId,
    },
    /// The candidate's term is stale.
    LowerTerm {
        /// The voter's term.
        mine: u64,
    },
    /// The voter is also campaigning, with an equal log and a higher id.
    IsCandidate,
    /// The voter's disk may have lost votes, and no leader has confirmed a commit index to it yet.
    Abstains,
    /// The candidate's log lacks an entry that a peer has reported as committed.
    LacksCommitted {
        /// That entry.
        entry: Position,
    },
}

impl VoteRejection {
    /// Preferred name of [`Self::IsCandidate`].
    pub const ALSO_CAMPAIGNING: Self = Self::IsCandidate;
}

/// The reason why a leader stepped down.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StepDownReason {
    /// The leader had no contact with a quorum for more than an election timeout. Or a quorum has
    /// stopped responding to either appends or heartbeats; [`Decision::LeadershipTransfer`] then
    /// precedes the decision to step down.
    QuorumLost {
        /// The number of recently active voters, including the leader.
        active: usize,
        /// The number of voters.
        of: usize,
        /// Time since the last contact with a quorum.
        lasted: Duration,
    },
    /// A local log write has been pending for more than an election timeout, while a quorum of
    /// followers has synced the same entries.
    DiskStuck {
        /// Age of the pending write.
        lasted: Duration,
    },
    /// The leader is no longer a voter.
    NotAVoter,
    /// The leader discovered a higher term.
    HigherTerm {
        /// The higher term.
        term: u64,
        /// The member that reported it.
        from: NodeId,
    },
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Decision::Campaigned { kind: VoteKind::Pre, term, why } => {
                write!(f, "started a pre-vote for term {term}: {why}")
            }
            Decision::Campaigned { kind: VoteKind::Real, term, why } => {
                write!(f, "started an election in term {term}: {why}")
            }
            Decision::CampaignSkipped(reason) => write!(f, "cannot campaign: {reason}"),
            Decision::Withdrew { before, asked_first: true, .. } => {
                write!(f, "withdrew in favor of {before}, which campaigned first")
            }
            Decision::Withdrew { before, theirs, mine, asked_first: false } => {
                write!(
                    f,
                    "withdrew in favor of {before}: its log ends at {theirs}, the local log at \
                     {mine}"
                )?;
                if theirs == mine { f.write_str(", and its id is higher") } else { Ok(()) }
            }
            Decision::Won { term, votes, of } => {
                write!(f, "won the election of term {term}: {votes} of {of} votes")
            }
            Decision::Lost { kind, term, against, of } => {
                write!(f, "lost the {kind} of term {term}: {against} of {of} voters rejected it")
            }
            Decision::Voted { candidate, kind: VoteKind::Pre, term } => {
                write!(f, "granted a pre-vote to {candidate} for term {term}")
            }
            Decision::Voted { candidate, kind: VoteKind::Real, term } => {
                write!(f, "voted for {candidate} in term {term}")
            }
            Decision::RejectedVote { candidate, kind, term, because } => {
                write!(f, "rejected the {kind} request of {candidate} for term {term}: {because}")
            }
            Decision::PreVoteDeferred { candidate, leader, left } => {
                write!(
                    f,
                    "deferred the request of {candidate}: lease of {leader} has {} left",
                    DisplayDuration(*left)
                )
            }
            Decision::LeadershipTransfer {
                because: StepDownReason::QuorumLost { active, of, lasted },
            } => write!(
                f,
                "transferring leadership: only {active} of {of} voters responded to both appends \
                 and heartbeats in the last {}",
                DisplayDuration(*lasted)
            ),
            Decision::LeadershipTransfer { because } => {
                write!(f, "transferring leadership: {because}")
            }
            Decision::Paused { lasted } => {
                write!(
                    f,
                    "paused for at least {}: waiting for the next heartbeat",
                    DisplayDuration(*lasted)
                )
            }
            Decision::AdoptedTerm { term, from } => write!(f, "adopted term {term} from {from}"),
            Decision::SteppedDown { term, because } => {
                write!(f, "stepped down in term {term}: {because}")
            }
            Decision::StaleLeader { leader, theirs, mine } => {
                write!(f, "reported term {mine} to {leader}, the stale leader of term {theirs}")
            }
            Decision::RejectedAppend { leader, previous, hint } => {
                write!(
                    f,
                    "rejected an append from {leader}: no entry {previous}; the logs may match up \
                     to {hint}"
                )
            }
            Decision::ProtocolViolation { from, what } => {
                write!(f, "ignored a message from {from}: {what}")
            }
            Decision::ContradictsCommitted { from, entry, committed } => {
                write!(
                    f,
                    "diverged: entry {entry} of leader {from} conflicts with the local log (commit \
                     index {committed})"
                )
            }
            Decision::FollowerLostEntries { follower, matched } => {
                write!(
                    f,
                    "{follower} lost entries that it had acknowledged up to index {matched}: \
                     resending the log"
                )
            }
            Decision::SendsSnapshot { to, needs, base } => {
                write!(
                    f,
                    "sending a snapshot to {to}, which needs entry {needs}: the log is compacted \
                     up to index {base}"
                )
            }
            Decision::RejectedSnapshot { from, index, committed } => {
                write!(
                    f,
                    "rejected a snapshot from {from} at index {index}: the local commit index is \
                     {committed}"
                )
            }
            Decision::Transfers { to, matched, last } => {
                write!(
                    f,
                    "transferring leadership to {to} (match index {matched}, last index {last})"
                )
            }
            Decision::TransferEnded { to, because } => {
                write!(f, "did not transfer leadership to {to}: {because}")
            }
            Decision::Forgot { from, synced, last } => write!(
                f,
                "lost synced data: {from} knows that this member had entry {synced}, but its log \
                 ends at {last}. It votes again once it has caught up, or all other voters have \
                 responded"
            ),
            Decision::AllResponded { term, longest } => {
                write!(
                    f,
                    "all other voters have responded: votes from term {term} on, for a log that \
                     reaches {longest}"
                )
            }
            Decision::VotesAgain { committed } => {
                write!(f, "resumed voting: the log is durable up to commit index {committed}")
            }
            Decision::MembersChanged { configuration, old } => {
                write!(f, "voters are now {}", MemberList(&configuration.voters))?;
                if !old.is_empty() {
                    write!(f, ", in joint consensus with {}", MemberList(old))?;
                }
                if configuration.learners.iter().any(|learner| !old.contains(learner)) {
                    write!(
                        f,
                        "; learners are {}",
                        MemberList(&configuration.learners.difference(old).copied().collect())
                    )?;
                }
                Ok(())
            }
            Decision::CommitReceived { from, entry } => {
                write!(f, "learned from {from} that entry {entry} is committed")
            }
            Decision::ChangeWaits { entry, applied } => {
                write!(
                    f,
                    "rejecting membership changes until entry {entry} is applied (applied index \
                     {applied})"
                )
            }
            Decision::NotLeader { from, what } => {
                write!(f, "dropped a {what} request from {from}: not the leader")
            }
        }
    }
}

impl fmt::Display for VoteKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            VoteKind::Pre => "pre-vote",
            VoteKind::Real => "vote",
        })
    }
}

impl fmt::Display for CampaignReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CampaignReason::Silence { leader, lasted } => {
                write!(f, "no heartbeat from {leader} for {}", DisplayDuration(*lasted))
            }
            CampaignReason::NoLeader { lasted } => {
                write!(f, "no leader for {}", DisplayDuration(*lasted))
            }
            CampaignReason::Undecided => f.write_str("the last election had no result"),
            CampaignReason::LinkRefused { leader } => write!(f, "connection to {leader} refused"),
            CampaignReason::PreVoteWon { votes, of } => {
                write!(f, "received {votes} of {of} pre-votes")
            }
            CampaignReason::Transfer { leader } => write!(f, "{leader} is transferring leadership"),
            CampaignReason::Alone => f.write_str("this member is the only voter"),
        }
    }
}

impl fmt::Display for Ineligibility {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Ineligibility::NotAVoter => f.write_str("not a voter"),
            Ineligibility::DiskStuck { lasted } => {
                write!(f, "WAL write pending for {}", DisplayDuration(*lasted))
            }
            Ineligibility::LacksCommitted { entry } => {
                write!(f, "the log lacks entry {entry}, which a peer has committed")
            }
            Ineligibility::Installing => f.write_str("a snapshot is being installed"),
            Ineligibility::ChangeNotApplied { committed, applied } => {
                write!(
                    f,
                    "a membership change may be pending between applied index {applied} and commit \
                     index {committed}"
                )
            }
        }
    }
}

impl fmt::Display for VoteRejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            VoteRejection::Lease { leader, left } => {
                write!(f, "lease of {leader} has {} left", DisplayDuration(*left))
            }
            VoteRejection::Leads => f.write_str("this member is the leader"),
            VoteRejection::LeaseBeforeRestart { left } => {
                write!(f, "a previously granted lease may have {} left", DisplayDuration(*left))
            }
            VoteRejection::LogBehind { theirs, mine } => {
                write!(f, "the candidate's log ends at {theirs}, the local log at {mine}")
            }
            VoteRejection::LacksCommitted { entry } => {
                write!(f, "the candidate's log lacks entry {entry}, which a peer has committed")
            }
            VoteRejection::AlreadyVoted { candidate } => write!(f, "already voted for {candidate}"),
            VoteRejection::LeaderKnown { leader } => {
                write!(f, "{leader} is the leader of this term")
            }
            VoteRejection::LowerTerm { mine } => write!(f, "the current term is {mine}"),
            VoteRejection::Abstains => {
                f.write_str("this member lost synced data and has not caught up with a leader yet")
            }
            &VoteRejection::ALSO_CAMPAIGNING => {
                f.write_str("this member is also campaigning, with an equal log and a higher id")
            }
        }
    }
}

impl fmt::Display for StepDownReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StepDownReason::QuorumLost { active, of, lasted } => {
                write!(
                    f,
                    "only {active} of {of} voters active in the last {}",
                    DisplayDuration(*lasted)
                )
            }
            StepDownReason::DiskStuck { lasted } => {
                write!(f, "WAL write pending for {}", DisplayDuration(*lasted))
            }
            StepDownReason::NotAVoter => f.write_str("no longer a voter"),
            StepDownReason::HigherTerm { term, from } => write!(f, "{from} has term {term}"),
        }
    }
}

/// Displays members, separated by commas.
struct MemberList<'a>(&'a BTreeSet<NodeId>);

impl fmt::Display for MemberList<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, member) in self.0.iter().enumerate() {
            write!(f, "{}{member}", if index == 0 { "" } else { ", " })?;
        }
        Ok(())
    }
}

/// Displays a duration: milliseconds below a second, then seconds with one decimal.
struct DisplayDuration(Duration);

impl fmt::Display for DisplayDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.as_millis() {
            millis @ ..1_000 => write!(f, "{millis} ms"),
            millis => write!(f, "{}.{} s", millis / 1_000, millis / 100 % 10),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    #[test]
    fn display_formats_decisions() {
        let campaigned = Decision::Campaigned {
            kind: VoteKind::Pre,
            term: 5,
            why: CampaignReason::Silence {
                leader: NodeId(3),
                lasted: Duration::from_millis(1_249),
            },
        };
        assert_eq!(
            campaigned.to_string(),
            "started a pre-vote for term 5: no heartbeat from 3 for 1.2 s"
        );
        let rejected = Decision::RejectedVote {
            candidate: NodeId(2),
            kind: VoteKind::Real,
            term: 6,
            because: VoteRejection::LogBehind {
                theirs: Position::new(4, 17),
                mine: Position::new(5, 3),
            },
        };
        assert_eq!(
            rejected.to_string(),
            "rejected the vote request of 2 for term 6: the candidate's log ends at (4, 17), the \
             local log at (5, 3)"
        );
        let stepped_down = Decision::SteppedDown {
            term: 5,
            because: StepDownReason::QuorumLost {
                active: 1,
                of: 3,
                lasted: Duration::from_millis(1_000),
            },
        };
        assert_eq!(
            stepped_down.to_string(),
            "stepped down in term 5: only 1 of 3 voters active in the last 1.0 s"
        );
        let voters = |ids: [u64; 2]| Configuration::of(ids.map(NodeId));
        let learners = [NodeId(1), NodeId(9)].into();
        let configuration = Configuration { learners, ..voters([2, 3]) };
        let changed = Decision::MembersChanged { configuration, old: voters([1, 2]).voters };
        assert_eq!(
            changed.to_string(),
            "voters are now 2, 3, in joint consensus with 1, 2; learners are 9"
        );
    }
}
