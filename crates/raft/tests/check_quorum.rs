//! A leader stays only while a quorum responds to both appends and heartbeats, but a slow quorum is
//! not a lost one.

use crate::support::{Cluster, id, is_snapshot, millis};
use consensus::{Consensus as _, Input, NodeId, Output, Role};
use raft::{Body, Decision, Message};

/// A cluster that member 1 leads in term 1.
fn led_by_first(members: u64) -> Cluster {
    let mut cluster = Cluster::with(members, |config| {
        config.election_timer = (config.id == id(1)).then_some(millis(1_300))
    });
    assert_eq!(cluster.elect(), 1);
    cluster.run(millis(200));
    cluster
}

fn is_append_of_first(from: NodeId, message: &Message) -> bool {
    from == id(1) && matches!(message.body, Body::Append { .. })
}

fn first_still_leads(cluster: &Cluster) -> bool {
    (cluster.core(1).role(), cluster.core(1).term()) == (Role::Leader, 1)
}

#[test]
fn leader_whose_appends_are_lost_transfers_leadership() {
    for members in [3, 5] {
        let mut cluster = led_by_first(members);
        cluster.drops = is_append_of_first;
        cluster.propose(1, "lost");
        cluster.run(millis(1_900));
        assert!(first_still_leads(&cluster));
        cluster.run(millis(300));
        assert_eq!(
            cluster.leader(),
            Some(2),
            "the election must not wait for the followers' leases"
        );
        cluster.propose(2, "committed");
        cluster.run(millis(10_000));
        assert_eq!((cluster.leader(), cluster.data(1)), (Some(2), vec!["committed".to_owned()]));
    }
}

#[test]
fn leader_whose_heartbeats_are_lost_is_replaced_although_appends_succeed() {
    let mut cluster = led_by_first(3);
    cluster.drops = |from, message| from == id(1) && !matches!(&message.body, Body::Append { .. });
    for _ in 0..40 {
        cluster.propose(1, "x");
        cluster.run(millis(100));
    }
    assert!(matches!(cluster.leader(), Some(2 | 3)));
}

#[test]
fn leader_waits_longer_if_its_followers_need_it_for_a_quorum() {
    let mut cluster = led_by_first(3);
    cluster.command("crash 3");
    cluster.drops = is_append_of_first;
    cluster.propose(1, "delayed");
    cluster.run(millis(6_900));
    assert!(first_still_leads(&cluster));
    cluster.run(millis(300));
    assert!(!first_still_leads(&cluster));
}

#[test]
fn leader_stays_if_only_a_minority_loses_appends() {
    let mut cluster = led_by_first(3);
    cluster.drops =
        |from, message| from == id(3) && !matches!(&message.body, Body::HeartbeatAck { .. });
    cluster.propose(1, "x");
    cluster.run(millis(20_000));
    assert!(first_still_leads(&cluster));
}

#[test]
fn lost_commit_announcement_does_not_depose_an_idle_leader() {
    let mut cluster = led_by_first(3);
    cluster.drops =
        |_, message| matches!(&message.body, Body::Append { entries, .. } if entries.is_empty());
    cluster.propose(1, "x");
    cluster.run(millis(20_000));
    assert!(first_still_leads(&cluster));
}

#[test]
fn large_append_gets_time_to_cross_a_slow_link() {
    let mut cluster = led_by_first(3);
    cluster.drops = is_append_of_first;
    cluster.propose(1, &"x".repeat(160_000));
    cluster.run(millis(11_900));
    assert!(first_still_leads(&cluster));
    cluster.run(millis(300));
    assert_eq!(cluster.leader(), Some(2));
}

#[test]
fn acknowledged_large_append_extends_no_timeout() {
    let mut cluster = led_by_first(3);
    cluster.propose(1, &"x".repeat(160_000));
    cluster.run(millis(100));
    cluster.drops = is_append_of_first;
    cluster.propose(1, "lost");
    cluster.run(millis(2_200));
    assert_eq!(cluster.leader(), Some(2));
}

#[test]
fn leader_outlasts_slow_follower_disks_but_not_hung_ones() {
    let mut cluster = led_by_first(3);
    cluster.command("disk 2 manual");
    cluster.command("disk 3 manual");
    cluster.propose(1, "slow");
    cluster.run(millis(9_000));
    cluster.sync(2, usize::MAX);
    cluster.sync(3, usize::MAX);
    cluster.run(millis(100));
    assert!(first_still_leads(&cluster));
    assert_eq!(cluster.data(1), ["slow"]);
    cluster.propose(1, "hung");
    cluster.run(millis(12_500));
    assert_eq!(cluster.leader(), None);
}

#[test]
fn leader_waits_while_its_quorum_receives_and_installs_a_snapshot() {
    let mut cluster = led_by_first(3);
    cluster.command("isolate 3");
    cluster.propose(1, "x");
    cluster.run(millis(3_000));
    cluster.command("snapshot 1");
    cluster.command("disk 3 slow-install");
    cluster.holds = is_snapshot;
    cluster.command("heal");
    cluster.command("crash 2");
    cluster.propose(1, "y");
    cluster.run(millis(20_000));
    assert!(first_still_leads(&cluster));
    let snapshot = cluster.take(|it| is_snapshot(&it.message)).expect("a snapshot is in transit");
    cluster.deliver(snapshot);
    cluster.run(millis(20_000));
    assert!(first_still_leads(&cluster));
    let installs =
        cluster.outputs(3).iter().filter(|it| matches!(it, Output::InstallSnapshot { .. }));
    assert_eq!(
        (installs.count(), cluster.core(1).commit_index()),
        (1, 2),
        "the installation is pending"
    );
}

#[test]
fn quorum_timeout_is_longer_for_a_minute_after_a_stall() {
    let steps_down_in_outage = |cluster: &mut Cluster, outage_ms| {
        cluster.drops = |from, _| from != id(1);
        cluster.run(millis(outage_ms));
        cluster.drops = |_, _| false;
        cluster.run(millis(100));
        cluster.decisions(1).any(|decision| matches!(decision, Decision::SteppedDown { .. }))
    };
    assert!(steps_down_in_outage(&mut led_by_first(3), 1_100));
    for (healthy_ms, outage_ms, steps_down) in
        [(50_000, 1_500, false), (50_000, 1_800, true), (60_000, 1_100, true)]
    {
        let mut cluster = led_by_first(3);
        assert!(!steps_down_in_outage(&mut cluster, 300));
        cluster.run(millis(healthy_ms));
        assert_eq!(
            steps_down_in_outage(&mut cluster, outage_ms),
            steps_down,
            "{outage_ms} ms after {healthy_ms} ms"
        );
    }
}

/// A driver proposes without firing the timer first if the deadline has not passed, and relies on
/// `next()`.
#[test]
fn deadline_announces_a_step_down_when_the_longer_quorum_timeout_ends() {
    let mut cluster = led_by_first(3);
    cluster.drops = |from, _| from != id(1);
    cluster.run(millis(450));
    // The stall ends between two heartbeats.
    cluster.drops = |_, _| false;
    cluster.propose(1, "x");
    cluster.settle();
    cluster.run(millis(58_700));

    cluster.drops = |from, _| from != id(1);
    cluster.run(millis(1_290));
    assert!(first_still_leads(&cluster));

    let deadline = cluster.core(1).deadline();
    cluster.set_time(cluster.now() + millis(20));
    cluster.step(1, Input::Timeout);
    assert!(!first_still_leads(&cluster));
    assert!(deadline <= cluster.now(), "the leader stepped down before its deadline");
}
