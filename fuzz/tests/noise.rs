//! Every reader takes its examples, damaged and not, and noise, for `QUORATE_NOISE_SECONDS` (1).
//!
//! A failure prints the bytes: put them among the target's examples, which every run tries first.

use consensus::Chance;
use fuzz::{TARGETS, Target, damaged};
use std::io::Write;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// No input takes so long.
const PATIENCE: Duration = Duration::from_secs(20);
/// How often the reader shows that it lives.
const INPUTS: u64 = 100;

fn take(target: &Target, bytes: &[u8]) {
    let taken = catch_unwind(AssertUnwindSafe(|| (target.run)(bytes)));
    assert!(taken.is_ok(), "{} does not take {}", target.name, bytes.escape_ascii());
}

fn try_noise(name: &str) {
    let seconds = std::env::var("QUORATE_NOISE_SECONDS").map_or(1.0, |text| text.parse().expect("a number of seconds"));
    let target = *TARGETS.iter().find(|target| target.name == name).expect("a target of this name");
    let seed = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_nanos() as u64;
    let (tell, told) = channel();
    let reader = thread::spawn(move || {
        let examples = (target.examples)();
        examples.iter().for_each(|example| take(&target, example));
        let (begun, mut chance, mut inputs) = (Instant::now(), Chance::new(seed), 0);
        while begun.elapsed() < Duration::from_secs_f64(seconds) {
            // What one input draws does not shift the next: the generator before a hundred of them gives the same hundred.
            tell.send(chance.clone()).expect("somebody who waits");
            (0..INPUTS).for_each(|_| take(&target, &damaged(&mut chance.fork(), &examples)));
            inputs += INPUTS;
        }
        inputs
    });
    let mut last = None;
    loop {
        match told.recv_timeout(PATIENCE) {
            Ok(chance) => last = Some(chance),
            Err(RecvTimeoutError::Timeout) => panic!("{name} takes longer than {PATIENCE:?} for an input soon after {last:?}"),
            Err(RecvTimeoutError::Disconnected) => break,
        }
    }
    let inputs = reader.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    // Not eprintln!: the harness hides that when a test passes.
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
