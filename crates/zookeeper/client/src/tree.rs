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

/// How long to look for a server after one was lost: an election takes some seconds.
const PATIENCE: Duration = Duration::from_secs(60);
/// A server that says nothing for so long counts as lost. It may have a thousand requests to answer.
const SESSION: Duration = Duration::from_secs(30);
/// A request that costs so many connections in a row is what ends them.
const LOSSES_MAX: usize = 3;

/// Why a request failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum TreeRequestError {
    /// By the server.
    Code(i32),
    /// Each server closes the connection when it gets this request, or cannot be understood.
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
    /// The newest transaction that was seen here. Servers that lag behind it are not asked.
    seen: i64,
    /// How often a connection was made.
    connections: usize,
}

impl TreeClient {
    /// `reach` says how to ask; its servers do not count.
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

    /// The whole path of a node; `below` is empty, or its path below the top of this tree.
    pub(super) fn at(&self, below: &str) -> String {
        let path = format!("{}{below}", self.place.chroot);
        if path.is_empty() { "/".to_owned() } else { path }
    }

    /// How often a connection was made. With each, watches have to be set again.
    pub(super) fn connections(&self) -> usize {
        self.connections
    }

    /// A connection to a server that serves.
    pub(super) async fn connection(&mut self) -> Result<&mut Connection, String> {
        if self.connection.is_none() {
            let connected = connect_after(&self.reach, SESSION, &Session::default(), self.seen).await;
            self.connection = Some(connected.map_err(|trouble| match trouble {
                ClientError::Refused(code) => format!("{}: {}", self.place, show::error(code)),
                ClientError::Connection(why) => format!("{}: {why}", self.place),
            })?);
            self.connections += 1;
        }
        Ok(self.connection.as_mut().expect("made above"))
    }

    /// Leaves the connection, whose answers nobody waits for any more.
    pub(super) fn forget(&mut self) {
        self.connection = None;
    }

    pub(super) async fn close(self) {
        if let Some(connection) = self.connection {
            connection.close().await;
        }
    }

    /// Asks for all at once, and again if a server goes away: so a write may be done twice. An error means that no server serves.
    pub(super) async fn ask(&mut self, calls: &mut [RequestWithHeader]) -> Result<Vec<ServerReply>, String> {
        if calls.is_empty() {
            return Ok(Vec::new());
        }
        if let Ok(said) = self.attempt(calls, LOSSES_MAX - 1).await? {
            return Ok(said);
        }
        // One of them may be more than a server takes (`jute.maxbuffer`).
        let mut said = Vec::with_capacity(calls.len());
        for call in calls {
            match self.attempt(slice::from_mut(call), LOSSES_MAX).await? {
                Ok(one) => said.extend(one),
                Err(why) => said.push(Err(TreeRequestError::Lost(why))),
            }
        }
        Ok(said)
    }

    /// The inner error says why connections were lost, all of `times`.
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

    /// Waits until the server has all that its leader has.
    pub(super) async fn sync(&mut self) -> Result<(), String> {
        let path = Some(self.at(""));
        self.ask(&mut [RequestWithHeader::read(0, QueryOp::Sync { path }, false)]).await.map(|_| ())
    }

    /// Watches all nodes until the connection is lost. False: the server is older than 3.6 and cannot.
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

    /// Waits for something to happen, and says where. `None`: the connection was lost. Cancelled it loses nothing.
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
