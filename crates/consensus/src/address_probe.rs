//! Distinguishes a member from a process started on a copy of its data directory.
//!
//! The copy has the member's full identity, including its data directory id, and connects to the original cluster when started
//! elsewhere. Only the address differs: peers know the member's address from the log, and the copy does not listen there.

/// The result of opening a new connection to a member's advertised address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AddressProbeResult {
    /// A process responded with this incarnation number.
    Process(u64),
    /// All addresses refused the connection: the member is not running.
    Nobody,
    /// No usable response, for example because of a network failure, a host that is down or a paused process.
    Unknown,
}

impl AddressProbeResult {
    /// Whether `caller` is the process that listens at the member's address. No other process is trusted, even while the member
    /// is down: the member can return at any time, after a copy has voted in its name and acknowledged entries that the member
    /// lacks.
    pub fn is(self, caller: u64) -> bool {
        self == AddressProbeResult::Process(caller)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_process_at_member_address_is_trusted() {
        assert!(AddressProbeResult::Process(2).is(2), "restarted member");
        assert!(!AddressProbeResult::Process(1).is(2), "a copy is rejected even if the member's link is down");
        assert!(
            !AddressProbeResult::Nobody.is(2) && !AddressProbeResult::Unknown.is(2),
            "a copy is rejected while the member is down or paused"
        );
    }
}
