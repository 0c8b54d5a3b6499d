//! The view of the server state that is used to serve clients.

use consensus::{Instant, Position, Role};
use core::cell::Cell;
use replica::Status;
use znodes::Tree;

/// A point-in-time view of the server. No writes are applied while it exists.
pub struct ServerView<'a> {
    pub(crate) tree: &'a Tree,
    /// The last transaction, as reported to clients.
    pub(crate) zxid: i64,
    /// Clients that have seen a later zxid are rejected.
    pub(crate) zxid_max: i64,
    /// Start of the epoch that this server leads, or zero.
    pub(crate) leader_epoch_start: Position,
    pub(crate) epoch: u64,
    /// Number of committed entries that the tree lacks. It is approximate across epochs.
    pub(crate) unapplied_entries: usize,
    /// An observer's role names its master, if it has one.
    pub(crate) role: Role,
    pub(crate) now: Instant,
    /// Whether clients are served.
    pub(crate) serving: bool,
    /// Whether only clients that accept read-only mode are served.
    pub(crate) read_only: bool,
    pub(crate) work: ReplyBytesThisStep,
}

impl<'a> ServerView<'a> {
    /// Creates the view for use after all results of an iteration are sent. See
    /// [`crate::iteration`].
    pub fn new(
        tree: &'a Tree,
        status: &Status,
        standalone: bool,
        serving: bool,
        now: Instant,
    ) -> ServerView<'a> {
        let reported = reported_position(status, standalone, serving);
        // A serving server has everything that was committed before its leader's epoch. It is
        // therefore up to date with (epoch, 0), the zxid that the leader reports. After a restore,
        // that lets a client of the lost history learn that it has expired.
        let epoch = if serving { status.epoch } else { 0 };
        ServerView {
            tree,
            zxid: reported.zxid() as i64,
            zxid_max: reported.max(Position::new(epoch, 0)).zxid() as i64,
            leader_epoch_start: leader_epoch_start(status, standalone, serving),
            epoch: status.epoch,
            unapplied_entries: status.committed.index.saturating_sub(status.applied.index) as usize,
            role: status.role,
            now,
            serving,
            read_only: false,
            work: ReplyBytesThisStep::default(),
        }
    }

    /// Whether this server is the serving leader of an ensemble.
    pub(crate) fn is_leader(&self) -> bool {
        self.leader_epoch_start != Position::ZERO
    }

    /// Switches the view to read-only mode, for use while there is no leader.
    pub fn read_only(self) -> ServerView<'a> {
        ServerView { serving: false, read_only: true, ..self }
    }
}

/// Whether to use a [read-only view](ServerView::read_only). The protocol decides that, and the
/// replica must have learned that there is no leader.
pub fn is_read_only(
    status: &Status,
    serving: bool,
    protocol_serves_read_only: impl FnOnce() -> bool,
) -> bool {
    !serving && status.role == Role::Candidate && protocol_serves_read_only()
}

/// The last position, as reported to clients. Until the first write of its epoch, an ensemble's
/// leader reports the start of that epoch, which is not a transaction (Java:
/// `Leader.startZkServer`). Followers report their last applied transaction.
pub fn reported_position(status: &Status, standalone: bool, serving: bool) -> Position {
    status.applied.max(leader_epoch_start(status, standalone, serving))
}

fn leader_epoch_start(status: &Status, standalone: bool, serving: bool) -> Position {
    if status.role == Role::Leader && serving && !standalone {
        Position::new(status.epoch, 0)
    } else {
        Position::ZERO
    }
}

/// Budget of reply bytes per step, across all clients, before yielding to other work on this
/// thread.
pub(crate) const STEP_BUDGET_BYTES: usize = 1 << 20;
/// Cost of checking one entry of a long ACL against that budget.
pub(crate) const ACL_ENTRY_COST_BYTES: usize = 64;

/// Bytes of replies built in one step, and other work converted to bytes.
#[derive(Default)]
pub(crate) struct ReplyBytesThisStep(Cell<usize>);

impl ReplyBytesThisStep {
    pub(crate) fn add(&self, bytes: usize) {
        self.0.set(self.0.get().saturating_add(bytes));
    }

    /// Whether the remaining requests must wait for the next step.
    pub(crate) fn is_over_budget(&self) -> bool {
        self.0.get() > STEP_BUDGET_BYTES
    }
}
