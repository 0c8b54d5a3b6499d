//! Access to a subtree of an ensemble, through any server that is available.

use super::connect_string::ConnectString;
use super::connection::{ClientError, Connection, Session, WatchNotification};
use super::options::ConnectionArgs;
use super::{connect_after, show};
use std::collections::BTreeSet;
use std::slice;
use std::time::Duration;
use znodes::{AddMode, ErrorCode, QueryOp};
use zookeeper_wire::client::{ReplyBody, RequestBody, RequestWithHeader};
use zookeeper_wire::opcode;

/// Timeout for reconnecting. It must cover an election, which takes several seconds.
const PATIENCE: Duration = Duration::from_secs(60);
/// A server that is silent for this long is considered lost. It may have a thousand requests queued.
const SESSION: Duration = Duration::from_secs(30);
/// Number of consecutive connection losses after which the request is assumed to cause them.
const LOSSES_MAX: usize = 3;

/// A request failure.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum TreeRequestError {
    /// The server returned this error code.
    Code(i32),
    /// On every attempt, the server closed the connection or sent an invalid reply.
    Lost(String),
}

impl TreeRequestError {
    pub(super) fn is(&self, code: ErrorCode) -> bool {
        *self == TreeRequestError::Code(code.number())
    }

    pub(super) fn sentence(&self) -> String {
        match self {
            TreeRequestError::Code(code) => show::error(*code),
            TreeRequestError::Lost(why) => why.clone(),
        }
    }
}

pub(super) type ServerReply = Result<ReplyBody, TreeRequestError>;

pub(super) struct TreeClient {
    place: ConnectString,
    reach: ConnectionArgs,
    connection: Option<Connection>,
    /// The highest zxid seen. Servers that lag behind it are skipped.
    seen: i64,
    connections: usize,
}

impl TreeClient {
    /// Connects to the servers in `connect_string`. Those in `connection_args` are ignored.
    pub(super) async fn open(place: &ConnectString, reach: &ConnectionArgs) -> Result<TreeClient, String> {
        let reach = ConnectionArgs { servers: place.servers.clone(), ..reach.clone() };
        let mut tree = TreeClient { place: place.clone(), reach, connection: None, seen: 0, connections: 0 };
        tree.connection().await?;
        tree.reach.timeout = tree.reach.timeout.max(PATIENCE);
        Ok(tree)
    }

    pub(super) fn chroot(&self) -> &str {
        &self.place.chroot
    }

    /// Prepends the chroot. `relative_path` is empty for the root of the tree.
    pub(super) fn at(&self, below: &str) -> String {
        let path = format!("{}{below}", self.place.chroot);
        if path.is_empty() { "/".to_owned() } else { path }
    }

    /// Returns the number of connections made so far. Watches must be set again on each.
    pub(super) fn connections(&self) -> usize {
        self.connections
    }

    /// Returns the connection, connecting to an available server if needed.
    pub(super) async fn connection(&mut self) -> Result<&mut Connection, String> {
        if self.connection.is_none() {
            let connected = connect_after(&self.reach, SESSION, &Session::default(), self.seen).await;
            self.connection = Some(connected.map_err(|trouble| match trouble {
                ClientError::Refused(code) => format!("{}: {}", self.place, show::error(code)),
                ClientError::Connection(why) => format!("{}: {why}", self.place),
            })?);
            self.connections += 1;
        }
        Ok(self.connection.as_mut().expect("connected above"))
    }

    /// Drops the connection, abandoning any pending replies.
    pub(super) fn forget(&mut self) {
        self.connection = None;
    }

    pub(super) async fn close(self) {
        if let Some(connection) = self.connection {
            connection.close().await;
        }
    }

    /// Pipelines the requests and retries after a connection loss, so a write may be applied twice. Fails only if no server is
    /// available.
    pub(super) async fn ask(&mut self, calls: &mut [RequestWithHeader]) -> Result<Vec<ServerReply>, String> {
        if calls.is_empty() {
            return Ok(Vec::new());
        }
        if let Ok(said) = self.attempt(calls, LOSSES_MAX - 1).await? {
            return Ok(said);
        }
        // Retry individually, because one request may exceed the server's `jute.maxbuffer`.
        let mut said = Vec::with_capacity(calls.len());
        for call in calls {
            match self.attempt(slice::from_mut(call), LOSSES_MAX).await? {
                Ok(one) => said.extend(one),
                Err(why) => said.push(Err(TreeRequestError::Lost(why))),
            }
        }
        Ok(said)
    }

    /// If all `attempts` lose their connection, the inner error holds the last reason.
    async fn attempt(
        &mut self,
        calls: &mut [RequestWithHeader],
        times: usize,
    ) -> Result<Result<Vec<ServerReply>, String>, String> {
        let mut last = String::new();
        for _ in 0..times {
            let connection = self.connection().await?;
            match connection.many(calls).await {
                Ok(replies) if !replies.iter().any(has_ended) => {
                    let seen = connection.seen();
                    self.seen = self.seen.max(seen);
                    return Ok(Ok(replies.into_iter().map(|reply| reply.map_err(TreeRequestError::Code)).collect()));
                }
                Ok(_) => "the session ended".clone_into(&mut last),
                Err(ClientError::Connection(why)) => last = why,
                Err(ClientError::Refused(code)) => last = show::error(code),
            }
            self.forget();
        }
        Ok(Err(last))
    }

    /// Waits until the server has caught up with its leader.
    pub(super) async fn sync(&mut self) -> Result<(), String> {
        let path = Some(self.at(""));
        self.ask(&mut [RequestWithHeader::read(0, QueryOp::Sync { path }, false)]).await.map(|_| ())
    }

    /// Watches the whole tree for the lifetime of the connection. Returns false if the server is older than 3.6 and lacks
    /// recursive watches.
    pub(super) async fn watch(&mut self) -> Result<bool, String> {
        let request = RequestBody::AddWatch { path: self.at(""), mode: AddMode::PersistentRecursive };
        let said = self.ask(&mut [RequestWithHeader { xid: 0, op: opcode::ADD_WATCH, request }]).await?;
        match said.first() {
            Some(Err(refusal)) if refusal.is(ErrorCode::Unimplemented) => Ok(false),
            Some(Err(refusal)) => Err(format!("{}: {}", self.place, refusal.sentence())),
            _ => Ok(true),
        }
    }

    /// Adds the nodes that watches have reported, by their paths relative to the chroot.
    pub(super) fn take_events(&mut self, into: &mut BTreeSet<String>) {
        let Some(connection) = &mut self.connection else { return };
        let chroot = &self.place.chroot;
        let below = |event: WatchNotification| Some(event.path.strip_prefix(chroot.as_str())?.trim_end_matches('/').to_owned());
        into.extend(connection.events_at_hand().filter_map(below));
    }

    /// Waits for a watch event and returns its relative path, or `None` if the connection is lost. The wait is cancel safe.
    pub(super) async fn event(&mut self) -> Option<String> {
        let event = match &mut self.connection {
            Some(connection) => connection.event().await,
            None => return None,
        };
        match event {
            Ok(event) => Some(event.path.strip_prefix(&self.place.chroot).unwrap_or_default().trim_end_matches('/').to_owned()),
            Err(_) => {
                self.forget();
                None
            }
        }
    }
}

fn has_ended(reply: &Result<ReplyBody, i32>) -> bool {
    let ends = [ErrorCode::SessionExpired, ErrorCode::SessionMoved, ErrorCode::ConnectionLoss].map(ErrorCode::number);
    reply.as_ref().is_err_and(|code| ends.contains(code))
}
