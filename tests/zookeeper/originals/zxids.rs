//! Compatibility with Java for the zxids reported to clients, the last-seen-zxid check, and duplicate zxids.

use crate::support::wait;
use crate::support::zookeeper::{Ensemble, Kind, assert_equal_trees, peers, python, run_python};
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

const KINDS: [Kind; 2] = [Kind::Java393, Kind::Quorate];

fn zxid(ensemble: &Ensemble, server: usize) -> u64 {
    let said = ensemble.servers[server].say("srvr").expect("server replies to srvr");
    let zxid = said.lines().find_map(|line| line.strip_prefix("Zxid: 0x")).expect("srvr output has a zxid");
    u64::from_str_radix(zxid, 16).expect("hexadecimal zxid")
}

/// Runs a script that prints `ready` and then replies with one line per input line.
fn talk(program: &str, argument: &str, tell: impl FnOnce(&mut dyn FnMut(&str) -> String)) {
    let mut child = python(program, &[argument]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("spawn python3");
    let mut lines = BufReader::new(child.stdout.take().expect("piped")).lines();
    let mut hear = || lines.next().expect("script prints a line").expect("read script output");
    assert_eq!(hear(), "ready");
    let mut input = child.stdin.take().expect("piped");
    tell(&mut |line| {
        writeln!(input, "{line}").expect("write to stdin");
        hear()
    });
    drop(input);
    assert!(child.wait().expect("wait for script").success());
}

#[test]
fn a_new_leader_names_the_beginning_of_its_epoch_and_its_followers_what_they_hold() {
    if !peers() {
        return;
    }
    for kind in KINDS {
        let mut ensemble = Ensemble::start(&[kind; 3]);
        run_python("write.py", &[&ensemble.hosts(), "/before", "5"]);
        talk("told.py", &ensemble.servers[0].address(), |ask| {
            let last = (0..3).map(|server| zxid(&ensemble, server)).max().expect("ensemble is not empty");
            ensemble.kill_all();
            ensemble.respawn_all();
            let leader = ensemble.leader();
            let beginning = zxid(&ensemble, leader);
            assert!(beginning > last && beginning as u32 == 0, "{kind:?}: {beginning:x} after {last:x}");
            for server in 0..3 {
                let address = ensemble.servers[server].address();
                let told = if server == leader { beginning } else { last };
                // A follower has all data up to the start of its epoch, so Quorate accepts a client that has seen that zxid. Java
                // followers reject it.
                let other = if server == leader || !kind.is_java() { beginning + 1 } else { beginning };
                assert_eq!(zxid(&ensemble, server), told, "{kind:?}, server {server}, leader {leader}");
                assert_eq!(ask(&format!("{address} {told}")), told.to_string(), "{kind:?}");
                assert_eq!(ask(&format!("{address} {other}")), "turned away", "{kind:?}");
            }
        });
    }
}

#[test]
fn the_zxids_of_a_server_that_stands_alone_count_on_over_restarts() {
    if !peers() {
        return;
    }
    let counted = KINDS.map(|kind| {
        let mut ensemble = Ensemble::start(&[kind]);
        let mut zxids = vec![zxid(&ensemble, 0)];
        for round in 0..3 {
            run_python("write.py", &[&ensemble.hosts(), &format!("/round-{round}"), "5"]);
            zxids.push(zxid(&ensemble, 0));
            ensemble.kill_all();
            ensemble.respawn_all();
            zxids.push(zxid(&ensemble, 0));
        }
        zxids
    });
    assert_eq!(counted[0], counted[1]);
}

/// A Java leader proposes an undecodable request as an error transaction that reuses its last zxid.
#[test]
fn a_follower_stays_with_a_java_leader_that_gives_a_zxid_twice() {
    if !peers() {
        return;
    }
    let mut ensemble = Ensemble::start(&[Kind::Quorate, Kind::Java393, Kind::Java393]);
    let leader = ensemble.leader();
    assert_ne!(leader, 0, "with equal zxids, the highest id must lead");
    let mut client = python("unreadable.py", &[&ensemble.servers[leader].address(), "/behind"]);
    let mut client = client.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().expect("spawn python3");
    wait("the follower to log the next transaction", || ensemble.servers[0].has_logged("/behind"));
    assert!(!ensemble.servers[0].log().contains(&format!("left {}: ", leader + 1)), "{}", ensemble.servers[0].end_of_log(3_000));
    // Every transaction log now contains the duplicate zxid.
    ensemble.kill_all();
    client.kill().expect("kill client");
    client.wait().expect("wait for client");
    for server in &mut ensemble.servers[1..] {
        server.kind = Kind::Quorate;
    }
    ensemble.respawn_all();
    run_python("write.py", &[&ensemble.hosts(), "/after", "5"]);
    assert_equal_trees(&ensemble);
}
