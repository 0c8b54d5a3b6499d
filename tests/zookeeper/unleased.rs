//! Session expiry beside a server that serves until syncLimit.

use crate::support::wait;
use crate::support::zookeeper::client::{Client, create, get};
use crate::support::zookeeper::{Ensemble, Kind, Setup, TICK_MS};
use std::time::{Duration, Instant};
use znodes::CreateMode;

const SYNC_LIMIT: u64 = 15;
const SESSION_TIMEOUT: Duration = Duration::from_secs(2);

/// The observer is paused, so the voters cannot tell whether it still serves the holder of a lock.
pub fn assert_lock_outlasts_sync_limit(observer: Kind) {
    let setup =
        Setup { observers: 1, settings: &[&format!("syncLimit={SYNC_LIMIT}")], ..Setup::default() };
    let mut ensemble =
        Ensemble::prepare(&[Kind::Quorate, Kind::Quorate, Kind::Quorate, observer], &setup);
    let mut lines: Vec<String> =
        ensemble.servers.iter().map(|server| server.line.clone()).collect();
    lines.extend(["quorate.electionHoldMs=0", "quorate.failureDetector=false"].map(str::to_owned));
    if !observer.is_java() {
        ensemble.servers[3].set_membership(&lines);
    }
    ensemble.respawn_all();
    let leader = ensemble.leader();
    let mut holder = Client::connect(ensemble.servers[3].client, None, SESSION_TIMEOUT);
    holder.write(create("/lock", 0, CreateMode::Ephemeral { sequential: false }));

    let failed_at = Instant::now();
    ensemble.servers[3].pause();
    ensemble.servers[leader].kill();
    ensemble.servers[3].kill();
    ensemble.wait_serving();
    let mut rival = Client::new(&ensemble.servers[ensemble.leader()]);
    wait("the lock to be released", || {
        rival.request(get(1, "/lock")).expect("connection is open").is_err()
    });
    let elapsed = failed_at.elapsed();
    assert!(
        elapsed >= Duration::from_millis(TICK_MS * SYNC_LIMIT) + SESSION_TIMEOUT,
        "released after {elapsed:?}"
    );
}

#[test]
fn new_leader_waits_for_an_observer_without_session_leases() {
    assert_lock_outlasts_sync_limit(Kind::Quorate);
}
