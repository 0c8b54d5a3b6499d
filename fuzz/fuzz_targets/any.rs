//! libFuzzer entry point for all targets. The first input byte selects the target.

#![no_main]

use fuzz::TARGETS;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    if let Some((&which, bytes)) = data.split_first() {
        (TARGETS[usize::from(which) % TARGETS.len()].run)(bytes);
    }
});
