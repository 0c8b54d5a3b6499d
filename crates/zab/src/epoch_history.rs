//! The latest established epochs of a history. They show a `divergence` that the zxids of a
//! synchronization hide:
//!
//! - A snapshot beyond a transaction looks like its continuation. But no transaction lies between
//!   an epoch's initial history and its start.
//! - A reverted voter can elect a second leader in one epoch, so that two histories have equal
//!   zxids. A process leads an epoch at most once, so its random id tells them apart.
//!
//! A leader records its epoch, and its followers copy its [report](crate::PeerReport). Every record
//! is a fact about committed transactions, so one that is late or lost causes no false alarm.

use crate::log::Log;
use alloc::vec::Vec;
use consensus::Position;
use core::fmt;

/// Maximum number of epochs in a history.
const EPOCHS_MAX: usize = 16;

/// The latest established epochs of a server's history, and whether that history has
/// [diverged](crate::Zab::has_diverged).
///
/// The text format is `EPOCH.ZXID.PROCESS,…` with hexadecimal numbers. After a divergence, `!` and
/// the currentEpoch follow.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct EpochHistory {
    /// In ascending order.
    epochs: Vec<Epoch>,
    /// The currentEpoch at the divergence. It ends if Java has replaced the data since.
    pub(crate) diverged_in: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Epoch {
    number: u64,
    /// The last transaction before the epoch.
    initial: Position,
    /// The process that led the epoch.
    process: u32,
}

impl EpochHistory {
    /// Parses the text format. Returns `None` if `text` is invalid.
    pub fn parse(text: &str) -> Option<EpochHistory> {
        let hex = |digits: &str| u64::from_str_radix(digits, 16).ok();
        let (text, diverged_in) = match text.split_once('!') {
            Some((text, epoch)) => (text, Some(hex(epoch)?)),
            None => (text, None),
        };

        let mut history = EpochHistory { epochs: Vec::new(), diverged_in };
        for epoch in text.split_terminator(',') {
            let mut numbers = epoch.split('.').map(hex);
            history.record(
                numbers.next()??,
                Position::from_zxid(numbers.next()??),
                numbers.next()??.try_into().ok()?,
            );
        }
        Some(history)
    }

    /// Ends a divergence, because an operator has chosen this history.
    #[must_use]
    pub fn without_divergence(self) -> EpochHistory {
        EpochHistory { diverged_in: None, ..self }
    }

    /// Appends an epoch, unless it is known.
    pub(crate) fn record(&mut self, number: u64, initial: Position, process: u32) {
        if self.last_epoch() < number {
            // An epoch without transactions adds nothing to its successor's record.
            self.epochs.pop_if(|last| last.initial == initial);
            self.epochs.push(Epoch { number, initial, process });
            self.epochs.drain(..self.epochs.len().saturating_sub(EPOCHS_MAX));
        }
    }

    pub(crate) fn last_epoch(&self) -> u64 {
        self.epochs.last().map_or(0, |last| last.number)
    }

    pub(crate) fn clear(&mut self) {
        self.epochs.clear();
    }

    /// Whether the records reach the end of `log`. Otherwise a leader or a tool that keeps none may
    /// have replaced their history.
    pub(crate) fn describes(&self, log: &Log) -> bool {
        let is_end =
            |epoch: &Epoch| log.last().epoch == epoch.number || log.last() == epoch.initial;
        self.epochs.last().is_some_and(|last| last.number <= log.current() && is_end(last))
    }

    /// Whether this history has no place for the transaction at `position`.
    pub(crate) fn skips(&self, position: Position) -> bool {
        self.epochs.iter().any(|epoch| epoch.initial < position && position.epoch < epoch.number)
    }

    /// Whether different processes have led the epoch `number` in the two histories.
    pub(crate) fn has_other_leader(&self, other: &EpochHistory, number: u64) -> bool {
        let process = |history: &EpochHistory| {
            history.epochs.iter().find(|it| it.number == number).map(|it| it.process)
        };
        process(self).zip(process(other)).is_some_and(|(own, theirs)| own != theirs)
    }
}

impl fmt::Display for EpochHistory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, Epoch { number, initial, process }) in self.epochs.iter().enumerate() {
            write!(
                f,
                "{}{number:x}.{:x}.{process:x}",
                if index == 0 { "" } else { "," },
                initial.zxid()
            )?;
        }
        if let Some(epoch) = self.diverged_in {
            write!(f, "!{epoch:x}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    #[test]
    fn text_round_trips() {
        for text in ["", "!3", "1.0.a", "1.0.a,5.100000007.b!5"] {
            assert_eq!(EpochHistory::parse(text).unwrap().to_string(), text);
        }
        for invalid in ["1", "1.0", "1.0.x", "1.0.100000000", "1.0.a!", ",1.0.a"] {
            assert_eq!(EpochHistory::parse(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn only_transactions_between_two_epochs_are_skipped() {
        let history = EpochHistory::parse("2.100000007.a,3.100000007.b,5.300000002.c").unwrap();
        assert_eq!(history.to_string(), "3.100000007.b,5.300000002.c", "epoch 2 is empty");

        let skips = |epoch, index| history.skips(Position::new(epoch, index));
        assert!(skips(1, 8) && skips(2, 1) && skips(3, 3) && skips(4, 1));
        assert!(!skips(1, 7) && !skips(3, 2) && !skips(5, 1));
    }
}
