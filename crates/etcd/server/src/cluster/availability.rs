//! Samples this member's state for [`replica::Availability`], and publishes the decision to the
//! client ports and the peers.
//!
//! | The member | Closes its client ports |
//! |---|---|
//! | Is suspended on a full disk, or repairs its data file | At once, and until it has caught up |
//! | Has no room for the leader's snapshot | Once it has completed no linearizable read for three election timeouts, or at least 3 s |
//! | Was removed | After 1 s, and then exits |
//!
//! A member without a metrics URL keeps listening during a repair and while it catches up after a
//! full disk, because a failed probe would restart it and undo the work. It responds to probes, and
//! closes each connection within half a second.

use super::handles::MemberHandles;
use crate::disk::SnapshotTransfers;
use crate::peer::Transport;
use crate::shared::handle::{NoResponse, ReplicaHandle};
use crate::shared::status::SharedStatus;
use consensus::NodeId;
use etcd_member::{ImpairmentDetector, Symptoms};
use replica::{Availability, Impairment, PeerAbility, Rejection};
use runtime::clock::Clock;
use runtime::task::spawn;
use runtime::withdrawal::log_change;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// Interval between samples, and the shorter one of an impaired member.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);
const IMPAIRED_SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct AvailabilityMonitor {
    handle: ReplicaHandle,
    status: SharedStatus,
    transport: Arc<Transport>,
    snapshots: Arc<SnapshotTransfers>,
}

impl AvailabilityMonitor {
    pub(crate) fn new(member: &MemberHandles) -> AvailabilityMonitor {
        AvailabilityMonitor {
            handle: member.replica.clone(),
            status: member.status.clone(),
            transport: member.transport.clone(),
            snapshots: member.snapshots.clone(),
        }
    }

    pub(crate) async fn run(self, clock: Clock) {
        let mut availability =
            Availability::new(ImpairmentDetector::grace(self.transport.shared.election_timeout));
        let mut detector = ImpairmentDetector::default();
        let mut conditions = self.transport.shared.condition.subscribe();
        let mut read: Option<JoinHandle<()>> = None;
        loop {
            let symptoms = self.symptoms(read.take_if(|read| read.is_finished()).is_some());
            let impairment = detector.sample(symptoms);
            if detector.needs_read() && !symptoms.is_suspended {
                read.get_or_insert_with(|| spawn(complete_read(self.handle.clone())));
            }

            let before = availability.withdrawal();
            let withdrawal = availability.decide(clock.now(), impairment, self.peer_ability());
            log_change(before, withdrawal);
            self.publish(impairment, withdrawal);

            let interval = if self.transport.shared.own_condition().is_impaired {
                IMPAIRED_SAMPLE_INTERVAL
            } else {
                SAMPLE_INTERVAL
            };
            let _ = timeout(
                interval,
                conditions.wait_for(|own| own.is_suspended != symptoms.is_suspended),
            )
            .await;
        }
    }

    fn symptoms(&self, has_read: bool) -> Symptoms {
        let shared = &self.transport.shared;
        Symptoms {
            phase: self.status.phase(),
            is_removed: self.transport.is_removed(shared.identity.me),
            is_suspended: shared.own_condition().is_suspended,
            has_failed_transfer: self.snapshots.lacks_space(),
            has_read,
        }
    }

    fn peer_ability(&self) -> PeerAbility {
        let connected = self.transport.connected();
        let is_able = |peer: &NodeId| {
            connected.contains_key(peer) && self.transport.condition_of(*peer).can_serve()
        };
        let voters = self.status.voters();
        PeerAbility {
            voters: voters.len(),
            able_other_voters: voters.into_iter().filter(is_able).count(),
            has_able_leader: self.status.term_and_role().leader.as_ref().is_some_and(is_able),
        }
    }

    fn publish(&self, impairment: Option<Impairment>, withdrawal: Option<Impairment>) {
        self.status.set_availability(impairment, withdrawal);
        let is_behind = !self.status.is_serving() || self.snapshots.is_receiving();
        self.transport.shared.update_condition(|condition| {
            condition.is_impaired = impairment.is_some() || is_behind;
            condition.is_withdrawn = withdrawal.is_some();
        });
    }
}

/// Repeats a linearizable read until it succeeds. Overload is not an impairment, so it counts as a
/// success.
async fn complete_read(handle: ReplicaHandle) {
    while !matches!(
        handle.wait_read_index().await,
        Ok(()) | Err(NoResponse::Rejected(Rejection::TooManyRequests))
    ) {
        sleep(IMPAIRED_SAMPLE_INTERVAL).await;
    }
}
