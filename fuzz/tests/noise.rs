//! Runs every target on its examples, then on mutated and random inputs for `QUORATE_NOISE_SECONDS` (default 1).
//!
//! A failure prints the input. Add it to the target's examples as a regression case.

use consensus::Chance;
use fuzz::{TARGETS, Target, damaged};
use std::io::Write;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Time without progress after which a target is considered hung.
const PATIENCE: Duration = Duration::from_secs(20);
/// Number of inputs between progress reports.
const INPUTS: u64 = 100;

fn take(target: &Target, bytes: &[u8]) {
    let taken = catch_unwind(AssertUnwindSafe(|| (target.run)(bytes)));
    assert!(taken.is_ok(), "{} panicked on input {}", target.name, bytes.escape_ascii());
}

fn try_noise(name: &str) {
    let seconds = std::env::var("QUORATE_NOISE_SECONDS").map_or(1.0, |text| text.parse().expect("QUORATE_NOISE_SECONDS must be a number"));
    let target = *TARGETS.iter().find(|target| target.name == name).expect("known target");
    let seed = SystemTime::now().duration_since(UNIX_EPOCH).expect("system time is after the Unix epoch").as_nanos() as u64;
    let (tell, told) = channel();
    let reader = thread::spawn(move || {
        let examples = (target.examples)();
        examples.iter().for_each(|example| take(&target, example));
        let (begun, mut chance, mut inputs) = (Instant::now(), Chance::new(seed), 0);
        while begun.elapsed() < Duration::from_secs_f64(seconds) {
            // Each input uses a forked RNG, so the state reported here reproduces the entire batch.
            tell.send(chance.clone()).expect("watchdog is running");
            (0..INPUTS).for_each(|_| take(&target, &damaged(&mut chance.fork(), &examples)));
            inputs += INPUTS;
        }
        inputs
    });
    let mut last = None;
    loop {
        match told.recv_timeout(PATIENCE) {
            Ok(chance) => last = Some(chance),
            Err(RecvTimeoutError::Timeout) => panic!("{name} hung for {PATIENCE:?} in the batch generated from {last:?}"),
            Err(RecvTimeoutError::Disconnected) => break,
        }
    }
    let inputs = reader.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    // The harness would capture `eprintln!` output of a passing test.
    let _ = writeln!(std::io::stderr(), "{name}: {inputs} inputs");
}

macro_rules! targets {
    ($($name:ident)*) => {
        $(#[test] fn $name() { try_noise(stringify!($name)); })*

        #[test]
        fn none_is_left_out() {
            assert_eq!(TARGETS.map(|target| target.name), [$(stringify!($name)),*]);
        }
    };
}

targets! {
    appends bolt_file clients data_file digest_md5 entries frames gateway go_member headers jks jwt kerberos_names
    membership_text message notifications packets peer_stream questions recovery rows snapshot transactions watches
    zookeeper_log zookeeper_snapshot
}
