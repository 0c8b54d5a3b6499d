//! Accounts for answers that clients have not read yet. An answer counts from when the replica builds it until its client has it.
//! The total limits how many more are built.

use crate::budget::{BudgetShare, ByteBudget};
use std::sync::{Arc, OnceLock};

/// The total size of the unread answers. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct UnreadAnswers {
    budget: ByteBudget,
    most: usize,
}

impl UnreadAnswers {
    pub(crate) fn new(most: usize) -> UnreadAnswers {
        UnreadAnswers { budget: ByteBudget::new(most), most }
    }

    /// Whether there is room for large answers, too.
    pub(crate) fn has_room(&self) -> bool {
        !self.budget.is_spent()
    }

    /// Whether there is no room for small ones either. They may go on for longer, so that who leaves large ones unread does not keep
    /// others from their keys.
    pub(crate) fn is_full(&self) -> bool {
        self.budget.is_overdrawn(self.most)
    }

    /// Counts an answer that is there.
    pub(crate) fn hold(&self, bytes: usize) -> BudgetShare {
        self.budget.overdraw(bytes)
    }
}

/// The memory that an answer uses between the replica and the client. The last holder releases it, even if the client has left.
#[derive(Clone, Debug)]
pub(crate) struct AnswerReservation(Option<Arc<OnceLock<BudgetShare>>>);

impl Default for AnswerReservation {
    /// Of an answer that is still to come.
    fn default() -> AnswerReservation {
        AnswerReservation(Some(Arc::default()))
    }
}

impl AnswerReservation {
    /// Of an answer that does not count.
    pub(crate) fn none() -> AnswerReservation {
        AnswerReservation(None)
    }

    /// Of an answer that is there.
    pub(crate) fn of(unsent: &UnreadAnswers, bytes: usize) -> AnswerReservation {
        AnswerReservation(Some(Arc::new(unsent.hold(bytes).into())))
    }

    /// The answer is there, and this is what it takes.
    pub(crate) fn count(&self, unsent: &UnreadAnswers, bytes: usize) {
        if let Some(share) = self.0.as_ref().filter(|_| bytes > 0) {
            let _ = share.set(unsent.hold(bytes));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_counts_until_nobody_has_it() {
        let unsent = UnreadAnswers::new(100);
        let (asked, asks) = (AnswerReservation::default(), AnswerReservation::default());
        let waiting = asked.clone();
        waiting.count(&unsent, 150);
        asks.count(&unsent, 60);
        assert!(!unsent.has_room() && unsent.is_full());
        drop(waiting);
        assert!(unsent.is_full(), "its client has it");
        drop(asks);
        assert!(!unsent.has_room() && !unsent.is_full());
        drop(asked);
        assert!(unsent.has_room());
    }
}
