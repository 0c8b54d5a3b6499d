//! An etcd cluster as it is deployed: one host per member, default ports, and host names in all
//! advertised URLs.

use crate::support::{
    Addresses, Cluster, Kind, Member, http_get, network, peer, quorate_binary, stderr_text, wait,
};
use std::fs;
use std::path::Path;
use std::process::Command;

const HOSTS: [&str; 4] = ["m1", "m2", "m3", "m4"];

fn client(host: &str, line: &str) -> String {
    client_at(&format!("http://{host}:2379"), line)
}

/// Repeats a client command until it succeeds, and returns its output.
pub fn client_at(endpoint: &str, line: &str) -> String {
    let mut stdout = String::new();
    wait(line, || {
        let output = Command::new(quorate_binary())
            .args(line.split(' '))
            .args(["--timeout=30s", "--endpoints", endpoint])
            .output()
            .expect("run quorate");
        print!("{}", stderr_text(&output));
        stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        // An earlier attempt may have succeeded without a response.
        output.status.success() || stderr_text(&output).contains("already")
    });
    stdout
}

#[test]
fn failover_and_member_add_work_with_host_names() {
    network::run(&HOSTS, || {
        let mut cluster =
            Cluster::assemble(&[Kind::Quorate; 4], &HOSTS.map(Addresses::of_host), &[], &[]);
        for member in &mut cluster.members[..3] {
            member.set_flag(
                "--initial-cluster",
                Some(Path::new("m1=http://m1:2380,m2=http://m2:2380,m3=http://m3:2380")),
            );
            member.spawn();
        }
        cluster.wait_healthy();
        client("m1", "put key1 before");

        let leader = cluster.leader();
        cluster.members[leader].kill();
        client(HOSTS[(leader + 1) % 3], "put key2 during");
        cluster.members[leader].spawn();
        cluster.wait_healthy();

        client("m1", "member add m4 --peer-urls http://m4:2380");
        cluster.members[3].set_flag("--initial-cluster-state", Some(Path::new("existing")));
        cluster.members[3].spawn();
        cluster.wait_healthy();
        client("m4", "put key3 after");
        for host in HOSTS {
            assert_eq!(
                client(host, "get key --prefix"),
                "key1\nbefore\nkey2\nduring\nkey3\nafter\n",
                "{host}"
            );
        }
    });
}

/// The leader can still connect to its followers, but its messages travel on the connections that
/// they opened.
#[test]
fn leader_with_blocked_peer_port_is_replaced() {
    network::run(&HOSTS[..3], || {
        let addresses = &HOSTS.map(Addresses::of_host)[..3];
        let mut cluster =
            Cluster::assemble(&[Kind::Quorate; 3], addresses, &["--failure-detector=false"], &[]);
        cluster.members.iter_mut().for_each(Member::spawn);
        cluster.wait_healthy();
        let leader = cluster.leader();
        network::block_port(HOSTS[leader], 2380);
        let [one, other] = [1, 2].map(|offset| (leader + offset) % 3);
        let old_id = cluster.members[leader].status().expect("member reports status").id;
        // No write is pending, so only missing heartbeats can cause the election.
        wait("a new leader", || {
            cluster.members[one]
                .status()
                .is_some_and(|status| ![0, old_id].contains(&status.leader))
        });
        client(HOSTS[one], "put key value");
        assert_eq!(client(HOSTS[other], "get key"), "key\nvalue\n");
    });
}

#[test]
fn new_pod_restores_the_quorum_before_its_address_works() {
    network::run(&HOSTS[..3], || replace_pod(Kind::Quorate, Kind::Quorate, "m2"));
}

#[test]
fn new_pod_restores_the_quorum_while_another_member_has_its_address() {
    network::run(&HOSTS[..3], || replace_pod(Kind::Quorate, Kind::Quorate, "m1"));
}

#[test]
fn new_pod_restores_the_quorum_while_another_cluster_has_its_address() {
    network::run(&HOSTS, || {
        let mut other =
            Cluster::assemble(&[Kind::Quorate; 4], &HOSTS.map(Addresses::of_host), &[], &[]);
        other.members[3].set_flag("--initial-cluster", Some(Path::new("m4=http://m4:2380")));
        other.members[3].spawn();
        client("m4", "put key other");
        replace_pod(Kind::Quorate, Kind::Quorate, "m4");
        assert_eq!(client("m4", "get key --prefix"), "key\nother\n");
    });
}

mod originals {
    use super::*;

    #[test]
    fn new_pod_restores_the_quorum_of_go_members() {
        if peer("etcd-3.5.16/etcd").is_some() {
            network::run(&HOSTS[..3], || replace_pod(Kind::Go, Kind::Go, "m2"));
        }
    }

    #[test]
    fn new_pod_restores_the_quorum_of_a_mixed_cluster() {
        if peer("etcd-3.5.16/etcd").is_some() {
            network::run(&HOSTS[..3], || replace_pod(Kind::Go, Kind::Quorate, "m2"));
        }
    }
}

/// m3 is down, and m2 restarts. m1 cannot connect to it, and its DNS record leads to `stale_host`.
fn replace_pod(survivor: Kind, replaced: Kind, stale_host: &str) {
    let original = fs::read_to_string("/etc/hosts").unwrap();
    let aliases = |host_of_m2: &str| {
        let line =
            |host: &str| original.lines().zip(HOSTS).find(|(_, name)| *name == host).unwrap().0;
        format!(
            "{} m1.etcd\n{} m2.etcd\n{} m3.etcd\n{original}",
            line("m1"),
            line(host_of_m2),
            line("m3")
        )
    };
    // The members share the file, but read their own name only at startup.
    let start = |member: &mut Member, host: &str, pod: &str, namespace: &str| {
        member.environment = vec![("POD_NAME".to_owned(), pod.to_owned())];
        let own = format!("127.0.0.2\t{host}.etcd.{namespace}.svc.cluster.local");
        let aliases = aliases(if host == "m2" { stale_host } else { "m2" });
        fs::write("/etc/hosts", format!("# Kubernetes-managed hosts file.\n{own}\n{aliases}"))
            .unwrap();
        member.spawn();
        let url = format!("http://{host}:2379");
        wait("the member to start", || {
            member.kind == Kind::Go
                || http_get(&url, "/quorate/status").is_some_and(|it| it.contains("term"))
        });
    };
    let addresses = HOSTS.map(|host| Addresses {
        peer: format!("http://{host}.etcd:2380"),
        ..Addresses::of_host(host)
    });
    let mut cluster = Cluster::assemble(&[survivor, replaced, survivor], &addresses[..3], &[], &[]);
    fs::write("/etc/hosts", aliases("m2")).unwrap();
    cluster.members.iter_mut().for_each(Member::spawn);
    cluster.wait_healthy();
    cluster.members[0].kill();
    start(&mut cluster.members[0], "m1", "m1", "prod");
    client("m1", "put key1 before");

    cluster.members[1..].iter_mut().for_each(Member::kill);
    network::block_port("m2", 2380);
    if survivor == Kind::Quorate {
        wait("the loss of the quorum", || {
            cluster.members[0].status().is_some_and(|status| status.leader == 0)
        });
        start(&mut cluster.members[1], "m2", "copy", "prod");
        wait("the copy's rejection", || {
            cluster.members[0].log_contains(&["another process claims to be m2"])
        });
        cluster.members[1].kill();
    }
    start(&mut cluster.members[1], "m2", "m2", "prod");
    client("m1", "put key2 after");
    assert_eq!(client("m2", "get key --prefix"), "key1\nbefore\nkey2\nafter\n");
}
