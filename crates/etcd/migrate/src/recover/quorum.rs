//! Checks whether a cluster that is about to be recovered still has a quorum.

use super::{StoppedMemberSummary, describe};
use bytes::Bytes;
use consensus::{DirIds, NodeId};
use etcd_wire::peer::http::{
    CLUSTER_ID, DIR_IDS, IS_EMPTY, MEMBERS, MEMBERS_WAIT, STARTING, parse_id,
};
use etcd_wire::url::{Address, Url, authority};
use futures_util::future::join_all;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::Response;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use keyspace::Member;
use resolver::Resolver;
use std::io;
use std::time::Duration;
use tls::{Connector, HttpConnector, Settings, connect_unix};
use tokio::time::timeout;

/// Timeout for a connection, in a command that does not know the members' timers.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for a peer's response at the default timers. A slow peer must not be mistaken for a lost
/// one.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a member list.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum PeerState {
    /// The peer is unreachable, has lost its data, or belongs to another cluster.
    Lost,
    Running,
    /// A quorum confirmed its response. Its membership may be newer than ours.
    HasQuorum,
}

/// The running peers, if they have a quorum with or without this member.
///
/// `get` sends a GET request, given a peer URL, a path and a timeout.
pub async fn running_quorum(
    summary: &StoppedMemberSummary,
    get: impl AsyncFn(&Url, &str, Duration) -> Option<Response<Bytes>>,
) -> Option<String> {
    probe_peers(summary, async |url, path| {
        classify(get(url, path, TIMEOUT).await, summary.identity.cluster())
    })
    .await
}

/// Like [`running_quorum`], for a command that has no peer certificates: a TLS port that accepts
/// connections counts as a running peer.
pub(super) fn running_quorum_offline(summary: &StoppedMemberSummary) -> io::Result<Option<String>> {
    let connector = Connector::new(Settings::default(), None).map_err(io::Error::other)?;
    let client =
        Client::builder(TokioExecutor::new()).build(HttpConnector::new(connector, CONNECT_TIMEOUT));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let running = runtime.block_on(probe_peers(summary, async |url, path| {
        if !url.is_secure() {
            return classify(
                timeout(TIMEOUT, get_members(&client, url, path)).await.ok().flatten(),
                summary.identity.cluster(),
            );
        }
        if timeout(CONNECT_TIMEOUT, accepts_connections(url)).await == Ok(true) {
            PeerState::Running
        } else {
            PeerState::Lost
        }
    }));
    runtime.shutdown_background();
    Ok(running)
}

/// The quick query shows that a peer runs, even if the one that waits for a distant quorum times
/// out.
async fn probe_peers(
    summary: &StoppedMemberSummary,
    probe: impl AsyncFn(&Url, &str) -> PeerState,
) -> Option<String> {
    let state = async |member: &Member| {
        let urls: Vec<Url> =
            member.peer_urls.iter().filter_map(|url| Url::parse(url).ok()).collect();
        let probes = urls.iter().flat_map(|url| [probe(url, MEMBERS), probe(url, MEMBERS_WAIT)]);
        join_all(probes).await.into_iter().max().unwrap_or(PeerState::Lost)
    };
    let states = join_all(summary.others.iter().map(state)).await;
    let running =
        summary.others.iter().zip(&states).filter(|(_, state)| **state != PeerState::Lost);
    let running: Vec<Member> = running.map(|(member, _)| member.clone()).collect();
    let voters = |members: &[Member]| members.iter().filter(|member| !member.is_learner).count();
    let own_vote = usize::from(!summary.member.is_learner);
    let is_majority = voters(&running) > 0
        && 2 * (voters(&running) + own_vote) > voters(&summary.others) + own_vote;
    (is_majority || states.contains(&PeerState::HasQuorum)).then(|| describe(&running))
}

async fn get_members(
    client: &Client<HttpConnector, Empty<Bytes>>,
    url: &Url,
    path: &str,
) -> Option<Response<Bytes>> {
    let uri = format!("{}://{}{path}", url.scheme(), authority(url)).parse().ok()?;
    let (head, body) = client.get(uri).await.ok()?.into_parts();
    let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await.ok()?;
    Some(Response::from_parts(head, body.to_bytes()))
}

async fn accepts_connections(url: &Url) -> bool {
    match url.address() {
        Address::Tcp { host, port } => Resolver::system().connect(host, *port).await.is_ok(),
        Address::Unix(path) => connect_unix(path).await.is_ok(),
    }
}

/// Derives a peer's state from its response to `/members`.
fn classify(response: Option<Response<Bytes>>, cluster: u64) -> PeerState {
    let Some(response) = response else { return PeerState::Lost };
    let header = |name: &str| response.headers().get(name)?.to_str().ok();
    let is_same_cluster = header(CLUSTER_ID).and_then(parse_id) == Some(NodeId(cluster));
    // Go members respond from local state. Quorate members, which send data directory IDs, confirm
    // with a quorum first.
    if is_same_cluster
        && response.status().is_success()
        && header(DIR_IDS).and_then(DirIds::parse).is_some()
    {
        PeerState::HasQuorum
    } else if is_same_cluster
        || response.body() == STARTING.as_bytes() && !response.headers().contains_key(IS_EMPTY)
    {
        PeerState::Running
    } else {
        PeerState::Lost
    }
}
