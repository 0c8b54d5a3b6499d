//! Line-oriented output of the cluster's state, as plain text or JSON.

use super::cluster_view::{ClusterView, LogEntry, MemberEvent, ProcessState, wall_ms};
use super::supervisor::{Supervisor, SupervisorEvent};
use super::{suggestions, wrap_command};
use crate::certificates::CertificateDir;
use anyhow::Result;
use cli::dev_endpoints::DevTlsFiles;
use serde::Serialize;
use std::pin::Pin;
use std::time::{Duration, Instant};

/// Time to buffer events before sorting and printing them. Members are polled independently, so
/// events arrive out of order.
const REORDER_DELAY: Duration = Duration::from_millis(300);

/// A format for line-by-line output.
pub(super) trait LineFormat {
    /// Formats the initial output, printed once the cluster has a leader.
    fn ready(&mut self, supervisor: &Supervisor) -> Vec<String>;
    /// Formats an event as zero or more lines.
    fn format_event(&mut self, supervisor: &Supervisor, event: &SupervisorEvent) -> Vec<LogEntry>;
    /// Time to buffer lines for sorting by timestamp.
    fn reorder_delay(&self) -> Duration;
}

/// Prints events until `stop` completes.
pub(super) async fn show(
    supervisor: &mut Supervisor,
    formatter: &mut impl LineFormat,
    stop: &mut Pin<&mut impl Future<Output = ()>>,
) -> Result<()> {
    if !print(formatter.ready(supervisor)) {
        return Ok(());
    }
    let mut buffered: Vec<LogEntry> = Vec::new();
    let mut since = Instant::now();
    loop {
        let wait = if buffered.is_empty() {
            Duration::from_secs(3600)
        } else {
            formatter.reorder_delay().saturating_sub(since.elapsed())
        };
        tokio::select! {
            biased;
            () = stop.as_mut() => return Ok(()),
            () = tokio::time::sleep(wait) => {
                buffered.sort_by_key(|entry| entry.wall_ms);
                if !print(buffered.drain(..).map(|entry| entry.text).collect()) {
                    return Ok(());
                }
            }
            event = supervisor.next() => {
                if buffered.is_empty() {
                    since = Instant::now();
                }
                buffered.extend(formatter.format_event(supervisor, &event));
            }
        }
    }
}

/// Returns `false` if stdout is closed.
fn print(lines: Vec<String>) -> bool {
    lines
        .iter()
        .try_for_each(|line| cli::text::write_stdout(format!("{line}\n").as_bytes()))
        .is_ok()
}

/// Human-readable output.
pub(super) struct PlainLines;

impl LineFormat for PlainLines {
    fn ready(&mut self, supervisor: &Supervisor) -> Vec<String> {
        let cluster = &supervisor.cluster;
        let leader = cluster.leader();
        let mut lines = vec![format!(
            "cluster of {} is ready; {} is leader in {} {}",
            cluster.members.len(),
            leader.map_or("no member", |leader| &leader.name),
            cluster.flavor.term_label(),
            leader.and_then(|leader| leader.report.as_ref()).map_or(0, |report| report.term)
        )];
        for (member, plan) in cluster.members.iter().zip(supervisor.plans()) {
            let pid = member.pid().map_or_else(|| "-".to_owned(), |pid| pid.to_string());
            lines.push(format!(
                "  {}  pid {pid}  {:9}  {}  data in {}",
                member.name,
                member.role(),
                member.client,
                plan.data_dir.display()
            ));
        }
        lines.push("try:".to_owned());
        for (command, description) in suggestions(supervisor) {
            match &wrap_command(&command)[..] {
                [command] => lines.push(format!("  {command:40} {description}")),
                parts => lines.extend(
                    [format!("  # {description}:")]
                        .into_iter()
                        .chain(parts.iter().map(|part| format!("  {part}"))),
                ),
            }
        }
        lines.extend(supervisor.page_url.as_ref().map(|page| format!("web UI: {page}")));
        lines
    }

