//! The steps before a member runs: check versions, open the data directory, then bootstrap, join or
//! recover.

pub(crate) mod assemble;
pub(crate) mod bootstrap;
pub(crate) mod copied;
pub(crate) mod data_dir;
pub(crate) mod discovery;
pub(crate) mod diverged;
pub(crate) mod join;
pub(crate) mod recovery_flags;
pub(crate) mod rke2;
pub(crate) mod superseded;
pub(crate) mod versions;
