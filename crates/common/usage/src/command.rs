//! The options and the output of `quorate top` and `quorate zk top`.

use crate::load::{ClientLoad, Load, LoadReport};
use crate::names::unescape;
use crate::prefixes::{KEY_BYTES_MAX, KeySyntax, ROWS_MAX, Row};
use crate::query::{DEFAULT_LIMIT, Query, QueryError, Subject, check_prefix, poll};
use crate::sampling::WINDOW_SECONDS_MAX;
use crate::space::{Ranking, Space, SpaceReport};
use clap::{Args, value_parser};
use cli::progress::Progress;
use cli::table::Table;
use cli::units::size;
use serde::Serialize;
use std::fmt::Display;
use std::time::Duration;

const TOP_HELP: &str = "\
Prefixes:
  A prefix ends at a slash, or at other punctuation in etcd keys without one.
  Rows do not overlap, except that indented lines show the largest parts of the
  row above. (other) marks the rest of a split prefix. Keys are distinguished up
  to 256 bytes and 16 levels. Control characters, backslashes and invalid UTF-8
  are printed as \\xNN.

Space:
  One member scans its data, and caches the result. Sizes are exact, unless a
  compaction runs during the scan.

Load:
  Counts are exact below about 250 small requests per second. Above that, they
  are sampled, and rare requests may be missing. ± (in JSON, requests_error and
  bytes_error) is the margin of error. Rows are ranked by their share of the
  requests plus their share of the bytes.

  A busy connection has its own row, with its port. The other connections of a
  host and user share a row without a port, which reveals a client that
  reconnects for every request. CONNECTIONS counts the sampled connections.

  A range counts toward its start, and a transaction or multi toward its first
  key. Bytes cover requests and responses, including etcd's watch events. They
  omit keep-alive responses, and ZooKeeper's pings, watch events and replies to
  writes.

HTTP:
  POST /quorate/top is served on etcd's client port and on ZooKeeper's admin
  port, never on a metrics port or to a web page. Send Authorization as for
  etcd's JSON gateway or ZooKeeper's snapshot command. The query parameters are:

    show    space (default), count, load, huge-prefix or noisy-client
    prefix  percent-encoded; not for noisy-client
    limit   1 to 100 rows; default 10
    window  1 to 60 seconds of load; default 60

  The response holds the latest result and its age_ms, and never waits. The
  request starts a new computation if refresh_in_ms is 0. Repeat it while result
  is null or too old.

  A ZooKeeper session gets the same response from getData on
  /zookeeper/quorate/top? followed by the parameters. A czxid other than 0 means
  that a client has created a node with that path.

Exit status: 1 if no member provided the requested space or load.";

#[derive(Args, Clone, Debug)]
#[command(after_long_help = TOP_HELP)]
pub struct TopArgs {
    /// Show only this prefix, in more detail. Write arbitrary bytes as \xNN
    prefix: Option<String>,
    /// Show only the space
    #[arg(long, conflicts_with_all = ["load", "window"])]
    space: bool,
    /// Show only the load, which needs no scan
    #[arg(long)]
    load: bool,
    /// Rank the space by this quantity
    #[arg(long, value_name = "QUANTITY", default_value = "size", conflicts_with = "load")]
    sort: Ranking,
    /// Maximum number of rows per table
    #[arg(long, value_name = "ROWS", default_value_t = DEFAULT_LIMIT as u64, value_parser = value_parser!(u64).range(1..=ROWS_MAX as u64))]
    limit: u64,
    /// Period of the load
    #[arg(long, value_name = "SECONDS", default_value_t = WINDOW_SECONDS_MAX, value_parser = value_parser!(u64).range(1..=WINDOW_SECONDS_MAX))]
    window: u64,
}

impl TopArgs {
    /// The options for stored data, which has no load.
    pub fn for_source(&self) -> Result<TopArgs, ReportError> {
        if self.load || self.window != WINDOW_SECONDS_MAX {
            return Err(ReportError::SourceWithoutLoad);
        }
        Ok(TopArgs { space: true, ..self.clone() })
    }
}

/// The load of all members, and the space of one, since all hold the same data.
#[derive(Serialize)]
pub struct ClusterReport {
    #[serde(skip)]
    request: (TopArgs, Query, KeySyntax),
    space: Option<MemberSpace>,
    members: Vec<MemberReport>,
    #[serde(skip)]
    has_requested_space: bool,
}

#[derive(Serialize)]
struct MemberSpace {
    member: String,
    age_ms: u64,
    #[serde(flatten)]
    report: SpaceReport,
}

#[derive(Serialize)]
struct MemberReport {
    member: String,
    load: Option<LoadReport>,
    error: Option<String>,
}

/// Why there is no report.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ReportError {
    #[error("path must start with /; did you mean /{0}?")]
    RelativePath(String),
    #[error("invalid escape in prefix {0}: write a byte as \\xNN, and a backslash as \\x5c")]
    InvalidEscape(String),
    #[error(transparent)]
    Query(#[from] QueryError),
    #[error(
        "load is recorded only for prefixes under {KEY_BYTES_MAX} bytes: shorten the prefix, or \
         add --space"
    )]
    PrefixWithoutLoad,
    #[error("a source records no load: remove --load and --window, or --source")]
    SourceWithoutLoad,
    #[error("cannot get the usage{failures}")]
    Incomplete { failures: String },
}

