//! The I/O of a [restore](zookeeper_member::restore).
//!
//! A restore is rejected in an ensemble with Java servers; `status::peer_infos` gives the reason.

use super::ZooKeeperProtocolIo;
use crate::admin_log::Actor;
use crate::assemble;
use crate::config::Config;
use crate::disk::{DiskEvent, LogCommand, SnapshotAndFetchCommand};
use crate::engine::{Replica, Tree};
use crate::error::{FatalError, RestoreObstacle};
use crate::messages::{MessageFromProtocol, PreparedRestore};
use consensus::{HardState, Input, LinkKind, LinkLoss, NodeId, Persist, Position, Ticket};
use journal::Event;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tracing::warn;
use zab::{Message, Packet};
use zookeeper_member::restore;
use zookeeper_storage::Recovered;
use zookeeper_wire::config::Ensemble;

/// Interval between heartbeats while a snapshot is installed.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);

/// A restore on its way through one iteration.
#[derive(Default)]
pub(super) struct RestoreState {
    /// A restore that this iteration has received, with the membership version in its tree.
    requested: Option<(PreparedRestore, i64)>,
    /// A restore to install after this iteration.
    accepted: Option<PreparedRestore>,
}

impl RestoreState {
    pub(super) fn request(&mut self, restore: PreparedRestore, membership_version: i64) {
        self.requested = Some((restore, membership_version));
    }

    pub(super) fn take_accepted(&mut self) -> Option<PreparedRestore> {
        self.accepted.take()
    }
}

impl ZooKeeperProtocolIo {
    pub(super) fn request_leadership(&self) {
        if let Some((leader, request)) = restore::leadership_request(self.protocol.consensus()) {
            self.election.send(leader.0 as i64, &request);
        }
    }

    /// Returns whether `message` is a leadership request.
    pub(super) fn on_transfer_request(&mut self, peer: NodeId, message: &Message) -> bool {
        let is_restoring = self.status.is_restoring.load(Ordering::Relaxed);
        let Some(is_granted) =
            restore::grants_leadership(self.protocol.consensus(), peer, message, is_restoring)
        else {
            return false;
        };
        if is_granted {
            Actor::default().log(
                &format!(
                    "transfer leadership to server {}, which requested it for a restore",
                    peer.0
                ),
                "started",
            );
            let event = Event::YieldedForRestore { peer: peer.0.to_string() };
            self.journal.record(
                event,
                format!("is transferring leadership to {peer} for a snapshot restore"),
            );
            self.handle(Input::TransferLeadership { to: Some(peer) });
        }
        true
    }

    /// Stops the replica, unless the snapshot's zxid or membership is outdated.
    pub(super) fn begin_requested_restore(&mut self) {
        let Some((restore, membership_version)) = self.restore.requested.take() else { return };
        match self.check_restore(&restore, membership_version) {
            Ok(()) => {
                self.replica_outbox.push(MessageFromProtocol::Restoring);
                self.restore.accepted = Some(restore);
            }
            Err(reason) => restore.reject(reason),
        }
    }

    fn check_restore(
        &self,
        prepared: &PreparedRestore,
        membership_version: i64,
    ) -> Result<(), RestoreObstacle> {
        self.status.check_restore_allowed(self.config.me())?;
        // A reconfig may have been committed since the replica checked the snapshot's membership.
        let versions = self
            .config
            .reconfig
            .as_ref()
            .map(|_| (membership_version, self.status.servers().version as i64));
        let may_install = restore::may_install(
            self.protocol.consensus(),
            prepared.leader_epoch,
            prepared.snapshot.sealed.position(),
            versions,
        );
        if may_install { Ok(()) } else { Err(RestoreObstacle::Outdated) }
    }

    /// Installs the snapshot between two iterations. The followers stay connected and wait: if
    /// disconnected earlier, they would elect another leader.
    pub(super) async fn finish_restore(
        &mut self,
        restore: PreparedRestore,
        disk: &mut mpsc::UnboundedReceiver<DiskEvent>,
    ) -> Result<(), FatalError> {
        let PreparedRestore { snapshot, epoch_floor, reply, .. } = restore;
        let hard_state = restore::hard_state(self.protocol.consensus(), epoch_floor);
        self.disk.send_to_log_thread(LogCommand::Persist(vec![Persist {
            ticket: Ticket(0),
            hard_state: Some(hard_state),
            append: None,
        }]));
        self.disk.send_to_data_thread(SnapshotAndFetchCommand::Replace(snapshot));

        // The snapshot passes through both disk threads, so all their events for the old replica
        // arrive first.
        let (position, tree) = loop {
            let Ok(event) = timeout(HEARTBEAT_INTERVAL, disk.recv()).await else {
                self.send_heartbeats();
                continue;
            };
            match event.ok_or(FatalError::Panicked)? {
                DiskEvent::Installed { position, tree } => break (position, tree),
                DiskEvent::Failed(error) => return Err(error),
                _ => {}
            }
        };

        let text = format!(
            "restored an uploaded snapshot as zxid 0x{:x}, replacing its data",
            position.zxid()
        );
        warn!("{text}");
        self.journal
            .record(Event::SnapshotRestored { zxid: format!("{:#x}", position.zxid()) }, text);

        let replica = Box::new(self.restart(hard_state, position, *tree));
        self.publish();
        self.replica_outbox.push(MessageFromProtocol::Restored { replica, reply });
        self.replica_outbox.flush();
        Ok(())
    }

    /// Keeps the learners from considering this leader hung during the installation, for up to
    /// `syncLimit`.
    fn send_heartbeats(&self) {
        if self.config.failure_detector
            && self.clock.now().since(self.protocol.now()) < self.config.sync_timeout()
        {
            for (peer, _) in
                self.protocol.consensus().learners().filter(|(_, learner)| learner.synced)
            {
                self.quorum.send(peer, &Packet::HEARTBEAT);
            }
            self.quorum.flush();
        }
    }

    /// Rebuilds the protocol as a restart on the current data directory would, and returns the new
    /// replica.
    fn restart(&mut self, hard_state: HardState, at: Position, tree: Tree) -> Replica {
        let recovered = Recovered {
            hard_state,
            last: at,
            snapshot: at,
            base: at,
            before: at,
            tail: Vec::new(),
            reconfigs: Vec::new(),
            trusted: true,
            repair_bound: None,
            can_resume_epoch: false,
        };

        // A reconfig may have changed the membership since startup.
        let mut config =
            Config { ensemble: Ensemble::clone(&self.status.servers()), ..self.config.clone() };
        if let Some(reconfig) = &mut config.reconfig {
            reconfig.pending.clear();
        }

        let (protocol, replica) =
            assemble::member(&config, &self.memberships, recovered, tree, self.clock);
        self.protocol.restart(protocol);
        self.enable_records();

        self.links.clear_deferred_fetches();
        for (peer, link) in self.links.connected().collect::<Vec<_>>() {
            if link == LinkKind::Quorum {
                self.links.close_through(peer, self.quorum.last_connection_id());
                self.quorum.close(peer);
                self.links.remove(peer, link);
                self.status.links.mark_down(peer, link, LinkLoss::Lost);
            } else {
                // Replay the peer's memberships, which are reported only once per connection.
                let configurations: Vec<_> = self
                    .status
                    .peer_infos
                    .memberships_of(peer)
                    .iter()
                    .map(Ensemble::configuration)
                    .collect();
                self.protocol.consensus_mut().record_peer_configurations(peer, &configurations);
            }
        }
        replica
    }
}
