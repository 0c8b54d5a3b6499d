//! Requests that a leader does not propose, and writes that time out.

use crate::harness::{Cluster, is_applied};
use consensus::{Input, LinkKind, LinkLoss};
use replica::{CallGuard, Event, Options};
use std::time::Duration;

#[test]
fn paused_leader_proposes_a_forwarded_change_when_it_resumes() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    let follower = cluster.follower();
    cluster.advance(Duration::from_millis(500));
    let epoch = cluster.member(leader).replica.status().epoch;

    // The replica submits the change before it learns of the pause.
    cluster.member(leader).is_busy = true;
    let change = cluster.write(follower, "change");
    cluster.deliver();
    cluster.now = cluster.now + Duration::from_millis(300);
    cluster.member(leader).is_busy = false;
    cluster.step(leader, Input::Timeout);
    cluster.advance(Duration::from_millis(500));

    let write = cluster.write(follower, "later");
    cluster.advance(Duration::from_millis(500));
    assert_eq!(cluster.member(leader).replica.status().epoch, epoch);
    assert!(
        is_applied(cluster.response(follower, change))
            && is_applied(cluster.response(follower, write))
    );
}

/// A leader of release 0.3.0 returns a change after a pause, and keeps leading.
#[test]
fn returned_change_waits_for_the_next_leader_and_delays_no_write() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    let follower = cluster.follower();
    cluster.advance(Duration::from_millis(500));
    let change = cluster.write(follower, "change");
    let (.., message) = cluster.in_flight.pop_front().expect("the change was forwarded");
    cluster.step(follower, Input::Receive { from: leader, message });

    let write = cluster.write(follower, "later");
    cluster.advance(Duration::from_millis(500));
    assert!(is_applied(cluster.response(follower, write)));
    assert_eq!(cluster.response(follower, change), None);

    cluster.kill(leader);
    cluster.advance(Duration::from_secs(5));
    assert!(is_applied(cluster.response(follower, change)));
    assert_eq!(cluster.items(follower), ["later", "change"]);
}

#[test]
fn status_reports_a_timeout_until_a_write_completes() {
    let mut cluster = Cluster::new(&Options::default());
    let follower = cluster.follower();
    cluster.advance(Duration::from_millis(500));
    cluster.write(follower, "lost");
    cluster.in_flight.clear();
    cluster.advance(Duration::from_secs(6));
    assert_eq!(cluster.member(follower).replica.status().write_timed_out_at, None);
    cluster.advance(Duration::from_secs(2));
    assert!(cluster.member(follower).replica.status().write_timed_out_at.is_some());

    cluster.write(follower, "applied");
    cluster.advance(Duration::from_millis(500));
    assert_eq!(cluster.member(follower).replica.status().write_timed_out_at, None);
}

#[test]
fn canceled_write_counts_as_a_timeout_only_after_a_long_wait() {
    for (waited_ms, counts) in [(100, false), (1_500, true)] {
        let mut cluster = Cluster::new(&Options::default());
        let leader = cluster.leader();
        let follower = cluster.follower();
        cluster.advance(Duration::from_millis(500));
        cluster.step(
            follower,
            Input::Disconnected { peer: leader, link: LinkKind::Peer, cause: LinkLoss::Lost },
        );

        let call = CallGuard::begin();
        cluster.write_in_call(follower, "unsent", &call);
        cluster.advance(Duration::from_millis(waited_ms));
        drop(call);
        cluster.send_event(follower, Event::Timeout);
        assert_eq!(cluster.member(follower).replica.status().write_timed_out_at.is_some(), counts);
    }
}
