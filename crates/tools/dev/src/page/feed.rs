//! Data for the web UI: current member state, recent leaders and recent write latencies.

use super::super::board::{ClusterView, Member, ProcessState, wall_ms};
use super::super::flavor::ClusterKind;
use super::super::links::LinkCutCommander;
use super::super::writer::FinishedWrite;
use runtime::page::{self, EventText, LeaderHistory, Link, LinkState, Vote};
use serde::Serialize;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::watch;

/// Retention of the write history, for browsers that connect later.
const KEPT_MS: u64 = 120_000;

/// Publishes the cluster state to the web UI.
pub(in super::super) struct ClusterViewPublisher {
    view: watch::Sender<Arc<str>>,
    reigns: LeaderHistory,
    writes: VecDeque<FinishedWrite>,
    /// Start times of in-flight writes.
    waiting: Vec<u64>,
    /// Whether continuous writes are enabled.
    pub(in super::super) writes_steadily: bool,
    /// PIDs of paused processes.
    pub(in super::super) paused: BTreeSet<u32>,
}

/// The common cluster view, plus the fields that only the dev page shows.
#[derive(Serialize)]
struct DevView<'a> {
    #[serde(flatten)]
    view: page::ClusterView,
    writes: &'a VecDeque<FinishedWrite>,
    waiting: &'a [u64],
    writes_steadily: bool,
    members_change: bool,
}

impl ClusterViewPublisher {
    pub(in super::super) fn new() -> ClusterViewPublisher {
        ClusterViewPublisher {
            view: watch::Sender::new("{}".into()),
            reigns: LeaderHistory::default(),
            writes: VecDeque::new(),
            waiting: Vec::new(),
            writes_steadily: false,
            paused: BTreeSet::new(),
        }
    }

    pub(in super::super) fn subscribe(&self) -> watch::Receiver<Arc<str>> {
        self.view.subscribe()
    }

    pub(in super::super) fn writes(&mut self, at: u64) {
        self.waiting.push(at);
    }

    pub(in super::super) fn wrote(&mut self, wrote: FinishedWrite) {
        if let Some(place) = self.waiting.iter().position(|&at| at == wrote.at) {
            self.waiting.remove(place);
        }
        self.writes.push_back(wrote);
    }

    /// Updates the history, and publishes a new view if a browser is connected.
    pub(in super::super) fn update(&mut self, board: &ClusterView, links: &LinkCutCommander) {
        let now = wall_ms();
        self.paused.retain(|&paused| board.members.iter().any(|member| member.pid() == Some(paused)));
        let leader = board.leader().and_then(|leader| Some((leader.name.as_str(), leader.report.as_ref()?.term)));
        self.reigns.note(now, leader);
        while self.writes.front().is_some_and(|write| write.at + KEPT_MS < now) {
            self.writes.pop_front();
        }
        // The HTTP handler always holds one receiver, and each connected browser adds another.
        if self.view.receiver_count() < 2 {
            return;
        }
        let story = board.story.iter().map(|sentence| EventText {
            at: sentence.wall_ms,
            text: sentence.text.clone(),
            routine: board.flavor == ClusterKind::Etcd && sentence.origin.as_ref().is_some_and(|(_, event)| event.is_routine()),
        });
        let view = page::ClusterView {
            title: "quorate dev".to_owned(),
            now,
            era: board.flavor.era(),
            numbers: ["log", "commit"],
            members: board.members.iter().map(|member| self.show(board, member)).collect(),
            links: show_links(board, links),
            votes: votes(board, now),
            story: story.collect(),
            reigns: self.reigns.all(),
        };
        let view = DevView {
            view,
            writes: &self.writes,
            waiting: &self.waiting,
            writes_steadily: self.writes_steadily,
            members_change: board.flavor == ClusterKind::Etcd,
        };
        let view: Arc<str> = serde_json::to_string(&view).expect("serialize to JSON").into();
        self.view.send_replace(view);
    }

    fn show(&self, board: &ClusterView, member: &Member) -> page::Member {
        let report = member.report.as_ref().filter(|_| member.answers());
        let (why, restart) = match &member.state {
            ProcessState::Down { why, restart } => {
                let left = restart.map(|at| at.saturating_duration_since(Instant::now()).as_secs() + 1);
                (Some(why.clone()), left)
            }
            ProcessState::Running { .. } => (None, None),
        };
        let numbers = report.map_or_else(Default::default, |report| match board.flavor {
            ClusterKind::Etcd => [report.log.to_string(), report.commit.to_string()],
            ClusterKind::Zookeeper => [report.logged.clone(), report.committed.clone()],
        });
        let is_paused = member.pid().is_some_and(|pid| self.paused.contains(&pid));
        let leader = report.filter(|report| report.role != "leader").and_then(|report| board.name_of(report.leader.as_deref()?));
        page::Member {
            name: member.name.clone(),
            role: match () {
                () if member.removed => "removed",
                () if is_paused => "paused",
                () => member.role(),
            }
            .to_owned(),
            client: member.client.clone(),
            pid: member.pid(),
            ours: member.own_pid().is_some(),
            era: report.map(|report| report.term),
            numbers,
            follows: leader.map(str::to_owned),
            why,
            restart,
            removed: member.removed,
        }
    }
}

/// Returns the link state for each pair of members, merged from the reports of both ends.
fn show_links(board: &ClusterView, links: &LinkCutCommander) -> Vec<Link> {
    let present: Vec<(usize, &Member)> = board.members.iter().enumerate().filter(|(_, member)| !member.removed).collect();
    let mut shown = Vec::new();
    for (place, &(one, first)) in present.iter().enumerate() {
        for &(other, second) in &present[place + 1..] {
            let said = [first.link_to(second), second.link_to(first)];
            let state = said.iter().flatten().map(|link| link.state).max().unwrap_or(LinkState::New);
            shown.push(Link {
                between: [first.name.clone(), second.name.clone()],
                state: if links.is_cut(one, other) { LinkState::Cut } else { state },
                heard: said.iter().flatten().map(|link| link.heard).sum(),
            });
        }
    }
    shown
}

fn votes(board: &ClusterView, now: u64) -> Vec<Vote> {
    let told = board.members.iter().flat_map(|member| {
        let decisions = member.report.iter().flat_map(|report| &report.decisions);
        decisions.filter_map(|decision| {
            let (candidate, yes) = decision.event.vote()?;
            let to = board.name_of(candidate).filter(|name| *name != member.name)?;
            Some(Vote { at: decision.wall_ms, from: member.name.clone(), to: to.to_owned(), yes })
        })
    });
    told.filter(|vote| vote.is_fresh(now)).collect()
}
