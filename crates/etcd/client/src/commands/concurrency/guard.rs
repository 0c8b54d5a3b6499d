//! Runs the command of `lock` below a guard process, which stops it in time even if `etcdctl` is
//! killed, suspended or blocked.
//!
//! ```text
//!   etcdctl ──── deadlines and signals ───▶ guard ───▶ command ───▶ its descendants
//!           ◀─── the outcome ──────────────
//! ```
//!
//! The guard's standard input is a socket to `etcdctl`, and its end stops the command. The command
//! stays in the process group of `etcdctl`. The guard leaves it, to be out of reach of Ctrl-Z. It
//! also leaves the session: otherwise the command's exit could orphan the group, whose stopped
//! processes would then receive SIGHUP (_exit(2)).

use super::descendants::Descendants;
use super::tenure::{Loss, TERMINATION_TIMEOUT, Tenure};
use super::witness::{self, Witness};
use crate::commands::{block_on, child};
use crate::dialect::Dialect;
use crate::error::{Error, Result};
use cli::signals::Signals;
use rustix::process::{Pid, Signal};
use rustix::time::{ClockId, clock_gettime};
use std::ffi::OsString;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::pin::pin;
use std::process::{ExitCode, ExitStatus, Stdio};
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::UnixStream;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

/// The hidden subcommand that runs [`run_lock_guard`].
pub const LOCK_GUARD_SUBCOMMAND: &str = "lock-guard";

/// Time that a command has to exit after SIGTERM if there may be another holder already.
const LOST_LOCK_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum time between two readings of the clock, because timers stop while the host is suspended.
const CLOCK_INTERVAL: Duration = Duration::from_millis(250);

/// One line on the socket.
#[derive(Clone, Copy)]
enum Message {
    /// To the guard: the times of SIGTERM and SIGKILL, by [`clock`].
    Deadlines(Duration, Duration),
    /// To the guard: a signal to pass on, and whether the process group has received it.
    Signal(Signal, bool),
    /// From the guard: the command's wait status.
    Exited(i32),
    /// From the guard: the error number of a command that did not start.
    NotStarted(i32),
    /// From the guard: the command was stopped at a deadline.
    Stopped,
    /// From the guard: some processes did not exit after SIGKILL.
    Survived,
}

struct Socket(Lines<BufReader<UnixStream>>);

/// Runs the command until it exits, or stops it and returns the reason. Passes on SIGTERM,
/// SIGINT and SIGHUP, and keeps the lock while the command handles them.
pub(super) async fn run(
    command: &[OsString],
    variables: &[(&str, OsString)],
    mut tenures: watch::Receiver<Tenure>,
    loss: impl Future<Output = Loss>,
) -> Result<Result, Loss> {
    let mut descendants = Descendants::track();
    let started = Witness::start().and_then(|witness| Ok((witness, spawn(command, variables)?)));
    let (mut witness, (mut guard, mut socket)) = match started {
        Ok(started) => started,
        Err(error) => return Ok(Err(Error::failed(format!("cannot start the command: {error}")))),
    };

    tenures.mark_changed();
    let mut loss = pin!(loss);
    let mut lost = None;
    let outcome = loop {
        let message = tokio::select! {
            biased;
            outcome = socket.receive() => break outcome,
            Ok(()) = tenures.changed(), if lost.is_none() => {
                let tenure = *tenures.borrow_and_update();
                Message::Deadlines(on_clock(tenure.stop_at()), on_clock(tenure.kill_at()))
            }
            loss = &mut loss, if lost.is_none() => {
                let kill_at = tenures.borrow().kill_at();
                let kill_at = match lost.insert(loss) {
                    Loss::Unrenewed(_) => kill_at,
                    Loss::Deleted => kill_at.min(Instant::now() + LOST_LOCK_TIMEOUT),
                };
                Message::Deadlines(Duration::ZERO, on_clock(kill_at))
            }
            signal = witness.next_signal() => {
                Message::Signal(signal, witness.has_received(signal).await)
            }
        };
        socket.send(message).await;
    };
    let _ = guard.wait().await;

    let outcome = match outcome {
        Some(Message::Exited(status)) => return Ok(child::outcome(ExitStatus::from_raw(status))),
        Some(Message::NotStarted(number)) => {
            return Ok(Err(child::start_error(command, &io::Error::from_raw_os_error(number))));
        }
        None if descendants.kill().await => {
            return Ok(Err(Error::failed("killed the command, because its guard process exited")));
        }
        Some(Message::Stopped) => "stopped the command",
        _ => "some processes of the command cannot be killed, and are still running",
    };
    eprintln!("Warning: lost the lock; {outcome}");
    Err(lost.unwrap_or_else(|| Loss::Unrenewed("the lease was not renewed in time".to_owned())))
}

