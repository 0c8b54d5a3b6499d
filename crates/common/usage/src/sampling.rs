//! A weighted random sample of the last minute's requests (Duffield, Lund and Thorup: "Priority
//! sampling for estimation of arbitrary subset sums", 2007).
//!
//! A request's priority is its cost divided by a uniform random number. It must exceed two
//! thresholds: that of its thread, which follows the thread's request rate and needs no shared
//! memory, and that of its second, which keeps a fixed number of samples. A sample was therefore
//! kept with probability `cost / threshold`, for the higher threshold, and stands for the inverse
//! number of requests. Nothing is stored per client or key.

use crate::prefixes::{KEY_BYTES_MAX, KeySyntax};
use consensus::{Instant, Rng};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;

/// Maximum age of a sample.
pub(crate) const WINDOW_SECONDS_MAX: u64 = 60;
/// Maximum number of samples that are kept of each second.
const SAMPLES_PER_SECOND: usize = 256;
/// Cost of a request in addition to its bytes.
const REQUEST_COST_BYTES: u64 = 4096;
/// Maximum stored length of a user name.
const USER_BYTES_MAX: usize = 128;
const NANOS_PER_SECOND: u64 = 1_000_000_000;

thread_local! {
    static SAMPLER: RefCell<ThreadSampler> =
        const { RefCell::new(ThreadSampler { rng: Rng::new(0), second: u64::MAX, cost: 0, previous_cost: 0 }) };
}

/// The cost that a thread has seen in the current and the previous second.
struct ThreadSampler {
    rng: Rng,
    second: u64,
    cost: u64,
    previous_cost: u64,
}

/// The decision to sample a request, for [`crate::Usage::record`].
#[derive(Clone, Copy, Debug)]
pub struct Sampled {
    second: u64,
    pub(crate) bytes: u64,
    priority: f64,
    threshold: f64,
}

/// The details that are only determined for a sampled request.
pub struct SampledRequest<'a> {
    /// `None` on a Unix socket.
    pub client: Option<SocketAddr>,
    pub user: &'a [u8],
    pub operation: &'static str,
    /// Empty if the request has no key.
    pub key: &'a [u8],
    /// Whether only the bytes count, because the request was counted earlier.
    pub is_continuation: bool,
}

pub(crate) struct Sample {
    pub(crate) sampled: Sampled,
    pub(crate) client: Option<SocketAddr>,
    pub(crate) user: Vec<u8>,
    pub(crate) operation: &'static str,
    pub(crate) key: Vec<u8>,
    pub(crate) is_continuation: bool,
}

/// A sample, and the number of requests for which it stands.
pub(crate) type WeightedSample = (Arc<Sample>, f64);

/// The samples of the last minute, by second.
#[derive(Default)]
pub(crate) struct SampleWindow(VecDeque<Second>);

struct Second {
    number: u64,
    /// Highest priority first. The priority is stored inline, so that a search follows no pointers.
    samples: Vec<(f64, Arc<Sample>)>,
    /// The highest priority of a dropped sample.
    threshold: f64,
}

/// Decides whether to sample a request that transferred `bytes`. Uses only thread-local arithmetic.
#[inline]
pub fn sample(now: Instant, bytes: usize) -> Option<Sampled> {
    let second = now.as_nanos() / NANOS_PER_SECOND;
    let bytes = bytes as u64;
    SAMPLER.with_borrow_mut(|sampler| {
        // Requests of one batch share a clock reading, so time may step back slightly.
        if second != sampler.second && second + 1 != sampler.second {
            let previous_cost =
                if second == sampler.second.wrapping_add(1) { sampler.cost } else { 0 };
            *sampler = ThreadSampler {
                rng: Rng::new(sampler.rng.next_u64() ^ now.as_nanos()),
                second,
                cost: 0,
                previous_cost,
            };
        }
        let cost = REQUEST_COST_BYTES + bytes;
        let threshold = sampler.cost.max(sampler.previous_cost) / SAMPLES_PER_SECOND as u64;
        sampler.cost += cost;
        let random = sampler.rng.next_u64() | 1;
        let is_sampled = (u128::from(random) * u128::from(threshold)) >> 64 < u128::from(cost);
        is_sampled.then(|| Sampled {
            second,
            bytes,
            priority: cost as f64 * u64::MAX as f64 / random as f64,
            threshold: threshold as f64,
        })
    })
}

impl Sample {
    pub(crate) fn new(sampled: Sampled, request: &SampledRequest<'_>, syntax: KeySyntax) -> Sample {
        let SampledRequest { client, user, operation, key, is_continuation } = *request;
        let mut key = key[..key.len().min(KEY_BYTES_MAX)].to_vec();
        if !key.is_empty() {
            syntax.terminate(&mut key);
        }
        let client =
            client.map(|address| SocketAddr::new(address.ip().to_canonical(), address.port()));
        Sample {
            sampled,
            client,
            user: user[..user.len().min(USER_BYTES_MAX)].to_vec(),
            operation,
            key,
            is_continuation,
        }
    }

    pub(crate) fn second(&self) -> u64 {
        self.sampled.second
    }
}

impl SampleWindow {
    pub(crate) fn insert(&mut self, sample: Arc<Sample>) {
        let number = sample.second();
        while self.0.front().is_some_and(|oldest| oldest.number + WINDOW_SECONDS_MAX < number) {
            self.0.pop_front();
        }
        let index =
            self.0.binary_search_by_key(&number, |second| second.number).unwrap_or_else(|index| {
                self.0.insert(index, Second { number, samples: Vec::new(), threshold: 0.0 });
                index
            });
        let Second { samples, threshold, .. } = &mut self.0[index];
        let priority = sample.sampled.priority;
        samples.insert(samples.partition_point(|(other, _)| *other > priority), (priority, sample));
        if samples.len() > SAMPLES_PER_SECOND
            && let Some((dropped_priority, _)) = samples.pop()
        {
            *threshold = threshold.max(dropped_priority);
        }
    }

    /// The samples of the current second and the `seconds` before it, oldest second first, and the
    /// time that they cover.
    pub(crate) fn recent(&self, now: Instant, seconds: u64) -> (Vec<WeightedSample>, f64) {
        let first = (now.as_nanos() / NANOS_PER_SECOND).saturating_sub(seconds);
        let samples = self.0.iter().filter(|second| second.number >= first).flat_map(|second| {
            second.samples.iter().map(|(_, sample)| {
                let Sampled { bytes, threshold, .. } = sample.sampled;
                (
                    sample.clone(),
                    (threshold.max(second.threshold) / (REQUEST_COST_BYTES + bytes) as f64)
                        .max(1.0),
                )
            })
        });
        (samples.collect(), (now.as_nanos() / 1_000_000 - first * 1000).max(1000) as f64 / 1000.0)
    }
}
