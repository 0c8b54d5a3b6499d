//! Network namespaces that stand for hosts. Needs Linux, root, util-linux and iproute2.
//!
//! A process starts a copy of itself with [`isolate`]. The copy adds the hosts and their names,
//! which disappear when it and its children exit. Addresses and routes are up to the caller. All
//! functions block.

use anyhow::{Context, Result, anyhow};
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Makes an `unshare` command run its further arguments in new network and mount namespaces.
pub fn isolate(mut unshare: Command) -> Command {
    unshare.args(["--net", "--mount", "--propagation=private", "--"]);
    unshare.env("PATH", format!("{}:/usr/sbin:/sbin", std::env::var("PATH").unwrap_or_default()));
    // No HTTP proxy is reachable from the new network.
    for (name, _) in std::env::vars_os()
        .filter(|(name, _)| name.to_string_lossy().to_lowercase().ends_with("_proxy"))
    {
        unshare.env_remove(name);
    }
    unshare
}

/// Creates a host whose `eth0` is connected to the new device `link` in this process's namespace.
/// `options` apply to `eth0`, and `commands` are lines for [`ip`] that run on the host.
pub fn add_host(dir: &Path, name: &str, link: &str, options: &str, commands: &str) -> Result<()> {
    let namespace = path(dir, name);
    let pid = std::process::id();
    overwrite(&namespace, "")?;
    let commands = format!(
        "link add eth0 {options} type veth peer name {link} netns {pid}\nlink set lo up\nlink set \
         eth0 up\n{commands}"
    );
    execute(
        Command::new("unshare")
            .arg(format!("--net={}", namespace.display()))
            .args(["ip", "-batch", "-"]),
        &commands,
    )
    .with_context(|| format!("cannot create host {name}"))?;
    ip(&format!("link set dev {link} up\n"))
}

/// The file at which a host's namespace is mounted, for `nsenter --net`.
pub fn path(dir: &Path, name: &str) -> PathBuf {
    dir.join(format!("{name}.netns"))
}

/// Makes `lines`, in the format of `/etc/hosts`, and `localhost` the only names that resolve.
pub fn mount_names(dir: &Path, lines: &str) -> Result<()> {
    update_names(dir, lines)?;
    overwrite(&dir.join("nsswitch.conf"), "passwd: files\ngroup: files\nhosts: files\n")?;
    for name in ["hosts", "nsswitch.conf"] {
        let target = Path::new("/etc").join(name);
        if name == "hosts" || target.exists() {
            execute(
                Command::new("mount").args(["--no-mtab", "--bind"]).args([dir.join(name), target]),
                "",
            )?;
        }
    }
    // nscd would resolve names from the machine's files.
    if Path::new("/run/nscd").is_dir() {
        execute(Command::new("mount").args(["--no-mtab", "-t", "tmpfs", "none", "/run/nscd"]), "")?;
    }
    Ok(())
}

/// Replaces the lines with others of the same length. A concurrent lookup never finds the file
/// truncated.
pub fn update_names(dir: &Path, lines: &str) -> Result<()> {
    let machine = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    overwrite(&dir.join("hosts"), &format!("{lines}127.0.0.1 localhost {}\n", machine.trim()))
}

/// Runs `ip` commands, one per line, in this process's namespace.
pub fn ip(commands: &str) -> Result<()> {
    let result = execute(Command::new("ip").args(["-batch", "-"]), commands);
    result.map(drop).with_context(|| format!("cannot configure the network with {commands:?}"))
}

/// Runs a command with this standard input. Returns its standard output, or its standard error if
/// it fails.
pub fn execute(command: &mut Command, input: &str) -> Result<Vec<u8>> {
    let program = command.get_program().display().to_string();
    let run_error = || format!("cannot run {program}");
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(run_error)?;
    // If the command exits early, its own error is more useful.
    let _ = child.stdin.take().map(|mut stdin| stdin.write_all(input.as_bytes()));
    let output = child.wait_with_output().with_context(run_error)?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    Err(anyhow!("{} ({})", String::from_utf8_lossy(&output.stderr).trim(), output.status))
}

fn overwrite(path: &Path, text: &str) -> Result<()> {
    let file = File::options().write(true).create(true).truncate(false).open(path);
    file.and_then(|mut file| file.write_all(text.as_bytes()))
        .with_context(|| format!("cannot write {}", path.display()))
}
