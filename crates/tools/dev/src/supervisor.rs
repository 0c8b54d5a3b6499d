//! Spawns and monitors the member processes, and restarts those that exit.

use super::cluster_view::{ClusterView, MemberEvent, ProcessState};
use super::commands::PageCommand;
use super::flavor::ClusterKind;
use super::links::LinkController;
use super::members::MemberChangeResult;
use super::page::ClusterViewPublisher;
use super::plan::MemberPlan;
use super::writer::{BackgroundWriterHandle, FinishedWrite};
use crate::certificates::CertificateDir;
use anyhow::{Context, Result};
use cli::processes::{current_executable, member_command, send};
use etcd_server::FatalError;
use runtime::cuts::CUT_ENV_VAR;
use runtime::status_client::{MemberReport, StatusClient};
use rustix::process::Signal;
use std::fs::{self, File};
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};
use tokio::process::Command;
use tokio::sync::mpsc;

/// Interval between status polls.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Timeout for a status poll, after which the member is considered unresponsive.
const POLL_TIMEOUT: Duration = Duration::from_millis(700);
/// Delay before an exited member is restarted.
const RESTART_DELAY: Duration = Duration::from_secs(5);
/// Timeout for members to exit after a signal.
const STOP_TIMEOUT: Duration = Duration::from_millis(1500);

/// An event that the supervisor handles.
pub(super) enum SupervisorInput {
    /// A status poll completed.
    Polled(usize, Option<MemberReport>),
    /// A member's process exited.
    Exited(usize, ExitStatus),
    /// A membership change request completed.
    MembershipResult(MemberChangeResult),
    /// The user sent a command.
    UserCommand(PageCommand),
    /// A write started at this Unix time, in milliseconds.
    WriteStarted(u64),
    /// A write finished. If the flag is set, it is added to the event log.
    WriteFinished(FinishedWrite, bool),
}

/// An update that the supervisor passes to the display.
#[derive(Debug)]
pub(super) enum SupervisorEvent {
    /// Changes found in the members' reports.
    Updates(Vec<MemberEvent>),
    /// A member's process exited.
    Down(usize),
    /// A member's process was restarted.
    Restarted(usize),
}

/// Owns the member processes and monitors them.
pub(super) struct Supervisor {
    pub(super) plans: Vec<MemberPlan>,
    pub(super) cluster: ClusterView,
    restart: bool,
    receiver: mpsc::UnboundedReceiver<SupervisorInput>,
    pub(super) sender: mpsc::UnboundedSender<SupervisorInput>,
    status_client: StatusClient,
    stopping: bool,
    /// A membership change request is in flight.
    pub(super) change_in_flight: bool,
    pub(super) links: LinkController,
    pub(super) feed: ClusterViewPublisher,
    /// URL of the web UI.
    pub(super) page_url: Option<String>,
    /// Set while continuous writes are enabled.
    pub(super) background_writer: Option<BackgroundWriterHandle>,
}

impl Supervisor {
    /// Starts every member.
    pub(super) fn start(plans: Vec<MemberPlan>, restart: bool) -> Result<Supervisor> {
        let (sender, receiver) = mpsc::unbounded_channel();
        let flavor = plans.first().map_or(ClusterKind::Etcd, |member| member.flavor);
        let cluster = ClusterView::new(
            flavor,
            plans.iter().map(|member| (member.name.clone(), member.client(), member.peer())),
        );
        let status_client = StatusClient::new(CertificateDir::connector(
            plans.first().and_then(|member| member.tls.as_ref()),
        )?);
        let mut supervisor = Supervisor {
            plans,
            cluster,
            restart,
            receiver,
            sender,
            status_client,
            stopping: false,
            change_in_flight: false,
            links: LinkController::default(),
            feed: ClusterViewPublisher::new(),
            page_url: None,
            background_writer: None,
        };
        for member in 0..supervisor.plans.len() {
            supervisor.spawn_and_poll(member)?;
        }
        Ok(supervisor)
    }

    /// Starts an added member, which must already be in the cluster view.
    pub(super) fn supervise_added(&mut self, new: MemberPlan) -> Result<()> {
        self.plans.push(new);
        self.spawn_and_poll(self.plans.len() - 1)
    }

