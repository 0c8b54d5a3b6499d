//! The kinds of events and their fields.

use crate::Reason;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::time::Duration;

/// A decision or observation of one member.
///
/// Fields identify a ZooKeeper server by its decimal id. They identify an etcd member by its
/// hexadecimal id in the status, and by its name, if known, in the journal. `term` is a Raft term
/// or a Zab epoch.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Event {
    /// The process started. The timeout is etcd's election timeout or ZooKeeper's sync limit.
    /// ZooKeeper has no cluster id.
    Started { cluster: Option<String>, timeout_ms: u64 },
    /// The process exited during startup.
    StartFailed { error: String },
    /// A graceful shutdown began.
    StopRequested,
    /// A fatal error stopped the member.
    Failed { error: String },
    /// The process was not scheduled for at least this time.
    Paused { elapsed_ms: u64 },
    /// The wall clock jumped relative to the monotonic clock.
    ClockJumped { forward: bool, by_ms: u64 },
    /// The leader's state machine does not respond, so the leader attempts a transfer.
    StateMachineHung { elapsed_ms: u64 },
    /// A follower applies nothing although committed entries are pending.
    ApplyStalled { elapsed_ms: u64 },

    /// Found a corrupt file while running, and restarts to repair it.
    CorruptionFound { component: String, file: String, detail: String },
    /// Began or resumed a repair. The component is `data_file`, `snapshot`, `log` or `metadata`.
    RepairStarted { component: String, file: String, detail: String },
    /// Completed a repair.
    RepairFinished { component: String, file: String },
    /// The scrub completed a pass over all files.
    ScrubFinished { bytes: u64, elapsed_ms: u64 },
    /// A disk will soon be full. The available space includes the member's reserve.
    DiskLow { available_bytes: u64 },
    /// A disk has no room for more data.
    DiskFull { available_bytes: u64 },
    /// A disk has room again.
    DiskFreed { available_bytes: u64 },

    /// Won a Raft election, or established a Zab epoch.
    Leading { term: u64, votes: usize, voters: usize },
    /// Became a follower of a known leader.
    Following { leader: String, term: u64 },
    /// Stopped leading. A Zab leader may not have an epoch yet.
    SteppedDown { term: Option<u64>, reason: Reason },
    /// A client requested a leadership transfer.
    TransferRequested { to: String },
    /// The leader itself decided to transfer leadership.
    TransferNeeded { reason: Reason },
    /// The leader began to transfer leadership.
    TransferStarted { to: String },
    /// The transfer was rejected or timed out.
    TransferFailed { to: String },

    /// Raft: requested votes or pre-votes.
    Campaigned { term: u64, pre_vote: bool, reason: Reason },
    /// Raft: was not eligible when the election timer expired.
    CampaignSkipped { reason: Reason },
    /// Raft: withdrew in favor of another pre-candidate.
    CampaignWithdrawn { candidate: String, reason: Reason },
    /// Raft: can no longer reach a quorum in this round.
    CampaignLost { term: u64, pre_vote: bool, rejections: usize, voters: usize },
    /// Raft: granted a vote or pre-vote.
    VoteGranted { candidate: String, term: u64, pre_vote: bool },
    /// Raft: rejected a vote or pre-vote.
    VoteRejected { candidate: String, term: u64, pre_vote: bool, reason: Reason },
    /// Raft: holds a pre-vote request until the leader's lease expires.
    VoteDeferred { candidate: String },
    /// Learned from `peer` that it has lost synced data, and does not vote.
    DataForgotten { peer: String },
    /// Has lost synced data, and votes again because all other voters have responded.
    AllVotersResponded { term: u64 },
    /// Raft: caught up after losing data, and may vote again.
    VotingResumed { committed: u64 },
    /// Raft: learned a higher term.
    TermAdopted { peer: String, term: u64 },
    /// Raft: reported its higher term to a stale leader.
    TermReported { leader: String, term: u64 },

    /// Zab: entered leader election. Observers and servers without trusted data have no candidate.
    Looking { round: i64, candidate: Option<String> },
    /// Zab: advanced to a peer's election round.
    RoundJoined { peer: String, round: i64 },
    /// Zab: adopted a better vote.
    VoteChanged { candidate: String },
    /// Zab: timed out without a quorum for its vote.
    NoQuorum { votes: usize, voters: usize },
    /// Zab: the election ended. `down` counts the voters whose election port refused connections.
    ElectionEnded { leader: String, round: i64, votes: usize, voters: usize, down: Option<usize> },
    /// Zab: found an established leader.
    LeaderFound { leader: String, round: i64 },
    /// Zab: stopped following.
    LeaderLeft { leader: String, reason: Reason },
    /// Zab: backs off after repeated failures to follow the leader.
    JoinDelayed { leader: String, attempts: u32, delay_ms: u64 },
    /// Zab: began to synchronize a learner whose history ends at `zxid`.
    SyncingLearner { peer: String, zxid: Option<String> },
    /// Zab: began to synchronize with the leader from `zxid`.
    SyncingWithLeader { leader: String, zxid: String },
    /// Zab: closed a learner's connection.
    LearnerDropped { peer: String, reason: Reason },

    /// Raft: rejected entries that do not match its log at `index`.
    AppendRejected { peer: String, index: u64 },
    /// Raft: a follower lost entries that it had acknowledged.
    FollowerLostEntries { peer: String, matched: u64 },
    /// Raft: learned the commit index from a member that is not the leader.
    CommitLearned { peer: String, index: u64 },
    /// Raft: sends a snapshot because the entry at `index` is compacted.
    SendingSnapshot { peer: String, index: u64 },
    /// Raft: rejected a snapshot that ends at `index`.
    SnapshotRejected { peer: String, index: u64 },
    /// Zab: needs a snapshot because applied transactions cannot be truncated.
    SnapshotRequested { leader: String },
    /// ZooKeeper: replaced its data with an operator's snapshot.
    SnapshotRestored { zxid: String },
    /// ZooKeeper: yields leadership to a server that will restore a snapshot.
    YieldedForRestore { peer: String },

    /// Raft: applied a membership change. `outgoing` holds the old voters of a joint configuration.
    MembershipChanged {
        voters: Vec<String>,
        #[serde(default)]
        outgoing: Vec<String>,
        #[serde(default)]
        learners: Vec<String>,
    },
    /// Raft: accepts no membership change until `index` is applied.
    MembershipChangeDeferred { index: u64 },
    /// Zab: activated the configuration of `zxid`.
    Reconfigured { zxid: String, voters: usize },
    /// etcd: a member that was added as a voter has not caught up in time.
    PromotionOverdue { peer: String },

    /// A peer's address refuses connections.
    PeerDown { peer: String },
    /// `raft-node`: the handshake with a member, or with a process at an IP address, failed.
    HandshakeFailed { peer: String, error: String },
    /// A peer's process accepts connections, but TLS with it fails.
    TlsFailed { peer: String, error: String },
    /// After [`Event::TlsFailed`], TLS succeeded, or the peer stopped accepting connections.
    TlsFailureEnded { peer: String },
    /// The round-trip time to a peer is too high for the election timeout.
    PeerSlow { peer: String, round_trip_ms: u64, timeout_ms: u64 },
    /// The failure detector suspects the leader, after this silence and these failed connection
    /// attempts. `disconnected` means that the link to the leader had closed.
    LeaderSuspected {
        leader: String,
        elapsed_ms: u64,
        unanswered: u32,
        refused: u32,
        disconnected: bool,
    },
    /// No message has arrived from the leader, or at the leader from a follower, for this time.
    ContactLost { peer: String, elapsed_ms: u64 },
    /// The first message after [`Event::ContactLost`] or a suspicion, and the length of the
    /// silence. TCP may have delayed it.
    ContactRestored { peer: String, elapsed_ms: u64 },
    /// Probed a silent peer. `inbound` is whether an unreachable peer's own connection attempts
    /// arrive, if known.
    PeerProbed {
        peer: String,
        result: ProbeResult,
        #[serde(skip_serializing_if = "Option::is_none")]
        inbound: Option<bool>,
    },
    /// ZooKeeper: a leader received its first election message from a server that had followed it.
    PeerReachable { peer: String },
    /// ZooKeeper: closed a connection to preserve the order of forwarded writes.
    ConnectionClosed { peer: String },
    /// Dropped a peer's message.
    MessageIgnored { peer: String, reason: Reason },

    /// A kind from a later release, or a legacy sentence that no analysis needs.
    #[serde(other)]
    Unknown,
}

