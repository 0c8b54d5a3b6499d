//! zoo.cfg settings shared with Java servers. With the same file on all servers, no data may be
//! lost under either kind of leader.

use crate::support::zookeeper::{
    Ensemble, Kind, Setup, Workload, assert_equal_trees, peers, run_python, succeeded,
};
use crate::support::{quorate_binary, wait};
use std::fs;
use std::process::Command;

/// Starts a Quorate leader with two Java followers.
fn led_by_quorate(settings: &[&str]) -> Ensemble {
    let setup = Setup { settings, ..Setup::default() };
    let ensemble = Ensemble::start_with(&[Kind::Java393, Kind::Java380, Kind::Quorate], &setup);
    assert_eq!(ensemble.leader(), 2);
    ensemble
}

/// A Java server keeps a session local until it creates an ephemeral node.
#[test]
fn java_local_sessions_write_through_quorate_leader() {
    if !peers() {
        return;
    }
    let ensemble =
        led_by_quorate(&["localSessionsEnabled=true", "localSessionsUpgradingEnabled=true"]);
    for java in [0, 1] {
        run_python("ends.py", &[&ensemble.servers[java].address()]);
    }
    let mut load = Workload::start_on(&ensemble.servers[0].address());
    load.wait_progress();
    load.finish();
    assert_equal_trees(&ensemble);
}

/// Both implementations handle local sessions identically, under either kind of leader.
#[test]
fn local_sessions_are_the_same_on_all_servers() {
    if !peers() {
        return;
    }
    let java = Kind::Java393;
    let older = Kind::Java380;
    let ours = Kind::Quorate;
    for (kinds, upgrading) in
        [([java, older, ours], true), ([ours, older, java], true), ([java, ours, older], false)]
    {
        let upgrades = format!("localSessionsUpgradingEnabled={upgrading}");
        let settings = ["localSessionsEnabled=true", &upgrades];
        let ensemble =
            Ensemble::start_with(&kinds, &Setup { settings: &settings, ..Setup::default() });
        let mode = if upgrading { "upgrading" } else { "fixed" };
        for index in 0..3 {
            let [address, other] =
                [index, (index + 1) % 3].map(|index| ensemble.servers[index].address());
            run_python("local.py", &[&address, &other, mode, &format!("/of{index}")]);
        }
        assert_equal_trees(&ensemble);
    }
}

/// Java ignores `jute.maxbuffer` in zoo.cfg. A leader that honored it would send proposals large
/// enough to disconnect its Java followers.
#[test]
fn large_write_does_not_disconnect_java_followers() {
    if !peers() {
        return;
    }
    let ensemble = led_by_quorate(&["jute.maxbuffer=8388608"]);
    run_python("large.py", &[&ensemble.servers[2].address(), "4000000"]);
    assert_eq!(ensemble.servers[2].metric("zk_synced_followers").as_deref(), Some("2"));
    assert_equal_trees(&ensemble);
}

/// With this setting, Java would misread the ephemeral paths in a closeSession transaction as the
/// tree digest.
#[test]
fn close_session_txn_setting_is_honored() {
    if !peers() {
        return;
    }
    let ensemble = led_by_quorate(&["closeSessionTxn.enabled=false"]);
    run_python("ends.py", &[&ensemble.hosts()]);
    assert_equal_trees(&ensemble);
}

/// Only the Java servers enable TTL nodes. Creating one must neither stop the Quorate server nor
/// prevent its restart.
#[test]
fn ttl_node_from_java_only_warns() {
    if !peers() {
        return;
    }
    let mut ensemble =
        Ensemble::prepare(&[Kind::Quorate, Kind::Java393, Kind::Java380], &Setup::default());
    let file = ensemble.servers[0].dir.with_extension("cfg");
    let text = fs::read_to_string(&file).expect("read zoo.cfg");
    fs::write(&file, text.replace("extendedTypesEnabled=true", "extendedTypesEnabled=false"))
        .expect("write zoo.cfg");
    ensemble.respawn_all();
    let create = [
        "zk",
        "create",
        "/year",
        "--ttl",
        "31536000000",
        "--servers",
        &ensemble.servers[1].address(),
    ];
    let output = Command::new(quorate_binary()).args(create).output().expect("run quorate");
    succeeded("quorate zk create", &output);

    let ours = &mut ensemble.servers[0];
    wait("a warning about the TTL node", || ours.log().contains("found the TTL node /year"));
    ours.wait_serving();
    ours.terminate();
    ours.spawn();
    wait("another warning", || ours.log().matches("found the TTL node /year").count() > 1);
    ours.wait_serving();
}
