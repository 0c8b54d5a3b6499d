//! The `snapshot` and `restore` commands, which download and replace all data (Java:
//! `Commands.SnapshotCommand`, `RestoreCommand`). The caller must pass the client port's login, and
//! needs the same permissions as on that port.

use super::body::{ResponseBody, text_response};
use super::caller::Caller;
use super::commands::{command_name, render_error, render_reply};
use super::json::fields;
use super::outcome::{Rejection, internal_error, unavailable, wait_until};
use super::restore;
use crate::clients::Clients;
use crate::config::Config;
use crate::engine::Event;
use crate::four_letter_words::NOT_SERVING;
use crate::messages::AdminRequest;
use crate::replica_state::ReplicaThreadState;
use bytes::Bytes;
use consensus::Position;
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use hyper::header::{CONTENT_TYPE, EXPECT, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use runtime::task::spawn_local;
use std::cell::Cell;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use tokio::time::timeout;
use tracing::warn;
use znodes::{Id, Query, QueryOp, Tree};
use zookeeper_member::Outcome;

/// Maximum time spent draining the body of a rejected upload.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum BackupCommand {
    Snapshot,
    Restore,
}

/// The caller may not run the command.
#[derive(Debug, thiserror::Error)]
#[error(
    "authenticate as a superuser, or as a user with all permissions on / and access to every node. \
     With admin.{}.enabled=true in zoo.cfg, all permissions on a restricted / are enough",
    .0.name()
)]
pub(super) struct MissingPermissions(BackupCommand);

/// Each command with its names and HTTP method.
const COMMANDS: [(BackupCommand, [&str; 2], Method); 2] = [
    (BackupCommand::Snapshot, ["snapshot", "snap"], Method::GET),
    (BackupCommand::Restore, ["restore", "rest"], Method::POST),
];

/// When each command was last started.
#[derive(Default)]
pub(super) struct LastRuns {
    snapshot: Cell<Option<Instant>>,
    restore: Cell<Option<Instant>>,
}

/// The primary names, as listed by `/commands`.
pub(super) fn names() -> impl Iterator<Item = &'static str> {
    COMMANDS.iter().map(|(_, names, _)| names[0])
}

impl BackupCommand {
    /// Returns the command that `request` invokes, if any.
    pub(super) fn from_request<B>(
        clients: &Clients,
        request: &Request<B>,
    ) -> Option<BackupCommand> {
        let name = command_name(clients, request.uri().path())?;
        let entry = COMMANDS
            .iter()
            .find(|(_, names, method)| names.contains(&name) && method == request.method());
        entry.map(|(command, ..)| *command)
    }

