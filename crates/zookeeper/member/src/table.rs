//! The table of connections, with the indexes and totals that follow its entries.

use crate::backlog::RetainedMemory;
use crate::connection::{Connection, ConnectionStage, WaitingRequest};
use crate::{ConnectionId, DecodedWrites};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

/// Connections by id and by session.
#[derive(Default)]
pub(crate) struct ConnectionTable {
    slots: Vec<Slot>,
    free: Vec<u32>,
    /// The current connection of each session. It is never a closing one.
    by_session: BTreeMap<i64, ConnectionId>,
    /// Connections to process at the end of the iteration or on the next flush.
    dirty: Vec<ConnectionId>,
    /// The event batches that the connections share.
    pub(crate) retained: RetainedMemory,
    /// Number of pending requests across all connections.
    outstanding: usize,
    /// Bytes buffered across all connections.
    buffered_bytes: usize,
    /// The part of `buffered_bytes` that is input.
    input_bytes: usize,
}

struct Slot {
    generation: u32,
    connection: Option<Connection>,
}

impl ConnectionTable {
    pub(crate) fn insert(&mut self, connection: Connection) -> ConnectionId {
        let connection = Some(connection);
        let slot = match self.free.pop() {
            Some(slot) => {
                self.slots[slot as usize].connection = connection;
                slot
            }
            None => {
                self.slots.push(Slot { generation: 0, connection });
                (self.slots.len() - 1) as u32
            }
        };
        ConnectionId { slot, generation: self.slots[slot as usize].generation }
    }

    /// Marks a connection as closing, and drops its input and pending requests. Returns `false` if
    /// it was closed before.
    pub(crate) fn begin_close(&mut self, id: ConnectionId) -> bool {
        let Some(connection) =
            self.get_mut(id).filter(|connection| connection.stage != ConnectionStage::Closing)
        else {
            return false;
        };
        connection.stage = ConnectionStage::Closing;
        connection.input = bytes::BytesMut::new();
        connection.decoded = DecodedWrites::default();
        connection.has_more_chunks = false;
        let waiting = connection.clear_queue();
        let session = connection.session;
        self.outstanding -= waiting;
        if self.of_session(session) == Some(id) {
            self.by_session.remove(&session);
        }
        self.mark_dirty(id);
        true
    }

    /// Frees the slot of a closed connection.
    pub(crate) fn remove(&mut self, id: ConnectionId) -> Option<Connection> {
        let slot =
            self.slots.get_mut(id.slot as usize).filter(|slot| slot.generation == id.generation)?;
        let removed = slot.connection.take()?;
        slot.generation = slot.generation.wrapping_add(1);
        self.free.push(id.slot);
        self.buffered_bytes -= removed.buffered_bytes;
        self.input_bytes -= removed.input_bytes;
        Some(removed)
    }

    pub(crate) fn get(&self, id: ConnectionId) -> Option<&Connection> {
        self.slots
            .get(id.slot as usize)
            .filter(|slot| slot.generation == id.generation)?
            .connection
            .as_ref()
    }

    pub(crate) fn get_mut(&mut self, id: ConnectionId) -> Option<&mut Connection> {
        self.slots
            .get_mut(id.slot as usize)
            .filter(|slot| slot.generation == id.generation)?
            .connection
            .as_mut()
    }

