//! A member's priority, and the text in which it is sent to peers.
//!
//! ```text
//!   80            priority 80, not ready to lead
//!   80 ready=3    ready, with links to three voters including itself
//! ```
//!
//! Further words are ignored, so that later releases can add some.

use core::fmt;

/// A member's preference as leader. The highest value wins. The default is in the middle of the
/// range, so that a single setting can prefer or avoid a member.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct LeaderPriority(u32);

impl LeaderPriority {
    /// Maximum priority. The minimum is 0.
    pub const MAX: u32 = 100;

    /// The lowest priority.
    pub const LOWEST: LeaderPriority = LeaderPriority(0);

    /// Returns `None` if the value is out of range.
    pub fn new(value: impl TryInto<u32>) -> Option<LeaderPriority> {
        value.try_into().ok().filter(|&value| value <= Self::MAX).map(LeaderPriority)
    }

    /// The numeric value.
    pub fn get(self) -> u32 {
        self.0
    }
}

impl Default for LeaderPriority {
    fn default() -> LeaderPriority {
        LeaderPriority(50)
    }
}

/// A member's report of its priority and its ability to lead.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PriorityAnnouncement {
    /// The configured priority, or the lowest one while the member is behind with applying entries.
    pub priority: LeaderPriority,
    /// The number of voters that the member has links to, including itself. `None` if it is not
    /// ready to lead.
    pub reachable_voters: Option<usize>,
}

impl PriorityAnnouncement {
    /// The announcement of a member that is not ready to lead, as at startup.
    pub fn not_ready(priority: LeaderPriority) -> PriorityAnnouncement {
        PriorityAnnouncement { priority, reachable_voters: None }
    }

    /// The inverse of `Display`. The sender of an invalid text counts as not ready.
    pub fn parse(text: &[u8]) -> PriorityAnnouncement {
        let mut words = core::str::from_utf8(text).unwrap_or_default().split_whitespace();
        let Some(priority) =
            words.next().and_then(|word| LeaderPriority::new(word.parse::<u32>().ok()?))
        else {
            return PriorityAnnouncement::not_ready(LeaderPriority::default());
        };
        PriorityAnnouncement {
            priority,
            reachable_voters: words.find_map(|word| word.strip_prefix("ready=")?.parse().ok()),
        }
    }
}

impl fmt::Display for PriorityAnnouncement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.priority.0)?;
        if let Some(voters) = self.reachable_voters {
            write!(f, " ready={voters}")?;
        }
        Ok(())
    }
}
