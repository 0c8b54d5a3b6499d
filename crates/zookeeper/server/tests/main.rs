//! Servers on real sockets, in one process.

mod backup;
mod long_lists;
mod purge;
mod slow_reader;
mod start;
mod support;
mod words;
