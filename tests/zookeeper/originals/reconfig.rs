//! Dynamic reconfiguration (`reconfig`) of mixed Java and Quorate ensembles.

use super::clients::{error_lines, run_with_stdin};
use crate::support::zookeeper::{
    Ensemble, Kind, Setup, Workload, assert_equal_trees, java, peers, run_python, succeeded,
};
use regex::Regex;
use std::collections::BTreeMap;

const SETTINGS: &[&str] = &["reconfigEnabled=true"];

/// Formats the `joining` argument of a reconfig, including client addresses.
fn joining(ensemble: &Ensemble, ids: &[usize]) -> String {
    let line = |&id: &usize| {
        format!("{};{}", ensemble.servers[id - 1].line, ensemble.servers[id - 1].address())
    };
    ids.iter().map(line).collect::<Vec<_>>().join(",")
}

/// Like `joining`, as zoo.cfg lines. Java sometimes closes a server's client port if its line omits
/// that port.
fn lines(ensemble: &Ensemble, ids: &[usize]) -> Vec<String> {
    joining(ensemble, ids).split(',').map(str::to_owned).collect()
}

/// Starts joining servers, each configured with the current members and itself.
fn start_joiners(ensemble: &mut Ensemble, current: &[usize], new: &[usize]) {
    for &id in new {
        let lines = lines(ensemble, &[current, &[id]].concat());
        ensemble.servers[id - 1].set_membership(&lines);
        ensemble.servers[id - 1].spawn();
    }
    for &id in new {
        ensemble.servers[id - 1].wait_serving();
    }
}

/// Replaces `old` with `new` in one reconfig, then stops `old`.
fn replace(ensemble: &mut Ensemble, load: &mut Workload, old: &[usize], new: &[usize]) {
    start_joiners(ensemble, old, new);
    load.wait_progress();
    let leaving = old.iter().map(usize::to_string).collect::<Vec<_>>().join(",");
    let hosts = ensemble.servers[new[0] - 1].address();
    println!(
        "{}",
        run_python("reconfig.py", &[&hosts, &joining(ensemble, new), &leaving]).trim_end()
    );
    load.wait_progress();
    for &id in old {
        ensemble.servers[id - 1].terminate();
    }
    ensemble.wait_serving();
    load.wait_progress();
}

/// Checks the server logs for two leaders in the same epoch.
fn assert_one_leader_per_epoch(ensemble: &Ensemble) {
    let java = Regex::new(r"starting up and setting last processed zxid: 0x([0-9a-f]+)00000000")
        .expect("valid regex");
    let ours =
        Regex::new(r"leading epoch (\d+): \d+ of \d+ voters are synced").expect("valid regex");
    let mut leaders = BTreeMap::new();
    for server in &ensemble.servers {
        let log = server.log();
        let (pattern, radix) = if server.kind.is_java() { (&java, 16) } else { (&ours, 10) };
        let epochs = pattern
            .captures_iter(&log)
            .map(|captures| u64::from_str_radix(&captures[1], radix).expect("numeric epoch"));
        for epoch in epochs {
            let first = leaders.entry(epoch).or_insert(&server.name);
            assert!(*first == &server.name, "{first} and {} both led epoch {epoch}", server.name);
        }
    }
    assert!(leaders.len() > 2, "expected at least three epochs: {leaders:?}");
}

#[test]
fn reconfig_migrates_java_to_quorate_and_back() {
    if !peers() {
        return;
    }
    let ours = Kind::Quorate;
    let new = Kind::Java393;
    let old = Kind::Java380;
    let kinds = [new, old, new, ours, ours, ours, ours, ours, old, new, new];
    let mut ensemble = Ensemble::prepare(&kinds, &Setup { settings: SETTINGS, ..Setup::default() });
    let lines = lines(&ensemble, &[1, 2, 3]);
    for id in [1, 2, 3] {
        ensemble.servers[id - 1].set_membership(&lines);
        ensemble.servers[id - 1].spawn();
    }
    ensemble.wait_serving();
    let mut load = Workload::start(&ensemble);
    replace(&mut ensemble, &mut load, &[1, 2, 3], &[4, 5, 6, 7, 8]);
    replace(&mut ensemble, &mut load, &[4, 5, 6, 7, 8], &[9, 10, 11]);
    load.finish();
    assert_equal_trees(&ensemble);
    assert_one_leader_per_epoch(&ensemble);
}

/// zkCli input. `LEADER`, `GOING` (removed and re-added) and `THIRD` expand to server ids, or with
/// `@` to server lines.
const COMMANDS: &str = "
reconfig -remove GOING
addauth digest super:super
config
reconfig -remove GOING
config
reconfig -remove LEADER,THIRD
reconfig -add server.GOING=127.0.0.1:1
reconfig -add @GOING
reconfig -v 7 -remove GOING
reconfig -remove GOING -members @LEADER,@THIRD
reconfig -members @LEADER,@THIRD
reconfig -add server.9=127.0.0.1:1:2;3,server.8=127.0.0.1:4:5;6,server.7=127.0.0.1:7:8;9
reconfig -remove one
reconfig -add GOING
reconfig
config -s
getAcl /zookeeper/config
quit
";

fn command_line(kind: Kind) -> String {
    let mut ensemble =
        Ensemble::prepare(&[kind; 3], &Setup { settings: SETTINGS, ..Setup::default() });
    let lines = lines(&ensemble, &[1, 2, 3]);
    for server in &mut ensemble.servers {
        server.set_membership(&lines);
        server.spawn();
    }
    ensemble.wait_serving();
    let leader = ensemble.leader() + 1;
    let mut commands = COMMANDS.to_owned();
    for (name, id) in
        [("LEADER", leader), ("GOING", leader % 3 + 1), ("THIRD", (leader + 1) % 3 + 1)]
    {
        commands = commands
            .replace(&format!("@{name}"), &joining(&ensemble, &[id]))
            .replace(name, &id.to_string());
    }
    let mut command = java("zookeeper-3.9.3", &[], "org.apache.zookeeper.ZooKeeperMain");
    command.args(["-server", &ensemble.servers[leader - 1].address()]);
    let output = run_with_stdin(command, &commands);
    let transcript = succeeded("zkCli", &output) + &error_lines(&output);
    let masks = [
        (r"127\.0\.0\.1:\d+(:\d+)?", "ADDRESS"),
        (r"0x[0-9a-f]+", "HEX"),
        (r"server\.\d", "server.N"),
        // The JVM may warn that its startup cache is missing.
        (r"(?m)^\[.*\]\[warning\].*\n", ""),
        (r"(?m)^([cm]time) = .*$", "$1 = TIME"),
        (r"version=[0-9a-f]+", "version=V"),
        (r"(?m)^\n?(WATCHER::|WatchedEvent).*\n", ""),
    ];
    let masked = |text: String, (mask, name): (&str, &str)| {
        Regex::new(mask).expect("valid regex").replace_all(&text, name).into_owned()
    };
    masks.into_iter().fold(transcript, masked)
}

#[test]
fn zkcli_reconfig_output_matches_java() {
    if peers() {
        let [theirs, ours] = [Kind::Java393, Kind::Quorate].map(command_line);
        assert!(theirs == ours, "zkCli output with Java:\n{theirs}\nwith Quorate:\n{ours}");
    }
}
