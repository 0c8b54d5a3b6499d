//! Decides when a pod starts and stops taking clients.

use crate::outdated::Comparison;
use crate::{Poll, Sizes, Wait};
use core::time::Duration;

/// Time for which a server waits for a pod that has data of its cluster to report its membership.
const UNHEARD_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for which a newer pod counts after its last report. It exceeds the usual lifetime of a DNS
/// record.
const NEWER_POD_LIFETIME: Duration = Duration::from_secs(40);
/// Time for Kubernetes to take an unready pod out of the Service: three probes at intervals of 2 s,
/// and the proxies' delay.
const DRAIN_PERIOD: Duration = Duration::from_secs(10);

/// Time for clients to move their open connections, which outlast the Service's endpoint.
const DISCONNECT_PERIOD: Duration = Duration::from_secs(2);

/// Keeps the client ports closed until the server's data has been compared with the other pods'.
/// Clients may use a pod's own name, so being unready is not enough.
#[derive(Clone, Debug)]
pub(crate) enum Gate {
    Closed {
        wait: Wait,
        since: Option<Duration>,
        /// When a newer pod last reported, and this server's membership version at that time.
        newer_pod_seen: Option<(Duration, u64)>,
    },
    Open,
}

impl Gate {
    pub(crate) fn update(&mut self, now: Duration, sizes: Sizes, comparison: &Comparison) {
        let Gate::Closed { wait, since, newer_pod_seen } = self else { return };
        let is_early = now < *since.get_or_insert(now) + UNHEARD_TIMEOUT;
        let version = comparison.server.version;
        // A failed probe does not refute a newer pod.
        let is_behind = newer_pod_seen
            .is_some_and(|(time, behind)| version == behind && now < time + NEWER_POD_LIFETIME);
        let awaited = if let Wait::Comparison { ordinal } = *wait { Some(ordinal) } else { None };

        match (comparison.newer_pod(), comparison.unheard(sizes, awaited)) {
            (Some(_), _) => (*wait, *newer_pod_seen) = (Wait::CatchingUp, Some((now, version))),
            (None, _) if is_behind => {}
            (None, Some(ordinal)) if is_early => *wait = Wait::Comparison { ordinal },
            (None, _) => *self = Gate::Open,
        }
    }
}

/// Takes a pod beyond the desired size out of the Service before its member is removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Drain {
    NotStarted,
    Since(Duration),
    Disconnecting(Duration),
    Complete,
}

impl Drain {
    pub(crate) fn update(&mut self, now: Duration, ordinal: u8, sizes: Sizes, poll: &Poll) {
        // The Service must keep an endpoint.
        let has_successor =
            poll.reports().any(|(other, report)| other < sizes.desired && report.problem.is_none());
        *self = match *self {
            _ if ordinal < sizes.desired || !has_successor => Drain::NotStarted,
            Drain::NotStarted => Drain::Since(now),
            Drain::Since(start) if now >= start + DRAIN_PERIOD => Drain::Disconnecting(now),
            Drain::Disconnecting(start) if now >= start + DISCONNECT_PERIOD => Drain::Complete,
            unchanged => unchanged,
        };
    }
}
