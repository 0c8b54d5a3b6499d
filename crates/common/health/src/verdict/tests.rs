use super::*;
use crate::{Alarm, Certificate, Contact, DiskSpace, Lockout, LockoutCause, Share, SyncFacts};

/// A healthy cluster that member 0 leads.
fn cluster(size: usize) -> ClusterFacts {
    let link = |peer: usize| LinkFacts {
        peer: peer.to_string(),
        is_up: true,
        sent_packets: 100,
        ..LinkFacts::default()
    };
    let member = |id: usize| {
        let facts = MemberFacts {
            leader: Some("0".to_owned()),
            applied: Some(100),
            committed_earlier: Some(90),
            sync: Some(SyncFacts::default()),
            links: (0..size).filter(|peer| *peer != id).map(link).collect(),
            size_bytes: Some(10),
            quota_bytes: Some(100),
            disk: Some(DiskSpace { free_bytes: 1 << 34, total_bytes: 1 << 40 }),
            ..MemberFacts::default()
        };
        Member {
            id: id.to_string(),
            name: format!("m{id}"),
            is_voter: true,
            facts: Some(facts),
            ..Member::default()
        }
    };
    ClusterFacts { members: (0..size).map(member).collect(), ..ClusterFacts::default() }
}

fn facts(cluster: &mut ClusterFacts, id: usize) -> &mut MemberFacts {
    cluster.members[id].facts.as_mut().unwrap()
}

fn change_links_to(cluster: &mut ClusterFacts, id: usize, change: fn(&mut LinkFacts)) {
    let links = cluster
        .members
        .iter_mut()
        .flat_map(|member| &mut member.facts)
        .flat_map(|facts| &mut facts.links);
    links.filter(|link| link.peer == id.to_string()).for_each(change);
}

fn kill(cluster: &mut ClusterFacts, id: usize) {
    cluster.members[id].facts = None;
    cluster.members[id].contact = Contact::Failed;
    change_links_to(cluster, id, |link| (link.is_up, link.lost_packets) = (false, 50));
}

fn outcome(cluster: &ClusterFacts) -> (Vec<Kind>, Option<usize>, u8) {
    let verdict = judge(cluster);
    (
        verdict.problems.iter().map(|problem| problem.kind).collect(),
        verdict.tolerates,
        verdict.exit_code(),
    )
}

#[test]
fn diverged_member_is_no_measure_of_lag() {
    let mut cluster = cluster(3);
    let diverged = facts(&mut cluster, 2);
    diverged.has_diverged = true;
    diverged.leader = None;
    diverged.applied = Some(9_000);
    diverged.committed_earlier = Some(9_000);
    assert_eq!(outcome(&cluster), (vec![Kind::HistoryDiverged], Some(0), 2));

    let members: Vec<_> =
        judge(&cluster).members.into_iter().map(|member| (member.state, member.lag)).collect();
    assert_eq!(
        members,
        [(MemberState::Up, Some(0)), (MemberState::Up, Some(0)), (MemberState::Diverged, None)]
    );
}

#[test]
fn tolerance_counts_only_voters_that_could_lead() {
    let mut cluster = cluster(6);
    cluster.members[5].is_voter = false;
    assert_eq!(judge(&cluster).headline, "Healthy. Tolerates 2 more failures.");
    kill(&mut cluster, 5);
    assert_eq!(outcome(&cluster), (vec![Kind::MemberDown], Some(2), 1));
    facts(&mut cluster, 1).is_repairing = true;
    assert_eq!(judge(&cluster).tolerates, Some(1));
    kill(&mut cluster, 4);
    kill(&mut cluster, 3);
    assert_eq!(
        judge(&cluster).headline,
        "Degraded: m3, m4 and m5 are down. Tolerates no more failures."
    );
    kill(&mut cluster, 1);
    assert_eq!(outcome(&cluster), (vec![Kind::MemberDown, Kind::NoQuorum], None, 2));
}

