//! Settings of a zoo.cfg that Java's servers go by, too: with one file for all, whoever leads, nobody loses anything.

use crate::support::wait;
use crate::support::zookeeper::{Ensemble, Kind, Load, Setup, assert_equal_trees, peers, run_python, succeeded};
use std::fs;
use std::process::Command;

/// Two Java servers that follow Quorate.
fn led_by_quorate(settings: &[&str]) -> Ensemble {
    let setup = Setup { settings, ..Setup::default() };
    let ensemble = Ensemble::start_with(&[Kind::Java393, Kind::Java380, Kind::Quorate], &setup);
    assert_eq!(ensemble.leader(), 2);
    ensemble
}

/// A client of a Java server has a session that only this server knows, until it wants an ephemeral node.
#[test]
fn local_sessions_of_java_write_through_a_quorate_leader() {
    if !peers() {
        return;
    }
    let ensemble = led_by_quorate(&["localSessionsEnabled=true", "localSessionsUpgradingEnabled=true"]);
    for java in [0, 1] {
        run_python("ends.py", &[&ensemble.servers[java].address()]);
    }
    let mut load = Load::start_on(&ensemble.servers[0].address());
    load.wait_progress();
    load.finish();
    assert_equal_trees(&ensemble);
}

/// Every server, Java's or ours, treats the sessions that only it knows alike, and any of them can lead.
#[test]
fn local_sessions_are_the_same_on_all_servers() {
    if !peers() {
        return;
    }
    let (java, older, ours) = (Kind::Java393, Kind::Java380, Kind::Quorate);
    for (kinds, upgrading) in [([java, older, ours], true), ([ours, older, java], true), ([java, ours, older], false)] {
        let upgrades = format!("localSessionsUpgradingEnabled={upgrading}");
        let settings = ["localSessionsEnabled=true", &upgrades];
        let ensemble = Ensemble::start_with(&kinds, &Setup { settings: &settings, ..Setup::default() });
        let how = if upgrading { "upgrading" } else { "fixed" };
        for at in 0..3 {
            let [address, other] = [at, (at + 1) % 3].map(|at| ensemble.servers[at].address());
            run_python("local.py", &[&address, &other, how, &format!("/of{at}")]);
        }
        assert_equal_trees(&ensemble);
    }
}

/// Java does not read `jute.maxbuffer` in its file. A leader that did would send its followers what drives them out.
#[test]
fn no_large_write_drives_java_out() {
    if !peers() {
        return;
    }
    let ensemble = led_by_quorate(&["jute.maxbuffer=8388608"]);
    run_python("large.py", &[&ensemble.servers[2].address(), "4000000"]);
    assert_eq!(ensemble.servers[2].monitored("zk_synced_followers").as_deref(), Some("2"));
    assert_equal_trees(&ensemble);
}

/// Java's servers that are told so take the names of the nodes that a session leaves for the digest of the tree.
#[test]
fn ends_of_sessions_are_told_as_java_is_told_to_read_them() {
    if !peers() {
        return;
    }
    let ensemble = led_by_quorate(&["closeSessionTxn.enabled=false"]);
    run_python("ends.py", &[&ensemble.hosts()]);
    assert_equal_trees(&ensemble);
}

/// Only Java's servers were told that there are nodes with a time to live. That a client makes one takes no member from the ensemble; it
/// does not start again without the setting.
#[test]
fn nodes_with_a_time_to_live_that_come_from_java_are_told_of() {
    if !peers() {
        return;
    }
    let mut ensemble = Ensemble::prepare(&[Kind::Quorate, Kind::Java393, Kind::Java380], &Setup::default());
    let file = ensemble.servers[0].dir.with_extension("cfg");
    let text = fs::read_to_string(&file).expect("its zoo.cfg");
    fs::write(&file, text.replace("extendedTypesEnabled=true", "extendedTypesEnabled=false")).expect("its zoo.cfg");
    ensemble.respawn_all();
    let create = ["zk", "create", "/year", "--ttl", "31536000000", "--servers", &ensemble.servers[1].address()];
    let output = Command::new(env!("CARGO_BIN_EXE_quorate")).args(create).output().expect("the binary runs");
    succeeded("quorate zk create", &output);

    let ours = &mut ensemble.servers[0];
    wait("a word of the node", || ours.log().contains("the node /year has a time to live"));
    ours.wait_serving();
    ours.terminate();
    ours.spawn();
    wait("its refusal to start", || ours.log().contains("stopped: the node /year has a time to live"));
}
