//! The listing commands: `cons`, `dump`, `hash`, `wchs`, `wchc` and `wchp`.

use super::date::date;
use super::list_cursor::{ListSink, PAGE_BYTES, PathList, PathListCursor, SessionOrPath};
use crate::clients::{Clients, PagedResponse};
use crate::replica_state::Mode;
use consensus::Instant;
use runtime::clock::wall;
use std::collections::BTreeMap;
use znodes::Id;
use zookeeper_member::ConnectionSummary;

pub(super) fn cons(clients: &Clients) -> (String, Option<Box<dyn PagedResponse>>) {
    first_page(
        ConnectionLines { next_slot: 0, brief: false, footer: "\n".to_owned() },
        clients,
        String::new(),
    )
}

/// A brief line for each connection, between two texts.
pub(super) fn brief_connections(
    clients: &Clients,
    header: String,
    footer: String,
) -> (String, Option<Box<dyn PagedResponse>>) {
    first_page(ConnectionLines { next_slot: 0, brief: true, footer }, clients, header)
}

/// The remaining lines of a list of connections (Java: `ServerCnxn.dumpConnectionInfo`).
struct ConnectionLines {
    next_slot: usize,
    brief: bool,
    footer: String,
}

impl PagedResponse for ConnectionLines {
    fn next(&mut self, clients: &Clients) -> (String, bool) {
        let mut page = String::new();
        for connection in clients.connections().describe_from(self.next_slot) {
            if page.len() >= PAGE_BYTES {
                self.next_slot = connection.slot;
                return (page, true);
            }
            page += &line(&connection, self.brief);
        }
        (page + &self.footer, false)
    }
}

fn line(connection: &ConnectionSummary<'_>, brief: bool) -> String {
    let ConnectionSummary { address, session, timeout, outstanding, interest, stats, .. } =
        connection;
    let mut line = format!(
        " /{address}[{interest:x}](queued={outstanding},recved={},sent={}",
        stats.received, stats.sent
    );
    if !brief && *session != 0 {
        line += &format!(
            ",sid=0x{session:x},lop={},est={},to={timeout}",
            stats.last_operation, stats.established
        );
        if stats.last_xid >= 0 {
            line += &format!(",lcxid=0x{:x}", stats.last_xid);
        }
        line += &format!(
            ",lzxid=0x{:x},lresp={},llat={},minlat={},avglat={},maxlat={}",
            stats.last_zxid,
            stats.last_response,
            stats.last_latency,
            stats.min_latency(),
            stats.mean_latency(),
            stats.max_latency()
        );
    }
    line + ")\n"
}

/// `dump`: sessions, ephemeral nodes, connections (Java: `DumpCommand`).
pub(super) fn dump(clients: &Clients, ids: Vec<Id>) -> (String, Option<Box<dyn PagedResponse>>) {
    let core = clients.core();
    let tree = clients.core().tree();
    let now = core.clock().now();

    let mut text = "SessionTracker dump:\n".to_owned();
    let has_local = tree.settings().local_sessions;
    if has_local {
        text += "Local Session ";
        expiries(clients.connections().local_sessions().expiries(), now, &mut text);
    }

    if matches!(core.mode(), Mode::Leader | Mode::Standalone) {
        text += if has_local { "Global Session " } else { "Session " };
        expiries(tree.session_expiries(), now, &mut text);
    } else {
        let sessions = tree.sessions();
        text += &format!("Global Sessions({}):\n", sessions.len());
        for (id, timeout) in sessions {
            text += &format!("0x{id:x}\t{timeout}ms\n");
        }
    }

    text += &format!(
        "ephemeral nodes dump:\nSessions with Ephemerals ({}):\n",
        tree.ephemerals().len()
    );
    let list = PathList { cursor: PathListCursor::Ephemerals(None), ids };
    first_page(
        RemainingOutput { list, heading_suffix: ":", footer: connection_expiries },
        clients,
        text,
    )
}

/// Appends the sessions, grouped by expiry time.
fn expiries(expiries: BTreeMap<Instant, Vec<i64>>, now: Instant, text: &mut String) {
    let formatted = expiries
        .into_iter()
        .map(|(at, ids)| (at, ids.into_iter().map(|id| format!("0x{id:x}")).collect()));
    sets(formatted.collect(), now, text);
}

