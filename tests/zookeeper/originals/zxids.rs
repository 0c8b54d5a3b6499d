//! Which zxids clients are told, who is turned away over one, and what becomes of one that was given twice: as Java's servers have it.

use crate::support::wait;
use crate::support::zookeeper::{Ensemble, Kind, assert_equal_trees, peers, python, run_python};
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

const KINDS: [Kind; 2] = [Kind::Java393, Kind::Quorate];

fn zxid(ensemble: &Ensemble, server: usize) -> u64 {
    let said = ensemble.servers[server].say("srvr").expect("a server that serves");
    let zxid = said.lines().find_map(|line| line.strip_prefix("Zxid: 0x")).expect("a line with its zxid");
    u64::from_str_radix(zxid, 16).expect("a zxid")
}

/// Runs a program that says a line for each line that it is told, and for its start.
fn talk(program: &str, argument: &str, tell: impl FnOnce(&mut dyn FnMut(&str) -> String)) {
    let mut child = python(program, &[argument]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("python3 runs");
    let mut lines = BufReader::new(child.stdout.take().expect("piped")).lines();
    let mut hear = || lines.next().expect("it says something").expect("a line");
    assert_eq!(hear(), "ready");
    let mut input = child.stdin.take().expect("piped");
    tell(&mut |line| {
        writeln!(input, "{line}").expect("it reads");
        hear()
    });
    drop(input);
    assert!(child.wait().expect("an exit status").success());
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
            let last = (0..3).map(|server| zxid(&ensemble, server)).max().expect("three servers");
            ensemble.kill_all();
            ensemble.respawn_all();
            let leader = ensemble.leader();
            let beginning = zxid(&ensemble, leader);
            assert!(beginning > last && beginning as u32 == 0, "{kind:?}: {beginning:x} after {last:x}");
            for server in 0..3 {
                let address = ensemble.servers[server].address();
                let told = if server == leader { beginning } else { last };
                // Whoever follows has all that the beginning of its epoch stands for. Java's followers turn away a client that was told of it.
                let other = if server == leader || !kind.is_java() { beginning + 1 } else { beginning };
                assert_eq!(zxid(&ensemble, server), told, "{kind:?}, {server} of which {leader} leads");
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

/// Java's leader proposes what it could not read as an error, under the zxid that it gave last.
#[test]
fn a_follower_stays_with_a_java_leader_that_gives_a_zxid_twice() {
    if !peers() {
        return;
    }
    let mut ensemble = Ensemble::start(&[Kind::Quorate, Kind::Java393, Kind::Java393]);
    let leader = ensemble.leader();
    assert_ne!(leader, 0, "the servers are as fresh as each other, so the largest id leads");
    let mut client = python("unreadable.py", &[&ensemble.servers[leader].address(), "/behind"]);
    let mut client = client.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().expect("python3 runs");
    wait("the follower to log what follows", || ensemble.servers[0].has_logged("/behind"));
    assert!(!ensemble.servers[0].log().contains(&format!("left {}: ", leader + 1)), "{}", ensemble.servers[0].end_of_log(3_000));
    // The folders of all hold it now.
    ensemble.kill_all();
    client.kill().expect("a signal");
    client.wait().expect("an exit status");
    for server in &mut ensemble.servers[1..] {
        server.kind = Kind::Quorate;
    }
    ensemble.respawn_all();
    run_python("write.py", &[&ensemble.hosts(), "/after", "5"]);
    assert_equal_trees(&ensemble);
}
