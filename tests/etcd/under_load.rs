//! Resource-intensive tests, which would destabilize each other's leaders if run concurrently. `cargo xtask test --all` selects
//! them by this module name and runs them serially, alongside the other tests.

pub mod chaos;
pub mod hostile;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Guard that lets only one resource-intensive test run at a time.
pub struct Quiet {
    _held: MutexGuard<'static, ()>,
}

impl Quiet {
    pub fn wait() -> Quiet {
        static ONE: Mutex<()> = Mutex::new(());
        Quiet { _held: ONE.lock().unwrap_or_else(PoisonError::into_inner) }
    }
}
