//! Spawns and monitors the member processes, and restarts those that exit.

use super::board::{ClusterView, MemberEventToShow, ProcessState};
use super::commands::PageCommand;
use super::flavor::ClusterKind;
use super::links::LinkCutCommander;
use super::members::MemberChangeResult;
use super::page::ClusterViewPublisher;
use super::plan::MemberPlan;
use super::writer::{BackgroundWriterHandle, FinishedWrite};
use crate::certificates::CertificateFolder;
use cli::processes::{leashed, send, this_program};
use etcd_server::FatalError;
use runtime::cuts::CUT;
use runtime::status_client::{MemberReport, StatusClient};
use rustix::process::Signal;
use std::fs::{self, File};
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};
use tokio::process::Command;
use tokio::sync::mpsc;

/// Interval between status polls.
const ASK_EVERY: Duration = Duration::from_millis(50);
/// Timeout for a status poll, after which the member is considered unresponsive.
const PATIENCE: Duration = Duration::from_millis(700);
/// Delay before an exited member is restarted.
const RESTART_AFTER: Duration = Duration::from_secs(5);
/// Timeout for members to exit after a signal.
const STOP_WITHIN: Duration = Duration::from_millis(1500);

/// An event that the supervisor handles.
pub(super) enum SupervisorInput {
    /// A status poll completed.
    Asked(usize, Option<MemberReport>),
    /// A member's process exited.
    Ended(usize, ExitStatus),
    /// A membership change request completed.
    Changed(MemberChangeResult),
    /// The user sent a command.
    Ordered(PageCommand),
    /// A write started at this Unix time, in milliseconds.
    Writes(u64),
    /// A write finished. If the flag is set, it is added to the event log.
    Wrote(FinishedWrite, bool),
}

/// An update that the supervisor passes to the display.
#[derive(Debug)]
pub(super) enum SupervisorEvent {
    /// Changes found in the members' reports.
    News(Vec<MemberEventToShow>),
    /// A member's process exited.
    Down(usize),
    /// A member's process was restarted.
    Restarted(usize),
}

/// Owns the member processes and monitors them.
pub(super) struct Supervisor {
    pub(super) planned: Vec<MemberPlan>,
    pub(super) board: ClusterView,
    restart: bool,
    happened: mpsc::UnboundedReceiver<SupervisorInput>,
    pub(super) sender: mpsc::UnboundedSender<SupervisorInput>,
    asker: StatusClient,
    stopping: bool,
    /// A membership change request is in flight.
    pub(super) changing: bool,
    pub(super) links: LinkCutCommander,
    pub(super) feed: ClusterViewPublisher,
    /// URL of the web UI.
    pub(super) page: Option<String>,
    /// Set while continuous writes are enabled.
    pub(super) steady: Option<BackgroundWriterHandle>,
}

impl Supervisor {
    /// Starts every member.
    pub(super) fn start(planned: Vec<MemberPlan>, restart: bool) -> Result<Supervisor, String> {
        let (sender, happened) = mpsc::unbounded_channel();
        let flavor = planned.first().map_or(ClusterKind::Etcd, |member| member.flavor);
        let board = ClusterView::new(flavor, planned.iter().map(|member| (member.name.clone(), member.client(), member.peer())));
        let asker = StatusClient::new(CertificateFolder::connector(planned.first().and_then(|member| member.tls.as_ref()))?);
        let mut supervisor = Supervisor {
            planned,
            board,
            restart,
            happened,
            sender,
            asker,
            stopping: false,
            changing: false,
            links: LinkCutCommander::default(),
            feed: ClusterViewPublisher::new(),
            page: None,
            steady: None,
        };
        for member in 0..supervisor.planned.len() {
            supervisor.begin(member)?;
        }
        Ok(supervisor)
    }

    /// Starts an added member, which must already be in the cluster view.
    pub(super) fn take_in(&mut self, new: MemberPlan) -> Result<(), String> {
        self.planned.push(new);
        self.begin(self.planned.len() - 1)
    }

