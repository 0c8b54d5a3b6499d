//! Memory accounting for responses, from when the replica builds one until its client has received it. The total limits how many
//! more are built.

use crate::budget::{BudgetShare, ByteBudget};
use std::sync::{Arc, OnceLock};

/// The total size of unsent responses, shared by all clones.
#[derive(Clone, Debug)]
pub(crate) struct UnreadAnswers {
    budget: ByteBudget,
    most: usize,
}

impl UnreadAnswers {
    pub(crate) fn new(most: usize) -> UnreadAnswers {
        UnreadAnswers { budget: ByteBudget::new(most), most }
    }

    /// Returns whether large responses may still be built.
    pub(crate) fn has_room(&self) -> bool {
        !self.budget.is_spent()
    }

    /// Returns whether even small responses must be rejected. Their limit is higher, so that a client that leaves large responses
    /// unread cannot block other clients' key lookups.
    pub(crate) fn is_full(&self) -> bool {
        self.budget.is_overdrawn(self.most)
    }

    /// Accounts for a response that already exists, even beyond the limit.
    pub(crate) fn hold(&self, bytes: usize) -> BudgetShare {
        self.budget.overdraw(bytes)
    }
}

/// The memory of a response between the replica and the client. Released when the last clone is dropped, even if the client has
/// disconnected.
#[derive(Clone, Debug)]
pub(crate) struct AnswerReservation(Option<Arc<OnceLock<BudgetShare>>>);

impl Default for AnswerReservation {
    /// Creates an empty reservation for a future response.
    fn default() -> AnswerReservation {
        AnswerReservation(Some(Arc::default()))
    }
}

impl AnswerReservation {
    /// Creates a reservation that accounts for nothing.
    pub(crate) fn none() -> AnswerReservation {
        AnswerReservation(None)
    }

    /// Creates a reservation for an existing response.
    pub(crate) fn of(unsent: &UnreadAnswers, bytes: usize) -> AnswerReservation {
        AnswerReservation(Some(Arc::new(unsent.hold(bytes).into())))
    }

    /// Charges the response's size once it is built.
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
        assert!(unsent.is_full(), "the client still holds the reservation");
        drop(asks);
        assert!(!unsent.has_room() && !unsent.is_full());
        drop(asked);
        assert!(unsent.has_room());
    }
}
