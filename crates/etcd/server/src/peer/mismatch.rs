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
/// So much is repeated of what others say.
const SAID_MAX: usize = 200;

impl TransportState {
    /// Looks at how a caller introduces itself, who is refused for the same reasons.
    pub(crate) fn look_at_caller(&self, headers: &HeaderMap, from: SocketAddr) {
        // Who does not say which member it is may be a person.
        let Some(caller) = said(headers, SERVER_FROM).and_then(parse_id) else { return };
        let to = said(headers, RAFT_TO).unwrap_or_default();
        let why = match self.identity.check(headers) {
            Err(Refusal::IncompatibleVersion) => versions(headers),
            Err(_) => self.clusters(headers),
            Ok(()) if !to.is_empty() && to != self.identity.me.to_string() => {
                format!(
                    "it takes this member for {to}, and this is {}. Does each URL in --initial-cluster lead to its member?",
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
            &format!("{name}, which calls from {}{at}, is kept apart: {why}", from.ip()),
        );
    }

    /// Checks the identity in the headers of a response from the URL of `peer`.
    pub(super) fn look_at_answer(&self, peer: NodeId, url: &Url, headers: &HeaderMap) {
        let other_cluster = said(headers, CLUSTER_ID).is_some_and(|id| id != format!("{:x}", self.identity.cluster));
        if other_cluster {
            let name = self.known_members.name(peer);
            self.apart(peer, &format!("{name}, which answers at {url}, is kept apart: {}", self.clusters(headers)));
        }
    }

    /// `peer` refused this member, or was refused by it, for what it says of itself.
    pub(super) fn refused_by(&self, peer: NodeId, url: &Url, why: &str) {
        self.apart(peer, &format!("{}, or whoever answers at {url}, is kept apart: {why}", self.known_members.name(peer)));
    }

    fn clusters(&self, headers: &HeaderMap) -> String {
        format!(
            "it is of cluster {}, and this member is of cluster {:x}. A cluster's id is made of all URLs in --initial-cluster and of \
             --initial-cluster-token, as they are when a member is first started: compare those of both. The one that was wrong has to begin \
             again, on an empty folder",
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
        "it answers for etcd {} and works with members from {} on, this one answers for {SERVER} and works with members from {MIN_CLUSTER} on",
        said(headers, SERVER_VERSION).unwrap_or("2.0.0"),
        said(headers, MIN_CLUSTER_VERSION).unwrap_or("2.0.0"),
    )
}

/// What a header says, as far as that is text of sensible length.
fn said<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let said = headers.get(name)?.to_str().ok()?;
    // Text in headers is ASCII.
    Some(&said[..said.len().min(SAID_MAX)])
}