#[test]
fn member_that_forgot_is_critical_only_if_it_blocks_the_election() {
    let mut cluster = cluster(3);
    facts(&mut cluster, 2).forgotten =
        Some(crate::Forgotten { accept_command: "accept".to_owned(), ..Default::default() });
    assert_eq!(outcome(&cluster), (vec![Kind::MemberForgot], Some(0), 1));
    assert_eq!(judge(&cluster).members[2].state, MemberState::Forgot);

    // The leader stays in office on the heartbeat responses of m2, but commits nothing.
    let mut with_leader = cluster.clone();
    kill(&mut with_leader, 1);
    assert_eq!(judge(&with_leader).exit_code(), 2);

    kill(&mut cluster, 0);
    assert_eq!(
        judge(&cluster).headline,
        "Critical: m2 has lost synced data, so the election waits for m0. To accept the loss of \
         the latest writes instead, run `accept` on m1, after stopping all members. No leader."
    );
}

#[test]
fn zookeeper_leader_outside_the_membership_is_named() {
    let mut cluster = cluster(3);
    cluster.product = crate::Product::ZooKeeper;
    assert_eq!(outcome(&cluster).0, []);
    cluster.members.remove(0);
    assert_eq!(outcome(&cluster).0, [Kind::LeaderUnlisted]);
}

#[test]
fn member_whose_writes_time_out_is_named() {
    let mut cluster = cluster(3);
    facts(&mut cluster, 2).has_stalled_writes = true;
    assert_eq!(
        judge(&cluster).headline,
        "Degraded: writes time out at m2. Tolerates 1 more failure."
    );
    kill(&mut cluster, 0);
    assert_eq!(
        outcome(&cluster).0,
        [Kind::MemberDown, Kind::NoLeader],
        "the missing leader explains the timeouts"
    );
}

#[test]
fn backup_is_behind_if_its_only_member_has_lost_the_leader_and_failing_too() {
    let mut cluster = cluster(3);
    facts(&mut cluster, 1).leader = None;
    facts(&mut cluster, 1).backup = Some(crate::BackupFacts {
        lag_ms: 30,
        interval_ms: 10,
        is_failing: true,
        ..Default::default()
    });

    let (kinds, ..) = outcome(&cluster);
    assert!(
        kinds.contains(&Kind::BackupBehind) && kinds.contains(&Kind::BackupFailing),
        "{kinds:?}"
    );
}

#[test]
fn compaction_alone_is_advised_only_if_the_leader_can_pass_it_on() {
    let mut cluster = cluster(3);
    let full = facts(&mut cluster, 1);
    full.is_suspended = true;
    full.disk = Some(DiskSpace { free_bytes: 0, total_bytes: 20 });
    let advises_replacement = |cluster: &ClusterFacts| {
        format!("{:?}", judge(cluster).problems).contains("replace the member")
    };
    assert!(!advises_replacement(&cluster));

    facts(&mut cluster, 0).disk = None;
    assert!(advises_replacement(&cluster));
}

#[test]
fn member_that_serves_no_clients_adds_no_tolerance() {
    let mut cluster = cluster(5);
    facts(&mut cluster, 1).is_withdrawn = true;
    assert_eq!(outcome(&cluster), (vec![Kind::MemberLagging], Some(1), 1));
    facts(&mut cluster, 2).is_suspended = true;
    assert_eq!(judge(&cluster).tolerates, Some(0));
}

#[test]
fn followers_of_a_dead_leader_have_no_leader() {
    let mut cluster = cluster(3);
    kill(&mut cluster, 0);
    assert_eq!(outcome(&cluster), (vec![Kind::MemberDown, Kind::NoLeader], None, 2));
    assert_eq!(judge(&cluster).headline, "Critical: m0 is down. No leader.");
}

#[test]
fn nospace_names_the_member_that_raised_it() {
    let mut cluster = cluster(3);
    facts(&mut cluster, 0).alarms = vec![Alarm { alarm: "NOSPACE".into(), member: "1".into() }];
    assert!(judge(&cluster).headline.contains("m1 uses"));
}

