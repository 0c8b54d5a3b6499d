//! Old data, copies of a member and members of other clusters never take part in a cluster.

use crate::support::{
    Addresses, Cluster, Kind, Member, copy_dir, network, quorate_binary, stderr_text, wait,
};
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

const HOSTS: [&str; 4] = ["m1", "m2", "m3", "m4"];

#[test]
fn majority_that_returns_after_a_recovery_stops_and_keeps_its_data() {
    let mut cluster = Cluster::start(&[Kind::Quorate; 3]);
    // The survivor must know the directory id of each peer.
    wait("m1 to connect to both peers", || {
        cluster.members[0].log_text().matches("peer became active").count() >= 2
    });
    cluster.members[0].kill();
    client(&cluster.members[1], "put key old");
    cluster.kill_all();

    let output = Command::new(quorate_binary())
        .args(["recover", "--yes"])
        .arg(cluster.members[0].data_dir())
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", stderr_text(&output));
    cluster.members[0].spawn();
    client(&cluster.members[0], "put key recovered");
    // RKE2 manages m2. It acts on the tombstone, and Bitnami's start script on the text.
    let reason = "the cluster was recovered on m1";
    let rke2_dir = cluster.members[1].data_dir();
    for name in ["config", "name"] {
        fs::write(rke2_dir.join(name), "m2").unwrap();
    }
    cluster.members[1..].iter_mut().for_each(Member::spawn);
    assert_superseded(&mut cluster.members[1..], reason);
    assert!(
        cluster.members[2]
            .log_contains(&["the member has been permanently removed from the cluster"])
    );
    assert!(!cluster.members[2].data_dir().join("tombstone").exists());
    fs::remove_file(rke2_dir.join("tombstone")).expect("a tombstone");
    assert_eq!(client(&cluster.members[0], "get key"), "key\nrecovered\n");

    cluster.members[0].kill();
    cluster.members[1..].iter_mut().for_each(Member::spawn);
    assert_superseded(&mut cluster.members[1..], &format!("an earlier start found that {reason}"));
    fs::remove_file(rke2_dir.join("tombstone")).expect("a tombstone after each start");

    for member in &mut cluster.members[1..] {
        fs::remove_file(member.data_dir().join("member/superseded")).expect("remove the marker");
        member.spawn();
    }
    assert_eq!(client(&cluster.members[1], "get key"), "key\nold\n");
}

#[test]
fn old_copy_of_a_sole_member_stops_when_later_members_connect() {
    let mut cluster = Cluster::start(&[Kind::Quorate]);
    let data_dir = cluster.members[0].data_dir();
    let copy = data_dir.with_file_name("copy");
    cluster.kill_all();
    copy_dir(&data_dir, &copy);
    cluster.respawn_all();

    for _ in 0..2 {
        let index = cluster.joiner(Kind::Quorate);
        let Member { name, peer, .. } = &cluster.members[index];
        client(&cluster.members[0], &format!("member add {name} --peer-urls {peer}"));
        let initial: Vec<_> = cluster
            .members
            .iter()
            .map(|member| format!("{}={}", member.name, member.peer))
            .collect();
        cluster.members[index].set_flag("--initial-cluster", Some(Path::new(&initial.join(","))));
        cluster.members[index].spawn();
        client(&cluster.members[index], "put key joined");
    }
    cluster.members[0].kill();
    client(&cluster.members[1], "put key later");

    // The copy diverges before the others return.
    cluster.kill_all();
    copy_dir(&copy, &data_dir);
    cluster.members[0].spawn();
    client(&cluster.members[0], "put key diverged");
    cluster.members[1..].iter_mut().for_each(Member::spawn);
    assert_superseded(
        &mut cluster.members[..1],
        "its data is a copy from before the cluster had other members",
    );
    assert_eq!(client(&cluster.members[2], "get key"), "key\nlater\n");
}

#[test]
fn copy_of_a_pod_outside_kubernetes_is_rejected_while_the_host_name_does_not_resolve() {
    network::run(&HOSTS, || {
        start_copy_of_evicted_pod(
            None,
            "it does not run in the pod that the member's address names",
        )
    });
}

