//! Single decisions that the simulation does not reach.

use reconciler::{
    Action, Change, Joining, Lineage, Member, Pod, PodNames, Poll, Probe, Report, ServerState,
    Sizes, Volume,
};
use reconciler::{Marks, RecoveryRejection, Start, Wait, check_recovery, check_scale_down};
use std::time::Duration;

const THREE: Sizes = Sizes { desired: 3, replicas: 3 };

fn names() -> PodNames {
    PodNames::parse("etcd-0", "members.default.svc").unwrap().0
}

fn empty(ordinal: u8, ticket: u64) -> Probe {
    Probe::Responded(
        Pod::new(
            names(),
            ordinal,
            Joining::AsLearner,
            THREE,
            Volume::Empty { ticket },
            Marks::default(),
        )
        .report(),
    )
}

/// The action of a leader whose members have these hosts and are active or not.
fn decide(sizes: Sizes, members: &[(&str, bool)], probes: &[Probe]) -> Option<Change> {
    let member = |(id, &(host, is_active)): (u64, &(&str, bool))| Member {
        id,
        host: host.into(),
        is_voter: true,
        is_active,
    };
    let members = (1..).zip(members).map(member).collect();
    let server = ServerState {
        id: 1,
        members,
        is_serving: true,
        is_leader: true,
        is_confirmed: true,
        ..ServerState::default()
    };
    let mut pod = Pod::new(
        names(),
        0,
        Joining::AsLearner,
        sizes,
        Volume::Data(Lineage::default()),
        Marks::default(),
    );
    let mut step = || {
        pod.step(Duration::ZERO, sizes, Poll::new(&names(), probes.to_vec()), Some(server.clone()))
    };
    assert_eq!(step(), Some(Action::Start(Start::Resume)));
    match step()? {
        Action::Change { change, .. } => Some(change),
        other => panic!("{other:?}"),
    }
}

#[test]
fn pod_name_needs_an_ordinal() {
    assert_eq!(
        PodNames::parse("My-etcd-12", "Members.svc.")
            .map(|(names, ordinal)| names.host(ordinal))
            .unwrap(),
        "my-etcd-12.members.svc"
    );
    for pod in ["etcd", "etcd-", "-1", "etcd-01", "etcd-+1", "etcd-300", "a.b-1", "a b-1"] {
        assert!(
            PodNames::parse(pod, "members").unwrap_err().to_string().contains("such as etcd-0"),
            "{pod}"
        );
    }
    for service in ["", "a..b", "http://members", "members:2380"] {
        assert!(
            PodNames::parse("etcd-0", service)
                .unwrap_err()
                .to_string()
                .contains("expected a DNS name"),
            "{service}"
        );
    }
}

#[test]
fn only_whole_labels_match_a_pod() {
    let hosts = [
        "etcd-1",
        "ETCD-1.members",
        "etcd-1.members.default.svc.",
        "etcd-1.mem",
        "etcd-1.members.other",
        "etcd-10",
        "",
    ];
    assert_eq!(
        hosts.map(|host| names().ordinal(host)),
        [Some(1), Some(1), Some(1), None, None, None, None]
    );
}

#[test]
fn abandoned_pod_with_an_empty_volume_does_not_displace_an_active_member() {
    let probes = [Probe::Absent, Probe::Absent, empty(2, 77)];
    assert_eq!(
        decide(THREE, &[("etcd-0", true), ("etcd-1", true), ("etcd-2", true)], &probes),
        None
    );
    assert_eq!(
        decide(THREE, &[("etcd-0", true), ("etcd-1", true), ("etcd-2", false)], &probes),
        Some(Change::Remove { id: 3 })
    );
}

#[test]
fn member_outside_the_stateful_set_is_never_removed() {
    let one = Sizes { desired: 1, replicas: 1 };
    assert_eq!(
        decide(one, &[("etcd-0", true), ("vm.example", true), ("etcd-1.elsewhere", false)], &[]),
        None
    );
}

