//! `quorate dev`: runs a local cluster for experimentation, one process per member.
//!
//! ```text
//!   plan          member names, ports and directories; preflight checks
//!   supervisor    starts, polls and restarts the member processes
//!   cluster_view  last known member state and the event log
//!   members       adds and removes members
//!   commands      user commands: kill, pause, start
//!   links         cuts and heals links between members
//!   writer        issues client writes and measures their latency
//!   flavor        differences between etcd and ZooKeeper
//!   page          web UI
//!   screen        terminal UI
//!   lines         plain text or JSON output for pipes
//! ```

#![forbid(unsafe_code)]

#[macro_use]
extern crate cli;

pub mod args;
pub mod certificates;
mod cluster_view;
mod commands;
mod flavor;
mod lines;
mod links;
mod members;
mod page;
mod plan;
mod screen;
mod supervisor;
mod terminal;
mod writer;

use crate::certificates::CertificateDir;
use anyhow::{Context, Result, anyhow, bail};
use cli::dev_endpoints::{DevEndpointsFile, Product, register_dev, unregister_dev};
use cli::processes::current_executable;
use std::io::IsTerminal;
use std::process::ExitCode;
use std::time::Duration;
use supervisor::{Supervisor, SupervisorEvent};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::Instant;

/// Timeout for the initial leader election.
const LEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for the remaining members to follow the first leader.
const FOLLOWERS_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs the cluster until the user stops it. Errors are printed on a single line.
pub fn run(options: &args::DevArgs) -> ExitCode {
    let prepared =
        plan::plan(options).and_then(|members| plan::prepare(options, &members).map(|()| members));
    let members = match prepared {
        Ok(members) => members,
        Err(error) => return fail(&error),
    };
    // Single-threaded, because a member process is killed when the thread that spawned it exits.
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return fail(&anyhow!(error).context("cannot start the async runtime")),
    };
    let outcome = runtime.block_on(supervise(options, members));
    unregister_dev(product(options));
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(&error),
    }
}

/// The product whose client commands read the saved endpoints.
fn product(options: &args::DevArgs) -> Product {
    if options.zookeeper { Product::Zookeeper } else { Product::Etcd }
}

fn fail(error: &anyhow::Error) -> ExitCode {
    eprintln!("quorate dev: {}", format!("{error:#}").replace('\n', " "));
    ExitCode::FAILURE
}

async fn supervise(options: &args::DevArgs, members: Vec<plan::MemberPlan>) -> Result<()> {
    let endpoints = members.iter().map(plan::MemberPlan::client).collect();
    let tls = members.first().and_then(|member| member.tls.as_ref()).map(CertificateDir::files);
    let mut supervisor = Supervisor::start(members, !options.no_restart)?;
    match page::open(supervisor.feed.subscribe(), supervisor.sender.clone()).await {
        Ok(address) => supervisor.page_url = Some(address),
        Err(error) => eprintln!("quorate dev: {error:#}"),
    }
    let stop = stop_requested()?;
    tokio::pin!(stop);
    let settled = tokio::select! {
        settled = wait_until_ready(&mut supervisor) => settled.map(|()| true),
        () = &mut stop => Ok(false),
    };
    match settled {
        Ok(true) => {}
        Ok(false) => {
            supervisor.stop().await;
            return Ok(());
        }
        Err(error) => {
            supervisor.stop().await;
            return Err(error);
        }
    }
    if let Err(error) = register_dev(
        product(options),
        &DevEndpointsFile { pid: std::process::id(), endpoints, tls },
    ) {
        eprintln!(
            "quorate dev: cannot save the member endpoints ({error}); pass --endpoints to other \
             commands"
        );
    }
    let result = if options.json {
        lines::show(&mut supervisor, &mut lines::JsonLines, &mut stop).await
    } else if std::io::stdout().is_terminal() && std::io::stdin().is_terminal() {
        screen::show(&mut supervisor, &mut stop).await
    } else {
        lines::show(&mut supervisor, &mut lines::PlainLines, &mut stop).await
    };
    supervisor.stop().await;
    result
}

