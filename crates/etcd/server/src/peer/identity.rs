//! The HTTP headers in which members identify themselves to each other.

use consensus::{DirIds, NodeId};
use etcd_wire::peer::http::{
    CLUSTER_ID, MIN_CLUSTER_VERSION, PEER_URLS, Rejection, SERVER_FROM, SERVER_VERSION, check,
    parse_id,
};
use etcd_wire::url::{Address, Url};
use etcd_wire::version::{MIN_CLUSTER, SERVER, Version};
use hyper::header::{HOST, HeaderMap, HeaderValue};
use identity::{Claim, History, PodName};
use keyspace::GoRelease;
use runtime::own_pod;
use std::sync::{Arc, RwLock, RwLockReadGuard};

/// Quorate extension: a value that changes with every process start. Go members do not send it and
/// ignore it.
const INCARNATION: &str = "x-quorate-incarnation";
/// Announces that the sender accepts proposals that are bound to a term.
const BOUND_PROPOSALS: &str = "x-quorate-bound-proposals";
/// Announces that the sender accepts ReadIndex requests that are bound to a term.
const BOUND_READS: &str = "x-quorate-bound-reads";
/// Announces that the sender exchanges reports of what each member has synced.
const REPORTS: &str = "x-quorate-reports";
/// Identifies release 0.3.0. No other release sends it.
const LOCK_CLAIMS: &str = "x-quorate-lock-claims";

/// Quorate extension: the process's peer listen URLs. They differ from `X-PeerURLs` if it runs on a
/// copy of a member's data directory.
pub(crate) const LISTEN_URLS: &str = "x-quorate-listens";

/// Quorate extension: the log index as of which `X-PeerURLs` is valid. The URLs with the higher
/// index win.
const URLS_AS_OF: &str = "x-quorate-urls-as-of";

/// Quorate extension: the sender's [`PodName`], or `none`.
const POD: &str = "x-quorate-pod-name";

/// Quorate extension: the id of the member that responds.
const RESPONDER: &str = "x-quorate-member";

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
    listen_urls: String,
    pod: Option<PodName>,
}

impl Identity {
    /// `peer_urls` are the advertised URLs as of log index `as_of`.
    pub(crate) fn new(
        me: NodeId,
        cluster: u64,
        incarnation: u64,
        (peer_urls, as_of): (&[Url], u64),
        listen_urls: &[Url],
    ) -> Identity {
        let peer_urls = Arc::new(RwLock::new(PeerUrlsAtIndex { urls: peer_urls.to_vec(), as_of }));
        Identity {
            me,
            cluster,
            incarnation,
            peer_urls,
            listen_urls: join_urls(listen_urls),
            pod: own_pod::find(),
        }
    }

    /// Updates the advertised URLs as of log index `as_of`.
    pub(super) fn set_peer_urls(&self, urls: &[Url], as_of: u64) {
        let mut current = self.peer_urls.write().expect("lock poisoned");
        // Keep the startup URLs until this member appears in the log.
        if !urls.is_empty() {
            current.urls = urls.to_vec();
        }
        current.as_of = as_of;
    }

    /// Returns the log index as of which this member knows the peer URLs.
    pub(super) fn urls_as_of(&self) -> u64 {
        self.peer_urls().as_of
    }