#[test]
fn scale_down_keeps_active_members_while_those_that_stay_lack_a_quorum() {
    let members = |is_active| {
        [
            ("etcd-0", true),
            ("etcd-1", is_active),
            ("etcd-2", false),
            ("etcd-3", true),
            ("etcd-4", true),
        ]
    };
    assert_eq!(decide(THREE, &members(false), &[]), None);
    assert_eq!(decide(THREE, &members(true), &[]), Some(Change::Remove { id: 5 }));
}

#[test]
fn bootstrap_needs_the_same_empty_pods_in_two_polls() {
    let mut pod = Pod::new(
        names(),
        0,
        Joining::AsLearner,
        THREE,
        Volume::Empty { ticket: 10 },
        Marks::default(),
    );
    let mut step = |ticket| {
        pod.step(
            Duration::ZERO,
            THREE,
            Poll::new(&names(), [empty(0, 10), empty(1, 11), empty(2, ticket)]),
            None,
        )
    };
    assert_eq!([step(12), step(13)], [None, None]);
    assert!(matches!(step(13), Some(Action::Start(Start::Bootstrap(_)))));
}

#[test]
fn upgrade_of_a_broken_cluster_is_not_blocked() {
    let down = || Poll::new(&names(), vec![Probe::Unreachable("refused".into()); 3]);
    assert_eq!(check_scale_down(&names(), THREE, &down()), Ok(()));
    assert!(
        check_scale_down(&names(), Sizes { desired: 1, replicas: 3 }, &Poll::default()).is_err()
    );
}

#[test]
fn report_of_another_pod_counts_as_silence() {
    let Probe::Responded(report) = empty(1, 11) else { unreachable!() };
    let other_release =
        Probe::Responded(Report { host: "etcd-1.members.other.svc".into(), ..report });
    let poll = Poll::new(&names(), [empty(2, 12), other_release, empty(2, 12)]);
    assert_eq!([0, 1, 2].map(|ordinal| poll.report(ordinal).is_some()), [false, false, true]);
}

const OLD: Lineage = Lineage { id: 1, parent: None, earlier: [None; 3] };
const OTHER: Lineage = Lineage { id: 2, parent: None, earlier: [None; 3] };
const RECOVERED: Lineage = Lineage { id: 3, parent: Some(1), earlier: [None; 3] };

fn members(ordinals: &[u8]) -> Vec<Member> {
    ordinals
        .iter()
        .map(|&ordinal| Member {
            id: ordinal.into(),
            host: names().host(ordinal),
            is_voter: true,
            is_active: true,
        })
        .collect()
}

fn server(ordinal: u8, voters: &[u8], leads: bool) -> ServerState {
    ServerState {
        id: ordinal.into(),
        members: members(voters),
        position: (1, 1),
        is_serving: leads,
        is_leader: leads,
        ..ServerState::default()
    }
}

fn stopped(ordinal: u8, lineage: Lineage, marks: Marks) -> Pod {
    Pod::new(names(), ordinal, Joining::AsFollower, THREE, Volume::Data(lineage), marks)
}

fn running(lineage: Lineage, server: ServerState) -> Probe {
    let report = stopped(server.id as u8, lineage, Marks::default()).report();
    Probe::Responded(Report { server: Some(server), ..report })
}

/// Runs a round of pod 2.
fn round(
    pod: &mut Pod,
    [first, second]: [Probe; 2],
    server: Option<ServerState>,
) -> Option<Action> {
    pod.step(
        Duration::ZERO,
        THREE,
        Poll::new(&names(), [first, second, Probe::Responded(pod.report())]),
        server,
    )
}

#[test]
fn foreign_data_stays_unused_while_the_other_cluster_restarts() {
    let mut pod = stopped(2, OLD, Marks::default());
    assert_eq!(round(&mut pod, [running(OTHER, server(0, &[0], true)), empty(1, 11)], None), None);
    let mut pod = stopped(2, OLD, pod.marks());
    assert_eq!(round(&mut pod, [Probe::Absent, empty(1, 11)], None), None);
    assert_eq!(round(&mut pod, [running(OTHER, server(0, &[0], false)), empty(1, 11)], None), None);
    assert_eq!(pod.wait(), Some(Wait::ForeignData));
    // The operator has deleted the other cluster.
    assert_eq!(
        round(&mut pod, [empty(0, 10), empty(1, 11)], None),
        Some(Action::Start(Start::Resume))
    );
}

