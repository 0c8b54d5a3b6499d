//! The view of the server that is used to answer clients.

use consensus::{Instant, Position, Role};
use core::cell::Cell;
use replica::Status;
use znodes::Tree;

/// The server's state at one moment. Nothing is written while the view exists.
pub struct ServerView<'a> {
    pub(crate) tree: &'a Tree,
    /// The last transaction, as reported to clients.
    pub(crate) zxid: i64,
    /// A client that has seen more is sent away.
    pub(crate) zxid_max: i64,
    /// Where the epoch begins that this server leads.
    pub(crate) led: Position,
    pub(crate) now: Instant,
    /// Whether clients are served.
    pub(crate) serving: bool,
    /// Whether those are who put up with reading only.
    pub(crate) read_only: bool,
    pub(crate) work: ReplyBytesThisStep,
}

impl<'a> ServerView<'a> {
    /// The view after all results of a turn were sent to clients: see [`crate::turn`]. `alone`: the server is standalone.
    pub fn new(tree: &'a Tree, status: &Status, alone: bool, serving: bool, now: Instant) -> ServerView<'a> {
        let told = last_told(status, alone, serving);
        // A serving server has everything that was committed before its leader's epoch. So it has all that (epoch, 0) stands for, which is
        // the zxid that the leader reports.
        let epoch = if alone || !serving { 0 } else { status.epoch };
        ServerView {
            tree,
            zxid: told.zxid() as i64,
            zxid_max: told.max(Position::new(epoch, 0)).zxid() as i64,
            led: led(status, alone, serving),
            now,
            serving,
            read_only: false,
            work: ReplyBytesThisStep::default(),
        }
    }

    /// The same while there is no leader: who wants to read only is served all the same.
    pub fn read_only(self) -> ServerView<'a> {
        ServerView { serving: false, read_only: true, ..self }
    }
}

/// The last transaction, as reported to clients. Until the first write of its epoch, an ensemble's leader reports the start of that epoch,
/// which is no transaction (Java: `Leader.startZkServer`). Its followers report what they hold.
pub fn last_told(status: &Status, alone: bool, serving: bool) -> Position {
    status.applied.max(led(status, alone, serving))
}

fn led(status: &Status, alone: bool, serving: bool) -> Position {
    if status.role == Role::Leader && serving && !alone { Position::new(status.epoch, 0) } else { Position::ZERO }
}

/// Bytes of answers that are made at one moment, for all clients together, before everything else on this thread has its turn.
pub(crate) const WORK_MAX: usize = 1 << 20;

/// The bytes of the replies that were built in one step. The queued output does not show this number: a reply that turned out too long was
/// built too, but leaves only 20 bytes.
#[derive(Default)]
pub(crate) struct ReplyBytesThisStep(Cell<usize>);

impl ReplyBytesThisStep {
    pub(crate) fn add(&self, bytes: usize) {
        self.0.set(self.0.get().saturating_add(bytes));
    }

    /// Whether what is still to be answered has to wait for another moment.
    pub(crate) fn is_enough(&self) -> bool {
        self.0.get() > WORK_MAX
    }
}
