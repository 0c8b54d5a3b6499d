//! The latest lookup of each name, and what the earlier ones have found.

use std::collections::HashMap;
use std::hash::Hash;
use std::io;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::thread;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// Age of a pending lookup from which the last good answer is used.
const ANSWER_DELAY: Duration = Duration::from_millis(250);
/// Age from which a pending lookup counts as failed. It exceeds the default timeout for one name
/// server.
const SILENCE_MAX: Duration = Duration::from_secs(6);
/// Time for which the last good answer is kept while DNS denies the name. Its addresses may be
/// reassigned.
const DENIED_RETENTION: Duration = Duration::from_secs(300);
/// Maximum number of names that are remembered.
pub(crate) const NAMES_MAX: usize = 1024;
/// Number of pending lookups from which only names that have resolved before get another.
pub(crate) const PENDING_MAX: usize = 256;

/// The reason why a name has no answer.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LookupError {
    /// DNS has responded that the name does not exist, or has no address.
    #[error("{0}")]
    Denied(String),
    /// Any other failure, such as a timeout.
    #[error("{0}")]
    Failed(String),
}

impl From<LookupError> for io::Error {
    fn from(error: LookupError) -> io::Error {
        io::Error::other(error)
    }
}

type Query<K, V> = dyn Fn(&K) -> Result<V, LookupError> + Send + Sync;

/// Runs a blocking query, at most once at a time for each key.
pub(crate) struct Lookups<K, V> {
    query: Arc<Query<K, V>>,
    latest: Mutex<HashMap<K, Arc<Lookup<V>>>>,
}

/// One lookup, pending or finished.
pub(crate) struct Lookup<V> {
    started_at: Instant,
    history: History<V>,
    result: OnceLock<Result<V, LookupError>>,
    finished: Notify,
}

/// The outcome of a name's earlier lookups.
#[derive(Clone, Default)]
struct History<V> {
    last_good: Option<V>,
    has_failed: bool,
    /// The first denial since the last good answer.
    denied_at: Option<Instant>,
}

impl<K, V> Lookups<K, V>
where
    K: Clone + Eq + Hash + Send + 'static,
    V: Clone + Default + Send + Sync + 'static,
{
    pub(crate) fn new(
        query: impl Fn(&K) -> Result<V, LookupError> + Send + Sync + 'static,
    ) -> Self {
        Lookups { query: Arc::new(query), latest: Mutex::default() }
    }

    /// Returns the pending lookup of `key`, or starts one.
    pub(crate) fn join_or_start(&self, key: K) -> Arc<Lookup<V>> {
        let mut latest = self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        let history = match latest.get(&key) {
            Some(lookup) if lookup.is_pending() => return lookup.clone(),
            Some(lookup) => lookup.next_history(),
            None => History::default(),
        };

        // Peers and their certificates can supply names. Those must not displace the names that are
        // in use.
        let is_overloaded = history.last_good.is_none()
            && latest.values().filter(|it| it.is_pending()).count() >= PENDING_MAX;
        if is_overloaded || !(latest.contains_key(&key) || Self::make_room(&mut latest)) {
            return Lookup::finished(Err(LookupError::Failed(
                "too many DNS lookups are pending".to_owned(),
            )));
        }

        let lookup = Lookup::pending(history);
        latest.insert(key.clone(), lookup.clone());
        drop(latest);

        let query = self.query.clone();
        let running = lookup.clone();
        if let Err(error) = thread::Builder::new()
            .name("lookup".to_owned())
            .spawn(move || running.finish(query(&key)))
        {
            lookup.finish(Err(LookupError::Failed(format!(
                "cannot start a thread for a DNS lookup: {error}"
            ))));
        }
        lookup
    }

    /// Forgets the least recently used name, preferably one without an answer. Returns whether
    /// another name fits.
    fn make_room(latest: &mut HashMap<K, Arc<Lookup<V>>>) -> bool {
        if latest.len() < NAMES_MAX {
            return true;
        }
        let finished = latest.iter().filter(|(_, lookup)| !lookup.is_pending());
        let oldest = finished
            .min_by_key(|(_, lookup)| (lookup.has_answer(), lookup.started_at))
            .map(|(key, _)| key.clone());
        oldest.is_some_and(|key| latest.remove(&key).is_some())
    }
}

impl<V: Clone + Default> Lookup<V> {
    pub(crate) fn finished(result: Result<V, LookupError>) -> Arc<Self> {
        let lookup = Lookup::pending(History::default());
        lookup.finish(result);
        lookup
    }

    /// `None` while the lookup is pending.
    pub(crate) fn result(&self) -> Option<&Result<V, LookupError>> {
        self.result.get()
    }

    pub(crate) async fn wait(&self) -> Result<V, LookupError> {
        let finished = self.finished.notified();
        if self.is_pending() {
            finished.await;
        }
        self.wait_blocking()
    }

    pub(crate) fn wait_blocking(&self) -> Result<V, LookupError> {
        self.result.wait().clone()
    }

    /// Like [`Self::wait`], but falls back to the last good answer if that is `usable`, and has not
    /// been denied since.
    pub(crate) async fn wait_or_last_good(
        &self,
        usable: impl Fn(&V) -> bool,
    ) -> Result<V, LookupError> {
        let Some(last_good) =
            self.last_good().filter(|answer| self.history.denied_at.is_none() && usable(answer))
        else {
            return self.wait().await;
        };
        match timeout_at(self.overdue_at(), self.wait()).await {
            Ok(Err(LookupError::Failed(_))) | Err(_) => Ok(last_good.clone()),
            Ok(result) => result,
        }
    }

    /// The latest answer of an earlier lookup.
    pub(crate) fn last_good(&self) -> Option<&V> {
        self.history.last_good.as_ref()
    }

    /// The time from which callers stop waiting for this lookup alone.
    pub(crate) fn overdue_at(&self) -> Instant {
        self.started_at + ANSWER_DELAY
    }

    /// Waits for this lookup until it is `age_max` old. If it is still pending, the previous one
    /// decides.
    pub(crate) async fn is_failing(&self, age_max: Duration) -> bool {
        match timeout_at(self.started_at + age_max, self.wait()).await {
            Ok(result) => result.is_err(),
            Err(_) => self.history.has_failed || self.started_at.elapsed() > SILENCE_MAX,
        }
    }

    fn pending(history: History<V>) -> Arc<Self> {
        Arc::new(Lookup {
            started_at: Instant::now(),
            history,
            result: OnceLock::new(),
            finished: Notify::new(),
        })
    }

    fn finish(&self, result: Result<V, LookupError>) {
        let _ = self.result.set(result);
        self.finished.notify_waiters();
    }

    fn is_pending(&self) -> bool {
        self.result().is_none()
    }

    fn has_answer(&self) -> bool {
        matches!(self.result(), Some(Ok(_))) || self.last_good().is_some()
    }

    fn next_history(&self) -> History<V> {
        let denied_at = match self.result() {
            Some(Ok(answer)) => {
                return History {
                    last_good: Some(answer.clone()),
                    has_failed: false,
                    denied_at: None,
                };
            }
            Some(Err(LookupError::Denied(_))) => self.history.denied_at.or(Some(self.started_at)),
            _ => self.history.denied_at,
        };
        let is_expired = denied_at.is_some_and(|at| at.elapsed() > DENIED_RETENTION);
        let last_good = if is_expired { None } else { self.history.last_good.clone() };
        History { last_good, has_failed: true, denied_at }
    }
}