/// Waits until all members follow one leader. Fails if no leader is elected in time, but tolerates
/// slow followers.
async fn wait_until_ready(supervisor: &mut Supervisor) -> Result<()> {
    let started = Instant::now();
    let mut elected_at = None;
    while !supervisor.cluster.is_settled() {
        let deadline = match elected_at {
            Some(since) => since + FOLLOWERS_TIMEOUT,
            None => started + LEADER_TIMEOUT,
        };
        match tokio::time::timeout_at(deadline, supervisor.next()).await {
            // An exit before the cluster has formed is a startup failure, such as a corrupt data
            // directory, unless the member has only now learned of its removal.
            Ok(SupervisorEvent::Down(member)) if !supervisor.cluster.members[member].removed => {
                let name = &supervisor.cluster.members[member].name;
                bail!("{name} failed to start: {}", supervisor.last_log_message(member));
            }
            Ok(_) if supervisor.cluster.leadership().is_some() => {
                elected_at = elected_at.or_else(|| Some(Instant::now()))
            }
            Ok(_) => {}
            Err(_) if elected_at.is_some() => return Ok(()),
            Err(_) => {
                let logs = supervisor
                    .plans()
                    .iter()
                    .map(|member| member.log.display().to_string())
                    .collect::<Vec<_>>();
                bail!(
                    "no leader elected within {} s; see {}",
                    LEADER_TIMEOUT.as_secs(),
                    logs.join(", ")
                );
            }
        }
    }
    Ok(())
}

/// Returns a future that completes on SIGINT, SIGTERM or SIGHUP.
fn stop_requested() -> Result<impl Future<Output = ()>> {
    let listen = |kind| signal(kind).context("cannot listen for signals");
    let mut interrupt = listen(SignalKind::interrupt())?;
    let mut terminate = listen(SignalKind::terminate())?;
    let mut hangup = listen(SignalKind::hangup())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
        }
    })
}

/// Returns the shell command for this binary: its name if it is on `PATH`, otherwise its path.
fn program_invocation() -> String {
    let program = current_executable();
    let on_path = std::env::var_os("PATH").is_some_and(|path| {
        std::env::split_paths(&path)
            .any(|dir| dir.join("quorate").canonicalize().is_ok_and(|found| found == program))
    });
    if on_path {
        return "quorate".to_owned();
    }
    let cwd = std::env::current_dir().ok();
    let relative =
        cwd.and_then(|cwd| program.strip_prefix(cwd).ok().map(|path| path.display().to_string()));
    match relative {
        Some(relative) if relative.contains('/') => relative,
        Some(relative) => format!("./{relative}"),
        None => program.display().to_string(),
    }
}

/// Wraps a long command before each flag, using shell line continuations.
fn wrap_command(command: &str) -> Vec<String> {
    const WIDTH: usize = 76;
    if command.len() <= WIDTH {
        return vec![command.to_owned()];
    }
    let parts: Vec<&str> = command.split(" --").collect();
    let last = parts.len() - 1;
    let line = |(number, part): (usize, &&str)| {
        format!(
            "{}{part}{}",
            if number == 0 { "" } else { "    --" },
            if number == last { "" } else { " \\" }
        )
    };
    parts.iter().enumerate().map(line).collect()
}

/// Returns example commands with their descriptions.
fn suggestions(supervisor: &Supervisor) -> Vec<(String, &'static str)> {
    let program = program_invocation();
    let leader = supervisor.cluster.leader().and_then(cluster_view::Member::pid);
    let mut suggestions: Vec<(String, &'static str)> = Vec::new();
    suggestions.extend(
        leader.map(|pid| (format!("kill -9 {pid}"), "kill the leader and watch the failover")),
    );
    let [write, read] = supervisor.cluster.flavor.examples();
    suggestions.push((format!("{program} {write}"), "writes still succeed"));
    suggestions.push((format!("{program} {read}"), "reads still succeed"));
    let first = supervisor.plans().first();
    if let Some((member, tls)) = first.and_then(|member| Some((member, member.tls.as_ref()?))) {
        // `ETCDCTL_ENDPOINTS` would add unrelated endpoints.
        let etcdctl = format!(
            "env -u ETCDCTL_ENDPOINTS etcdctl --endpoints {} {} {read}",
            member.client(),
            tls.flags()
        );
        suggestions.push((etcdctl, "read the key with etcdctl"));
    }
    suggestions
}
