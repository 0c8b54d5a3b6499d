//! The decisions of a server, with their reasons. They are structured data; `Display` formats them as sentences.

use crate::Vote;
use crate::reason::{
    DropLearnerReason, FinalizeWaitEndReason, LeaveReason, ShownDuration, StepDownReason, SyncMode, ZxidDisplay,
};
use consensus::{NodeId, Position};
use core::fmt;
use core::time::Duration;

/// A decision of a server, with its reason. `Display` makes a sentence of it, for logs and for people.
///
/// "This server" is the one whose `Zab` emitted the decision with `Output::Explain`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Decision {
    /// This server began to look for a leader.
    Looks {
        /// The election's round (logical clock).
        round: i64,
        /// Its first vote, for itself. An observer votes for nobody.
        vote: Vote,
    },
    /// This server began to look for a leader without a vote of its own, because it does not trust its empty database.
    LooksUntrusted {
        /// The election's round.
        round: i64,
    },
    /// This server's process was paused: its timer had ended well before this step. It gives the others half of their time anew before it judges
    /// them.
    WasAway {
        /// How long ago the timer had ended.
        lasted: Duration,
    },
    /// This server heard of a later round of the election and joined it.
    JoinedRound {
        /// The later round.
        round: i64,
        /// The round that it left.
        left: i64,
        /// The server that it heard of the later round from.
        from: NodeId,
    },
    /// This server heard a better vote than its own, and votes so from now on.
    Prefers {
        /// The better vote.
        vote: Vote,
        /// Its vote until now.
        over: Vote,
    },
    /// This server waited for votes, and still no quorum votes as it does.
    NotEnough {
        /// How many voters vote as it does, itself included.
        agree: usize,
        /// The number of voters.
        of: usize,
    },
    /// A quorum votes as this server does: the election is over.
    Elected {
        /// The elected leader.
        leader: NodeId,
        /// The election's round.
        round: i64,
        /// How many voters agree.
        agree: usize,
        /// The number of voters.
        of: usize,
        /// Why this server no longer waits for a better vote.
        because: FinalizeWaitEndReason,
    },
    /// This server found a leader that a quorum follows already, and follows it, too.
    Joins {
        /// The leader.
        leader: NodeId,
        /// The round in which it was elected.
        round: i64,
    },
    /// This server leads: a quorum holds its history.
    Leads {
        /// The epoch that it leads.
        epoch: u64,
        /// The last transaction of its history.
        last: Position,
        /// How many voters hold that history, itself included.
        have: usize,
        /// The number of voters.
        of: usize,
    },
    /// This server follows a leader, which has told it to serve clients.
    Serves {
        /// The leader.
        leader: NodeId,
        /// The leader's epoch.
        epoch: u64,
    },
    /// This leader begins to send a learner what it lacks.
    BringsUpToDate {
        /// The learner.
        learner: NodeId,
        /// The last transaction that the learner has; `None` if it does not trust its database.
        from: Option<Position>,
        /// The way.
        sync: SyncMode,
    },
    /// This server had to leave a leader soon after it joined it, several times in a row. It waits before it joins that leader again.
    KeepsAway {
        /// The leader.
        leader: NodeId,
        /// How many times in a row.
        times: u32,
        /// How long it waits.
        pause: Duration,
    },
    /// This server's leader begins to send it what it lacks.
    IsBroughtUpToDate {
        /// The leader.
        leader: NodeId,
        /// The last transaction that this server has.
        from: Position,
        /// The way.
        sync: SyncMode,
    },
    /// This server asks its leader for a snapshot. It was told to cut its history, but its state machine has applied what would go.
    WantsSnapshot {
        /// The leader.
        leader: NodeId,
        /// The last transaction that would stay.
        cut: Position,
        /// The last transaction that its state machine has applied.
        applied: Position,
    },
    /// Another list of servers is in force, because the log says so.
    Reconfigured {
        /// The transaction that made it so.
        version: Position,
        /// How many servers vote by it.
        voters: usize,
    },
    /// This server stopped following its leader.
    Left {
        /// The leader.
        leader: NodeId,
        /// Why.
        because: LeaveReason,
    },
    /// This server stopped leading.
    StoppedLeading {
        /// The epoch that it led; `None` if it had not begun one yet.
        epoch: Option<u64>,
        /// Why.
        because: StepDownReason,
    },
    /// This server closed the link of a learner, or of a server that took it for the leader.
    Dismissed {
        /// The other server.
        learner: NodeId,
        /// Why.
        because: DropLearnerReason,
    },
    /// This server ignored a message that no correct server sends there.
    Nonsense {
        /// The sender.
        from: NodeId,
        /// What is wrong with the message.
        what: &'static str,
    },
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Decision::Looks { round, vote } if vote.leader < 0 => write!(f, "looks for a leader in round {round}"),
            Decision::Looks { round, vote } => {
                write!(f, "looks for a leader in round {round}: votes for {}", VoteDisplay(*vote))
            }
            Decision::LooksUntrusted { round } => {
                write!(f, "looks for a leader in round {round}, without a vote: does not trust its empty database")
            }
            Decision::WasAway { lasted } => {
                write!(f, "stood still for {} or more: waits for the others' next sign of life", ShownDuration(*lasted))
            }
            Decision::JoinedRound { round, left, from: NodeId(from) } => {
                write!(f, "left round {left} for {from}'s round {round}")
            }
            Decision::Prefers { vote, over } => better(f, *vote, *over),
            Decision::NotEnough { agree, of } => write!(f, "not enough: {agree} of {of} vote as I do"),
            Decision::Elected { leader: NodeId(leader), round, agree, of, because } => {
                write!(f, "{leader} is elected in round {round}: {agree} of {of} vote as I do, and {because}")
            }
            Decision::Joins { leader: NodeId(leader), round } => {
                write!(f, "joins {leader}: it leads since round {round}, and a quorum follows it")
            }
            Decision::KeepsAway { leader: NodeId(leader), times, pause } => {
                write!(f, "was not kept by {leader}, {times} times in a row: joins it again in {}", ShownDuration(*pause))
            }
            Decision::Leads { epoch, last, have, of } => {
                write!(f, "leads epoch {epoch}: {have} of {of} have its history up to {}", ZxidDisplay(*last))
            }
            Decision::Serves { leader: NodeId(leader), epoch } => write!(f, "follows {leader} in epoch {epoch} and serves"),
            Decision::BringsUpToDate { learner: NodeId(learner), from: Some(from), sync } => {
                write!(f, "brings {learner} up to date from {}: {sync}", ZxidDisplay(*from))
            }
            Decision::BringsUpToDate { learner: NodeId(learner), from: None, sync } => {
                write!(f, "brings {learner} up to date, which has nothing that it trusts: {sync}")
            }
            Decision::IsBroughtUpToDate { leader: NodeId(leader), from, sync } => {
                write!(f, "is brought up to date by {leader} from {}: {sync}", ZxidDisplay(*from))
            }
            Decision::WantsSnapshot { leader: NodeId(leader), cut, applied } => {
                let (cut, applied) = (ZxidDisplay(*cut), ZxidDisplay(*applied));
                write!(f, "asks {leader} for a snapshot: it cannot cut its history after {cut}, its state holds {applied}")
            }
            Decision::Reconfigured { version, voters: 1 } => {
                write!(f, "the list of servers of {} is in force: 1 votes", ZxidDisplay(*version))
            }
            Decision::Reconfigured { version, voters } => {
                write!(f, "the list of servers of {} is in force: {voters} vote", ZxidDisplay(*version))
            }
            Decision::Left { leader: NodeId(leader), because } => write!(f, "left {leader}: {because}"),
            Decision::StoppedLeading { epoch: Some(epoch), because } => write!(f, "stopped leading epoch {epoch}: {because}"),
            Decision::StoppedLeading { epoch: None, because } => write!(f, "stopped leading: {because}"),
            Decision::Dismissed { learner: NodeId(learner), because } => write!(f, "closed the link of {learner}: {because}"),
            Decision::Nonsense { from: NodeId(from), what } => write!(f, "ignored {from}: {what}"),
        }
    }
}

