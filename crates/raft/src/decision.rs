//! The decisions of a member, with their reasons. They are structured data; `Display` formats them as sentences.

use alloc::collections::BTreeSet;
use consensus::{Configuration, NodeId, Position};
use core::fmt;
use core::time::Duration;

/// A decision of a member, with its reason. `Display` makes a sentence of it, for logs and for people.
///
/// "This member" is the one whose `Raft` emitted the decision with `Output::Explain`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Decision {
    /// This member stood for election: it asked the others for pre-votes, or for votes.
    Stood {
        /// Pre-votes or votes.
        ballot: VoteKind,
        /// The term in which this member would lead.
        term: u64,
        /// Why it stood.
        why: CampaignReason,
    },
    /// It was time to stand for election, but this member must not.
    DidNotStand(Ineligibility),
    /// This member let another pre-candidate go first, so that the two do not split the vote.
    StoodBack {
        /// The other pre-candidate.
        before: NodeId,
        /// The last entry of the other's log.
        theirs: Position,
        /// The last entry of this member's log.
        mine: Position,
        /// True: the other asked before this member stood at all, and may win. False: the other has the better log, or an equal log and the
        /// greater id.
        asked_first: bool,
    },
    /// This member won the election and leads.
    Won {
        /// The term that it leads.
        term: u64,
        /// How many members voted for it, itself included.
        votes: usize,
        /// The number of voters.
        of: usize,
    },
    /// So many voters said no that this member can no longer win.
    Lost {
        /// Pre-votes or votes.
        ballot: VoteKind,
        /// The term in which this member would have led.
        term: u64,
        /// How many voters said no.
        against: usize,
        /// The number of voters.
        of: usize,
    },
    /// This member gave a candidate its pre-vote or its vote.
    Voted {
        /// The candidate.
        candidate: NodeId,
        /// Pre-vote or vote.
        ballot: VoteKind,
        /// The term in which the candidate would lead.
        term: u64,
    },
    /// This member did not give a candidate its pre-vote or its vote. It answered no, or nothing.
    RefusedVote {
        /// The candidate.
        candidate: NodeId,
        /// Pre-vote or vote.
        ballot: VoteKind,
        /// The term in which the candidate would lead.
        term: u64,
        /// Why.
        because: Refusal,
    },
    /// This member heard from a leader within the election timeout, so it does not answer a request for a pre-vote yet. It will when that lease
    /// ends, or when the leader's address refuses connections.
    KeptWaiting {
        /// The candidate that waits for the answer.
        candidate: NodeId,
        /// The leader that was heard.
        leader: NodeId,
        /// How much longer the lease lasts if nothing more is heard from the leader.
        left: Duration,
    },
    /// This member took over a higher term from another member's message.
    AdoptedTerm {
        /// The new term.
        term: u64,
        /// The sender of the message.
        from: NodeId,
    },
    /// This member stopped leading.
    SteppedDown {
        /// The term that it led.
        term: u64,
        /// Why.
        because: StepDownReason,
    },
    /// This member leads, but another member would do better, so it tries to hand leadership over.
    HandsOver {
        /// Why.
        because: StepDownReason,
    },
    /// This member's process was paused: its timer had ended well before this step. It waits for the others' next heartbeat before it judges
    /// them.
    WasAway {
        /// How long ago the timer had ended.
        lasted: Duration,
    },
    /// This member told the leader of an older term its own, higher term. This frees a candidate that could neither win nor follow (etcd PR
    /// #5468).
    ToldOfTerm {
        /// The leader of the older term.
        leader: NodeId,
        /// The term that it leads.
        theirs: u64,
        /// This member's term.
        mine: u64,
    },
    /// This member refused an append: its log does not hold the entry that the new ones are to follow.
    RefusedAppend {
        /// The leader that sent the append.
        leader: NodeId,
        /// The entry just before the new ones, in the leader's log.
        previous: Position,
        /// The last entry up to which the two logs may still agree.
        hint: Position,
    },
    /// This member ignored a message that no correct member sends.
    Nonsense {
        /// The sender.
        from: NodeId,
        /// What is wrong with the message.
        what: &'static str,
    },
    /// This member refused an append that would replace a committed entry.
    ContradictsCommitted {
        /// The sender.
        from: NodeId,
        /// The first entry of the append that differs from a committed one.
        entry: Position,
        /// This member's commit index.
        committed: u64,
    },
    /// A follower no longer has entries that it had confirmed to this leader. The leader sends its log anew.
    FollowerLostEntries {
        /// The follower.
        follower: NodeId,
        /// The last index that the follower had confirmed.
        matched: u64,
    },
    /// This leader sends a snapshot to a follower, because the follower needs entries that the log no longer holds.
    SendsSnapshot {
        /// The follower.
        to: NodeId,
        /// The index of the first entry that the follower needs.
        needs: u64,
        /// The log begins after this index.
        base: u64,
    },
    /// This member refused a snapshot that arrived.
    RefusedSnapshot {
        /// The sender.
        from: NodeId,
        /// The index of the last entry that the snapshot covers.
        index: u64,
        /// This member's commit index.
        committed: u64,
    },
    /// This leader begins to hand leadership to another member.
    Transfers {
        /// The member that is to lead.
        to: NodeId,
        /// The last index that this member has confirmed.
        matched: u64,
        /// The last index of the leader's log.
        last: u64,
    },
    /// This leader did not hand leadership over.
    TransferEnded {
        /// The member that was to lead.
        to: NodeId,
        /// Why not.
        because: &'static str,
    },
    /// This member votes again. Its disk had lost votes or entries, and now holds everything that a leader confirmed as committed.
    VotesAgain {
        /// This member's commit index.
        committed: u64,
    },
    /// A change of the members was applied. From now on these count.
    MembersChanged {
        /// Who they are.
        configuration: Configuration,
        /// The old voters, of whom a quorum is still needed as well. None, unless several members change at once.
        old: BTreeSet<NodeId>,
    },
    /// Another member that does not lead told this one what is committed, because nobody could be elected.
    HeardOfCommit {
        /// The other member.
        from: NodeId,
        /// The last committed entry, as far as the other knows.
        entry: Position,
    },
    /// This leader takes no change of the members yet. An earlier one may be on its way.
    ChangeWaits {
        /// It takes one once this entry is applied.
        entry: u64,
        /// This member's applied index.
        applied: u64,
    },
    /// This member does not lead, and dropped a message that only a leader can handle.
    NotLeader {
        /// The sender.
        from: NodeId,
        /// What the message asked for.
        what: &'static str,
    },
}

