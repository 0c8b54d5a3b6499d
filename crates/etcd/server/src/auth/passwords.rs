//! Hashes and verifies passwords.
//!
//! bcrypt is slow by design (about 100 ms of CPU time, depending on `--bcrypt-cost`), so it runs on dedicated threads with a
//! bounded queue. Concurrent jobs run at low priority. A lone job runs at normal priority, so that other processes cannot starve
//! an application that must reauthenticate before a deadline.

use crate::priority::lower_thread_priority;
use keyspace::PasswordHash;
use ring::rand::{SecureRandom, SystemRandom};
use std::num::NonZero;
use std::sync::{Arc, Mutex, OnceLock, mpsc};
use std::thread::available_parallelism;
use tokio::sync::{Semaphore, oneshot};

/// Maximum number of low-priority worker threads.
const THREADS_MAX: usize = 4;
/// Maximum number of pending jobs. Jobs queued beyond this would time out.
const PENDING_JOBS_MAX: usize = 128;
/// bcrypt ignores any further bytes.
const PASSWORD_BYTES_MAX: usize = 72;

type PasswordJob = Box<dyn FnOnce() + Send>;

/// An error from hashing or verifying a password.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PasswordHashingError {
    /// The queue is full.
    Busy,
    /// The password exceeds bcrypt's length limit.
    TooLong,
}

struct PasswordQueues {
    normal_priority: mpsc::Sender<PasswordJob>,
    low_priority: mpsc::Sender<PasswordJob>,
}

/// The threads that hash and verify passwords.
pub(crate) struct PasswordWorkers {
    cost: u32,
    /// Started on first use.
    jobs: OnceLock<PasswordQueues>,
    permits: Arc<Semaphore>,
}

impl PasswordWorkers {
    /// `cost` is the bcrypt cost: the base-2 logarithm of the number of rounds.
    pub(crate) fn new(cost: u32) -> PasswordWorkers {
        PasswordWorkers { cost, jobs: OnceLock::new(), permits: Arc::new(Semaphore::new(PENDING_JOBS_MAX)) }
    }

    pub(crate) async fn hash(&self, password: String) -> Result<PasswordHash, PasswordHashingError> {
        if password.len() > PASSWORD_BYTES_MAX {
            return Err(PasswordHashingError::TooLong);
        }
        let cost = self.cost;
        self.run(move || {
            let mut salt = [0; 16];
            SystemRandom::new().fill(&mut salt).expect("the system RNG is available");
            let parts = bcrypt::hash_with_salt(password, cost, salt).expect("the cost was validated at startup");
            // Use Go's `$2a$` prefix; the hash itself is the same.
            PasswordHash(parts.format_for_version(bcrypt::Version::TwoA).into())
        })
        .await
    }

    /// Verifies a password against a hash.
    pub(crate) async fn matches(&self, password: String, hash: PasswordHash) -> Result<bool, PasswordHashingError> {
        self.run(move || str::from_utf8(&hash.0).is_ok_and(|hash| bcrypt::verify(password, hash).unwrap_or(false))).await
    }

    async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T, PasswordHashingError> {
        let permit = self.permits.clone().try_acquire_owned().map_err(|_| PasswordHashingError::Busy)?;
        let (sender, receiver) = oneshot::channel();
        let job = move || {
            // Skip the work if the request was canceled.
            if !sender.is_closed() {
                let _ = sender.send(work());
            }
            drop(permit);
        };
        let PasswordQueues { normal_priority, low_priority } = self.jobs.get_or_init(PasswordQueues::start);
        let queue = if self.permits.available_permits() + 1 == PENDING_JOBS_MAX { normal_priority } else { low_priority };
        queue.send(Box::new(job)).map_err(|_| PasswordHashingError::Busy)?;
        receiver.await.map_err(|_| PasswordHashingError::Busy)
    }
}

impl PasswordQueues {
    fn start() -> PasswordQueues {
        // On a multi-core host, leave one CPU for other work.
        let threads = available_parallelism().map_or(1, NonZero::get).saturating_sub(1).clamp(1, THREADS_MAX);
        PasswordQueues { normal_priority: start(1, || ()), low_priority: start(threads, lower_thread_priority) }
    }
}

/// Spawns worker threads, which exit when the returned sender is dropped.
fn start(threads: usize, init_thread: fn()) -> mpsc::Sender<PasswordJob> {
    let (jobs, receiver) = mpsc::channel::<PasswordJob>();
    let receiver = Arc::new(Mutex::new(receiver));
    for _ in 0..threads {
        let receiver = receiver.clone();
        let thread = std::thread::Builder::new().name("passwords".to_owned()).spawn(move || {
            init_thread();
            loop {
                let job = receiver.lock().expect("lock is not poisoned").recv();
                let Ok(job) = job else { return };
                job();
            }
        });
        if let Err(error) = thread {
            tracing::warn!(%error, "cannot spawn a password hashing thread");
        }
    }
    jobs
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[tokio::test]
    async fn hash_verifies_and_uses_go_format() {
        let passwords = PasswordWorkers::new(4);
        let hash = passwords.hash("geheim".to_owned()).await.unwrap();
        assert!(hash.0.starts_with(b"$2a$04$"));
        assert_eq!(passwords.matches("geheim".to_owned(), hash.clone()).await, Ok(true));
        assert_eq!(passwords.matches("Geheim".to_owned(), hash.clone()).await, Ok(false));
        assert_eq!(format!("{hash:?}"), "…");
        // A user without a password never matches.
        assert_eq!(passwords.matches(String::new(), PasswordHash::default()).await, Ok(false));
        assert_eq!(passwords.hash("x".repeat(73)).await, Err(PasswordHashingError::TooLong));
    }

    #[tokio::test]
    async fn full_queue_rejects_jobs() {
        let passwords = PasswordWorkers::new(4);
        let mut senders = Vec::new();
        let mut pending = Vec::new();
        for _ in 0..PENDING_JOBS_MAX {
            let (sender, receiver) = mpsc::channel::<()>();
            senders.push(sender);
            let mut work = Box::pin(passwords.run(move || receiver.recv().unwrap_err()));
            assert!(tokio::time::timeout(Duration::ZERO, &mut work).await.is_err());
            pending.push(work);
        }
        assert_eq!(passwords.run(|| ()).await, Err(PasswordHashingError::Busy));
        drop(senders);
        for work in pending {
            work.await.unwrap();
        }
        assert_eq!(passwords.run(|| ()).await, Ok(()));
    }
}