    /// Spawns a member and starts polling its status.
    fn begin(&mut self, member: usize) -> Result<(), String> {
        self.spawn(member)?;
        tokio::spawn(watch(self.asker.clone(), member, self.planned[member].status(), self.sender.clone()));
        Ok(())
    }

    /// Spawns a member's process, which is killed when the supervisor exits.
    pub(super) fn spawn(&mut self, member: usize) -> Result<(), String> {
        let planned = &self.planned[member];
        let log = File::options().create(true).append(true).open(&planned.log);
        let log = log.map_err(|error| format!("cannot write {}: {error}", planned.log.display()))?;
        let mut command = leashed(&this_program(), planned.flavor.arguments(planned));
        // Dev members must not inherit `ETCD_*` variables intended for a real deployment.
        let variables = std::env::vars_os().map(|(name, _)| name).filter(|name| name.to_string_lossy().starts_with("ETCD_"));
        for variable in variables.collect::<Vec<_>>() {
            command.env_remove(variable);
        }
        command.env(CUT, self.links.cut_for(member, &self.planned));
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log);
        let mut child = Command::from(command)
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| format!("cannot start {}: {error}", planned.name))?;
        let pid = child.id().ok_or_else(|| format!("{} exited immediately", planned.name))?;
        self.board.started(member, pid);
        if let Some(input) = child.stdin.take() {
            self.links.started(member, input);
        }
        let sender = self.sender.clone();
        tokio::spawn(async move {
            if let Ok(status) = child.wait().await {
                let _ = sender.send(SupervisorInput::Ended(member, status));
            }
        });
        Ok(())
    }

    /// Waits for the next event to display.
    pub(super) async fn next(&mut self) -> SupervisorEvent {
        loop {
            let told = self.step().await;
            self.feed.update(&self.board, &self.links);
            if let Some(told) = told {
                return told;
            }
        }
    }

    /// Handles one input or scheduled restart. Returns `None` if there is nothing to display.
    async fn step(&mut self) -> Option<SupervisorEvent> {
        let due = self.due();
        let wait = due.map_or(Duration::from_secs(3600), |(_, at)| at.saturating_duration_since(Instant::now()));
        let happened = tokio::time::timeout(wait, self.happened.recv()).await;
        match (happened, due) {
            (Ok(Some(SupervisorInput::Asked(member, report))), _) => {
                let news = self.board.heard(member, report);
                return (!news.is_empty()).then_some(SupervisorEvent::News(news));
            }
            (Ok(Some(SupervisorInput::Ended(member, status))), _) => {
                // The member may exit before the removal request returns, or another client may have removed it.
                let is_removed = status.success() && self.last_words(member).contains(&FatalError::Removed.to_string());
                if is_removed
                    && !self.board.members[member].removed
                    && let Err(why) = self.let_go(member)
                {
                    self.board.say(why);
                }
                let stays = self.restart && !self.stopping && !self.board.members[member].removed;
                let restart = stays.then(|| Instant::now() + RESTART_AFTER);
                self.board.ended(member, how_it_ended(status), restart);
                return Some(SupervisorEvent::Down(member));
            }
            (Ok(Some(SupervisorInput::Changed(change))), _) => {
                self.changed(change);
                return Some(SupervisorEvent::News(Vec::new()));
            }
            (Ok(Some(SupervisorInput::Ordered(order))), _) => {
                self.obey(order);
                return Some(SupervisorEvent::News(Vec::new()));
            }
            (Ok(Some(SupervisorInput::Writes(at))), _) => self.feed.writes(at),
            (Ok(Some(SupervisorInput::Wrote(wrote, is_told))), _) => {
                if is_told {
                    self.board.say(wrote.sentence());
                }
                self.feed.wrote(wrote);
            }
            (Err(_), Some((member, _))) => {
                if self.spawn(member).is_ok() {
                    return Some(SupervisorEvent::Restarted(member));
                }
                self.board.ended(member, "failed to start".to_owned(), Some(Instant::now() + RESTART_AFTER));
            }
            (Err(_) | Ok(None), _) => {}
        }
        None
    }

    /// Returns the member and time of the earliest scheduled restart.
    fn due(&self) -> Option<(usize, Instant)> {
        let restarts = self.board.members.iter().enumerate().filter_map(|(index, member)| match member.state {
            ProcessState::Down { restart: Some(at), .. } => Some((index, at)),
            _ => None,
        });
        restarts.min_by_key(|(_, at)| *at)
    }

    /// Returns the last message in a member's log, which explains why it exited.
    pub(super) fn last_words(&self, member: usize) -> String {
        let log = fs::read_to_string(&self.planned[member].log).unwrap_or_default();
        let words = log.lines().rev().find(|line| !line.trim().is_empty()).map(words);
        words.unwrap_or_else(|| format!("see {}", self.planned[member].log.display()))
    }

    pub(super) fn by_hand(&self, member: usize) -> String {
        let planned = &self.planned[member];
        let words = planned.flavor.arguments(planned);
        words.iter().fold(super::show_program(), |command, word| format!("{command} {}", word.to_string_lossy()))
    }

    pub(super) fn planned(&self) -> &[MemberPlan] {
        &self.planned
    }

    /// Stops all members with SIGTERM, then SIGKILL. Acknowledged writes are durable either way.
    pub(super) async fn stop(mut self) {
        self.stopping = true;
        self.steady = None;
        let signal = |board: &ClusterView, signal| {
            for pid in board.members.iter().filter_map(super::board::Member::own_pid) {
                send(pid, signal);
            }
        };
        // A paused member must be resumed to handle SIGTERM.
        signal(&self.board, Signal::CONT);
        signal(&self.board, Signal::TERM);
        // Do not wait for the last member: it would try to transfer leadership with no peer left.
        self.until_only(1).await;
        signal(&self.board, Signal::KILL);
        self.until_only(0).await;
    }

    /// Waits up to `STOP_TIMEOUT` until at most `count` members are running.
    async fn until_only(&mut self, count: usize) {
        let deadline = Instant::now() + STOP_WITHIN;
        while self.board.members.iter().filter(|member| member.own_pid().is_some()).count() > count {
            let left = deadline.saturating_duration_since(Instant::now());
            match tokio::time::timeout(left, self.happened.recv()).await {
                Ok(Some(SupervisorInput::Ended(member, status))) => self.board.ended(member, how_it_ended(status), None),
                Ok(Some(
                    SupervisorInput::Asked(..)
                    | SupervisorInput::Changed(_)
                    | SupervisorInput::Ordered(_)
                    | SupervisorInput::Writes(_)
                    | SupervisorInput::Wrote(..),
                )) => {}
                Ok(None) | Err(_) => return,
            }
        }
    }
}

