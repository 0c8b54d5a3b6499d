//! Observers served by followers (`observerMasterPort`), across both implementations.

use super::{sasl, tls};
use crate::support::zookeeper::{
    Ensemble, Kind, Server, Setup, Workload, assert_equal_trees, peers, run_python,
};
use crate::support::{free_ports, http_get, wait};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

fn metric(server: &Server, key: &str) -> Option<usize> {
    server.metric(key)?.parse().ok()
}

/// Waits until all servers are serving and each of `observers` is synced with a follower. Returns
/// the index of the first observer's master.
fn wait_for_masters(ensemble: &Ensemble, observers: &[usize]) -> usize {
    let mut masters = Vec::new();
    wait("followers to serve all observers", || {
        masters = observers
            .iter()
            .filter_map(|&observer| {
                Some(metric(&ensemble.servers[observer], "zk_observer_master_id")? - 1)
            })
            .collect();
        let agrees = |(index, server): (usize, &Server)| {
            let served = masters.iter().filter(|&&master| master == index).count();
            match server.mode().as_deref() {
                Some("leader") => served == 0 && metric(server, "zk_synced_observers") == Some(0),
                Some("follower") => metric(server, "zk_synced_observers") == Some(served),
                Some(_) => served == 0,
                None => served == 0 && !server.is_running(),
            }
        };
        masters.len() == observers.len() && ensemble.servers.iter().enumerate().all(agrees)
    });
    masters[0]
}

fn hosts(ensemble: &Ensemble, observers: &[usize]) -> Vec<String> {
    observers.iter().map(|&observer| ensemble.servers[observer].address()).collect()
}

fn assert_clients_are_served(ensemble: &Ensemble, observers: &[usize]) {
    let hosts = hosts(ensemble, &[&[ensemble.leader()], observers].concat());
    run_python("observed.py", &hosts.iter().map(String::as_str).collect::<Vec<_>>());
}

/// Kills `victim`, waits for writes to resume, and returns the first observer's master.
fn kill_and_recover(
    ensemble: &mut Ensemble,
    load: &mut Workload,
    observers: &[usize],
    victim: usize,
) -> usize {
    ensemble.servers[victim].kill();
    load.wait_progress();
    wait_for_masters(ensemble, observers)
}

/// Sends a reconfig through an observer, and waits until all observers have the new configuration.
fn reconfigure(ensemble: &Ensemble, observers: &[usize], joining: &str, leaving: &str) {
    let config = run_python("reconfig.py", &[&hosts(ensemble, observers)[0], joining, leaving]);
    let version =
        config.lines().find(|line| line.starts_with("version=")).expect("config has a version");
    for &observer in observers {
        wait("the new configuration", || {
            ensemble.servers[observer]
                .four_letter_word("conf")
                .is_some_and(|conf| conf.contains(version))
        });
    }
}

