//! The status page at `/quorate/`, served wherever `/metrics` is. It shows this member's view of the cluster and recent protocol
//! events, but no keys, values or users.

use crate::listen::context::ClientServiceContext;
use crate::peer::seen::PeerLinkReport;
use bytes::Bytes;
use consensus::{NodeId, Role, SmallMap};
use http_body_util::Full;
use hyper::Response;
use hyper::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use runtime::page::{self, ClusterView, EventText, Link, LinkState, Member, Vote, wall_ms};
use std::time::Duration;
use tonic::body::Body;

/// Returns the response for `path`, if it belongs to the status page.
pub(super) async fn answer(path: &str, view: impl AsyncFnOnce() -> ClusterView) -> Option<Response<Body>> {
    let part = page::at(path, view).await?;
    let mut answer = Response::new(Body::new(Full::new(Bytes::from(part.text.into_owned()))));
    let headers = answer.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(part.kind));
    for (name, value) in page::HEADERS {
        headers.insert(HeaderName::from_static(name), HeaderValue::from_static(value));
    }
    Some(answer)
}

/// The view shown while the member is starting.
pub(super) fn waiting(why: &str) -> ClusterView {
    let now = wall_ms();
    ClusterView {
        now,
        title: "etcd member".to_owned(),
        era: "term",
        story: vec![EventText { at: now, text: why.to_owned(), routine: false }],
        ..ClusterView::default()
    }
}

/// Builds this member's view of the cluster.
pub(super) fn view(port: &ClientServiceContext) -> ClusterView {
    let now = wall_ms();
    let (status, logs, me) = (port.board.status(), port.board.look_at_logs(), port.config.name.clone());
    let log = |id| logs.get(&id).map(u64::to_string).unwrap_or_default();
    let mut seen = port.membership.transport.seen();
    tell_apart(&mut seen, &me);
    let in_names = |text: &str| {
        let named = seen.iter().fold(text.to_owned(), |text, peer| text.replace(&peer.id.to_string(), &peer.name));
        named.replace(&port.me.to_string(), &me)
    };
    let own = Member {
        name: me.clone(),
        role: status.role.to_string(),
        era: Some(status.epoch),
        // The cached log index may be slightly stale.
        numbers: [
            logs.get(&port.me).copied().max(Some(status.committed.index)).map_or_else(String::new, |log| log.to_string()),
            status.applied.index.to_string(),
        ],
        follows: status.leader.filter(|&leader| leader != port.me).map(|leader| in_names(&leader.to_string())),
        why: Some("this page shows this member's view".to_owned()),
        ..Member::default()
    };
    let strangers: SmallMap<NodeId, String> = port.strangers.all().into_iter().collect();
    let (mut members, mut links) = (vec![own], Vec::new());
    for peer in &seen {
        links.push(Link { between: [me.clone(), peer.name.clone()], state: link_state(peer.link), heard: peer.heard });
        members.push(Member {
            role: role_of(peer, status.leader, status.role == Role::Leader).to_owned(),
            numbers: [log(peer.id), String::new()],
            follows: (status.role == Role::Leader && peer.stands_for.is_some()).then(|| me.clone()),
            why: Some(strangers.get(&peer.id).cloned().unwrap_or_else(|| in_words(peer))),
            name: peer.name.clone(),
            ..Member::default()
        });
    }
    members.sort_by(|one, other| one.name.cmp(&other.name));
    let decisions = port.board.decisions();
    let votes = decisions.iter().filter_map(|told| {
        let (candidate, yes) = told.event.vote()?;
        Some(Vote { at: told.wall_ms, from: me.clone(), to: in_names(candidate), yes })
    });
    let votes = votes.filter(|vote| vote.is_fresh(now) && vote.to != me).collect();
    let story = decisions.iter();
    let story = story.map(|told| EventText {
        at: told.wall_ms,
        text: in_names(&format!("{} {}", port.me, told.text)),
        routine: told.event.is_routine(),
    });
    let mut reigns = port.board.reigns();
    reigns.iter_mut().for_each(|reign| reign.leader = in_names(&reign.leader));
    ClusterView {
        title: format!("{me}, etcd"),
        now,
        era: "term",
        numbers: ["log", "applied"],
        members,
        links,
        votes,
        story: story.collect(),
        reigns,
    }
}

/// Member names need not be unique, so append the id to duplicates.
fn tell_apart(seen: &mut [PeerLinkReport], me: &str) {
    let names: Vec<String> = seen.iter().map(|peer| peer.name.clone()).collect();
    for peer in seen {
        if peer.name == me || names.iter().filter(|&name| *name == peer.name).count() > 1 {
            peer.name = format!("{} {}", peer.name, peer.id);
        }
    }
}

/// A peer's role, as far as this member can tell.
fn role_of(peer: &PeerLinkReport, leader: Option<NodeId>, leads: bool) -> &'static str {
    match (peer.stands_for, link_state(peer.link)) {
        _ if leader == Some(peer.id) => "leader",
        (Some(_), _) if leads => "follower",
        (Some(_), _) => "connected",
        (None, LinkState::Refused) => "down",
        (None, _) => "silent",
    }
}

fn in_words(peer: &PeerLinkReport) -> String {
    let kind = if peer.is_go { " (Go etcd)" } else { "" };
    match (peer.stands_for, link_state(peer.link)) {
        (Some(span), _) => format!("connected for {}{kind}", span_in_words(span)),
        (None, LinkState::Refused) => "connection refused".to_owned(),
        (None, LinkState::New) => "never connected".to_owned(),
        (None, _) => "not connected".to_owned(),
    }
}

fn span_in_words(span: Duration) -> String {
    match span.as_secs() {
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