#[test]
fn recovered_data_starts_although_the_old_volumes_have_a_leader() {
    let mut pod = stopped(2, RECOVERED, Marks::default());
    let old = |ordinal| running(OLD, server(ordinal, &[0, 1, 2], ordinal == 0));
    assert_eq!(round(&mut pod, [old(0), old(1)], None), Some(Action::Start(Start::Resume)));
}

#[test]
fn recovered_data_that_an_earlier_release_displaced_stays_stopped() {
    let mut pod = stopped(2, RECOVERED, Marks { is_foreign: true, ..Marks::default() });
    let old = |ordinal| running(OLD, server(ordinal, &[0, 1, 2], ordinal == 0));
    assert_eq!(round(&mut pod, [old(0), old(1)], None), None);
}

#[test]
fn sole_member_waits_for_a_joiner_that_may_have_been_added() {
    let mut pod = stopped(2, OLD, Marks::default());
    for has_leader in [false, true] {
        let joiner = running(OLD, ServerState { is_serving: has_leader, ..server(0, &[2], false) });
        round(&mut pod, [joiner, empty(1, 11)], Some(server(2, &[2], true)));
        assert_eq!(pod.admits_clients(), has_leader);
    }
}

#[test]
fn serving_cluster_stops_only_for_a_later_quorum() {
    let mut pod = stopped(2, OLD, Marks::default());
    let alone = || Some(ServerState { is_confirmed: true, ..server(2, &[2], true) });
    let later =
        |ordinal| running(OLD, ServerState { version: 9, ..server(ordinal, &[0, 1, 2], false) });
    assert_eq!(
        round(&mut pod, [Probe::Absent, Probe::Absent], None),
        Some(Action::Start(Start::Resume))
    );
    assert_eq!(round(&mut pod, [Probe::Absent, Probe::Absent], alone()), None);
    assert_eq!(round(&mut pod, [later(0), Probe::Absent], alone()), None);
    assert_eq!(round(&mut pod, [later(0), later(1)], alone()), Some(Action::Restart));
}

#[test]
fn recovered_cluster_stops_the_old_one() {
    let recovered = |leads| [running(RECOVERED, server(0, &[0], leads)), empty(1, 11)];
    let mut pod = stopped(2, OLD, Marks::default());
    assert_eq!(
        round(&mut pod, [Probe::Absent, Probe::Absent], None),
        Some(Action::Start(Start::Resume))
    );
    assert_eq!(
        round(&mut pod, recovered(true), Some(server(2, &[0, 1, 2], true))),
        Some(Action::Restart)
    );
    let mut pod = stopped(2, OLD, pod.marks());
    assert_eq!(round(&mut pod, recovered(false), None), None);
    assert_eq!(round(&mut pod, recovered(true), None), Some(Action::SetDataAside));
}

#[test]
fn recovery_counts_an_uncommitted_membership() {
    let check = |pending| {
        let survivor = running(OLD, ServerState { pending, ..server(0, &[0], false) });
        let poll = Poll::new(&names(), [survivor, empty(1, 11), empty(2, 12)]);
        check_recovery(&names(), 0, THREE, [&poll, &poll])
    };
    assert_eq!(check(vec![]), Err(RecoveryRejection::QuorumPossible));
    assert_eq!(check(vec![members(&[0, 1])]), Ok(OLD));
}

#[test]
fn readiness_returns_during_a_poll() {
    let mut pod = stopped(2, OLD, Marks::default());
    round(&mut pod, [Probe::Absent, Probe::Absent], None);
    pod.observe(Duration::ZERO, Some(server(2, &[0, 1, 2], true)));
    assert_eq!(pod.report().problem, None);
}

fn with(probe: Probe, edit: impl FnOnce(&mut Report)) -> Probe {
    let Probe::Responded(mut report) = probe else { unreachable!() };
    edit(&mut report);
    Probe::Responded(report)
}

