//! Formats, and rules that the simulation does not reach.

use consensus::{AddressProbeResult, DirId, DirIds, NodeId};
use identity::{Caller, Claim, History, Identity, Lineage, PodName, Probe, Stranger};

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
        recipient: Some(NodeId(16)),
        recipient_host: Some("zk-0.zk".into()),
    }
}

#[test]
fn claim_round_trips() {
    let text = "member=1a to=10 dir=1a=9c founders=2=77,1a=9c lineage=e4,d0,0 pod=zk-2.zk host=zk-0.zk";
    assert_eq!(claim("2=77,1a=9c").encode(), text);
    assert_eq!(Claim::decode(text.as_bytes()), Some(claim("2=77,1a=9c")));
}

#[test]
fn claim_needs_a_member_and_ignores_invalid_words() {
    for text in [&b""[..], b"member", b"member=", b"member=x", b"members=1", b"member=10000000000000000", b"member=1 \xff"] {
        assert_eq!(Claim::decode(text), None, "{text:?}");
    }
    let bare = Claim::new(Identity { member: NodeId(1), history: History::default(), pod: None });
    assert_eq!(Claim::decode(b"new=1 to=-1 dir=2=9c founders=1=0 lineage=1,,2 pod=a/b.c member=1\n"), Some(bare));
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
    let parse = |start: &str| PodName::from_hosts_file(&format!("{start}\n127.0.0.1\tlocalhost\n10.0.0.7\t{POD}\tetcd-1\n"));
    assert_eq!(parse(header), Some(pod(POD)));
    assert_eq!(parse(""), None);
    assert_eq!(parse("# Kubernetes-managed hosts file (host network)."), None);
    assert_eq!(parse(&format!("{header}\n10.0.0.8\tdebug\n\n# Entries added by HostAliases.")), None);
}

#[test]
fn host_names_one_pod() {
    let own = pod("etcd-0.etcd.prod.svc.cluster.local");
    for host in [POD, &format!("{POD}."), "etcd-1.etcd.prod.svc", "ETCD-1.etcd"] {
        assert!(own.resolves(host, &pod(POD)), "{host}");
        assert!(!own.resolves(host, &pod("etcd-1.etcd.copy.svc.cluster.local")), "{host}");
    }
    for host in ["etcd-1", "etcd-1.et", "etcd-2.etcd", "10.0.0.7", ""] {
        assert!(!own.resolves(host, &pod(POD)), "{host}");
    }
}

#[test]
fn pod_name_overrides_a_probe_only_if_unique_and_without_a_leader() {
    let caller = Caller { process: 1, is_in_pod: Some(true), has_unique_name: true, has_rival: false };
    let refused = Probe::Sent(AddressProbeResult::NO_LISTENER);
    assert!(caller.is_member(refused, true) && !caller.is_member(refused, false));
    assert!(!Caller { has_unique_name: false, ..caller }.is_member(refused, true));
    assert!(!Caller { has_rival: true, ..caller }.is_member(Probe::Unresolved, false));
}

#[test]
fn only_a_recovery_supersedes_a_member() {
    let member = |member, cluster, dir_ids| Identity {
        member: NodeId(member),
        history: History { cluster: Some(cluster), dir_ids: DirIds::parse(dir_ids).unwrap(), ..History::default() },
        pod: None,
    };
    let old = member(1, 7, "1=a,2=b");
    let recovered = member(2, 7, "1=a,2=c");
    assert!(old.is_superseded_by(&recovered) && !recovered.is_superseded_by(&old));

    for other in
        [member(2, 7, "1=a,2=b"), member(2, 7, "2=c"), member(2, 7, "1=d,2=c"), member(2, 8, "1=a,2=c"), member(3, 7, "1=a,3=e")]
    {
        assert!(!old.is_superseded_by(&other), "{other:?}");
    }
}

#[test]
fn recovery_separates_histories_with_common_founders() {
    let history = |lineage| History { lineage: Some(lineage), ..claim("1=a").sender.history };
    for old in [0, 1].map(Lineage::new) {
        assert_eq!(history(old).compare(&history(old.recovered_as(2))), Err(Stranger::OtherCluster));
        assert_eq!(history(old).compare(&history(Lineage::new(1))), Ok(()));
    }
}

#[test]
fn lineage_remembers_four_recoveries() {
    let latest = (2..=6).fold(Lineage::new(1), Lineage::recovered_as);
    assert_eq!([1, 2, 5, 6].map(|id| latest.supersedes(Lineage::new(id))), [false, true, true, false]);
}

#[test]
fn lineage_keeps_the_json_of_version_0_2_0() {
    let parse = |text| serde_json::from_str::<Lineage>(text).unwrap();
    let recovered = Lineage::new(1).recovered_as(2);
    assert_eq!(parse(r#"{"id":1,"parent":null}"#), Lineage::new(1));
    assert_eq!(parse(r#"{"id":2,"parent":1}"#), recovered);
    assert!(serde_json::to_string(&recovered).unwrap().starts_with(r#"{"id":2,"parent":1,"#));
}