    fn peer_urls(&self) -> RwLockReadGuard<'_, PeerUrlsAtIndex> {
        self.peer_urls.read().expect("lock poisoned")
    }

    pub(crate) fn add_request_headers(&self, headers: &mut HeaderMap) {
        headers.insert(SERVER_FROM, header_value(&self.me));
        headers.insert(SERVER_VERSION, HeaderValue::from_static(SERVER));
        headers.insert(MIN_CLUSTER_VERSION, HeaderValue::from_static(MIN_CLUSTER));
        self.add_cluster_id(headers);
        self.add_process(headers);
        let PeerUrlsAtIndex { urls, as_of } = &*self.peer_urls();
        headers.insert(PEER_URLS, header_value(&join_urls(urls)));
        headers.insert(URLS_AS_OF, header_value(as_of));
        headers.insert(LISTEN_URLS, header_value(&self.listen_urls));
        self.add_pod(headers);
    }

    pub(super) fn add_pod(&self, headers: &mut HeaderMap) {
        headers
            .insert(POD, self.pod.as_ref().map_or(HeaderValue::from_static("none"), header_value));
    }

    pub(super) fn with_dir_ids(&self, dir_ids: DirIds) -> identity::Identity {
        let history = History { cluster: Some(self.cluster), dir_ids, ..History::default() };
        identity::Identity { member: self.me, history, pod: self.pod.clone() }
    }

    /// Whether the sender of a request says that it has no pod name, although the member at `hosts`
    /// is a pod.
    pub(super) fn is_outside_pod(&self, headers: &HeaderMap, hosts: &[&str]) -> bool {
        headers.contains_key(POD)
            && pod(headers).is_none()
            && self.pod.as_ref().is_some_and(|own| own.has_member(hosts))
    }

    /// Adds the headers of a `/raft*` response. Those to streams and probes also carry the version,
    /// member id and incarnation.
    pub(crate) fn add_response_headers(&self, headers: &mut HeaderMap, stream: bool) {
        self.add_cluster_id(headers);
        if stream {
            headers.insert(SERVER_VERSION, HeaderValue::from_static(SERVER));
            headers.insert(RESPONDER, header_value(&self.me));
            self.add_process(headers);
        }
    }

    fn add_process(&self, headers: &mut HeaderMap) {
        headers.insert(INCARNATION, header_value(&format_args!("{:x}", self.incarnation)));
        headers.insert(BOUND_PROPOSALS, HeaderValue::from_static("1"));
        headers.insert(BOUND_READS, HeaderValue::from_static("1"));
        headers.insert(REPORTS, HeaderValue::from_static("1"));
    }

    /// Adds the cluster id without identifying the sender.
    pub(crate) fn add_cluster_id(&self, headers: &mut HeaderMap) {
        headers.insert(CLUSTER_ID, header_value(&format_args!("{:x}", self.cluster)));
    }

    /// Checks that a request comes from a compatible member of this cluster.
    pub(crate) fn check(&self, headers: &HeaderMap) -> Result<(), Rejection> {
        // Treat a non-text header as invalid rather than missing.
        let header = |name| headers.get(name).map(|value| value.to_str().unwrap_or(""));
        check(header(SERVER_VERSION), header(MIN_CLUSTER_VERSION), header(CLUSTER_ID), self.cluster)
    }
}

/// Reads the claim in a request or response that should be `peer`'s. The handlers check the id of a
/// request's recipient.
pub(super) fn claim(peer: NodeId, headers: &HeaderMap, dir_ids: DirIds) -> Claim {
    let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let history = History {
        cluster: header(CLUSTER_ID).and_then(parse_id).map(|id| id.0),
        dir_ids,
        ..History::default()
    };
    let member = responder(headers).unwrap_or(peer);
    let recipient_host =
        header(HOST.as_str()).and_then(|authority| authority.split(':').next()).map(str::to_owned);
    Claim {
        recipient_host,
        ..Claim::new(identity::Identity { member, history, pod: pod(headers) })
    }
}

/// The member that sent a response, if it runs Quorate.
pub(super) fn responder(headers: &HeaderMap) -> Option<NodeId> {
    parse_id(headers.get(RESPONDER)?.to_str().ok()?)
}

fn pod(headers: &HeaderMap) -> Option<PodName> {
    PodName::parse(headers.get(POD)?.to_str().ok()?)
}

pub(super) fn hosts(urls: &[Url]) -> impl Iterator<Item = &str> {
    urls.iter().filter_map(|url| match url.address() {
        Address::Tcp { host, .. } => Some(host.as_str()),
        Address::Unix(_) => None,
    })
}

/// Whether a request is for another pod, which had this one's address.
pub(super) fn is_misdirected(own: &Identity, headers: &HeaderMap) -> bool {
    let claim = claim(own.me, headers, DirIds::default());
    own.with_dir_ids(DirIds::default()).verify(&claim, own.me, &[])
        == Err(identity::Stranger::Misdirected)
}

/// Returns the sender's incarnation, or 0 if it sent none.
pub(crate) fn incarnation(headers: &HeaderMap) -> u64 {
    headers
        .get(INCARNATION)
        .and_then(|value| u64::from_str_radix(value.to_str().ok()?, 16).ok())
        .unwrap_or(0)
}