#[test]
fn leader_reports_the_path_quotas() {
    let mut cluster = cluster(3);
    facts(&mut cluster, 0).hard_quotas_reached = 1;
    assert_eq!(outcome(&cluster), (vec![Kind::QuotaFull], Some(1), 1));
}

#[test]
fn each_fact_raises_only_its_own_problem() {
    type Change = fn(&mut MemberFacts);
    let cases: [(Kind, usize, u8, Change); 20] = [
        (Kind::SlowDisk, 1, 1, |facts| {
            facts.sync = Some(SyncFacts { count: 3, median_us: 150_000, ..SyncFacts::default() })
        }),
        (Kind::DiskStalled, 0, 1, |facts| {
            facts.sync = Some(SyncFacts { pending_us: 5_000_000, ..SyncFacts::default() })
        }),
        (Kind::DiskLow, 1, 1, |facts| {
            facts.disk = Some(DiskSpace { free_bytes: 1 << 30, total_bytes: 1 << 40 })
        }),
        (Kind::DiskFull, 1, 2, |facts| {
            facts.disk = Some(DiskSpace { free_bytes: 1 << 20, total_bytes: 1 << 40 })
        }),
        (Kind::QuotaLow, 1, 1, |facts| facts.size_bytes = Some(80)),
        (Kind::QuotaFull, 1, 2, |facts| {
            facts.alarms = vec![Alarm { alarm: "NOSPACE".into(), member: "removed".into() }]
        }),
        (Kind::Corruption, 1, 2, |facts| {
            facts.alarms = vec![Alarm { alarm: "CORRUPT".into(), member: "1".into() }]
        }),
        (Kind::MemberLagging, 1, 1, |facts| facts.applied = Some(89)),
        (Kind::MemberIsolated, 0, 1, |facts| facts.leader = None),
        (Kind::LossyLink, 1, 1, |facts| facts.links[0].lost_packets = 5),
        (Kind::LossyLink, 1, 1, |facts| facts.links[0].reconnects = 3),
        (Kind::SlowLink, 1, 1, |facts| facts.links[0].round_trip_us = Some(300_000)),
        (Kind::LinkDown, 1, 1, |facts| facts.links[1].is_up = false),
        (Kind::CertificateExpiring, 1, 1, |facts| {
            facts.certificates = Certificate::of_port("peer", (Some(i64::MAX), Some(9)))
        }),
        (Kind::CertificateExpired, 1, 2, |facts| {
            facts.certificates = Certificate::of_port("peer", (Some(i64::MIN), None))
        }),
        (Kind::ScrubFailing, 1, 1, |facts| facts.is_scrub_failing = true),
        (Kind::BackupBehind, 1, 1, |facts| {
            facts.backup =
                Some(crate::BackupFacts { lag_ms: 30, interval_ms: 10, ..Default::default() })
        }),
        (Kind::BackupFailing, 1, 1, |facts| {
            facts.backup =
                Some(crate::BackupFacts { interval_ms: 10, is_failing: true, ..Default::default() })
        }),
        (Kind::StorageRepaired, 1, 0, |facts| facts.recent_repairs = 1),
        (Kind::NoisyClient, 1, 0, |facts| facts.busiest_client = Some(Share::default())),
    ];
    for (kind, tolerates, code, change) in cases {
        let mut cluster = cluster(3);
        change(facts(&mut cluster, 2));
        assert_eq!(outcome(&cluster), (vec![kind], Some(tolerates), code));
    }
}