    pub(super) fn name(self) -> &'static str {
        COMMANDS.iter().find(|(command, ..)| *command == self).map_or("", |(_, names, _)| names[0])
    }

    /// Runs the command for `caller`. It runs to completion even if the caller disconnects.
    pub(super) async fn run(
        self,
        clients: &Rc<Clients>,
        request: Request<Incoming>,
        caller: Caller,
        last_runs: &Rc<LastRuns>,
    ) -> Response<ResponseBody> {
        let from = caller.address;
        let (sender, receiver) = oneshot::channel();
        let requested_name =
            command_name(clients, request.uri().path()).unwrap_or_default().to_owned();
        let task_clients = clients.clone();
        let last_runs = last_runs.clone();

        spawn_local(clients.core().panic_watch.task(async move {
            let (head, mut body) = request.into_parts();
            // A restore through another server may have just finished, so wait up to a tick for
            // this one to serve again.
            wait_until(task_clients.core().config().tick, || self == BackupCommand::Snapshot || task_clients.core().serving())
                .await;

            let ids = caller.identify(&task_clients, &head.headers);
            let users = task_clients.connections().authenticated_users(ids.as_deref().unwrap_or_default());
            let actor = caller.actor(&users);

            let result = match self.admit(&task_clients, &caller, ids, &last_runs) {
                Err((status, reason)) => {
                    task_clients.rejected_actions.record(actor, self.name(), &reason);
                    Err((status, reason))
                }
                Ok(ids) => {
                    actor.log(self.name(), "started");
                    let result = match self {
                        BackupCommand::Snapshot => snapshot(&task_clients, &ids, head.uri.query().unwrap_or("")).await,
                        BackupCommand::Restore => restore(&task_clients, &ids, &mut body, &last_runs).await,
                    };
                    actor.log(self.name(), result.as_ref().map_or_else(|(_, reason)| reason.as_str(), |_| "ok"));
                    result.inspect_err(|(status, reason)| {
                        warn!(%from, status = status.as_u16(), "admin command {} failed: {reason}", self.name());
                    })
                }
            };

            if result.is_err() && !head.headers.contains_key(EXPECT) {
                // Many clients send the whole body before they read the response.
                let _ = timeout(DRAIN_TIMEOUT, async { while let Some(Ok(_)) = body.frame().await {} }).await;
            }
            let _ = sender.send(result);
        }));

        receiver
            .await
            .unwrap_or_else(|_| Err(internal_error("server is shutting down")))
            .unwrap_or_else(|(status, reason)| {
                // Until the caller is authorized, Java echoes the command name as it was sent.
                let is_authorized =
                    ![StatusCode::OK, StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN]
                        .contains(&status);
                text_response(
                    clients,
                    status,
                    "application/json",
                    render_error(if is_authorized { self.name() } else { &requested_name }, reason),
                )
            })
    }

    /// Checks the preconditions in the same order as Java (`Commands.runCommand`). Returns all
    /// identities of the caller.
    fn admit(
        self,
        clients: &Clients,
        caller: &Caller,
        ids: Option<Vec<Id>>,
        last_runs: &LastRuns,
    ) -> Result<Vec<Id>, Rejection> {
        let reject = |status, reason: &str| Err((status, reason.to_owned()));
        if !clients.core().serving() {
            return reject(StatusCode::OK, NOT_SERVING);
        }
        let Some(ids) = ids else {
            return reject(StatusCode::UNAUTHORIZED, "Auth info is missing for the command");
        };
        if ids.is_empty() {
            return reject(StatusCode::UNAUTHORIZED, "Not authenticated");
        }

        let ids = caller
            .login(clients, ids)
            .map_err(|missing| (StatusCode::FORBIDDEN, format!("Not authorized: {missing}")))?;
        self.authorize(clients.core(), &ids)?;
        self.check_enabled(clients.core().config())?;
        self.check_rate_limit(clients, last_runs)?;
        Ok(ids)
    }

    fn authorize(self, core: &ReplicaThreadState, ids: &[Id]) -> Result<(), Rejection> {
        let authorized = self.check_acls(core.config(), &core.tree(), ids);
        authorized.map_err(|advice| (StatusCode::FORBIDDEN, format!("Not authorized: {advice}")))
    }

    /// The rule of both ports: the command does only what the caller could do node by node. The
    /// error names the alternatives.
    pub(super) fn check_acls(
        self,
        config: &Config,
        tree: &Tree,
        ids: &[Id],
    ) -> Result<(), MissingPermissions> {
        let is_authorized = match self {
            BackupCommand::Snapshot => {
                config.root_grants.snapshot && tree.owns_root(ids) || tree.may_read_all(ids)
            }
            BackupCommand::Restore => {
                config.root_grants.restore && tree.owns_root(ids) || tree.may_replace_all(ids)
            }
        };
        if is_authorized {
            return Ok(());
        }
        Err(MissingPermissions(self))
    }

    pub(super) fn check_enabled(self, config: &Config) -> Result<(), Rejection> {
        if !(if self == BackupCommand::Snapshot {
            config.admin_snapshot
        } else {
            config.admin_restore
        }) {
            return Err(unavailable(format!(
                "command is disabled: admin.{}.enabled=false in zoo.cfg",
                self.name()
            )));
        }
        Ok(())
    }

    /// Allows each command once per interval (Java: `RateLimiter.allow`), and one restore at a
    /// time.
    fn check_rate_limit(self, clients: &Clients, last: &LastRuns) -> Result<(), Rejection> {
        let core = clients.core();
        let is_restore = self == BackupCommand::Restore;
        let last = if is_restore { &last.restore } else { &last.snapshot };
        let interval = core.config().admin_interval;
        let remaining =
            last.get().map_or(Duration::ZERO, |last| interval.saturating_sub(last.elapsed()));
        let reason = if is_restore && core.shared.is_restoring.load(Ordering::Relaxed) {
            "another restore is in progress".to_owned()
        } else if !remaining.is_zero() {
            let name = self.name();
            let seconds = remaining.as_secs() + 1;
            let interval = interval.as_millis();
            format!(
                "{name} is limited to once per {interval} ms (admin.rateLimiterIntervalInMS): \
                 retry in {seconds} s"
            )
        } else {
            last.set(Some(Instant::now()));
            return Ok(());
        };
        let metrics = &mut *core.metrics();
        *(if is_restore {
            &mut metrics.restore_rate_limited_count
        } else {
            &mut metrics.snapshot_rate_limited_count
        }) += 1;
        Err((StatusCode::TOO_MANY_REQUESTS, reason))
    }
}

