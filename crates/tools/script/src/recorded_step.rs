//! The recorded state of a running script: after every message, every timer and every command.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// One frame of a recording: a delivered or dropped message, a fired timer or a command, with its
/// immediate effects.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct RecordedStep {
    /// Milliseconds since the start of the script.
    pub at: f64,
    /// The script output for this step.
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
    /// The message delivered or dropped in this step.
    pub moved: Option<SentMessage>,
    /// Member states, ordered by id.
    pub members: Vec<MemberState>,
    /// Directed links that drop all messages.
    pub cut: Vec<(u64, u64)>,
    /// In-flight messages, oldest first.
    pub flying: Vec<SentMessage>,
    /// For a merged step, the `(from, to)` pairs whose messages were dropped.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub lost: BTreeSet<(u64, u64)>,
}

impl RecordedStep {
    /// Merges frames into one that has the final state, all decisions and the links that dropped
    /// messages.
    pub(crate) fn merge(frames: Vec<RecordedStep>) -> Option<RecordedStep> {
        let mut lines = Vec::new();
        let mut events = Vec::new();
        for frame in &frames {
            for event in &frame.events {
                events.push(RecordedEvent { line: lines.len(), ..event.clone() });
                lines.push(frame.lines[event.line].trim_start().to_owned());
            }
        }
        let lost = frames
            .iter()
            .filter_map(|frame| frame.moved.as_ref())
            .filter(|sent| sent.arrived == Some(false));
        let lost = lost.map(|sent| (sent.from, sent.to)).collect();
        Some(RecordedStep {
            lines,
            events,
            progress: Vec::new(),
            moved: None,
            lost,
            ..frames.into_iter().next_back()?
        })
    }
}

/// A member's decision.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RecordedEvent {
    pub member: u64,
    pub event: journal::Event,
    /// The description, without the member id. For display only.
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

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SentMessage {
    pub from: u64,
    pub to: u64,
    /// The message type, which scripts use to select it.
    pub name: String,
    /// The formatted message, starting with its name.
    pub text: String,
    /// `Some(true)` if delivered, `Some(false)` if dropped, `None` while in flight.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub arrived: Option<bool>,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct MemberState {
    pub id: u64,
    pub role: DisplayRole,
    /// Current term or epoch.
    pub era: u64,
    /// The leader that this member follows.
    pub follows: Option<u64>,
    /// The candidate that this member last voted for.
    pub vote: Option<u64>,
    /// The most recent log entries.
    pub log: Vec<DisplayEntry>,
    /// Commit index.
    pub committed: u64,
    /// Applied index.
    pub applied: u64,
    /// Milliseconds until the next timer fires.
    pub timer: Option<f64>,
    pub voter: bool,
}

/// A member's role, as it is displayed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DisplayRole {
    Leader,
    /// A follower, with or without a known leader.
    Follower,
    /// Running a pre-vote, without incrementing its term.
    Precandidate,
    /// Campaigning (Raft) or LOOKING (Zab).
    Candidate,
    /// A non-voting member.
    Learner,
    Down,
    Paused,
}

/// A log entry, as displayed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DisplayEntry {
    /// Term or epoch.
    pub era: u64,
    pub index: u64,
    /// The payload as text.
    pub text: String,
    /// Whether this member has synced the entry.
    pub synced: bool,
    /// Whether this member knows that the entry is committed.
    pub committed: bool,
}
