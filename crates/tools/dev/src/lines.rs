//! Line-oriented output of the cluster's state, as plain text or JSON.

use super::board::{ClusterView, MemberEventToShow, ProcessState, TimestampedEventText, wall_ms};
use super::supervisor::{Supervisor, SupervisorEvent};
use super::{lines_of, suggestions};
use crate::certificates::CertificateFolder;
use cli::dev_endpoints::DevTlsFiles;
use serde::Serialize;
use std::pin::Pin;
use std::time::{Duration, Instant};

/// Time to buffer events before sorting and printing them. Members are polled independently, so events arrive out of order.
const PATIENCE: Duration = Duration::from_millis(300);

/// A format for line-by-line output.
pub(super) trait LineFormat {
    /// Formats the initial output, printed once the cluster has a leader.
    fn ready(&mut self, supervisor: &Supervisor) -> Vec<String>;
    /// Formats an event as zero or more lines.
    fn tell(&mut self, supervisor: &Supervisor, told: &SupervisorEvent) -> Vec<TimestampedEventText>;
    /// Time to buffer lines for sorting by timestamp.
    fn patience(&self) -> Duration;
}

/// Prints events until `stop` completes.
pub(super) async fn show(
    supervisor: &mut Supervisor,
    voice: &mut impl LineFormat,
    stop: &mut Pin<&mut impl Future<Output = ()>>,
) -> Result<(), String> {
    if !print(voice.ready(supervisor)) {
        return Ok(());
    }
    let mut waiting: Vec<TimestampedEventText> = Vec::new();
    let mut since = Instant::now();
    loop {
        let wait = if waiting.is_empty() { Duration::from_secs(3600) } else { voice.patience().saturating_sub(since.elapsed()) };
        tokio::select! {
            biased;
            () = stop.as_mut() => return Ok(()),
            () = tokio::time::sleep(wait) => {
                waiting.sort_by_key(|sentence| sentence.wall_ms);
                if !print(waiting.drain(..).map(|sentence| sentence.text).collect()) {
                    return Ok(());
                }
            }
            told = supervisor.next() => {
                if waiting.is_empty() {
                    since = Instant::now();
                }
                waiting.extend(voice.tell(supervisor, &told));
            }
        }
    }
}

/// Returns `false` if stdout is closed.
fn print(lines: Vec<String>) -> bool {
    lines.iter().try_for_each(|line| cli::text::write_stdout(format!("{line}\n").as_bytes())).is_ok()
}

/// Human-readable output.
pub(super) struct PlainLines;

impl LineFormat for PlainLines {
    fn ready(&mut self, supervisor: &Supervisor) -> Vec<String> {
        let board = &supervisor.board;
        let leader = board.leader();
        let mut lines = vec![format!(
            "cluster of {} is ready; {} is leader in {} {}",
            board.members.len(),
            leader.map_or("no member", |leader| &leader.name),
            board.flavor.era(),
            leader.and_then(|leader| leader.report.as_ref()).map_or(0, |report| report.term)
        )];
        for (member, planned) in board.members.iter().zip(supervisor.planned()) {
            let pid = member.pid().map_or_else(|| "-".to_owned(), |pid| pid.to_string());
            lines.push(format!(
                "  {}  pid {pid}  {:9}  {}  data in {}",
                member.name,
                member.role(),
                member.client,
                planned.data.display()
            ));
        }
        lines.push("try:".to_owned());
        for (command, why) in suggestions(supervisor) {
            match &lines_of(&command)[..] {
                [command] => lines.push(format!("  {command:40} {why}")),
                parts => lines.extend([format!("  # {why}:")].into_iter().chain(parts.iter().map(|part| format!("  {part}")))),
            }
        }
        lines.extend(supervisor.page.as_ref().map(|page| format!("web UI: {page}")));
        lines
    }

    fn tell(&mut self, supervisor: &Supervisor, told: &SupervisorEvent) -> Vec<TimestampedEventText> {
        let board = &supervisor.board;
        match told {
            SupervisorEvent::News(news) => news.iter().filter_map(|news| sentence(board, news)).collect(),
            SupervisorEvent::Down(member) => vec![now(down(supervisor, *member))],
            SupervisorEvent::Restarted(member) => {
                let member = &board.members[*member];
                vec![now(format!("{} restarted (pid {})", member.name, member.pid().unwrap_or(0)))]
            }
        }
    }

