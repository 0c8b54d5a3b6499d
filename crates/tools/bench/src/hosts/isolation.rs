//! Keeps a worker away from the machine's network and mounts, and runs the system tools that configure its namespaces.

use cli::processes::supervised_command;
use std::path::Path;
use std::process::Stdio;
use std::{env, fs};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

/// A command that runs `program` in new network and mount namespaces, and does not outlive this process.
pub(super) fn command(program: &Path) -> Command {
    let mut command =
        Command::from(supervised_command(Path::new("unshare"), ["--net", "--mount", "--propagation=private", "--"]));
    command.arg(program).env("PATH", format!("{}:/usr/sbin:/sbin", env::var("PATH").unwrap_or_default())).kill_on_drop(true);
    // Members would send their peer traffic to an HTTP proxy that they cannot reach.
    for (name, _) in env::vars_os().filter(|(name, _)| name.to_string_lossy().to_lowercase().ends_with("_proxy")) {
        command.env_remove(name);
    }
    command
}

/// Checks for the privileges, tools and kernel features that a worker needs.
pub(super) async fn check_support() -> Result<(), String> {
    let script = "nsenter --version; mount --version; ip link add type veth; ip rule add blackhole";
    let result = execute(command(Path::new("sh")).args(["-ec", script]), "").await;
    result.map(drop).map_err(|error| format!("--hosts requires Linux, root, util-linux and iproute2: {error}"))
}

/// Fails unless this process has its own namespaces, with an unconfigured network.
pub(super) async fn verify() -> Result<(), String> {
    let parent = std::os::unix::process::parent_id();
    let is_private = |kind| {
        let namespaces = (fs::read_link(format!("/proc/self/ns/{kind}")), fs::read_link(format!("/proc/{parent}/ns/{kind}")));
        matches!(namespaces, (Ok(own), Ok(parents)) if own != parents)
    };
    if is_private("net") && is_private("mnt") && execute(Command::new("ip").args(["link", "show", "up"]), "").await?.is_empty() {
        return Ok(());
    }
    Err("--worker is for internal use: this process is not in new network and mount namespaces".to_owned())
}

/// Runs a command with this standard input. Returns its standard output, or its standard error if it fails.
pub(super) async fn execute(command: &mut Command, input: &str) -> Result<Vec<u8>, String> {
    let program = command.as_std().get_program().display().to_string();
    let run_error = |error| format!("cannot run {program}: {error}");
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().map_err(run_error)?;
    if let Some(mut stdin) = child.stdin.take() {
        // If the command exits early, its own error is more useful.
        let _ = stdin.write_all(input.as_bytes()).await;
    }
    let output = child.wait_with_output().await.map_err(run_error)?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    Err(format!("{} ({})", String::from_utf8_lossy(&output.stderr).trim(), output.status))
}
