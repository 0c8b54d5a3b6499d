//! Builds the test drivers for the Rust client crates.

use super::peer_dir;
use crate::standalone;
use anyhow::{Context, Result};
use std::fs;

const PROGRAMS: [&str; 2] = ["etcd-client-check", "zookeeper-client-check"];

pub(crate) fn build() -> Result<()> {
    let built = standalone::build(&PROGRAMS)?;
    for name in PROGRAMS {
        let program = peer_dir(name);
        // Rename atomically, so that a test never runs a partially copied binary.
        let temporary = program.with_extension("part");
        fs::copy(built.join(name), &temporary)
            .and_then(|_| fs::rename(&temporary, &program))
            .with_context(|| format!("cannot install {}", program.display()))?;
        println!("peers: client driver is ready at {}", program.display());
    }
    Ok(())
}
