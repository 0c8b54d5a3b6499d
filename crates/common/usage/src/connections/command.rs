//! The options, the steps and the output of `quorate connections` and `quorate zk connections`.

use super::{Connection, ConnectionId, Page, Request, RequestError};
use clap::{Args, Subcommand};
use cli::table::Table;
use serde::Serialize;
use serde_json::json;
use std::cmp::Reverse;
use std::fmt::{self, Display};
use std::num::NonZeroUsize;
use std::str::FromStr;
use std::time::Duration;

/// `A` holds the actions of a product.
#[derive(Args, Clone, Debug)]
pub struct ConnectionsArgs<A: Subcommand> {
    #[command(subcommand)]
    action: Option<A>,
    /// Maximum number of connections to show [default: all]
    #[arg(long, value_name = "ROWS")]
    limit: Option<NonZeroUsize>,
}

#[derive(Subcommand, Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    /// Close a connection. Its client may reconnect, and keeps its session
    Close(CloseArgs),
    /// End a session, connected or not, and DELETE its ephemeral nodes
    EndSession {
        /// The session, as listed or as in a node's ephemeralOwner
        session: SessionId,
    },
}

#[derive(Args, Clone, Copy, PartialEq, Eq, Debug)]
pub struct CloseArgs {
    /// The connection, as listed
    pub id: ConnectionId,
}

/// The id of a ZooKeeper session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SessionId(pub i64);

/// Visits the members, and collects their connections or the result of an action.
pub struct ConnectionsReport {
    action: Option<Action>,
    limit: usize,
    members: Vec<MemberReport>,
    connections: Vec<MemberConnection>,
    /// Set once a member has been given the action, unless it lacks the target.
    outcome: Option<Result<Completed, ConnectionsError>>,
}

#[derive(Serialize)]
struct MemberReport {
    member: String,
    connections: Option<usize>,
    error: Option<String>,
}

#[derive(Serialize)]
struct MemberConnection {
    member: String,
    #[serde(flatten)]
    connection: Connection,
}

enum Completed {
    Closed(Box<MemberConnection>),
    Ended(SessionId),
}

/// Why the command failed. `failures` has a line for each member that could not report.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ConnectionsError {
    #[error("--limit applies only to the list of connections: remove it")]
    LimitWithAction,
    #[error("cannot get the connections{failures}")]
    NoReport { failures: String },
    #[error("{target} does not exist: it may have ended already")]
    NotFound { target: String },
    #[error("cannot find {target}: it has ended, or only these members know it{failures}")]
    MaybeElsewhere { target: String, failures: String },
    #[error("{member}: {reason}")]
    ActionFailed { member: String, reason: String },
}

/// Why a request to a member failed.
#[derive(Debug, thiserror::Error)]
enum ExchangeError<E: Display> {
    #[error("{0:#}")]
    Send(E),
    #[error("no response within {seconds} s")]
    Timeout { seconds: f64 },
    #[error("invalid response: expected a page of connections")]
    InvalidResponse,
}

impl ConnectionsReport {
    pub fn new<A: Subcommand + Copy + Into<Action>>(
        args: &ConnectionsArgs<A>,
    ) -> Result<ConnectionsReport, ConnectionsError> {
        if args.action.is_some() && args.limit.is_some() {
            return Err(ConnectionsError::LimitWithAction);
        }
        Ok(ConnectionsReport {
            action: args.action.map(Into::into),
            limit: args.limit.map_or(usize::MAX, NonZeroUsize::get),
            members: Vec::new(),
            connections: Vec::new(),
            outcome: None,
        })
    }

    /// Whether the remaining members must not be visited.
    pub fn is_finished(&self) -> bool {
        self.outcome.is_some()
    }

