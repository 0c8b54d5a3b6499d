//! Single decisions that the simulation does not reach.

use reconciler::{Action, Change, Joining, Lineage, Member, Pod, PodNames, Poll, Probe, Report, ServerState, Sizes, Volume};
use reconciler::{Start, check_scale_down};

const THREE: Sizes = Sizes { desired: 3, replicas: 3 };

fn names() -> PodNames {
    PodNames::parse("etcd-0", "members.default.svc").unwrap().0
}

fn empty(ordinal: u8, ticket: u64) -> Probe {
    Probe::Responded(Pod::new(names(), ordinal, Joining::AsLearner, THREE, Volume::Empty { ticket }).report())
}

/// The action of a leader whose members have these hosts and are active or not.
fn decide(sizes: Sizes, members: &[(&str, bool)], probes: &[Probe]) -> Option<Change> {
    let member = |(id, &(host, is_active)): (u64, &(&str, bool))| Member { id, host: host.into(), is_voter: true, is_active };
    let members = (1..).zip(members).map(member).collect();
    let server = ServerState { id: 1, members, is_serving: true, is_leader: true, is_confirmed: true, ..ServerState::default() };
    let mut pod = Pod::new(names(), 0, Joining::AsLearner, sizes, Volume::Data(Lineage::default()));
    let mut step = || pod.step(sizes, Poll::new(&names(), probes.to_vec()), Some(server.clone()));
    assert_eq!(step(), Some(Action::Start(Start::Resume)));
    match step()? {
        Action::Change { change, .. } => Some(change),
        other => panic!("{other:?}"),
    }
}

#[test]
fn pod_name_needs_an_ordinal() {
    assert_eq!(
        PodNames::parse("My-etcd-12", "Members.svc.").map(|(names, ordinal)| names.host(ordinal)).unwrap(),
        "my-etcd-12.members.svc"
    );
    for pod in ["etcd", "etcd-", "-1", "etcd-01", "etcd-+1", "etcd-300", "a.b-1", "a b-1"] {
        assert!(PodNames::parse(pod, "members").unwrap_err().contains("such as etcd-0"), "{pod}");
    }
    for service in ["", "a..b", "http://members", "members:2380"] {
        assert!(PodNames::parse("etcd-0", service).unwrap_err().contains("expected a DNS name"), "{service}");
    }
}

#[test]
fn only_whole_labels_match_a_pod() {
    let hosts = ["etcd-1", "ETCD-1.members", "etcd-1.members.default.svc.", "etcd-1.mem", "etcd-1.members.other", "etcd-10", ""];
    assert_eq!(hosts.map(|host| names().ordinal(host)), [Some(1), Some(1), Some(1), None, None, None, None]);
}

#[test]
fn abandoned_pod_with_an_empty_volume_does_not_displace_an_active_member() {
    let probes = [Probe::Absent, Probe::Absent, empty(2, 77)];
    assert_eq!(decide(THREE, &[("etcd-0", true), ("etcd-1", true), ("etcd-2", true)], &probes), None);
    assert_eq!(decide(THREE, &[("etcd-0", true), ("etcd-1", true), ("etcd-2", false)], &probes), Some(Change::Remove { id: 3 }));
}

#[test]
fn member_outside_the_stateful_set_is_never_removed() {
    let one = Sizes { desired: 1, replicas: 1 };
    assert_eq!(decide(one, &[("etcd-0", true), ("vm.example", true), ("etcd-1.elsewhere", false)], &[]), None);
}

#[test]
fn scale_down_keeps_active_members_while_those_that_stay_lack_a_quorum() {
    let members = |is_active| [("etcd-0", true), ("etcd-1", is_active), ("etcd-2", false), ("etcd-3", true), ("etcd-4", true)];
    assert_eq!(decide(THREE, &members(false), &[]), None);
    assert_eq!(decide(THREE, &members(true), &[]), Some(Change::Remove { id: 5 }));
}

#[test]
fn bootstrap_needs_the_same_empty_pods_in_two_polls() {
    let mut pod = Pod::new(names(), 0, Joining::AsLearner, THREE, Volume::Empty { ticket: 10 });
    let mut step = |ticket| pod.step(THREE, Poll::new(&names(), [empty(0, 10), empty(1, 11), empty(2, ticket)]), None);
    assert_eq!([step(12), step(13)], [None, None]);
    assert!(matches!(step(13), Some(Action::Start(Start::Bootstrap(_)))));
}

#[test]
fn upgrade_of_a_broken_cluster_is_not_blocked() {
    let down = || Poll::new(&names(), vec![Probe::Unreachable("refused".into()); 3]);
    assert_eq!(check_scale_down(&names(), THREE, &down()), Ok(()));
    assert!(check_scale_down(&names(), Sizes { desired: 1, replicas: 3 }, &Poll::default()).is_err());
}

#[test]
fn report_of_another_pod_counts_as_silence() {
    let Probe::Responded(report) = empty(1, 11) else { unreachable!() };
    let other_release = Probe::Responded(Report { host: "etcd-1.members.other.svc".into(), ..report });
    let poll = Poll::new(&names(), [empty(2, 12), other_release, empty(2, 12)]);
    assert_eq!([0, 1, 2].map(|ordinal| poll.report(ordinal).is_some()), [false, false, true]);
}
