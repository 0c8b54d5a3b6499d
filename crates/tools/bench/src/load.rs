//! The clients with which `quorate bench` loads servers.
//!
//! They share the processors with what they measure, so they have to be fast. The binary's own code is not optimized in a build from source;
//! this crate is. Its loads are boxed futures for that reason: an `async fn` is compiled by its caller.

#![forbid(unsafe_code)]

mod counts;
pub mod etcd;
pub mod zookeeper;

pub use counts::RequestStats;

use std::pin::Pin;
use std::rc::Rc;

/// A boxed future whose code is compiled in this crate.
pub type BoxedResultFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, String>> + 'a>>;

/// A progress callback. Its argument is the number of additional requests made.
pub type ProgressCallback = Rc<dyn Fn(u64)>;

/// The number of requests between two calls of a [`ProgressCallback`].
const PROGRESS_EVERY: u64 = 500;
