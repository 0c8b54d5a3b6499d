//! Requests the peers' etcd versions.

use super::http::HttpClient;
use etcd_wire::json::{self, Versions};
use etcd_wire::peer::http::VERSION;
use etcd_wire::url::Url;
use etcd_wire::version::{UnsupportedVersion, Version, check_supported};
use futures_util::future::join_all;
use keyspace::{GoRelease, Member};
use std::time::Duration;

/// Timeout for a request to `/version` that delays a start or a client, and whose response is
/// optional.
pub(crate) const SHORT_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for a request that decides a version. It matches Go etcd's.
pub(crate) const NEGOTIATION_TIMEOUT: Duration = Duration::from_secs(7);

/// Fails if any peer reports a server or cluster version that is too new. Returns the oldest
/// release among the Go members.
pub(crate) async fn check_peers(
    client: &HttpClient,
    urls: impl IntoIterator<Item = &Url>,
) -> Result<Option<GoRelease>, UnsupportedVersion> {
    let check = async |url| {
        let Some(Versions { server, cluster, quorate, .. }) =
            request(client, url, SHORT_TIMEOUT).await
        else {
            return Ok(None);
        };
        check_supported(format_args!("the cluster at {url}"), &cluster)?;
        check_supported(format_args!("the member at {url}"), &server)?;
        if quorate.is_some() {
            return Ok(None);
        }
        Ok(Version::parse(&server).and_then(Version::go_release))
    };
    let releases: Result<Vec<_>, _> =
        join_all(urls.into_iter().map(check)).await.into_iter().collect();
    Ok(releases?.into_iter().flatten().min())
}

/// The versions that a member reports; `None` if it does not respond within the
/// [scaled](HttpClient::scaled) timeout.
pub(crate) async fn member_versions(
    client: &HttpClient,
    member: &Member,
    timeout: Duration,
) -> Option<Versions> {
    for url in member.peer_urls.iter().filter_map(|url| Url::parse(url).ok()) {
        if let Some(versions) = request(client, &url, timeout).await {
            return Some(versions);
        }
    }
    None
}

async fn request(client: &HttpClient, url: &Url, timeout: Duration) -> Option<Versions> {
    let (_, body) = client.get(url, VERSION, client.scaled(timeout)).await.ok()?;
    json::from_slice("a version", &body).ok()
}
