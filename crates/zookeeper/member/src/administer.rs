//! What an administrator sees of other clients, and does to them. The driver checks permissions.
//!
//! A session is ended by a closeSession in its name. No leader, Java's included, checks which
//! server sends that request, because an expiry sends the same.

use crate::audit::{AuditEvent, AuditResult};
use crate::connection::{Connection, ConnectionStage};
use crate::reply::ReplyTarget;
use crate::table::ConnectionTable;
use crate::{ConnectionId, Connections, ServerView};
use alloc::string::String;
use alloc::vec::Vec;
use core::net::SocketAddr;
use znodes::{ErrorCode, Id, Watches, WriteOp};

/// The connections of a server.
#[derive(Clone, Copy)]
pub struct OpenConnections<'a> {
    pub(crate) table: &'a ConnectionTable,
    pub(crate) watches: &'a Watches<ConnectionId>,
}

/// A connection that is not closing.
#[derive(Clone, Copy)]
pub struct OpenConnection<'a> {
    pub id: ConnectionId,
    /// The number of its data and child watches.
    pub watches: usize,
    connection: &'a Connection,
}

/// An administrator's request to disconnect a client.
pub struct Eviction {
    /// The target, unless the driver has rejected the request.
    pub target: Result<EvictionTarget, ErrorCode>,
    /// The names of the operation and of its target in the audit log.
    pub operation: &'static str,
    pub description: String,
}

#[derive(Clone, Copy)]
pub enum EvictionTarget {
    Connection(ConnectionId),
    Session(i64),
}

impl<'a> OpenConnections<'a> {
    /// Iterates over the connections from [slot](ConnectionId::slot) `first` on.
    pub fn from_slot(self, first: usize) -> impl Iterator<Item = OpenConnection<'a>> {
        self.table
            .entries_from(first)
            .filter(|(_, connection)| connection.stage != ConnectionStage::Closing)
            .map(move |(id, connection)| OpenConnection {
                id,
                watches: self.watches.count_of(id),
                connection,
            })
    }
}

impl<'a> OpenConnection<'a> {
    pub fn address(self) -> SocketAddr {
        self.connection.address
    }

    /// `None` until the handshake has succeeded.
    pub fn session(self) -> Option<i64> {
        self.connection.has_session.then_some(self.connection.session)
    }

    /// The client's identities. They include password hashes.
    pub fn ids(self) -> impl Iterator<Item = &'a Id> {
        self.connection.ids_without_aliases()
    }
}

impl Connections {
    /// Executes the request `to`. Returns its result, unless that comes from the leader.
    pub(crate) fn evict(
        &mut self,
        view: &ServerView<'_>,
        to: ReplyTarget,
        eviction: Eviction,
        frame_bytes: usize,
    ) -> Option<Result<(), ErrorCode>> {
        let Eviction { target, operation, description } = eviction;
        let caller = self.table.get(to.id)?;
        let own_session = caller.session;
        let event = AuditEvent {
            target: Some(description),
            ..AuditEvent::of_client(&self.settings, caller, operation)
        };

        let result = match target {
            Err(error) => Err(error),
            // The caller would get no reply.
            Ok(EvictionTarget::Connection(id)) if id == to.id => Err(ErrorCode::BadArguments),
            Ok(EvictionTarget::Session(session)) if session == own_session => {
                Err(ErrorCode::BadArguments)
            }
            Ok(EvictionTarget::Connection(id)) => {
                self.reset(id);
                Ok(())
            }
            Ok(EvictionTarget::Session(session)) if self.sessions.local.contains(session) => {
                self.sessions.local.remove(session);
                self.session_closed(session);
                Ok(())
            }
            Ok(EvictionTarget::Session(session))
                if view.tree.session_timeout(session).is_some() =>
            {
                let write = WriteOp::CloseSession;
                let token = self.submit_write_as(session, to, write, Vec::new(), frame_bytes)?;
                if let Some(audit) = &mut self.audit {
                    audit.await_outcome(token, event);
                }
                return None;
            }
            Ok(EvictionTarget::Session(_)) => Err(ErrorCode::NoNode),
        };

        if let Some(audit) = &mut self.audit {
            let result = if result.is_ok() { AuditResult::Success } else { AuditResult::Failure };
            audit.record(AuditEvent { result, ..event });
        }
        Some(result)
    }
}
