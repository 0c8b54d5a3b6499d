//! Measures, logs and audits the commands that the replica applies.

use super::tracked_writes::TrackedWrites;
use crate::metrics::{Metrics, RequestType};
use crate::request_log::admin;
use crate::request_log::audit::{AuditEvent, AuditLog, Origin, Outcome};
use crate::request_log::changes::{self, Change};
use bytes::Bytes;
use consensus::{Entry, NodeId, StateMachine};
use etcd_storage::Machine;
use etcd_wire::error::ClientError;
use etcd_wire::transcode::{MessageType, to_redacted_text};
use keyspace::{Command, KeyspaceError, KeyspaceResponse, KeyspaceResult, Query};
use replica::{ApplyObserver, RequestId, RequestToken};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tonic::Status;
use tracing::warn;

/// Maximum number of unapplied proposals whose proposer is remembered. A lost proposal stays until
/// it is the oldest.
const PROPOSERS_MAX: usize = 1 << 18;
/// Minimum interval between warnings about skipped requests.
const SKIP_WARNING_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct CommandObserver {
    me: NodeId,
    metrics: Arc<Metrics>,
    audit: Option<Arc<AuditLog>>,
    tracked: TrackedWrites,
    /// The id of the current command.
    id: Option<RequestId>,
    /// The commit index at startup. An earlier process has logged the commands up to there.
    replayed_index: u64,
    /// Empty unless the audit log is enabled.
    proposers: BTreeMap<RequestId, Proposer>,
    /// The current command's type, start time and encoding.
    timed: Option<(RequestType, Instant, Bytes)>,
    logged: Option<Box<LoggedCommand>>,
    /// Number of unsupported requests since startup.
    skipped: u64,
    skip_warned_at: Option<Instant>,
}

enum Proposer {
    Client(Arc<Origin>),
    /// A background task, such as auto-compaction.
    Member,
    LeaseTimer,
}

/// The current command, if it is administrative or audited.
struct LoggedCommand {
    command: Command,
    index: u64,
    proposer: Option<Proposer>,
    /// The keys that revoking the lease deletes.
    lease_keys: Vec<Bytes>,
}

impl CommandObserver {
    pub(super) fn new(
        me: NodeId,
        metrics: Arc<Metrics>,
        audit: Option<Arc<AuditLog>>,
        tracked: TrackedWrites,
        replayed_index: u64,
    ) -> CommandObserver {
        CommandObserver {
            me,
            metrics,
            audit,
            tracked,
            id: None,
            replayed_index,
            proposers: BTreeMap::new(),
            timed: None,
            logged: None,
            skipped: 0,
            skip_warned_at: None,
        }
    }

    /// Reports a request that a Go member may have acknowledged, but that has no effect on this
    /// member.
    fn warn_of_skipped(&mut self, index: u64, request: &str) {
        self.skipped += 1;
        if self.skip_warned_at.is_none_or(|at| at.elapsed() >= SKIP_WARNING_INTERVAL) {
            self.skip_warned_at = Some(Instant::now());
            warn!(
                request,
                index,
                total = self.skipped,
                "skipped an unsupported request from a Go member; data written through the v2 API \
                 is lost with the last Go member, so move its clients to the v3 API"
            );
        }
    }
}

impl ApplyObserver<Machine> for CommandObserver {
    fn on_request(&mut self, token: Option<RequestToken>, id: RequestId) {
        if let Some(token) = token {
            self.tracked.set_id(token, id);
        }

        let Some(audit) = &self.audit else { return };
        let proposer = match token {
            Some(token) => audit.batch().remove(&token).map_or(Proposer::Member, Proposer::Client),
            None => Proposer::LeaseTimer,
        };
        if self.proposers.len() == PROPOSERS_MAX {
            self.proposers.pop_first();
        }
        self.proposers.insert(id, proposer);
    }