#[test]
fn quorate_followers_serve_mixed_observers_with_tls_and_sasl() {
    if !peers() {
        return;
    }
    let pki = tls::stores();
    let dir = tempfile::tempdir().expect("create temp dir");
    let jaas = dir.path().join("jaas.conf");
    std::fs::write(&jaas, sasl::JAAS).expect("write jaas.conf");
    let flag = format!("-Djava.security.auth.login.config={}", jaas.display());
    let stores = tls::store_settings(&pki, "ssl.quorum.");
    let mut settings =
        vec!["reconfigEnabled=true", "sslQuorum=true", "ssl.quorum.hostnameVerification=false"];
    settings.extend([
        "quorum.auth.enableSasl=true",
        "quorum.auth.learnerRequireSasl=true",
        "quorum.auth.serverRequireSasl=true",
    ]);
    settings.extend(stores.iter().map(String::as_str));
    let setup = Setup {
        observers: 2,
        settings: &settings,
        environment: &[("JAVA_TOOL_OPTIONS", &flag), ("JVMFLAGS", &flag)],
    };
    let quorate = Kind::Quorate;
    let observers = [3, 4];
    let mut ensemble = Ensemble::prepare_masters(
        &[quorate, quorate, quorate, Kind::Java393, quorate],
        &setup,
        free_ports(1)[0],
    );
    // The Java observer does not trust its empty data directory, so it receives a snapshot.
    let mut lines: Vec<String> =
        ensemble.servers.iter().map(|server| server.line.clone()).collect();
    lines.push("db.autocreate=false".to_owned());
    ensemble.servers[3].set_membership(&lines);
    ensemble.servers.iter_mut().for_each(Server::spawn);
    let master = wait_for_masters(&ensemble, &observers);
    assert!(ensemble.servers[3].log().contains("Getting a snapshot from leader"));
    assert_clients_are_served(&ensemble, &observers);

    let mut load = Workload::start_on(&hosts(&ensemble, &observers).join(","));
    kill_and_recover(&mut ensemble, &mut load, &observers, master);
    ensemble.servers[master].spawn();
    wait_for_masters(&ensemble, &observers);
    let leader = ensemble.leader();
    kill_and_recover(&mut ensemble, &mut load, &observers, leader);

    // Remove the killed server, which the Java observer learns only through INFORMANDACTIVATE. Then
    // promote the Quorate observer.
    reconfigure(&ensemble, &observers, "", &(leader + 1).to_string());
    reconfigure(
        &ensemble,
        &observers,
        &ensemble.servers[4].line.replace("observer", "participant"),
        "",
    );
    wait("the observer to become a follower", || {
        ensemble.servers[4].mode().as_deref() == Some("follower")
    });
    wait_for_masters(&ensemble, &[3]);
    load.wait_progress();
    load.finish();
    assert_equal_trees(&ensemble);
}

#[test]
fn quorate_observer_fails_over_between_java_followers() {
    if !peers() {
        return;
    }
    let quorate = Kind::Quorate;
    let observers = [3];
    let setup = Setup { observers: 1, settings: &["reconfigEnabled=true"], ..Setup::default() };
    let mut ensemble = Ensemble::prepare_masters(
        &[Kind::Java380, Kind::Java393, quorate, quorate],
        &setup,
        free_ports(1)[0],
    );
    // The Quorate voter takes part in the first election and has the highest id, so it leads.
    ensemble.servers[2].spawn();
    ensemble.servers[1].spawn();
    assert_eq!(ensemble.leader(), 2);
    ensemble.servers[0].spawn();
    ensemble.servers[3].spawn();
    let master = wait_for_masters(&ensemble, &observers);
    assert_clients_are_served(&ensemble, &observers);

    let mut load = Workload::start_on(&hosts(&ensemble, &observers)[0]);
    assert_eq!(kill_and_recover(&mut ensemble, &mut load, &observers, master), 1 - master);
    reconfigure(&ensemble, &observers, &ensemble.servers[3].line, "");
    if master == 0 {
        ensemble.servers[0].spawn();
        wait_for_masters(&ensemble, &observers);
    }
    // A 3.9.3 follower omits the transactions of its own DIFF when it syncs an observer, so use
    // 3.8.0 across the leader change.
    ensemble.servers[1].restart_as(Kind::Java380);
    wait_for_masters(&ensemble, &observers);
    ensemble.servers[2].kill();
    load.wait_progress();

    // If the Java servers' first epoch fails at initLimit, the observer has given up on the
    // followers and uses the leader.
    wait("the observer to be served", || ensemble.servers[3].mode().is_some());
    if metric(&ensemble.servers[ensemble.leader()], "zk_synced_observers") == Some(1) {
        ensemble.servers[3].restart_as(quorate);
    }
    let master = wait_for_masters(&ensemble, &observers);

    // A Java server now leads, and the Quorate follower relays the observer's clients to it.
    ensemble.servers[2].spawn();
    wait_for_masters(&ensemble, &observers);
    assert_eq!(kill_and_recover(&mut ensemble, &mut load, &observers, master), 2);
    assert_clients_are_served(&ensemble, &observers);
    load.finish();
    assert_equal_trees(&ensemble);
}

