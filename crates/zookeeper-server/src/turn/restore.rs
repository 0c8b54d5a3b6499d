//! Replaces an ensemble's history with an operator's snapshot (DESIGN 27).
//!
//! ```text
//!   follower ── wants to lead ──▶ leader, which steps down and votes for it
//!   leader of epoch e             gives the tree a zxid R of e, beyond all that it has proposed, and writes snapshot.R
//!                                 serves no more, sets its data aside, puts the snapshot into force
//!                                 begins anew, as after a start: it has the latest zxid, and is elected
//!   all others                    end before R, where its log begins: they get the snapshot (SNAP)
//! ```
//!
//! To Zab this is a proposal like any other. Only the leader of e gives out zxids of e, so R stands for nothing else anywhere. It is
//! committed once a quorum has it, and nobody serves it before. If the others elect a leader without it, that leader asks this server to
//! truncate it. This server cannot, and gets that leader's snapshot.

use super::super::assemble;
use super::super::config::Config;
use super::super::disk::{DataCommand, DiskEvent, LogCommand, ReceivedSnapshot};
use super::super::engine::{Event, Tree};
use super::super::error::FatalError;
use super::ServerLoop;
use consensus::{Link, LinkLoss, NodeId, Persist, Position, Promise, Ticket};
use replica::Token;
use storage::zookeeper::Recovered;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;
use tracing::warn;
use zab::{Message, Notification, State, Vote};
use zookeeper::config::Ensemble;

/// Nobody waits for the answer. Clients' tokens count from below, the server's own from above.
const NO_REPLY: Token = Token(u64::MAX / 2);

/// An operator's snapshot that is ready to be installed.
pub(crate) struct PreparedRestore {
    pub(crate) snapshot: ReceivedSnapshot,
    /// The epoch that this server led when it gave the snapshot its zxid.
    pub(crate) led: u64,
    /// The latest epoch of which the tree tells: all transactions from now on are to be of later ones.
    pub(crate) beyond: u64,
    /// Receives `Ok` once the snapshot is installed here, or the reason why nothing was changed.
    pub(crate) tell: oneshot::Sender<Result<(), String>>,
}

impl ServerLoop {
    /// Tells the leader that this server wants its place: as a follower that names itself, which no other notification does. The vote beats all
    /// that come of this epoch. That is safe whatever this server has: a quorum's logs are compared with its own before it leads (DESIGN 14).
    pub(super) fn ask_to_lead(&self) {
        let protocol = self.core.protocol();
        let Some(leader) = protocol.leader().filter(|&leader| leader != protocol.id()) else { return };
        let end = Position::new(protocol.current_epoch(), u32::MAX.into());
        let vote = Vote { epoch: end.epoch as i64, zxid: end.zxid() as i64, leader: protocol.id().0 as i64 };
        self.outputs.election.send(leader.0 as i64, &Notification { state: State::Following, vote, round: protocol.round() });
    }

    /// True if a message says that. It is granted by the leader of the epoch that it names, unless that one is busy with a restore itself.
    pub(super) fn on_transfer_request(&mut self, peer: NodeId, message: &Message) -> bool {
        let &Message::Notification(Notification { state: State::Following, vote, .. }) = message else { return false };
        if vote.leader != peer.0 as i64 {
            return false;
        }
        let leads = self.core.protocol().established().is_some_and(|epoch| epoch as i64 == vote.epoch);
        if leads && !self.core.is_restoring.get() {
            self.write_down(format!("makes way for {peer}, which is to restore a snapshot"));
            self.handle(Event::TransferLeadership { token: NO_REPLY, to: Some(peer) });
            let notification = Notification { state: State::Looking, vote, round: self.core.protocol().round() };
            self.handle(Event::Receive { from: peer, message: Message::Notification(notification) });
        }
        true
    }