/// The result of probing a silent peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProbeResult {
    /// The process responded to a request. Only earlier releases sent one.
    Responded,
    /// The host accepted connections.
    Connected,
    /// The host refused a connection, or closed it at once.
    Refused,
    /// No connection attempt was answered.
    Unreachable,
    /// Only some connection attempts were answered.
    Intermittent,
}

impl Event {
    /// The event for a suspicion. `leader` is the id in the product's notation.
    pub fn leader_suspected(leader: String, suspicion: consensus::Suspicion) -> Event {
        let consensus::Suspicion { silence, unanswered, refused, disconnected, .. } = suspicion;
        Event::LeaderSuspected {
            leader,
            elapsed_ms: millis(silence),
            unanswered,
            refused,
            disconnected,
        }
    }

    /// The reason, for the kinds that have one.
    pub fn reason(&self) -> Option<&Reason> {
        match self {
            Event::SteppedDown { reason, .. }
            | Event::TransferNeeded { reason }
            | Event::Campaigned { reason, .. }
            | Event::CampaignSkipped { reason }
            | Event::CampaignWithdrawn { reason, .. }
            | Event::VoteRejected { reason, .. }
            | Event::LeaderLeft { reason, .. }
            | Event::LearnerDropped { reason, .. }
            | Event::MessageIgnored { reason, .. } => Some(reason),
            _ => None,
        }
    }

