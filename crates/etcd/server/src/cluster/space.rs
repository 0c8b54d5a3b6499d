//! Keeps this member's NOSPACE alarm and its suspension in line with its quota and its disk
//! ([`etcd_member::SpaceView`]).
//!
//! Nothing here waits for the replica or a peer, because a full disk may block either.

use super::handles::MemberHandles;
use crate::disk::SnapshotTransfers;
use crate::peer::Transport;
use crate::shared::handle::ReplicaHandle;
use crate::shared::quota::{self, Quota};
use crate::shared::status::SharedStatus;
use consensus::{NodeId, Role, SmallSet};
use etcd_member::{SpaceAction, SpaceView, StorageCondition};
use keyspace::{AlarmAction, AlarmKind};
use replica::SpaceLevel;
use runtime::space::SpaceMonitor;
use runtime::task::spawn;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

/// Interval between checks, and the shorter one while writes are using up the headroom.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const URGENT_CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// Pause after a request to the replica, before the next of its kind.
const REQUEST_PAUSE: Duration = Duration::from_millis(200);
/// Time for which a disk must have room before the alarm is cleared.
const DISK_CLEAR_DELAY: Duration = Duration::from_secs(5);
/// Time after a full disk in which this member's alarm is attributed to it.
const DISK_ALARM_MEMORY: Duration = Duration::from_secs(60);
/// Time for which a voter that is not connected is expected back. Writes that need it would wait
/// about as long.
const ABSENCE_GRACE: Duration = Duration::from_secs(7);
/// Time from the alarm until the log is trimmed. Followers have caught up by then, and need no
/// snapshot.
const TRIM_DELAY: Duration = Duration::from_secs(2);
/// Time for which discarding the data file must be advisable. The leader has flushed its compaction
/// and trimmed its log by then.
const DISCARD_DELAY: Duration = Duration::from_secs(5);

pub(crate) struct SpaceController {
    handle: ReplicaHandle,
    status: SharedStatus,
    transport: Arc<Transport>,
    snapshots: Arc<SnapshotTransfers>,
    quota: Arc<Quota>,
    space: SpaceMonitor,
    /// Time for which the usage must be below the quota before the alarm is cleared.
    quota_clear_delay: Duration,
    alarm: AlarmState,
    /// The number of connected voters, and when it last fell.
    connected: (usize, Instant),
    abandoned: AbandonedAlarms,
    /// Since when the log has needed a trim, and whether it has had it.
    trim: Option<(Instant, bool)>,
    /// The leadership transfer before a suspension.
    suspension_request: PacedRequest,
}

#[derive(Default)]
struct AlarmState {
    /// When the alarm was last known to be due to the disk. A request to raise it may take effect
    /// long after that.
    for_disk_at: Option<Instant>,
    has_served: bool,
    unneeded_since: Option<Instant>,
    request: PacedRequest,
}

/// The leader clears the alarms of members that can no longer do so.
#[derive(Default)]
struct AbandonedAlarms {
    /// The peers whose disks were full when they were last connected. They may have been removed
    /// since.
    full_peers: SmallSet<NodeId>,
    request: PacedRequest,
}

/// At most one request at a time.
#[derive(Default)]
struct PacedRequest(Option<JoinHandle<()>>);

impl SpaceController {
    pub(crate) fn new(
        member: &MemberHandles,
        space: SpaceMonitor,
        quota_clear_delay: Duration,
    ) -> SpaceController {
        SpaceController {
            handle: member.replica.clone(),
            status: member.status.clone(),
            transport: member.transport.clone(),
            snapshots: member.snapshots.clone(),
            quota: member.quota.clone(),
            space,
            quota_clear_delay,
            alarm: AlarmState::default(),
            connected: (0, Instant::now()),
            abandoned: AbandonedAlarms::default(),
            trim: None,
            suspension_request: PacedRequest::default(),
        }
    }

