//! Shared mutable state for reactor tasks, which change [threads](crate::threads) but never run at
//! the same time.

use std::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard, TryLockError, TryLockResult};

/// A `RefCell` that is `Sync`. A conflicting borrow panics, where a lock would deadlock.
#[derive(Debug, Default)]
pub struct SerialCell<T>(RwLock<T>);

impl<T> SerialCell<T> {
    /// Creates a cell.
    pub fn new(value: T) -> SerialCell<T> {
        SerialCell(RwLock::new(value))
    }

    /// Panics if the value is mutably borrowed.
    #[track_caller]
    pub fn borrow(&self) -> RwLockReadGuard<'_, T> {
        expect_free(self.0.try_read())
    }

    /// Panics if the value is borrowed.
    #[track_caller]
    pub fn borrow_mut(&self) -> RwLockWriteGuard<'_, T> {
        expect_free(self.0.try_write())
    }

    /// Stores `value`, and returns the previous one.
    pub fn replace(&self, value: T) -> T {
        std::mem::replace(&mut self.borrow_mut(), value)
    }

    /// Stores `value`.
    pub fn set(&self, value: T) {
        self.replace(value);
    }
}

impl<T: Copy> SerialCell<T> {
    /// Copies the value.
    pub fn get(&self) -> T {
        *self.borrow()
    }
}

impl<T: Default> SerialCell<T> {
    /// Takes the value, and leaves the default.
    pub fn take(&self) -> T {
        self.replace(T::default())
    }
}

#[track_caller]
fn expect_free<Guard>(result: TryLockResult<Guard>) -> Guard {
    match result {
        Ok(guard) => guard,
        Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
        Err(TryLockError::WouldBlock) => panic!("the cell is already borrowed"),
    }
}
