//! `zkServer.sh start`, `stop` and `print-cmd`.
//!
//! The server's standard input is a socket to the script. The server sends a byte once it has
//! started, and the end of the stream means that it has exited.

use super::super::container::create_data_dir;
use super::super::process::env_var;
use super::cannot;
use super::environment::Environment;
use super::pid_file::{PidFile, is_alive};
use crate::Server;
use anyhow::bail;
use cli::processes::current_executable;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process, setsid};
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode};
use std::time::{Duration, Instant};
use tokio::signal::unix::{SignalKind, signal};

/// Set for a server that [`start`] spawned.
const DAEMON: &str = "QUORATE_ZOOKEEPER_DAEMON";
/// Maximum wait for the server to load its data. Common units have `TimeoutSec=30`.
const START_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum wait for a quorum, whose servers may not have been started yet.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for the server to exit after SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) fn start(environment: &Environment) -> anyhow::Result<ExitCode> {
    let dirs = environment.data_dirs()?;
    let pid_file = PidFile::locate(environment)?;
    if env_var("ZOO_DATADIR_AUTOCREATE_DISABLE").is_some()
        && let Some((name, dir)) =
            dirs.named().into_iter().find(|(_, dir)| !dir.join("version-2").is_dir())
    {
        println!(
            "ZooKeeper {name} directory is missing at {} fix the path or run initialize",
            dir.display()
        );
        return Ok(ExitCode::FAILURE);
    }

    if pid_file.path.starts_with(&dirs.data) {
        create_data_dir(&dirs.data).map_err(cannot("create", &dirs.data))?;
    }

    // Serialize concurrent starts where the file system allows it, or the one that fails would
    // remove the other's pid file.
    let _lock = File::open(&dirs.data).and_then(|dir| dir.lock().map(|()| dir));
    if let Some(pid) = pid_file.running_server()? {
        println!("Starting zookeeper ... already running as process {}.", pid.as_raw_nonzero());
        return Ok(ExitCode::FAILURE);
    }

    let output = open_output(environment, &dirs.data);
    print_progress("Starting");
    let (output, file) = output.inspect_err(|_| println!("FAILED TO START"))?;
    let spawned = spawn(&environment.config, file).map_err(cannot("run", &current_executable()));
    let (mut server, mut socket) = spawned.inspect_err(|_| println!("FAILED TO START"))?;

    if let Err(error) = pid_file.write(server.id()) {
        let _ = server.kill().and_then(|()| server.wait());
        println!("FAILED TO WRITE PID");
        return Err(error);
    }

    // Wait for the byte that `report_started` writes. If the server exits first, the socket closes.
    match socket.read_exact(&mut [0]) {
        Ok(()) => println!("STARTED"),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            println!("STARTED");
            eprintln!("quorate: the server is not listening yet; see {}", output.display());
        }
        Err(_) => {
            let _ = server.wait();
            println!("FAILED TO START");
            pid_file.remove()?;
            let text = fs::read_to_string(&output).unwrap_or_default();
            bail!(
                "the server exited; see {}\n{}",
                output.display(),
                text.lines().last().unwrap_or_default()
            );
        }
    }
    Ok(ExitCode::SUCCESS)
}

