//! Discovers the initial members at a member's first start.

mod client;
mod dns;
mod registry;

use crate::config::{Config, Discovery};
use crate::error::StartError;
use etcd_wire::bootstrap::MemberSpec;
use tracing::info;

/// Returns `config` with the discovered members as its initial cluster.
pub(super) async fn discover(config: &Config) -> Result<Config, StartError> {
    let mut config = config.clone();
    let me = MemberSpec {
        name: config.name.clone(),
        peer_urls: config.initial_advertise_peer_urls.clone(),
    };
    config.initial_cluster = match &config.discovery {
        None => return Ok(config),
        Some(Discovery::Dns { domain, suffix }) => dns::members(domain, suffix, me)
            .await
            .map_err(|error| StartError::Discovery(error.to_string()))?,
        Some(Discovery::Service(service)) => {
            config.initial_cluster_token.clone_from(&service.token);
            registry::join(service, &me).await?
        }
    };

    info!(cluster = format_members(&config.initial_cluster), "discovered the initial members");
    if let Some(domain) = &config.peer_tls.server_name
        && config.initial_advertise_peer_urls.iter().any(|url| url.is_secure())
        && config.peer_auto_tls.is_none()
    {
        info!(
            "peer certificates must be valid for {domain}, because --peer-trusted-ca-file is not \
             set"
        );
    }
    Ok(config)
}

/// Formats members as a value of `--initial-cluster`.
fn format_members<'a>(members: impl IntoIterator<Item = &'a MemberSpec>) -> String {
    let pairs = members
        .into_iter()
        .flat_map(|member| member.peer_urls.iter().map(|url| format!("{}={url}", member.name)));
    pairs.collect::<Vec<_>>().join(",")
}
