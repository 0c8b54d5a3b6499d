//! Reports tests that cannot run on this machine. libtest counts them as passed, and
//! `cargo xtask test` corrects that.

use std::fs::OpenOptions;
use std::io::Write;
use std::{env, thread};

/// Marks the calling test as skipped. The test must then return. Fails if `QUORATE_TEST_REQUIRED`
/// is set.
///
/// Call it on the test's own thread, which has the test's name.
pub fn skip(reason: &str) {
    assert!(
        env::var_os("QUORATE_TEST_REQUIRED").is_none(),
        "this test is required, but cannot run: {reason}"
    );
    let thread = thread::current();
    let test = thread.name().expect("libtest names the thread after the test");
    let reason = reason.split_whitespace().collect::<Vec<_>>().join(" ");

    // libtest would capture the output of `eprintln!`.
    let _ = writeln!(std::io::stderr(), "skipped: {test}: {reason}");
    if let Some(path) = env::var_os("QUORATE_TEST_SKIPS") {
        let mut file =
            OpenOptions::new().append(true).open(path).expect("open the list of skipped tests");
        file.write_all(format!("{test}\t{reason}\n").as_bytes()).expect("record a skipped test");
    }
}
