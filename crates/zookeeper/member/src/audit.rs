//! Collects the events of the audit log (Java: `AuditHelper`).
//!
//! A write is reported by the server that received it, even if the client has disconnected since.
//! The deletion of a closed session's ephemeral nodes is reported by every server.

use crate::connection::{Connection, host};
use crate::{Outcome, Settings};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use consensus::Position;
use replica::RequestToken;
use znodes::{Acl, CreateMode, Event, Id, MultiOpResult, OpResponse, WriteOp};
use zookeeper_wire::opcode;

/// Maximum total length of the `digest` user names in a record. A client chooses them freely, and
/// each write of a multi repeats them, so one request could otherwise overflow the audit queue.
const DIGEST_USERS_BYTES_MAX: usize = 256;

/// An audited operation.
#[derive(Clone, Debug)]
pub struct AuditEvent {
    /// The session that requested the operation, or that owned the ephemeral node.
    pub session: Option<i64>,
    /// `None` if the server itself acted.
    pub client: Option<Arc<AuditedClient>>,
    /// Java's name for the operation.
    pub operation: &'static str,
    /// The node's path.
    pub path: Option<Arc<str>>,
    /// The type of a created node.
    pub mode: Option<CreateMode>,
    /// The requested ACL of a `setAcl`.
    pub acl: Option<Vec<Acl>>,
    /// The connection or session that an administrator has acted on.
    pub target: Option<String>,
    /// The outcome.
    pub result: AuditResult,
}

/// A client at the time of its request.
#[derive(Debug)]
pub struct AuditedClient {
    /// The comma-separated user names of its identities.
    pub users: String,
    /// Its IP address.
    pub ip: String,
}

/// The outcome of an audited operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AuditResult {
    /// The operation took effect.
    Success,
    /// The operation had no effect.
    Failure,
    /// The operation began, and this server does not know its outcome.
    Invoked,
}

impl AuditEvent {
    /// An event without the optional fields.
    pub fn new(operation: &'static str, result: AuditResult) -> AuditEvent {
        AuditEvent {
            session: None,
            client: None,
            operation,
            path: None,
            mode: None,
            acl: None,
            target: None,
            result,
        }
    }

    /// An event for an operation that a client has begun.
    pub(crate) fn of_client(
        settings: &Settings,
        connection: &Connection,
        operation: &'static str,
    ) -> AuditEvent {
        AuditEvent {
            session: Some(connection.session),
            client: Some(audited_client(settings, connection)),
            ..AuditEvent::new(operation, AuditResult::Invoked)
        }
    }
}

pub(crate) struct AuditTrail {
    replayed: Position,
    pending: BTreeMap<RequestToken, PendingWrite>,
    events: Vec<AuditEvent>,
}

struct PendingWrite {
    event: AuditEvent,
    /// The operations of a multi, with `None` for a check.
    parts: Option<Vec<Option<AuditEvent>>>,
}

impl AuditTrail {
    pub(crate) fn new(replayed: Position) -> AuditTrail {
        AuditTrail { replayed, pending: BTreeMap::new(), events: Vec::new() }
    }

    pub(crate) fn take_events(&mut self) -> Vec<AuditEvent> {
        core::mem::take(&mut self.events)
    }

    /// Returns the remaining events, including those of writes in flight.
    pub(crate) fn finish(mut self) -> Vec<AuditEvent> {
        core::mem::take(&mut self.pending)
            .into_values()
            .for_each(|write| self.report_unknown(write));
        self.events
    }

    /// Remembers a write until its outcome is known.
    pub(crate) fn on_submitted(
        &mut self,
        settings: &Settings,
        connection: &Connection,
        token: RequestToken,
        write: &WriteOp,
    ) {
        if let Some(write) = describe_write(settings, connection, write) {
            self.pending.insert(token, write);
        }
    }

    /// Reports `event` with the outcome of the write `token`.
    pub(crate) fn await_outcome(&mut self, token: RequestToken, event: AuditEvent) {
        self.pending.insert(token, PendingWrite { event, parts: None });
    }

    pub(crate) fn record(&mut self, event: AuditEvent) {
        self.events.push(event);
    }

    /// Reports a write that this server rejects without the leader.
    pub(crate) fn on_rejected(
        &mut self,
        settings: &Settings,
        connection: &Connection,
        write: &WriteOp,
    ) {
        if let Some(write) = describe_write(settings, connection, write) {
            self.report_failure(write);
        }
    }

    pub(crate) fn on_outcome(&mut self, token: RequestToken, outcome: &Outcome) {
        let Some(write) = self.pending.remove(&token) else { return };
        match outcome {
            Outcome::Applied(_, Ok(OpResponse::Multi(results))) => {
                if results.iter().any(|result| matches!(result, MultiOpResult::Failed { .. })) {
                    return self.report_failure(write);
                }
                for part in write.parts.into_iter().flatten().zip(results) {
                    if let (Some(event), MultiOpResult::Done { response, .. }) = part {
                        self.report_success(event, response);
                    }
                }
            }
            Outcome::Applied(_, Ok(response)) => self.report_success(write.event, response),
            Outcome::Applied(_, Err(_)) => self.report_failure(write),
            Outcome::Rejected(_) | Outcome::Read(..) | Outcome::Transferred => {
                self.report_unknown(write)
            }
        }
    }

