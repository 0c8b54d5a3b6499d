//! Sessions and acknowledged writes must survive a simultaneous crash of all servers. Runs on the
//! real disk, where the page cache outlives the process, and on a test disk that buffers unsynced
//! writes in process memory, so that SIGKILL simulates a power failure.

use crate::support::count;
use crate::support::zookeeper::{Ensemble, Kind, Setup, peers, python};
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;
use std::time::Duration;

fn acknowledged_writes_survive(kind: Kind, kills: u32, environment: &[(&str, &str)]) {
    if !peers() {
        return;
    }
    // Take snapshots under load, to check that they are consistent with the transaction log.
    let setup = Setup { settings: &["snapCount=2000"], environment, ..Setup::default() };
    let mut ensemble = Ensemble::start_with(&[kind; 3], &setup);
    let addresses: Vec<String> = ensemble.servers.iter().map(|server| server.address()).collect();
    let mut command =
        python("survivors.py", &addresses.iter().map(String::as_str).collect::<Vec<_>>());
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("spawn python3");
    let mut lines = BufReader::new(child.stdout.take().expect("piped")).lines();
    let mut send = |line: &str| {
        writeln!(child.stdin.as_mut().expect("piped"), "{line}").expect("send command to clients");
        lines
            .next()
            .unwrap_or_else(|| panic!("the clients failed; see above"))
            .expect("read client output")
    };
    for round in 0..kills {
        assert_eq!(send("load"), "loading");
        // Vary the time of the crash between rounds.
        std::thread::sleep(Duration::from_millis(300 + u64::from(round) * 137 % 700));
        ensemble.kill_all();
        ensemble.respawn_all();
        let checked = send("check");
        println!("round {round}: {checked} writes");
    }
    drop(child.stdin.take());
    assert!(child.wait().expect("wait for clients").success());
}

#[test]
fn acknowledged_writes_survive_ensemble_crash() {
    acknowledged_writes_survive(Kind::Quorate, count("QUORATE_KILLS", 5), &[]);
}

#[test]
fn acknowledged_writes_survive_ensemble_power_failure() {
    acknowledged_writes_survive(
        Kind::Quorate,
        count("QUORATE_KILLS", 5),
        &[("QUORATE_TEST_DISK", "lossy")],
    );
}

/// Confirms that the test requires no more than Java guarantees.
#[test]
#[ignore = "validates the scenarios, not Quorate: run after changing them"]
fn java_baseline() {
    acknowledged_writes_survive(Kind::Java393, 2, &[]);
}
