//! The member's part of the dump on SIGQUIT: its last published state, and its recent decisions.

use crate::shared::status::SharedStatus;
use cli::dump::ReportRequests;
use consensus::NodeId;
use runtime::clock::format_timestamp;
use std::time::Duration;

/// The number of recent decisions in the report.
const DECISIONS_MAX: usize = 10;

pub(super) async fn serve(me: NodeId, shared: SharedStatus, mut requests: ReportRequests) {
    while let Some(request) = requests.recv().await {
        let _ = request.send(report(me, &shared));
    }
}

fn report(me: NodeId, shared: &SharedStatus) -> String {
    let status = shared.status();
    let leader = status.leader.map_or_else(|| "none".to_owned(), |leader| leader.to_string());
    let readiness = shared.startup().not_ready_reason().unwrap_or("serving clients");
    let mut text = format!(
        "member {me}: {}, term {}, leader {leader}; {readiness}\n",
        status.role, status.epoch
    );
    text += &format!(
        "log: committed {}, applied {}; revision {}; pending requests: {}\n",
        status.committed.index,
        status.applied.index,
        shared.revision(),
        status.pending
    );

    text += "recent decisions:\n";
    let decisions = shared.decisions();
    for decision in &decisions[decisions.len().saturating_sub(DECISIONS_MAX)..] {
        text += &format!(
            "  {} {}\n",
            format_timestamp(Duration::from_millis(decision.wall_ms)),
            decision.text
        );
    }
    text
}
