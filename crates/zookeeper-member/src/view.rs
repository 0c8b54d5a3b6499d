//! The server, as those see it who answer clients.

use consensus::{Instant, Position, StateMachine};
use core::cell::Cell;
use zab::Zab;
use znodes::Tree;

/// The server at one moment: nothing is written while it is looked at.
pub struct ServerView<'a> {
    pub(crate) tree: &'a Tree,
    /// The last transaction that clients are told of.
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
    pub(crate) work: AnswerBytes,
}

impl<'a> ServerView<'a> {
    /// What is to be seen when all that has happened was told: see [`crate::turn`]. `alone`: it is no part of an ensemble.
    pub fn new(tree: &'a Tree, protocol: &Zab, alone: bool, serving: bool, now: Instant) -> ServerView<'a> {
        let told = last_told(tree.applied(), protocol, alone);
        // Whoever serves has everything that was committed before its leader's epoch, and so all that (epoch, 0) stands for, which the
        // leader tells.
        let epoch = if alone || !serving { 0 } else { protocol.current_epoch() };
        ServerView {
            tree,
            zxid: told.zxid() as i64,
            zxid_max: told.max(Position::new(epoch, 0)).zxid() as i64,
            led: led(protocol, alone),
            now,
            serving,
            read_only: false,
            work: AnswerBytes::default(),
        }
    }

    /// The same while there is no leader: who wants to read only is served all the same.
    pub fn read_only(self) -> ServerView<'a> {
        ServerView { serving: false, read_only: true, ..self }
    }
}

/// The last transaction that clients are told of. An ensemble's leader names the beginning of its epoch, which no transaction stands for,
/// until something is written in it (Java: `Leader.startZkServer`); its followers name what they hold.
pub fn last_told(applied: Position, protocol: &Zab, alone: bool) -> Position {
    applied.max(led(protocol, alone))
}

fn led(protocol: &Zab, alone: bool) -> Position {
    protocol.established().filter(|_| !alone).map_or(Position::ZERO, |epoch| Position::new(epoch, 0))
}

/// Bytes of answers that are made at one moment, for all clients together, before everything else on this thread has its turn.
pub(crate) const WORK_MAX: usize = 1 << 20;

/// Bytes of answers that were made at one moment. Those that wait for a client do not tell how many there were: an answer that turned out
/// too long was made, too, and leaves 20 bytes.
#[derive(Default)]
pub(crate) struct AnswerBytes(Cell<usize>);

impl AnswerBytes {
    pub(crate) fn add(&self, bytes: usize) {
        self.0.set(self.0.get().saturating_add(bytes));
    }

    /// Whether what is still to be answered has to wait for another moment.
    pub(crate) fn is_enough(&self) -> bool {
        self.0.get() > WORK_MAX
    }
}
