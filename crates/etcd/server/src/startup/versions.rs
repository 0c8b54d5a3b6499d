//! Requests the peers' etcd versions, and keeps a member out of a cluster that is newer than supported.

use super::config::Config;
use super::error::StartError;
use super::peer::http::HttpClient;
use etcd_migrate::data_dir::inspect_data_dir;
use etcd_migrate::import;
use etcd_storage::layout::Contents;
use etcd_wire::json::{self, Versions};
use etcd_wire::peer::http::VERSION;
use etcd_wire::url::Url;
use etcd_wire::version::{UnsupportedVersion, Version, check_supported};
use futures_util::future::join_all;
use keyspace::Member;
use std::time::Duration;
use tls::{Connector, Settings};

/// Timeout for a request to `/version`.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Runs the version check of a first start without starting. Blocks, and must not be called from a runtime.
pub fn check_versions(config: &Config) -> Result<(), StartError> {
    let trust_any_server = config.peer_auto_tls.is_some() && config.peer_tls.own.is_none();
    let connector = Connector::new(Settings { trust_any_server, ..config.peer_tls.clone() }, None)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(StartError::Thread)?;
    let checked = runtime.block_on(check_first_start(config, &HttpClient::new(connector, config.dial_timeout())));
    // Do not wait for name lookups.
    runtime.shutdown_background();
    checked
}

/// Before a bootstrap, a join or an import writes anything: checks Go etcd's data, and the reachable peers of `--initial-cluster`.
pub(crate) async fn check_first_start(config: &Config, client: &HttpClient) -> Result<(), StartError> {
    match inspect_data_dir(&config.data_dir)? {
        Contents::Current | Contents::Legacy | Contents::Migrating => return Ok(()),
        Contents::Empty => {}
        Contents::GoEtcd => import::preflight(&config.data_dir)?,
    }
    let peers = config.initial_cluster.iter().filter(|member| member.name != config.name);
    Ok(check_peers(client, peers.flat_map(|member| &member.peer_urls)).await?)
}

/// Rejects the first of these peers that is too new, or whose cluster is.
pub(crate) async fn check_peers(client: &HttpClient, urls: impl IntoIterator<Item = &Url>) -> Result<(), UnsupportedVersion> {
    let check = async |url| {
        let Some(Versions { server, cluster }) = request(client, url).await else { return Ok(()) };
        check_supported(format_args!("the cluster at {url}"), &cluster)?;
        check_supported(format_args!("the member at {url}"), &server)
    };
    join_all(urls.into_iter().map(check)).await.into_iter().collect()
}

/// The version that a member runs; `None` if it does not respond.
pub(crate) async fn server_version(client: &HttpClient, member: &Member) -> Option<Version> {
    for url in member.peer_urls.iter().filter_map(|url| Url::parse(url).ok()) {
        if let Some(versions) = request(client, &url).await {
            return Version::parse(&versions.server);
        }
    }
    None
}

async fn request(client: &HttpClient, url: &Url) -> Option<Versions> {
    let (_, body) = client.get(url, VERSION, TIMEOUT).await.ok()?;
    json::from_slice("a version", &body).ok()
}
