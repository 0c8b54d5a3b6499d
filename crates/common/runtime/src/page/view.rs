//! The data that is sent to the page. `browser/view.d.ts` describes it for the browser.

use super::LeaderPeriod;
use crate::clock::wall;
use serde::{Deserialize, Serialize};

/// A cluster, as it is seen from one place.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct ClusterView {
    /// From where.
    pub title: String,
    /// Milliseconds since 1970.
    pub now: u64,
    /// What the protocol calls a time with one leader.
    pub era: &'static str,
    /// What two of a member's numbers are called.
    pub numbers: [&'static str; 2],
    /// Everybody.
    pub members: Vec<Member>,
    /// What stands between them, as far as it is known.
    pub links: Vec<Link>,
    /// Who voted for whom in the last seconds.
    pub votes: Vec<Vote>,
    /// What happened last, oldest first.
    pub story: Vec<EventText>,
    /// Who led in the last minutes.
    pub reigns: Vec<LeaderPeriod>,
}

/// A member.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Member {
    /// What it is called.
    pub name: String,
    /// What it is now, in a word.
    pub role: String,
    /// Where it serves clients, if that is known.
    pub client: String,
    /// Its process, if that is known.
    pub pid: Option<u32>,
    /// Whether it can be killed and paused from here.
    pub ours: bool,
    /// The term or epoch that it takes part in.
    pub era: Option<u64>,
    /// See [`ClusterView::numbers`]; empty: not known.
    pub numbers: [String; 2],
    /// Whom it follows.
    pub follows: Option<String>,
    /// Why it is as it is.
    pub why: Option<String>,
    /// Seconds until it starts again.
    pub restart: Option<u64>,
    /// It was removed from the cluster.
    pub removed: bool,
}

/// The link between two members.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Link {
    /// Whom it joins.
    pub between: [String; 2],
    /// What is known of it.
    pub state: LinkState,
    /// Grows whenever something was heard over it.
    pub heard: u64,
}

/// The state of a link, ordered from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LinkState {
    /// There was no connection yet.
    New,
    /// A connection stands.
    Up,
    /// The connection was lost. The other process may still run.
    Lost,
    /// The other address refuses connections.
    Refused,
    /// It was cut here.
    Cut,
}

/// A member's vote for or against a candidate.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Vote {
    /// When, in milliseconds since 1970.
    pub at: u64,
    /// Who was asked.
    pub from: String,
    /// Who stands.
    pub to: String,
    /// What it said.
    pub yes: bool,
}

impl Vote {
    /// So long it is shown.
    const SHOWN_MS: u64 = 5_000;

    /// Whether it is still to be shown.
    pub fn is_fresh(&self, now: u64) -> bool {
        self.at + Vote::SHOWN_MS > now
    }
}

/// Something that happened, in plain words.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct EventText {
    /// When, in milliseconds since 1970.
    pub at: u64,
    /// What.
    pub text: String,
    /// Whether the page dims the event.
    pub routine: bool,
}

/// Now, in milliseconds since 1970.
pub fn wall_ms() -> u64 {
    u64::try_from(wall().0.as_millis()).unwrap_or(u64::MAX)
}
