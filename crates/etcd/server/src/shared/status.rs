//! The status of a member, shared with the code that reports it.

use arc_swap::ArcSwap;
use consensus::{NodeId, Role, SmallMap, SmallSet};
use etcd_member::{ClusterKind, LearnerProgress, StartupState};
use journal::StatusEvent;
use replica::Impairment;
use runtime::integrity::Integrity;
use runtime::page::{LeaderHistory, LeaderPeriod, push_event, wall_ms};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;
use tokio::sync::watch;

pub(crate) use replica::Status;

/// The shared status. The replica writes it, and the other tasks read it.
#[derive(Clone, Debug)]
pub(crate) struct SharedStatus {
    inner: Arc<Mutex<StatusState>>,
    /// Lock-free, because every client request reads it, from any thread.
    term_and_role: Arc<ArcSwap<TermAndRole>>,
    leadership: watch::Sender<Leadership>,
    startup: watch::Sender<StartupState>,
    /// The reason that the client ports are closed.
    withdrawal: watch::Sender<Option<Impairment>>,
    /// Whether `startup` is `Serving`. Every request reads it, so it has no lock.
    is_serving: Arc<AtomicBool>,
    /// Set when a reader has requested each member's last log index.
    last_indexes_requested: Arc<AtomicBool>,
    integrity: Integrity,
}

/// The part of the status that seldom changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct TermAndRole {
    pub(crate) term: u64,
    pub(crate) role: Role,
    pub(crate) leader: Option<NodeId>,
}

impl TermAndRole {
    fn of(status: &Status) -> TermAndRole {
        TermAndRole { term: status.epoch, role: status.role, leader: status.leader }
    }
}

/// The leader, its term, and whether an entry of that term has been applied locally.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Leadership {
    pub(crate) term: u64,
    pub(crate) leader: Option<NodeId>,
    pub(crate) has_applied_in_term: bool,
    /// Start of the current leaderless period.
    pub(crate) leaderless_since: Option<Instant>,
}

impl Leadership {
    /// `leaderless_since` is the previous value of that field.
    fn of(status: &Status, leaderless_since: Option<Instant>) -> Leadership {
        let has_applied_in_term = status.leader.is_some() && status.applied.epoch == status.epoch;
        let leaderless_since =
            status.leader.is_none().then(|| leaderless_since.unwrap_or_else(Instant::now));
        Leadership {
            term: status.epoch,
            leader: status.leader,
            has_applied_in_term,
            leaderless_since,
        }
    }
}

#[derive(Debug)]
struct StatusState {
    status: Status,
    revision: i64,
    decisions: VecDeque<StatusEvent>,
    /// Populated only on the leader.
    learners: Vec<LearnerProgress>,
    overdue_promotion: Option<String>,
    leader_history: LeaderHistory,
    last_indexes: SmallMap<NodeId, u64>,
    /// The voters of the applied membership.
    voters: SmallSet<NodeId>,
    cluster_kind: ClusterKind,
    /// The phase that a suspension hides.
    phase: StartupState,
    impairment: Option<Impairment>,
    has_diverged: bool,
    /// Whether the log keeps fewer entries for slow followers, to save disk space.
    trims_log: bool,
    has_forgotten: bool,
}

impl SharedStatus {
    pub(crate) fn new(status: Status, revision: i64) -> SharedStatus {
        let (leadership, _) = watch::channel(Leadership::of(&status, None));
        let leader_history = LeaderHistory::default();
        let last_indexes = SmallMap::new();
        let inner = StatusState {
            status,
            revision,
            decisions: VecDeque::new(),
            learners: Vec::new(),
            overdue_promotion: None,
            leader_history,
            last_indexes,
            voters: SmallSet::new(),
            cluster_kind: ClusterKind::Unknown,
            phase: StartupState::Replaying,
            impairment: None,
            has_diverged: false,
            trims_log: false,
            has_forgotten: false,
        };
        let term_and_role = Arc::new(ArcSwap::from_pointee(TermAndRole::of(&status)));
        SharedStatus {
            inner: Arc::new(Mutex::new(inner)),
            term_and_role,
            leadership,
            startup: watch::Sender::new(StartupState::Replaying),
            withdrawal: watch::Sender::default(),
            is_serving: Arc::default(),
            last_indexes_requested: Arc::default(),
            integrity: Integrity::default(),
        }
    }