    /// Spawns a member and starts polling its status.
    fn spawn_and_poll(&mut self, member: usize) -> Result<()> {
        self.feed.add_member(self.status_client.clone(), self.plans[member].status_url());
        self.spawn(member)?;
        tokio::spawn(poll_status(
            self.status_client.clone(),
            member,
            self.plans[member].status_url(),
            self.sender.clone(),
        ));
        Ok(())
    }

    /// Spawns a member's process, which is killed when the supervisor exits.
    pub(super) fn spawn(&mut self, member: usize) -> Result<()> {
        let plan = &self.plans[member];
        let mut command = member_command(&current_executable(), plan.flavor.arguments(plan));
        command.env(CUT_ENV_VAR, self.links.blocked_addresses(member, &self.plans));
        let log = storage::permissions::open(File::options().create(true).append(true), &plan.log)
            .with_context(|| format!("cannot write {}", plan.log.display()))?;
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log);
        let mut child = Command::from(command)
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("cannot start {}", plan.name))?;
        let pid = child.id().with_context(|| format!("{} exited immediately", plan.name))?;
        self.cluster.on_start(member, pid);
        if let Some(input) = child.stdin.take() {
            self.links.register(member, input);
        }
        let sender = self.sender.clone();
        tokio::spawn(async move {
            if let Ok(status) = child.wait().await {
                let _ = sender.send(SupervisorInput::Exited(member, status));
            }
        });
        Ok(())
    }

    /// Waits for the next event to display.
    pub(super) async fn next(&mut self) -> SupervisorEvent {
        loop {
            let event = self.step().await;
            self.feed.update(&self.cluster, &self.links);
            if let Some(event) = event {
                return event;
            }
        }
    }

    /// Handles one input or scheduled restart. Returns `None` if there is nothing to display.
    async fn step(&mut self) -> Option<SupervisorEvent> {
        let next_restart = self.next_restart();
        let wait = next_restart.map_or(Duration::from_secs(3600), |(_, at)| {
            at.saturating_duration_since(Instant::now())
        });
        let input = tokio::time::timeout(wait, self.receiver.recv()).await;
        match (input, next_restart) {
            (Ok(Some(SupervisorInput::Polled(member, report))), _) => {
                let updates = self.cluster.on_report(member, report);
                return (!updates.is_empty()).then_some(SupervisorEvent::Updates(updates));
            }
            (Ok(Some(SupervisorInput::Exited(member, status))), _) => {
                // The member may exit before the removal request returns, or another client may
                // have removed it.
                let is_removed = status.success()
                    && self.last_log_message(member).contains(&FatalError::Removed.to_string());
                if is_removed
                    && !self.cluster.members[member].removed
                    && let Err(error) = self.mark_removed(member)
                {
                    self.cluster.log(format!("{error:#}"));
                }
                let should_restart =
                    self.restart && !self.stopping && !self.cluster.members[member].removed;
                let restart = should_restart.then(|| Instant::now() + RESTART_DELAY);
                self.cluster.on_exit(member, describe_exit(status), restart);
                return Some(SupervisorEvent::Down(member));
            }
            (Ok(Some(SupervisorInput::MembershipResult(change))), _) => {
                self.on_membership_result(change);
                return Some(SupervisorEvent::Updates(Vec::new()));
            }
            (Ok(Some(SupervisorInput::UserCommand(command))), _) => {
                self.execute(command);
                return Some(SupervisorEvent::Updates(Vec::new()));
            }
            (Ok(Some(SupervisorInput::WriteStarted(at))), _) => self.feed.start_write(at),
            (Ok(Some(SupervisorInput::WriteFinished(write, should_log))), _) => {
                if should_log {
                    self.cluster.log(write.describe());
                }
                self.feed.completed_write(write);
            }
            (Err(_), Some((member, _))) => {
                if self.spawn(member).is_ok() {
                    return Some(SupervisorEvent::Restarted(member));
                }
                self.cluster.on_exit(
                    member,
                    "failed to start".to_owned(),
                    Some(Instant::now() + RESTART_DELAY),
                );
            }
            (Err(_) | Ok(None), _) => {}
        }
        None
    }

    /// Returns the member and time of the earliest scheduled restart.
    fn next_restart(&self) -> Option<(usize, Instant)> {
        let restarts = self.cluster.members.iter().enumerate().filter_map(|(index, member)| {
            match member.state {
                ProcessState::Down { restart: Some(at), .. } => Some((index, at)),
                _ => None,
            }
        });
        restarts.min_by_key(|(_, at)| *at)
    }

    /// Returns the last message in a member's log, which explains why it exited.
    pub(super) fn last_log_message(&self, member: usize) -> String {
        let log = fs::read_to_string(&self.plans[member].log).unwrap_or_default();
        let message = log.lines().rev().find(|line| !line.trim().is_empty()).map(parse_log_message);
        message.unwrap_or_else(|| format!("see {}", self.plans[member].log.display()))
    }

    pub(super) fn manual_start_command(&self, member: usize) -> String {
        let plan = &self.plans[member];
        let args = plan.flavor.arguments(plan);
        args.iter().fold(super::program_invocation(), |command, arg| {
            format!("{command} {}", arg.to_string_lossy())
        })
    }

    pub(super) fn plans(&self) -> &[MemberPlan] {
        &self.plans
    }

    /// Stops all members with SIGTERM, then SIGKILL. Acknowledged writes are durable either way.
    pub(super) async fn stop(mut self) {
        self.stopping = true;
        self.background_writer = None;
        let signal = |cluster: &ClusterView, signal| {
            for pid in cluster.members.iter().filter_map(super::cluster_view::Member::managed_pid) {
                send(pid, signal);
            }
        };
        // A paused member must be resumed to handle SIGTERM.
        signal(&self.cluster, Signal::CONT);
        signal(&self.cluster, Signal::TERM);
        // Do not wait for the last member: it would try to transfer leadership with no peer left.
        self.wait_for_exits(1).await;
        signal(&self.cluster, Signal::KILL);
        self.wait_for_exits(0).await;
    }

    /// Waits up to `STOP_TIMEOUT` until at most `count` members are running.
    async fn wait_for_exits(&mut self, count: usize) {
        let deadline = Instant::now() + STOP_TIMEOUT;
        while self.cluster.members.iter().filter(|member| member.managed_pid().is_some()).count()
            > count
        {
            let remaining = deadline.saturating_duration_since(Instant::now());
            match tokio::time::timeout(remaining, self.receiver.recv()).await {
                Ok(Some(SupervisorInput::Exited(member, status))) => {
                    self.cluster.on_exit(member, describe_exit(status), None)
                }
                Ok(Some(
                    SupervisorInput::Polled(..)
                    | SupervisorInput::MembershipResult(_)
                    | SupervisorInput::UserCommand(_)
                    | SupervisorInput::WriteStarted(_)
                    | SupervisorInput::WriteFinished(..),
                )) => {}
                Ok(None) | Err(_) => return,
            }
        }
    }
}

