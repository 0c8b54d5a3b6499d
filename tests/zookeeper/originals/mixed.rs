//! Java ZooKeeper's servers and ours in one ensemble, under a load that knows what it was promised.

use crate::support::zookeeper::{Ensemble, Kind, Load, Server, Setup, assert_equal_trees, assert_equal_trees_but, peers, python};

/// Restarts one server after the other as the kind in its place, the leader last, under `load`.
fn roll(ensemble: &mut Ensemble, load: &mut Load, kinds: [Kind; 3]) {
    let leader = ensemble.leader();
    for index in (0..ensemble.servers.len()).filter(|&index| index != leader).chain([leader]) {
        ensemble.servers[index].restart_as(kinds[index]);
        ensemble.wait_serving();
        load.wait_progress();
    }
}

/// What the harness itself promises, and the measure of what a rolling replacement must keep.
#[test]
#[ignore = "about the harness and not about Quorate: to be run when that changes"]
fn a_rolling_restart_from_java_to_java_keeps_all() {
    if !peers() {
        return;
    }
    let mut ensemble = Ensemble::start(&[Kind::Java380; 3]);
    let mut load = Load::start(&ensemble);
    roll(&mut ensemble, &mut load, [Kind::Java393; 3]);
    load.finish();
    assert_equal_trees(&ensemble);
}

/// Three Java servers of both versions become three of ours on the same folders, and what they were again.
#[test]
fn a_rolling_replacement_and_back_keeps_all() {
    if !peers() {
        return;
    }
    let javas = [Kind::Java380, Kind::Java393, Kind::Java380];
    let mut ensemble = Ensemble::start(&javas);
    let mut load = Load::start(&ensemble);
    roll(&mut ensemble, &mut load, [Kind::Quorate; 3]);
    roll(&mut ensemble, &mut load, javas);
    load.finish();
    assert_equal_trees(&ensemble);
}

/// Java 3.8.0 fails if a proposal comes before NEWLEADER and its COMMIT after it (ZOOKEEPER-4394).
#[test]
fn an_old_java_server_joins_our_leader_under_load_at_the_first_try() {
    if !peers() {
        return;
    }
    let mut ensemble = Ensemble::prepare(&[Kind::Quorate, Kind::Quorate, Kind::Java380], &Setup::default());
    ensemble.servers[..2].iter_mut().for_each(Server::spawn);
    ensemble.wait_serving();
    let mut load = Load::start(&ensemble);
    for _ in 0..3 {
        ensemble.servers[2].spawn();
        ensemble.wait_serving();
        load.wait_progress();
        ensemble.servers[2].kill();
    }
    load.finish();
    assert!(!ensemble.servers[2].failed_at_an_open_proposal());
    assert_equal_trees(&ensemble);
}

/// Two Java servers and a Quorate follower; when the other Java follower dies, Quorate's acknowledgement makes the quorum.
#[test]
fn a_quorate_follower_makes_the_quorum() {
    if !peers() {
        return;
    }
    let mut ensemble = Ensemble::start(&[Kind::Quorate, Kind::Java393, Kind::Java380]);
    let mut load = Load::start(&ensemble);
    let leader = ensemble.leader();
    assert_ne!(leader, 0, "the servers are as fresh as each other, so the largest id leads");
    let other = 3 - leader;
    ensemble.servers[other].kill();
    load.wait_progress();
    load.wait_progress();
    ensemble.servers[other].spawn();
    ensemble.wait_serving();
    load.wait_progress();
    load.finish();
    assert_equal_trees(&ensemble);
}

/// Two Java servers elect Quorate, and clients that know Java's addresses only are served.
#[test]
fn java_servers_elect_quorate_and_serve_through_it() {
    if !peers() {
        return;
    }
    let mut ensemble = Ensemble::start(&[Kind::Java393, Kind::Java380, Kind::Quorate]);
    assert_eq!(ensemble.leader(), 2);
    let hosts = format!("{},{}", ensemble.servers[0].address(), ensemble.servers[1].address());
    let mut load = Load::start_on(&hosts);
    load.wait_progress();
    // It dies, a Java server leads in its place, it comes back and follows.
    ensemble.servers[2].kill();
    load.wait_progress();
    ensemble.servers[2].spawn();
    ensemble.wait_serving();
    assert_ne!(ensemble.leader(), 2);
    load.wait_progress();
    load.finish();
    assert_equal_trees(&ensemble);
}

/// An observer of the one kind in an ensemble of the other.
#[test]
fn each_observes_the_other() {
    if !peers() {
        return;
    }
    let (q, new, old) = (Kind::Quorate, Kind::Java393, Kind::Java380);
    for kinds in [&[new, new, old, q][..], &[q, q, q, new, old]] {
        let setup = Setup { observers: kinds.len() - 3, ..Setup::default() };
        let mut ensemble = Ensemble::start_with(kinds, &setup);
        let observers = &ensemble.servers[3..];
        assert!(observers.iter().all(|server| server.mode().as_deref() == Some("observer")));
        let mut load = Load::start_on(&observers.iter().map(Server::address).collect::<Vec<_>>().join(","));
        load.wait_progress();
        let leader = ensemble.leader();
        ensemble.servers[leader].kill();
        load.wait_progress();
        ensemble.servers[leader].spawn();
        ensemble.wait_serving();
        load.wait_progress();
        load.finish();
        // Java 3.8.0 that comes back to a leader of its own kind lacks transactions now and then, if its link breaks while it is
        // brought up to date; it logs that they come twice.
        assert_equal_trees_but(&ensemble, (kinds[leader] == old).then_some(leader));
    }
}

/// What a leader of Java's cannot read keeps it from committing anything more.
#[test]
fn writes_that_lack_a_name_do_not_stop_a_java_leader() {
    if !peers() {
        return;
    }
    let ensemble = Ensemble::start(&[Kind::Quorate, Kind::Java393, Kind::Java393]);
    let leader = ensemble.leader();
    assert_ne!(leader, 0, "the servers are as fresh as each other, so the largest id leads");
    let [ours, javas] = [0, 3 - leader].map(|follower| {
        let output = python("nameless.py", &[&ensemble.servers[follower].address(), &format!("/n{follower}")]).output();
        let output = output.expect("python3 runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("text")
    });
    assert!(ours.ends_with("to end with: 0\n"), "{ours}");
    assert_eq!(ours, javas, "through a server of Java's");
}
