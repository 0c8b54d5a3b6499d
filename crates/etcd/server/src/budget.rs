//! Counts what each connection holds of a shared resource, and makes it wait as [`FairShare`]
//! decides.
//!
//! Far from the limit, a reservation takes no lock, and a connection that holds little touches no
//! counter that threads share.

use bytes::Bytes;
use etcd_member::overload_retry_delay;
use replica::FairShare;
use std::collections::VecDeque;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicIsize, AtomicUsize};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, timeout};

/// Maximum step in which a connection's holding enters the total, and the minimum number of steps
/// to the limit.
const GRAIN_MAX: usize = 32 << 10;
const GRAINS_MIN: usize = 4096;
/// A connection that waits with less than this fraction of the limit waits because of others.
const STARVED_FRACTION: usize = 16;

/// One connection's account of a resource. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Budget(Arc<Account>);

/// An amount that is held until drop.
#[derive(Debug)]
pub(crate) struct Reservation {
    budget: Budget,
    amount: usize,
}

#[derive(Debug)]
struct Account {
    rule: FairShare,
    /// A power of two.
    grain: usize,
    pool: Arc<Pool>,
    held: AtomicUsize,
    has_waiters: AtomicBool,
    waiters: Mutex<VecDeque<Waiter>>,
    /// Present for memory that the client frees by reading.
    pace: Option<Mutex<Pace>>,
    /// Signals that the holding is no longer small.
    grown: Notify,
}

/// How long a connection keeps more than a little.
#[derive(Default, Debug)]
struct Pace {
    grown_at: Option<Instant>,
    was_slow: bool,
}

/// The wanted amount, and the channel for its reservation.
type Waiter = (usize, oneshot::Sender<Reservation>);

#[derive(Default, Debug)]
struct Pool {
    /// Briefly negative if a release on another thread overtakes a reservation.
    total: AtomicIsize,
    starvations: AtomicUsize,
}

impl Budget {
    /// A new resource, and its first account.
    pub(crate) fn new(rule: FairShare) -> Budget {
        Budget::open(rule, Arc::default(), false)
    }

    /// Like [`Self::new`], for memory that [prompt](FairShare::for_prompt_holder) connections may
    /// use beyond the limit.
    pub(crate) fn favoring_prompt(rule: FairShare) -> Budget {
        Budget::open(rule, Arc::default(), true)
    }

    /// Another account of the same resource.
    pub(crate) fn for_new_connection(&self) -> Budget {
        Budget::open(self.0.rule, self.0.pool.clone(), self.0.pace.is_some())
    }

    fn open(rule: FairShare, pool: Arc<Pool>, favors_prompt: bool) -> Budget {
        Budget(Arc::new(Account {
            rule,
            grain: 1 << (rule.limit() / GRAINS_MIN).clamp(1, GRAIN_MAX).ilog2(),
            pool,
            held: AtomicUsize::new(0),
            has_waiters: AtomicBool::new(false),
            waiters: Mutex::default(),
            pace: favors_prompt.then(Mutex::default),
            grown: Notify::new(),
        }))
    }

    pub(crate) fn limit(&self) -> usize {
        self.0.rule.limit()
    }

    /// The part of the limit that no connection holds.
    pub(crate) fn unused(&self) -> usize {
        self.limit().saturating_sub(self.total())
    }

    /// See [`FairShare::room`].
    pub(crate) fn room(&self) -> usize {
        self.0.rule.room(self.total(), self.0.held.load(SeqCst))
    }

    pub(crate) fn admits(&self, wanted: usize) -> bool {
        self.admits_with_headroom(wanted, 0)
    }

    /// Like [`Self::admits`], as if the limit were higher by `headroom`.
    pub(crate) fn admits_with_headroom(&self, wanted: usize, headroom: usize) -> bool {
        let rule = self.0.rule;
        let held = self.0.held.load(SeqCst);
        let admits = rule.is_small(held.saturating_add(wanted))
            || rule.raised_by(headroom).admits(self.total(), held, wanted)
            || (self.is_prompt() && rule.for_prompt_holder().admits(self.total(), held, wanted));
        if !admits && held < rule.limit() / STARVED_FRACTION {
            self.0.pool.starvations.fetch_add(1, Relaxed);
        }
        admits
    }