    /// Returns when the member must discard its data file.
    pub(crate) async fn run(mut self) {
        let mut discard_since: Option<(Instant, u64)> = None;
        let mut levels = self.space.subscribe();
        loop {
            let space = *levels.borrow_and_update();
            let data_bytes = Some(self.quota.used());
            let own =
                StorageCondition { space, data_bytes, ..self.transport.shared.own_condition() };
            let other_voters = self.other_voters();
            let view = self.view(own, &other_voters);

            // A compaction takes several flushes, so the delay starts again while the leader's data
            // shrinks.
            let leader_bytes = view.leader.and_then(|leader| leader.data_bytes).unwrap_or(0);
            let running = discard_since.filter(|&(_, bytes)| leader_bytes >= bytes - bytes / 16);
            discard_since = view
                .should_discard_data()
                .then(|| running.unwrap_or_else(|| (Instant::now(), leader_bytes)));
            if discard_since.is_some_and(|(since, _)| since.elapsed() >= DISCARD_DELAY) {
                return;
            }

            let action = view.decide();
            let is_suspended = self.update_suspension(action);
            self.update_alarm(&view);
            self.clear_abandoned_alarms(&view);
            // The trim must precede the announcement of the smaller size, on which a suspended peer
            // resumes.
            self.update_trim(&view);
            self.transport.shared.update_condition(|condition| {
                *condition = StorageCondition { space, data_bytes, is_suspended, ..*condition };
            });

            if is_suspended != own.is_suspended {
                if is_suspended {
                    warn!(
                        "the disk is full, and the other members have room: taking no entries and \
                         no clients until space is freed"
                    );
                } else {
                    info!("taking entries again");
                }
            }

            let is_urgent =
                space >= SpaceLevel::Low && !is_suspended && !self.quota.alarms().is_capped;
            tokio::select! {
                _ = timeout(if is_urgent { URGENT_CHECK_INTERVAL } else { CHECK_INTERVAL }, levels.changed()) => {}
                // An alarm that a client raises from then on must not look like one from before the
                // start.
                () = self.status.serving(), if !self.alarm.has_served => {}
            }
        }
    }

    fn other_voters(&mut self) -> Vec<Option<StorageCondition>> {
        let others = self.status.voters().into_iter().filter(|&voter| voter != self.me());
        let others: Vec<_> = others.map(|voter| self.condition_if_connected(voter)).collect();
        let count = others.iter().flatten().count();
        self.connected =
            (count, if count < self.connected.0 { Instant::now() } else { self.connected.1 });
        others
    }

    fn condition_if_connected(&self, peer: NodeId) -> Option<StorageCondition> {
        self.transport.connected().contains_key(&peer).then(|| self.transport.condition_of(peer))
    }