/// Runs ZooKeeper's pod 0 through a round for each state. Returns the last action, and whether a
/// pod is admitted.
fn lead(states: &[ServerState], probes: &[Probe]) -> (Option<Action>, bool) {
    let mut pod = stopped(0, OLD, Marks::default());
    pod.step(Duration::ZERO, THREE, Poll::default(), None);
    let actions = states.iter().map(|state| {
        pod.step(Duration::ZERO, THREE, Poll::new(&names(), probes.to_vec()), Some(state.clone()))
    });
    (actions.collect::<Vec<_>>().pop().flatten(), pod.report().admission.is_some())
}

#[test]
fn leader_acts_only_on_a_membership_that_was_confirmed_before_and_after_the_poll() {
    let unconfirmed = server(0, &[0, 1], true);
    let confirmed = ServerState { is_confirmed: true, ..unconfirmed.clone() };
    let admits = |states: [&ServerState; 2]| {
        lead(&states.map(Clone::clone), &[Probe::Absent, Probe::Absent, empty(2, 12)]).1
    };
    assert!(admits([&confirmed, &confirmed]));
    assert!(!admits([&unconfirmed, &confirmed]) && !admits([&confirmed, &unconfirmed]));
    assert!(!admits([&ServerState { version: 1, ..confirmed.clone() }, &confirmed]));
    assert!(!admits([
        &ServerState { members: members(&[0, 1, 2]), ..confirmed.clone() },
        &confirmed
    ]));
}

#[test]
fn follower_is_added_only_if_it_serves_this_history_and_all_pods_want_it() {
    let states = vec![ServerState { is_confirmed: true, ..server(0, &[0, 1], true) }; 2];
    let follower = |lineage, is_serving| {
        running(lineage, ServerState { is_serving, ..server(2, &[0, 1], false) })
    };
    let leader = || running(OLD, server(0, &[0, 1], true));
    let adds = |second, third| lead(&states, &[leader(), second, third]).0.is_some();
    assert!(adds(Probe::Absent, follower(OLD, true)));
    assert!(
        !adds(Probe::Absent, follower(OTHER, true)) && !adds(Probe::Absent, follower(OLD, false))
    );
    assert!(!adds(
        with(running(OLD, server(1, &[0, 1], false)), |report| report.size = 2),
        follower(OLD, true)
    ));
}

#[test]
fn removal_leaves_an_active_quorum() {
    let lost = [Probe::Absent, Probe::Absent, empty(2, 12)];
    assert_eq!(
        decide(THREE, &[("etcd-0", true), ("etcd-1", false), ("etcd-2", false)], &lost),
        None
    );
    let two = Sizes { desired: 2, replicas: 3 };
    assert_eq!(decide(two, &[("etcd-0", true), ("etcd-1", false), ("etcd-2", false)], &[]), None);
    let all = [("etcd-0", true), ("etcd-1", true), ("etcd-2", true)];
    assert_eq!(decide(two, &all, &[]), Some(Change::Remove { id: 3 }));
    // Pod 1 still has the size 3.
    assert_eq!(
        decide(two, &all, &[Probe::Absent, running(OLD, server(1, &[0, 1, 2], false))]),
        None
    );
}

#[test]
fn recovery_needs_proof_that_no_quorum_exists() {
    use RecoveryRejection::*;
    let survivor = |ordinal, index| {
        running(OLD, ServerState { position: (1, index), ..server(ordinal, &[0, 1, 2, 3], false) })
    };
    let poll = |third, fourth| Poll::new(&names(), [survivor(0, 5), empty(1, 11), third, fourth]);
    let check = |earlier: &Poll, poll: &Poll| {
        check_recovery(&names(), 0, Sizes { desired: 4, replicas: 4 }, [earlier, poll])
    };
    let safe = poll(empty(2, 12), survivor(3, 4));
    assert_eq!(check(&safe, &safe), Ok(OLD));
    assert_eq!(check(&poll(empty(2, 99), survivor(3, 4)), &safe), Err(QuorumPossible));
    for (third, fourth, rejection) in [
        (survivor(2, 4), survivor(3, 4), QuorumPossible),
        (empty(2, 12), survivor(3, 6), BetterSurvivor(3)),
        (empty(2, 12), running(OTHER, server(3, &[3], false)), MixedHistories),
        (empty(2, 12), Probe::Absent, Silent(3)),
        (empty(2, 12), with(survivor(3, 4), |report| report.server = None), Silent(3)),
        (empty(2, 12), running(OLD, server(3, &[], false)), Silent(3)),
        (empty(2, 12), running(OLD, server(3, &[3], true)), HasLeader(3)),
    ] {
        let poll = poll(third, fourth);
        assert_eq!(check(&poll, &poll), Err(rejection));
    }
}

