//! Joins an existing cluster at a member's first start.
//!
//! The member must already have been added ([`crate::cluster::membership`]), and fetches its id
//! from a peer. Its log starts empty; the leader sends the whole log or a snapshot.

use super::bootstrap::already_bootstrapped;
use crate::config::Config;
use crate::error::{FatalError, StartError};
use crate::peer::http::{HttpClient, describe_response};
use crate::peer::known_members;
use crate::peer::member_list::StoredMemberList;
use crate::peer::version::check_peers;
use consensus::{HardState, NodeId};
use etcd_migrate::initial_cluster::urls_match;
use etcd_storage::{BlankDir, OpenedMemberDir};
use etcd_wire::json::{self, Member};
use etcd_wire::peer::http::{CLUSTER_ID, HAS_DATA, MEMBERS_WAIT, parse_id};
use etcd_wire::url::Url;
use std::time::Duration;
use storage::Identity;
use tokio::time::{Instant, sleep};
use tracing::info;

const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Initializes a member in an empty data directory and returns it with the membership.
pub(crate) async fn join(
    blank: BlankDir,
    config: &Config,
    client: &HttpClient,
) -> Result<(OpenedMemberDir, StoredMemberList), StartError> {
    let config = &super::discovery::discover(config).await?;
    let ClusterInfo { cluster, members, me } = fetch_cluster_info(config, client).await?;
    let identity = Identity::of(cluster, me);

    info!(%identity, members = members.len(), "joining a cluster");
    let created = blank.create_keyspace(
        identity,
        HardState::default(),
        Vec::new(),
        config.data_file_options(),
    );

    let members = members.into_iter().map(|member| keyspace::Member {
        id: member.id,
        name: member.name,
        peer_urls: member.peer_urls,
        client_urls: member.client_urls,
        is_learner: member.is_learner,
        becomes_voter: false,
    });
    Ok((created.map_err(FatalError::from)?, StoredMemberList::of(members)))
}

/// A peer's description of the cluster.
struct ClusterInfo {
    cluster: u64,
    members: Vec<Member>,
    me: NodeId,
}

async fn fetch_cluster_info(
    config: &Config,
    client: &HttpClient,
) -> Result<ClusterInfo, StartError> {
    let own_urls = &config.initial_advertise_peer_urls;
    let others = config
        .initial_cluster
        .iter()
        .flat_map(|member| &member.peer_urls)
        .filter(|url| !own_urls.contains(url));
    let others: Vec<&Url> = others.collect();
    if others.is_empty() {
        return Err(StartError::Joining(
            "--initial-cluster lists no other member; use the value printed by `quorate member \
             add`"
                .to_owned(),
        ));
    }

    let timeout = config.member_list_timeout();
    let mut deadline = Instant::now() + timeout;
    let mut has_logged = false;
    loop {
        let mut failures = Vec::new();
        for &url in &others {
            match client.get(url, MEMBERS_WAIT, timeout).await {
                // A running peer is worth waiting for, because a Go peer would have responded
                // without a leader.
                Ok((head, body)) if head.headers().contains_key(HAS_DATA) => {
                    deadline = Instant::now() + timeout;
                    if !std::mem::replace(&mut has_logged, true) {
                        info!(
                            "waiting for the member list of {url}: {}",
                            describe_response(head.status(), &body)
                        );
                    }
                }
                Ok((head, body)) => {
                    let cluster = head
                        .headers()
                        .get(CLUSTER_ID)
                        .and_then(|id| id.to_str().ok())
                        .and_then(parse_id);
                    let members =
                        json::from_slice::<Vec<Member>>("members", &body).unwrap_or_default();
                    // A peer that has only just bootstrapped does not know yet which members ran
                    // before.
                    let has_started_member =
                        members.iter().any(|member| !member.client_urls.is_empty());
                    let (Some(NodeId(cluster)), true) = (cluster, has_started_member) else {
                        failures.push(format!("{url}: lists no started member"));
                        continue;
                    };

                    let me = find_own_id(config, &members, url)?;
                    let knows_dir_id = known_members::parse_dir_ids(head.headers())
                        .is_some_and(|dir_ids| dir_ids.get(me).is_some());
                    let started = members
                        .iter()
                        .any(|member| member.id == me.0 && !member.client_urls.is_empty());
                    if knows_dir_id || started {
                        return Err(already_bootstrapped(config, me, url));
                    }

                    check_peers(client, [url]).await?;
                    return Ok(ClusterInfo { cluster, members, me });
                }
                Err(error) => failures.push(format!("{url}: {error}")),
            }
        }

        if Instant::now() >= deadline {
            let reason = format!(
                "cannot fetch the member list from any member in --initial-cluster ({})",
                failures.join("; ")
            );
            return Err(StartError::Joining(reason));
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Finds this member's id in `members` by its peer URLs.
fn find_own_id(config: &Config, members: &[Member], peer_url: &Url) -> Result<NodeId, StartError> {
    let own_urls = &config.initial_advertise_peer_urls;
    let listed = |member: &&Member| {
        let urls: Vec<Url> =
            member.peer_urls.iter().filter_map(|url| Url::parse(url).ok()).collect();
        urls_match(&urls, own_urls)
    };
    if let Some(me) = members.iter().find(listed) {
        return Ok(NodeId(me.id));
    }

    let urls = own_urls.iter().map(Url::as_str).collect::<Vec<_>>().join(",");
    let known =
        members.iter().map(|member| member.peer_urls.join(",")).collect::<Vec<_>>().join(", ");
    Err(StartError::Joining(format!(
        "the cluster at {peer_url} has no member with the peer URL {urls} (it has {known}); add \
         this member first: `quorate member add {} --peer-urls={urls}`",
        config.name
    )))
}
