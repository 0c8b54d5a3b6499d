//! The transport: one TCP connection for each pair of members, and one for each snapshot transfer.
//!
//! ```text
//!   lower id                                higher id
//!      ◀──────────── Invite ───────────────    while disconnected: ends the other side's redial delay
//!      ───────────── Link ────────────────▶
//!      ◀──────────── Inquire ──────────────    is the caller the process at that member's address?
//!      ◀═══ metadata, messages, pings ════▶    on the Link connection
//! ```
//!
//! Both ends of every connection send their [`Metadata`] and verify the other's. A member stores
//! what it learns before it reads a message. A process on a copy of a data directory passes that
//! check, but is not at the member's address.

mod bootstrap;
mod connection;
mod inquiry;
mod link;
mod listener;
mod message;
mod outbox;
mod security;
mod snapshot;
mod survey;

pub(crate) use connection::{Connection, Hello, Purpose, Request};
pub(crate) use inquiry::inquire;
pub(crate) use link::REDIAL_DELAY_MAX;
pub(crate) use listener::serve;
pub(crate) use message::Frame;
pub(crate) use outbox::Outbox;
pub(crate) use security::Security;

use crate::NodeError;
use crate::disk::{
    Directory, Metadata, PeerRejection, RECEIVED_SNAPSHOT, ReceivedSnapshot, SUPERSEDED,
};
use crate::frame::invalid;
use crate::protocol_loop::LocalEvent;
use crate::recorder::Recorder;
use crate::shared::Shared;
use consensus::{DirId, HostProbe, LinkLoss, NodeId, ProbeOutcome};
use raft::Message;
use replica::Roster;
use runtime::clock::random_u64;
use runtime::contacts::PeerProbe;
use runtime::host_probe::probe_host;
use runtime::panic_watch::PanicWatch;
use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::spawn_blocking;

/// Maximum size of the received messages that wait for the protocol. Further ones wait in the
/// network.
const INBOX_BYTES_MAX: usize = 64 << 20;

/// An input for the protocol loop from the network.
pub(crate) enum PeerEvent {
    Received {
        from: NodeId,
        dir_id: Option<DirId>,
        message: Message,
        _permit: OwnedSemaphorePermit,
    },
    Connected {
        peer: NodeId,
        process: u64,
        sends_reports: bool,
    },
    Disconnected {
        peer: NodeId,
        cause: LinkLoss,
    },
    HostProbed(HostProbe, ProbeOutcome),
    SnapshotSent {
        to: NodeId,
        delivered: bool,
    },
    SnapshotArrived {
        from: NodeId,
        term: u64,
        received: Box<ReceivedSnapshot>,
    },
    Ping {
        peer: NodeId,
        has_space: bool,
        is_behind: bool,
    },
}

pub(crate) struct Transport {
    pub(crate) shared: Arc<Shared>,
    pub(crate) panics: PanicWatch,
    directory: Arc<Directory>,
    security: Security,
    /// Random for each start.
    process: u64,
    events: UnboundedSender<PeerEvent>,
    local_events: UnboundedSender<LocalEvent>,
    inbox: Arc<Semaphore>,
    incoming_snapshot: Arc<Semaphore>,
    pub(crate) metadata_lock: Mutex<()>,
    /// Dropped last: once the journal's thread has exited, the directory is released.
    pub(crate) recorder: Recorder,
}

impl Transport {
    pub(crate) fn new(
        shared: Arc<Shared>,
        directory: Arc<Directory>,
        security: Security,
        recorder: Recorder,
        events: UnboundedSender<PeerEvent>,
        local_events: UnboundedSender<LocalEvent>,
    ) -> Transport {
        Transport {
            shared,
            panics: PanicWatch::default(),
            directory,
            security,
            process: random_u64(),
            events,
            local_events,
            inbox: Arc::new(Semaphore::new(INBOX_BYTES_MAX)),
            incoming_snapshot: Arc::new(Semaphore::new(1)),
            metadata_lock: Mutex::default(),
            recorder,
        }
    }