impl ClusterReport {
    /// Fails if the prefix is invalid.
    pub fn new(args: &TopArgs, syntax: KeySyntax) -> Result<ClusterReport, ReportError> {
        if let Some(path) =
            args.prefix.as_ref().filter(|path| syntax == KeySyntax::Paths && !path.starts_with('/'))
        {
            return Err(ReportError::RelativePath(path.clone()));
        }
        let text = args.prefix.as_deref().unwrap_or_default();
        let prefix = unescape(text).ok_or_else(|| ReportError::InvalidEscape(text.to_owned()))?;
        let prefix = check_prefix(prefix)?;
        if prefix.len() >= KEY_BYTES_MAX && !args.space {
            return Err(ReportError::PrefixWithoutLoad);
        }
        let query = Query {
            subject: Subject::Load,
            prefix,
            limit: args.limit as usize,
            window_seconds: args.window,
        };
        Ok(ClusterReport {
            request: (args.clone(), query, syntax),
            space: None,
            members: Vec::new(),
            has_requested_space: false,
        })
    }

    /// Queries a member through `send`.
    pub async fn add<E: Display>(
        &mut self,
        member: String,
        timeout: Duration,
        mut send: impl AsyncFnMut(&Query) -> Result<Vec<u8>, E>,
    ) {
        let (args, query, _) = &self.request;
        let mut load = None;
        let mut error = None;
        if !args.space {
            match poll(query, timeout, &mut send).await {
                Ok((report, _)) => load = Some(report),
                Err(reason) => return self.add_failure(member, reason),
            }
        }
        if !args.load && !self.has_requested_space {
            // Once a member has accepted the query, a timeout must not start scans on the others.
            let mut send = async |query: &Query| {
                send(query).await.inspect(|_| self.has_requested_space = true)
            };
            let subject = match args.sort {
                Ranking::Size => Subject::Space,
                Ranking::Count => Subject::Count,
            };
            let _progress = Progress::start("Scanning");
            match poll(&Query { subject, ..query.clone() }, timeout, &mut send).await {
                Ok((report, age_ms)) => {
                    self.space = Some(MemberSpace { member: member.clone(), age_ms, report })
                }
                Err(reason) => error = Some(reason.to_string()),
            }
        }
        self.members.push(MemberReport { member, load, error });
    }

    pub fn add_failure(&mut self, member: String, reason: impl Display) {
        self.members.push(MemberReport { member, load: None, error: Some(format!("{reason:#}")) });
    }

    /// Prints the report, and warns about missing members. Fails if a requested part is missing
    /// entirely.
    pub fn print(&self, as_json: bool) -> Result<(), ReportError> {
        if as_json {
            cli::println!("{}", serde_json::to_string(self).expect("a report is valid JSON"));
        } else {
            cli::print!(
                "{}",
                self.space_text()
                    .into_iter()
                    .chain(self.load_text())
                    .collect::<Vec<_>>()
                    .join("\n")
            );
        }
        let failure = |member: &MemberReport| {
            Some(format!("\n  {}: {}", member.member, member.error.as_ref()?))
        };
        let failures = self.members.iter().filter_map(failure).collect::<String>();
        let args = &self.request.0;
        if !args.load && self.space.is_none() || !args.space && self.loads().next().is_none() {
            return Err(ReportError::Incomplete { failures });
        }
        if !failures.is_empty() {
            cli::eprintln!("Warning: the report omits these members{failures}");
        }
        if self.request.2 == KeySyntax::Paths
            && self.loads().any(|(_, load)| load.clients.is_empty() && !load.prefixes.is_empty())
        {
            cli::eprintln!(
                "Warning: to see the clients, connect as a superuser, or add cons to the servers' \
                 4lw.commands.whitelist"
            );
        }
        Ok(())
    }

    fn space_text(&self) -> Option<String> {
        let MemberSpace { member, age_ms, report: SpaceReport { total, prefixes } } =
            self.space.as_ref()?;
        let ranking = self.request.0.sort;
        let mut headings = match self.request.2 {
            KeySyntax::Bytes => vec!["prefix", "size", "share", "keys", "history", "revisions"],
            KeySyntax::Paths => vec!["path", "size", "share", "nodes"],
        };
        let unit = headings[3];
        // The ranked quantity precedes its share.
        let ranked_column = if ranking == Ranking::Count { 3 } else { 1 };
        headings.swap(1, ranked_column);
        let mut table = Table::new(&headings);
        for (label, space) in prefixes.iter().flat_map(lines) {
            let Space { bytes, history_bytes, keys, revisions } = space;
            let mut cells = [
                label,
                size(bytes),
                percent(ranking.weight(&space), ranking.weight(total)),
                keys.to_string(),
                size(history_bytes),
                revisions.to_string(),
            ];
            cells.swap(1, ranked_column);
            table.row(cells);
        }

        let age =
            if *age_ms >= 1000 { format!(", {} s ago", age_ms / 1000) } else { String::new() };
        let table = if prefixes.is_empty() { String::new() } else { table.text() };
        let member = storage::escape_controls(member, &[]);
        Some(format!(
            "Space: {} in {} {unit} (on {member}{age})\n{table}",
            size(total.bytes),
            total.keys
        ))
    }

