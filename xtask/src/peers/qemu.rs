//! Runs the programs of another architecture with QEMU's user-mode emulator.

use super::apt::Apt;
use super::{commit_staging, peer_dir, staging_dir};
use crate::release::Architecture;
use anyhow::Result;
use std::path::Path;
use std::process::Command;

const VERSION: &str = "1:7.2";

/// Returns a command that runs `program`, natively if possible.
pub(crate) fn command(architecture: Architecture, program: &Path) -> Result<Command> {
    if architecture.is_host() {
        return Ok(Command::new(program));
    }
    let name = format!("qemu-{}", architecture.name());
    let dir = peer_dir(&name);
    if !dir.is_dir() {
        let [libc, libgcc] = ["libc6", "libgcc-s1"]
            .map(|library| format!("{library}-{}-cross", architecture.name()));
        Apt::open("bookworm")?.unpack(
            VERSION,
            &["qemu-user-static", &libc, &libgcc],
            &staging_dir(&name)?,
        )?;
        commit_staging(&name)?;
    }
    let processor = architecture.processor();
    let mut command = Command::new(dir.join(format!("usr/bin/qemu-{processor}-static")));
    command.arg("-L").arg(dir.join(format!("usr/{processor}-linux-gnu"))).arg(program);
    Ok(command)
}
