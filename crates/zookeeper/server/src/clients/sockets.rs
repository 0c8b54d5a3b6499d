//! The table of sockets that receive the connections' output.

use super::socket_task::SocketWriter;
use bytes::BytesMut;
use std::rc::Rc;
use std::sync::{Arc, PoisonError, RwLock};
use zookeeper_member::{ConnectionId, PublishedNodes, PublishedUpdate, ReadPermit, SendResult, Sockets};

/// The sockets of all connections, indexed by the connection's slot.
pub(super) struct ClientSockets {
    lines: Vec<Option<(ConnectionId, Rc<SocketWriter>)>>,
    /// Set if the sockets are on other threads.
    published: Option<Arc<RwLock<PublishedNodes>>>,
}

impl ClientSockets {
    pub(super) fn new(published: Option<Arc<RwLock<PublishedNodes>>>) -> ClientSockets {
        ClientSockets { lines: Vec::new(), published }
    }

    pub(super) fn insert(&mut self, id: ConnectionId, line: Rc<SocketWriter>) {
        self.lines.resize(self.lines.len().max(id.place() + 1), None);
        self.lines[id.place()] = Some((id, line));
    }

    pub(super) fn remove(&mut self, id: ConnectionId) {
        self.lines[id.place()] = None;
    }

    pub(super) fn get(&self, id: ConnectionId) -> Option<&SocketWriter> {
        let (_, line) = self.lines.get(id.place())?.as_ref().filter(|(other, _)| *other == id)?;
        Some(line)
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = ConnectionId> {
        self.lines.iter().flatten().map(|(id, _)| *id)
    }
}

impl Sockets for ClientSockets {
    fn send(&mut self, id: ConnectionId, output: &mut BytesMut, permit: Option<ReadPermit>) -> SendResult {
        self.get(id).map_or(SendResult::Broken, |line| line.send(output, permit))
    }

    fn update(&mut self, update: PublishedUpdate) {
        if let Some(published) = &self.published {
            published.write().unwrap_or_else(PoisonError::into_inner).apply(update);
        }
    }

    fn hang_up(&mut self, id: ConnectionId) {
        if let Some(line) = self.get(id) {
            line.hang_up();
        }
    }

    fn listen(&mut self, id: ConnectionId, has_more: bool) {
        if let Some(line) = self.get(id) {
            line.may_listen();
            if has_more {
                line.come_again();
            }
        }
    }
}