/// The two rounds of an election.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VoteKind {
    /// The pre-vote: "could I win?" It changes no term and no vote (thesis §9.6).
    Pre,
    /// The vote (§5.2).
    Real,
}

/// Why a member stood for election.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CampaignReason {
    /// It heard nothing from its leader.
    Silence {
        /// The leader.
        leader: NodeId,
        /// For how long.
        lasted: Duration,
    },
    /// It knew of no leader.
    NoLeader {
        /// For how long.
        lasted: Duration,
    },
    /// Its last election ended without a winner.
    Undecided,
    /// The leader's address refuses connections: its process is gone.
    LinkRefused {
        /// The leader.
        leader: NodeId,
    },
    /// It won the pre-vote.
    PreVoteWon {
        /// How many members said yes, itself included.
        votes: usize,
        /// The number of voters.
        of: usize,
    },
    /// The leader told it to stand (thesis §3.10).
    Transfer {
        /// The leader.
        leader: NodeId,
    },
    /// It is the only voter.
    Alone,
}

/// Why a member must not stand for election.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ineligibility {
    /// It is not a voter in its own configuration.
    NotAVoter,
    /// Its disk does not answer, so even its own vote would not become durable.
    DiskStuck {
        /// How long the oldest write has been open.
        lasted: Duration,
    },
    /// It is installing a snapshot.
    Installing,
    /// It knows that a change of the members is committed, or may be, and has not applied it yet. It stands once it has.
    ChangeNotApplied {
        /// Its commit index.
        committed: u64,
        /// Its applied index.
        applied: u64,
    },
}

/// Why a member refused its vote or pre-vote.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// It heard from a leader within the election timeout (thesis §4.2.3).
    Lease {
        /// The leader.
        leader: NodeId,
        /// How much longer the lease lasts if nothing more is heard from the leader.
        left: Duration,
    },
    /// It leads.
    Leads,
    /// It has restarted and may have promised a leader a lease before. With lease reads it waits an election timeout before it votes.
    PromisedBefore {
        /// The rest of that time.
        left: Duration,
    },
    /// The candidate's log is behind its own (§5.4.1).
    LogBehind {
        /// The last entry of the candidate's log.
        theirs: Position,
        /// The last entry of its own log.
        mine: Position,
    },
    /// It voted for another candidate in this term.
    AlreadyVoted {
        /// The other candidate.
        candidate: NodeId,
    },
    /// This term has a leader.
    LeaderKnown {
        /// The leader.
        leader: NodeId,
    },
    /// The candidate's term is lower than its own.
    LowerTerm {
        /// Its own term.
        mine: u64,
    },
    /// It stands itself, with an equal log and the greater id.
    StandsItself,
    /// Its disk may have lost votes, and no leader has confirmed a commit index to it yet.
    Abstains,
}

