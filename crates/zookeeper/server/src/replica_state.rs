//! The state shared by the replica loop and the client side.
//!
//! The replica and the client connections (though not always their sockets) live on one thread, so
//! they share a [`ReplicaThreadState`] through an `Rc` without locking. Between loop iterations,
//! the client side may read any state and queue commands for the next iteration:
//!
//! ```text
//!   clients:  submit, transfer_leadership ──▶ ReplicaThreadState (queues) ──▶ iteration: replica, effects in order
//!             tree, status, learners …    ◀── ReplicaThreadState (reads)       │
//!             results                     ◀────────────────────────────────────┘
//! ```
//!
//! All commands queued during one pass of the runtime form one iteration, which batches their write
//! proposals and read confirmations.

use crate::config::Config;
use crate::disk::UploadedSnapshotImporter;
use crate::engine::{Event, Replica, Tree};
use crate::messages::AdminRequest;
use crate::metrics::MemberCounters;
use crate::net::encryption::ClientTls;
use crate::status::{HealthState, ProtocolStatus, SharedStatus, lock};
use consensus::{NodeId, Position, Role};
use journal::StatusEvent;
use replica::RequestToken;
use runtime::clock::Clock;
use runtime::page::LeaderHistory;
use runtime::panic_watch::PanicWatch;
use std::cell::{Cell, Ref, RefCell};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::{Arc, MutexGuard};
use std::task::{Context, Poll, Waker};
use tokio::sync::oneshot;
use zookeeper_member::{Outcome, QueuedReplicaRequests};
use zookeeper_wire::config::Ensemble;

pub(crate) struct ReplicaThreadState {
    config: Rc<Config>,
    clock: Clock,
    pub(super) replica: RefCell<Replica>,
    commands: RefCell<CommandsFromClients>,
    waker: Cell<Option<Waker>>,
    next_token: Cell<u64>,
    /// The status shared with the protocol loop.
    pub(crate) shared: Arc<SharedStatus>,
    pub(super) serving: Cell<bool>,
    /// The address of the plaintext client port, which a reconfig can change.
    pub(crate) client_address: Cell<Option<SocketAddr>>,
    /// The same for the secure client port.
    pub(crate) secure_client_address: Cell<Option<SocketAddr>>,
    /// Detects panics in tasks that must run for the server's lifetime.
    pub(crate) panic_watch: PanicWatch,
    /// The leaders of the last few minutes.
    pub(crate) leader_history: RefCell<LeaderHistory>,
    pub(crate) uploads: UploadedSnapshotImporter,
    /// Number of snapshots installed from a leader.
    pub(crate) installs: Cell<u64>,
    pub(crate) health: HealthState,
}

/// Commands queued by the client side for the next iteration.
#[derive(Default)]
pub(crate) struct CommandsFromClients {
    pub(crate) requests: QueuedReplicaRequests,
    /// Requests of the server itself, which belong to no session.
    pub(crate) own_requests: Vec<(RequestToken, Event, oneshot::Sender<Outcome>)>,
    pub(crate) admin_requests: Vec<AdminRequest>,
    pub(crate) journal_events: Vec<(journal::Event, &'static str)>,
}

impl CommandsFromClients {
    fn is_empty(&self) -> bool {
        self.requests.is_empty()
            && self.own_requests.is_empty()
            && self.admin_requests.is_empty()
            && self.journal_events.is_empty()
    }
}

/// The server mode, as reported by `srvr`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Mode {
    /// Electing or connecting to a leader, and not serving.
    Looking,
    Leader,
    Follower,
    /// A non-voting follower.
    Observer,
    Standalone,
}

/// A learner that is connected to this leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Learner {
    pub(crate) id: NodeId,
    pub(crate) address: SocketAddr,
    pub(crate) observer: bool,
    /// The learner has the leader's history and has responded within the timeout.
    pub(crate) synced: bool,
}

impl ReplicaThreadState {
    pub(crate) fn new(
        config: Rc<Config>,
        clock: Clock,
        replica: Replica,
        shared: Arc<SharedStatus>,
        uploads: UploadedSnapshotImporter,
    ) -> Rc<ReplicaThreadState> {
        Rc::new(ReplicaThreadState {
            config,
            clock,
            replica: RefCell::new(replica),
            commands: RefCell::default(),
            waker: Cell::default(),
            next_token: Cell::new(u64::MAX),
            shared,
            serving: Cell::new(false),
            client_address: Cell::new(None),
            secure_client_address: Cell::new(None),
            panic_watch: PanicWatch::default(),
            leader_history: RefCell::default(),
            uploads,
            installs: Cell::new(0),
            health: HealthState::default(),
        })
    }

    /// The protocol's recent decisions, oldest first.
    pub(crate) fn decisions(&self) -> VecDeque<StatusEvent> {
        lock(&self.shared.decisions).clone()
    }

