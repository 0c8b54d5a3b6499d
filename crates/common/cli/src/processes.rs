//! Member processes and their ports. A member is started so that it dies with its parent process.

pub mod namespaces;
mod ports;
mod watchdog;

pub use ports::{listener, port_owner};

use rustix::io::Errno;
use rustix::process::{Pid, Signal, getppid, kill_process, test_kill_process};
use std::ffi::OsStr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

/// The hidden subcommand that executes a program so that it dies with its parent.
pub const SUPERVISED_SUBCOMMAND: &str = "leashed";

/// Returns the path of the running executable.
pub fn current_executable() -> PathBuf {
    // The path is stale if the file has been replaced, for example by a build. Fall back to
    // /proc/self/exe, which exists only on Linux.
    std::env::current_exe()
        .ok()
        .filter(|path| path.is_file() || !cfg!(target_os = "linux"))
        .unwrap_or_else(|| PathBuf::from("/proc/self/exe"))
}

/// Re-executes this process with the same arguments and process id. Returns only on failure.
pub fn restart() -> ExitCode {
    crate::logging::flush();
    let mut arguments = std::env::args_os();
    let error = Command::new(invoked_executable())
        .arg0(arguments.next().unwrap_or_default())
        .args(arguments)
        .exec();
    tracing::error!("failed to restart: {error}");
    ExitCode::FAILURE
}

/// Prefers the link that started this process, because it determines the name that `pgrep etcd`
/// matches.
fn invoked_executable() -> PathBuf {
    let executable = current_executable();
    #[cfg(target_os = "linux")]
    if let Ok(link) = std::path::absolute(&*rustix::param::linux_execfn().to_string_lossy())
        && link.canonicalize().is_ok_and(|target| target == executable)
    {
        return link;
    }
    executable
}

/// A command that runs `program` and does not outlive this process. On Linux the kernel kills it
/// when the spawning thread exits. On other systems a watchdog process kills it when this process
/// exits.
///
/// The child has to set this up itself, so this binary starts first and then executes `program`.
pub fn supervised_command<A: AsRef<OsStr>>(
    program: &Path,
    arguments: impl IntoIterator<Item = A>,
) -> Command {
    let mut command = Command::new(current_executable());
    command
        .arg(SUPERVISED_SUBCOMMAND)
        .arg(std::process::id().to_string())
        .arg(program)
        .args(arguments);
    // Use a separate process group, so that Ctrl-C reaches only the parent, which then stops the
    // members in order.
    command.process_group(0);
    command
}

/// A [`supervised_command`] for a member, which must not inherit `ETCD_*` variables intended for a
/// real deployment.
pub fn member_command<A: AsRef<OsStr>>(
    program: &Path,
    arguments: impl IntoIterator<Item = A>,
) -> Command {
    let mut command = supervised_command(program, arguments);
    for (name, _) in
        std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("ETCD_"))
    {
        command.env_remove(name);
    }
    command
}

/// The child side of [`supervised_command`]. `arguments` holds the parent's pid, the program and
/// its arguments.
pub fn exec_supervised(arguments: &[String]) -> ExitCode {
    if let [flag, supervisor, member] = arguments
        && flag == watchdog::FLAG
    {
        return watchdog::run(supervisor, member);
    }
    let [parent, program, arguments @ ..] = arguments else { return ExitCode::from(2) };
    #[cfg(target_os = "linux")]
    let armed = rustix::process::set_parent_process_death_signal(Some(Signal::KILL));
    #[cfg(not(target_os = "linux"))]
    let armed = watchdog::spawn(&current_executable(), SUPERVISED_SUBCOMMAND, parent);
    if let Err(error) = armed {
        eprintln!(
            "quorate: not starting {program}: cannot ensure that it exits with its parent: {error}"
        );
        return ExitCode::FAILURE;
    }
    // The parent may have exited before the death signal was armed.
    if getppid().map(|pid| pid.as_raw_nonzero().get().to_string()).as_ref() != Some(parent) {
        return ExitCode::FAILURE;
    }
    let error = Command::new(program).args(arguments).exec();
    eprintln!("quorate: cannot run {program}: {error}");
    ExitCode::FAILURE
}

/// Sends a signal to a child process.
pub fn send(pid: u32, signal: Signal) {
    if let Some(pid) = i32::try_from(pid).ok().and_then(Pid::from_raw) {
        // The process may have exited already.
        let _ = kill_process(pid, signal);
    }
}

/// Whether a process with this id exists, under any user.
pub(crate) fn exists(pid: u32) -> bool {
    i32::try_from(pid)
        .ok()
        .and_then(Pid::from_raw)
        .is_some_and(|pid| test_kill_process(pid) != Err(Errno::SRCH))
}