/// Why a leader stopped leading.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StepDownReason {
    /// It heard from no quorum for longer than an election timeout.
    QuorumLost {
        /// How many voters it heard from, itself included.
        heard: usize,
        /// The number of voters.
        of: usize,
        /// For how long.
        lasted: Duration,
    },
    /// A write to its own log has been open for longer than an election timeout, and a quorum of the others has synced the same entries.
    DiskStuck {
        /// For how long.
        lasted: Duration,
    },
    /// It is no voter any more.
    NotAVoter,
    /// It learned of a higher term.
    HigherTerm {
        /// The higher term.
        term: u64,
        /// The member that has it.
        from: NodeId,
    },
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Decision::Stood { ballot: VoteKind::Pre, term, why } => write!(f, "stood for pre-vote of term {term}: {why}"),
            Decision::Stood { ballot: VoteKind::Real, term, why } => write!(f, "stood for election in term {term}: {why}"),
            Decision::DidNotStand(unfit) => write!(f, "did not stand: {unfit}"),
            Decision::StoodBack { before, asked_first: true, .. } => write!(f, "stood back for {before}, which asked first"),
            Decision::StoodBack { before, theirs, mine, asked_first: false } => {
                write!(f, "stood back for {before}: its log ends {theirs}, mine {mine}")?;
                if theirs == mine { f.write_str(", and its id is greater") } else { Ok(()) }
            }
            Decision::Won { term, votes, of } => write!(f, "won the election of term {term}: {votes} of {of} votes"),
            Decision::Lost { ballot, term, against, of } => {
                write!(f, "lost the {ballot} of term {term}: {against} of {of} said no")
            }
            Decision::Voted { candidate, ballot: VoteKind::Pre, term } => write!(f, "would vote for {candidate} in term {term}"),
            Decision::Voted { candidate, ballot: VoteKind::Real, term } => write!(f, "voted for {candidate} in term {term}"),
            Decision::RefusedVote { candidate, ballot, term, because } => {
                write!(f, "refused {candidate} the {ballot} of term {term}: {because}")
            }
            Decision::KeptWaiting { candidate, leader, left } => {
                write!(f, "keeps {candidate} waiting: lease of {leader} has {} left", ShownDuration(*left))
            }
            Decision::HandsOver { because } => write!(f, "hands over to a better one: {because}"),
            Decision::WasAway { lasted } => {
                write!(f, "stood still for {} or more: waits for the others' next heartbeat", ShownDuration(*lasted))
            }
            Decision::AdoptedTerm { term, from } => write!(f, "adopted term {term} from {from}"),
            Decision::SteppedDown { term, because } => write!(f, "stepped down in term {term}: {because}"),
            Decision::ToldOfTerm { leader, theirs, mine } => {
                write!(f, "told {leader}, who leads term {theirs}, of term {mine}")
            }
            Decision::RefusedAppend { leader, previous, hint } => {
                write!(f, "refused an append of {leader}: has no {previous}, may agree up to {hint}")
            }
            Decision::Nonsense { from, what } => write!(f, "ignored a message of {from}: {what}"),
            Decision::ContradictsCommitted { from, entry, committed } => {
                write!(f, "refused an append of {from}: its entry {entry} contradicts what is committed (up to {committed})")
            }
            Decision::FollowerLostEntries { follower, matched } => {
                write!(f, "{follower} lost entries that it had confirmed up to {matched}: its log is sent anew")
            }
            Decision::SendsSnapshot { to, needs, base } => {
                write!(f, "sends {to} a snapshot: it needs entry {needs}, the log begins after {base}")
            }
            Decision::RefusedSnapshot { from, index, committed } => {
                write!(f, "refused a snapshot of {from} up to {index}: {committed} is committed here")
            }
            Decision::Transfers { to, matched, last } => {
                write!(f, "hands leadership to {to}, which has {matched} of {last}")
            }
            Decision::TransferEnded { to, because } => write!(f, "did not hand leadership to {to}: {because}"),
            Decision::VotesAgain { committed } => {
                write!(f, "votes again: all that is committed, up to {committed}, is on its disk")
            }
            Decision::MembersChanged { configuration, old } => {
                write!(f, "voters are now {}", MemberList(&configuration.voters))?;
                if !old.is_empty() {
                    write!(f, ", and for the time being {} as well", MemberList(old))?;
                }
                if configuration.learners.iter().any(|learner| !old.contains(learner)) {
                    write!(f, "; learners are {}", MemberList(&configuration.learners.difference(old).copied().collect()))?;
                }
                Ok(())
            }
            Decision::HeardOfCommit { from, entry } => write!(f, "heard from {from} that {entry} is committed"),
            Decision::ChangeWaits { entry, applied } => {
                write!(f, "takes no change of the members before entry {entry} is applied: {applied} is")
            }
            Decision::NotLeader { from, what } => write!(f, "dropped a {what} of {from}: does not lead"),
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
            CampaignReason::Silence { leader, lasted } => write!(f, "no heartbeat from {leader} for {}", ShownDuration(*lasted)),
            CampaignReason::NoLeader { lasted } => write!(f, "no leader for {}", ShownDuration(*lasted)),
            CampaignReason::Undecided => f.write_str("the last election had no result"),
            CampaignReason::LinkRefused { leader } => write!(f, "its link to {leader} was refused"),
            CampaignReason::PreVoteWon { votes, of } => write!(f, "{votes} of {of} would vote for it"),
            CampaignReason::Transfer { leader } => write!(f, "{leader} hands leadership over"),
            CampaignReason::Alone => f.write_str("it is the only voter"),
        }
    }
}