#[test]
fn untrusted_peer_connection_counts_until_its_member_has_a_new_certificate() {
    let mut cluster = cluster(3);
    for (id, issuer) in ["new", "new", "old"].into_iter().enumerate() {
        facts(&mut cluster, id).peer_issuer_ids = vec![issuer.to_owned()];
    }
    let lockout = |cause| Lockout {
        port: "peer".to_owned(),
        is_peer: true,
        cause,
        count: 2,
        names: Vec::new(),
    };
    facts(&mut cluster, 0).lockouts = vec![
        lockout(LockoutCause::UntrustedCa { name: Some("CN=ca".to_owned()), id: "old".to_owned() }),
        lockout(LockoutCause::Handshakes { reason: "any".to_owned() }),
    ];
    assert_eq!(outcome(&cluster), (vec![Kind::CaUntrusted], Some(1), 1));
    assert_eq!(judge(&cluster).problems[0].members, ["2"]);

    facts(&mut cluster, 2).peer_issuer_ids = vec!["new".to_owned()];
    assert_eq!(outcome(&cluster), (vec![], Some(1), 0));

    // Go etcd and Java ZooKeeper do not report their certificates.
    facts(&mut cluster, 2).peer_issuer_ids.clear();
    assert_eq!(outcome(&cluster), (vec![Kind::CaUntrusted], Some(1), 1));
}