#[test]
fn copy_in_another_namespace_is_rejected_while_the_host_name_does_not_resolve() {
    network::run(&HOSTS, || {
        start_copy_of_evicted_pod(Some("staging"), "it runs in the pod m3.etcd.staging")
    });
}

/// m3 stops and loses its DNS record. A copy of it starts on the host m4, and then the pod itself
/// returns.
fn start_copy_of_evicted_pod(namespace: Option<&str>, reason: &str) {
    let original = fs::read_to_string("/etc/hosts").unwrap();
    let records = |count: u8| {
        let lines: Vec<_> = (1..=count)
            .map(|number| format!("{} m{number}.etcd.prod.svc\n", network::ip(number)))
            .collect();
        lines.concat() + &original
    };
    // The members share the file, but read their own name only at startup.
    let restart = |member: &mut Member, pod: &str, namespace: Option<&str>, record_count: u8| {
        member.kill();
        let own = namespace.map(|name| {
            format!(
                "# Kubernetes-managed hosts file.\n127.0.0.2 {pod}.etcd.{name}.svc.cluster.local\n"
            )
        });
        fs::write("/etc/hosts", own.unwrap_or_default() + &records(record_count)).unwrap();
        member.environment = vec![("POD_NAME".to_owned(), pod.to_owned())];
        member.spawn();
    };

    let addresses = HOSTS.map(|host| Addresses {
        peer: format!("http://{host}.etcd.prod.svc:2380"),
        ..Addresses::of_host(host)
    });
    let mut cluster = Cluster::assemble(&[Kind::Quorate; 3], &addresses[..3], &[], &[]);
    fs::write("/etc/hosts", records(3)).unwrap();
    cluster.respawn_all();
    cluster.members[2].kill();
    for (member, pod) in cluster.members[..2].iter_mut().zip(HOSTS) {
        restart(member, pod, Some("prod"), 3);
        member.wait_healthy();
    }

    let mut copies = Cluster::assemble(&[Kind::Quorate; 3], &addresses[..3], &[], &[]);
    let copy = &mut copies.members[2];
    copy_dir(&cluster.members[2].data_dir(), &copy.data_dir());
    copy.name = "m4".to_owned();
    copy.client = "http://m4:2379".to_owned();
    restart(copy, "m3", namespace, 2);
    wait("the copy's rejection", || {
        cluster.members[..2].iter().all(|member| member.log_contains(&[reason]))
    });
    client(&cluster.members[0], "put key value");
    assert!(copy.status().is_none_or(|status| status.leader == 0), "the copy has joined");
    copy.kill();

    restart(&mut cluster.members[2], "m3", Some("prod"), 2);
    assert_eq!(client(&cluster.members[2], "get key"), "key\nvalue\n");
}

#[test]
fn lease_request_of_another_cluster_is_rejected() {
    let cluster = Cluster::start(&[Kind::Quorate]);
    let address = cluster.members[0].peer.trim_start_matches("http://");
    let assert_status = |path: &str, headers: &str, status: u16| {
        let mut stream = TcpStream::connect(address).unwrap();
        // The body is a keep-alive request for lease 1.
        let request = format!(
            "POST {path} HTTP/1.1\r\nHost: {address}\r\n{headers}Content-Length: 2\r\n\r\n\x08\x01"
        );
        stream.write_all(request.as_bytes()).unwrap();
        let mut response = [0; 12];
        stream.read_exact(&mut response).unwrap();
        assert_eq!(String::from_utf8_lossy(&response), format!("HTTP/1.1 {status}"), "{path}");
    };

    // Go members send no cluster id.
    assert_status("/leases", "", 404);
    for path in ["/leases", "/leases/batch", "/leases/internal"] {
        assert_status(path, "X-Etcd-Cluster-ID: c1\r\n", 412);
    }
}

/// Starts `members`, each of which must exit for this reason.
fn assert_superseded(members: &mut [Member], reason: &str) {
    for member in members {
        wait("the superseded member to exit", || member.has_exited());
        assert!(
            member.log_contains(&[&format!("this member was superseded: {reason}")]),
            "{}",
            member.name
        );
    }
}

/// Repeats a client command until it succeeds, and returns its output.
fn client(member: &Member, line: &str) -> String {
    super::hosts::client_at(&member.client, line)
}