pub(super) fn stop(environment: &Environment) -> anyhow::Result<ExitCode> {
    let pid_file = PidFile::locate(environment)?;
    let server = pid_file.running_server()?;
    if server.is_none() {
        if !pid_file.path.exists() {
            println!(
                "Stopping zookeeper ... no zookeeper to stop (could not find file {})",
                pid_file.path.display()
            );
            return Ok(ExitCode::SUCCESS);
        }
        eprintln!(
            "quorate: removing the stale pid file {}: its server is not running",
            pid_file.path.display()
        );
    }
    print_progress("Stopping");
    if let Some(pid) = server {
        terminate(pid).inspect_err(|_| println!("FAILED TO STOP"))?;
    }
    // A supervisor may have started a new server already.
    let removed = if pid_file.running_server()?.is_none() { pid_file.remove() } else { Ok(()) };
    println!("STOPPED");
    if let Err(error) = removed {
        eprintln!("quorate: {error:#}");
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints a shell command that runs the server in the foreground, with the flags and the output
/// file of [`start`].
pub(super) fn print_command(environment: &Environment) -> anyhow::Result<ExitCode> {
    let quote = |text: &str| format!("'{}'", text.replace('\'', r"'\''"));
    let dir = log_dir(environment);
    if let Err(error) = fs::create_dir_all(&dir).map_err(cannot("create", &dir)) {
        eprintln!("quorate: {error:#}");
    }
    let names = super::environment::SERVER_VARIABLES.iter();
    let variables: Vec<String> =
        names.filter_map(|name| Some(format!("{name}={} ", quote(&env_var(name)?)))).collect();
    let [program, config, output] =
        [current_executable(), environment.config.clone(), dir.join(output_name())]
            .map(|path| quote(&path.to_string_lossy()));
    println!("env {}{program} zookeeper {config} > {output} 2>&1 < /dev/null", variables.concat());
    Ok(ExitCode::SUCCESS)
}

/// In a server that [`start`] spawned, leaves the terminal's session and ignores SIGHUP, like
/// `nohup`. Needs a tokio runtime.
pub(in super::super) fn detach() {
    if env_var(DAEMON).is_some() {
        // A server that re-executed itself leads its session already.
        let _ = setsid();
        let _ = signal(SignalKind::hangup());
    }
}

/// In a server that [`start`] spawned, lets the script return.
pub(in super::super) async fn report_started(server: &Server) {
    if env_var(DAEMON).is_some()
        && tokio::time::timeout(QUORUM_TIMEOUT, server.ready()).await.unwrap_or(true)
    {
        // The script may have stopped waiting.
        let _ = rustix::io::write(io::stdin(), &[1]);
    }
}

fn spawn(config: &Path, output: File) -> io::Result<(Child, UnixStream)> {
    let (ours, theirs) = UnixStream::pair()?;
    ours.set_read_timeout(Some(START_TIMEOUT))?;
    let server = Command::new(current_executable())
        .arg0("quorate")
        .arg("zookeeper")
        .arg(std::path::absolute(config)?)
        .env(DAEMON, "1")
        .stdin(OwnedFd::from(theirs))
        .stdout(output.try_clone()?)
        .stderr(output)
        .spawn()?;
    Ok((server, ours))
}

fn terminate(pid: Pid) -> anyhow::Result<()> {
    let number = pid.as_raw_nonzero();
    let deadline = Instant::now() + STOP_TIMEOUT;
    match kill_process(pid, Signal::TERM) {
        Ok(()) | Err(Errno::SRCH) => {}
        Err(error) => {
            bail!("cannot signal process {number}: {error}; run this command as the server's user")
        }
    }
    while is_alive(pid) {
        if Instant::now() > deadline {
            bail!(
                "process {number} is still running {STOP_TIMEOUT:?} after SIGTERM; force it with \
                 kill -9 {number}"
            );
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Creates the `.out` file. It goes into `data_dir` if `ZOO_LOG_DIR` is unset and its default is
/// not writable.
fn open_output(environment: &Environment, data_dir: &Path) -> anyhow::Result<(PathBuf, File)> {
    let open = |dir: &Path| -> anyhow::Result<_> {
        let path = dir.join(output_name());
        let create = |()| {
            storage::permissions::open(
                File::options().write(true).create(true).truncate(true),
                &path,
            )
        };
        fs::create_dir_all(dir).and_then(create).map_err(cannot("write", &path))?;

        // Append, so that logrotate's copytruncate leaves no hole.
        let file = File::options().append(true).open(&path).map_err(cannot("write", &path))?;
        Ok((path, file))
    };
    open(&log_dir(environment)).or_else(|error| {
        if env_var("ZOO_LOG_DIR").is_some() {
            bail!("{error:#}; set ZOO_LOG_DIR to a writable directory");
        }
        eprintln!(
            "quorate: {error:#}; using {} instead, because ZOO_LOG_DIR is not set",
            data_dir.display()
        );
        open(data_dir)
    })
}

fn log_dir(environment: &Environment) -> PathBuf {
    env_var("ZOO_LOG_DIR").map_or_else(|| environment.default_log_dir(), PathBuf::from)
}

fn output_name() -> String {
    // Bitnami's image names the output this way. Elsewhere the variable names a log4j file, which
    // must not be truncated.
    if let Some(file) = env_var("ZOO_LOG_FILE").filter(|file| file.ends_with(".out")) {
        return file;
    }
    let host = env_var("HOSTNAME").or_else(|| dns_lookup::get_hostname().ok());
    format!(
        "zookeeper-{}-server-{}.out",
        env_var("USER").unwrap_or_default(),
        host.unwrap_or_default()
    )
}

fn print_progress(verb: &str) {
    print!("{verb} zookeeper ... ");
    let _ = io::stdout().flush();
}