#[test]
fn scale_down_waits_for_every_pod_that_stays() {
    let pod = |ordinal, voters: &[u8], leads| {
        with(running(OLD, server(ordinal, voters, leads)), |report| {
            (report.size, report.problem) = (2, None)
        })
    };
    let check = |probes: [Probe; 2]| {
        check_scale_down(&names(), Sizes { desired: 2, replicas: 3 }, &Poll::new(&names(), probes))
    };
    let leader = || pod(0, &[0, 1], true);
    let follower = || pod(1, &[0, 1], false);
    assert_eq!(check([leader(), follower()]), Ok(()));
    for (probes, reason) in [
        ([pod(0, &[0, 1], false), follower()], "no leader"),
        ([leader(), with(follower(), |report| report.size = 3)], "still has the size 3"),
        ([leader(), pod(1, &[0, 1, 2], false)], "etcd-2 is still a member"),
        (
            [leader(), with(follower(), |report| report.problem = Some(String::new()))],
            "etcd-1 is not ready",
        ),
        ([leader(), Probe::Absent], "etcd-1 is not ready"),
    ] {
        assert!(check(probes).unwrap_err().to_string().contains(reason), "{reason}");
    }
}

/// Whether pod 2, restarted as the only member, admits clients after each round. A round has a time
/// in seconds and pod 0's probe.
fn admits<const N: usize>(rounds: [(u64, Probe); N]) -> [bool; N] {
    let mut pod = stopped(2, OLD, Marks::default());
    pod.step(Duration::ZERO, THREE, Poll::default(), None);
    rounds.map(|(seconds, probe)| {
        pod.step(
            Duration::from_secs(seconds),
            THREE,
            Poll::new(&names(), [probe, empty(1, 11)]),
            Some(server(2, &[2], true)),
        );
        pod.admits_clients()
    })
}

fn later(cluster: u64) -> Probe {
    running(OLD, ServerState { version: 3, cluster, ..server(0, &[0, 1, 2], false) })
}

#[test]
fn sole_member_does_not_wait_for_a_silent_pod() {
    for probe in [Probe::Absent, Probe::Unreachable(String::new())] {
        assert_eq!(admits([(0, probe)]), [true]);
    }
}

#[test]
fn sole_member_waits_for_a_server_that_has_not_read_its_membership() {
    assert_eq!(
        admits([(0, running(OLD, server(0, &[], false))), (1, empty(0, 10))]),
        [false, true]
    );
}

/// Pod 0 as a follower of the sole member, from outside the membership.
fn joiner(is_serving: bool, position: (u64, u64)) -> Probe {
    running(OLD, ServerState { is_serving, position, ..server(0, &[2], false) })
}

#[test]
fn outdated_report_of_a_joiner_does_not_open_a_restored_pod() {
    let rounds =
        [(0, joiner(true, (1, 1))), (1, Probe::Absent), (2, joiner(true, (1, 2))), (3, later(0))];
    assert_eq!(admits(rounds), [false; 4]);
}

#[test]
fn learner_that_was_added_after_the_snapshot_does_not_open_a_restored_pod() {
    let learner = |is_serving| {
        let mut server = ServerState { is_serving, version: 1, ..server(0, &[0, 2], false) };
        server.members[0].is_voter = false;
        running(OLD, server)
    };
    assert_eq!(admits([(0, learner(false)), (1, learner(true))]), [false; 2]);
}

#[test]
fn sole_member_opens_once_its_joiner_has_found_a_leader_again() {
    let unchanged = |seconds| (seconds, joiner(true, (1, 1)));
    assert_eq!(
        admits([unchanged(0), (1, joiner(false, (1, 1))), unchanged(2)]),
        [false, false, true]
    );
    assert_eq!(admits([unchanged(0), (1, joiner(true, (2, 1)))]), [false, true]);
    assert_eq!(admits([0, 9, 10].map(unchanged)), [false, false, true]);
}

