//! The HTTP headers in which members identify themselves to each other.

use consensus::NodeId;
use etcd_wire::peer::http::{CLUSTER_ID, MIN_CLUSTER_VERSION, PEER_URLS, Refusal, SERVER_FROM, SERVER_VERSION, check};
use etcd_wire::url::Url;
use etcd_wire::version::{MIN_CLUSTER, SERVER};
use hyper::header::{HeaderMap, HeaderValue};
use std::sync::{Arc, RwLock, RwLockReadGuard};

/// Ours: differs whenever the member's process is another than before. Go members neither send nor mind it.
const INCARNATION: &str = "x-quorate-incarnation";

/// Ours: where the process listens for other members. Another than `X-PeerURLs` if it runs on a copy of a member's folder.
pub(crate) const LISTENS: &str = "x-quorate-listens";

/// Quorate's own header: the log index as of which the sender knows `X-PeerURLs`. The URLs with the higher index win.
const URLS_AS_OF: &str = "x-quorate-urls-as-of";

/// The peer URLs of a member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PeerUrlsAtIndex {
    pub(crate) urls: Vec<Url>,
    /// Up to which entry of the log that is known.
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
    /// A member that others find at `peer_urls`, as of the entry `as_of`, and whose process listens for them at `listens`.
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

    /// This member is found at `urls`, as of the entry `as_of`.
    pub(super) fn move_to(&self, urls: &[Url], as_of: u64) {
        let mut known = self.peer_urls.write().expect("nobody panics while holding it");
        // Until it has read of itself in the log, it knows its URLs from its start.
        if !urls.is_empty() {
            known.urls = urls.to_vec();
        }
        known.as_of = as_of;
    }

    /// Up to which entry of the log this member knows the members' URLs.
    pub(super) fn urls_as_of(&self) -> u64 {
        self.peer_urls().as_of
    }

    fn peer_urls(&self) -> RwLockReadGuard<'_, PeerUrlsAtIndex> {
        self.peer_urls.read().expect("nobody panics while holding it")
    }

    /// The headers of a request to another member.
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

    /// The headers of an answer on `/raft*`; streams say the version, too.
    pub(crate) fn put_on_answer(&self, headers: &mut HeaderMap, stream: bool) {
        self.put_cluster(headers);
        if stream {
            headers.insert(SERVER_VERSION, HeaderValue::from_static(SERVER));
            headers.insert(INCARNATION, text(&format_args!("{:x}", self.incarnation)));
        }
    }

    /// Says which cluster is meant, and nothing of who says it.
    pub(crate) fn put_cluster(&self, headers: &mut HeaderMap) {
        headers.insert(CLUSTER_ID, text(&format_args!("{:x}", self.cluster)));
    }

    /// Whether a request with these headers comes from a member of this cluster that can work with this one.
    pub(crate) fn check(&self, headers: &HeaderMap) -> Result<(), Refusal> {
        // A header that is no text is one that says nonsense, not one that is missing.
        let said = |name| headers.get(name).map(|value| value.to_str().unwrap_or(""));
        check(said(SERVER_VERSION), said(MIN_CLUSTER_VERSION), said(CLUSTER_ID), self.cluster)
    }
}

/// What the other side says of its process; 0 if it does not.
pub(crate) fn incarnation(headers: &HeaderMap) -> u64 {
    headers.get(INCARNATION).and_then(|value| u64::from_str_radix(value.to_str().ok()?, 16).ok()).unwrap_or(0)
}

/// Where the sender of these headers says that it is found. Go members do not say as of when.
pub(crate) fn urls_said(headers: &HeaderMap) -> Option<PeerUrlsAtIndex> {
    let said = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let urls: Vec<Url> = said(PEER_URLS)?.split(',').map(Url::parse).collect::<Result<_, _>>().ok()?;
    Some(PeerUrlsAtIndex { urls, as_of: said(URLS_AS_OF).and_then(|index| index.parse().ok()).unwrap_or(0) })
}

fn joined(urls: &[Url]) -> String {
    urls.iter().map(Url::as_str).collect::<Vec<_>>().join(",")
}

fn text(value: &impl ToString) -> HeaderValue {
    // URLs may hold what no header can; then the header says nothing.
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