async fn poll_status(
    status_client: StatusClient,
    member: usize,
    url: String,
    sender: mpsc::UnboundedSender<SupervisorInput>,
) {
    loop {
        let report = status_client.status(&url, POLL_TIMEOUT).await;
        if sender.send(SupervisorInput::Polled(member, report)).is_err() {
            return;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn describe_exit(status: ExitStatus) -> String {
    match (status.signal(), status.code()) {
        (Some(signal), _) => format!("killed by signal {signal}"),
        (None, Some(code)) => format!("exited with code {code}"),
        (None, None) => "exited".to_owned(),
    }
}

/// Extracts the message from a JSON or plain-text log line.
fn parse_log_message(line: &str) -> String {
    match serde_json::from_str::<serde_json::Value>(line) {
        Ok(line) if line["msg"].is_string() => {
            let error =
                line["error"].as_str().map_or_else(String::new, |error| format!(": {error}"));
            format!("{}{error}", line["msg"].as_str().unwrap_or_default())
        }
        _ => line.trim_start_matches("quorate: ").to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_is_extracted_from_log_line() {
        assert_eq!(
            parse_log_message(r#"{"level":"error","msg":"stopped","error":"the disk is full"}"#),
            "stopped: the disk is full"
        );
        assert_eq!(parse_log_message("quorate: unknown key"), "unknown key");
    }

    #[test]
    fn exit_description_has_signal_or_code() {
        assert_eq!(describe_exit(ExitStatus::from_raw(9)), "killed by signal 9");
        assert_eq!(describe_exit(ExitStatus::from_raw(256)), "exited with code 1");
    }
}
