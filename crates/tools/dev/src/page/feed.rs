//! Data for the web UI: current member state, recent leaders and recent write latencies.

use super::super::cluster_view::{ClusterView, Member, ProcessState, wall_ms};
use super::super::flavor::ClusterKind;
use super::super::links::LinkController;
use super::super::writer::FinishedWrite;
use super::diagnosis::Diagnosis;
use health::{MemberVerdict, Verdict};
use runtime::page::{self, EventText, LeaderHistory, Link, LinkState, Vote};
use runtime::status_client::StatusClient;
use serde::Serialize;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::watch;

/// Retention of the write history, for browsers that connect later.
const RETENTION_MS: u64 = 120_000;

/// Publishes the cluster state to the web UI.
pub(in super::super) struct ClusterViewPublisher {
    view: watch::Sender<Arc<str>>,
    diagnosis: Diagnosis,
    leader_history: LeaderHistory,
    writes: VecDeque<FinishedWrite>,
    /// Start times of in-flight writes.
    in_flight: Vec<u64>,
    /// Whether continuous writes are enabled.
    pub(in super::super) continuous_writes: bool,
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
            diagnosis: Diagnosis::default(),
            leader_history: LeaderHistory::default(),
            writes: VecDeque::new(),
            in_flight: Vec::new(),
            continuous_writes: false,
        }
    }

    pub(in super::super) fn add_member(&mut self, client: StatusClient, status_url: String) {
        let view = self.view.clone();
        self.diagnosis.add(client, status_url, move || is_viewed(&view));
    }

    pub(in super::super) fn subscribe(&self) -> watch::Receiver<Arc<str>> {
        self.view.subscribe()
    }

    pub(in super::super) fn start_write(&mut self, at: u64) {
        self.in_flight.push(at);
    }

    pub(in super::super) fn completed_write(&mut self, completed_write: FinishedWrite) {
        if let Some(position) = self.in_flight.iter().position(|&at| at == completed_write.at) {
            self.in_flight.remove(position);
        }
        self.writes.push_back(completed_write);
    }

    /// Updates the history, and publishes a new view if a browser is connected.
    pub(in super::super) fn update(&mut self, cluster: &ClusterView, links: &LinkController) {
        let now = wall_ms();
        self.leader_history.record(now, cluster.leadership());
        while self.writes.front().is_some_and(|write| write.at + RETENTION_MS < now) {
            self.writes.pop_front();
        }
        if !is_viewed(&self.view) {
            return;
        }

        let verdict = self.diagnosis.verdict(cluster, links);
        let members = member_views(cluster, verdict.as_ref());
        let mut reigns = self.leader_history.all();
        for reign in &mut reigns {
            if let Some(member) = members.iter().find(|member| member.id == reign.leader) {
                reign.leader.clone_from(&member.name);
            }
        }

        let events = cluster.event_log.iter().map(|entry| EventText {
            at: entry.wall_ms,
            text: entry.text.clone(),
            routine: cluster.flavor == ClusterKind::Etcd
                && entry.origin.as_ref().is_some_and(|(_, event)| event.is_routine()),
        });
        let view = page::ClusterView {
            title: "quorate dev".to_owned(),
            now,
            era: cluster.flavor.term_label(),
            numbers: ["log", "commit"],
            links: link_views(cluster, &members, links),
            members,
            votes: votes(cluster, now),
            story: events.collect(),
            reigns,
            verdict,
            requests: self.diagnosis.requests(now),
        };
        let view = DevView {
            view,
            writes: &self.writes,
            waiting: &self.in_flight,
            writes_steadily: self.continuous_writes,
            members_change: cluster.flavor == ClusterKind::Etcd,
        };
        let view: Arc<str> = serde_json::to_string(&view).expect("serialize to JSON").into();
        self.view.send_replace(view);
    }
}

/// Returns the supervised members in their order, and then those that other clients have added.
fn member_views(cluster: &ClusterView, verdict: Option<&Verdict>) -> Vec<page::Member> {
    let listed = verdict.map_or(&[][..], |verdict| &verdict.members);
    let external = listed.iter().filter(|member| cluster.is_external(&member.id));
    let supervised = cluster.members.iter().map(|member| supervised_view(cluster, member, verdict));
    supervised.chain(external.map(external_view)).collect()
}