    fn load_text(&self) -> Option<String> {
        let seconds = self.loads().map(|(_, report)| report.seconds as u64).max()?;
        let total = Load {
            requests: self
                .loads()
                .map(|(_, report)| report.total.requests)
                .fold(0, u64::saturating_add),
            bytes: self.loads().map(|(_, report)| report.total.bytes).fold(0, u64::saturating_add),
            ..Load::default()
        };
        let client_lines = |client: &ClientLoad| {
            let ClientLoad { client, user, connections, operation, prefix, load } = client.clone();
            let activity = format!("{operation} {}", prefix.unwrap_or_default());
            vec![(
                client,
                load,
                vec![connections.to_string(), user.unwrap_or_else(|| "-".to_owned()), activity],
            )]
        };
        let prefix_lines =
            |row: &Row<Load>| lines(row).map(|(label, load)| (label, load, Vec::new())).collect();
        let details = ["connections", "user", "mostly"];
        let prefix_heading = if self.request.2 == KeySyntax::Bytes { "prefix" } else { "path" };
        let has_shared_host = self.loads().any(|(_, report)| {
            report.hosts.len() > 1
                && report
                    .hosts
                    .iter()
                    .any(|host| host.connections > 1 && !report.clients.contains(host))
        });
        let tables = [
            self.load_table("client", &details, &total, &|report| {
                report.clients.iter().map(client_lines).collect()
            }),
            if has_shared_host {
                self.load_table("host", &details, &total, &|report| {
                    report.hosts.iter().map(client_lines).collect()
                })
            } else {
                None
            },
            self.load_table(prefix_heading, &[], &total, &|report| {
                report.prefixes.iter().map(prefix_lines).collect()
            }),
        ];
        let tables = tables.into_iter().flatten().collect::<Vec<_>>().join("\n");
        let members = format!("{} of {} members", self.loads().count(), self.members.len());
        Some(format!(
            "Load: {} requests and {} in the last {seconds} s (on {members})\n{tables}",
            total.requests,
            size(total.bytes)
        ))
    }

    /// Ranks the rows of all members by their share of the requests plus their share of the bytes.
    fn load_table(
        &self,
        heading: &str,
        details: &[&str],
        total: &Load,
        rows: &dyn Fn(&LoadReport) -> Vec<LoadLines>,
    ) -> Option<String> {
        let mut rows: Vec<_> = self
            .loads()
            .flat_map(|(member, report)| rows(report).into_iter().map(move |row| (member, row)))
            .collect();
        let weight = |row: &LoadLines| {
            share(row[0].1.requests, total.requests) + share(row[0].1.bytes, total.bytes)
        };
        rows.sort_by(|(_, a), (_, b)| weight(b).total_cmp(&weight(a)));
        let mut table = Table::new(
            &[&[heading, "member", "requests", "share", "bytes", "share"], details].concat(),
        );
        let error = |error, value| {
            if error == 0 {
                String::new()
            } else {
                format!(" ±{}%", (100.0 * share(error, value)).ceil())
            }
        };
        for (member, row) in rows.iter().take(self.request.1.limit) {
            for (label, Load { requests, requests_error, bytes, bytes_error }, details) in
                row.iter().cloned()
            {
                let cells = [
                    label,
                    (*member).to_owned(),
                    requests.to_string() + &error(requests_error, requests),
                    percent(requests, total.requests),
                    size(bytes) + &error(bytes_error, bytes),
                    percent(bytes, total.bytes),
                ];
                table.row(cells.into_iter().chain(details));
            }
        }
        (!rows.is_empty()).then(|| table.text())
    }

    fn loads(&self) -> impl Iterator<Item = (&str, &LoadReport)> {
        self.members
            .iter()
            .filter_map(|member| Some((member.member.as_str(), member.load.as_ref()?)))
    }
}

/// The label, load and further cells of a row and of its children.
type LoadLines = Vec<(String, Load, Vec<String>)>;

/// The label and amount of a row and of its children.
fn lines<M: Copy>(row: &Row<M>) -> impl Iterator<Item = (String, M)> {
    let label = if row.remainder {
        format!("{} (other)", row.prefix).trim_start().to_owned()
    } else {
        row.prefix.clone()
    };
    std::iter::once((label, row.amount))
        .chain(row.children.iter().map(|child| (format!("  {}", child.prefix), child.amount)))
}

fn share(part: u64, total: u64) -> f64 {
    part as f64 / total.max(1) as f64
}

fn percent(part: u64, total: u64) -> String {
    format!("{:.0}%", 100.0 * share(part, total))
}
