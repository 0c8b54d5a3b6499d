//! libFuzzer entry point for all targets, so that one build serves them all.
//!
//! `QUORATE_FUZZ_TARGET=NAME` selects the target. With `QUORATE_FUZZ_EXPORT=DIR`, the program
//! instead writes the examples of each target to `DIR/NAME` and exits.

#![no_main]

use fuzz::{TARGETS, Target};
use libfuzzer_sys::fuzz_target;
use std::path::Path;
use std::sync::LazyLock;
use std::{env, fs, io, process};

static TARGET: LazyLock<Target> = LazyLock::new(|| {
    let name = env::var("QUORATE_FUZZ_TARGET").unwrap_or_default();
    TARGETS.into_iter().find(|target| target.name == name).unwrap_or_else(|| {
        eprintln!(
            "invalid QUORATE_FUZZ_TARGET {name:?}: expected one of {}",
            TARGETS.map(|target| target.name).join(", ")
        );
        process::exit(2)
    })
});

fuzz_target!(init: initialize(), |data: &[u8]| (TARGET.run)(data));

fn initialize() {
    if let Some(dir) = env::var_os("QUORATE_FUZZ_EXPORT") {
        if let Err(error) = export_examples(Path::new(&dir)) {
            eprintln!("cannot write the examples to {dir:?}: {error}");
            process::exit(1);
        }
        process::exit(0);
    }

    // Once it has started, libFuzzer would report an invalid name as a crash.
    LazyLock::force(&TARGET);
}

fn export_examples(dir: &Path) -> io::Result<()> {
    for target in TARGETS {
        let target_dir = dir.join(target.name);
        fs::create_dir_all(&target_dir)?;
        for (index, example) in (target.examples)().iter().enumerate() {
            fs::write(target_dir.join(index.to_string()), example)?;
        }
    }
    Ok(())
}
