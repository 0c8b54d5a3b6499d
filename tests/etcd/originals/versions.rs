//! Go etcd 3.5 can return to a cluster until the operator upgrades it, and again after a downgrade.

use crate::support::{Cluster, Kind, Member, http_get, peer, quorate_binary, stderr_text, wait};
use std::path::Path;
use std::process::Command;

/// Runs a `quorate` command. Returns its output, or its error message.
fn quorate(line: &str) -> Result<String, String> {
    let output =
        Command::new(quorate_binary()).args(line.split(' ')).output().expect("run quorate");
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    } else {
        Err(stderr_text(&output))
    }
}

fn request(member: &Member, line: &str) -> Result<String, String> {
    quorate(&format!("{line} --endpoints={}", member.client))
}

fn wait_for_version(member: &Member, version: &str) {
    let field = format!(r#""etcdcluster":"{version}""#);
    wait(&field, || {
        http_get(&member.client, "/version").is_some_and(|response| response.contains(&field))
    });
}

fn restart_as(member: &mut Member, kind: Kind) {
    member.kill();
    if kind == Kind::Go {
        let report = quorate(&format!("to-etcd {}", member.data_dir().display())).unwrap();
        assert!(report.contains("Go etcd 3.5"), "{report}");
    }
    member.kind = kind;
    member.spawn();
    member.wait_healthy();
}

/// Adds and starts a member through the first one.
fn add_member(cluster: &mut Cluster, kind: Kind, options: &str) {
    let new = cluster.joiner(kind);
    let line = format!(
        "member add {} --peer-urls={}{options}",
        cluster.members[new].name, cluster.members[new].peer
    );
    wait("`member add` to succeed", || request(&cluster.members[0], &line).is_ok());
    let initial: Vec<String> =
        cluster.members.iter().map(|member| format!("{}={}", member.name, member.peer)).collect();
    cluster.members[new].set_flag("--initial-cluster", Some(Path::new(&initial.join(","))));
    cluster.members[new].spawn();
}

#[test]
fn restored_cluster_keeps_its_version_until_root_upgrades_it() {
    let Some(_) = peer("etcd-3.5.16/etcd") else { return };
    let mut cluster = Cluster::start_with(&[Kind::Go], &["--bcrypt-cost=4"], &[]);
    let member = &mut cluster.members[0];
    wait_for_version(member, "3.5.0");
    let file = member.data_dir().with_extension("db").display().to_string();
    for line in [
        "user add root:root",
        "user grant-role root root",
        "user add alice:alice",
        &format!("snapshot save {file}"),
    ] {
        request(member, line).unwrap();
    }
    member.kill();
    std::fs::remove_dir_all(member.data_dir()).unwrap();
    let dir = member.data_dir().display().to_string();
    let url = &member.peer;
    let target = format!(
        "--name=m1 --data-dir={dir} --initial-cluster=m1={url} --initial-advertise-peer-urls={url}"
    );
    quorate(&format!("snapshot restore {file} {target}")).unwrap();
    restart_as(member, Kind::Quorate);
    wait("the log line", || member.log_contains(&["the cluster version stays at 3.5"]));
    assert!(
        http_get(&member.peer, "/version").unwrap().contains(r#""etcdserver":"3.5.0""#),
        "a Go leader must not raise it"
    );
    restart_as(member, Kind::Go);
    restart_as(member, Kind::Quorate);

    request(member, "auth enable").unwrap();
    assert!(
        request(member, "cluster-version upgrade 3.6 --user=alice:alice")
            .unwrap_err()
            .contains("permission denied")
    );
    wait_for_version(member, "3.5.0");
    request(member, "cluster-version upgrade 3.6 --user=root:root").unwrap();
    wait_for_version(member, "3.6.0");
}

#[test]
fn downgrade_lets_go_members_join_and_take_over() {
    let Some(_) = peer("etcd-3.5.16/etcd") else { return };
    let mut cluster = Cluster::start(&[Kind::Quorate]);
    wait_for_version(&cluster.members[0], "3.6.0");
    request(&cluster.members[0], "put key value").unwrap();
    request(&cluster.members[0], "cluster-version downgrade 3.5").unwrap();
    assert!(
        request(&cluster.members[0], "cluster-version show")
            .unwrap()
            .contains("3.5, downgrade to 3.5 in progress")
    );
    add_member(&mut cluster, Kind::Go, "");
    wait("the promotion", || request(&cluster.members[1], "put other value").is_ok());
    restart_as(&mut cluster.members[0], Kind::Go);
    for member in &cluster.members {
        wait("the key", || request(member, "get key").is_ok_and(|output| output.contains("value")));
    }
}

#[test]
fn follower_promotes_under_go_leader_with_auth() {
    let Some(_) = peer("etcd-3.5.16/etcd") else { return };
    let mut cluster = Cluster::start_with(&[Kind::Quorate, Kind::Go], &["--bcrypt-cost=4"], &[]);
    let etcdctl = peer("etcdctl-3.5.16/etcdctl").expect("etcdctl is installed");
    let go = format!("{:x}", cluster.members[1].status().expect("member reports status").id);
    wait("the Go member to lead", || {
        crate::support::compare::etcdctl(
            &etcdctl,
            &cluster.members[0].client,
            &["move-leader", &go],
            "",
        );
        cluster.leader() == 1
    });
    assert!(
        request(&cluster.members[0], "cluster-version upgrade 3.6")
            .unwrap_err()
            .contains("(m2) supports only 3.5")
    );
    for line in ["user add root:root", "user grant-role root root", "auth enable"] {
        request(&cluster.members[0], line).unwrap();
    }
    add_member(&mut cluster, Kind::Quorate, " --user=root:root");
    wait("the promotion", || {
        http_get(&cluster.members[1].peer, "/members")
            .is_some_and(|list| list.contains(r#""m3""#) && !list.contains("isLearner"))
    });
}
