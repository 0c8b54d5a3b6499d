//! A `reconfig` that changes the addresses of running servers. It stops none of them, even if they
//! cannot use the result.

use super::zk;
use crate::support::zookeeper::client::{Client, set};
use crate::support::zookeeper::{Ensemble, Kind, Server, Setup};
use crate::support::{free_ports, quorate_binary, wait};
use std::fs;
use std::net::{TcpListener, TcpStream};
use std::process::Command;

/// An address that no host has (RFC 5737). It is only bound, never dialed.
const NON_LOCAL_HOST: &str = "192.0.2.1";

#[test]
fn ports_move_and_are_exchanged_while_clients_stay_connected() {
    let mut ensemble = start();
    let mut client = Client::new(&ensemble.servers[0]);
    let old_ports: Vec<u16> = ensemble.servers.iter().map(|server| server.client).collect();
    let ports = free_ports(7);
    let new_ports = [old_ports[1], old_ports[0], ports[6]];
    let line = |index: usize| {
        format!(
            "127.0.0.1:{}:{};127.0.0.1:{}",
            ports[2 * index],
            ports[2 * index + 1],
            new_ports[index]
        )
    };
    reconfigure(&ensemble.servers[2], (0..3).map(line));

    for (index, server) in ensemble.servers.iter_mut().enumerate() {
        server.client = new_ports[index];
        let expected =
            [format!("clientPort={}\n", server.client), format!("serverId={}\n", index + 1)];
        let is_moved = |conf: String| expected.iter().all(|line| conf.contains(line));
        wait("the client port to move", || server.four_letter_word("conf").is_some_and(is_moved));
    }
    wait("the old port to close", || TcpStream::connect(("127.0.0.1", old_ports[2])).is_err());
    client.write(set("/"));

    // The restarted server and the next election use the new peer ports.
    let leader = ensemble.leader();
    ensemble.servers[leader].kill();
    zk(&ensemble.servers[(leader + 1) % 3], "set / written");
    ensemble.respawn_all();
}

#[test]
fn unusable_addresses_can_be_taken_back() {
    let ensemble = start();
    let mut client = Client::new(&ensemble.servers[0]);
    let (_listeners, [first, second]) = busy_ports();
    let unresolvable = unresolvable_host();
    let lines = [
        format!("127.0.0.1:{first}:{second};127.0.0.1:{first}"),
        format!("{unresolvable}:1:2;{unresolvable}:3"),
        format!("{};{NON_LOCAL_HOST}:3", peer_addresses(&ensemble.servers[2])),
    ];
    reconfigure(&ensemble.servers[2], lines);

    for (index, port) in [
        (0, "client"),
        (0, "quorum"),
        (0, "election"),
        (1, "client"),
        (1, "election"),
        (2, "client"),
    ] {
        wait_for_error(&ensemble.servers[index], port, 1);
    }
    client.write(set("/"));

    // Every server is still at its previous client port.
    reconfigure(&ensemble.servers[0], ensemble.servers.iter().map(original_line));
    for server in &ensemble.servers {
        zk(server, "set / written");
    }
}

#[test]
fn server_restarts_with_unusable_client_and_quorum_ports() {
    let mut ensemble = start();
    let (listeners, [client_port, quorum_port]) = busy_ports();
    let leader = ensemble.leader();
    let [busy, unresolvable] = [(leader + 1) % 3, (leader + 2) % 3];
    let mut lines: Vec<String> = ensemble.servers.iter().map(original_line).collect();
    let election_port =
        peer_addresses(&ensemble.servers[busy]).rsplit(':').next().unwrap().to_owned();
    lines[busy] = format!("127.0.0.1:{quorum_port}:{election_port};127.0.0.1:{client_port}");
    lines[unresolvable] =
        format!("{};{}:3", peer_addresses(&ensemble.servers[unresolvable]), unresolvable_host());
    reconfigure(&ensemble.servers[leader], lines);

    for index in [busy, unresolvable] {
        let server = &mut ensemble.servers[index];
        wait_for_error(server, "client", 1);
        server.kill();
        let errors = error_count(server, "client");
        let starts = server.log().matches("ready to serve").count();
        server.spawn();
        wait_for_error(server, "client", errors + 1);
        wait("the server to follow", || server.log().matches("ready to serve").count() > starts);
    }
    zk(&ensemble.servers[leader], "set / written");
    wait("the verdict to name the ports", || {
        let verdict = verdict(&ensemble.servers[leader]);
        verdict.matches("cannot bind its client port").count() >= 2
            && verdict.contains("cannot bind its quorum port")
    });

    drop(listeners);
    ensemble.servers[busy].client = client_port;
    ensemble.servers[busy].wait_serving();
    wait("the quorum port to open", || TcpStream::connect(("127.0.0.1", quorum_port)).is_ok());
    wait("the verdict to change", || {
        !verdict(&ensemble.servers[leader]).contains("cannot bind its quorum port")
    });
}