    fn is_prompt(&self) -> bool {
        self.holds_little() && self.pace().is_some_and(|pace| !pace.was_slow)
    }

    fn pace(&self) -> Option<MutexGuard<'_, Pace>> {
        Some(self.0.pace.as_ref()?.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// How often a connection that held little was not admitted. While the count rises, the largest
    /// holders harm others.
    pub(crate) fn starvations(&self) -> usize {
        self.0.pool.starvations.load(Relaxed)
    }

    pub(crate) fn holds_little(&self) -> bool {
        self.0.rule.is_small(self.0.held.load(SeqCst))
    }

    /// Waits until this connection holds more than a little.
    pub(crate) async fn grown(&self) {
        while self.holds_little() {
            self.0.grown.notified().await;
        }
    }

    /// Counts `amount` even beyond the limit, for memory that is already allocated.
    pub(crate) fn charge(&self, amount: usize) -> Reservation {
        let mut reservation = Reservation { budget: self.clone(), amount: 0 };
        reservation.resize(amount);
        reservation
    }

    pub(crate) fn try_reserve(&self, wanted: usize) -> Option<Reservation> {
        self.admits(wanted).then(|| self.charge(wanted))
    }

    /// Waits until `wanted` is admitted.
    pub(crate) async fn reserve(&self, wanted: usize) -> Reservation {
        match self.try_reserve(wanted) {
            Some(reservation) => reservation,
            None => Box::pin(self.wait(wanted)).await,
        }
    }

    /// A connection's own releases admit its waiters in order. Those of other connections are
    /// noticed by polling.
    async fn wait(&self, wanted: usize) -> Reservation {
        let (sender, mut granted) = oneshot::channel();
        self.enqueue((wanted, sender));
        self.grant();

        // Slots need no polling: the release of the connection's last one admits a waiter.
        let since = Instant::now();
        let must_poll = !self.0.rule.admits(usize::MAX, 0, usize::MAX);
        loop {
            let result = if must_poll {
                timeout(overload_retry_delay(since.elapsed()), &mut granted).await
            } else {
                Ok((&mut granted).await)
            };
            if let Some(reservation) =
                result.ok().and_then(Result::ok).or_else(|| self.try_reserve(wanted))
            {
                return reservation;
            }
        }
    }

    fn enqueue(&self, waiter: Waiter) {
        let mut waiters = self.waiters();
        if waiters.len() == waiters.capacity() {
            waiters.retain(|(_, sender)| !sender.is_closed());
            let count = waiters.len();
            waiters.reserve(count);
        }
        waiters.push_back(waiter);
        self.0.has_waiters.store(true, SeqCst);
    }

    fn grant(&self) {
        while self.0.has_waiters.load(SeqCst) {
            let mut waiters = self.waiters();
            match waiters.pop_front() {
                None => {
                    *waiters = VecDeque::new();
                    self.0.has_waiters.store(false, SeqCst);
                }
                Some((_, sender)) if sender.is_closed() => {}
                Some((wanted, sender)) => {
                    let Some(reservation) = self.try_reserve(wanted) else {
                        return waiters.push_front((wanted, sender));
                    };
                    // A waiter that has just left drops the reservation, which calls this function.
                    drop(waiters);
                    let _ = sender.send(reservation);
                }
            }
        }
    }

    fn waiters(&self) -> MutexGuard<'_, VecDeque<Waiter>> {
        self.0.waiters.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn total(&self) -> usize {
        self.0.pool.total.load(Relaxed).max(0).cast_unsigned()
    }
}

impl Reservation {
    pub(crate) fn amount(&self) -> usize {
        self.amount
    }

    /// Returns false, and changes nothing, if growth is not admitted. See
    /// [`Budget::admits_with_headroom`].
    pub(crate) fn try_resize(&mut self, amount: usize, headroom: usize) -> bool {
        let fits = amount <= self.amount
            || self.budget.admits_with_headroom(amount - self.amount, headroom);
        if fits {
            self.resize(amount);
        }
        fits
    }

