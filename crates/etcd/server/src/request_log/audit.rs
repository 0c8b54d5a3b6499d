//! The audit log: one line of JSON per change that this member proposed, or that its client
//! attempted.
//!
//! A change is recorded when its entry is applied, even if the client has gone by then. The
//! client's identity follows the request:
//!
//! ```text
//!   call ──▶ Origin ──▶ by request token ──▶ by request id ──▶ applied entry
//! ```
//!
//! Entries of other members, and those replayed at startup, have no known request id and are not
//! recorded.

use super::changes::Change;
use bytes::Bytes;
use etcd_wire::error::KnownError;
use logfile::{AuditCounts, AuditOutput, AuditRecord, AuditWriter};
use replica::RequestToken;
use serde_json::Value;
use std::collections::HashMap;
use std::fmt::{self, Write};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, RwLock};
use tonic::{Code, Status};

/// Maximum number of characters in an error message, which may quote the request.
const ERROR_CHARS_MAX: usize = 256;

pub(crate) struct AuditLog {
    member: String,
    /// `None` once closed.
    writer: RwLock<Option<AuditWriter<Record>>>,
    next_request: AtomicU64,
    batch: Mutex<HashMap<RequestToken, Arc<Origin>>>,
}

/// The call that caused a change.
#[derive(Debug)]
pub(crate) struct Origin {
    /// Identifies the call among those of this process.
    request: u64,
    pub(crate) method: &'static str,
    remote: SocketAddr,
    user: Option<Bytes>,
    /// Whether an entry of the call was applied, and so recorded.
    pub(crate) is_recorded: AtomicBool,
}

/// The result of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Outcome {
    Success,
    /// The transaction took a branch without writes.
    Skipped,
    Denied,
    Failure,
    /// The request may still take effect.
    Unknown,
}

/// The fields that the records of one request share.
pub(crate) struct AuditEvent<'a> {
    pub(crate) origin: Option<&'a Origin>,
    /// Takes precedence over the origin's user.
    pub(crate) user: Option<&'a Bytes>,
    pub(crate) outcome: Outcome,
    pub(crate) error: Option<&'a str>,
    pub(crate) index: Option<u64>,
    pub(crate) revision: Option<i64>,
}

struct Record {
    time: jiff::Timestamp,
    change: Change,
    /// Only its fields are used.
    shared: Arc<Change>,
}

impl AuditLog {
    pub(crate) fn open(output: &AuditOutput, member: &str) -> std::io::Result<Arc<AuditLog>> {
        let writer = RwLock::new(Some(AuditWriter::start(output)?));
        let log = AuditLog {
            member: member.to_owned(),
            writer,
            next_request: AtomicU64::new(1),
            batch: Mutex::default(),
        };
        log.record_lifecycle("start");
        Ok(Arc::new(log))
    }

    /// Writes the queued records and syncs the file.
    pub(crate) fn close(&self) {
        self.record_lifecycle("stop");
        let writer = self.writer.write().expect("lock is not poisoned").take();
        drop(writer);
    }

    pub(crate) fn origin(
        &self,
        method: &'static str,
        remote: SocketAddr,
        user: Option<Bytes>,
    ) -> Arc<Origin> {
        let request = self.next_request.fetch_add(1, Ordering::Relaxed);
        Arc::new(Origin { request, method, remote, user, is_recorded: AtomicBool::new(false) })
    }

    /// The origins of the writes that the replica is about to propose. Only the replica's thread
    /// uses them.
    pub(crate) fn batch(&self) -> MutexGuard<'_, HashMap<RequestToken, Arc<Origin>>> {
        self.batch.lock().expect("lock is not poisoned")
    }

    pub(crate) fn record(&self, event: &AuditEvent<'_>, changes: impl IntoIterator<Item = Change>) {
        let &AuditEvent { origin, user, outcome, error, index, revision } = event;
        let user = user.or_else(|| origin?.user.as_ref());
        let shared = Change::new("")
            .field("result", outcome.name())
            .field("error", error.map(|error| format!("{error:.ERROR_CHARS_MAX$}")))
            .text("user", user.map_or(&[][..], |user| user))
            .field("remote", origin.map(|origin| origin.remote.to_string()))
            .field("method", origin.map(|origin| origin.method))
            .field("request", origin.map(|origin| origin.request))
            .field("revision", revision)
            .field("index", index)
            .field("member", self.member.as_str());
        let time = jiff::Timestamp::now();
        let shared = Arc::new(shared);
        if let Some(writer) = &*self.writer.read().expect("lock is not poisoned") {
            changes
                .into_iter()
                .for_each(|change| writer.record(Record { time, change, shared: shared.clone() }));
        }
    }

    pub(crate) fn counts(&self) -> AuditCounts {
        self.writer
            .read()
            .expect("lock is not poisoned")
            .as_ref()
            .map(AuditWriter::counts)
            .unwrap_or_default()
    }

    fn record_lifecycle(&self, operation: &'static str) {
        let event = AuditEvent {
            origin: None,
            user: None,
            outcome: Outcome::Success,
            error: None,
            index: None,
            revision: None,
        };
        self.record(&event, [Change::new(operation)]);
    }
}

impl fmt::Debug for AuditLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AuditLog")
    }
}

impl Outcome {
    /// Classifies an error by etcd's text, because the errors of locks and elections have no code.
    pub(crate) fn of(error: Option<&Status>) -> Outcome {
        use KnownError::{AuthFailed, InvalidAuthToken, PermissionDenied, Stopped, UserEmpty};
        use KnownError::{Timeout, TimeoutDueToConnectionLost, TimeoutDueToLeaderFail};
        let Some(error) = error else { return Outcome::Success };
        match KnownError::from_text(error.message()) {
            Some(PermissionDenied | UserEmpty | AuthFailed | InvalidAuthToken) => Outcome::Denied,
            Some(Stopped | Timeout | TimeoutDueToLeaderFail | TimeoutDueToConnectionLost) => {
                Outcome::Unknown
            }
            _ if error.code() == Code::Cancelled => Outcome::Unknown,
            _ => Outcome::Failure,
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Outcome::Success => "success",
            Outcome::Skipped => "skipped",
            Outcome::Denied => "denied",
            Outcome::Failure => "failure",
            Outcome::Unknown => "unknown",
        }
    }
}

impl Record {
    fn fields(&self) -> impl Iterator<Item = &(std::borrow::Cow<'static, str>, Value)> {
        self.change.fields.iter().chain(&self.shared.fields)
    }
}

impl AuditRecord for Record {
    fn text_bytes(&self) -> usize {
        self.fields().map(|field| size_of_val(field) + field.1.as_str().map_or(0, str::len)).sum()
    }

    fn format(&self, line: &mut String) {
        let start = line.len();
        let _ =
            write!(line, r#"{{"time":"{:.6}","operation":"{}""#, self.time, self.change.operation);
        for (name, value) in self.fields() {
            let _ = write!(line, r#","{name}":{value}"#);
        }
        line.push('}');
        // JSON allows some characters that terminals and line splitters interpret.
        if line[start..].contains(storage::needs_escape) {
            let unescaped = line.split_off(start);
            *line += &storage::escape_controls(&unescaped, &[]);
        }
    }
}
