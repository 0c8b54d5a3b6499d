//! Resource-intensive tests, which would destabilize each other's leaders if run concurrently.
//! `cargo xtask test` selects them by this module name and runs them serially, after the other
//! tests.

pub mod chaos;
pub mod hostile;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Guard that lets only one resource-intensive test run at a time.
pub struct LoadPermit {
    _guard: MutexGuard<'static, ()>,
}

impl LoadPermit {
    pub fn acquire() -> LoadPermit {
        static LOCK: Mutex<()> = Mutex::new(());
        LoadPermit { _guard: LOCK.lock().unwrap_or_else(PoisonError::into_inner) }
    }
}
