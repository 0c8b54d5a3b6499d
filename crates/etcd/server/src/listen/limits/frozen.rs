//! The last resort against clients that have stopped reading. The rule bounds each of them, but
//! many can fill the memory for good.
//!
//! Memory is taken back only if a connection that holds less than a sixteenth of it has to wait. A
//! client on a slow or lossy link is not frozen: the member asks the kernel whether data is in
//! flight. Nor is a client that reads some of its streams.

use crate::budget::Budget;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Minimum time in which a client has transferred nothing before it loses memory that others wait
/// for.
pub(crate) const FROZEN_TIME: Duration = Duration::from_secs(30);
/// Interval between checks. Every waiter asks at least once in this time.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Completes once a connection has held response memory for `frozen_time` without accepting a byte,
/// and a connection that holds little is waiting. `idle_time` is the time since the client last
/// accepted one.
pub(crate) async fn harms_others(
    responses: &Budget,
    frozen_time: Duration,
    idle_time: impl Fn() -> Duration,
) {
    loop {
        responses.grown().await;
        let since = Instant::now();
        while !responses.holds_little() {
            let starvations = responses.starvations();
            sleep(CHECK_INTERVAL.min(frozen_time)).await;
            let is_harmful = responses.starvations() != starvations && !responses.holds_little();
            if is_harmful && since.elapsed().min(idle_time()) >= frozen_time {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use replica::FairShare;
    use std::cell::Cell;
    use std::pin::pin;
    use tokio::time::timeout;

    #[tokio::test]
    async fn only_an_idle_client_that_others_wait_for_is_closed() {
        const FROZEN: Duration = Duration::from_millis(10);
        let holder = Budget::new(FairShare::bytes(1 << 20, 0));
        let other = holder.for_new_connection();
        let _unread = holder.charge(1 << 20);
        let idle_time = Cell::new(Duration::MAX);
        let mut closed = pin!(harms_others(&holder, FROZEN, || idle_time.get()));
        assert!(timeout(10 * FROZEN, &mut closed).await.is_err(), "no connection waits");

        idle_time.set(Duration::ZERO);
        let mut waiter = pin!(other.reserve(100 << 10));
        let mut closed = pin!(async {
            tokio::select! {
                () = closed => {}
                _ = &mut waiter => panic!("the memory is full"),
            }
        });
        assert!(timeout(10 * FROZEN, &mut closed).await.is_err(), "the client is reading");
        idle_time.set(Duration::MAX);
        closed.await;
    }
}