async fn watch(asker: StatusClient, member: usize, url: String, sender: mpsc::UnboundedSender<SupervisorInput>) {
    loop {
        let report = asker.ask(&url, PATIENCE).await;
        if sender.send(SupervisorInput::Asked(member, report)).is_err() {
            return;
        }
        tokio::time::sleep(ASK_EVERY).await;
    }
}

fn how_it_ended(status: ExitStatus) -> String {
    match (status.signal(), status.code()) {
        (Some(signal), _) => format!("killed by signal {signal}"),
        (None, Some(code)) => format!("exited with code {code}"),
        (None, None) => "ended".to_owned(),
    }
}

/// Extracts the message from a JSON or plain-text log line.
fn words(line: &str) -> String {
    match serde_json::from_str::<serde_json::Value>(line) {
        Ok(line) if line["msg"].is_string() => {
            let error = line["error"].as_str().map_or_else(String::new, |error| format!(": {error}"));
            format!("{}{error}", line["msg"].as_str().unwrap_or_default())
        }
        _ => line.trim_start_matches("quorate: ").to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_members_last_words_are_its_sentence_alone() {
        assert_eq!(words(r#"{"level":"error","msg":"stopped","error":"the disk is full"}"#), "stopped: the disk is full");
        assert_eq!(words("quorate: unknown key"), "unknown key");
    }

    #[test]
    fn an_end_is_told_in_words() {
        assert_eq!(how_it_ended(ExitStatus::from_raw(9)), "killed by signal 9");
        assert_eq!(how_it_ended(ExitStatus::from_raw(256)), "exited with code 1");
    }
}