fn spawn(
    command: &[OsString],
    variables: &[(&str, OsString)],
) -> io::Result<(tokio::process::Child, Socket)> {
    let (own, other) = std::os::unix::net::UnixStream::pair()?;
    let guard = own_program()
        .args(command)
        .envs(variables.iter().cloned())
        .stdin(Stdio::from(OwnedFd::from(other)))
        .spawn()?;
    Ok((guard, Socket::new(own)?))
}

/// Runs [`run_lock_guard`].
pub(super) fn own_program() -> tokio::process::Command {
    // This link names the same version after an upgrade, and `killall etcdctl` does not match it.
    let program = Some(PathBuf::from("/proc/self/exe")).filter(|path| path.exists());
    let mut command =
        tokio::process::Command::new(program.unwrap_or_else(cli::processes::current_executable));
    command.arg0("quorate").arg(LOCK_GUARD_SUBCOMMAND);
    command
}

/// The guard process of `etcdctl lock NAME COMMAND`, or without a command its witness.
pub fn run_lock_guard(command: &[OsString]) -> ExitCode {
    if command.is_empty() {
        witness::wait_for_end_of_input();
        return ExitCode::SUCCESS;
    }

    let result = block_on(async {
        let input = io::stdin().as_fd().try_clone_to_owned();
        let stream = input.map(std::os::unix::net::UnixStream::from).ok();
        let stream = stream.filter(|stream| stream.peer_addr().is_ok());
        let Some(mut socket) = stream.and_then(|stream| Socket::new(stream).ok()) else {
            return Err(Error::usage("this command is internal to `etcdctl lock`"));
        };
        let outcome = guard(command, &mut socket).await.map_err(Error::failed)?;
        socket.send(outcome).await;
        Ok(())
    });
    result.map_or_else(|error| error.report(Dialect::Quorate), |()| ExitCode::SUCCESS)
}

async fn guard(command: &[OsString], socket: &mut Socket) -> io::Result<Message> {
    // A service manager signals every process, and the guard must outlive the command.
    let _signals = Signals::listen();
    let mut child_exits = signal(SignalKind::child())?;
    let (mut stop_at, mut kill_at) = match socket.receive().await {
        Some(Message::Deadlines(stop_at, kill_at)) if clock() < stop_at => (stop_at, kill_at),
        _ => return Ok(Message::Stopped),
    };
    let mut descendants = Descendants::track();
    match child::prepare(command).spawn() {
        Ok(child) => descendants.command = Pid::from_raw(child.id().cast_signed()),
        Err(error) => return error.raw_os_error().map(Message::NotStarted).ok_or(error),
    }
    // An earlier handler would undo `nohup` for the command.
    let _hangups = signal(SignalKind::hangup());
    let group = rustix::process::getpgrp();
    // If this fails, the guard only shares the signals of the terminal.
    let _ = rustix::process::setsid();

    let mut phase = Phase::Running;
    let mut is_connected = true;
    loop {
        let has_processes = descendants.reap();
        if let (Phase::Running | Phase::Signaled(_), Some(status)) = (phase, descendants.status) {
            // A command that ends normally may leave a service running.
            if phase == Phase::Running && status.signal().is_none() {
                break;
            }
            phase = phase.terminate(&descendants, Phase::Interrupted);
            kill_at = kill_at.min(clock() + TERMINATION_TIMEOUT);
        }
        if phase != Phase::Stopping && clock() >= stop_at {
            phase = phase.terminate(&descendants, Phase::Stopping);
            kill_at = kill_at.min(clock() + TERMINATION_TIMEOUT);
        }
        if !has_processes || clock() >= kill_at {
            if descendants.kill().await {
                break;
            }
            return Ok(Message::Survived);
        }

        let deadline = if phase == Phase::Stopping { kill_at } else { stop_at.min(kill_at) };
        let delay = deadline.saturating_sub(clock()).min(CLOCK_INTERVAL);
        let message = tokio::select! {
            message = socket.receive(), if is_connected => message,
            _ = child_exits.recv() => continue,
            () = tokio::time::sleep(delay) => continue,
        };
        match (message, phase) {
            (None, _) => (is_connected, stop_at) = (false, Duration::ZERO),
            (Some(Message::Deadlines(stop, kill)), Phase::Running | Phase::Signaled(_)) => {
                (stop_at, kill_at) = (stop, kill);
            }
            (Some(Message::Deadlines(stop, kill)), _) => {
                (stop_at, kill_at) = (stop, kill.min(kill_at));
            }
            (Some(Message::Signal(signal, is_shared)), _) => {
                descendants.signal_outside(signal, is_shared.then_some(group));
                if matches!(phase, Phase::Running | Phase::Signaled(Signal::INT | Signal::HUP)) {
                    phase = Phase::Signaled(signal);
                }
            }
            (Some(_), _) => {}
        }
    }

    let status = descendants.status.filter(|_| phase != Phase::Stopping);
    Ok(status.map_or(Message::Stopped, |status| Message::Exited(status.into_raw())))
}

