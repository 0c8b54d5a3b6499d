//! The entry points. Each one parses its command line, builds a `Context`, runs a command and reports its error.

pub(crate) mod etcdctl;
mod go_flags;
pub(crate) mod quorate;
