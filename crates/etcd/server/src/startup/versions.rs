//! Prevents a member from joining a cluster whose version is newer than supported.

use crate::config::Config;
use crate::error::StartError;
use crate::peer::http::HttpClient;
use crate::peer::version::check_peers;
use etcd_migrate::data_dir::inspect_data_dir;
use etcd_migrate::import;
use etcd_storage::layout::Contents;
use keyspace::GoRelease;
use tls::{Connector, Settings};

/// Runs the version check of a first start without starting. Blocks, and must not be called from a
/// runtime.
pub fn check_versions(config: &Config) -> Result<(), StartError> {
    let trust_any_server = config.peer_auto_tls.is_some() && config.peer_tls.identity.is_none();
    let connector = Connector::new(
        Settings { insecure_skip_verify: trust_any_server, ..config.peer_tls.clone() },
        None,
    )?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(StartError::Thread)?;
    let checked = runtime
        .block_on(check_first_start(config, &HttpClient::new(connector, config.dial_timeout())));
    // Do not wait for name lookups.
    runtime.shutdown_background();
    checked.map(drop)
}

/// Checks the versions of any Go etcd data and of the reachable `--initial-cluster` peers, before a
/// bootstrap, join or import writes anything. Returns the release of those that run Go etcd.
pub(crate) async fn check_first_start(
    config: &Config,
    client: &HttpClient,
) -> Result<Option<GoRelease>, StartError> {
    match inspect_data_dir(&config.data_dir)? {
        Contents::Current | Contents::Legacy | Contents::Migrating => return Ok(None),
        Contents::Empty => {}
        Contents::GoEtcd => import::preflight(&config.data_dir)?,
    }
    let peers = config.initial_cluster.iter().filter(|member| member.name != config.name);
    Ok(check_peers(client, peers.flat_map(|member| &member.peer_urls)).await?)
}
