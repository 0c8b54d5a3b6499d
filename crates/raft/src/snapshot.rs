//! Snapshots (Raft §7).
//!
//! ```text
//!   leader    needs ≤ base ──▶ SendSnapshot ─ ─ ─ bytes ─ ─ ─▶ SnapshotSent ──▶ probe after it
//!   follower                                   SnapshotArrived ──▶ InstallSnapshot ──▶ Installed ──▶ Appended
//! ```

use crate::context::Context;
use crate::log::Log;
use crate::progress::RequestKind;
use crate::replicate::Peers;
use crate::{Body, Decision, Message, Progress};
use alloc::vec::Vec;
use consensus::{DropReason, Dropped, NodeId, Output, Snapshot};

/// This member's snapshots.
#[derive(Clone, Debug)]
pub(crate) struct Snapshots {
    newest: Snapshot,
    /// Whether an `Output::InstallSnapshot` is in flight. The log and the state machine must not
    /// change meanwhile.
    is_installing: bool,
}

impl Snapshots {
    pub(crate) fn new(newest: Snapshot) -> Snapshots {
        Snapshots { newest, is_installing: false }
    }

    pub(crate) fn is_installing(&self) -> bool {
        self.is_installing
    }

    /// Records a durable local snapshot.
    pub(crate) fn on_taken(&mut self, snapshot: Snapshot) {
        if snapshot.position.index > self.newest.position.index {
            self.newest = snapshot;
        }
    }

    /// Sends the newest snapshot to a follower that needs compacted entries.
    pub(crate) fn send(
        &self,
        ctx: &mut Context,
        log: &Log,
        peers: &mut Peers,
        to: NodeId,
        progress: &mut Progress,
    ) {
        // No append is sent until the transfer ends, however long it takes.
        progress.stop_response_timer(RequestKind::Append);

        // Skip an unresponsive follower, or the snapshot would be resent repeatedly.
        let is_silent = progress
            .last_contact()
            .is_none_or(|contact| ctx.now().since(contact) > ctx.config().election_timeout);
        if peers.is_sending_snapshot(to) || is_silent {
            return;
        }

        let base = log.base().index;
        let index = self.newest.position.index.max(base);
        ctx.explain(Decision::SendsSnapshot { to, needs: progress.next(), base });
        progress.become_snapshot(index);
        peers.start_snapshot(to, index);

        let message = Message {
            term: ctx.term(),
            body: Body::InstallSnapshot { snapshot: self.newest.clone() },
        };
        ctx.emit(Output::SendSnapshot { to, message });
    }

    pub(crate) fn start_install(&mut self, ctx: &mut Context, snapshot: Snapshot) {
        self.is_installing = true;
        ctx.emit(Output::InstallSnapshot { snapshot, entries: Vec::new() });
    }

    /// Resets the log, which `snapshot` has durably replaced.
    pub(crate) fn finish_install(&mut self, ctx: &mut Context, log: &mut Log, snapshot: Snapshot) {
        let position = snapshot.position;
        assert!(
            position.index > log.committed(),
            "installed snapshot {position} is not ahead of the commit index"
        );

        self.is_installing = false;
        self.newest = snapshot;
        log.reset(position);
        ctx.disk.on_installed(position.index);
    }
}

/// Rejects a received snapshot at `index`.
pub(crate) fn reject(ctx: &mut Context, log: &Log, from: NodeId, index: u64, reason: DropReason) {
    ctx.explain(Decision::RejectedSnapshot { from, index, committed: log.committed() });
    ctx.drop_request(Dropped::Snapshot, reason);
}
