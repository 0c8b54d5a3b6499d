//! `/quorate/`: an HTML status page with this server's view of the ensemble. It shows protocol
//! activity, but no znodes, data or sessions.

use super::body::{ResponseBody, text_response};
use super::page;
use crate::clients::Clients;
use crate::health_facts::cluster_facts;
use consensus::{NodeId, Position, Role, SmallMap};
use hyper::header::{HeaderName, HeaderValue};
use hyper::{Method, Request, Response};
use runtime::page::{
    ClusterView, EventText, Link, LinkState, Member, Vote, displayed_events, member_verdict, route,
    wall_ms,
};
use std::rc::Rc;

/// Returns `None` if the request is not for the status page.
pub(super) async fn response<B>(
    clients: &Rc<Clients>,
    request: &Request<B>,
) -> Option<Response<ResponseBody>> {
    if ![Method::GET, Method::HEAD].contains(request.method()) {
        return None;
    }
    let resource = route(request.uri().path(), async || view(clients).await).await?;
    let mut response =
        text_response(clients, resource.status(), resource.content_type, resource.text.to_string());
    for (name, value) in resource.headers() {
        response
            .headers_mut()
            .insert(HeaderName::from_static(name), HeaderValue::from_static(value));
    }
    Some(response)
}

/// Builds this server's view of the ensemble. Servers are named by their ids.
async fn view(clients: &Clients) -> ClusterView {
    let facts = cluster_facts(clients).await;
    let core = clients.core();
    let now = wall_ms();
    let status = core.status();
    let protocol = core.protocol();
    let me = core.config().me();
    let zxid = |position: Position| format!("0x{:x}", position.zxid());
    let is_leader = core.serving() && status.role == Role::Leader;
    let learners: SmallMap<NodeId, zab::LearnerStatus> =
        protocol.learners.iter().copied().collect();

    let local = Member {
        id: me.to_string(),
        name: me.to_string(),
        role: page::role(core).to_owned(),
        era: Some(status.epoch),
        numbers: [zxid(protocol.last), zxid(status.applied)],
        follows: status.leader.filter(|&leader| leader != me).map(|leader| leader.to_string()),
        why: Some("this server".to_owned()),
        ..Member::default()
    };

    let mut members = vec![local];
    let mut links = Vec::new();
    for &id in core.servers().servers.keys().filter(|&&id| id != me) {
        let state = core.shared.links.state_of(id);
        let learner = learners.get(&id);
        links.push(Link {
            between: [me.to_string(), id.to_string()],
            state,
            heard: core.received_bytes(id),
        });
        members.push(Member {
            id: id.to_string(),
            name: id.to_string(),
            role: peer_role(state, learner, status.leader == Some(id)).to_owned(),
            numbers: [
                learner.map(|learner| zxid(learner.acked)).unwrap_or_default(),
                String::new(),
            ],
            follows: (is_leader && learner.is_some()).then(|| me.to_string()),
            why: Some(describe_link(state).to_owned()),
            ..Member::default()
        });
    }
    members.sort_by_key(|member| member.name.parse::<u64>().ok());

    let decisions = Vec::from(core.decisions());
    let votes = decisions.iter().filter_map(|decision| {
        let (candidate, granted) = decision.event.vote()?;
        Some(Vote {
            at: decision.wall_ms,
            from: me.to_string(),
            to: candidate.to_owned(),
            yes: granted,
        })
    });
    let events = displayed_events(&decisions).map(|decision| EventText {
        at: decision.wall_ms,
        text: format!("server {me}: {}", decision.text),
        routine: false,
    });

    ClusterView {
        title: format!("server {me}, ZooKeeper"),
        now,
        era: "epoch",
        numbers: ["log", "applied"],
        members,
        links,
        votes: votes.filter(|vote| vote.is_fresh(now) && vote.from != vote.to).collect(),
        story: events.collect(),
        reigns: core.leader_history.borrow().all(),
        verdict: Some(member_verdict(facts, &me.to_string(), core.serving())),
        requests: core.shared.recorders.requests(),
    }
}

/// A peer's role, as far as this server knows.
fn peer_role(
    link: LinkState,
    learner: Option<&zab::LearnerStatus>,
    is_leader: bool,
) -> &'static str {
    match (learner, link) {
        _ if is_leader => "leader",
        (Some(learner), _) if learner.observer => "observer",
        (Some(learner), _) if learner.synced => "follower",
        (Some(_), _) => "synchronizing",
        (None, LinkState::Up) => "connected",
        (None, LinkState::Refused) => "down",
        (None, _) => "silent",
    }
}

fn describe_link(link: LinkState) -> &'static str {
    match link {
        LinkState::Up => "connected",
        LinkState::Refused => "connection refused",
        LinkState::New => "never connected",
        LinkState::Lost | LinkState::Cut => "not connected",
    }
}
