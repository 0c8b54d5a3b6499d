//! Kills a member when its supervisor exits, on systems without Linux's `PR_SET_PDEATHSIG`.
//!
//! The watchdog is a process, not a thread, so it survives the member's `exec` and keeps running
//! while the member is paused. It is a child of the member, so the supervisor still sees the
//! member's own process id and exit status.

use rustix::process::{Pid, Signal, getppid, kill_process, test_kill_process};
use std::process::ExitCode;
use std::time::Duration;

/// The argument that selects the watchdog. The process ids of the supervisor and the member follow.
pub(super) const FLAG: &str = "--watchdog";

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Starts a watchdog for the calling process.
#[cfg(not(target_os = "linux"))]
pub(super) fn spawn(
    program: &std::path::Path,
    subcommand: &str,
    supervisor: &str,
) -> std::io::Result<()> {
    use std::os::unix::process::CommandExt;
    use std::process::{Command, Stdio};

    let mut command = Command::new(program);
    command.args([subcommand, FLAG, supervisor, &std::process::id().to_string()]);
    // Leave the member's process group, which receives SIGHUP if it is orphaned while the member is
    // paused.
    command
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .map(drop)
}

/// Runs until the member or the supervisor exits.
pub(super) fn run(supervisor: &str, member: &str) -> ExitCode {
    let parse = |pid: &str| pid.parse().ok().filter(|&pid: &i32| pid > 0).and_then(Pid::from_raw);
    let (Some(supervisor), Some(member)) = (parse(supervisor), parse(member)) else {
        return ExitCode::from(2);
    };
    // The member's id cannot be reused while it is still the parent of this process.
    while getppid() == Some(member) {
        if test_kill_process(supervisor).is_err() {
            let _ = kill_process(member, Signal::KILL);
            break;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    ExitCode::SUCCESS
}