    /// Visits a member through `send`, which returns `None` if the target of an action does not
    /// exist there. `timeout` applies to each request.
    pub async fn add<E: Display>(
        &mut self,
        member: String,
        timeout: Duration,
        mut send: impl AsyncFnMut(Request) -> Result<Option<Vec<u8>>, E>,
    ) {
        let mut send = async |request| match tokio::time::timeout(timeout, send(request)).await {
            Ok(response) => response.map_err(ExchangeError::Send),
            Err(_) => Err(ExchangeError::Timeout { seconds: timeout.as_secs_f64() }),
        };
        let result = match self.action {
            None => self.list(&member, &mut send).await.map(Some),
            Some(action) => self.act(&member, action, &mut send).await.map(|()| None),
        };
        match result {
            Ok(connections) => self.members.push(MemberReport { member, connections, error: None }),
            Err(reason) => self.add_failure(member, reason),
        }
    }

    pub fn add_failure(&mut self, member: String, reason: impl Display) {
        let error = Some(format!("{reason:#}"));
        self.members.push(MemberReport { member, connections: None, error });
    }

    /// Prints the result, and warns about missing members. Fails if no member has reported, or if
    /// the action has not succeeded.
    pub fn print(mut self, as_json: bool) -> Result<(), ConnectionsError> {
        let failures = self.failures();
        if let Some(outcome) = self.outcome {
            cli::println!("{}", outcome?.text(as_json));
            return Ok(());
        }

        let reporting = self.members.iter().filter(|member| member.error.is_none()).count();
        let total = self.connections.len();
        self.connections.sort_by_key(|row| Reverse(row.connection.weight()));
        self.connections.truncate(self.limit);
        if as_json && self.action.is_none() {
            let report = Listing { connections: &self.connections, members: &self.members };
            cli::println!("{}", serde_json::to_string(&report).expect("a report is valid JSON"));
        }
        if reporting == 0 {
            return Err(ConnectionsError::NoReport { failures });
        }
        if let Some(action) = self.action {
            let target = action.target();
            return Err(if failures.is_empty() {
                ConnectionsError::NotFound { target }
            } else {
                ConnectionsError::MaybeElsewhere { target, failures }
            });
        }

        if !as_json {
            let members = self.members.len();
            cli::println!("Connections: {total} (on {reporting} of {members} members)");
            cli::print!("{}", table(&self.connections));
        }
        if !failures.is_empty() {
            cli::eprintln!("Warning: the report omits these members{failures}");
        }
        Ok(())
    }

    /// Adds all connections of a member, or none. Returns their number.
    async fn list<E: Display>(
        &mut self,
        member: &str,
        send: &mut impl AsyncFnMut(Request) -> Result<Option<Vec<u8>>, ExchangeError<E>>,
    ) -> Result<usize, ExchangeError<E>> {
        let mut connections = Vec::new();
        let mut next = Some(0);
        while let Some(from) = next {
            let page = page(from, send).await?;
            connections.extend(page.connections);
            next = page.next;
        }

        let count = connections.len();
        let row = |connection| MemberConnection { member: member.to_owned(), connection };
        self.connections.extend(connections.into_iter().map(row));
        Ok(count)
    }

    /// Reads a page first, which shows whether the member supports the action. A Java server would
    /// take the action for an ordinary write.
    async fn act<E: Display>(
        &mut self,
        member: &str,
        action: Action,
        send: &mut impl AsyncFnMut(Request) -> Result<Option<Vec<u8>>, ExchangeError<E>>,
    ) -> Result<(), ExchangeError<E>> {
        let member = member.to_owned();
        let completed = match action {
            Action::Close(CloseArgs { id }) => {
                let first = page(id.position, send).await?.connections.into_iter().next();
                let Some(connection) = first.filter(|first| first.id == id) else { return Ok(()) };
                Completed::Closed(Box::new(MemberConnection { member: member.clone(), connection }))
            }
            Action::EndSession { session } => {
                page(u64::MAX, send).await?;
                Completed::Ended(session)
            }
        };

        let failure = |error| {
            let remark = match error {
                ExchangeError::Timeout { .. } => "; the request may still take effect",
                _ => "",
            };
            let member = super::printable_name(&member);
            ConnectionsError::ActionFailed { member, reason: format!("{error}{remark}") }
        };
        let response = send(Request::Act(action)).await.map_err(failure);
        self.outcome = response.map(|response| response.map(|_| completed)).transpose();
        Ok(())
    }

