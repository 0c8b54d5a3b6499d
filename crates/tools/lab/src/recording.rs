//! The recording sent to the page. It has every event, so the page can go to any moment. `browser/film.d.ts` declares it for the browser.

use script::RecordedStep;
use serde::{Deserialize, Serialize};

/// The recording of a played script.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Recording {
    pub(crate) protocol: Protocol,
    /// What a time with one leader is called.
    pub(crate) era: String,
    pub takes: Vec<RecordedRun>,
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

/// One run of a story, from its `cluster` command on. Runs may differ, for example in whether a mechanism is on.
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
    /// The step that ended it. If a promise was broken it is there, else it is not.
    pub step: usize,
    /// Whether a promise of the protocol was broken; else a command cannot be.
    pub(crate) broken: bool,
    pub text: String,
}
