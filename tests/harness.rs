//! The fault harness.

pub mod damage;
pub mod executor;
pub mod process;
pub mod proxy;
