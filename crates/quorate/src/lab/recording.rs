//! What the page gets: everything that happened, so that it can go to any moment. `browser/film.d.ts` says the same to the browser.

use script::RecordedStep;
use serde::{Deserialize, Serialize};

/// A script that was played.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Recording {
    pub(crate) protocol: Protocol,
    /// What a time with one leader is called.
    pub(crate) era: String,
    pub(crate) takes: Vec<RecordedRun>,
    pub(crate) fault: Option<PlaybackError>,
}

/// Which protocol is played.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Protocol {
    Raft,
    Zab,
}

impl Protocol {
    pub(crate) fn era(self) -> &'static str {
        match self {
            Protocol::Raft => "term",
            Protocol::Zab => "epoch",
        }
    }
}

/// The story once, from its `cluster` on. Another take has a mechanism that this one lacks, say.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct RecordedRun {
    /// What a story that is told several times calls this one.
    #[serde(default)]
    pub(crate) en: String,
    #[serde(default)]
    pub(crate) zh: String,
    pub(crate) steps: Vec<StoryStep>,
}

/// Commands that belong together, and what they say to people.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct StoryStep {
    pub(crate) commands: Vec<String>,
    pub(crate) en: String,
    pub(crate) zh: String,
    pub(crate) moments: Vec<RecordedStep>,
}

/// What ended a film early.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct PlaybackError {
    pub(crate) take: usize,
    /// The step that ended it. If a promise was broken it is there, else it is not.
    pub(crate) step: usize,
    /// Whether a promise of the protocol was broken; else a command cannot be.
    pub(crate) broken: bool,
    pub(crate) text: String,
}
