//! Decides when the StatefulSet may delete the pods beyond the desired size.

use crate::{PodNames, Poll, Probe, SIZE_MAX, Sizes};
use alloc::format;
use alloc::string::String;

/// Why the pods beyond the desired size may not be deleted yet.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ScaleDownObstacle {
    #[error("{pod} still has the size {size}; Kubernetes updates it within about a minute")]
    OldSize { pod: String, size: u8 },
    #[error("the cluster has no leader that could remove members")]
    NoLeader,
    #[error("{pod} is still a member{}", .obstacle.as_ref().map(|obstacle| format!("; {obstacle}")).unwrap_or_default())]
    StillMember { pod: String, obstacle: Option<String> },
    #[error("{pod} is not ready")]
    NotReady { pod: String },
}

/// Succeeds if no pod beyond the desired size is a member, or can become one.
///
/// An upgrade without a scale-down passes even if the cluster is broken, because it may be the
/// repair.
pub fn check_scale_down(
    names: &PodNames,
    sizes: Sizes,
    poll: &Poll,
) -> Result<(), ScaleDownObstacle> {
    let size = sizes.desired;
    let has_surplus_pod = sizes.replicas > size
        || (size..SIZE_MAX).any(|ordinal| *poll.probe(ordinal) != Probe::Absent);
    if !has_surplus_pod {
        return Ok(());
    }
    // A pod with the old size could lead next, and add the members again.
    if let Some((ordinal, report)) = poll.reports().find(|(_, report)| report.size != size) {
        return Err(ScaleDownObstacle::OldSize { pod: names.pod(ordinal), size: report.size });
    }
    if poll.silent(sizes).next().is_none()
        && poll.reports().all(|(ordinal, _)| poll.ticket(ordinal).is_some())
    {
        return Ok(());
    }
    if poll.leaders().next().is_none() {
        return Err(ScaleDownObstacle::NoLeader);
    }
    // The members that stay must know too: without the deleted pods, they could not elect a leader
    // under the old membership.
    let staying = poll.servers().filter(|&(ordinal, _, server)| ordinal < size || server.is_leader);
    if let Some((ordinal, _)) =
        staying.flat_map(|(_, _, server)| server.surplus(names, size)).next()
    {
        return Err(ScaleDownObstacle::StillMember {
            pod: names.pod(ordinal),
            obstacle: poll.obstacle(),
        });
    }
    match (0..size)
        .find(|&ordinal| poll.report(ordinal).is_none_or(|report| report.problem.is_some()))
    {
        Some(ordinal) => Err(ScaleDownObstacle::NotReady { pod: names.pod(ordinal) }),
        None => Ok(()),
    }
}
