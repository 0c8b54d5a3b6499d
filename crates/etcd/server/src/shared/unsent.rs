//! Memory accounting for responses, from when the replica builds one until its client has received it. The total limits how many
//! more are built.

use crate::budget::{BudgetReservation, ByteBudget};
use std::sync::{Arc, OnceLock};

/// The total size of unsent responses, shared by all clones.
#[derive(Clone, Debug)]
pub(crate) struct UnsentResponses {
    budget: ByteBudget,
    limit: usize,
}

impl UnsentResponses {
    pub(crate) fn new(limit: usize) -> UnsentResponses {
        UnsentResponses { budget: ByteBudget::new(limit), limit }
    }

    pub(crate) fn limit(&self) -> usize {
        self.limit
    }

    /// Returns whether large responses may still be built.
    pub(crate) fn has_capacity(&self) -> bool {
        !self.budget.is_exhausted()
    }

    /// Returns whether even small responses must wait. Their limit is higher, so that a client that leaves large responses
    /// unread cannot block other clients' key lookups.
    pub(crate) fn is_full(&self) -> bool {
        self.budget.is_exceeded_by(self.limit)
    }

    /// Accounts for a response that already exists, even beyond the limit.
    pub(crate) fn reserve(&self, bytes: usize) -> BudgetReservation {
        self.budget.force_reserve(bytes)
    }
}

/// The memory of a response between the replica and the client. Released when the last clone is dropped, even if the client has
/// disconnected.
#[derive(Clone, Debug)]
pub(crate) struct ResponseReservation(Option<Arc<OnceLock<BudgetReservation>>>);

impl Default for ResponseReservation {
    /// Creates an empty reservation for a future response.
    fn default() -> ResponseReservation {
        ResponseReservation(Some(Arc::default()))
    }
}

impl ResponseReservation {
    /// Creates a reservation that accounts for nothing.
    pub(crate) fn none() -> ResponseReservation {
        ResponseReservation(None)
    }

    /// Creates a reservation for an existing response.
    pub(crate) fn of(unsent: &UnsentResponses, bytes: usize) -> ResponseReservation {
        ResponseReservation(Some(Arc::new(unsent.reserve(bytes).into())))
    }

    /// Charges the response's size once it is built.
    pub(crate) fn charge(&self, unsent: &UnsentResponses, bytes: usize) {
        if let Some(share) = self.0.as_ref().filter(|_| bytes > 0) {
            let _ = share.set(unsent.reserve(bytes));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn response_counts_until_last_clone_is_dropped() {
        let unsent = UnsentResponses::new(100);
        let (large, small) = (ResponseReservation::default(), ResponseReservation::default());
        let large_clone = large.clone();
        large_clone.charge(&unsent, 150);
        small.charge(&unsent, 60);
        assert!(!unsent.has_capacity() && unsent.is_full());
        drop(large_clone);
        assert!(unsent.is_full(), "the client still holds the reservation");
        drop(small);
        assert!(!unsent.has_capacity() && !unsent.is_full());
        drop(large);
        assert!(unsent.has_capacity());
    }
}
