//! Explains to the operator why this member and a peer reject each other. The message gives the
//! values of both sides, because neither can know which one is wrong.

use super::TransportState;
use super::rejected::RejectionKind;
use consensus::NodeId;
use etcd_wire::peer::http::{
    CLUSTER_ID, MIN_CLUSTER_VERSION, PEER_URLS, RAFT_TO, Rejection, SERVER_FROM, SERVER_VERSION,
    parse_id,
};
use etcd_wire::url::Url;
use etcd_wire::version::{MIN_CLUSTER, SERVER};
use hyper::header::HeaderMap;
use std::net::SocketAddr;
use tracing::warn;

/// All callers that are not members share one entry among the rejected peers, because any host can
/// connect.
const NO_MEMBER: NodeId = NodeId(0);
/// Maximum length of a header value quoted in a message.
const QUOTED_BYTES_MAX: usize = 200;

impl TransportState {
    /// Logs any identity mismatch in a request's headers. The request itself is rejected elsewhere.
    pub(crate) fn log_request_mismatch(&self, headers: &HeaderMap, from: SocketAddr) {
        // A request without a member id may come from an operator.
        let Some(caller) = header_text(headers, SERVER_FROM).and_then(parse_id) else { return };
        let to = header_text(headers, RAFT_TO).unwrap_or_default();
        let reason = match self.identity.check(headers) {
            Err(Rejection::IncompatibleVersion) => describe_version_mismatch(headers),
            Err(_) => self.describe_cluster_mismatch(headers),
            Ok(()) if !to.is_empty() && to != self.identity.me.to_string() => {
                format!(
                    "it expects member {to}, but this is member {}. Check that each URL in \
                     --initial-cluster points to the right member",
                    self.identity.me
                )
            }
            Ok(()) => return,
        };

        let is_member = self.known_members.is_member(caller);
        let urls = if is_member { "" } else { header_text(headers, PEER_URLS).unwrap_or_default() };
        let urls_suffix = if urls.is_empty() { String::new() } else { format!(" as {urls}") };
        let name = self.known_members.name(caller);
        self.record_mismatch(
            if is_member { caller } else { NO_MEMBER },
            &format!("rejected {name}, connecting from {}{urls_suffix}: {reason}", from.ip()),
        );
    }

    /// Checks the identity in the headers of a response from the URL of `peer`.
    pub(super) fn log_response_mismatch(&self, peer: NodeId, url: &Url, headers: &HeaderMap) {
        let other_cluster = header_text(headers, CLUSTER_ID)
            .is_some_and(|id| id != format!("{:x}", self.identity.cluster));
        if other_cluster {
            let name = self.known_members.name(peer);
            self.record_mismatch(
                peer,
                &format!(
                    "rejected {name}, responding at {url}: {}",
                    self.describe_cluster_mismatch(headers)
                ),
            );
        }
        // Bitnami's start script deletes the data directory if it finds this error, so one
        // misconfigured peer must not cause it.
        let members = &self.known_members;
        if let Some(peers) = self.rejected_peers.set_other_cluster(peer, other_cluster)
            && peers.into_iter().filter(|&peer| members.is_member(peer)).count()
                > members.member_count() / 2
        {
            warn!(
                error = "cluster ID mismatch",
                "a majority of the members' addresses belong to another cluster"
            );
        }
    }

    /// Logs that `peer` rejected this member, or vice versa, because of an identity or version
    /// mismatch.
    pub(super) fn log_dial_mismatch(&self, peer: NodeId, url: &Url, reason: &str) {
        self.record_mismatch(
            peer,
            &format!(
                "cannot communicate with {}, expected at {url}: {reason}",
                self.known_members.name(peer)
            ),
        );
    }

    fn describe_cluster_mismatch(&self, headers: &HeaderMap) -> String {
        format!(
            "it belongs to cluster {}, but this member belongs to cluster {:x}. The cluster id is \
             derived from the URLs in --initial-cluster and from --initial-cluster-token at a \
             member's first start. Compare these flags on both members, and check the address; see \
             docs/problems.md#keep-clusters-apart",
            header_text(headers, CLUSTER_ID).unwrap_or("(none)"),
            self.identity.cluster
        )
    }

    fn record_mismatch(&self, peer: NodeId, reason: &str) {
        if self.rejected_peers.record(peer, RejectionKind::Mismatch, reason) {
            warn!(%peer, "{reason}");
        }
    }
}

fn describe_version_mismatch(headers: &HeaderMap) -> String {
    format!(
        "it reports etcd {} and requires peers of {} or later, while this member reports {SERVER} \
         and requires {MIN_CLUSTER} or later",
        header_text(headers, SERVER_VERSION).unwrap_or("2.0.0"),
        header_text(headers, MIN_CLUSTER_VERSION).unwrap_or("2.0.0"),
    )
}

/// Returns a header's value, truncated for quoting, if it is text.
fn header_text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let header_text = headers.get(name)?.to_str().ok()?;
    // The value is ASCII, so any index is a character boundary.
    Some(&header_text[..header_text.len().min(QUOTED_BYTES_MAX)])
}