    pub(crate) fn integrity(&self) -> &Integrity {
        &self.integrity
    }

    /// Updates the status. Returns true if there is a new leader. As in etcd, the loss of the
    /// previous one is no further change.
    pub(crate) fn update(&self, status: Status, revision: i64) -> bool {
        let mut inner = self.inner();
        let changed = inner.status.leader != status.leader;
        if changed || inner.status.epoch != status.epoch {
            let leader = status.leader.map(|leader| leader.to_string());
            inner
                .leader_history
                .record(wall_ms(), leader.as_deref().map(|leader| (leader, status.epoch)));
        }
        if TermAndRole::of(&inner.status) != TermAndRole::of(&status) {
            self.term_and_role.store(Arc::new(TermAndRole::of(&status)));
        }
        inner.status = status;
        inner.revision = revision;
        drop(inner);
        self.leadership.send_if_modified(|current| {
            let updated = Leadership::of(&status, current.leaderless_since);
            let modified = *current != updated;
            *current = updated;
            modified
        });
        changed && status.leader.is_some()
    }

    pub(crate) fn set_startup(&self, state: StartupState) {
        let mut inner = self.inner();
        inner.phase = state;
        self.publish_startup(&inner);
    }

    pub(crate) fn set_diverged(&self) {
        let mut inner = self.inner();
        inner.has_diverged = true;
        self.publish_startup(&inner);
    }

    pub(crate) fn phase(&self) -> StartupState {
        self.inner().phase
    }

    pub(crate) fn set_availability(
        &self,
        impairment: Option<Impairment>,
        withdrawal: Option<Impairment>,
    ) {
        let mut inner = self.inner();
        let has_changed = self
            .withdrawal
            .send_if_modified(|current| std::mem::replace(current, withdrawal) != withdrawal);
        if std::mem::replace(&mut inner.impairment, impairment) != impairment || has_changed {
            self.publish_startup(&inner);
        }
    }

    /// Waits until the member has [withdrawn](replica::Availability).
    pub(crate) async fn withdrawn(&self) {
        let _ = self.withdrawal.subscribe().wait_for(Option::is_some).await;
    }

    /// Waits until the reason for the member's withdrawal, or its absence, satisfies `condition`.
    pub(crate) async fn wait_for_withdrawal(&self, condition: impl Fn(Option<Impairment>) -> bool) {
        let _ = self.withdrawal.subscribe().wait_for(|withdrawal| condition(*withdrawal)).await;
    }

    fn publish_startup(&self, inner: &StatusState) {
        let state = match (inner.phase, *self.withdrawal.borrow()) {
            (StartupState::Repairing, _) => StartupState::Repairing,
            _ if inner.has_diverged => StartupState::Diverged,
            _ if inner.impairment == Some(Impairment::DiskFull) => {
                StartupState::Suspended(Impairment::DiskFull)
            }
            (StartupState::Serving, Some(impairment)) => StartupState::Suspended(impairment),
            (phase, _) => phase,
        };
        self.is_serving.store(state == StartupState::Serving, Ordering::Release);
        self.startup.send_replace(state);
    }

    pub(crate) fn set_trims_log(&self, trims_log: bool) {
        self.inner().trims_log = trims_log;
    }

    pub(crate) fn trims_log(&self) -> bool {
        self.inner().trims_log
    }

    pub(crate) fn set_forgotten(&self, has_forgotten: bool) {
        self.inner().has_forgotten = has_forgotten;
    }

    /// Whether this member's disk was put back to a copy, and it has not caught up yet.
    pub(crate) fn has_forgotten(&self) -> bool {
        self.inner().has_forgotten
    }

