//! Dead, hung and unsuitable endpoints, and expired tokens.

use super::Shell;
use crate::support::{Cluster, Kind, signal, wait};
use rustix::process::Signal;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};

fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("bind a port");
    let address = listener.local_addr().expect("a bound address").to_string();
    (listener, address)
}

#[test]
fn requests_skip_dead_hung_and_learner_endpoints() {
    let mut cluster = Cluster::start(&[Kind::Quorate]);
    let voter = cluster.endpoints();
    let index = cluster.joiner(Kind::Quorate);
    let peers: Vec<_> =
        cluster.members.iter().map(|member| format!("{}={}", member.name, member.peer)).collect();
    let learner = &mut cluster.members[index];
    learner.set_flag("--initial-cluster", Some(peers.join(",").as_ref()));
    Shell::new(&voter).run(&format!(
        "quorate member add {} --learner --peer-urls {}",
        learner.name, learner.peer
    ));
    learner.spawn();
    Shell::new(std::slice::from_ref(&learner.client))
        .assert_fails("etcdctl put a 0", "rpc not supported for learner");

    let (_listener, hung) = listen();
    let shell =
        Shell::new(&["unix://absent".to_owned(), hung, learner.client.clone(), voter[0].clone()]);
    assert_eq!(shell.run("etcdctl put a 1 && etcdctl lock l etcdctl get a"), "OK\na\n1\n");
}

#[test]
fn write_without_a_response_is_not_repeated() {
    let cluster = Cluster::start(&[Kind::Quorate]);
    let member = cluster.members[0].client.trim_start_matches("http://").to_owned();
    let (listener, proxy) = listen();
    // Forwards every connection, but drops it in place of a response that contains the previous
    // value.
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let mut server = TcpStream::connect(&member).expect("connect to the member");
            let [mut from, mut to] =
                [&client, &server].map(|socket| socket.try_clone().expect("clone the socket"));
            std::thread::spawn(move || std::io::copy(&mut from, &mut to));
            let mut buffer = [0; 4096];
            while let Ok(length @ 1..) = server.read(&mut buffer)
                && !String::from_utf8_lossy(&buffer[..length]).contains("previous")
                && client.write_all(&buffer[..length]).is_ok()
            {}
            let _ = client.shutdown(Shutdown::Both);
        }
    });
    let direct = Shell::new(&cluster.endpoints());
    direct.run("etcdctl put a previous");
    Shell::new(&[proxy]).assert_fails("etcdctl put a next --prev-kv", "it may have been applied");
    assert!(direct.run("etcdctl get a -w fields").contains("\"Version\" : 2\n"));
}

#[test]
fn watch_and_keep_alive_leave_a_hung_member() {
    let cluster = Cluster::start(&[Kind::Quorate; 3]);
    let mut endpoints = cluster.endpoints();
    let follower = (cluster.leader() + 1) % 3;
    endpoints.rotate_left(follower);
    let shell = Shell::new(&endpoints);
    let watch = shell.spawn("etcdctl watch a --rev 1 --keepalive-timeout 1s");
    shell.run("etcdctl put a 1");
    watch.wait_for("1\n");
    let keep_alive =
        shell.spawn("etcdctl lease keep-alive $(etcdctl lease grant 15 | cut -d ' ' -f 2)");
    keep_alive.wait_for("keepalived");

    signal(cluster.members[follower].pid(), Signal::STOP);
    let renewals = || keep_alive.printed().matches("keepalived").count();
    let before = renewals();
    shell.run("etcdctl put a 2");
    watch.wait_for("2\n");
    assert_eq!(watch.printed(), "PUT\na\n1\nPUT\na\n2\n");
    wait("a renewal through another member", || renewals() > before);
    signal(cluster.members[follower].pid(), Signal::CONT);
}

#[test]
fn invalidated_token_is_renewed() {
    let cluster = Cluster::start_with(&[Kind::Quorate], &["--bcrypt-cost=4"], &[]);
    let shell = Shell::new(&cluster.endpoints());
    shell.run("etcdctl user add root:pw && etcdctl auth enable");
    // Setting the password invalidates the token with which the lock was acquired.
    shell.run(
        "ETCDCTL_USER=root:pw etcdctl lock --ttl 600 l -- sh -c 'echo pw | etcdctl user passwd \
         root --interactive=false'",
    );
    assert_eq!(shell.run("etcdctl --user root:pw get l/ --prefix"), "");
    shell.assert_fails("etcdctl --auth-jwt-token x.1 get a", "invalid auth token");
}
