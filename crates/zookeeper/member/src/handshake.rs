//! Establishes who a client is: the handshake that creates or resumes a session, and the entry
//! points of authentication.

use crate::authenticate::{Authenticator, identify};
use crate::connection::{Connection, ConnectionStage};
use crate::lease::CONFIRMATION_IDS;
use crate::reply::ReplyTarget;
use crate::{
    ConnectionEvent, ConnectionEventKind, ConnectionId, Connections, KerberosOutcome, ServerView,
};
use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{Instant, SessionMessage};
use core::net::SocketAddr;
use znodes::{Id, OpResponse, WriteOp};
use zookeeper_wire::client::{ConnectRequest, ConnectResponse};
use zookeeper_wire::{opcode, session};

impl Connections {
    /// Handles a client's first frame (Java: `ZooKeeperServer.processConnectRequest`).
    pub(crate) fn on_connect_request(
        &mut self,
        view: &ServerView<'_>,
        id: ConnectionId,
        frame: &[u8],
    ) {
        let Ok(request) = ConnectRequest::decode(&Bytes::copy_from_slice(frame)) else {
            return self.close(id);
        };
        self.counters.mntr.connection_request_count += 1;
        let timeout = self.settings.tree.session_timeout(request.timeout);
        let Some(connection) = self.table.get_mut(id) else { return };
        connection.sent_read_only_flag = request.read_only.is_some();

        if request.last_zxid_seen > view.zxid_max {
            // The client would observe older state. It must connect to a more up-to-date server.
            self.log_session_event(
                id,
                request.session,
                ConnectionEventKind::ClientAhead {
                    client_zxid: request.last_zxid_seen,
                    server_zxid: view.zxid,
                },
            );
            return self.close(id);
        }

        connection.timeout = timeout;
        connection.zxid_seen = request.last_zxid_seen;
        connection.stage = ConnectionStage::Opening;

        if view.read_only {
            return self.connect_read_only(view, id, &request);
        }
        if request.session == 0 {
            return self.create_session(view, id);
        }

        // Java closes the session's existing connection before checking the password, which lets
        // any client disconnect any other.
        if request.password != session::password(request.session)[..] {
            self.log_session_event(id, request.session, ConnectionEventKind::IncorrectPassword);
            return self.reject_session(id, request.session);
        }
        self.resume_session(view, id, request.session);
    }

    /// Handles a connect request while there is no leader (Java: `ReadOnlyZooKeeperServer`). The
    /// new session is local. Java also requires localSessionsEnabled for this.
    fn connect_read_only(
        &mut self,
        view: &ServerView<'_>,
        id: ConnectionId,
        request: &ConnectRequest,
    ) {
        let is_live = view.tree.session_timeout(request.session).is_some()
            || self.sessions.local.contains(request.session);
        if request.read_only != Some(true) || is_live {
            // Make the client look for a read-write server, keeping its session if it has one.
            return self.close(id);
        }
        if request.session != 0 {
            return self.reject_session(id, request.session);
        }

        let session = self.sessions.new_id();
        self.table.bind_session(id, session);
        if let Some(connection) = self.table.get_mut(id) {
            connection.is_read_only = true;
        }
        self.open_session(id);
    }

    fn create_session(&mut self, view: &ServerView<'_>, id: ConnectionId) {
        let session = self.sessions.new_id();
        let Some(connection) = self.table.get(id) else { return };
        let timeout = connection.timeout;
        self.table.bind_session(id, session);
        if self.settings.tree.local_sessions {
            self.sessions.local.track(view.now, session, timeout);
            return self.on_session_created(
                id,
                view.now,
                view.now,
                view.zxid,
                &Ok(OpResponse::SessionCreated { timeout }),
            );
        }
        self.create_global_session(view, id);
    }

    /// Asks the leader to create the connection's session, which is new or was
    /// [local](crate::local).
    pub(crate) fn create_global_session(&mut self, view: &ServerView<'_>, id: ConnectionId) {
        let Some(timeout) = self.table.get(id).map(|connection| connection.timeout) else { return };
        self.begin_lease(view, id);
        let to = ReplyTarget { id, xid: 0, op: opcode::CREATE_SESSION, received_at: view.now };
        self.submit_write(to, WriteOp::CreateSession { timeout }, Vec::new(), 0);
    }

    fn resume_session(&mut self, view: &ServerView<'_>, id: ConnectionId, session: i64) {
        if CONFIRMATION_IDS.contains(&session) {
            return self.reject_session(id, session);
        }
        self.succeed_connection(id, session);
        self.counters.mntr.connection_revalidate_count += 1;
        let Some(timeout) = self.table.get(id).map(|connection| connection.timeout) else { return };
        if self.sessions.local.touch(view.now, session, timeout) {
            return self.open_session(id);
        }
        self.begin_lease(view, id);
        self.claim_session(id);
    }

    /// Makes `id` the connection of `session`.
    fn succeed_connection(&mut self, id: ConnectionId, session: i64) {
        if let Some(old) = self.table.bind_session(id, session) {
            self.close(old);
        }
        if let Some(connection) = self.table.get_mut(id) {
            connection.awaits_earlier_writes = self.submissions.has_pending_writes(session);
        }
    }

    /// Asks the leader to move a global session to this connection.
    pub(crate) fn claim_session(&mut self, id: ConnectionId) {
        if let Some(connection) = self.table.get_mut(id) {
            self.submissions.submit_revalidation(connection.claim_session());
        }
    }

