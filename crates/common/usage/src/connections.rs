//! The open client connections of a member: the exchange behind `quorate connections` and
//! `quorate zk connections`.
//!
//! A member lists its connections in pages, so that no request takes long. The command ranks them.

mod command;

pub use command::{
    Action, CloseArgs, ConnectionsArgs, ConnectionsError, ConnectionsReport, SessionId,
};

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// The HTTP path for requests.
pub const ROUTE: &str = "/quorate/connections";
/// A ZooKeeper session reads this path, followed by the request. An action writes it instead.
pub const VIRTUAL_NODE: &str = "/zookeeper/quorate/connections?";
/// Maximum number of connections in a page.
pub const PAGE_ROWS_MAX: usize = 2000;

/// Maximum number of characters in a name that a client has chosen.
const NAME_CHARS_MAX: usize = 512;

/// A request to a member, written as a URL query string.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Request {
    /// Gets the [`Page`] that starts at this position.
    List {
        from: u64,
    },
    Act(Action),
}

/// Identifies a connection among those of all members, also across restarts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct ConnectionId {
    /// A random number that the member chooses at startup.
    pub process: u64,
    /// The connection's place in the member's list.
    pub position: u64,
    /// The number of earlier connections at that position.
    pub generation: u32,
}

/// An open connection. The fields of the other product are absent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Connection {
    pub id: ConnectionId,
    pub address: String,
    pub user: Option<String>,
    pub certificate: Option<Certificate>,
    pub watchers: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leases: Option<usize>,
    /// Whether the member could not record all leases of the connection.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_more_leases: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub session: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ephemeral_nodes: Option<usize>,
}

/// The certificate that a client has presented.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Certificate {
    subject: String,
    issuer: String,
    expires: String,
}

/// Consecutive connections of a member.
#[derive(Default, Serialize, Deserialize)]
pub struct Page {
    connections: Vec<Connection>,
    /// The position of the next page, if there is one.
    next: Option<u64>,
}

/// An invalid request, or an invalid argument for one.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RequestError {
    #[error("invalid request: expected from=POSITION, close=ID or end-session=SESSION")]
    Query,
    #[error("invalid connection id: copy it from the ID column of the list of connections")]
    ConnectionId,
    #[error("invalid session: expected a hexadecimal id, such as 0x100000a2c3e0000")]
    Session,
}

impl Page {
    /// Takes as many connections as fit in `bytes_max`, but at least one. They must be ordered by
    /// position.
    pub fn json(connections: impl Iterator<Item = Connection>, bytes_max: usize) -> String {
        let mut page = Page::default();
        let mut bytes = 0;
        for connection in connections {
            bytes += serde_json::to_vec(&connection).expect("a connection is valid JSON").len() + 1;
            if page.connections.len() == PAGE_ROWS_MAX
                || bytes > bytes_max && !page.connections.is_empty()
            {
                page.next = Some(connection.id.position);
                break;
            }
            page.connections.push(connection);
        }
        serde_json::to_string(&page).expect("a page is valid JSON") + "\n"
    }
}

impl Certificate {
    pub fn new(subject: &str, issuer: &str, expires: String) -> Certificate {
        Certificate { subject: printable_name(subject), issuer: printable_name(issuer), expires }
    }
}

/// Shortens a name that a client has chosen, and escapes its control characters.
pub fn printable_name(name: &str) -> String {
    let ellipsis = if name.chars().nth(NAME_CHARS_MAX).is_some() { "..." } else { "" };
    storage::escape_controls(&format!("{name:.NAME_CHARS_MAX$}{ellipsis}"), &[])
}

impl FromStr for Request {
    type Err = RequestError;

    fn from_str(text: &str) -> Result<Request, RequestError> {
        Ok(match text.split_once('=') {
            None if text.is_empty() => Request::List { from: 0 },
            Some(("from", from)) => {
                Request::List { from: from.parse().map_err(|_| RequestError::Query)? }
            }
            Some(("close", id)) => Request::Act(Action::Close(CloseArgs { id: id.parse()? })),
            Some(("end-session", session)) => {
                Request::Act(Action::EndSession { session: session.parse()? })
            }
            _ => return Err(RequestError::Query),
        })
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Request::List { from } => write!(f, "from={from}"),
            Request::Act(Action::Close(CloseArgs { id })) => write!(f, "close={id}"),
            Request::Act(Action::EndSession { session }) => write!(f, "end-session={session}"),
        }
    }
}

impl FromStr for ConnectionId {
    type Err = RequestError;

    fn from_str(text: &str) -> Result<ConnectionId, RequestError> {
        let parse = || {
            let (process, rest) = text.split_once('-')?;
            let (position, generation) = rest.split_once('.').unwrap_or((rest, "0"));
            Some(ConnectionId {
                process: u64::from_str_radix(process, 16).ok()?,
                position: position.parse().ok()?,
                generation: generation.parse().ok()?,
            })
        };
        parse().ok_or(RequestError::ConnectionId)
    }
}

impl fmt::Display for ConnectionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-{}", self.process, self.position)?;
        if self.generation > 0 {
            write!(f, ".{}", self.generation)?;
        }
        Ok(())
    }
}

impl From<ConnectionId> for String {
    fn from(id: ConnectionId) -> String {
        id.to_string()
    }
}

impl TryFrom<String> for ConnectionId {
    type Error = RequestError;

    fn try_from(text: String) -> Result<ConnectionId, RequestError> {
        text.parse()
    }
}