/// Lists the connections, grouped by idle deadline.
fn connection_expiries(clients: &Clients) -> String {
    let now = clients.core().clock().now();
    let mut connection_expiries: BTreeMap<Instant, Vec<String>> = BTreeMap::new();
    for ConnectionSummary { address, session, idle_deadline, .. } in
        clients.connections().describe()
    {
        connection_expiries
            .entry(idle_deadline)
            .or_default()
            .push(format!("ip: /{address} sessionId: 0x{session:x}"));
    }
    let mut text = "Connections dump:\nConnections ".to_owned();
    sets(connection_expiries, now, &mut text);
    text
}

/// Appends the expiry buckets (Java: `ExpiryQueue.dump`).
fn sets(sets: BTreeMap<Instant, Vec<String>>, now: Instant, text: &mut String) {
    let total: usize = sets.values().map(Vec::len).sum();
    *text += &format!("Sets ({})/({total}):\n", sets.len());
    for (at, members) in sets {
        let wall = wall().0 + at.since(now);
        let millis = u64::try_from(wall.as_millis()).unwrap_or(u64::MAX);
        *text += &format!("{} expire at {}:\n", members.len(), date(millis));
        for member in members {
            *text += &format!("\t{member}\n");
        }
    }
}

/// `hash`: digests of the tree (Java: `DigestCommand`).
pub(super) fn hash(clients: &Clients) -> String {
    let tree = clients.core().tree();
    tree.digest_log()
        .map(|(position, digest)| format!("{:x}: {}\n", position.zxid(), digest as i64))
        .collect()
}

/// `wchs`: watch totals.
pub(super) fn wchs(clients: &Clients) -> String {
    let znodes::WatchSummary { watchers, paths, watches } =
        clients.connections().watches().summary();
    format!("{watchers} connections watching {paths} paths\nTotal watches:{watches}\n")
}

/// `wchc`: watches by session.
pub(super) fn wchc(clients: &Clients, ids: Vec<Id>) -> (String, Option<Box<dyn PagedResponse>>) {
    watches(clients, PathList { cursor: PathListCursor::Watchers(None), ids })
}

/// `wchp`: watches by path.
pub(super) fn wchp(clients: &Clients, ids: Vec<Id>) -> (String, Option<Box<dyn PagedResponse>>) {
    watches(clients, PathList { cursor: PathListCursor::Watched(None), ids })
}

fn watches(clients: &Clients, list: PathList) -> (String, Option<Box<dyn PagedResponse>>) {
    let pages = RemainingOutput { list, heading_suffix: "", footer: |_| "\n".to_owned() };
    first_page(pages, clients, String::new())
}

/// The remaining pages of a response.
struct RemainingOutput {
    list: PathList,
    heading_suffix: &'static str,
    footer: fn(&Clients) -> String,
}

/// Joins `header` and the first page. Java sends up to 8 KiB in one write, and kazoo's `command`
/// reads only once.
fn first_page(
    mut pages: impl PagedResponse + 'static,
    clients: &Clients,
    header: String,
) -> (String, Option<Box<dyn PagedResponse>>) {
    let (page, has_more) = pages.next(clients);
    (header + &page, if has_more { Some(Box::new(pages)) } else { None })
}

impl PagedResponse for RemainingOutput {
    fn next(&mut self, clients: &Clients) -> (String, bool) {
        let mut page = TextListWriter { text: String::new(), heading_suffix: self.heading_suffix };
        let has_more = self.list.write_page(clients, &mut page);
        if !has_more {
            page.text += &(self.footer)(clients);
        }
        (page.text, has_more)
    }
}

/// Writes names, one per line.
struct TextListWriter {
    text: String,
    heading_suffix: &'static str,
}

impl TextListWriter {
    fn write(&mut self, name: SessionOrPath<'_>) {
        match name {
            SessionOrPath::Session(id) => self.text += &format!("0x{id:x}"),
            // A watched path need not be a valid znode path, so it may contain control characters.
            SessionOrPath::Path(path) => self.text += &storage::escape_controls(path, &[]),
        }
    }
}

impl ListSink for TextListWriter {
    fn heading(&mut self, name: SessionOrPath<'_>) {
        self.write(name);
        self.text += self.heading_suffix;
        self.text.push('\n');
    }

    fn line(&mut self, name: SessionOrPath<'_>) {
        self.text.push('\t');
        self.write(name);
        self.text.push('\n');
    }

    fn len(&self) -> usize {
        self.text.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watched_path_stays_on_one_line() {
        let mut writer = TextListWriter { text: String::new(), heading_suffix: "" };
        writer.line(SessionOrPath::Path("/a\n\x1b[2J"));
        assert_eq!(writer.text, "\t/a\\n\\u001b[2J\n");
    }
}
