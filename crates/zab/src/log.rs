//! The persistent state of a server: its epochs and its history.
//!
//! Every change goes through [`Log`], which updates the memory and requests the write together; see
//! `history` and `disk`.

use crate::disk::PersistTracker;
use crate::history::LogTail;
use crate::outputs::Outputs;
use crate::{EPOCH_MAX, Packet, Recovered};
use consensus::{Entry, HardState, Instant, NodeId, Persist, Position, Ticket};

/// The epochs and the history, including the changes that are not durable yet.
#[derive(Clone, Debug)]
pub(crate) struct Log {
    /// acceptedEpoch: the last epoch accepted in discovery.
    accepted: u64,
    /// currentEpoch: the epoch of the last leader whose history this server adopted.
    current: u64,
    history: LogTail,
    pub(crate) disk: PersistTracker,
    committed: Position,
    /// False if the database may have lost data.
    trusted: bool,
    /// An upper bound of the lost history; see `repair`.
    repair_bound: Option<Position>,
    /// The currentEpoch and last transaction that a candidate needs because this server has
    /// `forgotten`.
    pub(crate) forgotten: Option<(u64, Position)>,
    /// The position in this server's own record, and whether a leader has contradicted it; see
    /// `divergence`.
    pub(crate) served: Position,
    pub(crate) has_diverged: bool,
    /// A transaction that the epochs of the leader that synchronizes this server contradict.
    pub(crate) contradicted: Option<Position>,
    /// The newest durable snapshot.
    snapshot: Position,
    /// Position of the snapshot being installed.
    installing: Option<Position>,
    /// The last position from before the restart that no leader has overwritten.
    recovered: Position,
}

impl Log {
    pub(crate) fn new(recovered: Recovered, repair_bound: Option<Position>) -> Log {
        let Recovered { hard_state, snapshot, last, tail, before, trusted } = recovered;
        let history = LogTail::new(before, tail);
        assert_eq!(history.last(), last, "recovered tail must end at the last log position");
        assert!(snapshot <= last, "snapshot {snapshot} is past the last position {last}");

        // The epoch files may be missing (Java recreates them from the last zxid). currentEpoch may
        // also lag the log after a crash between the two fsyncs; the stored currentEpoch remains
        // authoritative in that case.
        let accepted = hard_state.epoch.max(hard_state.current).max(last.epoch);
        Log {
            accepted,
            current: hard_state.current,
            history,
            disk: PersistTracker::new(last),
            committed: snapshot,
            trusted,
            repair_bound,
            forgotten: None,
            served: Position::ZERO,
            has_diverged: false,
            contradicted: None,
            snapshot,
            installing: None,
            recovered: last,
        }
    }

    pub(crate) fn accepted(&self) -> u64 {
        self.accepted
    }

    pub(crate) fn current(&self) -> u64 {
        self.current
    }

    pub(crate) fn history(&self) -> &LogTail {
        &self.history
    }

    pub(crate) fn last(&self) -> Position {
        self.history.last()
    }

    pub(crate) fn committed(&self) -> Position {
        self.committed
    }

    pub(crate) fn is_trusted(&self) -> bool {
        self.trusted && self.forgotten.is_none()
    }

    /// Whether this server started with an untrusted empty database, and has not received a
    /// leader's yet.
    pub(crate) fn lacks_database(&self) -> bool {
        !self.trusted && self.repair_bound.is_none()
    }

    pub(crate) fn repair_bound(&self) -> Option<Position> {
        self.repair_bound
    }

    pub(crate) fn snapshot(&self) -> Position {
        self.snapshot
    }

    pub(crate) fn installing(&self) -> Option<Position> {
        self.installing
    }

    pub(crate) fn recovered(&self) -> Position {
        self.recovered
    }

    /// Sets acceptedEpoch. Returns the write that persists it.
    pub(crate) fn accept_epoch(&mut self, epoch: u64) -> Ticket {
        // Accepting an epoch promises to reject the leaders of all earlier ones.
        assert!(epoch >= self.accepted, "acceptedEpoch falls from {} to {epoch}", self.accepted);

        self.accepted = epoch;
        self.disk.on_hard_state_changed()
    }