    /// If the event is a vote: the candidate, and whether the vote is in its favor.
    pub fn vote(&self) -> Option<(&str, bool)> {
        match self {
            Event::VoteGranted { candidate, .. }
            | Event::VoteChanged { candidate }
            | Event::Looking { candidate: Some(candidate), .. } => Some((candidate, true)),
            Event::VoteRejected { candidate, .. } | Event::VoteDeferred { candidate } => {
                Some((candidate, false))
            }
            _ => None,
        }
    }

    /// Whether the event is a Raft member's ordinary reaction to a peer's message.
    pub fn is_reaction(&self) -> bool {
        matches!(
            self,
            Event::Following { .. }
                | Event::TermAdopted { .. }
                | Event::VoteGranted { .. }
                | Event::VoteRejected { .. }
                | Event::AppendRejected { .. }
                | Event::SnapshotRejected { .. }
        )
    }

    /// Whether the event accompanies any Raft election without explaining it. The status page dims
    /// these.
    pub fn is_routine(&self) -> bool {
        self.is_reaction()
            || matches!(
                self,
                Event::VoteDeferred { .. } | Event::Started { .. } | Event::ScrubFinished { .. }
            )
    }

    /// Replaces every reference to a member, for example an id with a name.
    #[must_use]
    pub fn map_members(&self, rename: &dyn Fn(&str) -> String) -> Event {
        const MEMBER_FIELDS: [&str; 7] =
            ["leader", "candidate", "peer", "to", "voters", "outgoing", "learners"];
        self.map_fields(&|name, value| match value {
            Value::String(member) if MEMBER_FIELDS.contains(&name) => *member = rename(member),
            _ => {}
        })
    }

    /// Sets all durations to zero, so that repetitions of an event compare equal.
    #[must_use]
    pub fn without_durations(&self) -> Event {
        self.map_fields(&|name, value| {
            if name.ends_with("_ms") {
                *value = 0.into();
            }
        })
    }

    /// Decodes an event. Fields that this release cannot interpret make it [`Event::Unknown`].
    pub(crate) fn from_json(json: &Value) -> Event {
        Event::deserialize(json).unwrap_or(Event::Unknown)
    }

    fn map_fields(&self, edit: &dyn Fn(&str, &mut Value)) -> Event {
        let mut json = serde_json::to_value(self).expect("an event is valid JSON");
        visit_scalars("", &mut json, edit);
        Event::from_json(&json)
    }
}

fn visit_scalars(name: &str, value: &mut Value, edit: &dyn Fn(&str, &mut Value)) {
    match value {
        Value::Object(fields) => {
            fields.iter_mut().for_each(|(name, field)| visit_scalars(name, field, edit))
        }
        Value::Array(items) => items.iter_mut().for_each(|item| visit_scalars(name, item, edit)),
        scalar => edit(name, scalar),
    }
}

/// Converts a duration to the value of an `_ms` field.
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::{NodeId, Position};

    #[test]
    fn votes_of_both_protocols_are_recognized() {
        let candidate = NodeId(0x8e9e_05c5);
        let term = 3;
        for kind in [raft::VoteKind::Real, raft::VoteKind::Pre] {
            for (decision, granted) in [
                (raft::Decision::Voted { candidate, kind, term }, true),
                (
                    raft::Decision::RejectedVote {
                        candidate,
                        kind,
                        term,
                        because: raft::VoteRejection::Leads,
                    },
                    false,
                ),
                (
                    raft::Decision::PreVoteDeferred {
                        candidate,
                        leader: NodeId(1),
                        left: Duration::ZERO,
                    },
                    false,
                ),
            ] {
                assert_eq!(
                    Event::from(&decision).vote(),
                    Some(("8e9e05c5", granted)),
                    "{decision}"
                );
            }
        }
        assert_eq!(Event::from(&raft::Decision::Won { term, votes: 2, of: 3 }).vote(), None);
        let vote = |leader| zab::Vote { epoch: 1, zxid: 5, leader };
        for decision in [
            zab::Decision::ElectionStarted { round: 1, vote: vote(12) },
            zab::Decision::Prefers { vote: vote(12), over: vote(1) },
        ] {
            assert_eq!(Event::from(&decision).vote(), Some(("12", true)), "{decision}");
        }
        assert_eq!(
            Event::from(&zab::Decision::Leads { epoch: 1, last: Position::ZERO, have: 2, of: 3 })
                .vote(),
            None
        );
    }

    #[test]
    fn members_are_renamed_in_reasons_and_lists() {
        let events = |member: &str| {
            [
                Event::Campaigned {
                    term: 1,
                    pre_vote: true,
                    reason: Reason::LeaderDown { leader: member.into() },
                },
                Event::MembershipChanged {
                    voters: vec![member.into()],
                    outgoing: vec![],
                    learners: vec![member.into()],
                },
                Event::Leading { term: 1, votes: 1, voters: 1 },
                Event::Failed { error: "1".into() },
            ]
        };
        assert_eq!(
            events("1").map(|event| event.map_members(&|id| format!("m{id}"))),
            events("m1")
        );
    }
}
