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

use super::ProtocolLoop;
use crate::assemble;
use crate::config::Config;
use crate::disk::{DiskEvent, LogCommand, SnapshotAndFetchCommand};
use crate::engine::{Replica, Tree};
use crate::error::FatalError;
use crate::messages::{MessageFromProtocol, PreparedRestore};
use consensus::{Input, LinkKind, LinkLoss, NodeId, Persist, Position, Promise, Ticket};
use journal::Event;
use std::sync::atomic::Ordering;
use tokio::sync::mpsc;
use tracing::warn;
use zab::{Message, Notification, State, Vote};
use zookeeper_storage::Recovered;
use zookeeper_wire::config::Ensemble;

impl ProtocolLoop {
    /// Tells the leader that this server wants its place: as a follower that names itself, which no other notification does. The vote beats all
    /// that come of this epoch. That is safe whatever this server has: a quorum's logs are compared with its own before it leads (DESIGN 14).
    pub(super) fn ask_to_lead(&self) {
        let protocol = self.protocol.consensus();
        let Some(leader) = protocol.leader().filter(|&leader| leader != protocol.id()) else { return };
        let end = Position::new(protocol.current_epoch(), u32::MAX.into());
        let vote = Vote { epoch: end.epoch as i64, zxid: end.zxid() as i64, leader: protocol.id().0 as i64 };
        self.election.send(leader.0 as i64, &Notification { state: State::Following, vote, round: protocol.round() });
    }

    /// True if a message says that. It is granted by the leader of the epoch that it names, unless that one is busy with a restore itself.
    pub(super) fn on_transfer_request(&mut self, peer: NodeId, message: &Message) -> bool {
        let &Message::Notification(Notification { state: State::Following, vote, .. }) = message else { return false };
        if vote.leader != peer.0 as i64 {
            return false;
        }
        let leads = self.protocol.consensus().established().is_some_and(|epoch| epoch as i64 == vote.epoch);
        if leads && !self.status.is_restoring.load(Ordering::Relaxed) {
            let event = Event::YieldedForRestore { peer: peer.0.to_string() };
            self.journal.record(event, format!("makes way for {peer}, which is to restore a snapshot"));
            self.handle(Input::TransferLeadership { to: Some(peer) });
            let notification = Notification { state: State::Looking, vote, round: self.protocol.consensus().round() };
            self.handle(Input::Receive { from: peer, message: Message::Notification(notification) });
        }
        true
    }

    /// Ends the replica, if all is still as it was when the snapshot got its zxid.
    pub(super) fn begin_restore(&mut self, restore: PreparedRestore, list_version: i64) {
        match self.fits(&restore, list_version) {
            Ok(()) => {
                self.for_replica.push(MessageFromProtocol::Restoring);
                self.restore = Some(restore);
            }
            Err(why) => restore.refuse(why),
        }
    }

    fn fits(&self, PreparedRestore { snapshot, led, .. }: &PreparedRestore, list_version: i64) -> Result<(), String> {
        self.status.may_restore(self.config.me())?;
        let protocol = self.protocol.consensus();
        let owns_zxid = protocol.established() == Some(*led) && protocol.last() < snapshot.sealed.position();
        // A reconfig may have been committed since the replica compared the snapshot's list with its own.
        let has_list = self.config.reconfig.is_none() || self.status.servers().version as i64 <= list_version;
        if self.protocol.state().serving && owns_zxid && has_list { Ok(()) } else { Err(PreparedRestore::outdated()) }
    }

    /// Comes between two turns. Until it is done the followers hear nothing, and wait: if they were let go before, they would elect one of
    /// themselves.
    pub(super) async fn finish_restore(
        &mut self,
        restore: PreparedRestore,
        disk: &mut mpsc::UnboundedReceiver<DiskEvent>,
    ) -> Result<(), FatalError> {
        let PreparedRestore { snapshot, beyond, tell, .. } = restore;
        let (accepted, current) = (self.protocol.consensus().accepted_epoch(), self.protocol.consensus().current_epoch());
        // This is durable before the snapshot is. A server that gets the snapshot has accepted an even later epoch, so every leader of this
        // tree has too.
        let promise = Promise { epoch: accepted.max(beyond), current, ..Promise::default() };
        self.tell_log(LogCommand::Persist(vec![Persist { ticket: Ticket(0), promise: Some(promise), append: None }]));
        self.tell_data(SnapshotAndFetchCommand::Replace(snapshot));
        // It goes through both threads, so whatever they had to say to the old replica comes before.
        let (position, tree) = loop {
            match disk.recv().await.ok_or(FatalError::Panicked)? {
                DiskEvent::Installed { position, tree } => break (position, tree),
                DiskEvent::Failed(stop) => return Err(stop),
                _ => {}
            }
        };
        let text = format!("put an operator's snapshot in the place of its data, as zxid 0x{:x}", position.zxid());
        warn!("{text}");
        self.journal.record(Event::SnapshotRestored { zxid: format!("{:#x}", position.zxid()) }, text);
        let replica = Box::new(self.restart(promise, position, *tree));
        self.publish();
        self.for_replica.push(MessageFromProtocol::Restored { replica, tell });
        self.send_to_replica();
        Ok(())
    }

    /// Goes on with the protocol that a start would make of the folder now, and returns its replica.
    fn restart(&mut self, promise: Promise, at: Position, tree: Tree) -> Replica {
        let recovered =
            Recovered { promise, last: at, snapshot: at, base: at, before: at, tail: Vec::new(), trusted: true, goes_on: false };
        // The log may have changed the list since the start.
        let mut config = Config { ensemble: Ensemble::clone(&self.status.servers()), ..self.config.clone() };
        if let Some(reconfig) = &mut config.reconfig {
            reconfig.pending = None;
        }
        let (protocol, replica) = assemble::member(&config, &self.lists, recovered, tree, self.clock);
        (self.protocol, self.drops_old_commands) = (protocol, true);
        self.fetches.clear();
        for (peer, link) in self.connections.keys().copied().collect::<Vec<_>>() {
            if link == LinkKind::Quorum {
                self.closed_through.insert(peer, self.quorum.newest());
                self.quorum.close(peer);
                self.connections.remove(&(peer, link));
                self.status.links.is_gone(peer, link, LinkLoss::Lost);
            } else {
                // Over a connection that stands they are said once.
                let lists: Vec<_> = self.status.peer_infos.lists_of(peer).iter().map(Ensemble::configuration).collect();
                self.protocol.consensus_mut().hear_lists(peer, &lists);
            }
        }
        replica
    }
}
