//! Collects the latencies of clients that arrive at random.

use consensus::Rng;
use futures_util::future::try_join_all;
use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};
use zookeeper_client::ClientError;

/// Lower limit for a client's maximum pause. At short round trips, it keeps the CPUs mostly idle.
const PAUSE_RANGE_MIN: Duration = Duration::from_millis(100);
/// Timeout for one operation, or for setting up the clients.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) type Samples = Vec<Duration>;

pub(super) struct Sampler {
    pub(super) clients: u32,
    pub(super) duration: Duration,
    pub(super) round_trip: Duration,
}

impl Sampler {
    /// Sets up all clients concurrently. `open` receives the client's index.
    pub(super) async fn open<C>(
        &self,
        open: impl AsyncFn(u32) -> Result<C, SampleError>,
    ) -> Result<Vec<C>, SampleError> {
        with_timeout(try_join_all((0..self.clients).map(|index| open(index)))).await
    }

    /// Makes each client repeat `operation`, which returns its latency. Each client takes at least
    /// one sample.
    pub(super) async fn run<C>(
        &self,
        clients: &mut [C],
        operation: impl AsyncFn(&mut C) -> Result<Duration, SampleError>,
    ) -> Result<Samples, SampleError> {
        let started_at = Instant::now();
        let pause_max = PAUSE_RANGE_MIN.max(2 * self.round_trip);
        let operation = &operation;

        let running = clients.iter_mut().map(|client| async move {
            let mut rng = Rng::new(RandomState::new().hash_one(()));
            let mut samples = Vec::new();
            loop {
                let pause = rng.between(Duration::ZERO, pause_max);
                if !samples.is_empty() && started_at.elapsed() + pause > self.duration {
                    return Ok::<_, SampleError>(samples);
                }
                tokio::time::sleep(pause).await;
                samples.push(with_timeout(operation(client)).await?);
            }
        });
        Ok(try_join_all(running).await?.concat())
    }
}

/// Returns the latency of a request.
pub(super) async fn timed<T, E: Into<SampleError>>(
    request: impl Future<Output = Result<T, E>>,
) -> Result<Duration, SampleError> {
    let sent_at = Instant::now();
    request.await.map_err(Into::into)?;
    Ok(sent_at.elapsed())
}

pub(super) async fn with_timeout<T>(
    future: impl Future<Output = Result<T, SampleError>>,
) -> Result<T, SampleError> {
    tokio::time::timeout(TIMEOUT, future).await.map_err(|_| SampleError::Timeout)?
}

#[derive(Debug)]
pub(super) enum SampleError {
    Setup(anyhow::Error),
    Etcd(tonic::Status),
    ZooKeeper(ClientError),
    UnexpectedReply(&'static str),
    TwoLockHolders,
    Timeout,
}

impl From<tonic::Status> for SampleError {
    fn from(status: tonic::Status) -> SampleError {
        SampleError::Etcd(status)
    }
}

impl From<ClientError> for SampleError {
    fn from(error: ClientError) -> SampleError {
        SampleError::ZooKeeper(error)
    }
}

impl std::error::Error for SampleError {}

impl fmt::Display for SampleError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SampleError::Setup(error) => write!(f, "{error:#}"),
            SampleError::ZooKeeper(ClientError::Connection(reason)) => f.write_str(reason),
            SampleError::Etcd(status) => write!(f, "a request failed: {}", status.message()),
            SampleError::ZooKeeper(ClientError::Rejected(code)) => {
                write!(f, "a request failed with error {code}")
            }
            SampleError::UnexpectedReply(request) => write!(f, "unexpected reply to {request}"),
            SampleError::TwoLockHolders => {
                f.write_str("a client acquired a lock before its holder released it")
            }
            SampleError::Timeout => write!(f, "no response within {} s", TIMEOUT.as_secs()),
        }
    }
}
