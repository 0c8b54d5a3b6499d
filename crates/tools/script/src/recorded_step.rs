//! The recorded state of a running script: after every message, every timer and every command.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// One message that arrived or was lost, one timer that ended, or one command, with what followed from it at once.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct RecordedStep {
    /// Milliseconds since the beginning.
    pub at: f64,
    /// What a script prints for it.
    pub lines: Vec<String>,
    /// The members' decisions. The page analyzes these and only displays `lines`.
    #[serde(default)]
    pub events: Vec<RecordedEvent>,
    /// The leader's replication state, if the command printed it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub progress: Vec<FollowerProgress>,
    /// A description of the first fault that the simulator injected in this step.
    #[serde(skip)]
    pub fault: Option<String>,
    /// The message.
    pub moved: Option<SentMessage>,
    /// The members, by their ids.
    pub members: Vec<MemberState>,
    /// Directed links that lose everything.
    pub cut: Vec<(u64, u64)>,
    /// What is under way, oldest first.
    pub flying: Vec<SentMessage>,
    /// If several scenes became this one: between whom messages were lost, each pair once.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub lost: BTreeSet<(u64, u64)>,
}

impl RecordedStep {
    /// Several scenes as one: how things stand at the end, and the members' reasons and what was lost on the way there.
    pub(crate) fn of_all(scenes: Vec<RecordedStep>) -> Option<RecordedStep> {
        let (mut lines, mut events) = (Vec::new(), Vec::new());
        for scene in &scenes {
            for event in &scene.events {
                events.push(RecordedEvent { line: lines.len(), ..event.clone() });
                lines.push(scene.lines[event.line].trim_start().to_owned());
            }
        }
        let lost = scenes.iter().filter_map(|scene| scene.moved.as_ref()).filter(|sent| sent.arrived == Some(false));
        let lost = lost.map(|sent| (sent.from, sent.to)).collect();
        Some(RecordedStep { lines, events, progress: Vec::new(), moved: None, lost, ..scenes.into_iter().next_back()? })
    }
}

/// A member's decision.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RecordedEvent {
    pub member: u64,
    pub event: journal::Event,
    /// The sentence without its subject. For display only.
    pub text: String,
    /// The index of its line in [`RecordedStep::lines`].
    pub line: usize,
}

/// A Raft leader's `nextIndex` and `matchIndex` for one follower.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FollowerProgress {
    pub follower: u64,
    pub next: u64,
    pub matched: u64,
}

/// A message.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SentMessage {
    /// By whom.
    pub from: u64,
    /// To whom.
    pub to: u64,
    /// Its name, by which scripts select it.
    pub name: String,
    /// In plain words, its name first.
    pub text: String,
    /// Whether it arrived or was lost; `None` while it is under way.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub arrived: Option<bool>,
}

/// The state of a member.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct MemberState {
    /// Who.
    pub id: u64,
    /// What it does.
    pub role: ShownRole,
    /// Its term or epoch.
    pub era: u64,
    /// Whom it follows.
    pub follows: Option<u64>,
    /// For whom it voted last.
    pub vote: Option<u64>,
    /// The newest entries of its log.
    pub log: Vec<ShownEntry>,
    /// The index of the last entry that it knows to be committed.
    pub committed: u64,
    /// The index of the last entry that it has applied.
    pub applied: u64,
    /// Milliseconds until its next timer ends.
    pub timer: Option<f64>,
    /// Whether it can vote.
    pub voter: bool,
}

/// A member's role, as it is displayed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ShownRole {
    /// It leads.
    Leader,
    /// It is a follower, with or without a leader.
    Follower,
    /// It asks whether others would vote for it, in the term in which it is.
    Precandidate,
    /// It stands for election, or looks for the leader.
    Candidate,
    /// It follows and is not counted.
    Learner,
    /// Its process is dead.
    Down,
    /// Its process is stopped.
    Paused,
}

/// An entry of a log.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ShownEntry {
    /// Its term or epoch.
    pub era: u64,
    /// Its index.
    pub index: u64,
    /// What it says.
    pub text: String,
    /// Whether it is on this member's disk.
    pub synced: bool,
    /// Whether this member knows it to be committed.
    pub committed: bool,
}