    /// Spawns a task whose panic stops the member.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        runtime::task::spawn(self.panics.task(task));
    }

    pub(crate) fn report(&self, event: PeerEvent) {
        // The protocol loop may have stopped.
        let _ = self.events.send(event);
    }

    pub(crate) fn report_local(&self, event: LocalEvent) {
        let _ = self.local_events.send(event);
    }

    /// Drops the frame if the peer is not connected.
    pub(crate) fn send(&self, to: NodeId, frame: &Frame) {
        if let Some(session) = self.shared.links.session(to) {
            session.send(frame);
        }
    }

    pub(crate) fn discard_snapshot(self: &Arc<Self>, received: ReceivedSnapshot) {
        let transport = self.clone();
        let remove = move |transport: &Transport| {
            let _received = received;
            transport.directory.remove(RECEIVED_SNAPSHOT).map_err(NodeError::disk)
        };
        self.spawn(async move { drop(transport.on_disk(remove).await) });
    }

    pub(crate) fn send_snapshot(self: &Arc<Self>, to: NodeId, term: u64) {
        self.spawn(snapshot::send(self.clone(), to, term));
    }

    pub(crate) fn probe_host(self: &Arc<Self>, probe: HostProbe) {
        let Some(address) = self.shared.links.address(probe.peer) else { return };
        let counter = self
            .shared
            .links
            .session(probe.peer)
            .map(|session| session.received_bytes.clone())
            .unwrap_or_default();
        let transport = self.clone();
        let report = move |outcome| transport.report(PeerEvent::HostProbed(probe, outcome));
        self.spawn(probe_host(
            address,
            probe.timeout,
            move || counter.load(Ordering::Relaxed),
            report,
        ));
    }

    pub(crate) fn probe_peer(&self, probe: PeerProbe) {
        let addresses = self.shared.links.address(probe.peer).into_iter().collect();
        let recorder = self.recorder.clone();
        self.spawn(async move {
            if let Some((event, text)) = probe.run(addresses).await {
                recorder.record(event, &text);
            }
        });
    }

    pub(crate) fn store_roster(self: &Arc<Self>, roster: Roster) {
        let transport = self.clone();
        self.spawn(async move {
            drop(transport.update_metadata(move |own| Ok(own.with_roster(&roster))).await)
        });
    }

    /// Connects to a member's address, and verifies the process there.
    pub(crate) async fn dial(
        self: &Arc<Self>,
        peer: NodeId,
        purpose: Purpose,
    ) -> io::Result<(Connection, Hello)> {
        let metadata = self.shared.metadata();
        self.dial_at(
            metadata.address(peer.0).ok_or_else(|| invalid("it is not a member"))?,
            peer,
            purpose,
        )
        .await
    }

    async fn dial_at(
        self: &Arc<Self>,
        address: &str,
        peer: NodeId,
        purpose: Purpose,
    ) -> io::Result<(Connection, Hello)> {
        let request = Request { to: peer.0, purpose, caller: Some(self.hello()) };
        let (connection, hello) =
            Connection::dial(&self.security, &self.shared.options, address, &request).await?;
        self.learn(peer, hello.metadata.clone()).await?;
        self.shared.links.set_address(peer, hello.process, connection.address);
        Ok((connection, hello))
    }

    fn hello(&self) -> Hello {
        let metadata = Metadata::clone(&self.shared.metadata());
        Hello {
            process: self.process,
            applied: self.shared.applied.load(Ordering::Relaxed),
            has_space: self.shared.has_space(),
            sends_reports: true,
            metadata,
        }
    }

    /// Verifies a peer's metadata, and stores what is new.
    async fn learn(self: &Arc<Self>, peer: NodeId, theirs: Metadata) -> io::Result<()> {
        bootstrap::check(self, &theirs).await?;
        self.accept(peer, theirs).await
    }

    /// Like `learn`, without the check of a bootstrap. Stops this member if the peer proves that
    /// its directory is outdated.
    async fn accept(self: &Arc<Self>, peer: NodeId, theirs: Metadata) -> io::Result<()> {
        let own = self.shared.metadata();
        if own.has_lost_data(&theirs) {
            self.shared.fail_for_lost_data();
        } else if own.is_superseded(&theirs) {
            return self.on_disk(Transport::stop_as_superseded).await;
        }
        self.update_metadata(move |own| own.merge(&theirs, peer)).await
    }

    /// The marker keeps the superseded members from forming a quorum while their successor is down.
    fn stop_as_superseded(&self) -> Result<(), NodeError> {
        let options = &self.shared.options;
        // Several links may get here at once, and a full disk must not delay the end.
        let _lock = self.metadata_lock.lock().unwrap_or_else(PoisonError::into_inner);
        storage::without_reserve(|| self.directory.mark(SUPERSEDED, options.id, None));
        Err(Directory::superseded(&options.dir, options.id))
    }

    /// Like `learn`, for a connected peer. Its messages wait only for the founders' directory ids,
    /// which identify the bootstrap.
    async fn learn_update(self: &Arc<Self>, peer: NodeId, theirs: Metadata) -> io::Result<()> {
        let own = self.shared.metadata();
        let has_new_founder = theirs
            .dir_ids
            .iter()
            .any(|(id, _)| own.is_founder(id) && own.dir_ids.get(id).is_none());
        if has_new_founder || own.merge(&theirs, peer).is_err() {
            return self.learn(peer, theirs).await;
        }
        let transport = self.clone();
        self.spawn(async move { drop(transport.learn(peer, theirs).await) });
        Ok(())
    }

    async fn update_metadata(
        self: &Arc<Self>,
        update: impl Fn(&Metadata) -> Result<Metadata, PeerRejection> + Send + 'static,
    ) -> io::Result<()> {
        let current = self.shared.metadata();
        if update(&current).map_err(invalid)? == *current {
            return Ok(());
        }

        let stored = self.on_disk(move |transport| {
            let _lock = transport.metadata_lock.lock().unwrap_or_else(PoisonError::into_inner);
            let current = transport.shared.metadata();
            match update(&current) {
                Ok(updated) if updated != *current => {
                    transport.directory.store_metadata(&updated).map_err(NodeError::disk)?;
                    transport.shared.metadata.send_replace(Arc::new(updated));
                    Ok(Ok(()))
                }
                unchanged => Ok(unchanged.map(drop)),
            }
        });
        stored.await?.map_err(invalid)
    }

    /// Runs disk I/O on another thread, to its end even if the future is dropped. An error stops
    /// the member.
    async fn on_disk<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Transport) -> Result<T, NodeError> + Send + 'static,
    ) -> io::Result<T> {
        let transport = self.clone();
        let task = spawn_blocking(move || {
            work(&transport).inspect_err(|error| transport.shared.fail(error.clone()))
        });
        task.await?.map_err(io::Error::other)
    }
}
