//! Bootstraps a new cluster at a member's first start.
//!
//! An empty data directory may mean a lost disk (DESIGN: identity). The member therefore first
//! queries whether its peers know its id, until a quorum has responded. A restarted peer gives a
//! definitive response only after it has caught up with a leader. Known gap: a peer on its own
//! first start also reports that it does not know the id.

use crate::cluster::backup::Site;
use crate::config::Config;
use crate::error::{FatalError, StartError};
use crate::peer::http::HttpClient;
use crate::peer::known_members;
use crate::peer::rejected::RejectedPeers;
use crate::peer::version::check_peers;
use crate::peer_port::StartGate;
use crate::shared::handle::ReplicaHandle;
use consensus::NodeId;
use etcd_migrate::initial_cluster::check_member;
use etcd_storage::{BlankDir, OpenedMemberDir};
use etcd_wire::bootstrap::bootstrap;
use etcd_wire::error::KnownError;
use etcd_wire::json::{self, Member};
use etcd_wire::peer::http::{CLUSTER_ID, HAS_DATA, MEMBERS, MEMBERS_WAIT, STARTING};
use etcd_wire::url::Url;
use hyper::header::HeaderMap;
use std::time::Duration;
use storage::Identity;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};
use tracing::{info, warn};

/// Time for which one round of queries waits for a silent peer, at the default timers. Its query
/// continues in the next round.
const ROUND_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for a query, in member list timeouts. It only ends a connection that is dead.
const QUERY_TIMEOUT_FACTOR: u32 = 4;
/// Delay before querying unresponsive peers again.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Minimum time to wait for a connection from an unlisted peer. Peers dial a missing member every
/// 100 ms.
const DIAL_WAIT_MIN: Duration = Duration::from_millis(300);

/// Bootstraps a member in an empty data directory.
pub(crate) async fn bootstrap_member(
    blank: BlankDir,
    config: &Config,
    client: &HttpClient,
    gate: &StartGate,
) -> Result<OpenedMemberDir, StartError> {
    let config = &super::discovery::discover(config).await?;

    let bootstrap = bootstrap(&config.initial_cluster, &config.initial_cluster_token);
    check_member(&config.initial_cluster, &config.name, &config.initial_advertise_peer_urls)?;
    let me = bootstrap.ids[&config.name];
    let identity = Identity::of(bootstrap.cluster_id, me);
    gate.set_bootstrap_identity(identity);

    ensure_not_bootstrapped(config, identity, client).await?;
    if config.initial_cluster.len() == 1 && !config.rebootstrap {
        // The first member of a cluster that later grew still lists only itself in
        // --initial-cluster, as with kubeadm. After losing its data it has no peer to query and
        // would bootstrap a second cluster with the same id. Its former peers keep dialing it, so
        // wait for them.
        tokio::time::sleep(DIAL_WAIT_MIN.max(3 * config.heartbeat_interval)).await;
        if let Some(peer) = gate.early_caller() {
            return Err(already_bootstrapped(config, me, peer));
        }
    }

    ensure_not_archived(config, identity).await?;

    info!(%identity, members = bootstrap.entries.len(), "bootstrapping a cluster");
    let created = blank.create_keyspace(
        identity,
        bootstrap.hard_state,
        bootstrap.entries,
        config.data_file_options(),
    );
    Ok(created.map_err(FatalError::from)?)
}

