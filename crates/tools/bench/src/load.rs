//! Load generators. They share the CPUs with the servers under test, so they must be efficient.

pub(crate) mod etcd;
mod stats;
pub(crate) mod zookeeper;

pub(crate) use stats::RequestStats;

use std::rc::Rc;

/// A progress callback. Its argument is the number of additional requests made.
pub(crate) type ProgressCallback = Rc<dyn Fn(u64)>;

/// The number of requests between two calls of a [`ProgressCallback`].
const PROGRESS_EVERY: u64 = 500;
