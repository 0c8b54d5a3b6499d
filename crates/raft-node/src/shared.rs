//! The state that a member's threads and handles share. It outlives the member, so it holds no
//! file, socket or thread.

use crate::disk::{Directory, Metadata};
use crate::links::Links;
use crate::peer::Frame;
use crate::status::PublishedLog;
use crate::{Cause, Leadership, NodeError, Options};
use consensus::NodeId;
use replica::SpaceLevel;
use runtime::clock::Clock;
use runtime::space::SpaceMonitor;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};
use tokio::sync::{Mutex, Notify, watch};

pub(crate) struct Shared {
    pub(crate) options: Options,
    pub(crate) clock: Clock,
    /// Published only once it is durable.
    pub(crate) metadata: watch::Sender<Arc<Metadata>>,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) links: Links,
    pub(crate) space: SpaceMonitor,
    pub(crate) log: PublishedLog,
    pub(crate) term: AtomicU64,
    pub(crate) applied: AtomicU64,
    pub(crate) snapshot: AtomicU64,
    pub(crate) snapshot_error: watch::Sender<Option<String>>,
    /// Whether this follower's state machine has a backlog, so that a departing leader should
    /// choose another successor.
    pub(crate) is_behind: AtomicBool,
    /// Number of commands and queries that the state machine has executed. It distinguishes
    /// overload from an outage.
    pub(crate) executed: AtomicU64,
    /// Held during a membership change or a transfer.
    pub(crate) admin_lock: Mutex<()>,
    /// Held during a backup.
    pub(crate) backup_lock: Arc<Mutex<()>>,
    pub(crate) stop_requested: Notify,
    /// Set once the protocol has stopped, to end the remaining work.
    pub(crate) has_stopped: AtomicBool,
    failure: watch::Sender<Option<NodeError>>,
}

impl Shared {
    pub(crate) fn new(
        options: Options,
        metadata: Metadata,
        leadership: watch::Receiver<Leadership>,
        space: SpaceMonitor,
    ) -> Shared {
        Shared {
            options,
            clock: Clock::new(),
            metadata: watch::Sender::new(Arc::new(metadata)),
            leadership,
            links: Links::default(),
            space,
            log: PublishedLog::default(),
            term: AtomicU64::default(),
            applied: AtomicU64::default(),
            snapshot: AtomicU64::default(),
            snapshot_error: watch::Sender::default(),
            is_behind: AtomicBool::default(),
            executed: AtomicU64::default(),
            admin_lock: Mutex::default(),
            backup_lock: Arc::default(),
            stop_requested: Notify::new(),
            has_stopped: AtomicBool::default(),
            failure: watch::Sender::default(),
        }
    }

    pub(crate) fn id(&self) -> NodeId {
        NodeId(self.options.id)
    }

    pub(crate) fn leader(&self) -> Option<u64> {
        self.leadership.borrow().leader
    }

    pub(crate) fn timeout_cause(&self) -> Cause {
        if self.leader().is_some() { Cause::TimedOut } else { Cause::NoLeader }
    }

    /// Whether the disk has room for more writes.
    pub(crate) fn has_space(&self) -> bool {
        self.space.level() < SpaceLevel::Low
    }

    pub(crate) fn ping(&self) -> Frame {
        Frame::Ping {
            has_space: self.has_space(),
            is_behind: self.is_behind.load(Ordering::Relaxed),
        }
    }

    pub(crate) fn metadata(&self) -> Arc<Metadata> {
        self.metadata.borrow().clone()
    }

    pub(crate) async fn wait_for_metadata(&self, condition: impl Fn(&Metadata) -> bool) {
        let _ = self.metadata.subscribe().wait_for(|metadata| condition(metadata)).await;
    }

    /// Returns false if the member stops first.
    pub(crate) async fn wait_for_leader(&self, condition: impl Fn(u64) -> bool) -> bool {
        self.leadership
            .clone()
            .wait_for(|leadership| leadership.leader.is_some_and(&condition))
            .await
            .is_ok()
    }

    /// Stops the member. The first error is the one that it reports.
    pub(crate) fn fail(&self, error: NodeError) {
        self.failure.send_modify(|failure| {
            failure.get_or_insert(error);
        });
    }

    pub(crate) fn fail_for_lost_data(&self) {
        self.fail(Directory::data_lost(&self.options.dir, self.options.id));
    }

    /// Returns the failure callback of a thread.
    pub(crate) fn on_failure(
        self: &Arc<Self>,
        panicked: fn() -> NodeError,
    ) -> impl Fn(Option<NodeError>) + Send + use<> {
        let shared = self.clone();
        move |error| shared.fail(error.unwrap_or_else(panicked))
    }

    pub(crate) fn failure(&self) -> Option<NodeError> {
        self.failure.borrow().clone()
    }

    pub(crate) async fn failed(&self) {
        let _ = self.failure.subscribe().wait_for(Option::is_some).await;
    }
}

/// Waits for a thread that runs the user's code, which may hang. Returns whether it has finished.
pub(crate) fn wait_until(is_finished: impl Fn() -> bool, timeout: Duration) -> bool {
    let deadline = Instant::now() + timeout;
    while !is_finished() && Instant::now() < deadline {
        thread::sleep(Duration::from_millis(1));
    }
    is_finished()
}
