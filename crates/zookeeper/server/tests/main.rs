//! Servers on real sockets, in one process.

mod backup;
#[path = "../examples/embedded.rs"]
mod embedded;
mod handle;
mod long_lists;
mod purge;
mod scrub;
mod slow_reader;
mod start;
mod support;
mod words;