    /// Reports the deleted nodes if the transaction closed a session.
    pub(crate) fn on_applied(&mut self, position: Position, events: &[Event]) {
        if position <= self.replayed {
            return;
        }
        let Some(&Event::SessionClosed(session)) = events.last() else { return };
        for event in events {
            if let Event::Node { path, .. } = event {
                let deletion = AuditEvent::new(
                    "ephemeralZNodeDeletionOnSessionCloseOrExpire",
                    AuditResult::Success,
                );
                self.events.push(AuditEvent {
                    session: Some(session),
                    path: Some(path.clone()),
                    ..deletion
                });
            }
        }
    }

    fn report_success(&mut self, event: AuditEvent, response: &OpResponse) {
        let path = match response {
            // The path now has its sequence number.
            OpResponse::Created { path, .. } => Some(path.as_str().into()),
            // The only write that returns data is reconfig.
            OpResponse::Data { .. } => Some("/zookeeper/config".into()),
            _ => event.path,
        };
        self.events.push(AuditEvent { path, result: AuditResult::Success, ..event });
    }

    fn report_failure(&mut self, write: PendingWrite) {
        self.events.push(AuditEvent { result: AuditResult::Failure, ..write.event });
    }

    fn report_unknown(&mut self, write: PendingWrite) {
        match write.parts {
            Some(parts) => self.events.extend(parts.into_iter().flatten()),
            None => self.events.push(write.event),
        }
    }
}

fn describe_write(
    settings: &Settings,
    connection: &Connection,
    write: &WriteOp,
) -> Option<PendingWrite> {
    let client = audited_client(settings, connection);
    let event = |write: &WriteOp| {
        Some(AuditEvent {
            session: Some(connection.session),
            client: Some(client.clone()),
            ..describe(write)?
        })
    };
    let parts = if let WriteOp::Multi(writes) = write {
        Some(writes.iter().map(event).collect())
    } else {
        None
    };
    Some(PendingWrite { event: event(write)?, parts })
}

fn audited_client(settings: &Settings, connection: &Connection) -> Arc<AuditedClient> {
    Arc::new(AuditedClient {
        users: user_names(settings, connection.ids_without_aliases().collect()),
        ip: host(connection.address),
    })
}

/// The user names of these identities, without addresses.
pub(crate) fn authenticated_users(settings: &Settings, ids: &[Id]) -> String {
    user_names(settings, ids.iter().filter(|id| id.scheme != "ip").collect())
}

/// The comma-separated user names of these identities, without credentials and password hashes.
fn user_names(settings: &Settings, mut ids: Vec<&Id>) -> String {
    ids.sort_by_cached_key(|id| java_bucket(id));
    let mut remaining_bytes = DIGEST_USERS_BYTES_MAX;
    let mut users: Vec<&str> = Vec::new();
    for id in ids {
        let mut user = settings.tree.user(id);
        if id.scheme == "digest" {
            match remaining_bytes.checked_sub(user.len()) {
                Some(bytes) => remaining_bytes = bytes,
                None => user = "...",
            }
            // The check hashes the name, so it runs only on names that count against the length
            // limit.
            if !matches!(user, "" | "...")
                && settings.logins.digest_algorithm.reveals_credentials(&id.id)
            {
                continue;
            }
        }
        if !user.trim().is_empty() {
            users.push(user);
        }
    }
    users.join(",")
}

/// Returns `None` for an operation that is not audited.
fn describe(write: &WriteOp) -> Option<AuditEvent> {
    let event = |operation| AuditEvent::new(operation, AuditResult::Invoked);
    let at = |operation, path: &str| AuditEvent { path: Some(path.into()), ..event(operation) };
    Some(match write {
        WriteOp::Create { path, mode, .. } => {
            AuditEvent { mode: Some(*mode), ..at("create", path) }
        }
        WriteOp::Delete { path, .. } => at("delete", path),
        WriteOp::SetData { path, .. } => at("setData", path),
        WriteOp::SetAcl { path, acl, .. } => {
            let mut acl = acl.clone();
            acl.iter_mut().for_each(znodes::Acl::mask_digest);
            AuditEvent { acl: Some(acl), ..at("setAcl", path) }
        }
        WriteOp::Reconfig(_) => event("reconfig"),
        WriteOp::Multi(_) => event("multiOperation"),
        WriteOp::Rejected { op, .. } => event(match *op {
            opcode::CREATE | opcode::CREATE2 | opcode::CREATE_CONTAINER | opcode::CREATE_TTL => {
                "create"
            }
            opcode::DELETE => "delete",
            opcode::SET_DATA => "setData",
            opcode::SET_ACL => "setAcl",
            opcode::MULTI => "multiOperation",
            _ => return None,
        }),
        WriteOp::CreateSession { .. }
        | WriteOp::CloseSession
        | WriteOp::DeleteContainer { .. }
        | WriteOp::Check { .. } => {
            return None;
        }
    })
}

/// An identity's bucket in Java's hash set of up to 11 identities. This order gives a client the
/// same `user` field on Java and Quorate servers, so that reports can group by it.
fn java_bucket(id: &Id) -> u32 {
    let string_hash = |text: &str| {
        text.encode_utf16()
            .fold(0_u32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()))
    };
    let hash = [&id.scheme, &id.id]
        .into_iter()
        .fold(17_u32, |hash, text| hash.wrapping_mul(37).wrapping_add(string_hash(text)));
    (hash ^ (hash >> 16)) % 16
}
