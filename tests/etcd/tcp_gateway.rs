//! `etcd gateway start`.

use crate::support::{Cluster, Kind, free_ports, http_get, quorate_binary, wait};
use std::io::read_to_string;
use std::process::{Child, Command, Stdio};

struct Gateway(Child);

impl Gateway {
    fn start(port: u16, endpoints: &[&str]) -> Gateway {
        let mut command = Command::new(quorate_binary());
        command.args([
            "etcd",
            "gateway",
            "start",
            "--retry-delay=1h",
            &format!("--listen-addr=127.0.0.1:{port}"),
        ]);
        command.args(endpoints.iter().map(|endpoint| format!("--endpoints={endpoint}")));
        Gateway(command.stderr(Stdio::piped()).spawn().expect("spawn gateway"))
    }
}

impl Drop for Gateway {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
fn gateway_skips_a_dead_endpoint_and_reaches_a_restarted_cluster() {
    let mut cluster = Cluster::start(&[Kind::Quorate]);
    let ports = free_ports(2);
    let _gateway =
        Gateway::start(ports[0], &[&cluster.members[0].client, &format!("127.0.0.1:{}", ports[1])]);
    let responds = || {
        http_get(&format!("http://127.0.0.1:{}", ports[0]), "/version")
            .is_some_and(|text| text.contains("etcdserver"))
    };
    wait("the gateway to listen", responds);
    assert!((0..4).all(|_| responds()));
    cluster.kill_all();
    assert!(!responds());
    cluster.respawn_all();
    wait("the gateway to reach the member", responds);
}

#[test]
fn gateway_rejects_itself_as_an_endpoint() {
    let port = free_ports(1)[0];
    let mut gateway = Gateway::start(port, &[&format!("localhost:{port}")]);
    wait("the gateway to exit", || gateway.0.try_wait().expect("poll gateway").is_some());
    let error = read_to_string(gateway.0.stderr.take().expect("piped")).expect("read stderr");
    assert!(error.contains("should not resolve to the gateway listen addr"), "{error}");
}
