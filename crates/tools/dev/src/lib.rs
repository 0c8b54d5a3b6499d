//! `quorate dev`: a cluster on this machine, one process per member, to see what a cluster does.
//!
//! ```text
//!   plan        which members, on which ports, in which folder          may it be started here?
//!   supervisor  starts them, asks how they are, restarts the dead       what happened?
//!   board       what is known of them                                   what of that is news?
//!   members     adds and removes some at a key
//!   orders      kills, pauses and starts them                           at the user's request
//!   links       cuts and heals what stands between them
//!   writer      writes as a client does                                 how long did it wait?
//!   flavor      what differs between etcd's and ZooKeeper's
//!   page        all of this in a browser
//!   screen      a live table, on a terminal    │  lines  plain lines or JSON, in a pipe
//! ```

#![forbid(unsafe_code)]

#[macro_use]
extern crate cli;

pub mod args;
mod board;
pub mod certificates;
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

use crate::certificates::CertificateFolder;
use cli::dev_endpoints::{DevEndpointsFile, Product, forget_dev, remember_dev};
use cli::processes::this_program;
use std::io::IsTerminal;
use std::process::ExitCode;
use std::time::Duration;
use supervisor::{Supervisor, SupervisorEvent};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::Instant;

/// How long a cluster may take to get a leader.
const LEADER_WITHIN: Duration = Duration::from_secs(30);
/// How long to wait for the other members once there is a leader.
const OTHERS_WITHIN: Duration = Duration::from_secs(5);

/// Runs until the user stops it. An invalid request is reported in one line.
pub fn run(options: &args::DevArgs) -> ExitCode {
    let prepared = plan::plan(options).and_then(|members| plan::prepare(options, &members).map(|()| members));
    let members = match prepared {
        Ok(members) => members,
        Err(why) => return fail(&why),
    };
    // One thread: members are tied to the life of the thread that starts them.
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return fail(&format!("cannot start: {error}")),
    };
    let outcome = runtime.block_on(supervise(options, members));
    forget_dev(kind(options));
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => fail(&why),
    }
}

/// For which clients it leaves a note.
fn kind(options: &args::DevArgs) -> Product {
    if options.zookeeper { Product::Zookeeper } else { Product::Etcd }
}

fn fail(why: &str) -> ExitCode {
    eprintln!("quorate dev: {}", why.replace('\n', " "));
    ExitCode::FAILURE
}

async fn supervise(options: &args::DevArgs, members: Vec<plan::MemberPlan>) -> Result<(), String> {
    let endpoints = members.iter().map(plan::MemberPlan::client).collect();
    let tls = members.first().and_then(|member| member.tls.as_ref()).map(CertificateFolder::files);
    let mut supervisor = Supervisor::start(members, !options.no_restart)?;
    match page::open(supervisor.feed.subscribe(), supervisor.sender.clone()).await {
        Ok(address) => supervisor.page = Some(address),
        Err(why) => eprintln!("quorate dev: {why}"),
    }
    let stop = stop_requested()?;
    tokio::pin!(stop);
    let settled = tokio::select! {
        settled = settle(&mut supervisor) => settled.map(|()| true),
        () = &mut stop => Ok(false),
    };
    match settled {
        Ok(true) => {}
        Ok(false) => {
            supervisor.stop().await;
            return Ok(());
        }
        Err(why) => {
            supervisor.stop().await;
            return Err(why);
        }
    }
    if let Err(error) = remember_dev(kind(options), &DevEndpointsFile { pid: std::process::id(), endpoints, tls }) {
        eprintln!("quorate dev: other commands need --endpoints, because the members' addresses cannot be noted ({error})");
    }
    let shown = if options.json {
        lines::show(&mut supervisor, &mut lines::JsonLines, &mut stop).await
    } else if std::io::stdout().is_terminal() && std::io::stdin().is_terminal() {
        screen::show(&mut supervisor, &mut stop).await
    } else {
        lines::show(&mut supervisor, &mut lines::PlainLines, &mut stop).await
    };
    supervisor.stop().await;
    shown
}