    /// Handles the leader's response to a session revalidation.
    pub(crate) fn on_revalidated(&mut self, note: SessionMessage) {
        let SessionMessage::Revalidated { session, valid } = note else { return };
        self.submissions.revalidations.on_response(session);
        if self.submissions.revalidations.contains(session) {
            return;
        }

        let Some(id) = self.table.of_session(session) else { return };
        let is_waiting = |connection: &Connection| {
            connection.stage == ConnectionStage::Opening && connection.queue.is_empty()
        };
        match self.table.get(id) {
            Some(connection) if is_waiting(connection) && valid => self.open_session(id),
            Some(connection) if is_waiting(connection) => self.reject_session(id, session),
            _ => {}
        }
    }

    /// Completes the handshake by sending the connect response.
    pub(crate) fn open_session(&mut self, id: ConnectionId) {
        let Some(connection) = self.table.get_mut(id) else { return };
        connection.stage = ConnectionStage::Open;
        connection.has_session = true;
        let timeout = connection.timeout;
        let session = connection.session;
        let read_only = connection.sent_read_only_flag.then_some(connection.is_read_only);
        ConnectResponse { timeout, session, password: session::password(session), read_only }
            .encode(&mut connection.output);
        self.log_event(id, ConnectionEventKind::SessionEstablished { timeout });
        self.count_connect_response(id);
    }

    /// Reports an expired session or a wrong password to the client, and disconnects it.
    pub(crate) fn reject_session(&mut self, id: ConnectionId, session: i64) {
        let Some(connection) = self.table.get_mut(id) else { return };
        connection.lease = None;
        let read_only = connection.sent_read_only_flag.then_some(false);
        ConnectResponse::rejection(read_only).encode(&mut connection.output);
        self.log_session_event(id, session, ConnectionEventKind::InvalidSession);
        self.count_connect_response(id);
        self.close(id);
    }

    fn count_connect_response(&mut self, id: ConnectionId) {
        self.counters.srvr.sent += 1;
        if let Some(connection) = self.table.get_mut(id) {
            connection.stats.sent += 1;
        }
        self.table.mark_dirty(id);
    }

    /// Handles the result of a createSession write.
    pub(crate) fn on_session_created(
        &mut self,
        id: ConnectionId,
        received_at: Instant,
        now: Instant,
        zxid: i64,
        response: &znodes::Response,
    ) {
        // If the connection is already open, this was the upgrade of a local session (see `local`).
        let was_local =
            self.table.get(id).is_some_and(|connection| connection.stage == ConnectionStage::Open);
        match response {
            Ok(_) if was_local => {}
            Err(_) if was_local => self.close(id),
            Ok(_) => {
                self.open_session(id);
                self.responder().record_latency(
                    ReplyTarget { id, xid: 0, op: opcode::CREATE_SESSION, received_at },
                    zxid,
                    now,
                );
            }
            Err(_) => {
                let session = self.table.get(id).map_or(0, |connection| connection.session);
                self.reject_session(id, session);
            }
        }
    }

    /// Logs an event with the session id that the client supplied.
    fn log_session_event(&mut self, id: ConnectionId, session: i64, reason: ConnectionEventKind) {
        if let Some(address) = self.table.get(id).map(|connection| connection.address) {
            self.events.push(ConnectionEvent { address, session, reason });
        }
    }

    /// Adds the identity of a client that presented a valid certificate for `subject`, before its
    /// first request (Java: `X509AuthenticationProvider`).
    pub fn authenticate_x509(&mut self, id: ConnectionId, subject: String) {
        let ids = self.settings.tree.x509_ids(subject);
        if let Some(mut authenticator) = self.authenticator(id) {
            authenticator.grant("x509", ids);
        }
    }

    /// Counts a client that was rejected because it failed to authenticate.
    pub fn count_auth_failure(&mut self) {
        self.counters.srvr.auth_failed += 1;
    }

    /// Returns the identities of a client at `address` with these credentials. Empty if the scheme
    /// is unsupported or the credentials are missing.
    pub fn identify(
        &self,
        address: SocketAddr,
        scheme: &str,
        credentials: Option<&[u8]>,
    ) -> Vec<Id> {
        identify(&self.settings, address, scheme, credentials)
    }

    /// Whether there are tokens to [take](Connections::take_tokens).
    pub fn has_tokens(&self) -> bool {
        !self.tokens.is_empty()
    }

    /// Takes the queued Kerberos tokens. Each client is paused until
    /// [`Connections::on_token_verified`] is called for it.
    pub fn take_tokens(&mut self) -> Vec<(ConnectionId, Bytes)> {
        core::mem::take(&mut self.tokens)
    }

    /// Replies to a client's token and resumes processing its input.
    pub fn on_token_verified(
        &mut self,
        view: &ServerView<'_>,
        id: ConnectionId,
        outcome: KerberosOutcome,
    ) {
        self.with_view(view, |this| {
            if let Some(reply) = this
                .authenticator(id)
                .and_then(|mut authenticator| authenticator.on_token_verified(outcome))
            {
                this.reply_in_order(view, id, reply);
                this.process_input(view, id);
                this.table.mark_dirty(id);
            }
        });
    }

    pub(crate) fn authenticator(&mut self, id: ConnectionId) -> Option<Authenticator<'_>> {
        let connection = self.table.get_mut(id)?;
        Some(Authenticator {
            settings: &self.settings,
            connection,
            events: &mut self.events,
            counters: &mut self.counters,
        })
    }
}