    /// Resizes even beyond the limit.
    pub(crate) fn resize(&mut self, amount: usize) {
        let account = &*self.budget.0;
        let change = amount.wrapping_sub(std::mem::replace(&mut self.amount, amount));
        if change == 0 {
            return;
        }
        let before = account.held.fetch_add(change, SeqCst);
        let after = before.wrapping_add(change);

        let [counted_before, counted_after] =
            [before, after].map(|held| (held & !(account.grain - 1)).cast_signed());
        if counted_before != counted_after {
            account.pool.total.fetch_add(counted_after - counted_before, Relaxed);
        }
        if account.rule.is_small(before) != account.rule.is_small(after)
            && let Some(mut pace) = self.budget.pace()
        {
            let grown_at =
                std::mem::replace(&mut pace.grown_at, (after > before).then(Instant::now));
            pace.was_slow = grown_at
                .map_or(pace.was_slow, |grown_at| grown_at.elapsed() > FairShare::PROMPT_TIME);
        }

        if after < before {
            self.budget.grant();
        } else if account.rule.is_small(before) && !account.rule.is_small(after) {
            account.grown.notify_one();
        }
    }

    /// Takes over `other`, which is of the same budget.
    pub(crate) fn merge(&mut self, mut other: Reservation) {
        self.amount += std::mem::take(&mut other.amount);
    }

    /// Holds the reservation until the last clone of the result is dropped.
    pub(crate) fn attach_to(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(ReservedBytes { bytes, _reservation: self })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}

struct ReservedBytes {
    bytes: Bytes,
    _reservation: Reservation,
}

impl AsRef<[u8]> for ReservedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    const MIB: usize = 1 << 20;

    #[test]
    fn flooding_connection_waits_in_order_and_a_quiet_one_does_not() {
        let flooder = Budget::new(FairShare::slots(8));
        let mut held = Vec::from_iter(std::iter::from_fn(|| flooder.try_reserve(1)));
        assert_eq!(held.len(), 4);
        let mut waiting = [(); 3].map(|()| Box::pin(flooder.reserve(1)));
        assert!(waiting.iter_mut().all(|waiter| waiter.now_or_never().is_none()));
        assert!(flooder.for_new_connection().try_reserve(1).is_some());

        let [canceled, mut second, mut third] = waiting;
        drop(canceled);
        held.pop();
        assert!((&mut third).now_or_never().is_none());
        assert!((&mut second).now_or_never().is_some() && third.now_or_never().is_some());
    }

    #[test]
    fn slow_connections_leave_room_for_a_prompt_one() {
        let responses = Budget::favoring_prompt(FairShare::bytes(64 * MIB, 0));
        let new_slow = || {
            let slow = responses.for_new_connection();
            let response = slow.charge(MIB);
            slow.pace().unwrap().grown_at = Some(Instant::now() - 2 * FairShare::PROMPT_TIME);
            drop(response);
            slow
        };
        let unread = Vec::from_iter(std::iter::from_fn(|| new_slow().try_reserve(MIB)));
        assert_eq!(unread.len(), 63);

        let response = responses.try_reserve(MIB);
        assert!(response.is_some() && !responses.admits(MIB));
        drop(response);
        assert!(responses.admits(MIB));
    }

    #[test]
    fn canceled_waiters_do_not_accumulate() {
        let budget = Budget::new(FairShare::slots(1));
        let _held = budget.charge(1);
        let mut first = Box::pin(budget.reserve(1));
        assert!((&mut first).now_or_never().is_none());
        assert!((0..1000).all(|_| budget.reserve(1).now_or_never().is_none()));
        assert!(budget.waiters().len() < 10);
    }

    #[tokio::test]
    async fn waiter_notices_the_release_of_another_connection() {
        let budget = Budget::new(FairShare::bytes(8 * MIB, 0));
        let unread = budget
            .for_new_connection()
            .charge(8 * MIB)
            .attach_to(Bytes::from_static(b"ab"))
            .slice(1..);
        let mut waiter = Box::pin(budget.reserve(MIB));
        assert!((&mut waiter).now_or_never().is_none() && budget.starvations() > 0);
        drop(unread);
        assert_eq!(waiter.await.amount(), MIB);
    }

    #[test]
    fn connection_that_waits_for_its_own_holding_is_not_starved() {
        let budget = Budget::new(FairShare::bytes(8 * MIB, 0));
        let _half = budget.charge(4 * MIB);
        assert!(!budget.admits(1) && budget.admits_with_headroom(1, MIB));
        assert_eq!(budget.starvations(), 0);
    }
}
