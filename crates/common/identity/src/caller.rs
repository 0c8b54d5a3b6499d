//! Distinguishes an etcd member from a copy of it, whose claim is equally valid. The log says where the member is, so a peer
//! asks there which process it is.

use consensus::AddressProbeResult;

/// The result of asking for the process at a member's address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Probe {
    Sent(AddressProbeResult),
    /// The member's host name does not resolve.
    Unresolved,
}

/// A new process whose claim has been verified.
#[derive(Clone, Copy, Debug)]
pub struct Caller {
    /// Random for each start.
    pub process: u64,
    /// Whether it runs in the pod that the member's address names. `None` for an earlier release that does not say.
    pub is_in_pod: Option<bool>,
    /// Whether that name is also its pod's `metadata.name`, which no copy of the manifest can have.
    pub has_unique_name: bool,
    /// Whether another process of the member is connected.
    pub has_rival: bool,
}

impl Caller {
    /// `lacks_leader` says that the prober has had no leader for longer than an ordinary election.
    pub fn is_member(self, probe: Probe, lacks_leader: bool) -> bool {
        let result = match probe {
            // Kubernetes may publish a pod's name only once it is ready, and a member is not ready until its peers accept it.
            Probe::Unresolved if self.is_in_pod != Some(false) && !self.has_rival => return true,
            Probe::Unresolved => AddressProbeResult::Unknown,
            Probe::Sent(result) => result,
        };
        let pod = (self.is_in_pod == Some(true) && self.has_unique_name).then_some(self.process);
        result.or_pod(pod, lacks_leader).is_process(self.process)
    }
}
