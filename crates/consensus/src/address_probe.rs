//! Distinguishes a member from a process started on a copy of its data directory.
//!
//! The copy has the member's full identity, including its data directory id, and connects to the
//! original cluster when started elsewhere. Only the address differs: peers know the member's
//! address from the log, and the copy does not listen there.

/// The result of opening a new connection to a member's advertised address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AddressProbeResult {
    /// A process responded with this incarnation number.
    Process(u64),
    /// All addresses refused the connection: the member is not running.
    Nobody,
    /// No usable response, for example because of a network failure, a host that is down or a
    /// paused process.
    Unknown,
}

impl AddressProbeResult {
    /// Preferred name of [`Self::Nobody`].
    pub const NO_LISTENER: Self = Self::Nobody;

    /// Whether `caller` is the process that listens at the member's address. No other process is
    /// trusted, even while the member is down: the member can return at any time, after a copy has
    /// voted in its name and acknowledged entries that the member lacks.
    pub fn is_process(self, caller: u64) -> bool {
        self == AddressProbeResult::Process(caller)
    }

    /// Corrects the result for a stale DNS record. `pod` is a process in the Kubernetes pod that
    /// the member's address names, so the record will soon lead to it. A copy that runs elsewhere
    /// has another pod name.
    ///
    /// This applies only while the prober `lacks_leader`. Otherwise waiting costs no availability,
    /// and keeps a rolling update from replacing a quorum with pods that cannot find each other.
    #[must_use]
    pub fn or_pod(self, pod: Option<u64>, lacks_leader: bool) -> AddressProbeResult {
        match (self, pod) {
            (AddressProbeResult::NO_LISTENER | AddressProbeResult::Unknown, Some(pod))
                if lacks_leader =>
            {
                AddressProbeResult::Process(pod)
            }
            _ => self,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pod_replaces_a_silent_address_only_without_a_leader() {
        for silent in [AddressProbeResult::NO_LISTENER, AddressProbeResult::Unknown] {
            assert!(silent.or_pod(Some(2), true).is_process(2));
            assert!(
                !silent.or_pod(Some(2), false).is_process(2)
                    && !silent.or_pod(None, true).is_process(2)
            );
        }
        assert!(
            !AddressProbeResult::Process(1).or_pod(Some(2), true).is_process(2),
            "the previous pod still runs"
        );
    }

    #[test]
    fn only_process_at_member_address_is_trusted() {
        assert!(AddressProbeResult::Process(2).is_process(2), "restarted member");
        assert!(
            !AddressProbeResult::Process(1).is_process(2),
            "a copy is rejected even if the member's link is down"
        );
        assert!(
            !AddressProbeResult::NO_LISTENER.is_process(2)
                && !AddressProbeResult::Unknown.is_process(2),
            "a copy is rejected while the member is down or paused"
        );
    }
}
