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

/// Work that is compiled here.
pub type LoadFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, String>> + 'a>>;

/// Is told that so many requests more were made.
pub type Progress = Rc<dyn Fn(u64)>;

/// After so many requests a [`Progress`] is told.
const PROGRESS_EVERY: u64 = 500;