    fn failures(&self) -> String {
        let line = |member: &MemberReport| {
            let text = format!("{}: {}", member.member, member.error.as_ref()?);
            Some(format!("\n  {}", storage::escape_controls(&text, &[])))
        };
        self.members.iter().filter_map(line).collect()
    }
}

#[derive(Serialize)]
struct Listing<'a> {
    connections: &'a [MemberConnection],
    members: &'a [MemberReport],
}

async fn page<E: Display>(
    from: u64,
    send: &mut impl AsyncFnMut(Request) -> Result<Option<Vec<u8>>, ExchangeError<E>>,
) -> Result<Page, ExchangeError<E>> {
    let body = send(Request::List { from }).await?.unwrap_or_default();
    let page = serde_json::from_slice::<Page>(&body).ok();
    page.filter(|page| page.next.is_none_or(|next| next > from))
        .ok_or(ExchangeError::InvalidResponse)
}

/// Omits the columns for which no connection has a value.
fn table(rows: &[MemberConnection]) -> String {
    type Cell = fn(&Connection) -> Option<String>;
    let columns: [(&str, Cell); 10] = [
        ("id", |row| Some(row.id.to_string())),
        ("address", |row| Some(row.address.clone())),
        ("user", |row| Some(row.user.clone().unwrap_or_else(|| "-".to_owned()))),
        ("watchers", |row| Some(row.watchers.to_string())),
        ("leases", |row| {
            Some(format!("{}{}", row.leases?, if row.has_more_leases { "+" } else { "" }))
        }),
        ("session", |row| row.session.clone()),
        ("ephemeral nodes", |row| Some(row.ephemeral_nodes?.to_string())),
        ("subject", |row| Some(row.certificate.as_ref()?.subject.clone())),
        ("issuer", |row| Some(row.certificate.as_ref()?.issuer.clone())),
        ("expires", |row| Some(row.certificate.as_ref()?.expires.clone())),
    ];
    let columns: Vec<_> = columns
        .into_iter()
        .filter(|(_, cell)| rows.iter().any(|row| cell(&row.connection).is_some()))
        .collect();

    let headings = std::iter::once("member").chain(columns.iter().map(|(heading, _)| *heading));
    let mut table = Table::new(&headings.collect::<Vec<_>>());
    for MemberConnection { member, connection } in rows {
        let cells =
            columns.iter().map(|(_, cell)| cell(connection).unwrap_or_else(|| "-".to_owned()));
        table.row(std::iter::once(member.clone()).chain(cells));
    }
    table.text()
}

impl Connection {
    /// The number of objects that the connection keeps on the server.
    fn weight(&self) -> usize {
        [self.leases, self.ephemeral_nodes]
            .into_iter()
            .flatten()
            .fold(self.watchers, usize::saturating_add)
    }
}

impl Action {
    /// The connection or session, for messages.
    pub fn target(self) -> String {
        match self {
            Action::Close(CloseArgs { id }) => format!("connection {id}"),
            Action::EndSession { session } => format!("session {session}"),
        }
    }
}

impl Completed {
    fn text(&self, as_json: bool) -> String {
        match self {
            Completed::Closed(row) if as_json => json!({ "closed": row }).to_string(),
            Completed::Closed(row) => {
                let Connection { id, address, .. } = &row.connection;
                let text = format!("Closed connection {id} from {address} to {}", row.member);
                storage::escape_controls(&text, &[])
            }
            Completed::Ended(session) if as_json => {
                json!({ "ended": { "session": session.to_string() } }).to_string()
            }
            Completed::Ended(session) => format!("Ended session {session}"),
        }
    }
}

impl FromStr for SessionId {
    type Err = RequestError;

    /// Accepts the decimal form too, in which JSON output and client libraries show a session.
    fn from_str(text: &str) -> Result<SessionId, RequestError> {
        let id = match text.strip_prefix("0x") {
            Some(digits) => u64::from_str_radix(digits, 16).map(u64::cast_signed),
            None => text.parse(),
        };
        id.map(SessionId).map_err(|_| RequestError::Session)
    }
}

impl Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#x}", self.0)
    }
}