    fn view<'a>(
        &self,
        own: StorageCondition,
        other_voters: &'a [Option<StorageCondition>],
    ) -> SpaceView<'a> {
        SpaceView {
            own,
            spare_bytes: self.space.spare_bytes(),
            shortfall_bytes: self.space.shortfall_bytes(),
            has_failed_transfer: self.snapshots.lacks_space(),
            is_voter: self.status.voters().contains(&self.me()),
            other_voters,
            is_absence_recent: self.connected.1.elapsed() < ABSENCE_GRACE,
            leader: self
                .status
                .term_and_role()
                .leader
                .and_then(|leader| self.condition_if_connected(leader)),
        }
    }

    /// Returns whether this member takes no entries.
    fn update_suspension(&mut self, action: SpaceAction) -> bool {
        if action != SpaceAction::Suspend {
            false
        } else if self.status.term_and_role().role == Role::Leader {
            let handle = self.handle.clone();
            self.suspension_request.start(async move {
                let _ = handle.transfer(None).await;
            });
            false
        } else {
            self.suspension_request.cancel();
            true
        }
    }

    fn update_alarm(&mut self, view: &SpaceView<'_>) {
        let action = view.decide();
        let is_serving = self.status.is_serving();
        let is_starting = !self.alarm.has_served;
        self.alarm.has_served |= is_serving;

        // A member that is behind would raise the alarm just when a restarted peer restores the
        // quorum.
        let is_disk_full = action == SpaceAction::RaiseAlarm && is_serving && !view.own.is_impaired;
        self.quota.set_disk_full(is_disk_full);

        let alarms = self.quota.alarms();
        let me = self.me();
        let handle = self.handle.clone();
        self.quota.set_raised(alarms.is_raised || alarms.is_corrupt);

        let was_for_disk =
            self.alarm.for_disk_at.is_some_and(|at| at.elapsed() < DISK_ALARM_MEMORY);
        let is_for_disk = is_disk_full
            || alarms.is_raised && (was_for_disk || is_starting && !self.quota.has_limit());
        self.alarm.for_disk_at = is_for_disk.then(Instant::now).or(self.alarm.for_disk_at);

        let is_suspended = action == SpaceAction::Suspend;
        let needed = if is_suspended {
            // This member would not learn the result, so it leaves that to any leader that knows of
            // suspensions.
            let is_alone = view.leader.is_some_and(|leader| leader.data_bytes.is_none());
            (alarms.is_raised && is_alone).then_some(AlarmAction::Deactivate)
        } else {
            self.quota.needed_action(alarms.is_raised)
        };
        if needed != Some(AlarmAction::Deactivate) {
            self.alarm.unneeded_since = None;
        }

        let delay = if is_suspended {
            Duration::ZERO
        } else if is_for_disk {
            DISK_CLEAR_DELAY.min(self.quota_clear_delay)
        } else if self.quota.has_limit() {
            self.quota_clear_delay
        } else {
            // An operator has raised it.
            Duration::MAX
        };

        match needed {
            // As in etcd, any change to this alarm also lifts the restrictions of CORRUPT
            // (keyspace's `Alarms::apply`). Only an operator may do that.
            _ if alarms.is_corrupt => {}
            Some(AlarmAction::Activate) => {
                let quota = self.quota.clone();
                self.alarm.request.start(async move { quota::raise(&handle, &quota, me).await });
            }
            Some(action)
                if self.alarm.unneeded_since.get_or_insert_with(Instant::now).elapsed()
                    >= delay =>
            {
                self.alarm.request.start(async move {
                    info!("space is available again; clearing the NOSPACE alarm");
                    quota::update_alarm(&handle, me, action).await;
                });
            }
            _ => {}
        }
    }

    fn clear_abandoned_alarms(&mut self, view: &SpaceView<'_>) {
        let connected = self.transport.connected();
        self.abandoned.full_peers.retain(|peer| !connected.contains_key(peer));
        let is_full = |peer: &NodeId| self.transport.condition_of(*peer).space >= SpaceLevel::Low;
        self.abandoned.full_peers.extend(connected.keys().copied().filter(is_full));

        let is_leader = self.status.term_and_role().role == Role::Leader;
        if !is_leader
            || !self.quota.alarms().is_capped
            || !view.quorum_has_room()
            || self.quota.needed_action(true).is_none()
        {
            return;
        }

        // Without a quota, the alarm of a voter that this process has never seen can only be due to
        // its disk.
        let mut owners: Vec<NodeId> = Vec::new();
        if !self.quota.has_limit() {
            owners.extend(self.status.voters());
        }
        owners.extend(self.abandoned.full_peers.iter().copied());
        owners.retain(|&peer| {
            peer != self.me()
                && self.condition_if_connected(peer).is_none_or(|peer| peer.is_suspended)
        });

        let handle = self.handle.clone();
        self.abandoned.request.start(async move {
            let alarms = handle.machine_status().await.map(|status| status.alarms).unwrap_or_default();
            // See `update_alarm` about CORRUPT.
            let may_clear = alarms.iter().all(|alarm| alarm.alarm == AlarmKind::NoSpace);
            for owner in owners.into_iter().filter(|owner| may_clear && alarms.iter().any(|alarm| alarm.member == owner.0)) {
                info!(member = %owner, "a quorum has room; clearing the NOSPACE alarm of a member that is not serving");
                quota::update_alarm(&handle, owner, AlarmAction::Deactivate).await;
            }
        });
    }

    /// Trims the log once when the alarm has stopped the writes, or when a suspended peer should
    /// get a snapshot instead.
    fn update_trim(&mut self, view: &SpaceView<'_>) {
        let own = view.own;
        let may_trim = view.may_trim_log();
        self.status.set_trims_log(may_trim && own.space >= SpaceLevel::Scarce);
        let mut peers = self
            .transport
            .connected()
            .into_iter()
            .map(|(peer, _)| self.transport.condition_of(peer));
        let relieves_peer = peers.any(|peer| peer.is_suspended && own.can_relieve(peer));
        if !relieves_peer
            && (own.space < SpaceLevel::Low || !may_trim || !self.quota.alarms().is_capped)
        {
            self.trim = None;
            return;
        }
        let (since, is_done) = self.trim.get_or_insert_with(|| (Instant::now(), false));
        if (relieves_peer || since.elapsed() >= TRIM_DELAY) && !std::mem::replace(is_done, true) {
            self.handle.trim_log();
        }
    }

    fn me(&self) -> NodeId {
        self.transport.shared.identity.me
    }
}

impl PacedRequest {
    /// Does nothing while the previous request or the pause after it lasts.
    fn start(&mut self, request: impl Future<Output = ()> + Send + 'static) {
        if self.0.as_ref().is_none_or(JoinHandle::is_finished) {
            self.0 = Some(spawn(async move {
                request.await;
                sleep(REQUEST_PAUSE).await;
            }));
        }
    }

    fn cancel(&mut self) {
        if let Some(request) = self.0.take() {
            request.abort();
        }
    }
}