    fn patience(&self) -> Duration {
        PATIENCE
    }
}

fn now(text: String) -> TimestampedEventText {
    TimestampedEventText { wall_ms: wall_ms(), text, origin: None }
}

fn sentence(board: &ClusterView, news: &MemberEventToShow) -> Option<TimestampedEventText> {
    match news {
        MemberEventToShow::Decided(sentence) => Some(sentence.clone()),
        MemberEventToShow::Silent { member } => {
            Some(now(format!("{} is running but not responding", board.members[*member].name)))
        }
        MemberEventToShow::Role { member } => {
            let member = &board.members[*member];
            let report = member.report.as_ref()?;
            match report.role.as_str() {
                "leader" => {
                    let (era, pid) = (board.flavor.era(), member.pid().unwrap_or(0));
                    Some(now(format!("{} is leader in {era} {} (pid {pid})", member.name, report.term)))
                }
                // Followers are implied by the leader. A campaign is reported as a decision, with its reason.
                _ => None,
            }
        }
    }
}

fn down(supervisor: &Supervisor, index: usize) -> String {
    let member = &supervisor.board.members[index];
    match &member.state {
        ProcessState::Down { .. } if member.removed => format!("{} was removed and has stopped", member.name),
        ProcessState::Down { why, restart: Some(_) } => format!("{} is down ({why}); restarting in 5 s", member.name),
        ProcessState::Down { why, restart: None } => {
            format!("{} is down ({why}); restart it with: {}", member.name, supervisor.by_hand(index))
        }
        ProcessState::Running { .. } => format!("{} was down", member.name),
    }
}

/// Machine-readable output: one JSON object per line.
pub(super) struct JsonLines;

/// The first JSON line.
#[derive(Serialize)]
struct ClusterReadyJson<'a> {
    ready: bool,
    leader: Option<&'a str>,
    members: Vec<MemberJson<'a>>,
    /// URL of the web UI.
    #[serde(skip_serializing_if = "Option::is_none")]
    page: Option<&'a str>,
    /// Client TLS files, if TLS is enabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    tls: Option<DevTlsFiles>,
}

#[derive(Serialize)]
struct MemberJson<'a> {
    name: &'a str,
    pid: Option<u32>,
    client: &'a str,
    peer: &'a str,
    dir: String,
}

/// Each later JSON line: a member's role, term or leader has changed.
#[derive(Serialize)]
struct RoleChangeJson<'a> {
    member: &'a str,
    role: &'a str,
    term: Option<u64>,
    pid: Option<u32>,
}

impl LineFormat for JsonLines {
    fn ready(&mut self, supervisor: &Supervisor) -> Vec<String> {
        let members = supervisor.board.members.iter().zip(supervisor.planned()).map(|(member, planned)| MemberJson {
            name: &member.name,
            pid: member.pid(),
            client: &member.client,
            peer: &member.peer,
            dir: planned.data.display().to_string(),
        });
        let leader = supervisor.board.leader().map(|leader| leader.name.as_str());
        let tls = supervisor.planned().first().and_then(|member| member.tls.as_ref()).map(CertificateFolder::files);
        vec![line(&ClusterReadyJson { ready: true, leader, members: members.collect(), page: supervisor.page.as_deref(), tls })]
    }

    fn tell(&mut self, supervisor: &Supervisor, told: &SupervisorEvent) -> Vec<TimestampedEventText> {
        let changed = |index: usize| {
            let member = &supervisor.board.members[index];
            let term = member.report.as_ref().map(|report| report.term);
            now(line(&RoleChangeJson { member: &member.name, role: member.role(), term, pid: member.pid() }))
        };
        match told {
            SupervisorEvent::News(news) => news
                .iter()
                .filter_map(|news| match news {
                    MemberEventToShow::Role { member } | MemberEventToShow::Silent { member } => Some(changed(*member)),
                    MemberEventToShow::Decided(_) => None,
                })
                .collect(),
            SupervisorEvent::Down(member) | SupervisorEvent::Restarted(member) => vec![changed(*member)],
        }
    }

    fn patience(&self) -> Duration {
        Duration::ZERO
    }
}

fn line(object: &impl Serialize) -> String {
    serde_json::to_string(object).expect("serialize to JSON")
}
