//! Members that listen on Unix domain sockets.

use crate::support::compare::etcdctl;
use crate::support::{Addresses, Cluster, Kind, free_ports, http_get, peer, quorate_binary, wait};
use std::path::Path;
use std::process::{Child, Command, Stdio};

#[test]
fn etcdctl_connects_over_unix_socket() {
    let (Some(program), Some(_)) = (peer("etcdctl-3.5.16/etcdctl"), peer("etcd-3.5.16/etcd"))
    else {
        return;
    };
    for kind in [Kind::Go, Kind::Quorate] {
        let dir = tempfile::tempdir().expect("create temp dir");
        let url = |name: &str| format!("unix://{}", dir.path().join(name).display());
        let ports = free_ports(2);
        let [client, peer] = [0, 1].map(|index| format!("http://127.0.0.1:{}", ports[index]));
        // Go etcd requires a port in a peer URL, and treats it as part of the socket's file name.
        let peer = if kind == Kind::Quorate { url("peer") } else { peer };
        let mut cluster =
            Cluster::assemble(&[kind], &[Addresses::plain(client.clone(), peer)], &[], &[]);
        cluster.members[0].set_flag(
            "--listen-client-urls",
            Some(Path::new(&format!("{client},{}", url("client")))),
        );
        let run = |args: &[&str]| {
            let output = etcdctl(&program, &url("client"), args, "");
            assert_eq!(output.code, Some(0), "{kind:?}: {output}");
            output.stdout
        };
        cluster.respawn_all();
        run(&["put", "key", "value"]);
        // Restart with stale socket files present.
        cluster.kill_all();
        cluster.respawn_all();
        assert_eq!(run(&["get", "key"]), "key\nvalue\n");
    }
}

/// Kills the processes on drop.
struct Members(Vec<Child>);

impl Drop for Members {
    fn drop(&mut self) {
        for member in &mut self.0 {
            let _ = member.kill().and_then(|()| member.wait());
        }
    }
}

#[test]
fn peers_connect_over_relative_unix_sockets() {
    let dir = tempfile::tempdir().expect("create temp dir");
    let clients: Vec<String> =
        free_ports(3).into_iter().map(|port| format!("http://127.0.0.1:{port}")).collect();
    let start = |(index, client): (usize, &String)| {
        let peer = format!("unix://localhost:{index}");
        let flags = [
            format!("--name=m{index}"),
            format!("--listen-client-urls={client}"),
            format!("--advertise-client-urls={client}"),
            format!("--listen-peer-urls={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
            "--initial-cluster=m0=unix://localhost:0,m1=unix://localhost:1,m2=unix://localhost:2"
                .to_owned(),
        ];
        let mut command = Command::new(quorate_binary());
        command
            .arg("etcd")
            .args(flags)
            .current_dir(dir.path())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        command.spawn().expect("spawn member")
    };
    let _members = Members(clients.iter().enumerate().map(start).collect());
    for client in &clients {
        wait("a member to be healthy", || {
            http_get(client, "/health").is_some_and(|response| response.contains("true"))
        });
    }
    assert!(dir.path().join("localhost:1").exists());
}