/// Completes if this member bootstrapped alone while its former peers were down, and at least two
/// of them (a possible quorum) have returned. A recovered member has removed its peers and is not
/// affected.
pub(crate) async fn duplicate_cluster(
    config: &Config,
    handle: &ReplicaHandle,
    rejected: &RejectedPeers,
) {
    while config.initial_cluster.len() == 1 && !config.rebootstrap {
        if rejected.other_history_count() >= 2
            && handle
                .members()
                .await
                .is_some_and(|list| list.members.len() == 1 && list.removed.is_empty())
        {
            return;
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    std::future::pending().await
}

/// Fails if a peer has seen this member run. An empty data directory may mean that the member lost
/// its data, including its votes, so it must not reuse its id (etcd: "member … has already been
/// bootstrapped").
///
/// Retries until a quorum, including this member, has responded. Otherwise, with the other members
/// unreachable, it could be accepted by peers that are equally new. (A new cluster needs a quorum
/// anyway.)
///
/// Also waits while a peer has data but no quorum, because re-bootstrapping would fork the
/// cluster's history. Only an operator may abandon that data, and only if the peer can distinguish
/// the two histories. A peer that never learned this member's data directory id would mistake the
/// new log for a continuation of the old one.
async fn ensure_not_bootstrapped(
    config: &Config,
    me: Identity,
    client: &HttpClient,
) -> Result<(), StartError> {
    let peers = config.initial_cluster.iter().filter(|member| member.name != config.name);
    let mut pending: Vec<_> = peers.map(|member| (member, PeerQuery::default())).collect();
    let responses_needed = config.initial_cluster.len() / 2;
    let timeout = QUERY_TIMEOUT_FACTOR * config.member_list_timeout();
    let mut responses = 0;
    let mut last_logged = None;

    loop {
        for (member, query) in pending.iter_mut().filter(|(_, query)| query.task.is_none()) {
            let client = client.clone();
            let urls = member.peer_urls.clone();
            let own_urls = config.initial_advertise_peer_urls.clone();
            // A peer with data must be able to say so within the first round.
            let path = if query.verdict == PeerVerdict::Undecided { MEMBERS_WAIT } else { MEMBERS };
            query.task = Some(tokio::spawn(async move {
                query_peer(&client, &urls, path, me, &own_urls, timeout).await
            }));
        }

        let deadline = Instant::now() + client.scaled(ROUND_TIMEOUT);
        let mut with_data = Vec::new();
        let mut is_undecided = false;
        for (member, mut query) in std::mem::take(&mut pending) {
            match query.latest_verdict(deadline).await {
                PeerVerdict::Unknown => {
                    // The peer may have started after the initial version check.
                    check_peers(client, &member.peer_urls).await?;
                    responses += 1;
                    continue;
                }
                PeerVerdict::Added { peer, id, ran: true } => {
                    return Err(already_bootstrapped(config, id, &peer));
                }
                PeerVerdict::Added { peer, .. } => {
                    return Err(StartError::Joining(format!(
                        "the value is \"new\", but this member was added to the running cluster at \
                         {peer}; start it with --initial-cluster-state=existing"
                    )));
                }
                PeerVerdict::Known(peer) => {
                    return Err(already_bootstrapped(config, me.member(), &peer));
                }
                PeerVerdict::HasData { knows_me: false } if config.rebootstrap => {
                    return Err(StartError::UnsafeRebootstrap { member: member.name.clone() });
                }
                PeerVerdict::HasData { .. } => with_data.push(member.name.as_str()),
                PeerVerdict::Undecided => is_undecided = true,
                PeerVerdict::Inconclusive => {}
            }
            pending.push((member, query));
        }

        let is_quorum_empty = responses >= responses_needed && !is_undecided;
        if is_quorum_empty && (config.rebootstrap || with_data.is_empty()) {
            if !with_data.is_empty() {
                warn!(
                    "--found-anew: bootstrapping an EMPTY cluster with a new history, without the \
                     data of {}; remove the flag now",
                    with_data.join(", ")
                );
            }
            return Ok(());
        }

        let waiting: Vec<&str> = pending.iter().map(|(member, _)| member.name.as_str()).collect();
        let state = Some((waiting.join(", "), with_data.join(", "), is_quorum_empty));
        if last_logged != state {
            log_waiting(&waiting, &with_data, is_quorum_empty);
            last_logged = state;
        }
        // A starting peer will soon know whether it has data, so retry sooner.
        tokio::time::sleep(if is_undecided { RETRY_DELAY / 10 } else { RETRY_DELAY }).await;
    }
}

/// Fails if the continuous backup shows that this member has run before, even if all of its peers
/// are down or empty.
async fn ensure_not_archived(config: &Config, me: Identity) -> Result<(), StartError> {
    if config.rebootstrap {
        return Ok(());
    }
    let Some(backup) = &config.backup else { return Ok(()) };
    let Some(owner) = archive::find_owner(&backup.location, archive::Product::Etcd).await else {
        return Ok(());
    };

    // An initial member that starts late finds an archive too, but one that does not know its
    // directory. A sole one cannot be late.
    let is_sole = config.initial_cluster.len() == 1;
    let is_known = owner.history.cluster == Some(me.cluster())
        && (is_sole || owner.history.dir_ids.get(me.member()).is_some());
    // A restored cluster may have another id.
    if is_known || is_sole && owner.has_address(&Site::new(config, me.member()).own_addresses()) {
        return Err(StartError::Archived {
            dir: config.data_dir.display().to_string(),
            archive: backup.location.to_string(),
        });
    }
    Ok(())
}

/// A member that lost its disk must not vote under its old id (DESIGN: identity).
pub(crate) fn already_bootstrapped(config: &Config, me: NodeId, peer: &Url) -> StartError {
    let urls: Vec<&str> = config.initial_advertise_peer_urls.iter().map(Url::as_str).collect();
    StartError::AlreadyBootstrapped {
        id: me.to_string(),
        name: config.name.clone(),
        peer_urls: urls.join(","),
        peer: peer.to_string(),
        dir: config.data_dir.display().to_string(),
    }
}

fn log_waiting(waiting: &[&str], with_data: &[&str], is_quorum_empty: bool) {
    if with_data.is_empty() {
        info!(
            waiting_for = waiting.join(", "),
            "bootstrapping requires a quorum; checking whether the peers already know this member"
        );
        return;
    }

    let names = with_data.join(", ");
    // Only a quorum of empty members proves that data is lost.
    let advice = if is_quorum_empty {
        format!(
            "A majority of the members are empty. If their disks are lost, run `quorate recover` \
             on the most up-to-date of {names}; or, to abandon that data, start the empty members \
             with --found-anew"
        )
    } else {
        "Startup continues automatically once that cluster has a leader: start its other members"
            .to_owned()
    };

    warn!(
        waiting_for = names,
        "this member's data directory is empty, but {names} returned with data from this cluster \
         and without a leader; refusing to re-bootstrap, which would fork the cluster's history. \
         {advice}"
    );
}

/// The repeated query of one peer.
#[derive(Default)]
struct PeerQuery {
    task: Option<JoinHandle<PeerVerdict>>,
    verdict: PeerVerdict,
}

impl PeerQuery {
    /// Returns the previous verdict if the query is still in flight at `deadline`.
    async fn latest_verdict(&mut self, deadline: Instant) -> PeerVerdict {
        if let Some(task) = &mut self.task
            && let Ok(result) = timeout_at(deadline, task).await
        {
            *self = PeerQuery { task: None, verdict: result.unwrap_or_default() };
        }
        self.verdict.clone()
    }
}

/// The result of querying whether a peer knows this member.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
enum PeerVerdict {
    /// The peer has seen this member run.
    Known(Url),
    /// The peer has never seen this member run.
    Unknown,
    /// This member was added to the peer's running cluster under a different id.
    Added {
        peer: Url,
        /// This member's id in that cluster.
        id: NodeId,
        /// Whether this member has already run under that id.
        ran: bool,
    },
    /// The peer has data but needs a quorum to give a definitive response.
    HasData {
        /// Whether the peer knows this member's previous data directory id.
        knows_me: bool,
    },
    /// The peer is starting, or has a leader that has not confirmed its member list in time.
    Undecided,
    /// No usable response.
    #[default]
    Inconclusive,
}

/// Queries one peer, trying each of its URLs.
async fn query_peer(
    client: &HttpClient,
    urls: &[Url],
    path: &str,
    me: Identity,
    own_urls: &[Url],
    timeout: Duration,
) -> PeerVerdict {
    let mut fallback = PeerVerdict::Inconclusive;
    for url in urls {
        let Ok((head, body)) = client.get(url, path, timeout).await else { continue };
        match interpret_response(url, head.headers(), &body, me, own_urls) {
            PeerVerdict::Inconclusive => {}
            PeerVerdict::Undecided => fallback = PeerVerdict::Undecided,
            verdict => return verdict,
        }
    }
    fallback
}

/// Interprets a `/members` response. The peer has seen `me` run if it knows its data directory id
/// or lists its client URLs, which a member publishes once it is serving.
fn interpret_response(
    url: &Url,
    headers: &HeaderMap,
    body: &[u8],
    me: Identity,
    own_urls: &[Url],
) -> PeerVerdict {
    let knows_dir_id = known_members::parse_dir_ids(headers)
        .is_some_and(|dir_ids| dir_ids.get(me.member()).is_some());
    let cluster = headers.get(CLUSTER_ID).and_then(|id| id.to_str().ok());
    // Do not wait for another cluster's data at a misconfigured address.
    if headers.contains_key(HAS_DATA) && cluster == Some(format!("{:x}", me.cluster()).as_str()) {
        let has_leader = body.starts_with(KnownError::Timeout.text().as_bytes());
        return if has_leader {
            PeerVerdict::Undecided
        } else {
            PeerVerdict::HasData { knows_me: knows_dir_id }
        };
    }

    if body == STARTING.as_bytes() {
        return PeerVerdict::Undecided;
    }

    let Ok(members) = json::from_slice::<Vec<Member>>("members", body) else {
        return PeerVerdict::Inconclusive;
    };
    let is_running = members.iter().any(|member| !member.client_urls.is_empty());
    let has_own_urls = |member: &&Member| {
        !own_urls.is_empty()
            && own_urls.iter().all(|url| member.peer_urls.iter().any(|known| known == url.as_str()))
    };
    // Check this first: a member that was replaced is still remembered under its old id.
    if let Some(member) =
        members.iter().find(has_own_urls).filter(|member| is_running && member.id != me.member().0)
    {
        return PeerVerdict::Added {
            peer: url.clone(),
            id: NodeId(member.id),
            ran: !member.client_urls.is_empty(),
        };
    }

    let announced =
        members.iter().any(|member| member.id == me.member().0 && !member.client_urls.is_empty());
    if knows_dir_id || announced { PeerVerdict::Known(url.clone()) } else { PeerVerdict::Unknown }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hyper::header::{HeaderName, HeaderValue};

    #[test]
    fn only_data_of_this_cluster_blocks_bootstrap() {
        let me = Identity::of(0xc1, NodeId(1));
        let verdict = |cluster: &'static str, dir_ids: &'static str| {
            let headers = [
                ("x-etcd-cluster-id", cluster),
                ("x-quorate-births", dir_ids),
                ("x-quorate-has-data", "true"),
            ];
            let headers = headers.map(|(name, value)| {
                (HeaderName::from_static(name), HeaderValue::from_static(value))
            });
            let url = Url::parse("http://127.0.0.1:2380").unwrap();
            interpret_response(
                &url,
                &HeaderMap::from_iter(headers),
                b"etcdserver: no leader\n",
                me,
                &[],
            )
        };
        assert_eq!(verdict("c1", "1=a,2=b"), PeerVerdict::HasData { knows_me: true });
        assert_eq!(verdict("c1", "2=b"), PeerVerdict::HasData { knows_me: false });
        assert_eq!(verdict("c2", "1=a,2=b"), PeerVerdict::Inconclusive);
    }

    #[test]
    fn peer_whose_read_times_out_has_not_lost_its_quorum() {
        let headers = [("x-etcd-cluster-id", "c1"), ("x-quorate-has-data", "true")];
        let headers = headers
            .map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)));
        let url = Url::parse("http://127.0.0.1:2380").unwrap();
        let me = Identity::of(0xc1, NodeId(1));
        let verdict = interpret_response(
            &url,
            &HeaderMap::from_iter(headers),
            b"etcdserver: request timed out\n",
            me,
            &[],
        );
        assert_eq!(verdict, PeerVerdict::Undecided);
    }

    #[tokio::test]
    async fn slow_query_outlasts_its_round_and_keeps_the_previous_verdict() {
        let (respond, response) = tokio::sync::oneshot::channel();
        let task = Some(tokio::spawn(async { response.await.unwrap() }));
        let mut query = PeerQuery { task, verdict: PeerVerdict::HasData { knows_me: true } };
        assert_eq!(
            query.latest_verdict(Instant::now()).await,
            PeerVerdict::HasData { knows_me: true }
        );

        respond.send(PeerVerdict::Unknown).unwrap();
        assert_eq!(
            query.latest_verdict(Instant::now() + Duration::from_secs(60)).await,
            PeerVerdict::Unknown
        );
    }

    #[test]
    fn replacement_for_known_member_must_join() {
        let me = Identity::of(0xc1, NodeId(1));
        let headers = [("x-etcd-cluster-id", "c1"), ("x-quorate-births", "1=a,2=b")];
        let headers = headers
            .map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)));
        let url = |port| Url::parse(&format!("http://127.0.0.1:{port}")).unwrap();
        let members = br#"[{"id":2,"peerURLs":["http://127.0.0.1:2"],"name":"m2","clientURLs":["http://127.0.0.1:3"]},
            {"id":7,"peerURLs":["http://127.0.0.1:1"],"name":""}]"#;
        let verdict =
            interpret_response(&url(2), &HeaderMap::from_iter(headers), members, me, &[url(1)]);
        assert_eq!(verdict, PeerVerdict::Added { peer: url(2), id: NodeId(7), ran: false });
    }
}
