//! `table 1`: prints the follower progress that a leader tracks.

use super::Raft;
use crate::args::Args;
use crate::protocol::CommandResult;
use crate::recorded_step::FollowerProgress;
use crate::transcript::LineKind;
use crate::world::World;
use raft::ReplicationMode;

/// Prints one line for the leader, then each follower's nextIndex, matchIndex and replication mode.
pub(super) fn table(world: &mut World<Raft>, args: &mut Args<'_>) -> CommandResult {
    let id = args.node()?;
    let member = world.running(id)?;
    let core = member.core();
    let heading = format!(
        "{id} {}: last entry {}, commitIndex {}, lastApplied {}",
        member.describe_role(),
        core.last(),
        core.commit_index(),
        member.machine.applied.index
    );
    let mut lines = vec![(heading, LineKind::Plain)];
    for (follower, progress) in core.progress() {
        let mode = match progress.mode() {
            ReplicationMode::Probe { waiting: false } => "probe".into(),
            ReplicationMode::Probe { waiting: true } => "probe, 1 in flight".into(),
            ReplicationMode::Replicate => format!("replicate, {} in flight", progress.inflight()),
            ReplicationMode::Snapshot { index } => format!("snapshot up to {index} in flight"),
        };
        let next = progress.next();
        let matched = progress.matched();
        let kind = LineKind::Progress(FollowerProgress { follower: follower.0, next, matched });
        lines.push((
            format!("  follower {follower}: nextIndex {next}, matchIndex {matched}; {mode}"),
            kind,
        ));
    }
    for (line, kind) in lines {
        world.transcript.push(line, kind);
    }
    Ok(())
}
