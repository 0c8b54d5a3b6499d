//! Formats, and rules that the simulation does not reach.

use consensus::{DirId, DirIds, Instant, NodeId};
use identity::{CallerRejection, Claim, History, Identity, Incumbent, Lineage, PodName, Stranger};
use std::time::Duration;

const POD: &str = "etcd-1.etcd.prod.svc.cluster.local";

fn pod(name: &str) -> PodName {
    PodName::parse(name).unwrap()
}

fn claim(founders: &str) -> Claim {
    let history = History {
        founders: DirIds::parse(founders).unwrap(),
        lineage: Some(Lineage::new(0).recovered_as(0xd0).recovered_as(0xe4)),
        ..History::default()
    };
    Claim {
        sender: Identity { member: NodeId(26), history, pod: Some(pod("zk-2.zk")) },
        dir_id: DirId::new(0x9c),
        branch: None,
        recipient: Some(NodeId(16)),
        recipient_host: Some("zk-0.zk".into()),
    }
}

#[test]
fn claim_round_trips() {
    let text =
        "member=1a to=10 dir=1a=9c founders=2=77,1a=9c lineage=e4,d0,0 pod=zk-2.zk host=zk-0.zk";
    assert_eq!(claim("2=77,1a=9c").encode(), text);
    assert_eq!(Claim::decode(text.as_bytes()), Some(claim("2=77,1a=9c")));
}

#[test]
fn claim_needs_a_member_and_ignores_invalid_words() {
    for text in [
        &b""[..],
        b"member",
        b"member=",
        b"member=x",
        b"members=1",
        b"member=10000000000000000",
        b"member=1 \xff",
    ] {
        assert_eq!(Claim::decode(text), None, "{text:?}");
    }
    let bare = Claim::new(Identity { member: NodeId(1), history: History::default(), pod: None });
    assert_eq!(
        Claim::decode(b"new=1 to=-1 dir=2=9c founders=1=0 lineage=1,,2 pod=a/b.c member=1\n"),
        Some(bare)
    );
}

#[test]
fn claim_omits_oversized_founders_and_an_invalid_host() {
    let founders: Vec<String> = (1..60).map(|member| format!("{member}={:x}", u64::MAX)).collect();
    let claim = Claim { recipient_host: Some("two words".into()), ..claim(&founders.join(",")) };
    assert_eq!(claim.encode(), "member=1a to=10 dir=1a=9c lineage=e4,d0,0 pod=zk-2.zk");
}

#[test]
fn only_the_kubelet_names_a_pod() {
    let header = "# Kubernetes-managed hosts file.";
    let parse = |start: &str| {
        PodName::from_hosts_file(&format!(
            "{start}\n127.0.0.1\tlocalhost\n10.0.0.7\t{POD}\tetcd-1\n"
        ))
    };
    assert_eq!(parse(header), Some(pod(POD)));
    assert_eq!(parse(""), None);
    assert_eq!(parse("# Kubernetes-managed hosts file (host network)."), None);
    assert_eq!(
        parse(&format!("{header}\n10.0.0.8\tdebug\n\n# Entries added by HostAliases.")),
        None
    );
}

#[test]
fn member_is_a_pod_only_if_all_its_hosts_are_in_the_service() {
    let own = pod("etcd-0.etcd.prod.svc.cluster.local");
    for host in [POD, &format!("{POD}."), "etcd-1.etcd.prod.svc", "ETCD-1.etcd"] {
        assert!(own.has_member(&[host]) && !own.has_member(&[host, "10.0.0.7"]), "{host}");
    }
    for hosts in [&["etcd-1"][..], &["etcd-1.et"], &["etcd-1.etcd.copy"], &[""], &[]] {
        assert!(!own.has_member(hosts), "{hosts:?}");
    }
}

fn at(seconds: u64) -> Instant {
    Instant::ZERO + Duration::from_secs(seconds)
}

fn connected(process: u64) -> Incumbent {
    let mut incumbent = Incumbent::default();
    incumbent.on_connected(at(0), process);
    incumbent
}

#[test]
fn caller_is_a_duplicate_only_if_the_incumbent_sends_after_its_call() {
    for process in [0, 1] {
        let mut incumbent = connected(process);
        for second in [1, 2] {
            assert_eq!(incumbent.admit(at(second), 2, false), Err(CallerRejection::Undecided));
        }
        assert_eq!(incumbent.admit(at(4), process, false), Ok(()));
        assert_eq!(incumbent.admit(at(8), 2, false), Err(CallerRejection::Duplicate(process)));
    }
}

#[test]
fn caller_replaces_a_process_that_has_closed_a_stream_or_is_silent() {
    assert_eq!(Incumbent::default().admit(at(0), 2, false), Ok(()));
    assert_eq!(connected(1).admit(at(5), 2, false), Ok(()));

    let mut incumbent = connected(1);
    incumbent.on_closed();
    // A request of the exited process may still be in flight.
    assert_eq!([1, 2].map(|process| incumbent.admit(at(0), process, false)), [Ok(()); 2]);
}

#[test]
fn process_outside_the_pod_is_accepted_only_once_it_was_dialed() {
    assert_eq!(Incumbent::default().admit(at(0), 2, true), Err(CallerRejection::OutsidePod));
    assert_eq!(connected(2).admit(at(0), 2, true), Ok(()));
}

#[test]
fn only_a_recovery_supersedes_a_member() {
    let member = |member, cluster, dir_ids| Identity {
        member: NodeId(member),
        history: History {
            cluster: Some(cluster),
            dir_ids: DirIds::parse(dir_ids).unwrap(),
            ..History::default()
        },
        pod: None,
    };
    let old = member(1, 7, "1=a,2=b");
    let recovered = member(2, 7, "1=a,2=c");
    assert!(old.is_superseded_by(&recovered) && !recovered.is_superseded_by(&old));

    for other in [
        member(2, 7, "1=a,2=b"),
        member(2, 7, "2=c"),
        member(2, 7, "1=d,2=c"),
        member(2, 8, "1=a,2=c"),
        member(3, 7, "1=a,3=e"),
    ] {
        assert!(!old.is_superseded_by(&other), "{other:?}");
    }
}

#[test]
fn recovery_separates_histories_with_common_founders() {
    let history = |lineage| History { lineage: Some(lineage), ..claim("1=a").sender.history };
    for old in [0, 1].map(Lineage::new) {
        assert_eq!(
            history(old).compare(&history(old.recovered_as(2))),
            Err(Stranger::OtherCluster)
        );
        assert_eq!(history(old).compare(&history(Lineage::new(1))), Ok(()));
    }
}

#[test]
fn lineage_remembers_four_recoveries() {
    let latest = (2..=6).fold(Lineage::new(1), Lineage::recovered_as);
    assert_eq!(
        [1, 2, 5, 6].map(|id| latest.supersedes(Lineage::new(id))),
        [false, true, true, false]
    );
}

#[test]
fn lineage_keeps_the_json_of_version_0_2_0() {
    let parse = |text| serde_json::from_str::<Lineage>(text).unwrap();
    let recovered = Lineage::new(1).recovered_as(2);
    assert_eq!(parse(r#"{"id":1,"parent":null}"#), Lineage::new(1));
    assert_eq!(parse(r#"{"id":2,"parent":1}"#), recovered);
    assert!(serde_json::to_string(&recovered).unwrap().starts_with(r#"{"id":2,"parent":1,"#));
}
