//! The HTTP headers in which members identify themselves to each other.

use consensus::NodeId;
use etcd_wire::peer::http::{CLUSTER_ID, MIN_CLUSTER_VERSION, PEER_URLS, Refusal, SERVER_FROM, SERVER_VERSION, check};
use etcd_wire::url::Url;
use etcd_wire::version::{MIN_CLUSTER, SERVER};
use hyper::header::{HeaderMap, HeaderValue};
use std::sync::{Arc, RwLock, RwLockReadGuard};

/// Quorate extension: a value that changes with every process start. Go members do not send it and ignore it.
const INCARNATION: &str = "x-quorate-incarnation";

/// Quorate extension: the process's peer listen URLs. They differ from `X-PeerURLs` if it runs on a copy of a member's data
/// directory.
pub(crate) const LISTENS: &str = "x-quorate-listens";

/// Quorate extension: the log index as of which `X-PeerURLs` is valid. The URLs with the higher index win.
const URLS_AS_OF: &str = "x-quorate-urls-as-of";

/// The peer URLs of a member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PeerUrlsAtIndex {
    pub(crate) urls: Vec<Url>,
    /// The log index as of which `urls` is valid.
    pub(super) as_of: u64,
}

/// This member's identity, which it sends on every connection to a peer.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    pub(crate) me: NodeId,
    pub(crate) cluster: u64,
    pub(crate) incarnation: u64,
    peer_urls: Arc<RwLock<PeerUrlsAtIndex>>,
    listens: String,
}

impl Identity {
    /// `peer_urls` are the advertised URLs as of log index `as_of`.
    pub(crate) fn new(
        me: NodeId,
        cluster: u64,
        incarnation: u64,
        (peer_urls, as_of): (&[Url], u64),
        listens: &[Url],
    ) -> Identity {
        let peer_urls = Arc::new(RwLock::new(PeerUrlsAtIndex { urls: peer_urls.to_vec(), as_of }));
        Identity { me, cluster, incarnation, peer_urls, listens: joined(listens) }
    }

    /// Updates the advertised URLs as of log index `as_of`.
    pub(super) fn move_to(&self, urls: &[Url], as_of: u64) {
        let mut known = self.peer_urls.write().expect("lock poisoned");
        // Keep the startup URLs until this member appears in the log.
        if !urls.is_empty() {
            known.urls = urls.to_vec();
        }
        known.as_of = as_of;
    }

    /// Returns the log index as of which this member knows the peer URLs.
    pub(super) fn urls_as_of(&self) -> u64 {
        self.peer_urls().as_of
    }

    fn peer_urls(&self) -> RwLockReadGuard<'_, PeerUrlsAtIndex> {
        self.peer_urls.read().expect("lock poisoned")
    }

    pub(crate) fn put_on_request(&self, headers: &mut HeaderMap) {
        headers.insert(SERVER_FROM, text(&self.me));
        headers.insert(SERVER_VERSION, HeaderValue::from_static(SERVER));
        headers.insert(MIN_CLUSTER_VERSION, HeaderValue::from_static(MIN_CLUSTER));
        self.put_cluster(headers);
        headers.insert(INCARNATION, text(&format_args!("{:x}", self.incarnation)));
        let PeerUrlsAtIndex { urls, as_of } = &*self.peer_urls();
        headers.insert(PEER_URLS, text(&joined(urls)));
        headers.insert(URLS_AS_OF, text(as_of));
        headers.insert(LISTENS, text(&self.listens));
    }

    /// Adds the headers of a `/raft*` response. Stream responses also carry the version and the incarnation.
    pub(crate) fn put_on_answer(&self, headers: &mut HeaderMap, stream: bool) {
        self.put_cluster(headers);
        if stream {
            headers.insert(SERVER_VERSION, HeaderValue::from_static(SERVER));
            headers.insert(INCARNATION, text(&format_args!("{:x}", self.incarnation)));
        }
    }

    /// Adds the cluster id without identifying the sender.
    pub(crate) fn put_cluster(&self, headers: &mut HeaderMap) {
        headers.insert(CLUSTER_ID, text(&format_args!("{:x}", self.cluster)));
    }

    /// Checks that a request comes from a compatible member of this cluster.
    pub(crate) fn check(&self, headers: &HeaderMap) -> Result<(), Refusal> {
        // Treat a non-text header as invalid rather than missing.
        let said = |name| headers.get(name).map(|value| value.to_str().unwrap_or(""));
        check(said(SERVER_VERSION), said(MIN_CLUSTER_VERSION), said(CLUSTER_ID), self.cluster)
    }
}

/// Returns the sender's incarnation, or 0 if it sent none.
pub(crate) fn incarnation(headers: &HeaderMap) -> u64 {
    headers.get(INCARNATION).and_then(|value| u64::from_str_radix(value.to_str().ok()?, 16).ok()).unwrap_or(0)
}

/// Returns the sender's advertised URLs. Go members send no index.
pub(crate) fn urls_said(headers: &HeaderMap) -> Option<PeerUrlsAtIndex> {
    let said = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let urls: Vec<Url> = said(PEER_URLS)?.split(',').map(Url::parse).collect::<Result<_, _>>().ok()?;
    Some(PeerUrlsAtIndex { urls, as_of: said(URLS_AS_OF).and_then(|index| index.parse().ok()).unwrap_or(0) })
}

fn joined(urls: &[Url]) -> String {
    urls.iter().map(Url::as_str).collect::<Vec<_>>().join(",")
}

fn text(value: &impl ToString) -> HeaderValue {
    // A URL may contain characters that are invalid in a header. Send an empty value in that case.
    HeaderValue::from_str(&value.to_string()).unwrap_or(HeaderValue::from_static(""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_of_one_cluster_welcome_each_other_and_nobody_else() {
        let ours = Identity::new(NodeId(0x8211_f1d0_f64f_3269), 0xef37_ad9d_c622_a7c4, 7, (&[], 0), &[]);
        let mut headers = HeaderMap::new();
        ours.put_on_request(&mut headers);
        assert_eq!(headers[SERVER_FROM], "8211f1d0f64f3269");
        assert_eq!(headers[CLUSTER_ID], "ef37ad9dc622a7c4");
        assert_eq!(incarnation(&headers), 7);
        assert_eq!(ours.check(&headers), Ok(()));

        let theirs = Identity::new(NodeId(1), 2, 3, (&[], 0), &[]);
        assert_eq!(theirs.check(&headers), Err(Refusal::ClusterIdMismatch));
        headers.insert(SERVER_VERSION, HeaderValue::from_static("2.3.8"));
        assert_eq!(ours.check(&headers), Err(Refusal::IncompatibleVersion));
        headers.remove(SERVER_VERSION);
        assert_eq!(ours.check(&headers), Err(Refusal::IncompatibleVersion));
    }
}