#[test]
fn metric_has_the_severity_of_every_kind() {
    let mut cluster = cluster(3);
    facts(&mut cluster, 0).recent_repairs = 1;
    kill(&mut cluster, 1);
    kill(&mut cluster, 2);
    let text = crate::problem_metric(&cluster);
    let samples: Vec<_> =
        text.lines().filter_map(|line| line.strip_prefix("quorate_problem{kind=")).collect();
    assert_eq!(samples.len(), Kind::ALL.len());
    assert_eq!(
        samples.into_iter().filter(|sample| !sample.ends_with(" 0")).collect::<Vec<_>>(),
        [r#""member_down"} 2"#, r#""no_quorum"} 3"#, r#""storage_repaired"} 1"#]
    );
    assert_eq!(crate::problem_metric(&ClusterFacts::default()), "");
}

#[test]
fn load_alone_is_no_problem() {
    let mut cluster = cluster(3);
    facts(&mut cluster, 0).applied = Some(100_000);
    facts(&mut cluster, 1).sync = Some(SyncFacts {
        count: 9,
        median_us: 30_000,
        max_us: 600_000,
        stalled_us: 600_000,
        pending_us: 9,
    });
    change_links_to(&mut cluster, 2, |link| {
        (link.sent_packets, link.lost_packets, link.reconnects) = (100_000, 90, 1)
    });
    assert_eq!(outcome(&cluster), (vec![], Some(1), 0));
}

#[test]
fn member_behind_all_lossy_links_is_named_before_its_lag() {
    let mut cluster = cluster(3);
    facts(&mut cluster, 1).applied = Some(1);
    change_links_to(&mut cluster, 1, |link| {
        (link.lost_packets, link.round_trip_us) = (15, Some(400_000))
    });
    let texts: Vec<_> = judge(&cluster).problems.into_iter().map(|problem| problem.text).collect();
    assert_eq!(
        texts,
        ["lossy link from m1 to m0 and m2: 15% packet loss", "m1 is lagging 99 entries behind"]
    );
}

#[test]
fn member_without_facts_is_judged_by_the_leader() {
    let mut cluster = cluster(3);
    cluster.members[0].version = Some("Quorate 1".to_owned());
    cluster.members[2] = Member {
        facts: None,
        version: Some("etcd 3.5.16".to_owned()),
        ..cluster.members[2].clone()
    };
    facts(&mut cluster, 0).links[1].acknowledged = Some(5);
    assert_eq!(outcome(&cluster), (vec![Kind::MemberLagging, Kind::MixedVersions], Some(1), 1));
    assert_eq!(
        judge(&cluster).unknown,
        ["size, fsync latency, free disk space, certificates of m2"]
    );
    facts(&mut cluster, 0).links[1].is_up = false;
    assert_eq!(judge(&cluster).members[2].state, MemberState::Down);
    (0..2).for_each(|id| facts(&mut cluster, id).links.truncate(1));
    assert_eq!(judge(&cluster).headline, "No problem found. Fault tolerance unknown.");
}

#[test]
fn check_passes_only_if_all_voters_are_known() {
    let mut cluster = cluster(3);
    cluster.members.push(Member { id: "3".to_owned(), ..Member::default() });
    assert_eq!(outcome(&cluster), (vec![], Some(1), 0));
    assert_eq!(outcome(&ClusterFacts { is_partial: true, ..cluster.clone() }), (vec![], None, 3));
    cluster.members[3].is_voter = true;
    assert_eq!(outcome(&cluster), (vec![], Some(0), 3));
    facts(&mut cluster, 0).is_scrub_failing = true;
    assert_eq!(outcome(&cluster), (vec![Kind::ScrubFailing], Some(0), 1));
}

#[test]
fn prefix_is_escaped_in_text_and_absent_from_serialized_facts() {
    let mut cluster = cluster(1);
    facts(&mut cluster, 0).largest_prefix = Some(Share {
        amount: 9,
        total: 10,
        is_bytes: true,
        history_bytes: 0,
        name: Some("/secret\x1b".to_owned()),
    });
    assert!(judge(&cluster).text().contains("prefix /secret\\u001b takes 90%"));
    let public = serde_json::from_str(&serde_json::to_string(&cluster).unwrap()).unwrap();
    assert!(judge(&public).text().contains("one prefix takes 90%"));
}

#[test]
fn rejected_certificate_is_neither_a_dead_member_nor_quorum_loss() {
    let reject = |link: &mut LinkFacts| {
        (link.is_up, link.tls_failure) = (false, Some("untrusted".to_owned()))
    };
    let mut majority = cluster(3);
    kill(&mut majority, 2);
    change_links_to(&mut majority, 2, reject);
    assert_eq!(outcome(&majority), (vec![Kind::PeerRejected, Kind::MemberIsolated], Some(0), 1));
    assert!(
        judge(&majority).headline.contains("m0 and m1 cannot establish TLS with m2: untrusted")
    );

    let mut minority = cluster(3);
    for id in 0..2 {
        kill(&mut minority, id);
        change_links_to(&mut minority, id, reject);
    }
    facts(&mut minority, 2).leader = None;
    assert_eq!(outcome(&minority), (vec![Kind::PeerRejected], None, 2));
    assert_eq!(judge(&minority).problems[0].members, ["2"]);
}

#[test]
fn peer_that_does_not_resolve_is_named() {
    let mut cluster = cluster(3);
    kill(&mut cluster, 2);
    for id in 0..2 {
        facts(&mut cluster, id).unresolved_peers =
            vec![crate::UnresolvedPeer { peer: "2".to_owned(), host: "c.test".to_owned() }];
    }
    assert_eq!(outcome(&cluster), (vec![Kind::MemberDown, Kind::PeerUnresolved], Some(0), 1));
    assert_eq!(
        judge(&cluster).problems[1].text,
        "m0 and m1 cannot resolve c.test, the host name of m2"
    );
}

#[test]
fn trouble_with_clients_and_reloads_is_reported() {
    let mut cluster = cluster(3);
    facts(&mut cluster, 1).stalled_watchers = 1;
    assert_eq!(outcome(&cluster), (vec![Kind::StalledWatcher], Some(1), 0));
    facts(&mut cluster, 1).is_at_connection_limit = true;
    facts(&mut cluster, 2).reload_failures =
        crate::ReloadFailure::of_port("client", vec!["trusted CAs"]);
    assert_eq!(
        outcome(&cluster),
        (vec![Kind::ConnectionLimit, Kind::TlsReloadFailed, Kind::StalledWatcher], Some(1), 1)
    );
}

#[test]
fn denied_compaction_is_a_warning() {
    let mut cluster = cluster(3);
    facts(&mut cluster, 1).has_denied_compaction = true;
    assert_eq!(outcome(&cluster), (vec![Kind::CompactionDenied], Some(1), 1));
}
