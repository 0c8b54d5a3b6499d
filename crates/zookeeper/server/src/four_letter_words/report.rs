//! An activity report for diagnosing hangs. Where a Java server dumps its threads on SIGQUIT, this
//! report shows the queues.

use super::{VERSION, mode_name};
use crate::clients::Clients;
use consensus::{Instant, NodeId, Role};
use journal::StatusEvent;
use runtime::clock::format_timestamp;
use std::cmp::Reverse;
use std::time::Duration;
use zab::LearnerStatus;
use zookeeper_member::ConnectionSummary;

/// Maximum number of clients listed, longest-waiting first.
const CLIENTS_MAX: usize = 20;
/// The number of recent decisions in the report.
const DECISIONS_MAX: usize = 10;

/// Renders the human-readable report.
pub(crate) fn report(clients: &Clients) -> String {
    [server(clients), log_state(clients), learners(clients), waiting(clients), decisions(clients)]
        .concat()
}

fn server(clients: &Clients) -> String {
    let core = clients.core();
    let status = core.status();
    let protocol = core.protocol();
    let leader = match (status.role, status.leader) {
        (Role::Leader, _) | (_, None) => String::new(),
        (_, Some(NodeId(leader))) => format!(" of server {leader}"),
    };
    let serving = if clients.serves_clients() { "serving clients" } else { "not serving clients" };
    let id = core.config().id;
    let mode = mode_name(core.mode());
    let version = VERSION.split(',').next().unwrap_or_default();
    let accepted = protocol.accepted_epoch;
    let current = protocol.current_epoch;
    let round = protocol.round;
    format!(
        "server {id}, {version}: {mode}{leader}, epoch {current}, accepted {accepted}, round \
         {round}; {serving}\n"
    )
}

fn log_state(clients: &Clients) -> String {
    let core = clients.core();
    let status = core.status();
    let protocol = core.protocol();
    let [last, synced, committed, applied] =
        [protocol.last, protocol.synced, status.committed, status.applied]
            .map(|position| position.zxid());
    let disk = match protocol.writes_since {
        Some(since) => {
            format!("disk write in progress for {}", format_elapsed(since, core.clock().now()))
        }
        None => "no pending disk writes".to_owned(),
    };
    format!(
        "log: last 0x{last:x}, synced 0x{synced:x}, committed 0x{committed:x}, applied \
         0x{applied:x}; {disk}\n"
    )
}

fn learners(clients: &Clients) -> String {
    let core = clients.core();
    let protocol = core.protocol();
    let mut text = String::new();
    if core.status().role == Role::Leader {
        text +=
            &format!("uncommitted proposals: {}\n", protocol.outstanding(core.status().committed));
    }
    for (id, LearnerStatus { observer, synced, acked, pending_syncs }) in
        protocol.learners.iter().copied()
    {
        let kind = if observer { "observer" } else { "follower" };
        let state = if synced { "synced" } else { "synchronizing" };
        let acked = acked.zxid();
        text += &format!(
            "  {kind} {id}: {state}, acknowledged 0x{acked:x}, pending syncs: {pending_syncs}\n"
        );
    }
    for (peer, bytes) in protocol
        .traffic
        .iter()
        .map(|link| (link.peer, link.unsent_bytes))
        .filter(|&(_, bytes)| bytes > 0)
    {
        text += &format!("  to server {peer}: {bytes} bytes queued\n");
    }
    text
}

fn waiting(clients: &Clients) -> String {
    let core = clients.core();
    let connections = clients.connections();
    let now = core.clock().now();
    let mut text = format!(
        "clients: {} connections, {} sessions, {} local sessions, {} watches; outstanding \
         requests: {}, pending in the ensemble: {}\n",
        connections.len(),
        core.tree().sessions().len(),
        connections.local_sessions().len(),
        connections.watches().len(),
        connections.outstanding(),
        core.status().pending,
    );
    let mut waiting: Vec<_> = connections
        .describe()
        .filter_map(|client| Some((client.oldest_pending?, client)))
        .collect();
    waiting.sort_by_key(|((_, since), client)| (*since, Reverse(client.outstanding)));
    for ((op, since), ConnectionSummary { address, session, outstanding, .. }) in
        waiting.into_iter().take(CLIENTS_MAX)
    {
        let age = format_elapsed(since, now);
        text += &format!(
            "  /{address}, session 0x{session:x}: {outstanding} outstanding, oldest ({op}) waiting \
             for {age}\n"
        );
    }
    text
}

fn decisions(clients: &Clients) -> String {
    let decisions = clients.core().decisions();
    let last = decisions.iter().skip(decisions.len().saturating_sub(DECISIONS_MAX));
    let line = |StatusEvent { wall_ms, text, .. }: &StatusEvent| {
        format!("  {} {text}\n", format_timestamp(Duration::from_millis(*wall_ms)))
    };
    std::iter::once("recent decisions:\n".to_owned()).chain(last.map(line)).collect()
}

fn format_elapsed(since: Instant, now: Instant) -> String {
    format!("{:.1} s", now.since(since).as_secs_f64())
}
