//! An etcd cluster as it is deployed: one host per member, default ports, and host names in all advertised URLs.

use crate::support::{Addresses, Cluster, Kind, network, stderr_text, wait};
use std::path::Path;
use std::process::Command;

const HOSTS: [&str; 4] = ["m1", "m2", "m3", "m4"];

/// Repeats a client command until it succeeds, and returns its output.
fn client(host: &str, line: &str) -> String {
    let mut stdout = String::new();
    wait(line, || {
        let output = Command::new(env!("CARGO_BIN_EXE_quorate"))
            .args(line.split(' '))
            .args(["--timeout=30s", &format!("--endpoints=http://{host}:2379")])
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
        let mut cluster = Cluster::assemble(&[Kind::Quorate; 4], &HOSTS.map(Addresses::of_host), &[], &[]);
        for member in &mut cluster.members[..3] {
            member.set_flag("--initial-cluster", Some(Path::new("m1=http://m1:2380,m2=http://m2:2380,m3=http://m3:2380")));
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
            assert_eq!(client(host, "get key --prefix"), "key1\nbefore\nkey2\nduring\nkey3\nafter\n", "{host}");
        }
    });
}
