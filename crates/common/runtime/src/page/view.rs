//! The data that is sent to the page. `browser/view.d.ts` describes it for the browser.

use super::LeaderPeriod;
use crate::clock::wall;
use health::{RequestPoint, Verdict};
use serde::{Deserialize, Serialize};

/// The state of a cluster as seen by one observer.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct ClusterView {
    /// Identifies the observer.
    pub title: String,
    /// Current time, in Unix milliseconds.
    pub now: u64,
    /// The protocol's name for a leadership period: term or epoch.
    pub era: &'static str,
    /// Labels for the two values in [`Member::numbers`].
    pub numbers: [&'static str; 2],
    /// All members.
    pub members: Vec<Member>,
    /// The known links between members.
    pub links: Vec<Link>,
    /// Votes cast in the last few seconds.
    pub votes: Vec<Vote>,
    /// Recent events, oldest first.
    pub story: Vec<EventText>,
    /// Leadership periods of the last few minutes.
    pub reigns: Vec<LeaderPeriod>,
    /// The health of the cluster. `None` until facts are available.
    pub verdict: Option<Verdict>,
    /// Recent request rates and latencies, oldest first.
    pub requests: Vec<RequestPoint>,
}

/// A member.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Member {
    /// Identifies the member in the verdict.
    pub id: String,
    /// Display name.
    pub name: String,
    /// Current role or state, as one word.
    pub role: String,
    /// Client address, if known.
    pub client: String,
    /// Process id, if known.
    pub pid: Option<u32>,
    /// Whether the page can kill and pause the member.
    pub ours: bool,
    /// Whether another client has added the member to the cluster of `quorate dev`.
    pub is_external: bool,
    /// Current term or epoch.
    pub era: Option<u64>,
    /// The values labeled by [`ClusterView::numbers`]. Empty if unknown.
    pub numbers: [String; 2],
    /// The leader that the member follows.
    pub follows: Option<String>,
    /// The reason for the current state.
    pub why: Option<String>,
    /// Seconds until the member restarts.
    pub restart: Option<u64>,
    /// Whether the member was removed from the cluster.
    pub removed: bool,
}

/// The link between two members.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Link {
    /// The members at each end.
    pub between: [String; 2],
    /// Last known state.
    pub state: LinkState,
    /// Activity counter. Increases whenever a message is received.
    pub heard: u64,
}

/// The state of a link, ordered from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LinkState {
    /// Never connected.
    New,
    /// Connected.
    Up,
    /// The connection was lost. The other process may still run.
    Lost,
    /// The other address refuses connections.
    Refused,
    /// Cut by a simulated partition.
    Cut,
}

/// A member's vote for or against a candidate.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Vote {
    /// Time of the vote, in Unix milliseconds.
    pub at: u64,
    /// The voter.
    pub from: String,
    /// The candidate.
    pub to: String,
    /// Whether the vote was granted.
    pub yes: bool,
}

impl Vote {
    /// How long a vote is displayed.
    const DISPLAY_MS: u64 = 5_000;

    /// Whether the vote is recent enough to display.
    pub fn is_fresh(&self, now: u64) -> bool {
        self.at + Vote::DISPLAY_MS > now
    }
}

/// An event, formatted for display.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct EventText {
    /// Time of the event, in Unix milliseconds.
    pub at: u64,
    /// The message.
    pub text: String,
    /// Whether the page dims the event.
    pub routine: bool,
}

/// The current time, in Unix milliseconds.
pub fn wall_ms() -> u64 {
    u64::try_from(wall().0.as_millis()).unwrap_or(u64::MAX)
}
