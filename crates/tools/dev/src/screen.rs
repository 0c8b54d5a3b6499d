//! Terminal UI: a live member table, recent events and example commands.

use super::cluster_view::{Member, ProcessState};
use super::flavor::ClusterKind;
use super::supervisor::Supervisor;
use super::terminal::{Line, Terminal, boxed, fit, plain};
use super::{suggestions, wrap_command};
use anyhow::{Context, Result};
use crossterm::event::{self, Event, KeyCode, KeyEventKind, KeyModifiers};
use crossterm::style::{ContentStyle, Stylize};
use std::pin::Pin;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// Redraw interval while idle, which keeps the restart countdown current.
const REDRAW_INTERVAL: Duration = Duration::from_millis(250);
/// Minimum interval between two presses of `r`, so that a held key removes only one member.
const REMOVE_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Widths of all columns except the last, which fills the remaining space.
const COLUMN_WIDTHS: [usize; 6] = [6, 8, 13, 5, 8, 14];
const HINTS_HEIGHT: usize = 7;

/// Runs the UI until `stop` completes or the user presses q or Ctrl-C.
pub(super) async fn show(
    supervisor: &mut Supervisor,
    stop: &mut Pin<&mut impl Future<Output = ()>>,
) -> Result<()> {
    let mut terminal = Terminal::enter().context("cannot initialize the terminal")?;
    let mut keys = keys();
    loop {
        if let Err(error) = terminal.draw(|width, height| draw(supervisor, width, height)) {
            break Err(error).context("cannot write to the terminal");
        }
        tokio::select! {
            () = stop.as_mut() => break Ok(()),
            key = keys.recv() => match key {
                Some(KeyAction::Quit) | None => break Ok(()),
                Some(KeyAction::Restart(member)) => supervisor.restart_member(member),
                Some(KeyAction::Add) => supervisor.add_member(),
                Some(KeyAction::Remove) => supervisor.remove_last_member(),
                Some(KeyAction::Other) => {}
            },
            _ = supervisor.next() => {}
            () = tokio::time::sleep(REDRAW_INTERVAL) => {}
        }
    }
}

enum KeyAction {
    Quit,
    Restart(usize),
    Add,
    Remove,
    /// Any other event, such as a resize.
    Other,
}

/// Reads key presses on a blocking thread, which runs until the process exits.
fn keys() -> mpsc::UnboundedReceiver<KeyAction> {
    let (sender, receiver) = mpsc::unbounded_channel();
    std::thread::spawn(move || {
        let mut remove_pressed_at = None;
        while let Ok(event) = event::read() {
            let key = match event {
                Event::Key(key) if key.kind == KeyEventKind::Release => continue,
                Event::Key(key) => match key.code {
                    KeyCode::Char('c') if key.modifiers.contains(KeyModifiers::CONTROL) => {
                        KeyAction::Quit
                    }
                    KeyCode::Char('q') | KeyCode::Esc => KeyAction::Quit,
                    KeyCode::Char(digit @ '1'..='9') => {
                        KeyAction::Restart(digit as usize - '1' as usize)
                    }
                    KeyCode::Char('a') => KeyAction::Add,
                    KeyCode::Char('r') => match remove_pressed_at.replace(Instant::now()) {
                        Some(at) if at.elapsed() < REMOVE_INTERVAL_MIN => KeyAction::Other,
                        _ => KeyAction::Remove,
                    },
                    _ => KeyAction::Other,
                },
                _ => KeyAction::Other,
            };
            if sender.send(key).is_err() {
                return;
            }
        }
    });
    receiver
}

fn draw(supervisor: &Supervisor, width: usize, height: usize) -> Vec<Line> {
    let table_height = supervisor.cluster.members.len() + 3;
    let events_height = height.saturating_sub(table_height + HINTS_HEIGHT).max(3);
    let mut lines = boxed("quorate dev", members(supervisor), width, table_height);
    lines.extend(boxed("why", recent_events(supervisor, events_height - 2), width, events_height));
    lines.extend(boxed("try in another terminal", hints(supervisor), width, HINTS_HEIGHT));
    lines
}