/// Whether a stream's request or response is from a Quorate release older than 0.4.0. Bound reads
/// came with 0.3.0.
pub(super) fn is_outdated(headers: &HeaderMap) -> bool {
    incarnation(headers) != 0
        && (headers.contains_key(LOCK_CLAIMS) || !headers.contains_key(BOUND_READS))
}

/// Returns the sender's release, if it runs a supported Go etcd.
pub(crate) fn go_release(headers: &HeaderMap) -> Option<GoRelease> {
    if incarnation(headers) != 0 {
        return None;
    }
    let version = headers.get(SERVER_VERSION)?;
    Version::parse(version.to_str().ok()?)?.go_release()
}

/// The additions to etcd's Raft messages that a peer accepts, and the stamp that its entries need.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RaftExtensions {
    pub(crate) bound_proposals: bool,
    pub(crate) bound_reads: bool,
    pub(crate) reports: bool,
    pub(crate) go_release: Option<GoRelease>,
}

impl RaftExtensions {
    pub(super) fn announced_in(headers: &HeaderMap) -> RaftExtensions {
        RaftExtensions {
            bound_proposals: headers.contains_key(BOUND_PROPOSALS),
            bound_reads: headers.contains_key(BOUND_READS),
            reports: headers.contains_key(REPORTS),
            go_release: go_release(headers),
        }
    }
}

/// Returns the sender's advertised URLs. Go members send no index.
pub(crate) fn advertised_urls(headers: &HeaderMap) -> Option<PeerUrlsAtIndex> {
    let header = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let urls: Vec<Url> =
        header(PEER_URLS)?.split(',').map(Url::parse).collect::<Result<_, _>>().ok()?;
    Some(PeerUrlsAtIndex {
        urls,
        as_of: header(URLS_AS_OF).and_then(|index| index.parse().ok()).unwrap_or(0),
    })
}

fn join_urls(urls: &[Url]) -> String {
    urls.iter().map(Url::as_str).collect::<Vec<_>>().join(",")
}

fn header_value(value: &impl ToString) -> HeaderValue {
    // A URL may contain characters that are invalid in a header. Send an empty value in that case.
    HeaderValue::from_str(&value.to_string()).unwrap_or(HeaderValue::from_static(""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_quorate_before_0_4_0_is_outdated() {
        let releases: [(&str, &[&'static str], bool); 5] = [
            ("Go etcd", &[], false),
            ("0.1.0", &[INCARNATION], true),
            ("0.2.0", &[INCARNATION, BOUND_PROPOSALS], true),
            ("0.3.0", &[INCARNATION, BOUND_PROPOSALS, BOUND_READS, LOCK_CLAIMS], true),
            ("0.4.0", &[INCARNATION, BOUND_PROPOSALS, BOUND_READS], false),
        ];
        for (release, names, expected) in releases {
            let mut headers = HeaderMap::new();
            for &name in names {
                headers.insert(name, HeaderValue::from_static("1"));
            }
            assert_eq!(is_outdated(&headers), expected, "{release}");
        }

        let mut headers = HeaderMap::new();
        Identity::new(NodeId(1), 2, 3, (&[], 0), &[]).add_request_headers(&mut headers);
        assert!(!is_outdated(&headers));
    }

    #[test]
    fn check_accepts_only_compatible_members_of_same_cluster() {
        let ours =
            Identity::new(NodeId(0x8211_f1d0_f64f_3269), 0xef37_ad9d_c622_a7c4, 7, (&[], 0), &[]);
        let mut headers = HeaderMap::new();
        ours.add_request_headers(&mut headers);
        assert_eq!(headers[SERVER_FROM], "8211f1d0f64f3269");
        assert_eq!(headers[CLUSTER_ID], "ef37ad9dc622a7c4");
        assert_eq!(incarnation(&headers), 7);
        assert_eq!(ours.check(&headers), Ok(()));

        let theirs = Identity::new(NodeId(1), 2, 3, (&[], 0), &[]);
        assert_eq!(theirs.check(&headers), Err(Rejection::ClusterIdMismatch));
        headers.insert(SERVER_VERSION, HeaderValue::from_static("2.3.8"));
        assert_eq!(ours.check(&headers), Err(Rejection::IncompatibleVersion));
        headers.remove(SERVER_VERSION);
        assert_eq!(ours.check(&headers), Err(Rejection::IncompatibleVersion));
    }
}
