//! Access to a subtree of an ensemble, through any server that is available.

use super::connect_string::ConnectString;
use super::connection::{ClientError, Connection, Session, WatchNotification};
use super::options::ConnectionArgs;
use super::{connect_after, show};
use anyhow::{Result, anyhow};
use std::collections::BTreeSet;
use std::slice;
use std::time::Duration;
use znodes::{AddMode, ErrorCode, QueryOp};
use zookeeper_wire::client::{ReplyBody, RequestBody, RequestWithHeader};
use zookeeper_wire::opcode;

/// Timeout for reconnecting. It must cover an election, which takes several seconds.
pub(crate) const RECONNECT_TIMEOUT: Duration = Duration::from_secs(60);
/// Also the default request timeout of a copy, which may have a thousand large requests queued.
const SESSION_TIMEOUT: Duration = Duration::from_secs(30);
/// Number of consecutive connection losses after which the request is assumed to cause them.
pub(crate) const CONNECTION_LOSSES_MAX: usize = 3;

/// A request failure.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TreeRequestError {
    /// The server returned this error code.
    Code(i32),
    /// On every attempt, the server closed the connection or sent an invalid reply.
    ConnectionLost(String),
}

impl TreeRequestError {
    pub fn is(&self, code: ErrorCode) -> bool {
        *self == TreeRequestError::Code(code.number())
    }

    pub fn message(&self) -> String {
        match self {
            TreeRequestError::Code(code) => show::error(*code),
            TreeRequestError::ConnectionLost(reason) => reason.clone(),
        }
    }
}

pub type ServerReply = Result<ReplyBody, TreeRequestError>;

/// A client that can replace a lost connection.
pub(crate) trait Reconnect {
    /// Returns the connection. If there is none, waits for an available server.
    async fn current_or_new(&mut self) -> Result<&mut Connection>;
    /// Drops the connection.
    fn abandon(&mut self);
}

/// Pipelines the requests once. The outer error means that no server is available, and the inner
/// one that the connection was lost.
pub(crate) async fn try_pipeline(
    client: &mut impl Reconnect,
    calls: &mut [RequestWithHeader],
) -> Result<Result<Vec<Result<ReplyBody, i32>>, String>> {
    let reason = match client.current_or_new().await?.pipeline(calls).await {
        Ok(replies) if !replies.iter().any(is_session_lost) => return Ok(Ok(replies)),
        Ok(_) => "the session ended".to_owned(),
        Err(ClientError::Connection(reason)) => reason,
        Err(ClientError::Rejected(code)) => show::error(code),
    };
    client.abandon();
    Ok(Err(reason))
}

pub(super) struct TreeClient {
    connect_string: ConnectString,
    connection_args: ConnectionArgs,
    connection: Option<Connection>,
    /// The highest zxid seen. Servers that lag behind it are skipped.
    last_zxid: i64,
    connection_count: usize,
}

impl TreeClient {
    /// Connects to the servers in `connect_string`. Those in `connection_args` are ignored.
    pub(super) async fn open(
        connect_string: &ConnectString,
        connection_args: &ConnectionArgs,
    ) -> Result<TreeClient> {
        let connection_args =
            ConnectionArgs { servers: connect_string.servers.clone(), ..connection_args.clone() };
        let mut tree = TreeClient {
            connect_string: connect_string.clone(),
            connection_args,
            connection: None,
            last_zxid: 0,
            connection_count: 0,
        };
        let timeout = tree.connection_args.timeout.unwrap_or(SESSION_TIMEOUT);
        tree.connection().await?.set_request_timeout(timeout);
        tree.connection_args.timeout = Some(timeout);
        tree.connection_args.reconnect_timeout = Some(timeout.max(RECONNECT_TIMEOUT));
        Ok(tree)
    }

    /// Continues on a connection that was opened with `connection_args`.
    pub(super) fn adopt(connection: Connection, connection_args: &ConnectionArgs) -> TreeClient {
        let servers = super::servers(connection_args);
        TreeClient {
            connect_string: ConnectString { servers: servers.clone(), chroot: String::new() },
            connection_args: ConnectionArgs {
                servers,
                reconnect_timeout: connection_args.timeout.or(Some(RECONNECT_TIMEOUT)),
                ..connection_args.clone()
            },
            connection: Some(connection),
            last_zxid: 0,
            connection_count: 1,
        }
    }

    pub(super) fn chroot(&self) -> &str {
        &self.connect_string.chroot
    }

    /// Prepends the chroot. `relative_path` is empty for the root of the tree.
    pub(super) fn absolute_path(&self, relative_path: &str) -> String {
        let path = format!("{}{relative_path}", self.connect_string.chroot);
        if path.is_empty() { "/".to_owned() } else { path }
    }

    /// Returns the number of connections made so far. Watches must be set again on each.
    pub(super) fn connection_count(&self) -> usize {
        self.connection_count
    }