    fn on_begin(
        &mut self,
        machine: &Machine,
        entry: &Entry,
        id: Option<RequestId>,
        command: &Command,
    ) {
        if let Command::Unsupported(request) = command.inner() {
            self.warn_of_skipped(entry.position.index, request);
        }
        self.id = if matches!(command.inner(), Command::Txn(_)) { id } else { None };
        self.timed = RequestType::of(command).map(|op| (op, Instant::now(), entry.data.clone()));
        let proposer = id.and_then(|id| self.proposers.remove(&id));
        let is_new = entry.position.index > self.replayed_index;
        self.logged =
            (proposer.is_some() || is_new && admin::is_administrative(command)).then(|| {
                let mut lease_keys = Vec::new();
                if let Command::LeaseRevoke { id } = *command.inner()
                    && let Ok(KeyspaceResponse::Lease { lease: Some(lease), .. }) =
                        machine.read(Query::Lease { id, keys: true })
                {
                    lease_keys = lease.keys;
                }
                Box::new(LoggedCommand {
                    command: command.clone(),
                    index: entry.position.index,
                    proposer,
                    lease_keys,
                })
            });
    }

    fn on_end(&mut self, result: &KeyspaceResult) {
        if let Some(id) = self.id.take() {
            self.tracked.on_applied(id, result);
        }

        let log = &self.metrics.request_log;
        if let Some((op, started, encoded)) = self.timed.take() {
            let took = started.elapsed();
            // As in etcd, a compacted revision is not a failure.
            self.metrics.record_apply_duration(
                op,
                took,
                matches!(result, Ok(_) | Err(KeyspaceError::Compacted)),
            );
            if let Some(suppressed) = log.apply.admit(took) {
                let kind = MessageType::by_name("etcdserverpb.InternalRaftRequest");
                warn!(
                    ?took,
                    expected_duration = ?log.apply.threshold,
                    prefix = "",
                    request = kind.map(|kind| to_redacted_text(kind, &encoded)),
                    response = result.as_ref().map(|response| format!("size:{}", response.bytes())).unwrap_or_default(),
                    error = result.as_ref().err().map(ToString::to_string),
                    suppressed,
                    "apply request took too long"
                );
            }
        }

        let Some(logged) = self.logged.take() else { return };
        if let Ok(response) = result {
            admin::log_applied(self.me, &logged.command, response);
            if let Command::Compact(request) = logged.command.inner() {
                log.on_compaction(request.revision);
            }
        }

        if let Some((audit, proposer)) = self.audit.as_ref().zip(logged.proposer.as_ref()) {
            logged.audit(audit, proposer, result);
        }
    }
}

impl LoggedCommand {
    fn audit(&self, audit: &AuditLog, proposer: &Proposer, result: &KeyspaceResult) {
        let command = self.command.inner();
        let origin = if let Proposer::Client(origin) = proposer { Some(&**origin) } else { None };
        let error =
            result.as_ref().err().map(|error| Status::from(ClientError::from(error.clone())));
        let mut outcome = Outcome::of(error.as_ref());

        let mut changes = match (proposer, command, result) {
            (Proposer::LeaseTimer, Command::LeaseRevoke { id }, _) => {
                vec![Change::new("lease_expire").lease(*id)]
            }
            (_, _, Ok(response)) => changes::executed(command, response),
            (_, _, Err(_)) => changes::requested(command),
        };
        if changes.is_empty() {
            changes = changes::requested(command);
            outcome = Outcome::Skipped;
        }
        if changes.is_empty() {
            return;
        }

        if let Some(origin) = origin {
            origin.is_recorded.store(true, Ordering::Relaxed);
        }

        let event = AuditEvent {
            origin,
            // The member's own commands run as root, but root did not request them.
            user: origin.and(self.command.caller()).map(|caller| &caller.user),
            outcome,
            error: error.as_ref().map(Status::message),
            index: Some(self.index),
            revision: result.as_ref().ok().and_then(changes::revision),
        };
        audit.record(&event, changes);

        if let (Command::LeaseRevoke { id }, Ok(_)) = (command, result) {
            let cause = if matches!(proposer, Proposer::LeaseTimer) {
                "lease_expire"
            } else {
                "lease_revoke"
            };
            let delete = |key| {
                Change::new("delete")
                    .text("key", key)
                    .field("deleted", 1)
                    .lease(*id)
                    .field("cause", cause)
            };
            audit.record(&event, self.lease_keys.iter().map(delete));
        }
    }
}
