//! The status page at `/quorate/`, served wherever `/metrics` is. It shows this member's view of
//! the cluster and recent protocol events, but no keys, values or users.

use crate::listen::context::ClientServiceContext;
use crate::peer::link_report::PeerLinkReport;
use bytes::Bytes;
use consensus::{NodeId, Role, SmallMap};
use http_body_util::Full;
use hyper::Response;
use hyper::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use runtime::page::{self, ClusterView, EventText, Link, LinkState, Member, Vote, wall_ms};
use std::time::Duration;
use tonic::body::Body;

/// Returns the response for `path`, if it belongs to the status page.
pub(super) async fn response(
    path: &str,
    view: impl AsyncFnOnce() -> ClusterView,
) -> Option<Response<Body>> {
    let resource = page::route(path, view).await?;
    let mut response = Response::new(Body::new(Full::new(Bytes::from(resource.text.to_string()))));
    *response.status_mut() = resource.status();
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(resource.content_type));
    for (name, value) in resource.headers() {
        headers.insert(HeaderName::from_static(name), HeaderValue::from_static(value));
    }
    Some(response)
}

/// The view shown while the member is starting.
pub(super) fn startup_view(reason: &str) -> ClusterView {
    let now = wall_ms();
    ClusterView {
        now,
        title: "etcd member".to_owned(),
        era: "term",
        story: vec![EventText { at: now, text: reason.to_owned(), routine: false }],
        ..ClusterView::default()
    }
}

/// Builds this member's view of the cluster.
pub(super) async fn view(ctx: &ClientServiceContext) -> ClusterView {
    let facts = ctx.diagnosis.recent_facts().await;
    let now = wall_ms();
    let status = ctx.status.status();
    let logs = ctx.status.poll_last_indexes();
    let own_name = ctx.config.name.clone();
    let log = |id| logs.get(&id).map(u64::to_string).unwrap_or_default();

    let mut peers = ctx.membership.transport.link_reports();
    disambiguate_names(&mut peers, &own_name);
    let ids_to_names = |text: &str| {
        let named = peers
            .iter()
            .fold(text.to_owned(), |text, peer| text.replace(&peer.id.to_string(), &peer.name));
        named.replace(&ctx.member_id.to_string(), &own_name)
    };

    let own = Member {
        id: ctx.member_id.to_string(),
        name: own_name.clone(),
        role: status.role.to_string(),
        era: Some(status.epoch),
        // The cached log index may be slightly stale.
        numbers: [
            logs.get(&ctx.member_id)
                .copied()
                .max(Some(status.committed.index))
                .map_or_else(String::new, |log| log.to_string()),
            status.applied.index.to_string(),
        ],
        follows: status
            .leader
            .filter(|&leader| leader != ctx.member_id)
            .map(|leader| ids_to_names(&leader.to_string())),
        why: Some("this member".to_owned()),
        ..Member::default()
    };

    let rejected_peers: SmallMap<NodeId, String> = ctx.rejected_peers.all().into_iter().collect();
    let mut members = vec![own];
    let mut links = Vec::new();
    for peer in &peers {
        links.push(Link {
            between: [own_name.clone(), peer.name.clone()],
            state: link_state(peer.link),
            heard: peer.received_bytes,
        });
        members.push(Member {
            role: role_of(peer, status.leader, status.role == Role::Leader).to_owned(),
            numbers: [log(peer.id), String::new()],
            follows: (status.role == Role::Leader && peer.uptime.is_some())
                .then(|| own_name.clone()),
            why: Some(rejected_peers.get(&peer.id).cloned().unwrap_or_else(|| describe_link(peer))),
            id: peer.id.to_string(),
            name: peer.name.clone(),
            ..Member::default()
        });
    }
    members.sort_by(|one, other| one.name.cmp(&other.name));

    let decisions = ctx.status.decisions();
    let votes = decisions.iter().filter_map(|decision| {
        let (candidate, granted) = decision.event.vote()?;
        Some(Vote {
            at: decision.wall_ms,
            from: own_name.clone(),
            to: ids_to_names(candidate),
            yes: granted,
        })
    });
    let votes = votes.filter(|vote| vote.is_fresh(now) && vote.to != own_name).collect();

    let events = page::displayed_events(&decisions);
    let events = events.map(|decision| EventText {
        at: decision.wall_ms,
        text: ids_to_names(&format!("{} {}", ctx.member_id, decision.text)),
        routine: decision.event.is_routine(),
    });

    let mut periods = ctx.status.leader_history();
    periods.iter_mut().for_each(|period| period.leader = ids_to_names(&period.leader));

    let own_id = ctx.member_id.to_string();
    let verdict = page::member_verdict((*facts).clone(), &own_id, status.leader.is_some());

    ClusterView {
        title: format!("{own_name}, etcd"),
        now,
        era: "term",
        numbers: ["log", "applied"],
        members,
        links,
        votes,
        story: events.collect(),
        reigns: periods,
        verdict: Some(verdict),
        requests: ctx.metrics.recorders.requests(),
    }
}

/// Member names need not be unique, so append the id to duplicates.
fn disambiguate_names(peers: &mut [PeerLinkReport], own_name: &str) {
    let names: Vec<String> = peers.iter().map(|peer| peer.name.clone()).collect();
    for peer in peers {
        if peer.name == own_name || names.iter().filter(|&name| *name == peer.name).count() > 1 {
            peer.name = format!("{} {}", peer.name, peer.id);
        }
    }
}

/// A peer's role, as far as this member can tell.
fn role_of(peer: &PeerLinkReport, leader: Option<NodeId>, is_leader: bool) -> &'static str {
    match (peer.uptime, link_state(peer.link)) {
        _ if leader == Some(peer.id) => "leader",
        (Some(_), _) if is_leader => "follower",
        (Some(_), _) => "connected",
        (None, LinkState::Refused) => "down",
        (None, _) => "silent",
    }
}

fn describe_link(peer: &PeerLinkReport) -> String {
    let kind = if peer.is_go { " (Go etcd)" } else { "" };
    match (peer.uptime, link_state(peer.link)) {
        (Some(duration), _) => format!("connected for {}{kind}", format_duration(duration)),
        (None, LinkState::Refused) => "connection refused".to_owned(),
        (None, LinkState::New) => "never connected".to_owned(),
        (None, _) => "not connected".to_owned(),
    }
}

fn format_duration(duration: Duration) -> String {
    match duration.as_secs() {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7_200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3_600),
    }
}

/// Converts a link state to the status page's type.
pub(super) fn link_state(link: etcd_member::LinkState) -> LinkState {
    match link {
        etcd_member::LinkState::New => LinkState::New,
        etcd_member::LinkState::Up => LinkState::Up,
        etcd_member::LinkState::Lost => LinkState::Lost,
        etcd_member::LinkState::Refused => LinkState::Refused,
    }
}