/// A Java follower queues its observer's sync and matches it to the next commit with the same
/// session and cxid (`CommitProcessor.run`). On a collision, it would apply that transaction twice
/// and omit it when syncing learners.
#[test]
fn sync_ids_do_not_collide_with_container_deletion() {
    let sender = zookeeper_wire::quorum::SenderInfo { sid: 4, configuration: Default::default() };
    let sync = zookeeper_wire::request::decode(&sender.encode(&zab::Packet::SyncRequest), 1 << 10)
        .expect("valid request");
    // `ContainerManager.checkContainers`.
    assert_ne!((sync.session, sync.cxid), (0, 0));
}

/// Sends a learner's first packet as a Java server with id 9 and an untrusted empty data directory
/// would. Returns the reply's packet type.
fn learner_handshake(host: &str, port: u16, kind: i32) -> Option<i32> {
    let mut stream = TcpStream::connect((host, port)).ok()?;
    stream.set_read_timeout(Some(Duration::from_secs(20))).expect("set read timeout");
    let info = [&9_i64.to_be_bytes()[..], &0x10000_i32.to_be_bytes(), &[0; 8]].concat();
    let packet = [
        &kind.to_be_bytes()[..],
        &(-1_i64 << 32).to_be_bytes(),
        &20_i32.to_be_bytes(),
        &info,
        &[0xff; 4],
    ]
    .concat();
    stream.write_all(&packet).ok()?;
    let mut reply = [0; 4];
    stream.read_exact(&mut reply).ok().map(|()| i32::from_be_bytes(reply))
}

#[test]
fn follower_retries_bind_and_accepts_observers_only_on_master_port() {
    let follower_info = 11;
    let observer_info = 16;
    let leader_info = 17;
    let port = free_ports(1)[0];
    let hosts = ["127.0.0.1", "127.0.0.2"];
    let mut ensemble = Ensemble::prepare_masters(
        &[Kind::Quorate; 3],
        &Setup { observers: 1, ..Setup::default() },
        port,
    );
    let port_holders = hosts.map(|host| TcpListener::bind((host, port)).expect("bind listener"));
    ensemble.servers[..2].iter_mut().for_each(Server::spawn);
    let leader = ensemble.leader();
    let follower = &ensemble.servers[1 - leader];
    wait("a warning", || follower.log().contains("failed to bind observerMasterPort"));
    drop(port_holders);
    wait("the port to open", || {
        learner_handshake(hosts[1 - leader], port, observer_info) == Some(leader_info)
    });
    let quorum_port = follower
        .line
        .split(':')
        .nth(1)
        .and_then(|port| port.parse().ok())
        .expect("line has a quorum port");
    assert_eq!(learner_handshake(hosts[1 - leader], quorum_port, observer_info), None);
    assert_eq!(learner_handshake(hosts[1 - leader], port, follower_info), None);
    assert!(
        TcpStream::connect((hosts[leader], port)).is_err(),
        "a leader must not listen on observerMasterPort"
    );

    ensemble.servers[2].spawn();
    assert_eq!(wait_for_masters(&ensemble, &[2]), 1 - leader);
    let admin_command = |server: usize, command: &str| {
        let config = std::fs::read_to_string(ensemble.servers[server].dir.with_extension("cfg"))
            .expect("read zoo.cfg");
        let port = config
            .lines()
            .find_map(|line| line.strip_prefix("admin.serverPort="))
            .expect("admin.serverPort is set");
        http_get(&format!("http://127.0.0.1:{port}"), &format!("/commands/{command}"))
            .expect("admin server responds")
    };
    assert!(admin_command(1 - leader, "observers").contains("\"sid\" : 3"));
    assert!(admin_command(2, "leader").contains(&format!("\"leader_id\" : {}", leader + 1)));
}
