//! The table of sockets that receive the connections' output.

use super::socket_task::SocketWriter;
use crate::config::ClientPort;
use bytes::BytesMut;
use consensus::Instant;
use std::rc::Rc;
use std::sync::{Arc, PoisonError, RwLock};
use zookeeper_member::{
    ConnectionId, PublishedNodes, PublishedUpdate, ReadPermit, SendResult, Sockets,
};

/// The sockets of all connections, indexed by the connection's slot.
pub(super) struct ClientSockets {
    slots: Vec<Option<(ConnectionId, Rc<SocketWriter>)>>,
    /// Set if the sockets are on other threads.
    published: Option<Arc<RwLock<PublishedNodes>>>,
}

impl ClientSockets {
    pub(super) fn new(published: Option<Arc<RwLock<PublishedNodes>>>) -> ClientSockets {
        ClientSockets { slots: Vec::new(), published }
    }

    pub(super) fn insert(&mut self, id: ConnectionId, writer: Rc<SocketWriter>) {
        self.slots.resize(self.slots.len().max(id.slot() + 1), None);
        self.slots[id.slot()] = Some((id, writer));
    }

    pub(super) fn remove(&mut self, id: ConnectionId) {
        self.slots[id.slot()] = None;
    }

    pub(super) fn get(&self, id: ConnectionId) -> Option<&SocketWriter> {
        let (_, writer) = self.slots.get(id.slot())?.as_ref().filter(|(other, _)| *other == id)?;
        Some(writer)
    }

    /// Ends the connections that `port` has accepted.
    pub(super) fn shut_down(&self, port: ClientPort) {
        self.slots
            .iter()
            .flatten()
            .filter(|(_, writer)| writer.port == port)
            .for_each(|(_, writer)| writer.shutdown());
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = ConnectionId> {
        self.slots.iter().flatten().map(|(id, _)| *id)
    }
}

impl Sockets for ClientSockets {
    fn send(
        &mut self,
        id: ConnectionId,
        output: &mut BytesMut,
        permit: Option<ReadPermit>,
    ) -> SendResult {
        self.get(id).map_or(SendResult::Broken, |writer| writer.send(output, permit))
    }

    fn send_chunk(&mut self, id: ConnectionId, output: &mut BytesMut) -> SendResult {
        self.get(id).map_or(SendResult::Broken, |writer| writer.send_chunk(output))
    }

    fn update(&mut self, update: PublishedUpdate) {
        if let Some(published) = &self.published {
            published.write().unwrap_or_else(PoisonError::into_inner).apply(update);
        }
    }

    fn hang_up(&mut self, id: ConnectionId, reset_at: Instant) {
        if let Some(writer) = self.get(id) {
            writer.hang_up(reset_at);
        }
    }

    fn resume_reading(&mut self, id: ConnectionId, has_more: bool) {
        if let Some(writer) = self.get(id) {
            writer.resume_reading();
            if has_more {
                writer.reschedule();
            }
        }
    }
}