    fn format_event(&mut self, supervisor: &Supervisor, event: &SupervisorEvent) -> Vec<LogEntry> {
        let cluster = &supervisor.cluster;
        match event {
            SupervisorEvent::Updates(update) => {
                update.iter().filter_map(|update| log_entry(cluster, update)).collect()
            }
            SupervisorEvent::Down(member) => vec![timestamped(down_message(supervisor, *member))],
            SupervisorEvent::Restarted(member) => {
                let member = &cluster.members[*member];
                vec![timestamped(format!(
                    "{} restarted (pid {})",
                    member.name,
                    member.pid().unwrap_or(0)
                ))]
            }
        }
    }

    fn reorder_delay(&self) -> Duration {
        REORDER_DELAY
    }
}

fn timestamped(text: String) -> LogEntry {
    LogEntry { wall_ms: wall_ms(), text, origin: None }
}

fn log_entry(cluster: &ClusterView, update: &MemberEvent) -> Option<LogEntry> {
    match update {
        MemberEvent::Decided(log_entry) => Some(log_entry.clone()),
        MemberEvent::Unresponsive { member } => Some(timestamped(format!(
            "{} is running but not responding",
            cluster.members[*member].name
        ))),
        MemberEvent::Role { member } => {
            let member = &cluster.members[*member];
            let report = member.report.as_ref()?;
            match report.role.as_str() {
                "leader" => {
                    let term_label = cluster.flavor.term_label();
                    let pid = member.pid().unwrap_or(0);
                    Some(timestamped(format!(
                        "{} is leader in {term_label} {} (pid {pid})",
                        member.name, report.term
                    )))
                }
                // Followers are implied by the leader. A campaign is reported as a decision, with
                // its reason.
                _ => None,
            }
        }
    }
}

fn down_message(supervisor: &Supervisor, index: usize) -> String {
    let member = &supervisor.cluster.members[index];
    match &member.state {
        ProcessState::Down { .. } if member.removed => {
            format!("{} was removed and has stopped", member.name)
        }
        ProcessState::Down { reason, restart: Some(_) } => {
            format!("{} is down ({reason}); restarting in 5 s", member.name)
        }
        ProcessState::Down { reason, restart: None } => {
            format!(
                "{} is down ({reason}); restart it with: {}",
                member.name,
                supervisor.manual_start_command(index)
            )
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
        let members =
            supervisor.cluster.members.iter().zip(supervisor.plans()).map(|(member, plan)| {
                MemberJson {
                    name: &member.name,
                    pid: member.pid(),
                    client: &member.client,
                    peer: &member.peer,
                    dir: plan.data_dir.display().to_string(),
                }
            });
        let leader = supervisor.cluster.leader().map(|leader| leader.name.as_str());
        let tls = supervisor
            .plans()
            .first()
            .and_then(|member| member.tls.as_ref())
            .map(CertificateDir::files);
        vec![line(&ClusterReadyJson {
            ready: true,
            leader,
            members: members.collect(),
            page: supervisor.page_url.as_deref(),
            tls,
        })]
    }

    fn format_event(&mut self, supervisor: &Supervisor, event: &SupervisorEvent) -> Vec<LogEntry> {
        let changed = |index: usize| {
            let member = &supervisor.cluster.members[index];
            let term = member.report.as_ref().map(|report| report.term);
            timestamped(line(&RoleChangeJson {
                member: &member.name,
                role: member.role(),
                term,
                pid: member.pid(),
            }))
        };
        match event {
            SupervisorEvent::Updates(update) => update
                .iter()
                .filter_map(|update| match update {
                    MemberEvent::Role { member } | MemberEvent::Unresponsive { member } => {
                        Some(changed(*member))
                    }
                    MemberEvent::Decided(_) => None,
                })
                .collect(),
            SupervisorEvent::Down(member) | SupervisorEvent::Restarted(member) => {
                vec![changed(*member)]
            }
        }
    }

    fn reorder_delay(&self) -> Duration {
        Duration::ZERO
    }
}

fn line(object: &impl Serialize) -> String {
    serde_json::to_string(object).expect("serialize to JSON")
}
