//! Keeps a worker away from the machine's network and mounts.

use anyhow::{Context, Result, anyhow};
use cli::processes::namespaces::{execute, isolate};
use cli::processes::supervised_command;
use std::fs;
use std::path::Path;
use std::process::Command;

/// A command that runs its arguments in new network and mount namespaces, and does not outlive this
/// process.
pub(super) fn command() -> Command {
    isolate(supervised_command::<&str>(Path::new("unshare"), []))
}

/// Checks for the privileges, tools and kernel features that a worker needs.
pub(super) fn check_support() -> Result<()> {
    let script = "nsenter --version; mount --version; ip link add type veth; ip rule add blackhole";
    let result = execute(command().args(["sh", "-ec", script]), "");
    result.map(drop).context("--hosts requires Linux, root, util-linux and iproute2")
}

/// Fails unless this process has its own namespaces, with an unconfigured network.
pub(super) fn verify() -> Result<()> {
    let parent = std::os::unix::process::parent_id();
    let is_private = |kind| {
        let namespaces = (
            fs::read_link(format!("/proc/self/ns/{kind}")),
            fs::read_link(format!("/proc/{parent}/ns/{kind}")),
        );
        matches!(namespaces, (Ok(own), Ok(parents)) if own != parents)
    };
    if is_private("net")
        && is_private("mnt")
        && execute(Command::new("ip").args(["link", "show", "up"]), "")?.is_empty()
    {
        return Ok(());
    }
    Err(anyhow!(
        "--worker is for internal use: this process is not in new network and mount namespaces"
    ))
}
