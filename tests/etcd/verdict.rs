//! `quorate status` judges the whole cluster through one endpoint.

use crate::support::{
    Cluster, Kind, Member, http_get, peer, quorate_binary, signal, stderr_text, wait,
};
use rustix::process::Signal;
use serde_json::Value;
use std::process::{Command, Output};

fn quorate(member: &Member, arguments: &[&str]) -> Output {
    Command::new(quorate_binary())
        .args(arguments)
        .args(["--endpoints", &member.client])
        .output()
        .expect("run quorate")
}

/// Waits for a verdict with this tolerance and at least these problems: a slow machine can add
/// others. Returns the exit code.
fn wait_for_verdict(
    member: &Member,
    options: &[&str],
    tolerates: Option<u64>,
    kinds: &[&str],
) -> Option<i32> {
    let mut code = None;
    wait(&format!("{kinds:?} with a tolerance of {tolerates:?}"), || {
        let output = quorate(member, &[&["status", "--check", "-w", "json"], options].concat());
        let verdict =
            &serde_json::from_slice::<Value>(&output.stdout).unwrap_or_default()[0]["Verdict"];
        let has = |kind: &&str| {
            verdict["problems"]
                .as_array()
                .into_iter()
                .flatten()
                .any(|problem| problem["kind"] == *kind)
        };
        code = output.status.code();
        verdict["tolerates"].as_u64() == tolerates && kinds.iter().all(has)
    });
    code
}

#[test]
fn follower_reports_a_frozen_member_and_quorum_loss_despite_authentication() {
    let mut cluster = Cluster::start_with(&[Kind::Quorate; 3], &["--bcrypt-cost=4"], &[]);
    let leader = cluster.leader();
    let asked = (leader + 1) % 3;
    let frozen = (leader + 2) % 3;
    let user = ["--user=root:secret", "--timeout=1.5s"];
    for command in [&["user", "add", "root:secret"][..], &["auth", "enable"]] {
        let output = quorate(&cluster.members[asked], command);
        assert!(output.status.success(), "{}", stderr_text(&output));
    }
    wait_for_verdict(&cluster.members[asked], &user, Some(1), &[]);
    wait("a rejection", || {
        quorate(&cluster.members[asked], &["status", "--check"]).status.code() == Some(3)
    });
    signal(cluster.members[frozen].pid(), Signal::STOP);
    assert_eq!(
        wait_for_verdict(&cluster.members[asked], &user, Some(0), &["member_down"]),
        Some(1)
    );
    cluster.members[frozen].kill();
    cluster.members[leader].kill();
    assert_eq!(
        wait_for_verdict(&cluster.members[asked], &user, None, &["member_down", "no_quorum"]),
        Some(2)
    );
}

#[test]
fn alarm_is_visible_and_fails_only_the_check() {
    let cluster = Cluster::start_with(&[Kind::Quorate], &["--quota-backend-bytes=50000"], &[]);
    let member = &cluster.members[0];
    // The data stays near the quota, so that the alarm neither clears nor returns automatically.
    assert!(quorate(member, &["put", "a", &"x".repeat(47_000)]).status.success());
    assert!(!quorate(member, &["put", "b", &"x".repeat(47_000)]).status.success());
    assert_eq!(wait_for_verdict(member, &[], Some(0), &["quota_full"]), Some(2));
    assert!(http_get(&member.client, "/quorate/status").unwrap().contains("NOSPACE"));
    for command in [&["status"][..], &["alarm", "list"], &["alarm", "disarm"]] {
        let output = quorate(member, command);
        assert!(
            output.status.success() && String::from_utf8_lossy(&output.stdout).contains("NOSPACE"),
            "{output:?}"
        );
    }
    assert_eq!(wait_for_verdict(member, &[], Some(0), &["quota_low"]), Some(1));
}

#[test]
fn go_members_are_judged_and_can_be_asked() {
    if peer("etcd-3.5.16/etcd").is_none() {
        return;
    }
    let mut cluster = Cluster::start(&[Kind::Go, Kind::Go, Kind::Quorate]);
    for member in &cluster.members {
        wait_for_verdict(member, &[], Some(1), &["mixed_versions"]);
    }
    cluster.members[2].kill();
    assert_eq!(wait_for_verdict(&cluster.members[0], &[], Some(0), &["member_down"]), Some(1));
}

#[test]
fn frozen_go_member_adds_no_tolerance() {
    if peer("etcd-3.5.16/etcd").is_none() {
        return;
    }
    let mut cluster = Cluster::start(&[Kind::Go; 3]);
    let leader = cluster.leader();
    let frozen = (leader + 1) % 3;
    wait_for_verdict(&cluster.members[leader], &[], Some(1), &[]);
    signal(cluster.members[frozen].pid(), Signal::STOP);
    let output = quorate(&cluster.members[leader], &["status", "--check"]);
    cluster.members[frozen].kill();
    assert!(
        !output.status.success()
            && !String::from_utf8_lossy(&output.stdout).contains("Tolerates 1"),
        "{output:?}"
    );
}
