//! Compatibility with Java for the zxids reported to clients, the last-seen-zxid check, and
//! duplicate zxids.

use crate::support::wait;
use crate::support::zookeeper::{Ensemble, Kind, assert_equal_trees, peers, python, run_python};
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

const KINDS: [Kind; 2] = [Kind::Java393, Kind::Quorate];

fn zxid(ensemble: &Ensemble, server: usize) -> u64 {
    let output = ensemble.servers[server].four_letter_word("srvr").expect("server replies to srvr");
    let zxid = output
        .lines()
        .find_map(|line| line.strip_prefix("Zxid: 0x"))
        .expect("srvr output has a zxid");
    u64::from_str_radix(zxid, 16).expect("hexadecimal zxid")
}

/// Runs a script that prints `ready` and then replies with one line per input line.
fn with_script(
    program: &str,
    argument: &str,
    interact: impl FnOnce(&mut dyn FnMut(&str) -> String),
) {
    let mut child = python(program, &[argument])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("spawn python3");
    let mut lines = BufReader::new(child.stdout.take().expect("piped")).lines();
    let mut read_line = || lines.next().expect("script prints a line").expect("read script output");
    assert_eq!(read_line(), "ready");
    let mut input = child.stdin.take().expect("piped");
    interact(&mut |line| {
        writeln!(input, "{line}").expect("write to stdin");
        read_line()
    });
    drop(input);
    assert!(child.wait().expect("wait for script").success());
}

#[test]
fn leader_reports_epoch_start_and_followers_last_zxid() {
    if !peers() {
        return;
    }
    for kind in KINDS {
        let mut ensemble = Ensemble::start(&[kind; 3]);
        run_python("write.py", &[&ensemble.hosts(), "/before", "5"]);
        with_script("told.py", &ensemble.servers[0].address(), |request| {
            let last =
                (0..3).map(|server| zxid(&ensemble, server)).max().expect("ensemble is not empty");
            ensemble.kill_all();
            ensemble.respawn_all();
            let leader = ensemble.leader();
            let epoch_start = zxid(&ensemble, leader);
            assert!(
                epoch_start > last && epoch_start as u32 == 0,
                "{kind:?}: {epoch_start:x} after {last:x}"
            );
            for server in 0..3 {
                let address = ensemble.servers[server].address();
                let reported = if server == leader { epoch_start } else { last };
                // A follower has all data up to the start of its epoch, so Quorate accepts a client
                // that has seen that zxid. Java followers reject it.
                let too_new =
                    if server == leader || !kind.is_java() { epoch_start + 1 } else { epoch_start };
                assert_eq!(
                    zxid(&ensemble, server),
                    reported,
                    "{kind:?}, server {server}, leader {leader}"
                );
                assert_eq!(request(&format!("{address} {too_new}")), "turned away", "{kind:?}");
            }
            for server in 0..3 {
                let reported = if server == leader { epoch_start } else { last };
                let reply = request(&format!("{} {reported}", ensemble.servers[server].address()));
                // Quorate logs each resumed session, and the reply may follow those records.
                let is_move_record = !kind.is_java()
                    && (1..=3).any(|moves| reply == (epoch_start + moves).to_string());
                assert!(
                    reply == reported.to_string() || is_move_record,
                    "{kind:?}: {reply}, expected {reported}"
                );
            }
        });
    }
}

#[test]
fn standalone_zxids_continue_across_restarts() {
    if !peers() {
        return;
    }
    let sequences = KINDS.map(|kind| {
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
    assert_eq!(sequences[0], sequences[1]);
}

/// A Java leader proposes an undecodable request as an error transaction that reuses its last zxid.
#[test]
fn follower_tolerates_duplicate_zxid_from_java_leader() {
    if !peers() {
        return;
    }
    let mut ensemble = Ensemble::start(&[Kind::Quorate, Kind::Java393, Kind::Java393]);
    let leader = ensemble.leader();
    assert_ne!(leader, 0, "with equal zxids, the highest id must lead");
    let mut client = python("unreadable.py", &[&ensemble.servers[leader].address(), "/behind"]);
    let mut client =
        client.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().expect("spawn python3");
    wait("the follower to log the next transaction", || ensemble.servers[0].has_logged("/behind"));
    assert!(
        !ensemble.servers[0].log().contains(&format!("stopped following {}: ", leader + 1)),
        "{}",
        ensemble.servers[0].log_tail(3_000)
    );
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
