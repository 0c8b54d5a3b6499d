//! Reads that lack exactly one condition for their confirmation, and must wait.
//!
//! Each scenario returns whether the read was released. The mutation tests run the same scenarios
//! without that condition.

use crate::reads::{
    NO_READS, accept_bound_reads, bound_follower, contexts, established, poll_response, read, ready,
};
use crate::support::{Cluster, SingleMember, at, entry, id, millis, sent, served_reads};
use bytes::Bytes;
use consensus::{Configuration, Consensus as _, Entry, EntryKind, Input, ReadId, Role, Snapshot};
use raft::{Body, Config, Joint, Message};

pub(crate) type Configure<'a> = &'a dyn Fn(&mut Config);

#[test]
fn deposed_leader_does_not_confirm_a_later_term() {
    assert!(!poll_deposed_leader(&|_| {}));
}

pub(crate) fn poll_deposed_leader(configure: Configure<'_>) -> bool {
    let mut cluster = partitioned(5, 1, configure);
    cluster.command("cut 2-5");
    write(&mut cluster, 2, "newer");
    cluster.command("heal 1-5");
    serves_stale_read(&mut cluster, 5)
}

#[test]
fn voter_does_not_confirm_an_earlier_term() {
    assert!(!poll_voter_of_later_term(&|_| {}));
}

pub(crate) fn poll_voter_of_later_term(configure: Configure<'_>) -> bool {
    let mut cluster = partitioned(5, 2, configure);
    cluster.command("heal 2-5");
    serves_stale_read(&mut cluster, 2)
}

#[test]
fn leader_and_follower_are_no_quorum_of_five() {
    assert!(!read_in_minority(&|_| {}));
}

pub(crate) fn read_in_minority(configure: Configure<'_>) -> bool {
    serves_stale_read(&mut partitioned(5, 2, configure), 2)
}

#[test]
fn bound_request_waits_for_first_commit_of_term() {
    assert!(!read_before_first_commit(&|_| {}));
}

pub(crate) fn read_before_first_commit(configure: Configure<'_>) -> bool {
    // Only the leader learns that the write is committed.
    let mut cluster = led_by_first(3, configure);
    cluster.drops = |_, message| matches!(&message.body, Body::Append { commit: 2, .. });
    write(&mut cluster, 1, "new");

    cluster.command("isolate 1");
    cluster.drops = |_, message| matches!(&message.body, Body::Appended { .. });
    cluster.run(millis(1_500));
    assert_eq!(cluster.core(3).leader(), Some(id(2)));
    serves_stale_read(&mut cluster, 3)
}

#[test]
fn abstaining_requester_confirms_nothing() {
    assert!(!read_at_abstaining_member(&|_| {}));
}

pub(crate) fn read_at_abstaining_member(configure: Configure<'_>) -> bool {
    let mut cluster = partitioned(3, 1, configure);
    forget_second_term(&mut cluster, 3);
    cluster.command("heal 1-3");
    cluster.run(millis(200));
    assert_eq!(cluster.core(3).leader(), Some(id(1)));
    serves_stale_read(&mut cluster, 3)
}

#[test]
fn abstaining_responder_confirms_nothing() {
    assert!(!poll_abstaining_member(&|_| {}));
}

pub(crate) fn poll_abstaining_member(configure: Configure<'_>) -> bool {
    let mut cluster = partitioned(5, 2, configure);
    forget_second_term(&mut cluster, 5);
    cluster.command("heal 2-5");
    serves_stale_read(&mut cluster, 2)
}

#[test]
fn poll_needs_index_of_leader() {
    assert!(!poll_without_leader(&|_| {}));
}

pub(crate) fn poll_without_leader(configure: Configure<'_>) -> bool {
    let mut cluster = led_by_first(5, configure);
    cluster.command("cut 1-5");
    write(&mut cluster, 1, "new");
    serves_stale_read(&mut cluster, 5)
}

#[test]
fn poll_is_counted_in_membership_at_read_index() {
    assert!(!poll_with_outdated_membership(&|_| {}));
}

pub(crate) fn poll_with_outdated_membership(configure: Configure<'_>) -> bool {
    let mut follower = bound_follower(5, configure);
    let context = start_read(&mut follower, 1);
    follower.receive(2, 1, poll_response(&context, 3));
    follower.receive(3, 1, poll_response(&context, 0));

    // Members 1, 2 and 3 are a quorum of five voters, but 4 to 7 may have elected another leader.
    let changes = [entry(1, 2, "add 6"), entry(1, 3, "add 7")]
        .map(|entry| Entry { kind: EntryKind::Configuration, ..entry });
    follower.receive(2, 1, Body::Append { previous: at(1, 1), entries: changes.into(), commit: 3 });
    follower.sync();
    for voters in [6, 7] {
        follower.raft.reconfigure(
            follower.now,
            Configuration::of((1..=voters).map(id)),
            &mut follower.out,
        );
    }
    let is_released = ready(follower.step(Input::Applied { position: at(1, 3) })) == [1];

    assert!(
        is_released || ready(follower.receive(4, 1, poll_response(&context, 0))) == [1],
        "four of seven are a quorum"
    );
    is_released
}

#[test]
fn poll_responses_of_different_terms_do_not_add_up() {
    assert!(!poll_across_terms(&|_| {}));
}

pub(crate) fn poll_across_terms(configure: Configure<'_>) -> bool {
    let mut follower = bound_follower(5, configure);
    let context = start_read(&mut follower, 1);
    follower.now = follower.now + millis(10);
    follower.receive(2, 1, poll_response(&context, 1));

    // That index misses the writes of term 2. The same member leads again in term 3, when the poll
    // is repeated.
    follower.now = follower.now + millis(500);
    follower.receive(2, 3, Body::Heartbeat { commit: 1, context: Bytes::new() });
    follower.sync();
    let (_, repeated) = contexts(&follower).into_iter().find(|&(to, _)| to == 3).unwrap();
    ready(follower.receive(3, 3, poll_response(&repeated, 0))) == [1]
}