/// Waits until there is a leader and the other members follow it, or until waiting longer is pointless.
async fn settle(supervisor: &mut Supervisor) -> Result<(), String> {
    let started = Instant::now();
    let mut led_since = None;
    while !supervisor.board.is_settled() {
        let limit = match led_since {
            Some(since) => since + OTHERS_WITHIN,
            None => started + LEADER_WITHIN,
        };
        match tokio::time::timeout_at(limit, supervisor.next()).await {
            // Before there was a cluster, an end is a failure to start: the folder is damaged, say.
            Ok(SupervisorEvent::Down(member)) => {
                let name = &supervisor.board.members[member].name;
                return Err(format!("{name} does not start: {}", supervisor.last_words(member)));
            }
            Ok(_) if supervisor.board.leader().is_some() => led_since = led_since.or_else(|| Some(Instant::now())),
            Ok(_) => {}
            Err(_) if led_since.is_some() => return Ok(()),
            Err(_) => {
                let logs = supervisor.planned().iter().map(|member| member.log.display().to_string()).collect::<Vec<_>>();
                return Err(format!("no leader within {} s; see {}", LEADER_WITHIN.as_secs(), logs.join(", ")));
            }
        }
    }
    Ok(())
}

/// Ends when Ctrl-C is pressed or SIGTERM comes.
fn stop_requested() -> Result<impl Future<Output = ()>, String> {
    let listen = |kind| signal(kind).map_err(|error| format!("cannot listen for signals: {error}"));
    let (mut interrupt, mut terminate, mut hangup) =
        (listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?, listen(SignalKind::hangup())?);
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
        }
    })
}

/// This program as one would type it: by name if the shell finds it, else by path.
fn show_program() -> String {
    let program = this_program();
    let on_path = std::env::var_os("PATH").is_some_and(|path| {
        std::env::split_paths(&path).any(|folder| folder.join("quorate").canonicalize().is_ok_and(|found| found == program))
    });
    if on_path {
        return "quorate".to_owned();
    }
    let here = std::env::current_dir().ok();
    let relative = here.and_then(|here| program.strip_prefix(here).ok().map(|path| path.display().to_string()));
    match relative {
        Some(relative) if relative.contains('/') => relative,
        Some(relative) => format!("./{relative}"),
        None => program.display().to_string(),
    }
}

/// A command as lines that can be copied together: one that is long is broken before its flags.
fn lines_of(command: &str) -> Vec<String> {
    const WIDTH: usize = 76;
    if command.len() <= WIDTH {
        return vec![command.to_owned()];
    }
    let parts: Vec<&str> = command.split(" --").collect();
    let last = parts.len() - 1;
    let line = |(number, part): (usize, &&str)| {
        format!("{}{part}{}", if number == 0 { "" } else { "    --" }, if number == last { "" } else { " \\" })
    };
    parts.iter().enumerate().map(line).collect()
}

/// What to try first.
fn suggestions(supervisor: &Supervisor) -> Vec<(String, &'static str)> {
    let program = show_program();
    let leader = supervisor.board.leader().and_then(board::Member::pid);
    let mut suggestions: Vec<(String, &'static str)> = Vec::new();
    suggestions.extend(leader.map(|pid| (format!("kill -9 {pid}"), "the leader's process, and watch what happens")));
    let [write, read] = supervisor.board.flavor.examples();
    suggestions.push((format!("{program} {write}"), "still works"));
    suggestions.push((format!("{program} {read}"), "and so does this"));
    let first = supervisor.planned().first();
    if let Some((member, tls)) = first.and_then(|member| Some((member, member.tls.as_ref()?))) {
        // A variable would add other members to it.
        let etcdctl = format!("env -u ETCDCTL_ENDPOINTS etcdctl --endpoints {} {} {read}", member.client(), tls.flags());
        suggestions.push((etcdctl, "the same with etcd's own client"));
    }
    suggestions
}
