//! Hashes and verifies passwords.
//!
//! bcrypt is slow by design (about 100 ms of CPU time, depending on `--bcrypt-cost`), so it runs on dedicated threads with a
//! bounded queue. Concurrent jobs run at low priority. A lone job runs at normal priority, so that other processes cannot starve
//! an application that must reauthenticate before a deadline.

use crate::priority::give_way;
use keyspace::PasswordHash;
use ring::rand::{SecureRandom, SystemRandom};
use std::num::NonZero;
use std::sync::{Arc, Mutex, OnceLock, mpsc};
use std::thread::available_parallelism;
use tokio::sync::{Semaphore, oneshot};

/// Maximum number of low-priority worker threads.
const THREADS_MAX: usize = 4;
/// Maximum number of pending jobs. Jobs queued beyond this would time out.
const WAITING_MAX: usize = 128;
/// bcrypt ignores any further bytes.
const BYTES_MAX: usize = 72;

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
    alone: mpsc::Sender<PasswordJob>,
    crowd: mpsc::Sender<PasswordJob>,
}

/// The threads that hash and verify passwords.
pub(crate) struct PasswordWorkers {
    cost: u32,
    /// Started on first use.
    jobs: OnceLock<PasswordQueues>,
    places: Arc<Semaphore>,
}

impl PasswordWorkers {
    /// `cost` is the bcrypt cost: the base-2 logarithm of the number of rounds.
    pub(crate) fn new(cost: u32) -> PasswordWorkers {
        PasswordWorkers { cost, jobs: OnceLock::new(), places: Arc::new(Semaphore::new(WAITING_MAX)) }
    }

    pub(crate) async fn hash(&self, password: String) -> Result<PasswordHash, PasswordHashingError> {
        if password.len() > BYTES_MAX {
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
        let place = self.places.clone().try_acquire_owned().map_err(|_| PasswordHashingError::Busy)?;
        let (answer, answered) = oneshot::channel();
        let job = move || {
            // Skip the work if the request was canceled.
            if !answer.is_closed() {
                let _ = answer.send(work());
            }
            drop(place);
        };
        let PasswordQueues { alone, crowd } = self.jobs.get_or_init(PasswordQueues::start);
        let queue = if self.places.available_permits() + 1 == WAITING_MAX { alone } else { crowd };
        queue.send(Box::new(job)).map_err(|_| PasswordHashingError::Busy)?;
        answered.await.map_err(|_| PasswordHashingError::Busy)
    }
}

impl PasswordQueues {
    fn start() -> PasswordQueues {
        // On a multi-core host, leave one CPU for other work.
        let threads = available_parallelism().map_or(1, NonZero::get).saturating_sub(1).clamp(1, THREADS_MAX);
        PasswordQueues { alone: start(1, || ()), crowd: start(threads, give_way) }
    }
}

/// Spawns worker threads, which exit when the returned sender is dropped.
fn start(threads: usize, begin: fn()) -> mpsc::Sender<PasswordJob> {
    let (jobs, received) = mpsc::channel::<PasswordJob>();
    let received = Arc::new(Mutex::new(received));
    for _ in 0..threads {
        let received = received.clone();
        let thread = std::thread::Builder::new().name("passwords".to_owned()).spawn(move || {
            begin();
            loop {
                let job = received.lock().expect("lock is not poisoned").recv();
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
    async fn a_password_is_known_again_by_us_and_by_go() {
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
    async fn only_so_many_wait() {
        let passwords = PasswordWorkers::new(4);
        let mut held = Vec::new();
        let mut waiting = Vec::new();
        for _ in 0..WAITING_MAX {
            let (hold, until) = mpsc::channel::<()>();
            held.push(hold);
            let mut work = Box::pin(passwords.run(move || until.recv().unwrap_err()));
            assert!(tokio::time::timeout(Duration::ZERO, &mut work).await.is_err());
            waiting.push(work);
        }
        assert_eq!(passwords.run(|| ()).await, Err(PasswordHashingError::Busy));
        drop(held);
        for work in waiting {
            work.await.unwrap();
        }
        assert_eq!(passwords.run(|| ()).await, Ok(()));
    }
}
