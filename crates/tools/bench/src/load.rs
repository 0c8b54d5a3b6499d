//! Load generators. They share the CPUs with the servers under test, so they must be efficient.

pub(crate) mod etcd;
mod stats;
pub(crate) mod zookeeper;

pub(crate) use stats::RequestStats;

use bytes::Bytes;
use consensus::Rng;
use std::rc::Rc;

/// A progress callback. Its argument is the number of additional requests made.
pub(crate) type ProgressCallback = Rc<dyn Fn(u64)>;

/// The number of requests between two calls of a [`ProgressCallback`].
const PROGRESS_EVERY: u64 = 500;

/// Returns `value`. With a seed, its first half is replaced by random bytes, so that it compresses
/// to about half its size.
fn randomize(value: &Bytes, seed: Option<u64>) -> Bytes {
    let Some(mut rng) = seed.map(Rng::new) else { return value.clone() };
    let mut bytes = value.to_vec();
    for chunk in bytes[..value.len() / 2].chunks_mut(8) {
        let length = chunk.len();
        chunk.copy_from_slice(&rng.next_u64().to_le_bytes()[..length]);
    }
    bytes.into()
}