#[test]
fn new_client_host_survives_a_regenerated_configuration() {
    let mut ensemble = start();
    let mut lines: Vec<String> = ensemble.servers.iter().map(original_line).collect();
    let index = (ensemble.leader() + 1) % 3;
    let port = ensemble.servers[index].client;
    lines[index] = format!("{};127.0.0.2:{port}", peer_addresses(&ensemble.servers[index]));
    reconfigure(&ensemble.servers[ensemble.leader()], lines);

    let has_moved = || {
        TcpStream::connect(("127.0.0.2", port)).is_ok()
            && TcpStream::connect(("127.0.0.1", port)).is_err()
    };
    wait("the client port to move", has_moved);
    let server = &mut ensemble.servers[index];
    server.terminate();
    server.regenerate_config();
    server.spawn();
    wait("the client port to open at the new host", has_moved);
}

#[test]
fn unwritable_dynamic_configuration_stops_no_server() {
    let mut ensemble = start();
    for server in &ensemble.servers {
        // A directory in place of the temporary file also stops root.
        fs::create_dir(server.config.with_extension("cfg.dynamic.next.tmp")).unwrap();
        fs::create_dir(server.config.with_extension("cfg.tmp")).unwrap();
    }
    reconfigure(&ensemble.servers[0], ensemble.servers[..2].iter().map(original_line));

    let is_removed = |server: &Server| {
        server
            .four_letter_word("conf")
            .is_some_and(|conf| conf.contains("server.2=") && !conf.contains("server.3="))
    };
    for server in &ensemble.servers[..2] {
        wait("the new membership", || is_removed(server));
        assert!(server.log().contains("failed to write the dynamic configuration"));
    }

    ensemble.kill_all();
    ensemble.servers[..2].iter_mut().for_each(Server::spawn);
    ensemble.wait_serving();
    assert!(ensemble.servers[..2].iter().all(is_removed));
}

fn start() -> Ensemble {
    Ensemble::start_with(
        &[Kind::Quorate; 3],
        &Setup { settings: &["reconfigEnabled=true", "skipACL=yes"], ..Setup::default() },
    )
}

/// Replaces the membership. `lines` are the values of `server.1` and the following keys.
fn reconfigure(server: &Server, lines: impl IntoIterator<Item = String>) {
    let members: Vec<String> =
        lines.into_iter().zip(1..).map(|(line, id)| format!("server.{id}={line}")).collect();
    zk(server, &format!("reconfig --members {}", members.join(",")));
}

fn verdict(server: &Server) -> String {
    let status = Command::new(quorate_binary())
        .args(["zk", "status", "--servers", &server.address()])
        .output();
    String::from_utf8_lossy(&status.expect("run quorate zk status").stdout).into_owned()
}

fn original_line(server: &Server) -> String {
    format!("{};{}", peer_addresses(server), server.address())
}

fn peer_addresses(server: &Server) -> &str {
    server.line.split_once('=').unwrap().1.trim_end_matches(":participant")
}

fn busy_ports() -> ([TcpListener; 2], [u16; 2]) {
    let ports: [u16; 2] = free_ports(2).try_into().unwrap();
    (ports.map(listen), ports)
}

/// Until it calls exec, a child of another test can hold the listener with which `free_ports` has
/// tested the port.
fn listen(port: u16) -> TcpListener {
    let mut listener = None;
    wait("the port to be free", || {
        listener = TcpListener::bind(("127.0.0.1", port)).ok();
        listener.is_some()
    });
    listener.expect("the port is bound")
}

/// A DNS label is limited to 63 characters, so the resolver rejects this name without a query.
fn unresolvable_host() -> String {
    "x".repeat(64)
}

fn wait_for_error(server: &Server, port: &str, count: usize) {
    wait(&format!("{} to report its {port} port", server.name), || {
        error_count(server, port) >= count
    });
}

fn error_count(server: &Server, port: &str) -> usize {
    server.log().matches(&format!("Error reconfiguring {port} port")).count()
}