fn members(supervisor: &Supervisor) -> Vec<Line> {
    let rows = supervisor
        .cluster
        .members
        .iter()
        .enumerate()
        .map(|(index, member)| row(supervisor.cluster.flavor, index, member));
    let [term_label, first, second] = match supervisor.cluster.flavor {
        ClusterKind::Etcd => ["TERM", "COMMIT", "APPLIED"],
        ClusterKind::Zookeeper => ["EPOCH", "ROUND", "ZXID"],
    };
    let heading =
        ["MEMBER", "PID", "ROLE", term_label, first, second, "ENDPOINT"].map(str::to_owned);
    [cells(heading, ContentStyle::new().bold())].into_iter().chain(rows).collect()
}

fn cells([cells @ .., last]: [String; 7], style: ContentStyle) -> Line {
    let cell =
        |(text, width)| [fit(vec![style.apply(text)], width, ' '), vec![plain(" ")]].concat();
    cells.into_iter().zip(COLUMN_WIDTHS).flat_map(cell).chain([style.apply(last)]).collect()
}

fn row(flavor: ClusterKind, index: usize, member: &Member) -> Line {
    let number = |value: Option<u64>| value.map_or_else(String::new, |value| value.to_string());
    let report = member.current_report();
    let endpoint = match &member.state {
        ProcessState::Running { .. } => member.client.clone(),
        ProcessState::Down { restart: Some(at), .. } => {
            format!(
                "restart in {} s, or press {}",
                at.saturating_duration_since(Instant::now()).as_secs() + 1,
                index + 1
            )
        }
        ProcessState::Down { .. } if member.removed => "removed from the cluster".to_owned(),
        ProcessState::Down { restart: None, .. } => format!("press {} to start it", index + 1),
    };
    let (first, second) = match flavor {
        ClusterKind::Etcd => (
            number(report.map(|report| report.commit)),
            number(report.map(|report| report.applied)),
        ),
        ClusterKind::Zookeeper => report.map_or_else(Default::default, |report| {
            (report.round.to_string(), report.zxid.clone())
        }),
    };
    let style = match member.role() {
        "leader" => ContentStyle::new().dark_green().bold(),
        "follower" | "observer" => ContentStyle::new(),
        "down" | "silent" => ContentStyle::new().dark_red(),
        _ => ContentStyle::new().dark_yellow(),
    };
    let texts = [
        member.name.clone(),
        member.pid().map_or_else(String::new, |pid| pid.to_string()),
        member.role().to_owned(),
        number(report.map(|report| report.term)),
        first,
        second,
        endpoint,
    ];
    cells(texts, style)
}

/// Returns the last `count` events.
fn recent_events(supervisor: &Supervisor, count: usize) -> Vec<Line> {
    let event_log = &supervisor.cluster.event_log;
    event_log
        .iter()
        .skip(event_log.len().saturating_sub(count))
        .map(|entry| vec![plain(&entry.text)])
        .collect()
}

fn hints(supervisor: &Supervisor) -> Vec<Line> {
    let mut lines: Vec<Line> = suggestions(supervisor)
        .into_iter()
        .flat_map(|(command, description)| match &wrap_command(&command)[..] {
            [command] => {
                vec![vec![format!("{command:40}").bold(), format!("  {description}").dim()]]
            }
            parts => {
                let parts = parts.iter().map(|part| vec![part.clone().bold()]);
                [vec![format!("# {description}:").dim()]].into_iter().chain(parts).collect()
            }
        })
        .collect();
    let keys = match supervisor.cluster.flavor {
        ClusterKind::Etcd => "a: add member   r: remove member   q or Ctrl-C: stop (data is kept)",
        ClusterKind::Zookeeper => "q or Ctrl-C: stop (data is kept)",
    };
    lines.extend(
        supervisor.page_url.as_ref().map(|page| vec![page.clone().bold(), plain("  web UI").dim()]),
    );
    lines.push(vec![plain(keys).dim()]);
    lines
}
