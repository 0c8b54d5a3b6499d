//! Hashes and verifies passwords.
//!
//! bcrypt is slow by design (about 100 ms of CPU time, depending on `--bcrypt-cost`), so it runs on
//! dedicated threads. Callers wait for them in order, and a cancelled caller leaves the queue at
//! once. Concurrent jobs run at low priority. A lone job runs at normal priority, so that other
//! processes cannot starve an application that must reauthenticate before a deadline.
//!
//! After a restart, all clients authenticate at once while their leases run out. Many share a user,
//! so a correct password is verified only once until the threads are idle again. Every wrong
//! password costs a full check.
//!
//! During such a burst, a salted SHA-256 digest of each correct password is kept in memory.

use crate::priority::lower_thread_priority;
use bytes::Bytes;
use keyspace::PasswordHash;
use std::collections::HashMap;
use std::num::NonZero;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, mpsc};
use std::thread::available_parallelism;
use tls::crypto::{Sha256, random_bytes};
use tokio::sync::{Semaphore, oneshot};

/// Maximum number of submitted jobs per thread: one running, and one ready to follow it.
const JOBS_PER_THREAD: usize = 2;
/// bcrypt ignores any further bytes.
const PASSWORD_BYTES_MAX: usize = 72;

type PasswordJob = Box<dyn FnOnce() + Send>;

/// An error from hashing or verifying a password.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PasswordHashingError {
    /// No worker thread is running.
    NoWorker,
    /// The password exceeds bcrypt's length limit.
    TooLong,
}

/// The threads that hash and verify passwords. They start on first use.
pub(crate) struct PasswordWorkers {
    cost: u32,
    /// Number of low-priority threads. Go etcd also uses every core.
    threads: usize,
    normal_priority: OnceLock<mpsc::Sender<PasswordJob>>,
    low_priority: OnceLock<mpsc::Sender<PasswordJob>>,
    permits: Arc<Semaphore>,
    verified: VerifiedPasswords,
}

/// For each hash that was matched since the threads were last idle, a salted digest of its
/// password. Clones share them.
#[derive(Clone, Default)]
struct VerifiedPasswords(Arc<Mutex<HashMap<Bytes, Vec<u8>>>>);

impl PasswordWorkers {
    /// `cost` is the bcrypt cost: the base-2 logarithm of the number of rounds.
    pub(crate) fn new(cost: u32) -> PasswordWorkers {
        let threads = available_parallelism().map_or(1, NonZero::get);
        PasswordWorkers {
            cost,
            threads,
            normal_priority: OnceLock::new(),
            low_priority: OnceLock::new(),
            permits: Arc::new(Semaphore::new(threads * JOBS_PER_THREAD)),
            verified: VerifiedPasswords::default(),
        }
    }

    pub(crate) async fn hash(
        &self,
        password: String,
    ) -> Result<PasswordHash, PasswordHashingError> {
        if password.len() > PASSWORD_BYTES_MAX {
            return Err(PasswordHashingError::TooLong);
        }
        let cost = self.cost;
        self.run(move || {
            let parts = bcrypt::hash_with_salt(password, cost, random_bytes())
                .expect("the cost was validated at startup");
            // Use Go's `$2a$` prefix; the hash itself is the same.
            PasswordHash(parts.format_for_version(bcrypt::Version::TwoA).into())
        })
        .await
    }

