//! Tells a member's real process from a copy of it.
//!
//! A copy of a member's folder knows everything by which a member is known, its birth included, and if it is started elsewhere it calls on
//! the very cluster that it was copied from. What tells it from the member is where it is found: others know a member's address from the
//! log, and at that address the member answers, not its copy.

/// The result of a new connection to a member's own address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AddressProbeResult {
    /// The process that calls itself by this number.
    Process(u64),
    /// Every address refuses the connection: no process of the member runs.
    Nobody,
    /// No answer, or none that says anything: the network, a machine that is down, a process that stands still.
    Unknown,
}

impl AddressProbeResult {
    /// Whether a process that calls as the member is the member. Only who answers at its address is, because the member itself may come back
    /// at any time: a copy that was believed while it was down would have voted in its place, and confirmed what it does not have.
    pub fn is(self, caller: u64) -> bool {
        self == AddressProbeResult::Process(caller)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_whoever_answers_at_its_address() {
        assert!(AddressProbeResult::Process(2).is(2), "it was restarted");
        assert!(!AddressProbeResult::Process(1).is(2), "a copy, also if the member's link is down just now");
        assert!(
            !AddressProbeResult::Nobody.is(2) && !AddressProbeResult::Unknown.is(2),
            "a copy, while the member is down or stands still"
        );
    }
}
