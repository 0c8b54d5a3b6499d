//! A report of what the server is busy with, to diagnose a hang. Java's servers answer SIGQUIT with a thread dump; this report shows the
//! queues instead.

use super::{VERSION, mode_name};
use crate::clients::Clients;
use consensus::{Instant, NodeId, Role};
use journal::StatusEvent;
use runtime::clock::moment;
use std::cmp::Reverse;
use std::time::Duration;
use zab::LearnerStatus;
use zookeeper_member::ConnectionSummary;

/// So many clients are named, those first that wait longest.
const CLIENTS: usize = 20;
/// The number of recent decisions in the report.
const DECISIONS: usize = 10;

/// Lines for people.
pub(crate) fn report(clients: &Clients) -> String {
    [server(clients), history(clients), learners(clients), waiting(clients), decisions(clients)].concat()
}

fn server(clients: &Clients) -> String {
    let core = clients.core();
    let (status, protocol) = (core.status(), core.protocol());
    let leader = match (status.role, status.leader) {
        (Role::Leader, _) | (_, None) => String::new(),
        (_, Some(NodeId(leader))) => format!(" of server {leader}"),
    };
    let serves = if clients.serves_clients() { "serves clients" } else { "serves no clients" };
    let (id, mode, version) = (core.config().id, mode_name(core.mode()), VERSION.split(',').next().unwrap_or_default());
    let (accepted, current, round) = (protocol.accepted_epoch, protocol.current_epoch, protocol.round);
    format!("server {id}, {version}: {mode}{leader}, epoch {current}, accepted {accepted}, round {round}; {serves}\n")
}

fn history(clients: &Clients) -> String {
    let core = clients.core();
    let (status, protocol) = (core.status(), core.protocol());
    let [last, synced, committed, applied] =
        [protocol.last, protocol.synced, status.committed, status.applied].map(|position| position.zxid());
    let disk = match protocol.writes_since {
        Some(since) => format!("the disk has been writing for {}", span(since, core.clock().now())),
        None => "the disk has nothing to write".to_owned(),
    };
    format!("log: ends with 0x{last:x}, synced up to 0x{synced:x}, committed 0x{committed:x}, applied 0x{applied:x}; {disk}\n")
}

fn learners(clients: &Clients) -> String {
    let core = clients.core();
    let protocol = core.protocol();
    let mut text = String::new();
    if core.status().role == Role::Leader {
        text += &format!("proposals without a quorum: {}\n", protocol.outstanding(core.status().committed));
    }
    for (id, LearnerStatus { observer, synced, acked, pending_syncs }) in protocol.learners.iter().copied() {
        let (kind, state) =
            (if observer { "observer" } else { "follower" }, if synced { "in step" } else { "is being brought up to date" });
        let acked = acked.zxid();
        text += &format!("  {kind} {id}: {state}, has acknowledged 0x{acked:x}, syncs that wait: {pending_syncs}\n");
    }
    for (peer, bytes) in protocol.traffic.iter().map(|link| (link.peer, link.unread)).filter(|&(_, bytes)| bytes > 0) {
        text += &format!("  to server {peer}: {bytes} bytes wait\n");
    }
    text
}

fn waiting(clients: &Clients) -> String {
    let (core, connections) = (clients.core(), clients.connections());
    let now = core.clock().now();
    let mut text = format!(
        "clients: {} connections, {} sessions, {} more that only this server knows, {} watches; requests without an answer: {}, with the ensemble: {}\n",
        connections.len(),
        core.tree().sessions().len(),
        connections.local_sessions().len(),
        connections.watches().len(),
        connections.outstanding(),
        core.status().pending,
    );
    let mut waiting: Vec<_> = connections.describe().filter_map(|client| Some((client.waits_for?, client))).collect();
    waiting.sort_by_key(|((_, since), client)| (*since, Reverse(client.outstanding)));
    for ((op, since), ConnectionSummary { address, session, outstanding, .. }) in waiting.into_iter().take(CLIENTS) {
        let waits = span(since, now);
        text += &format!("  /{address}, session 0x{session:x}: {outstanding} wait, the first, {op}, for {waits}\n");
    }
    text
}

fn decisions(clients: &Clients) -> String {
    let decisions = clients.core().decisions();
    let last = decisions.iter().skip(decisions.len().saturating_sub(DECISIONS));
    let line =
        |StatusEvent { wall_ms, text, .. }: &StatusEvent| format!("  {} {text}\n", moment(Duration::from_millis(*wall_ms)));
    std::iter::once("last decisions:\n".to_owned()).chain(last.map(line)).collect()
}

fn span(since: Instant, now: Instant) -> String {
    format!("{:.1} s", now.since(since).as_secs_f64())
}
