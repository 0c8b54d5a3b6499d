//! Finds out whether a cluster that is about to be recovered still has a quorum.

use super::{StoppedMemberSummary, describe};
use crate::address::connect;
use crate::error::StartError;
use crate::peer::http::HttpClient;
use crate::peer::{IS_EMPTY, STARTING, known_members};
use consensus::NodeId;
use etcd_wire::peer::http::{CLUSTER_ID, MEMBERS, parse_id};
use etcd_wire::url::Url;
use futures_util::future::join_all;
use keyspace::Member;
use std::time::Duration;
use tls::{Connector, Settings};

/// Timeout for a peer's response.
const TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum PeerState {
    /// It is unreachable, has lost its data, or belongs to another cluster.
    Lost,
    Running,
    /// A quorum confirmed its response. Its membership may be newer than ours.
    HasQuorum,
}

/// The running peers, if they have a quorum with or without this member.
pub(crate) async fn running_quorum(summary: &StoppedMemberSummary, client: &HttpClient) -> Option<String> {
    survey(summary, async |url| probe(client, url, summary.identity.cluster()).await).await
}

/// Like [`running_quorum`], for a command that has no peer certificates: a TLS port that accepts connections counts as a running peer.
pub(super) fn running_quorum_offline(summary: &StoppedMemberSummary) -> Result<Option<String>, StartError> {
    let client = HttpClient::new(Connector::new(Settings::default(), None)?, TIMEOUT);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(StartError::Thread)?;
    let running = runtime.block_on(survey(summary, async |url| {
        if !url.is_secure() {
            return probe(&client, url, summary.identity.cluster()).await;
        }
        if matches!(tokio::time::timeout(TIMEOUT, connect(url)).await, Ok(Ok(_))) { PeerState::Running } else { PeerState::Lost }
    }));
    runtime.shutdown_background();
    Ok(running)
}

async fn survey(summary: &StoppedMemberSummary, probe: impl AsyncFn(&Url) -> PeerState) -> Option<String> {
    let state = async |member: &Member| {
        let urls: Vec<Url> = member.peer_urls.iter().filter_map(|url| Url::parse(url).ok()).collect();
        join_all(urls.iter().map(|url| probe(url))).await.into_iter().max().unwrap_or(PeerState::Lost)
    };
    let states = join_all(summary.others.iter().map(state)).await;
    let running = summary.others.iter().zip(&states).filter(|(_, state)| **state != PeerState::Lost);
    let running: Vec<Member> = running.map(|(member, _)| member.clone()).collect();
    let voters = |members: &[Member]| members.iter().filter(|member| !member.is_learner).count();
    let own_vote = usize::from(!summary.member.is_learner);
    let is_majority = voters(&running) > 0 && 2 * (voters(&running) + own_vote) > voters(&summary.others) + own_vote;
    (is_majority || states.contains(&PeerState::HasQuorum)).then(|| describe(&running))
}

async fn probe(client: &HttpClient, url: &Url, cluster: u64) -> PeerState {
    let Ok((head, body)) = client.get(url, MEMBERS, TIMEOUT).await else { return PeerState::Lost };
    let is_same_cluster = head.headers().get(CLUSTER_ID).and_then(|id| parse_id(id.to_str().ok()?)) == Some(NodeId(cluster));
    // Go members respond from their own state. Quorate members, which send births, ask a quorum first.
    if is_same_cluster && head.status().is_success() && known_members::said(head.headers()).is_some() {
        PeerState::HasQuorum
    } else if is_same_cluster || body == STARTING.as_bytes() && !head.headers().contains_key(IS_EMPTY) {
        PeerState::Running
    } else {
        PeerState::Lost
    }
}
