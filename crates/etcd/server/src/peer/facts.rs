//! Requests a peer's facts for the verdict.

use super::http::{empty, read_response, request};
use super::{Peer, TransportState};
use etcd_wire::json::{self, Versions};
use etcd_wire::peer::http::VERSION;
use etcd_wire::url::Url;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use health::{Contact, Member};
use hyper::{Method, StatusCode};
use std::time::Duration;

/// The route on the peer port.
pub(crate) const FACTS: &str = "/quorate/facts";

const TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for a peer whose link is already down.
const DISCONNECTED_TIMEOUT: Duration = Duration::from_millis(300);

/// Returns the peer's `contact`, `version` and `facts`.
pub(crate) async fn fetch(shared: &TransportState, peer: &Peer) -> Member {
    let mut attempts: FuturesUnordered<_> =
        peer.urls.all().into_iter().map(|url| fetch_from(shared, peer, url)).collect();
    let first_response = async {
        while let Some(response) = attempts.next().await {
            if let Some(member) = response {
                return Member { contact: Contact::Responded, ..member };
            }
        }
        Member { contact: Contact::Failed, ..Member::default() }
    };
    let timeout =
        shared.client.scaled(if peer.link.is_up() { TIMEOUT } else { DISCONNECTED_TIMEOUT });
    tokio::time::timeout(timeout, first_response)
        .await
        .unwrap_or(Member { contact: Contact::TimedOut, ..Member::default() })
}

async fn fetch_from(shared: &TransportState, peer: &Peer, url: Url) -> Option<Member> {
    let mut request = request(Method::GET, &url, FACTS, empty()).ok()?;
    shared.identity.add_cluster_id(request.headers_mut());
    let (head, body) = read_response(shared.client.send(request).await.ok()?).await.ok()?;
    match head.status() {
        StatusCode::OK => {
            // Another process may have taken over the address.
            let member = serde_json::from_slice::<Member>(&body)
                .ok()
                .filter(|member| member.id == peer.id.to_string())?;
            shared.verify_history(peer.id, head.headers()).await.ok().map(|()| member)
        }
        StatusCode::NOT_FOUND => {
            Some(Member { version: go_version(shared, &url).await, ..Member::default() })
        }
        _ => None,
    }
}

/// The version of a Go member, which serves no facts.
async fn go_version(shared: &TransportState, url: &Url) -> Option<String> {
    let (_, body) = shared.client.get(url, VERSION, shared.client.scaled(TIMEOUT)).await.ok()?;
    Some(format!("etcd {}", json::from_slice::<Versions>("a version", &body).ok()?.server))
}
