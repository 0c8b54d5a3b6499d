//! Builds the test drivers for the Rust client crates.

use super::folder;
use crate::apart;
use std::fs;

const PROGRAMS: [&str; 2] = ["etcd-client-check", "zookeeper-client-check"];

pub(crate) fn build() -> Result<(), String> {
    let built = apart::build(&PROGRAMS)?;
    for name in PROGRAMS {
        let program = folder(name);
        // Rename atomically, so that a test never runs a partially copied binary.
        let aside = program.with_extension("part");
        fs::copy(built.join(name), &aside)
            .and_then(|_| fs::rename(&aside, &program))
            .map_err(|error| format!("cannot install {}: {error}", program.display()))?;
        println!("peers: client driver is ready at {}", program.display());
    }
    Ok(())
}