    pub(crate) fn cluster_kind(&self) -> ClusterKind {
        self.inner().cluster_kind
    }

    pub(crate) fn set_cluster_kind(&self, kind: ClusterKind) {
        self.inner().cluster_kind = kind;
    }

    pub(crate) fn set_voters(&self, voters: impl IntoIterator<Item = NodeId>) {
        self.inner().voters = voters.into_iter().collect();
    }

    pub(crate) fn voters(&self) -> SmallSet<NodeId> {
        self.inner().voters.clone()
    }

    /// Waits until the committed entries of the local log are applied.
    pub(crate) async fn replayed(&self) {
        // A suspension hides the phase, but every change of the phase is published.
        let mut changes = self.startup.subscribe();
        while !matches!(self.inner().phase, StartupState::Joining | StartupState::Serving) {
            let _ = changes.changed().await;
        }
    }

    pub(crate) fn startup(&self) -> StartupState {
        *self.startup.borrow()
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.is_serving.load(Ordering::Acquire)
    }

    /// Waits until the member serves clients.
    pub(crate) async fn serving(&self) {
        // The sender is in `self`, so the channel stays open.
        let _ = self.startup.subscribe().wait_for(|state| *state == StartupState::Serving).await;
    }

    /// Waits until another member becomes the leader, or there is no leader.
    pub(crate) async fn leader_changed(&self, leader: NodeId) {
        let _ = self.leadership().wait_for(|current| current.leader != Some(leader)).await;
    }

    pub(crate) fn set_overdue_promotion(&self, warning: Option<String>) {
        self.inner().overdue_promotion = warning;
    }

    /// Returns the warning about an overdue learner promotion, if any.
    pub(crate) fn overdue_promotion(&self) -> Option<String> {
        self.inner().overdue_promotion.clone()
    }

    pub(crate) fn set_learners(&self, learners: impl Iterator<Item = LearnerProgress>) {
        let stored = &mut self.inner().learners;
        stored.clear();
        stored.extend(learners);
    }

    /// Returns the learners' progress. Empty unless this member is the leader.
    pub(crate) fn learners(&self) -> Vec<LearnerProgress> {
        self.inner().learners.clone()
    }

    pub(crate) fn record_decision(&self, event: StatusEvent) {
        push_event(&mut self.inner().decisions, event);
    }

    /// Returns the leaders of the last few minutes, by member id.
    pub(crate) fn leader_history(&self) -> Vec<LeaderPeriod> {
        self.inner().leader_history.all()
    }

    /// Returns each member's last known log index and requests a refresh. The values date from just
    /// after the previous call.
    pub(crate) fn poll_last_indexes(&self) -> SmallMap<NodeId, u64> {
        self.last_indexes_requested.store(true, Ordering::Relaxed);
        self.inner().last_indexes.clone()
    }

    /// Records each member's last log index, if a refresh was requested.
    pub(crate) fn refresh_last_indexes<I: Iterator<Item = (NodeId, u64)>>(
        &self,
        last_indexes: impl FnOnce() -> I,
    ) {
        if self.last_indexes_requested.load(Ordering::Relaxed) {
            self.last_indexes_requested.store(false, Ordering::Relaxed);
            self.inner().last_indexes = last_indexes().collect();
        }
    }

    /// Subscribes to leadership changes.
    pub(crate) fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.subscribe()
    }

    pub(crate) fn term_and_role(&self) -> TermAndRole {
        **self.term_and_role.load()
    }

    pub(crate) fn status(&self) -> Status {
        self.inner().status
    }

    /// Returns the current revision, for the headers of responses that carry none.
    pub(crate) fn revision(&self) -> i64 {
        self.inner().revision
    }

    /// The latest decisions, oldest first.
    pub(crate) fn decisions(&self) -> Vec<StatusEvent> {
        self.inner().decisions.iter().cloned().collect()
    }

    fn inner(&self) -> MutexGuard<'_, StatusState> {
        self.inner.lock().expect("lock poisoned")
    }
}
