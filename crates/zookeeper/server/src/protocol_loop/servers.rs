//! Tracks the memberships that peers report, and persists the active ones.

use super::ZooKeeperProtocolIo;
use crate::config::Config;
use crate::error::FatalError;
use crate::messages::MessageFromProtocol;
use crate::reconfig::DynamicConfigFiles;
use crate::status::lock;
use bytes::Bytes;
use consensus::{LinkKind, NodeId, Position, SmallMap};
use std::net::IpAddr;
use std::sync::Arc;
use tracing::{error, warn};
use zab::{Message, Packet, ReconfigInfo};
use zookeeper_wire::config::{Ensemble, ensemble_from_membership, membership};
use zookeeper_wire::quorum::PacketExtras;

/// The stored and the reported forms of the memberships.
pub(super) struct MembershipState {
    /// Set if reconfig is enabled and the files are writable.
    files: Option<DynamicConfigFiles>,
    /// The membership versions in those files.
    stored_versions: Vec<Position>,
    /// The active membership with its wildcards resolved: the base of the next reconfig.
    text: Bytes,
    /// The memberships that each peer has sent over its current election connection.
    by_peer: SmallMap<NodeId, Vec<Ensemble>>,
}

impl MembershipState {
    pub(super) fn new(config: &Config) -> MembershipState {
        MembershipState {
            files: DynamicConfigFiles::new(config),
            stored_versions: Vec::new(),
            text: Bytes::new(),
            by_peer: SmallMap::new(),
        }
    }

    pub(super) fn text(&self) -> Bytes {
        self.text.clone()
    }

    pub(super) fn forget_peer(&mut self, peer: NodeId) {
        self.by_peer.remove(&peer);
    }
}

impl ZooKeeperProtocolIo {
    /// Passes the membership or designated leader attached to a message to the protocol.
    pub(super) fn on_packet_extras(
        &mut self,
        peer: NodeId,
        message: &mut Message,
        extras: Option<PacketExtras>,
    ) {
        if self.config.reconfig.is_none() {
            // Without reconfigEnabled, a membership change is ignored regardless of the packet that
            // announces it.
            if let (Message::Packet(Packet::Inform { entry }), Some(PacketExtras::Successor(_))) =
                (&*message, extras)
            {
                *message = Message::Packet(Packet::Activate { position: entry.position });
            }
            return;
        }

        let info = match (&*message, extras) {
            (Message::Notification(_), _) => {
                let ensembles =
                    self.membership_state.by_peer.get(&peer).map(Vec::as_slice).unwrap_or_default();
                let pending = ensembles.iter().skip(1).map(Ensemble::configuration).collect();
                ReconfigInfo {
                    membership: ensembles.first().map(membership),
                    pending,
                    successor: None,
                }
            }
            (_, Some(PacketExtras::Successor(successor))) => {
                ReconfigInfo { successor: Some(successor), ..ReconfigInfo::default() }
            }
            (_, Some(PacketExtras::Configuration(text))) => {
                let ensemble =
                    std::str::from_utf8(&text).ok().and_then(|text| text.parse::<Ensemble>().ok());
                ReconfigInfo {
                    membership: ensemble.as_ref().map(membership),
                    ..ReconfigInfo::default()
                }
            }
            _ => return,
        };

        self.protocol.consensus_mut().receive_reconfig_info(info);
    }

    /// The data to send with a packet. A Java learner would store a wildcard as this leader's
    /// address.
    pub(super) fn reconfig_info(&self, message: &Message) -> ReconfigInfo {
        let mut info = self.protocol.consensus().reconfig_info(message);
        if let Some(Ok(ensemble)) = info.membership.as_ref().map(ensemble_from_membership) {
            info.membership = Some(membership(&self.memberships.resolve_wildcards(ensemble)));
        }
        info
    }

