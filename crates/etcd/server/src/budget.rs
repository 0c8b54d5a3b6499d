//! A byte limit on memory held for peers and clients: partly received requests, and responses that clients have not read yet.

use bytes::Bytes;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A limit on the total bytes held. Clones share the budget.
#[derive(Clone, Debug)]
pub(crate) struct ByteBudget {
    held: Arc<AtomicUsize>,
    most: usize,
}

/// Bytes reserved from a budget, which are released on drop.
#[derive(Debug)]
pub(crate) struct BudgetShare {
    budget: ByteBudget,
    bytes: usize,
}

impl ByteBudget {
    pub(crate) fn new(most: usize) -> ByteBudget {
        ByteBudget { held: Arc::default(), most }
    }

    pub(crate) fn is_spent(&self) -> bool {
        self.is_overdrawn(0)
    }

    /// Whether usage has reached the limit plus `headroom`.
    pub(crate) fn is_overdrawn(&self, by: usize) -> bool {
        self.held.load(Ordering::Relaxed) >= self.most.saturating_add(by)
    }

    /// Reserves `bytes` if they fit within the limit.
    pub(crate) fn take(&self, bytes: usize) -> Option<BudgetShare> {
        let mut share = BudgetShare { budget: self.clone(), bytes: 0 };
        share.grow(bytes).then_some(share)
    }

    /// Reserves `bytes` even beyond the limit, to account for memory that is already allocated.
    pub(crate) fn overdraw(&self, bytes: usize) -> BudgetShare {
        self.held.fetch_add(bytes, Ordering::Relaxed);
        BudgetShare { budget: self.clone(), bytes }
    }
}

impl BudgetShare {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Reserves `bytes` more. Returns false, and changes nothing, if they do not fit.
    pub(crate) fn grow(&mut self, bytes: usize) -> bool {
        self.resize(self.bytes.saturating_add(bytes), 0)
    }

    /// Resizes the reservation to `total` bytes. Returns false, and changes nothing, if growing would exceed the budget by more
    /// than `headroom`.
    pub(crate) fn resize(&mut self, total: usize, headroom: usize) -> bool {
        if total < self.bytes {
            self.budget.held.fetch_sub(self.bytes - total, Ordering::Relaxed);
            self.bytes = total;
        }
        let (bytes, most) = (total - self.bytes, self.budget.most.saturating_add(headroom));
        let add = |held: usize| held.checked_add(bytes).filter(|&sum| sum <= most);
        let grown = bytes == 0 || self.budget.held.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add).is_ok();
        if grown {
            self.bytes += bytes;
        }
        grown
    }
}

impl Drop for BudgetShare {
    fn drop(&mut self) {
        self.budget.held.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// Wraps `bytes` so that the reservation is held until the last clone is dropped.
pub(crate) fn shared(bytes: Bytes, share: Arc<BudgetShare>) -> Bytes {
    Bytes::from_owner(BudgetedBytes { bytes, _share: share })
}

struct BudgetedBytes {
    bytes: Bytes,
    _share: Arc<BudgetShare>,
}

impl AsRef<[u8]> for BudgetedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_gets_more_than_there_is() {
        let budget = ByteBudget::new(100);
        let mut first = budget.take(60).expect("60 of 100");
        assert!(budget.take(60).is_none(), "40 are left");
        assert!(first.grow(40) && !first.grow(1));
        assert!(budget.is_spent());
        drop(first);
        assert!(budget.take(100).is_some());
        assert!(budget.take(usize::MAX).is_none());
    }

    #[test]
    fn bytes_hold_their_share_to_the_last_copy() {
        let budget = ByteBudget::new(10);
        let bytes = shared(Bytes::from_static(b"0123456789ab"), Arc::new(budget.overdraw(12)));
        let copy = bytes.slice(11..);
        drop(bytes);
        assert!(budget.is_spent());
        assert_eq!(copy, "b");
        drop(copy);
        assert!(!budget.is_spent());
    }
}
