//! Runs every target on its examples, then on mutated and random inputs for `QUORATE_NOISE_SECONDS`
//! (default 1).
//!
//! A failure prints the input. Add it to the target's examples as a regression case.

use consensus::Rng;
use fuzz::{TARGETS, Target, mutated_input};
use std::io::Write;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Time without progress after which a target is considered hung.
const HANG_TIMEOUT: Duration = Duration::from_secs(20);
/// Number of inputs between progress reports.
const BATCH_SIZE: u64 = 100;

fn run_input(target: &Target, bytes: &[u8]) {
    let result = catch_unwind(AssertUnwindSafe(|| (target.run)(bytes)));
    assert!(result.is_ok(), "{} panicked on input {}", target.name, bytes.escape_ascii());
}

fn fuzz_briefly(name: &str) {
    let seconds = std::env::var("QUORATE_NOISE_SECONDS")
        .map_or(1.0, |text| text.parse().expect("QUORATE_NOISE_SECONDS must be a number"));
    let target = *TARGETS.iter().find(|target| target.name == name).expect("known target");
    let seed = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .expect("system time is after the Unix epoch")
        .as_nanos() as u64;
    let (progress_tx, progress_rx) = channel();
    let worker = thread::spawn(move || {
        let examples = (target.examples)();
        examples.iter().for_each(|example| run_input(&target, example));
        let start = Instant::now();
        let mut rng = Rng::new(seed);
        let mut inputs = 0;
        while start.elapsed() < Duration::from_secs_f64(seconds) {
            // Each input uses a forked RNG, so the state reported here reproduces the entire batch.
            progress_tx.send(rng.clone()).expect("watchdog is running");
            (0..BATCH_SIZE)
                .for_each(|_| run_input(&target, &mutated_input(&mut rng.fork(), &examples)));
            inputs += BATCH_SIZE;
        }
        inputs
    });
    let mut last = None;
    loop {
        match progress_rx.recv_timeout(HANG_TIMEOUT) {
            Ok(rng) => last = Some(rng),
            Err(RecvTimeoutError::Timeout) => {
                panic!("{name} hung for {HANG_TIMEOUT:?} in the batch generated from {last:?}")
            }
            Err(RecvTimeoutError::Disconnected) => break,
        }
    }
    let inputs = worker.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    // The harness would capture `eprintln!` output of a passing test.
    let _ = writeln!(std::io::stderr(), "{name}: {inputs} inputs");
}

#[test]
fn zookeeper_log_survives_garbage_after_a_covered_record() {
    let target =
        TARGETS.iter().find(|target| target.name == "zookeeper_log").expect("known target");
    run_input(
        target,
        b"@\xde\xdd\xd8s\xf0\xc2\xb0\xb7q|\xb6H@\xc3|\xb6H@\xc3\x9e\xf1\xb19\xe2\xf6",
    );
}

macro_rules! targets {
    ($($name:ident)*) => {
        $(#[test] fn $name() { fuzz_briefly(stringify!($name)); })*

        #[test]
        fn every_target_has_a_test() {
            assert_eq!(TARGETS.map(|target| target.name), [$(stringify!($name)),*]);
        }
    };
}

targets! {
    appends backup_archive bolt_file claims clients data_file digest_md5 entries frames gateway go_member headers jks jwt
    kerberos_names membership_text message notifications packets peer_requests peer_stream recovery rows snapshot transactions
    watches zookeeper_log zookeeper_snapshot
}
