//! Tests that load the machine, and would disturb the leaders that others of them watch. `cargo xtask test --all` finds them by this name,
//! and runs them one after the other beside the rest.

pub mod chaos;
pub mod hostile;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// The right to load the machine. One test has it at a time.
pub struct Quiet {
    _held: MutexGuard<'static, ()>,
}

impl Quiet {
    pub fn wait() -> Quiet {
        static ONE: Mutex<()> = Mutex::new(());
        Quiet { _held: ONE.lock().unwrap_or_else(PoisonError::into_inner) }
    }
}