    /// Verifies a password against a hash.
    pub(crate) async fn matches(
        &self,
        password: &str,
        PasswordHash(hash): PasswordHash,
    ) -> Result<bool, PasswordHashingError> {
        let password = password.as_bytes()[..password.len().min(PASSWORD_BYTES_MAX)].to_vec();
        let mut digest = Sha256::new();
        digest.update(&hash);
        digest.update(&password);
        let digest = digest.finish().to_vec();
        let verified = self.verified.clone();
        // A remembered password also waits its turn. Otherwise a guess could be cancelled as soon
        // as it is not answered at once.
        self.run(move || {
            let matches = verified.contains(&hash, &digest)
                || str::from_utf8(&hash)
                    .is_ok_and(|hash| bcrypt::verify(password, hash).unwrap_or(false));
            if matches {
                verified.digests().insert(hash, digest);
            }
            matches
        })
        .await
    }

    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, PasswordHashingError> {
        let permit = self.permits.clone().acquire_owned().await.expect("semaphore is never closed");
        let permits = self.permits.clone();
        let permits_max = self.threads * JOBS_PER_THREAD;
        let verified = self.verified.clone();
        let (sender, receiver) = oneshot::channel();
        let job = move || {
            // Skip the work if the request was canceled.
            let result = (!sender.is_closed()).then(work);
            drop(permit);
            if permits.available_permits() == permits_max {
                verified.digests().clear();
            }
            if let Some(result) = result {
                let _ = sender.send(result);
            }
        };
        let queue = if self.permits.available_permits() + 1 == permits_max {
            self.normal_priority.get_or_init(|| start(1, || ()))
        } else {
            self.low_priority.get_or_init(|| start(self.threads, lower_thread_priority))
        };
        queue.send(Box::new(job)).map_err(|_| PasswordHashingError::NoWorker)?;
        receiver.await.map_err(|_| PasswordHashingError::NoWorker)
    }
}

impl VerifiedPasswords {
    fn contains(&self, hash: &Bytes, digest: &[u8]) -> bool {
        self.digests().get(hash).is_some_and(|known| known == digest)
    }

    fn digests(&self) -> MutexGuard<'_, HashMap<Bytes, Vec<u8>>> {
        self.0.lock().expect("lock is not poisoned")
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
    use futures_util::FutureExt;
    use futures_util::future::join_all;

    #[tokio::test]
    async fn hash_verifies_and_uses_go_format() {
        let passwords = PasswordWorkers::new(4);
        let hash = passwords.hash("geheim".to_owned()).await.unwrap();
        assert!(hash.0.starts_with(b"$2a$04$"));
        assert_eq!(passwords.matches("geheim", hash.clone()).await, Ok(true));
        assert_eq!(passwords.matches("Geheim", hash.clone()).await, Ok(false));
        assert_eq!(format!("{hash:?}"), "…");
        // A user without a password never matches.
        assert_eq!(passwords.matches("", PasswordHash::default()).await, Ok(false));
        assert_eq!(passwords.hash("x".repeat(73)).await, Err(PasswordHashingError::TooLong));
    }

    #[tokio::test]
    async fn checks_wait_for_busy_threads() {
        let passwords = PasswordWorkers::new(4);
        let hash = passwords.hash("right".to_owned()).await.unwrap();
        let busy = passwords
            .permits
            .acquire_many(passwords.permits.available_permits() as u32)
            .await
            .unwrap();
        let check = |number: usize| {
            passwords
                .matches(if number.is_multiple_of(50) { "wrong" } else { "right" }, hash.clone())
        };
        let mut checks = Vec::from_iter((0..500).map(|number| Box::pin(check(number))));
        assert!(checks.iter_mut().all(|check| check.now_or_never().is_none()));
        drop(busy);
        assert_eq!(
            join_all(checks).await,
            Vec::from_iter((0..500_usize).map(|number| Ok(!number.is_multiple_of(50))))
        );
    }

    #[tokio::test]
    async fn verified_password_is_remembered_only_while_threads_are_busy() {
        let passwords = PasswordWorkers::new(4);
        let hash = passwords.hash("right".to_owned()).await.unwrap();
        let other = passwords.hash("other".to_owned()).await.unwrap();
        let busy = passwords.permits.acquire().await.unwrap();
        assert_eq!(passwords.matches("right", hash.clone()).await, Ok(true));
        assert_eq!(passwords.verified.digests().len(), 1);
        let all = passwords
            .permits
            .acquire_many(passwords.permits.available_permits() as u32)
            .await
            .unwrap();
        assert_eq!(
            passwords.matches("right", hash.clone()).now_or_never(),
            None,
            "the delay must not reveal a correct guess"
        );
        drop(all);
        assert_eq!(passwords.matches("right", other).await, Ok(false));
        drop(busy);
        assert_eq!(passwords.matches("wrong", hash).await, Ok(false));
        assert!(passwords.verified.digests().is_empty());
    }
}