    /// The counters of both loops. Holding the guard blocks the protocol loop.
    pub(crate) fn metrics(&self) -> MutexGuard<'_, MemberCounters> {
        lock(&self.shared.metrics)
    }

    /// The client TLS settings, unless they only wait for a reconfig to open the secure port.
    pub(crate) fn active_client_tls(&self) -> Option<&ClientTls> {
        let tls = self.config().client_tls.as_ref()?;
        (tls.port_unification || self.secure_client_address.get().is_some()).then_some(tls)
    }

    /// The settings that the server was started with.
    pub(crate) fn config(&self) -> &Rc<Config> {
        &self.config
    }

    /// The current membership: the configured one, or the result of reconfigs in the log.
    pub(crate) fn servers(&self) -> Arc<Ensemble> {
        self.shared.servers()
    }

    /// The clock that drives the replica.
    pub(crate) fn clock(&self) -> Clock {
        self.clock
    }

    /// The tree as of the end of the last iteration. Do not hold it across an `await`.
    pub(crate) fn tree(&self) -> Ref<'_, Tree> {
        Ref::map(self.replica.borrow(), Replica::machine)
    }

    /// Queues client requests for the replica.
    pub(crate) fn submit(&self, requests: QueuedReplicaRequests) {
        self.commands.borrow_mut().requests.append(requests);
        self.wake();
    }

    pub(crate) fn has_deferred_entries(&self) -> bool {
        self.commands.borrow().requests.has_entries()
    }

    /// Queues a journal entry.
    pub(crate) fn record(&self, event: journal::Event, text: &'static str) {
        self.commands.borrow_mut().journal_events.push((event, text));
        self.wake();
    }

    /// Requests a leadership transfer to the most up-to-date member.
    pub(crate) fn transfer_leadership(&self) -> oneshot::Receiver<Outcome> {
        self.own_request(|token| Event::TransferLeadership { token, to: None })
    }

    /// Submits an event that gets one response.
    pub(crate) fn own_request(
        &self,
        event: impl FnOnce(RequestToken) -> Event,
    ) -> oneshot::Receiver<Outcome> {
        let (sender, receiver) = oneshot::channel();
        // Count down, because client tokens count up.
        let token = RequestToken(self.next_token.replace(self.next_token.get() - 1));
        self.commands.borrow_mut().own_requests.push((token, event(token), sender));
        self.wake();
        receiver
    }

    pub(crate) fn admin_request(&self, admin_request: AdminRequest) {
        self.commands.borrow_mut().admin_requests.push(admin_request);
        self.wake();
    }

    /// Whether clients may be served.
    pub(crate) fn serving(&self) -> bool {
        self.serving.get()
    }

    /// Role, epoch, leader, and the positions of log and tree (`applied.zxid()` is the zxid
    /// reported to clients).
    pub(crate) fn status(&self) -> replica::Status {
        let mut status = self.replica.borrow().status();
        if matches!(status.role, Role::Learner { leader: Some(_) }) {
            // An observer's replica treats its master as the leader.
            status.leader = lock(&self.shared.protocol).leader;
        }
        status
    }

    /// The last transaction, as reported to clients.
    pub(crate) fn last_reported(&self) -> Position {
        zookeeper_member::reported_position(
            &self.status(),
            self.config.is_standalone(),
            self.serving(),
        )
    }

    pub(crate) fn mode(&self) -> Mode {
        match self.status().role {
            _ if !self.serving() => Mode::Looking,
            _ if self.config.is_standalone() => Mode::Standalone,
            Role::Leader => Mode::Leader,
            Role::Follower { .. } => Mode::Follower,
            Role::Learner { .. } => Mode::Observer,
            Role::PreCandidate | Role::Candidate => Mode::Looking,
        }
    }

    /// The learners of this leader, or the observers of this follower.
    pub(crate) fn learners(&self) -> Vec<Learner> {
        let protocol = self.protocol();
        let learners = protocol.learners.iter().filter_map(|&(id, learner)| {
            let address = protocol.link(id)?.address?;
            Some(Learner { id, address, observer: learner.observer, synced: learner.synced })
        });
        learners.collect()
    }

    /// Bytes received on the quorum link to `peer`.
    pub(crate) fn received_bytes(&self, peer: NodeId) -> u64 {
        lock(&self.shared.protocol).link(peer).map_or(0, |link| link.received_bytes)
    }

    /// The protocol's status as of its last iteration.
    pub(crate) fn protocol(&self) -> ProtocolStatus {
        self.shared.protocol()
    }

    /// Takes the commands queued since the last iteration.
    pub(crate) fn poll_commands(&self, cx: &mut Context<'_>) -> Poll<CommandsFromClients> {
        let commands = self.commands.take();
        if !commands.is_empty() {
            return Poll::Ready(commands);
        }
        self.waker.set(Some(cx.waker().clone()));
        Poll::Pending
    }

    fn wake(&self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}
