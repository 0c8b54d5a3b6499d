//! The state shared by the replica's loop and the clients' side.
//!
//! One thread of a server has the replica and the clients' connections, if not their sockets. So the two share a [`ReplicaThreadState`] in an
//! `Rc`, without a lock. Between two *turns* the clients' side may look at everything; whatever it wants done it leaves here, and the next
//! turn takes it:
//!
//! ```text
//!   clients:  ask, hand_over           ──▶ SharedServerState (queues) ──▶ turn: replica, effects in order
//!             tree, status, learners … ◀── SharedServerState (reads)       │
//!             what came of it          ◀───────────────────────────────────┘   (zookeeper_member::turn)
//! ```
//!
//! What was left during one go of the runtime makes one turn: its writes are proposed together, its questions confirmed together.

use crate::config::Config;
use crate::disk::UploadedSnapshotImporter;
use crate::engine::{Replica, Tree};
use crate::messages::AdminRequest;
use crate::metrics::MemberCounters;
use crate::status::{ProtocolStatus, SharedStatus, lock};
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

/// The state shared by the replica's loop and the clients' side.
pub(crate) struct ReplicaThreadState {
    config: Rc<Config>,
    clock: Clock,
    pub(super) replica: RefCell<Replica>,
    asked: RefCell<CommandsFromClients>,
    waker: Cell<Option<Waker>>,
    next_token: Cell<u64>,
    /// What the protocol's loop shows.
    pub(crate) shared: Arc<SharedStatus>,
    pub(super) serving: Cell<bool>,
    /// Of what is to go on for as long as the server lives.
    pub(crate) panic_watch: PanicWatch,
    /// Who led in the last minutes.
    pub(crate) reigns: RefCell<LeaderHistory>,
    /// Snapshots that operators bring.
    pub(crate) uploads: UploadedSnapshotImporter,
    /// How often a leader's snapshot took the place of this server's data.
    pub(crate) installs: Cell<u64>,
}

/// Commands queued by the client side for the next turn.
#[derive(Default)]
pub(crate) struct CommandsFromClients {
    pub(crate) requests: QueuedReplicaRequests,
    pub(crate) hand_over: Vec<(RequestToken, oneshot::Sender<Outcome>)>,
    pub(crate) orders: Vec<AdminRequest>,
    /// To be written down.
    pub(crate) news: Vec<(journal::Event, &'static str)>,
}

impl CommandsFromClients {
    fn is_empty(&self) -> bool {
        self.requests.is_empty() && self.hand_over.is_empty() && self.orders.is_empty() && self.news.is_empty()
    }
}

/// A server's mode, as `srvr` names it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Mode {
    /// It looks for a leader, or for its way to one: it serves nobody.
    Looking,
    /// It leads.
    Leader,
    /// It follows.
    Follower,
    /// It follows and is never counted.
    Observer,
    /// It is alone.
    Standalone,
}

/// A learner that is connected to this leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Learner {
    /// Who.
    pub(crate) id: NodeId,
    /// From where.
    pub(crate) address: SocketAddr,
    /// It is an observer.
    pub(crate) observer: bool,
    /// It has this leader's history, and was heard from within the limit.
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
            asked: RefCell::default(),
            waker: Cell::default(),
            next_token: Cell::new(u64::MAX),
            shared,
            serving: Cell::new(false),
            panic_watch: PanicWatch::default(),
            reigns: RefCell::default(),
            uploads,
            installs: Cell::new(0),
        })
    }

    /// Why the protocol did what it did last, oldest first.
    pub(crate) fn decisions(&self) -> VecDeque<StatusEvent> {
        lock(&self.shared.decisions).clone()
    }

    /// What both loops count. The protocol's loop waits while this is held.
    pub(crate) fn metrics(&self) -> MutexGuard<'_, MemberCounters> {
        lock(&self.shared.metrics)
    }

    /// The settings that the server was started with.
    pub(crate) fn config(&self) -> &Rc<Config> {
        &self.config
    }

    /// The current list of servers: the configured one, or the result of reconfigs in the log.
    pub(crate) fn servers(&self) -> Arc<Ensemble> {
        self.shared.servers()
    }

    /// This server's clock, which the replica goes by.
    pub(crate) fn clock(&self) -> Clock {
        self.clock
    }

    /// The tree as it was when the last turn had settled. Not to be held across an `await`.
    pub(crate) fn tree(&self) -> Ref<'_, Tree> {
        Ref::map(self.replica.borrow(), Replica::machine)
    }

    /// Clients want this of the replica.
    pub(crate) fn ask(&self, requests: QueuedReplicaRequests) {
        self.asked.borrow_mut().requests.append(requests);
        self.wake();
    }

    /// Wants this written into the journal.
    pub(crate) fn record(&self, event: journal::Event, text: &'static str) {
        self.asked.borrow_mut().news.push((event, text));
        self.wake();
    }

    /// Requests a leadership transfer to the most up-to-date member.
    pub(crate) fn hand_over(&self) -> oneshot::Receiver<Outcome> {
        let (tell, told) = oneshot::channel();
        // Those of clients count from below.
        let token = RequestToken(self.next_token.replace(self.next_token.get() - 1));
        self.asked.borrow_mut().hand_over.push((token, tell));
        self.wake();
        told
    }

    /// An operator wants this.
    pub(crate) fn order(&self, order: AdminRequest) {
        self.asked.borrow_mut().orders.push(order);
        self.wake();
    }

    /// Whether clients may be served.
    pub(crate) fn serving(&self) -> bool {
        self.serving.get()
    }

    /// Role, epoch, leader, and the positions of log and tree (`applied.zxid()` is the zxid reported to clients).
    pub(crate) fn status(&self) -> replica::Status {
        let mut status = self.replica.borrow().status();
        if matches!(status.role, Role::Learner { leader: Some(_) }) {
            // The replica of an observer takes its master for the leader.
            status.leader = lock(&self.shared.protocol).leader;
        }
        status
    }

    /// The last transaction, as reported to clients.
    pub(crate) fn last_told(&self) -> Position {
        zookeeper_member::last_told(&self.status(), self.config.is_standalone(), self.serving())
    }

    /// What this server is.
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

    /// Who is connected to this leader, or to this follower as an observer.
    pub(crate) fn learners(&self) -> Vec<Learner> {
        let protocol = self.protocol();
        let learners = protocol.learners.iter().filter_map(|&(id, learner)| {
            let address = protocol.link(id)?.address?;
            Some(Learner { id, address, observer: learner.observer, synced: learner.synced })
        });
        learners.collect()
    }

    /// So many bytes were read from the link to a learner or to the leader.
    pub(crate) fn heard(&self, peer: NodeId) -> u64 {
        lock(&self.shared.protocol).link(peer).map_or(0, |link| link.heard)
    }

    /// The protocol at the end of its last turn.
    pub(crate) fn protocol(&self) -> ProtocolStatus {
        self.shared.protocol()
    }

    /// What was asked for since the last turn.
    pub(crate) fn poll_asked(&self, cx: &mut Context<'_>) -> Poll<CommandsFromClients> {
        let asked = self.asked.take();
        if !asked.is_empty() {
            return Poll::Ready(asked);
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