/// Why one vote beats another, by the first of the three numbers that differs.
fn better(f: &mut fmt::Formatter<'_>, vote: Vote, over: Vote) -> fmt::Result {
    if over.leader < 0 {
        return write!(f, "{} is better than nobody", vote.leader);
    }
    write!(f, "{} is better than my {}: ", vote.leader, over.leader)?;
    if vote.epoch != over.epoch {
        write!(f, "later epoch, {} > {}", vote.epoch, over.epoch)
    } else if vote.zxid != over.zxid {
        write!(f, "fresher data, zxid {:#x} > {:#x}", vote.zxid, over.zxid)
    } else {
        f.write_str("same data, larger id")
    }
}

/// Displays a vote with all of its fields.
struct VoteDisplay(Vote);

impl fmt::Display for VoteDisplay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, epoch {} zxid {:#x}", self.0.leader, self.0.epoch, self.0.zxid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;
    use core::time::Duration;

    #[test]
    fn decisions_read_as_sentences() {
        let vote = |leader, zxid| Vote { epoch: 2, zxid, leader };
        let prefers = Decision::Prefers { vote: vote(2, 0x2_0000_0005), over: vote(3, 0x2_0000_0003) };
        assert_eq!(prefers.to_string(), "2 is better than my 3: fresher data, zxid 0x200000005 > 0x200000003");
        assert_eq!(Decision::NotEnough { agree: 2, of: 5 }.to_string(), "not enough: 2 of 5 vote as I do");
        let left = Decision::Left { leader: NodeId(3), because: LeaveReason::LinkLost };
        assert_eq!(left.to_string(), "left 3: its quorum link is gone");
        let because = StepDownReason::QuorumLost { heard: 1, of: 3, lasted: Duration::from_millis(4_000) };
        let stopped = Decision::StoppedLeading { epoch: Some(7), because };
        assert_eq!(stopped.to_string(), "stopped leading epoch 7: heard from 1 of 3 for 4.0 s");
    }
}