    /// Returns the connection, connecting to an available server if needed.
    pub(super) async fn connection(&mut self) -> Result<&mut Connection> {
        if self.connection.is_none() {
            let connected = connect_after(
                &self.connection_args,
                SESSION_TIMEOUT,
                &Session::default(),
                self.last_zxid,
            )
            .await;
            self.connection = Some(
                connected
                    .map_err(|error| anyhow!("{}: {}", self.connect_string, error.message()))?,
            );
            self.connection_count += 1;
        }
        Ok(self.connection.as_mut().expect("connected above"))
    }

    /// Drops the connection, abandoning any pending replies.
    pub(super) fn disconnect(&mut self) {
        if let Some(connection) = self.connection.take() {
            self.last_zxid = self.last_zxid.max(connection.last_zxid());
        }
    }

    pub(super) async fn close(self) {
        if let Some(connection) = self.connection {
            connection.close().await;
        }
    }

    /// Pipelines the requests and retries after a connection loss, so a write may be applied twice.
    /// Fails only if no server is available.
    pub(super) async fn send_batch(
        &mut self,
        calls: &mut [RequestWithHeader],
    ) -> Result<Vec<ServerReply>> {
        if calls.is_empty() {
            return Ok(Vec::new());
        }
        if let Ok(replies) = self.attempt(calls, CONNECTION_LOSSES_MAX - 1).await? {
            return Ok(replies);
        }
        // Retry individually, because one request may exceed the server's `jute.maxbuffer`.
        let mut replies = Vec::with_capacity(calls.len());
        for call in calls {
            match self.attempt(slice::from_mut(call), CONNECTION_LOSSES_MAX).await? {
                Ok(reply) => replies.extend(reply),
                Err(error) => replies.push(Err(error)),
            }
        }
        Ok(replies)
    }

    /// If all `attempts` lose their connection, the inner error holds the last reason.
    async fn attempt(
        &mut self,
        calls: &mut [RequestWithHeader],
        attempts: usize,
    ) -> Result<Result<Vec<ServerReply>, TreeRequestError>> {
        let mut last_error = String::new();
        for _ in 0..attempts {
            match try_pipeline(self, calls).await? {
                Ok(replies) => {
                    return Ok(Ok(replies
                        .into_iter()
                        .map(|reply| reply.map_err(TreeRequestError::Code))
                        .collect()));
                }
                Err(reason) => last_error = reason,
            }
        }
        Ok(Err(TreeRequestError::ConnectionLost(last_error)))
    }

    /// Waits until the server has caught up with its leader.
    pub(super) async fn sync(&mut self) -> Result<()> {
        let path = Some(self.absolute_path(""));
        self.send_batch(&mut [RequestWithHeader::read(0, QueryOp::Sync { path }, false)])
            .await
            .map(|_| ())
    }

    /// Watches the whole tree for the lifetime of the connection. Returns false if the server is
    /// older than 3.6 and lacks recursive watches.
    pub(super) async fn watch(&mut self) -> Result<bool> {
        let request = RequestBody::AddWatch {
            path: self.absolute_path(""),
            mode: AddMode::PersistentRecursive,
        };
        let replies = self
            .send_batch(&mut [RequestWithHeader { xid: 0, op: opcode::ADD_WATCH, request }])
            .await?;
        match replies.first() {
            Some(Err(error)) if error.is(ErrorCode::Unimplemented) => Ok(false),
            Some(Err(error)) => Err(anyhow!("{}: {}", self.connect_string, error.message())),
            _ => Ok(true),
        }
    }

    /// Adds the nodes that watches have reported, by their paths relative to the chroot.
    pub(super) fn take_events(&mut self, into: &mut BTreeSet<String>) {
        let Some(connection) = &mut self.connection else { return };
        let chroot = &self.connect_string.chroot;
        let relative_path = |event: WatchNotification| {
            Some(event.path.strip_prefix(chroot.as_str())?.trim_end_matches('/').to_owned())
        };
        into.extend(connection.drain_events().filter_map(relative_path));
    }

    /// Waits for a watch event and returns its relative path, or `None` if the connection is lost.
    /// The wait is cancel safe.
    pub(super) async fn event(&mut self) -> Option<String> {
        let event = match &mut self.connection {
            Some(connection) => connection.event().await,
            None => return None,
        };
        match event {
            Ok(event) => Some(
                event
                    .path
                    .strip_prefix(&self.connect_string.chroot)
                    .unwrap_or_default()
                    .trim_end_matches('/')
                    .to_owned(),
            ),
            Err(_) => {
                self.disconnect();
                None
            }
        }
    }
}

impl Reconnect for TreeClient {
    async fn current_or_new(&mut self) -> Result<&mut Connection> {
        self.connection().await
    }

    fn abandon(&mut self) {
        self.disconnect();
    }
}

fn is_session_lost(reply: &Result<ReplyBody, i32>) -> bool {
    let codes = [ErrorCode::SessionExpired, ErrorCode::SessionMoved, ErrorCode::ConnectionLoss]
        .map(ErrorCode::number);
    reply.as_ref().is_err_and(|code| codes.contains(code))
}