    /// Sets currentEpoch. Returns the write that persists it, after the pending log writes
    /// (ZOOKEEPER-4643).
    pub(crate) fn adopt_epoch(&mut self, epoch: u64) -> Ticket {
        // Elections compare currentEpoch first, so a lower one could let an outdated history win.
        assert!(epoch >= self.current, "currentEpoch falls from {} to {epoch}", self.current);

        self.current = epoch;
        self.disk.on_hard_state_changed()
    }

    /// Records that the history of an epoch is durable here.
    pub(crate) fn trust(&mut self) {
        self.trusted = true;
    }

    pub(crate) fn end_repair(&mut self) {
        self.trusted |= self.repair_bound.take().is_some();
        self.forgotten = None;
    }

    pub(crate) fn append(&mut self, entry: Entry) {
        self.disk.on_append(self.history.last(), entry.clone());
        self.history.push(entry);
    }

    pub(crate) fn commit(&mut self, upto: Position) {
        self.committed = self.committed.max(upto);
    }

    pub(crate) fn truncate(&mut self, to: Position) {
        assert!(
            to >= self.committed,
            "cannot truncate committed entries: {to} is before {}",
            self.committed
        );

        self.history.truncate(to);
        self.disk.on_truncate(to);
        self.recovered = self.recovered.min(to);
    }

    /// Evicts entries from memory, no further than `upto`. Keeps unsynced entries, which cannot be
    /// read back.
    pub(crate) fn shrink(&mut self, bytes_max: usize, upto: Position) {
        self.history.shrink(bytes_max, upto.min(self.disk.synced()));
    }

    pub(crate) fn on_snapshot_taken(&mut self, position: Position) {
        self.snapshot = self.snapshot.max(position);
    }

    pub(crate) fn begin_install(&mut self, position: Position) {
        self.installing = Some(position);
    }

    /// Replaces the history with the snapshot at `position`. Returns false if no install was
    /// pending.
    pub(crate) fn finish_install(&mut self, position: Position) -> bool {
        let Some(requested) = self.installing.take() else { return false };
        assert_eq!(position, requested, "installed snapshot differs from the requested one");

        self.history.reset(position);
        self.disk.on_installed(position);
        self.recovered = self.recovered.min(position);
        self.snapshot = position;
        // Decreases only if the old snapshot was ahead of the leader's; the excess was never
        // committed.
        self.committed = self.committed.min(position);
        self.trusted = self.repair_bound.is_none();
        true
    }

    /// Combines this step's changes into one write.
    pub(crate) fn flush(&mut self, now: Instant) -> Option<Persist> {
        self.disk.flush(
            now,
            HardState { epoch: self.accepted, current: self.current, vote: None, committed: 0 },
        )
    }

    pub(crate) fn check(&self) {
        let last = self.history.last();
        assert!(
            self.current <= self.accepted,
            "currentEpoch {} beyond acceptedEpoch {}",
            self.current,
            self.accepted
        );
        assert!(self.accepted <= EPOCH_MAX, "epoch does not fit in a zxid");
        assert!(
            self.disk.synced() <= last,
            "synced {} beyond the log's end {last}",
            self.disk.synced()
        );
        assert!(self.history.before() <= self.disk.synced(), "unsynced entry was evicted");
        assert!(self.committed <= last, "committed {} beyond the log's end {last}", self.committed);
        assert!(self.disk.is_consistent(), "withheld packet has no pending write");
    }

    /// Whether this server has no history.
    pub(crate) fn is_fresh(&self) -> bool {
        self.last() == Position::ZERO && self.current == 0
    }

    /// Sends a packet once `until` is on disk.
    pub(crate) fn send_after(
        &mut self,
        out: &mut Outputs,
        until: Ticket,
        to: NodeId,
        packet: Packet,
    ) {
        if self.disk.is_synced(until) {
            out.send(to, packet);
        } else {
            self.disk.withhold(until, to, packet);
        }
    }
}
