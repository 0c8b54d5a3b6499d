//! Tracks the memberships that peers report, and persists the active ones.

use super::ProtocolLoop;
use crate::error::FatalError;
use crate::messages::MessageFromProtocol;
use crate::status::lock;
use consensus::{LinkKind, NodeId, Position};
use std::net::IpAddr;
use std::sync::Arc;
use tracing::warn;
use zab::{Message, Packet, ReconfigInfo};
use zookeeper_wire::config::{Ensemble, list_of, membership};
use zookeeper_wire::quorum::PacketExtras;

impl ProtocolLoop {
    /// Passes the membership or designated leader attached to a message to the protocol.
    pub(super) fn hear_beside(&mut self, peer: NodeId, message: &mut Message, also: Option<PacketExtras>) {
        if self.config.reconfig.is_none() {
            // Without reconfigEnabled, a membership change is ignored regardless of the packet that announces it.
            if let (Message::Packet(Packet::Inform { entry }), Some(PacketExtras::Successor(_))) = (&*message, also) {
                *message = Message::Packet(Packet::Activate { position: entry.position });
            }
            return;
        }
        let beside = match (&*message, also) {
            (Message::Notification(_), _) => {
                let lists = self.peer_lists.get(&peer).map(Vec::as_slice).unwrap_or_default();
                let pending = lists.iter().skip(1).map(Ensemble::configuration).collect();
                ReconfigInfo { membership: lists.first().map(membership), pending, successor: None }
            }
            (_, Some(PacketExtras::Successor(successor))) => {
                ReconfigInfo { successor: Some(successor), ..ReconfigInfo::default() }
            }
            (_, Some(PacketExtras::Configuration(text))) => {
                let list = std::str::from_utf8(&text).ok().and_then(|text| text.parse::<Ensemble>().ok());
                ReconfigInfo { membership: list.as_ref().map(membership), ..ReconfigInfo::default() }
            }
            _ => return,
        };
        self.protocol.consensus_mut().hear_beside(beside);
    }

    /// The data to send with a packet. A Java learner would store a wildcard as this leader's address.
    pub(super) fn reconfig_info(&self, message: &Message) -> ReconfigInfo {
        let mut info = self.protocol.consensus().beside(message);
        if let Some(Ok(list)) = info.membership.as_ref().map(list_of) {
            info.membership = Some(membership(&self.lists.resolve_wildcards(list)));
        }
        info
    }

    /// Persists changed memberships before any effect that depends on them runs. Returns the notification for the replica, if
    /// any.
    pub(super) fn keep_memberships(&mut self) -> Result<Option<MessageFromProtocol>, FatalError> {
        let protocol = self.protocol.consensus();
        if protocol.memberships().map(|membership| membership.version).eq(self.stored_versions.iter().copied()) {
            return Ok(None);
        }
        self.stored_versions = protocol.memberships().map(|membership| membership.version).collect();
        let lists: Result<Vec<Ensemble>, String> = protocol.memberships().map(list_of).collect();
        let mut pending: Vec<_> =
            lists.map_err(FatalError::Data)?.into_iter().map(|list| self.lists.resolve_wildcards(list)).collect();
        let present = pending.remove(0);
        if let Some(files) = &mut self.files {
            files.keep(&present, pending.last()).map_err(|error| {
                FatalError::Setting(format!(
                    "failed to write the dynamic configuration next to zoo.cfg (reconfigEnabled=true): {error}"
                ))
            })?;
        }
        self.membership_text = present.to_string().into();
        let (config, mut has_moved) = (&self.config, false);
        if let (Some(new), Some(old)) = (present.servers.get(&config.me()), config.own_server()) {
            // The client port may also be set in zoo.cfg.
            let port = config.client_address.map(|address| address.port());
            has_moved = new.for_listening(old).addresses != old.addresses
                || new.client.as_ref().is_some_and(|new| Some(new.port) != port);
        }
        let moved_by = has_moved.then(|| Position::from_zxid(present.version));
        *lock(&self.status.servers) = Arc::new(present.clone());
        self.lists.follow_log(present, pending).map_err(|error| FatalError::Data(error.to_string()))?;
        self.election.learn(&self.lists);
        self.quorum.learn(&self.lists);
        Ok(Some(MessageFromProtocol::ListChanged { moved_by }))
    }

    /// Handles a peer's reported memberships, which affect vote counting and may contain new addresses.
    pub(super) fn hear_lists(&mut self, peer: NodeId, lists: &[Ensemble], from: Option<IpAddr>) {
        let Some(list) = lists.first() else { return };
        if let (Some(server), Some(from)) = (list.servers.get(&peer), from) {
            self.quorum.learn_place(peer, from, server);
        }
        let ours = self.status.servers().version;
        if self.config.reconfig.is_none() && list.version > ours {
            warn!(
                %peer,
                "peer has a newer membership (version {:x}) than this server (version {ours:x}): restart this server with \
                 the newer one",
                list.version
            );
        }
        // An unknown server has no vote, so its memberships are ignored. Once a voter lists it, it reconnects and resends them.
        if !self.connections.contains_key(&(peer, LinkKind::Election)) {
            return;
        }
        if self.config.reconfig.is_some() {
            self.peer_lists.insert(peer, lists.to_vec());
        }
        // Do not take leader addresses from an unlisted peer.
        let is_listed = self.lists.servers().any(|(id, _)| id == peer);
        if is_listed && (self.lists.hear(lists) | self.lists.hear_present(peer, list)) {
            self.membership_text = self.lists.resolve_wildcards(Ensemble::clone(&self.status.servers())).to_string().into();
            self.election.learn(&self.lists);
            self.quorum.learn(&self.lists);
        }
        let configurations: Vec<_> = lists.iter().map(Ensemble::configuration).collect();
        self.protocol.consensus_mut().hear_lists(peer, &configurations);
        self.keep_lists();
    }

    /// Persists and advertises the previous memberships that still count toward quorums.
    pub(super) fn keep_lists(&mut self) {
        if self.config.reconfig.is_some() {
            return;
        }
        let kept = self.lists.keep(self.protocol.consensus().earlier_lists());
        if let Ok(false) = kept {
            return;
        }
        if let Err(error) = kept {
            warn!(%error, "failed to persist the active memberships: one may be lost on restart");
        }
        self.election.learn(&self.lists);
        self.quorum.learn(&self.lists);
    }
}
