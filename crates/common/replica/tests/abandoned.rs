//! Writes whose calls end before they leave the member.

use crate::resubmit::{SETTLE, cluster};
use replica::{CallGuard, Event, Rejection, RequestResult, RequestToken};
use std::time::Duration;

#[test]
fn write_that_waits_for_a_leader_is_dropped_with_its_call() {
    let (mut cluster, [leader, follower, _]) = cluster();
    cluster.isolate(follower);
    cluster.advance(Duration::from_secs(5));
    cluster.write(follower, "before");
    let token = cluster.write_in_call(follower, "abandoned", &CallGuard::begin());
    cluster.write(follower, "after");

    cluster.blocked_links.clear();
    cluster.advance(SETTLE);
    assert_eq!(cluster.items(leader), ["before", "after"]);
    assert_eq!(
        cluster.response(follower, token),
        Some(&RequestResult::Rejected(Rejection::NeverSent))
    );
}

#[test]
fn write_that_waits_for_the_protocol_is_dropped_with_its_call() {
    for role in 0..2 {
        let (mut cluster, members) = cluster();
        let member = members[role];
        let call = CallGuard::begin();
        let now = cluster.now;
        let event =
            Event::CancelableRequests(vec![(RequestToken(99), "abandoned".into(), call.handle())]);
        cluster.member(member).run_replica(now, event);
        drop(call);

        cluster.write(member, "after");
        cluster.advance(SETTLE);
        assert_eq!(cluster.items(member), ["after"]);
        assert_eq!(
            cluster.response(member, RequestToken(99)),
            Some(&RequestResult::Rejected(Rejection::NeverSent))
        );
    }
}