    /// Ends the replica, if all is still as it was when the snapshot got its zxid.
    pub(super) fn begin_restore(&mut self, replacement: PreparedRestore) {
        if let Err(why) = self.fits(&replacement) {
            let PreparedRestore { snapshot, tell, .. } = replacement;
            spawn_blocking(move || {
                let _ = snapshot.sealed.discard();
                let _ = tell.send(Err(why));
            });
            return;
        }
        self.core.replica.borrow_mut().end(&mut self.effects);
        self.serving.push((self.effects.len(), false));
        self.orders.replacement = Some(replacement);
    }

    fn fits(&self, PreparedRestore { snapshot, led, .. }: &PreparedRestore) -> Result<(), String> {
        self.core.may_restore()?;
        let replica = self.core.replica.borrow();
        let protocol = replica.consensus();
        let owns_zxid = protocol.established() == Some(*led) && protocol.last() < snapshot.sealed.position();
        if replica.serving() && owns_zxid && replica.machine().config_node() == snapshot.tree.config_node() {
            return Ok(());
        }
        Err("the leader or the list of servers changed while the snapshot was written: send it again".to_owned())
    }

    /// Comes between two turns. Until it is done the followers hear nothing, and wait: if they were let go before, they would elect one of
    /// themselves.
    pub(super) async fn finish_restore(&mut self) -> Result<(), FatalError> {
        let Some(PreparedRestore { snapshot, beyond, tell, .. }) = self.orders.replacement.take() else { return Ok(()) };
        let (accepted, current) = (self.core.protocol().accepted_epoch(), self.core.protocol().current_epoch());
        // This is durable before the snapshot is. A server that gets the snapshot has accepted an even later epoch, so every leader of this
        // tree has too.
        let promise = Promise { epoch: accepted.max(beyond), current, ..Promise::default() };
        self.tell_log(LogCommand::Persist(vec![Persist { ticket: Ticket(0), promise: Some(promise), append: None }]));
        self.tell_data(DataCommand::Replace(snapshot));
        // It goes through both threads, so whatever they had to say to the old replica comes before.
        let (position, tree) = loop {
            match self.inputs.disk.recv().await.ok_or(FatalError::Panicked)? {
                DiskEvent::Installed { position, tree } => break (position, tree),
                DiskEvent::Failed(stop) => return Err(stop),
                _ => {}
            }
        };
        let text = format!("put an operator's snapshot in the place of its data, as zxid 0x{:x}", position.zxid());
        warn!("{text}");
        self.write_down(text);
        self.restart_replica(promise, position, *tree);
        let _ = tell.send(Ok(()));
        Ok(())
    }

    /// Goes on with the replica that a start would make of the folder now.
    fn restart_replica(&mut self, promise: Promise, at: Position, tree: Tree) {
        let recovered =
            Recovered { promise, last: at, snapshot: at, base: at, before: at, tail: Vec::new(), trusted: true, goes_on: false };
        // The log may have changed the list since the start.
        let mut config = Config { ensemble: self.core.servers().clone(), ..Config::clone(self.core.config()) };
        if let Some(reconfig) = &mut config.reconfig {
            reconfig.pending = None;
        }
        let old = self.core.replica.replace(assemble::replica(&config, &self.lists, recovered, tree, self.core.clock()));
        spawn_blocking(move || drop(old));
        self.orders.lost();
        self.fetches.clear();
        for (peer, link) in self.connections.keys().copied().collect::<Vec<_>>() {
            if link == Link::Quorum {
                self.void.insert(peer, self.outputs.quorum.newest());
                self.outputs.quorum.close(peer);
                self.connections.remove(&(peer, link));
                self.core.links.is_gone(peer, link, LinkLoss::Lost);
            } else {
                // Over a connection that stands they are said once.
                let lists: Vec<_> = self.core.peer_infos.lists_of(peer).iter().map(Ensemble::configuration).collect();
                self.core.replica.borrow_mut().consensus_mut().hear_lists(peer, &lists);
            }
        }
    }
}