fn supervised_view(
    cluster: &ClusterView,
    member: &Member,
    verdict: Option<&Verdict>,
) -> page::Member {
    let report = member.current_report();
    let (reason, restart) = match &member.state {
        ProcessState::Down { reason, restart } => {
            let remaining_secs =
                restart.map(|at| at.saturating_duration_since(Instant::now()).as_secs() + 1);
            (Some(reason.clone()), remaining_secs)
        }
        ProcessState::Running { .. } => (None, None),
    };
    let numbers = report.map_or_else(Default::default, |report| match cluster.flavor {
        ClusterKind::Etcd => [report.log.to_string(), report.commit.to_string()],
        ClusterKind::Zookeeper => [report.logged.clone(), report.committed.clone()],
    });

    let listed = |id: &str| verdict?.members.iter().find(|listed| listed.id == id);
    let is_unlisted = verdict.is_some() && listed(&member.id).is_none();
    let leader = report.filter(|report| report.role != "leader").and_then(|report| {
        let id = report.leader.as_deref()?;
        cluster.name_of(id).or_else(|| Some(&listed(id)?.name))
    });

    page::Member {
        id: member.id.clone(),
        name: member.name.clone(),
        role: match () {
            () if member.removed => "removed",
            () if member.paused_at.is_some() => "paused",
            () if is_unlisted => "removed",
            () => member.role(),
        }
        .to_owned(),
        client: member.client.clone(),
        pid: member.pid(),
        ours: member.managed_pid().is_some(),
        is_external: false,
        era: report.map(|report| report.term),
        numbers,
        follows: leader.map(str::to_owned),
        why: reason,
        restart,
        // A process that has not learned of its removal keeps its controls.
        removed: member.removed || (is_unlisted && member.pid().is_none()),
    }
}

/// The page takes the role of such a member from the verdict.
fn external_view(member: &MemberVerdict) -> page::Member {
    page::Member {
        id: member.id.clone(),
        name: member.name.clone(),
        role: "unknown".to_owned(),
        is_external: true,
        why: Some("added outside quorate dev, which does not run it".to_owned()),
        ..page::Member::default()
    }
}

/// The HTTP handler always holds one receiver, and each connected browser adds another.
fn is_viewed(view: &watch::Sender<Arc<str>>) -> bool {
    view.receiver_count() > 1
}

/// Returns the link state for each pair of members, merged from the reports of both ends.
fn link_views(
    cluster: &ClusterView,
    members: &[page::Member],
    links: &LinkController,
) -> Vec<Link> {
    let report = |from: usize, to: &page::Member| cluster.members.get(from)?.link_to(&to.id);
    let present: Vec<_> =
        members.iter().enumerate().filter(|(_, member)| !member.removed).collect();
    let mut views = Vec::new();
    for (position, &(one, first)) in present.iter().enumerate() {
        for &(other, second) in &present[position + 1..] {
            let reports = [report(one, second), report(other, first)];
            let state =
                reports.iter().flatten().map(|link| link.state).max().unwrap_or(LinkState::New);
            views.push(Link {
                between: [first.name.clone(), second.name.clone()],
                state: if links.is_cut(one, other) { LinkState::Cut } else { state },
                heard: reports.iter().flatten().map(|link| link.heard).sum(),
            });
        }
    }
    views
}

fn votes(cluster: &ClusterView, now: u64) -> Vec<Vote> {
    let all_votes = cluster.members.iter().flat_map(|member| {
        let decisions = member.report.iter().flat_map(|report| &report.decisions);
        decisions.filter_map(|decision| {
            let (candidate, granted) = decision.event.vote()?;
            let to = cluster.name_of(candidate).filter(|name| *name != member.name)?;
            Some(Vote {
                at: decision.wall_ms,
                from: member.name.clone(),
                to: to.to_owned(),
                yes: granted,
            })
        })
    });
    all_votes.filter(|vote| vote.is_fresh(now)).collect()
}