#[derive(Clone, Copy, PartialEq)]
enum Phase {
    Running,
    /// The command has received a signal for `etcdctl`, and may take any time to handle it.
    Signaled(Signal),
    /// The command has exited after a signal. The lock is held until its descendants have.
    Interrupted,
    /// The lock is lost.
    Stopping,
}

impl Phase {
    /// Sends SIGTERM unless it has been sent: a second one would interrupt the cleanup.
    fn terminate(self, descendants: &Descendants, next: Phase) -> Phase {
        if matches!(self, Phase::Running | Phase::Signaled(Signal::INT | Signal::HUP)) {
            descendants.signal(Signal::TERM);
        }
        next
    }
}

impl Socket {
    fn new(stream: std::os::unix::net::UnixStream) -> io::Result<Socket> {
        stream.set_nonblocking(true)?;
        Ok(Socket(BufReader::new(UnixStream::from_std(stream)?).lines()))
    }

    /// Ignores errors: [`Socket::receive`] reports that the other process has exited.
    async fn send(&mut self, message: Message) {
        let line = match message {
            Message::Deadlines(stop, kill) => {
                format!("deadlines {} {}\n", stop.as_millis(), kill.as_millis())
            }
            Message::Signal(signal, is_shared) => {
                format!("signal {} {is_shared}\n", signal.as_raw())
            }
            Message::Exited(status) => format!("exited {status}\n"),
            Message::NotStarted(number) => format!("not-started {number}\n"),
            Message::Stopped => "stopped\n".to_owned(),
            Message::Survived => "survived\n".to_owned(),
        };
        let _ = self.0.get_mut().write_all(line.as_bytes()).await;
    }

    /// Returns `None` once the other process has exited. Cancel safe.
    async fn receive(&mut self) -> Option<Message> {
        let line = self.0.next_line().await.ok()??;
        let time = |millis: &str| millis.parse().ok().map(Duration::from_millis);
        Some(match Vec::from_iter(line.split(' '))[..] {
            ["deadlines", stop, kill] => Message::Deadlines(time(stop)?, time(kill)?),
            ["signal", number, is_shared] => {
                let signal = Signal::from_named_raw(number.parse().ok()?)?;
                Message::Signal(signal, is_shared.parse().ok()?)
            }
            ["exited", status] => Message::Exited(status.parse().ok()?),
            ["not-started", number] => Message::NotStarted(number.parse().ok()?),
            ["stopped"] => Message::Stopped,
            ["survived"] => Message::Survived,
            _ => return None,
        })
    }
}

/// A clock that both processes share. On Linux, it includes the time in which the host was
/// suspended.
fn clock() -> Duration {
    #[cfg(target_os = "linux")]
    let time = clock_gettime(ClockId::Boottime);
    #[cfg(not(target_os = "linux"))]
    let time = clock_gettime(ClockId::Monotonic);
    time.try_into().expect("the clock is not negative")
}

/// Reads [`clock`] first, so that a pause between the readings makes the result earlier.
fn on_clock(instant: Instant) -> Duration {
    let (time, now) = (clock(), Instant::now());
    (time + instant.saturating_duration_since(now))
        .saturating_sub(now.saturating_duration_since(instant))
}