#[test]
fn poll_before_the_server_starts_shows_that_a_joiner_lost_its_leader() {
    let mut pod = stopped(2, OLD, Marks::default());
    round(&mut pod, [joiner(false, (1, 1)), empty(1, 11)], None);
    round(&mut pod, [joiner(true, (1, 1)), empty(1, 11)], Some(server(2, &[2], true)));
    assert!(pod.admits_clients());
}

/// Such a pod starts its server as soon as it sees a leader of its own lineage.
#[test]
fn excluded_pod_of_the_same_lineage_may_have_a_later_membership() {
    let excluded = |lineage| {
        Probe::Responded(
            stopped(0, lineage, Marks { is_foreign: true, ..Marks::default() }).report(),
        )
    };
    assert_eq!(admits([(0, excluded(OLD)), (1, excluded(OTHER))]), [false, true]);
}

#[test]
fn empty_pod_reports_that_only_joiners_of_two_histories_are_left() {
    let mut pod = Pod::new(
        names(),
        2,
        Joining::AsFollower,
        THREE,
        Volume::Empty { ticket: 12 },
        Marks::default(),
    );
    for (voter, expected) in [(2, Wait::NoMemberLeft), (1, Wait::NoLeader { silent: Vec::new() })] {
        round(&mut pod, [joiner(false, (1, 1)), running(OTHER, server(1, &[voter], false))], None);
        assert_eq!(pod.wait(), Some(expected));
    }
}

#[test]
fn majority_does_not_wait_for_a_joiner() {
    let mut pod = stopped(2, OLD, Marks::default());
    round(&mut pod, [joiner(true, (1, 1)), Probe::Absent], Some(server(2, &[1, 2], true)));
    assert!(pod.admits_clients());
}

#[test]
fn newer_pod_outlasts_a_failed_probe() {
    let rounds = [(0, later(0)), (100, later(0)), (101, Probe::Absent), (140, Probe::Absent)];
    assert_eq!(admits(rounds), [false, false, false, true]);
}

#[test]
fn member_of_another_etcd_cluster_is_not_a_newer_pod() {
    assert_eq!(admits([(0, later(0)), (100, later(7))]), [false, true]);
}

#[test]
fn outdated_volume_stays_stopped_until_the_newer_pod_is_empty() {
    let mut pod = stopped(2, OLD, Marks { outdated_by: Some(0), ..Marks::default() });
    assert_eq!(round(&mut pod, [Probe::Absent, empty(1, 11)], None), None);
    assert_eq!(pod.wait(), Some(Wait::Outdated { newer_pod: 0 }));
    assert_eq!(
        round(&mut pod, [empty(0, 10), empty(1, 11)], None),
        Some(Action::Start(Start::Resume))
    );
}

#[test]
fn pod_stays_in_service_during_an_election() {
    let mut pod = stopped(2, OLD, Marks::default());
    for is_serving in [true, false] {
        round(&mut pod, [Probe::Absent, Probe::Absent], Some(server(2, &[0, 1, 2], is_serving)));
        assert!(pod.report().is_in_service);
    }
}

#[test]
fn waiting_pod_names_the_change_that_failed() {
    let mut leader = stopped(2, OLD, Marks::default());
    leader.on_change_failed("the disk is full".into());
    for _ in 0..2 {
        round(
            &mut leader,
            [empty(0, 10), empty(1, 11)],
            Some(ServerState { is_confirmed: true, ..server(2, &[2], true) }),
        );
    }

    let mut pod = Pod::new(
        names(),
        1,
        Joining::AsFollower,
        THREE,
        Volume::Empty { ticket: 11 },
        Marks::default(),
    );
    pod.step(
        Duration::ZERO,
        THREE,
        Poll::new(&names(), [empty(0, 10), empty(1, 11), Probe::Responded(leader.report())]),
        None,
    );
    assert!(pod.problem().unwrap().ends_with("etcd-2, to add it; the disk is full"));
}