#[test]
fn response_confirms_no_later_request() {
    assert!(!respond_to_earlier_request(&|_| {}));
}

pub(crate) fn respond_to_earlier_request(configure: Configure<'_>) -> bool {
    let mut follower = bound_follower(3, configure);
    let [_, context, _] = [1, 2, 3].map(|number| start_read(&mut follower, number));
    includes_third_read(&ready(follower.receive(2, 1, Body::ReadIndexReady { context, index: 1 })))
}

#[test]
fn poll_confirms_no_later_request() {
    assert!(!complete_earlier_poll(&|_| {}));
}

pub(crate) fn complete_earlier_poll(configure: Configure<'_>) -> bool {
    let mut follower = bound_follower(5, configure);
    let [_, context, _] = [1, 2, 3].map(|number| start_read(&mut follower, number));
    follower.receive(3, 1, poll_response(&context, 0));
    includes_third_read(&ready(follower.receive(2, 1, poll_response(&context, 1))))
}

#[test]
fn echo_confirms_no_later_round() {
    assert!(!echo_earlier_round(&|_| {}));
}

pub(crate) fn echo_earlier_round(configure: Configure<'_>) -> bool {
    let mut leader = established(3, configure);
    let [_, context, _] = [1, 2, 3].map(|number| start_read(&mut leader, number));
    let released = [2, 3, 3].map(|from| {
        ready(leader.receive(from, 1, Body::HeartbeatAck { context: context.clone() }))
    });
    includes_third_read(&released.concat())
}

#[test]
fn poll_is_not_counted_in_half_of_a_joint_configuration() {
    assert!(!poll_across_snapshot(&|_| {}));
}

pub(crate) fn poll_across_snapshot(configure: Configure<'_>) -> bool {
    let mut follower = bound_follower(5, configure);
    let context = start_read(&mut follower, 1);
    follower.receive(2, 1, poll_response(&context, 5));

    // Members 1 and 2 are a quorum of the new voters only, and the snapshot does not identify the
    // old voters.
    let joint = Joint::new((1..=5).map(id), Configuration::of((1..=3).map(id)));
    let snapshot = Snapshot { position: at(1, 5), configuration: joint.members().clone() };
    let message = Message { term: 1, body: Body::InstallSnapshot { snapshot: snapshot.clone() } };
    follower.step(Input::SnapshotArrived { from: id(2), message });
    let is_released = ready(follower.step(Input::Installed { snapshot })) == [1];

    assert!(is_released || !contexts(&follower).is_empty(), "the read needs a new request");
    is_released
}

/// Returns a cluster whose leader, member 1, does not step down when partitioned. Lower ids
/// campaign first.
fn led_by_first(voters: u64, configure: Configure<'_>) -> Cluster {
    let mut cluster = Cluster::with(voters, |config| {
        config.check_quorum = false;
        config.election_timer = Some(millis(1_000 + 100 * config.id.0));
        configure(config);
    });
    // The scenarios return a stale read as their result, so the driver must not fail on it.
    cluster.command("allow-fork");
    (1..=voters).for_each(|number| accept_bound_reads(cluster.core_mut(number)));
    assert_eq!(cluster.elect(), 1);
    (1..=voters).for_each(|number| cluster.command(&format!("save {number}")));
    cluster
}

/// Returns a cluster whose first `minority` members remain in term 1, while the others have
/// committed a write in term 2.
fn partitioned(voters: u64, minority: u64, configure: Configure<'_>) -> Cluster {
    let mut cluster = led_by_first(voters, configure);
    for inside in 1..=minority {
        for outside in minority + 1..=voters {
            cluster.command(&format!("cut {inside}-{outside}"));
        }
    }

    cluster.run(millis(2_000));
    write(&mut cluster, minority + 1, "new");
    assert_eq!(cluster.core(1).role(), Role::Leader);
    cluster
}

fn write(cluster: &mut Cluster, leader: u64, data: &str) {
    cluster.propose(leader, data);
    cluster.settle();
    assert_eq!(cluster.data(leader).pop().as_deref(), Some(data));
}

/// Restarts a member, isolated and abstaining, with a disk from term 1.
fn forget_second_term(cluster: &mut Cluster, number: u64) {
    cluster.command(&format!("isolate {number}"));
    cluster.command(&format!("revert {number}"));
    cluster.config_mut(number).abstains = true;
    cluster.command(&format!("restart {number}"));
    accept_bound_reads(cluster.core_mut(number));
}

/// Reads at a member that has missed a write.
fn serves_stale_read(cluster: &mut Cluster, number: u64) -> bool {
    let before = cluster.outputs(number).len();
    cluster.step(number, Input::Read { id: ReadId(1) });
    assert!(!sent(&cluster.outputs(number)[before..]).is_empty(), "no request was sent");
    cluster.settle();
    assert!(cluster.running().any(|other| cluster.data(other).len() > cluster.data(number).len()));
    !served_reads(cluster, number).is_empty()
}

/// Submits a read late enough for a request or round of its own, and returns the context.
fn start_read(member: &mut SingleMember, number: u64) -> Bytes {
    member.now = member.now + millis(1);
    assert_eq!(read(member, number), NO_READS);
    contexts(member)[0].1.clone()
}

fn includes_third_read(released: &[u64]) -> bool {
    assert!(
        released.starts_with(&[1, 2]),
        "the confirmation of read 2 also covers read 1: {released:?}"
    );
    released.contains(&3)
}