    /// Iterates over all connections in slot order.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Connection> {
        self.slots.iter().filter_map(|slot| slot.connection.as_ref())
    }

    /// Iterates over the connections from slot `first` on, with their slots.
    pub(crate) fn all_from(&self, first: usize) -> impl Iterator<Item = (usize, &Connection)> {
        let slots = self.slots.iter().enumerate().skip(first);
        slots.filter_map(|(index, slot)| Some((index, slot.connection.as_ref()?)))
    }

    /// Iterates over the connections from slot `first` on, with their ids.
    pub(crate) fn entries_from(
        &self,
        first: usize,
    ) -> impl Iterator<Item = (ConnectionId, &Connection)> {
        self.all_from(first).map(|(slot, connection)| {
            let generation = self.slots[slot].generation;
            (ConnectionId { slot: slot as u32, generation }, connection)
        })
    }

    pub(crate) fn all_mut(&mut self) -> impl Iterator<Item = &mut Connection> {
        self.slots.iter_mut().filter_map(|slot| slot.connection.as_mut())
    }

    /// Returns all connection ids in slot order.
    pub(crate) fn ids(&self) -> Vec<ConnectionId> {
        let indexed = self.slots.iter().zip(0..);
        indexed
            .filter(|(entry, _)| entry.connection.is_some())
            .map(|(entry, slot)| ConnectionId { slot, generation: entry.generation })
            .collect()
    }

    pub(crate) fn len(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    pub(crate) fn output_len(&self, id: ConnectionId) -> usize {
        self.get(id).map_or(0, Connection::unsent_bytes)
    }

    pub(crate) fn of_session(&self, session: i64) -> Option<ConnectionId> {
        self.by_session.get(&session).copied()
    }

    /// Makes `id` the connection of `session`. Returns the previous one.
    pub(crate) fn bind_session(&mut self, id: ConnectionId, session: i64) -> Option<ConnectionId> {
        self.get_mut(id)?.session = session;
        self.by_session.insert(session, id).filter(|&old| old != id)
    }

    /// Schedules a connection for processing at the end of the iteration.
    pub(crate) fn mark_dirty(&mut self, id: ConnectionId) {
        let Some(connection) = self.get_mut(id) else { return };
        if !connection.is_dirty {
            connection.is_dirty = true;
            self.dirty.push(id);
        }
    }

    /// Takes the dirty list. Each connection on it stays marked until [`Self::unmark`].
    pub(crate) fn take_dirty(&mut self) -> Vec<ConnectionId> {
        core::mem::take(&mut self.dirty)
    }

    /// Lets a connection be marked dirty again. Returns whether it exists.
    pub(crate) fn unmark(&mut self, id: ConnectionId) -> bool {
        self.get_mut(id).map(|connection| connection.is_dirty = false).is_some()
    }

    /// Unmarks and returns the next dirty connection from `cursor` on. At the end of the list,
    /// clears it and keeps its capacity.
    pub(crate) fn next_dirty(&mut self, cursor: &mut usize) -> Option<ConnectionId> {
        while let Some(&id) = self.dirty.get(*cursor) {
            *cursor += 1;
            if self.unmark(id) {
                return Some(id);
            }
        }
        self.dirty.clear();
        None
    }

    pub(crate) fn outstanding(&self) -> usize {
        self.outstanding
    }

    /// Appends a request to the connection's queue.
    pub(crate) fn enqueue(&mut self, id: ConnectionId, waiting: WaitingRequest) {
        if let Some(connection) = self.get_mut(id) {
            connection.enqueue(waiting);
            self.outstanding += 1;
        }
    }

    /// Puts a partially processed request back at the head of the queue.
    pub(crate) fn enqueue_front(&mut self, id: ConnectionId, waiting: WaitingRequest) {
        if let Some(connection) = self.get_mut(id) {
            connection.enqueue(waiting);
            connection.queue.rotate_right(1);
            self.outstanding += 1;
        }
    }

    /// Takes the head of the connection's queue if its reply can be sent. A request for the tree
    /// needs `may_read`.
    pub(crate) fn dequeue_ready(
        &mut self,
        id: ConnectionId,
        may_read: impl Fn(&Connection) -> bool,
    ) -> Option<WaitingRequest> {
        let connection = self.get_mut(id)?;
        let is_ready = match connection.queue.front()? {
            WaitingRequest::Submitted { outcome, .. } => outcome.is_some(),
            WaitingRequest::Local { .. } => may_read(connection),
            WaitingRequest::Encoded(_) => true,
        };
        let next = if is_ready { connection.next() } else { None }?;
        self.outstanding -= 1;
        Some(next)
    }

    pub(crate) fn buffered_bytes(&self) -> usize {
        self.buffered_bytes + self.retained.bytes()
    }

    pub(crate) fn input_bytes(&self) -> usize {
        self.input_bytes
    }

    /// Updates a connection's memory accounting.
    pub(crate) fn account_memory(&mut self, id: ConnectionId, optional_bytes_max: usize) {
        let buffered_bytes = self.buffered_bytes();
        let Some(connection) = self.get_mut(id) else { return };
        if buffered_bytes + connection.decoded.bytes() > optional_bytes_max {
            connection.decoded = DecodedWrites::default();
        }

        let bytes = connection.held_bytes();
        let input_bytes = connection.input.capacity();
        let before = core::mem::replace(&mut connection.buffered_bytes, bytes);
        let input_before = core::mem::replace(&mut connection.input_bytes, input_bytes);
        self.buffered_bytes = self.buffered_bytes - before + bytes;
        self.input_bytes = self.input_bytes - input_before + input_bytes;
    }
}
