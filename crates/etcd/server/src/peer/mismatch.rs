//! Explains to the operator why this member and a peer reject each other. The message gives the values of both sides, because
//! neither can know which one is wrong.

use super::TransportState;
use super::rejected::RejectionKind;
use consensus::NodeId;
use etcd_wire::peer::http::{
    CLUSTER_ID, MIN_CLUSTER_VERSION, PEER_URLS, RAFT_TO, Refusal, SERVER_FROM, SERVER_VERSION, parse_id,
};
use etcd_wire::url::Url;
use etcd_wire::version::{MIN_CLUSTER, SERVER};
use hyper::header::HeaderMap;
use std::net::SocketAddr;
use tracing::warn;

/// All callers that are not members share one entry among the rejected peers, because any host can connect.
const NO_MEMBER: NodeId = NodeId(0);
/// Maximum length of a header value quoted in a message.
const SAID_MAX: usize = 200;

impl TransportState {
    /// Logs any identity mismatch in a request's headers. The request itself is rejected elsewhere.
    pub(crate) fn look_at_caller(&self, headers: &HeaderMap, from: SocketAddr) {
        // A request without a member id may come from an operator.
        let Some(caller) = said(headers, SERVER_FROM).and_then(parse_id) else { return };
        let to = said(headers, RAFT_TO).unwrap_or_default();
        let why = match self.identity.check(headers) {
            Err(Refusal::IncompatibleVersion) => versions(headers),
            Err(_) => self.clusters(headers),
            Ok(()) if !to.is_empty() && to != self.identity.me.to_string() => {
                format!(
                    "it expects member {to}, but this is member {}. Check that each URL in --initial-cluster points to the \
                     right member",
                    self.identity.me
                )
            }
            Ok(()) => return,
        };
        let known = self.known_members.knows(caller);
        let urls = if known { "" } else { said(headers, PEER_URLS).unwrap_or_default() };
        let at = if urls.is_empty() { String::new() } else { format!(" as {urls}") };
        let name = self.known_members.name(caller);
        self.apart(
            if known { caller } else { NO_MEMBER },
            &format!("rejected {name}, connecting from {}{at}: {why}", from.ip()),
        );
    }

    /// Checks the identity in the headers of a response from the URL of `peer`.
    pub(super) fn look_at_answer(&self, peer: NodeId, url: &Url, headers: &HeaderMap) {
        let other_cluster = said(headers, CLUSTER_ID).is_some_and(|id| id != format!("{:x}", self.identity.cluster));
        if other_cluster {
            let name = self.known_members.name(peer);
            self.apart(peer, &format!("rejected {name}, responding at {url}: {}", self.clusters(headers)));
        }
    }

    /// Logs that `peer` rejected this member, or vice versa, because of an identity or version mismatch.
    pub(super) fn refused_by(&self, peer: NodeId, url: &Url, why: &str) {
        self.apart(peer, &format!("cannot communicate with {}, expected at {url}: {why}", self.known_members.name(peer)));
    }

    fn clusters(&self, headers: &HeaderMap) -> String {
        format!(
            "it belongs to cluster {}, but this member belongs to cluster {:x}. The cluster id is derived from the URLs in \
             --initial-cluster and from --initial-cluster-token at a member's first start. Compare these flags on both \
             members, then restart the misconfigured one with an empty data directory",
            said(headers, CLUSTER_ID).unwrap_or("(none)"),
            self.identity.cluster
        )
    }

    fn apart(&self, peer: NodeId, why: &str) {
        if self.strangers.note(peer, RejectionKind::Apart, why) {
            warn!(%peer, "{why}");
        }
    }
}

fn versions(headers: &HeaderMap) -> String {
    format!(
        "it reports etcd {} and requires peers of {} or later, while this member reports {SERVER} and requires \
         {MIN_CLUSTER} or later",
        said(headers, SERVER_VERSION).unwrap_or("2.0.0"),
        said(headers, MIN_CLUSTER_VERSION).unwrap_or("2.0.0"),
    )
}

/// Returns a header's value, truncated for quoting, if it is text.
fn said<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let said = headers.get(name)?.to_str().ok()?;
    // The value is ASCII, so any index is a character boundary.
    Some(&said[..said.len().min(SAID_MAX)])
}