/// Takes a snapshot and streams the file, unless the query disables `streaming`.
async fn snapshot(
    clients: &Rc<Clients>,
    ids: &[Id],
    query: &str,
) -> Result<Response<ResponseBody>, Rejection> {
    sync(clients.core())
        .await
        .inspect_err(|_| clients.core().metrics().snapshot_error_count += 1)?;

    let (sender, receiver) = oneshot::channel();
    clients.core().admin_request(AdminRequest::Snapshot(sender));
    let opened = receiver
        .await
        .map_err(|_| internal_error(NOT_SERVING))
        .and_then(|taken| Ok((taken.position(), taken.open().map_err(internal_error)?)));
    let (position, file) =
        opened.inspect_err(|_| clients.core().metrics().snapshot_error_count += 1)?;
    // The snapshot may have nodes and ACLs that are newer than the first check.
    BackupCommand::Snapshot.authorize(clients.core(), ids)?;

    let headers = [
        ("last_zxid", format!("0x{:x}", position.zxid())),
        ("snapshot_size", file.length().to_string()),
    ];
    let streaming = query.split('&').find_map(|pair| pair.strip_prefix("streaming="));
    let mut response = if streaming.is_none_or(|value| value.eq_ignore_ascii_case("true")) {
        let mut response = Response::new(ResponseBody::file(file));
        response
            .headers_mut()
            .insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
        response
    } else {
        text_response(
            clients,
            StatusCode::OK,
            "application/json",
            render_reply("snapshot", Vec::new()),
        )
    };
    for (name, value) in headers {
        response.headers_mut().insert(name, HeaderValue::from_str(&value).map_err(internal_error)?);
    }
    Ok(response)
}

/// Waits until this server has every acknowledged write. A partitioned server keeps serving its old
/// tree for a while.
async fn sync(core: &ReplicaThreadState) -> Result<(), Rejection> {
    let query = Query { session: 0, ids: Vec::new(), op: QueryOp::Sync { path: None } };
    match core.own_request(|token| Event::Queries(vec![(token, query)])).await {
        Ok(Outcome::Read(..)) => Ok(()),
        _ => Err(unavailable(
            "this server cannot reach a leader, so its data may be outdated: retry, or use another \
             server",
        )),
    }
}

async fn restore(
    clients: &Rc<Clients>,
    ids: &[Id],
    body: &mut Incoming,
    last_runs: &LastRuns,
) -> Result<Response<ResponseBody>, Rejection> {
    let restoring = claim_restore(clients.core())
        .ok_or_else(|| unavailable("another restore is in progress"))?;
    // A failed restore does not count for the rate limit: the operator may fix the problem and
    // retry at once.
    let position = run_restore(clients.core(), restoring, ids, body)
        .await
        .inspect_err(|_| last_runs.restore.set(None))?;
    let reply = fields([("last_zxid", position.zxid().into())]);
    Ok(text_response(clients, StatusCode::OK, "application/json", render_reply("restore", reply)))
}

/// The right to run the only restore.
pub(super) struct RestoreClaim(());

pub(super) fn claim_restore(core: &ReplicaThreadState) -> Option<RestoreClaim> {
    (!core.shared.is_restoring.swap(true, Ordering::Relaxed)).then_some(RestoreClaim(()))
}

pub(super) async fn run_restore(
    core: &ReplicaThreadState,
    _: RestoreClaim,
    ids: &[Id],
    body: &mut (impl Body<Data = Bytes> + Unpin),
) -> Result<Position, Rejection> {
    let started = Instant::now();
    let is_authorized = || BackupCommand::Restore.authorize(core, ids).is_ok();
    let restored = restore::restore(core, body, is_authorized).await;
    core.shared.is_restoring.store(false, Ordering::Relaxed);
    let position = restored.inspect_err(|_| core.metrics().restore_error_count += 1)?;
    core.metrics()
        .restore_time
        .add(u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX));
    Ok(position)
}