    /// Persists changed memberships before any effect that depends on them runs. Returns the
    /// notification for the replica, if any.
    pub(super) fn persist_memberships(
        &mut self,
    ) -> Result<Option<MessageFromProtocol>, FatalError> {
        let protocol = self.protocol.consensus();
        if protocol.memberships().map(|membership| membership.version).eq(self
            .membership_state
            .stored_versions
            .iter()
            .copied())
        {
            return Ok(None);
        }

        self.membership_state.stored_versions =
            protocol.memberships().map(|membership| membership.version).collect();
        let ensembles: Result<Vec<Ensemble>, _> =
            protocol.memberships().map(ensemble_from_membership).collect();
        let mut pending: Vec<_> = ensembles
            .map_err(|error| FatalError::Data(error.to_string()))?
            .into_iter()
            .map(|ensemble| self.memberships.resolve_wildcards(ensemble))
            .collect();
        let current = pending.remove(0);

        // The data directory has the memberships too, and takes precedence over outdated files.
        if let Some(Err(error)) =
            self.membership_state.files.as_mut().map(|files| files.store(&current, pending.last()))
        {
            error!(
                "failed to write the dynamic configuration next to zoo.cfg: {error}. The \
                 membership is stored only in the data directory, where Java ZooKeeper does not \
                 read it: make the directory writable, then restart this server"
            );
        }

        self.membership_state.text = current.to_string().into();
        let moves = self.ports.on_membership(&current);
        *lock(&self.status.servers) = Arc::new(current.clone());
        self.memberships
            .update_from_log(current, pending)
            .map_err(|error| FatalError::Data(error.to_string()))?;
        self.election.update_memberships(&self.memberships);
        self.quorum.update_memberships(&self.memberships);
        Ok(Some(MessageFromProtocol::MembershipChanged { moves }))
    }

    /// Handles a peer's reported memberships, which affect vote counting and may contain new
    /// addresses.
    pub(super) fn on_membership_report(
        &mut self,
        peer: NodeId,
        ensembles: &[Ensemble],
        from: Option<IpAddr>,
    ) {
        let Some(ensemble) = ensembles.first() else { return };
        if let (Some(server), Some(from)) = (ensemble.servers.get(&peer), from) {
            self.quorum.record_peer_address(peer, from, server);
        }

        let local_version = self.status.servers().version;
        if self.config.reconfig.is_none() && ensemble.version > local_version {
            warn!(
                %peer,
                "peer has a newer membership (version {:x}) than this server (version \
                 {local_version:x}): restart this server with the newer one",
                ensemble.version
            );
        }

        // An unknown server has no vote, so its memberships are ignored. Once a voter lists it, it
        // reconnects and resends them.
        if !self.links.is_connected(peer, LinkKind::Election) {
            return;
        }

        self.membership_state.by_peer.insert(peer, ensembles.to_vec());
        // Do not take leader addresses from an unlisted peer.
        let is_listed = self.memberships.servers().any(|(id, _)| id == peer);
        // Use `|` instead of `||`, so that both calls record the report.
        if is_listed
            && (self.memberships.record_reported(ensembles)
                | self.memberships.record_peer_current(peer, ensemble))
        {
            self.membership_state.text = self
                .memberships
                .resolve_wildcards(Ensemble::clone(&self.status.servers()))
                .to_string()
                .into();
            self.election.update_memberships(&self.memberships);
            self.quorum.update_memberships(&self.memberships);
        }

        let configurations: Vec<_> = ensembles.iter().map(Ensemble::configuration).collect();
        self.protocol.consensus_mut().record_peer_configurations(peer, &configurations);
    }

    /// Warns if this server's membership omits its leader, whom Java would not follow.
    pub(super) fn check_leader_is_listed(&self) {
        if let Some(leader) = self
            .protocol
            .consensus()
            .leader()
            .filter(|id| !self.status.servers().servers.contains_key(id))
        {
            warn!(
                "following server {leader}, which this server's membership omits: restart all \
                 remaining servers with the new lines, and only then stop the removed ones"
            );
        }
    }

    /// Persists and advertises the previous memberships that still count toward quorums.
    pub(super) fn persist_previous_memberships(&mut self) {
        if self.config.reconfig.is_some() {
            return;
        }
        let changed =
            self.memberships.set_previous(self.protocol.consensus().previous_configurations());
        if let Ok(false) = changed {
            return;
        }
        if let Err(error) = changed {
            warn!(%error, "failed to persist the active memberships: one may be lost on restart");
        }
        self.election.update_memberships(&self.memberships);
        self.election.refresh_notifications();
        self.quorum.update_memberships(&self.memberships);
    }
}
