//! Rolling replacement of every member with one of the other implementation, under write load.

use crate::support::compare::etcdctl;
use crate::support::load::Writer;
use crate::support::{Cluster, Kind, peer, wait};
use std::path::Path;

fn running(cluster: &Cluster) -> String {
    let running = cluster.members.iter().filter(|member| member.is_running());
    running.map(|member| member.client.clone()).collect::<Vec<_>>().join(",")
}

/// Adds a member of `kind`, waits until it is a voter, and removes `old`.
fn replace(program: &Path, cluster: &mut Cluster, old: usize, kind: Kind, writer: &Writer) {
    let endpoints = running(cluster);
    let old_id = format!("{:x}", cluster.members[old].status().expect("member reports status").id);
    let new = cluster.joiner(kind);
    let name = cluster.members[new].name.clone();
    let url = format!("--peer-urls={}", cluster.members[new].peer);
    let mut stdout = String::new();
    wait("`member add` to succeed", || {
        let added = etcdctl(program, &endpoints, &["member", "add", &name, &url], "");
        stdout = added.stdout;
        added.code == Some(0)
    });
    let initial = stdout
        .lines()
        .find_map(|line| line.strip_prefix("ETCD_INITIAL_CLUSTER="))
        .expect("output has ETCD_INITIAL_CLUSTER");
    cluster.members[new].set_flag("--initial-cluster", Some(Path::new(initial.trim_matches('"'))));
    cluster.members[new].spawn();
    cluster.members[new].wait_healthy();
    let client = cluster.members[new].client.clone();
    wait("the new member to become a voter", || {
        etcdctl(program, &client, &["get", "load/000001"], "").stdout.contains("load/000001")
    });
    *writer.endpoints.lock().unwrap() = client.clone();

    // etcd counts a peer as active only after it has been connected for 5 s.
    wait("`member remove` to succeed", || {
        etcdctl(program, &client, &["member", "remove", &old_id], "")
            .stdout
            .contains("removed from cluster")
    });
    wait("the removed member to stop", || cluster.members[old].has_exited());
    *writer.endpoints.lock().unwrap() = running(cluster);
}

/// Waits until all members report the same KV hash.
fn assert_agreement(program: &Path, cluster: &Cluster) {
    wait("matching KV hashes", || {
        let hashes = etcdctl(
            program,
            &running(cluster),
            &["endpoint", "hashkv", "--cluster", "-w", "json"],
            "",
        );
        let hashes: Vec<serde_json::Value> =
            serde_json::from_str(&hashes.stdout).unwrap_or_default();
        hashes.len() == 3
            && hashes.iter().all(|hash| hash["HashKV"]["hash"] == hashes[0]["HashKV"]["hash"])
    });
}

#[test]
fn go_members_are_replaced_with_quorate_and_back() {
    let (Some(_), Some(program)) = (peer("etcd-3.5.16/etcd"), peer("etcdctl-3.5.16/etcdctl"))
    else {
        return;
    };
    let mut cluster = Cluster::start(&[Kind::Go, Kind::Go, Kind::Go]);
    let lease = etcdctl(&program, &running(&cluster), &["lease", "grant", "600"], "").stdout;
    let lease = lease.split_whitespace().nth(1).expect("output has a lease id").to_owned();
    etcdctl(&program, &running(&cluster), &["put", "leased", "x", &format!("--lease={lease}")], "");
    let writer = Writer::start(program.clone(), running(&cluster));
    for kind in [Kind::Quorate, Kind::Go] {
        let others: Vec<usize> = (0..cluster.members.len())
            .filter(|&index| cluster.members[index].is_running())
            .collect();
        for old in others {
            replace(&program, &mut cluster, old, kind, &writer);
            assert_agreement(&program, &cluster);
        }
    }
    let written = writer.finish(6);
    let endpoints = running(&cluster);
    let keys =
        etcdctl(&program, &endpoints, &["get", "load/", "--prefix", "--keys-only"], "").stdout;
    assert_eq!(written.lost(&keys), Vec::<&String>::new());
    let lease_info =
        etcdctl(&program, &endpoints, &["lease", "timetolive", &lease, "--keys"], "").stdout;
    assert!(lease_info.contains("attached keys([leased])"), "{lease_info}");
}