impl fmt::Display for Ineligibility {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Ineligibility::NotAVoter => f.write_str("it is no voter"),
            Ineligibility::DiskStuck { lasted } => write!(f, "its log write has been open for {}", ShownDuration(*lasted)),
            Ineligibility::Installing => f.write_str("a snapshot is being installed"),
            Ineligibility::ChangeNotApplied { committed, applied } => {
                write!(
                    f,
                    "the members may have changed between entry {applied}, which is applied, and {committed}, which is committed"
                )
            }
        }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Refusal::Lease { leader, left } => write!(f, "lease of {leader} has {} left", ShownDuration(*left)),
            Refusal::Leads => f.write_str("it leads itself"),
            Refusal::PromisedBefore { left } => write!(f, "a lease promised earlier may have {} left", ShownDuration(*left)),
            Refusal::LogBehind { theirs, mine } => write!(f, "its log ends {theirs}, mine {mine}"),
            Refusal::AlreadyVoted { candidate } => write!(f, "voted for {candidate} already"),
            Refusal::LeaderKnown { leader } => write!(f, "{leader} leads this term"),
            Refusal::LowerTerm { mine } => write!(f, "my term is {mine}"),
            Refusal::Abstains => f.write_str("its disk lost what it promised, and no leader has brought it up to date yet"),
            Refusal::StandsItself => f.write_str("stands itself, with an equal log and a greater id"),
        }
    }
}

impl fmt::Display for StepDownReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StepDownReason::QuorumLost { heard, of, lasted } => {
                write!(f, "heard from {heard} of {of} for {}", ShownDuration(*lasted))
            }
            StepDownReason::DiskStuck { lasted } => write!(f, "its log write has been open for {}", ShownDuration(*lasted)),
            StepDownReason::NotAVoter => f.write_str("it is no voter any more"),
            StepDownReason::HigherTerm { term, from } => write!(f, "{from} has term {term}"),
        }
    }
}

/// Displays members, separated by commas.
struct MemberList<'a>(&'a BTreeSet<NodeId>);

impl fmt::Display for MemberList<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, member) in self.0.iter().enumerate() {
            write!(f, "{}{member}", if place == 0 { "" } else { ", " })?;
        }
        Ok(())
    }
}

/// Displays a duration: milliseconds below a second, then seconds with one decimal.
struct ShownDuration(Duration);

impl fmt::Display for ShownDuration {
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
    fn decisions_read_as_sentences() {
        let stood = Decision::Stood {
            ballot: VoteKind::Pre,
            term: 5,
            why: CampaignReason::Silence { leader: NodeId(3), lasted: Duration::from_millis(1_249) },
        };
        assert_eq!(stood.to_string(), "stood for pre-vote of term 5: no heartbeat from 3 for 1.2 s");
        let refused = Decision::RefusedVote {
            candidate: NodeId(2),
            ballot: VoteKind::Real,
            term: 6,
            because: Refusal::LogBehind { theirs: Position::new(4, 17), mine: Position::new(5, 3) },
        };
        assert_eq!(refused.to_string(), "refused 2 the vote of term 6: its log ends (4, 17), mine (5, 3)");
        let down = Decision::SteppedDown {
            term: 5,
            because: StepDownReason::QuorumLost { heard: 1, of: 3, lasted: Duration::from_millis(1_000) },
        };
        assert_eq!(down.to_string(), "stepped down in term 5: heard from 1 of 3 for 1.0 s");
        let voters = |ids: [u64; 2]| Configuration::of(ids.map(NodeId));
        let learners = [NodeId(1), NodeId(9)].into();
        let configuration = Configuration { learners, ..voters([2, 3]) };
        let changed = Decision::MembersChanged { configuration, old: voters([1, 2]).voters };
        assert_eq!(changed.to_string(), "voters are now 2, 3, and for the time being 1, 2 as well; learners are 9");
    }
}
