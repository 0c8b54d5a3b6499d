//! The recording sent to the browser. It contains every event, so the player can seek freely.
//! `browser/film.d.ts` declares the same types.

use script::RecordedStep;
use serde::{Deserialize, Serialize};

/// The recording of a played script.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Recording {
    pub(crate) protocol: Protocol,
    /// The protocol's name for a leadership term.
    pub(crate) era: String,
    pub takes: Vec<RecordedRun>,
    pub(crate) fault: Option<PlaybackError>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    Raft,
    Zab,
}

impl Protocol {
    pub(crate) fn term_label(self) -> &'static str {
        match self {
            Protocol::Raft => "term",
            Protocol::Zab => "epoch",
        }
    }
}

/// One run of a story, from its `cluster` command on. Runs may differ, for example in whether a
/// mechanism is on.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct RecordedRun {
    /// The name of this run, if the story has several.
    #[serde(default)]
    pub(crate) en: String,
    #[serde(default)]
    pub(crate) zh: String,
    pub(crate) steps: Vec<StoryStep>,
}

/// A group of commands, with its explanation for the reader.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct StoryStep {
    pub commands: Vec<String>,
    pub(crate) en: String,
    pub(crate) zh: String,
    pub(crate) moments: Vec<RecordedStep>,
}

/// The error that ended a recording early.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct PlaybackError {
    pub(crate) take: usize,
    /// Index of the failed step. The step is included in the recording only if it violated an
    /// invariant.
    pub step: usize,
    /// `true` for an invariant violation, `false` for an invalid command.
    pub(crate) broken: bool,
    pub text: String,
}
