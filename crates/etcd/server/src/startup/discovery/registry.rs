//! etcd's v3 discovery protocol. The members meet under these keys of another cluster:
//!
//! ```text
//!   /_etcd/registry/TOKEN/_config/size    the number of members, written by the operator
//!   /_etcd/registry/TOKEN/members/ID      name=URL[,name=URL…], written by each member
//! ```
//!
//! The first `size` members, by create revision, form the cluster. Registering again keeps a
//! member's position.

use super::client::{Client, ServiceError};
use super::format_members;
use crate::config::DiscoveryService;
use crate::error::StartError;
use etcd_wire::bootstrap::{MemberSpec, member_id, parse_initial_cluster};
use etcd_wire::url::Url;
use std::num::NonZeroUsize;
use std::time::Duration;
use tls::{Connector, Settings};
use tokio::time::sleep;
use tracing::{info, warn};

/// Interval between reads of the registered members.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Delay after all endpoints have failed.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Registers this member, and waits until the cluster is complete. Retries for as long as the
/// service is unavailable.
pub(super) async fn join(
    service: &DiscoveryService,
    me: &MemberSpec,
) -> Result<Vec<MemberSpec>, StartError> {
    let tls =
        Connector::new(Settings { application_protocols: &["h2"], ..service.tls.clone() }, None)?;
    loop {
        for endpoint in &service.endpoints {
            let attempt = async {
                register(&Client::connect(service, endpoint, &tls).await?, &service.token, me).await
            };
            match attempt.await {
                Ok(members) => return Ok(members),
                Err(ServiceError::Rejected(reason)) => return Err(StartError::Discovery(reason)),
                Err(ServiceError::Unavailable(reason)) => {
                    warn!(%endpoint, error = tls.last_alert().unwrap_or(reason), "retry connecting to discovery service");
                }
            }
        }
        sleep(RETRY_DELAY).await;
    }
}

async fn register(
    client: &Client,
    token: &str,
    me: &MemberSpec,
) -> Result<Vec<MemberSpec>, ServiceError> {
    let directory = format!("/_etcd/registry/{}", token.trim_matches('/'));
    let size = cluster_size(client, &format!("{directory}/_config/size")).await?;
    let own_key = format!(
        "{directory}/members/{:x}",
        member_id(me.peer_urls.iter().map(Url::as_str), token, None).0
    );
    let own_entry = (own_key, format_members([me]));

    let mut logged_count = 0;
    loop {
        // `0` follows `/` in ASCII.
        let mut entries = client
            .range(&format!("{directory}/members/"), &format!("{directory}/members0"))
            .await?;
        entries.retain(|(_, value)| value.contains('='));
        entries.truncate(size);
        if entries.len() == size && entries.iter().all(|(key, _)| *key != own_entry.0) {
            return Err(ServiceError::Rejected(format!(
                "cluster is full: {size} other members have registered with \
                 --discovery-token={token}; add this member with `member add`, or use a new token \
                 for a new cluster"
            )));
        }

        if !entries.contains(&own_entry) {
            client.put(&own_entry.0, &own_entry.1).await?;
        } else if entries.len() == size {
            return parse_members(&entries);
        } else if logged_count != entries.len() {
            logged_count = entries.len();
            info!(
                cluster_size = size,
                found_peers = logged_count,
                "waiting for peers from discovery service"
            );
        }

        sleep(POLL_INTERVAL).await;
    }
}

async fn cluster_size(client: &Client, key: &str) -> Result<usize, ServiceError> {
    let problem = match client.range(key, "").await?.first() {
        Some((_, value)) => match value.trim().parse::<NonZeroUsize>() {
            Ok(size) => return Ok(size.get()),
            Err(_) => format!("size key is bad ({value:?})"),
        },
        None => "size key not found".to_owned(),
    };
    Err(ServiceError::Rejected(format!(
        "{problem}; store the number of members in the discovery service: `etcdctl put {} 3`",
        cli::text::shell_word(key)
    )))
}

fn parse_members(entries: &[(String, String)]) -> Result<Vec<MemberSpec>, ServiceError> {
    let list = entries.iter().map(|(_, value)| value.as_str()).collect::<Vec<_>>().join(",");
    match parse_initial_cluster(&list) {
        Ok(members) if members.len() == entries.len() => Ok(members),
        Ok(_) => Err(ServiceError::Rejected(format!(
            "duplicate name among the registered members {list}; set a unique --name on each member"
        ))),
        Err(error) => {
            Err(ServiceError::Rejected(format!("invalid registered members {list}: {error}")))
        }
    }
}
