//! A member's first start: founding a cluster together with the others.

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
use etcd_storage::{BlankFolder, DataFileCacheSizes, OpenedMemberFolder};
use etcd_wire::bootstrap::bootstrap;
use etcd_wire::json::{self, Member};
use etcd_wire::peer::http::{CLUSTER_ID, HAS_DATA, MEMBERS, STARTING};
use etcd_wire::url::Url;
use hyper::header::HeaderMap;
use std::time::Duration;
use storage::Identity;
use tracing::{info, warn};

/// How long another member may take to say whether it knows this one. Of that it may wait 400 ms for a quorum.
const ASKING: Duration = Duration::from_secs(2);
/// How long until those that did not say are asked again.
const PAUSE: Duration = Duration::from_millis(100);
/// Minimum time to wait for a connection from an unlisted peer. Peers dial a missing member every 100 ms.
const DIAL_WAIT_MIN: Duration = Duration::from_millis(300);

/// Makes a member in an empty folder.
pub(crate) async fn found(
    blank: BlankFolder,
    config: &Config,
    client: &HttpClient,
    gate: &StartGate,
) -> Result<OpenedMemberFolder, StartError> {
    let bootstrap = bootstrap(&config.initial_cluster, &config.initial_cluster_token);
    check_member(&config.initial_cluster, &config.name, &config.initial_advertise_peer_urls)?;
    let me = bootstrap.ids[&config.name];
    let identity = Identity::of(bootstrap.cluster_id, me);
    gate.say_unborn(identity);
    refuse_if_known(config, identity, client).await?;
    if config.initial_cluster.len() == 1 && !config.found_anew {
        // The first member of a cluster that has grown keeps an --initial-cluster of itself alone, as with kubeadm. After losing its data it
        // has no peer to ask, and would bootstrap a second cluster with the same id. But the peers keep dialing it.
        tokio::time::sleep(DIAL_WAIT_MIN.max(3 * config.heartbeat_interval)).await;
        if let Some(peer) = gate.early_caller() {
            return Err(already_bootstrapped(config, me, peer));
        }
    }
    info!(%identity, members = bootstrap.entries.len(), "founding a cluster");
    let created = blank.create_keyspace(identity, bootstrap.promise, bootstrap.entries, DataFileCacheSizes::default());
    Ok(created.map_err(FatalError::from)?)
}

/// Returns if this member bootstrapped alone while the peers of its former cluster were down, and at least two of them, a possible quorum,
/// are back. A recovered member has removed its peers, and is not affected.
pub(crate) async fn duplicate_cluster(config: &Config, handle: &ReplicaHandle, rejected: &RejectedPeers) {
    while config.initial_cluster.len() == 1 && !config.found_anew {
        if rejected.other_history_count() >= 2
            && handle.members().await.is_some_and(|list| list.members.len() == 1 && list.removed.is_empty())
        {
            return;
        }
        tokio::time::sleep(PAUSE).await;
    }
    std::future::pending().await
}

/// A member that finds its folder empty may have lost it, and with it the memory of its votes. If another member has seen it run,
/// it must not run again under the same id (etcd: "member … has already been bootstrapped").
///
/// It asks until a quorum, itself included, has answered: with the others out of reach it might be let in by those that were, like
/// itself, never heard of. (A new cluster needs a quorum anyway.)
///
/// A member that is back with its data, and has no quorum to ask, is waited for: to found the cluster anew beside it would leave two
/// histories of one cluster. Only an operator may give its data up, and only if that member can tell the two histories apart: one that does not
/// know yet on which disk this member was made would take the new log for the continuation of its own.
async fn refuse_if_known(config: &Config, me: Identity, client: &HttpClient) -> Result<(), StartError> {
    let mut silent: Vec<_> = config.initial_cluster.iter().filter(|member| member.name != config.name).collect();
    let enough = config.initial_cluster.len() / 2;
    let mut answered = 0;
    let mut told = None;
    loop {
        let questions: Vec<_> = silent
            .drain(..)
            .map(|member| {
                let (client, urls) = (client.clone(), member.peer_urls.clone());
                let own = config.initial_advertise_peer_urls.clone();
                (member, tokio::spawn(async move { ask(&client, &urls, me, &own).await }))
            })
            .collect();
        let mut with_data = Vec::new();
        let mut starting = false;
        for (member, question) in questions {
            match question.await.unwrap_or(PeerAnswer::Nothing) {
                PeerAnswer::Unknown => {
                    // It may have started after this member's first check.
                    check_peers(client, &member.peer_urls).await?;
                    answered += 1;
                }
                PeerAnswer::Added { peer, id, ran: true } => return Err(already_bootstrapped(config, id, &peer)),
                PeerAnswer::Added { peer, .. } => {
                    return Err(StartError::Joining(format!(
                        "it is \"new\", but {peer} is of a cluster that runs already, to which this member was added: start it with \
                         --initial-cluster-state=existing"
                    )));
                }
                PeerAnswer::Known(peer) => {
                    return Err(already_bootstrapped(config, me.member(), &peer));
                }
                PeerAnswer::HasData { knows_me: false } if config.found_anew => {
                    return Err(StartError::CannotPart { member: member.name.clone() });
                }
                PeerAnswer::HasData { .. } => {
                    with_data.push(member.name.as_str());
                    silent.push(member);
                }
                PeerAnswer::Starting => {
                    starting = true;
                    silent.push(member);
                }
                PeerAnswer::Nothing => silent.push(member),
            }
        }
        if answered >= enough && !starting && (config.found_anew || with_data.is_empty()) {
            if !with_data.is_empty() {
                warn!(
                    "--found-anew: bootstrapping an EMPTY cluster without the data of {}; remove the flag now",
                    with_data.join(", ")
                );
            }
            return Ok(());
        }
        let waiting: Vec<&str> = silent.iter().map(|member| member.name.as_str()).collect();
        let now = Some((waiting.join(", "), with_data.join(", ")));
        if told != now {
            tell(&waiting, &with_data);
            told = now;
        }
        // One that is starting knows in a moment whether it has data.
        tokio::time::sleep(if starting { PAUSE / 10 } else { PAUSE }).await;
    }
}

/// A member that lost its disk does not vote under its old id (DESIGN 11).
pub(crate) fn already_bootstrapped(config: &Config, me: NodeId, peer: &Url) -> StartError {
    let urls: Vec<&str> = config.initial_advertise_peer_urls.iter().map(Url::as_str).collect();
    StartError::AlreadyBootstrapped {
        id: me.to_string(),
        name: config.name.clone(),
        peer_urls: urls.join(","),
        peer: peer.to_string(),
        folder: config.data_dir.display().to_string(),
    }
}

fn tell(waiting: &[&str], with_data: &[&str]) {
    if with_data.is_empty() {
        info!(
            waiting_for = waiting.join(", "),
            "founding a cluster takes a quorum: asking the others whether they know this member"
        );
        return;
    }
    let names = with_data.join(", ");
    warn!(
        waiting_for = names,
        "this member's folder is empty, but {names} came back with data of this cluster, and without a quorum: the cluster is not founded anew \
         beside that history. This goes on by itself once more members are back with their data. If their disks are lost, let the one of {names} that has most \
         go on alone with `quorate recover`; or, to give that data up, start the members with empty folders with --found-anew"
    );
}

/// A peer's answer to whether it knows this member.
#[derive(PartialEq, Eq, Debug)]
enum PeerAnswer {
    /// It has seen it run.
    Known(Url),
    /// It has not.
    Unknown,
    /// It is of a cluster that runs already, to which this one was added under another id.
    Added {
        /// Who says so.
        peer: Url,
        /// The id that this member has there.
        id: NodeId,
        /// Whether it ran there before.
        ran: bool,
    },
    /// It has data, and cannot say before it has a quorum.
    HasData {
        /// It knows on which disk this member was made before.
        knows_me: bool,
    },
    /// It does not know yet whether it has data.
    Starting,
    /// It does not answer, or cannot say.
    Nothing,
}

/// Asks one member, at whichever of its URLs answers.
async fn ask(client: &HttpClient, urls: &[Url], me: Identity, own: &[Url]) -> PeerAnswer {
    let mut word = PeerAnswer::Nothing;
    for url in urls {
        let Ok((head, body)) = client.get(url, MEMBERS, ASKING).await else { continue };
        match understand(url, head.headers(), &body, me, own) {
            PeerAnswer::Nothing => {}
            PeerAnswer::Starting => word = PeerAnswer::Starting,
            said => return said,
        }
    }
    word
}

/// A member has seen `me` run if it has met it, or lists it with client URLs, which a member announces once it serves.
fn understand(url: &Url, headers: &HeaderMap, body: &[u8], me: Identity, own: &[Url]) -> PeerAnswer {
    let met = known_members::said(headers).is_some_and(|births| births.get(me.member()).is_some());
    let cluster = headers.get(CLUSTER_ID).and_then(|id| id.to_str().ok());
    // The data of another cluster, at an address that was given by mistake, is nothing to wait for.
    if headers.contains_key(HAS_DATA) && cluster == Some(format!("{:x}", me.cluster()).as_str()) {
        return PeerAnswer::HasData { knows_me: met };
    }
    if body == STARTING.as_bytes() {
        return PeerAnswer::Starting;
    }
    let Ok(members) = json::from_slice::<Vec<Member>>("members", body) else { return PeerAnswer::Nothing };
    let runs = members.iter().any(|member| !member.client_urls.is_empty());
    let here =
        |member: &&Member| !own.is_empty() && own.iter().all(|url| member.peer_urls.iter().any(|known| known == url.as_str()));
    // Check this first: a member that was replaced is still remembered under its old id.
    if let Some(member) = members.iter().find(here).filter(|member| runs && member.id != me.member().0) {
        return PeerAnswer::Added { peer: url.clone(), id: NodeId(member.id), ran: !member.client_urls.is_empty() };
    }
    let announced = members.iter().any(|member| member.id == me.member().0 && !member.client_urls.is_empty());
    if met || announced { PeerAnswer::Known(url.clone()) } else { PeerAnswer::Unknown }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hyper::header::{HeaderName, HeaderValue};

    #[test]
    fn only_data_of_this_cluster_are_waited_for() {
        let me = Identity::of(0xc1, NodeId(1));
        let said = |cluster: &'static str, births: &'static str| {
            let headers = [("x-etcd-cluster-id", cluster), ("x-quorate-births", births), ("x-quorate-has-data", "true")];
            let headers = headers.map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)));
            let url = Url::parse("http://127.0.0.1:2380").unwrap();
            understand(&url, &HeaderMap::from_iter(headers), b"etcdserver: no leader\n", me, &[])
        };
        assert_eq!(said("c1", "1=a,2=b"), PeerAnswer::HasData { knows_me: true });
        assert_eq!(said("c1", "2=b"), PeerAnswer::HasData { knows_me: false });
        assert_eq!(said("c2", "1=a,2=b"), PeerAnswer::Nothing);
    }

    #[test]
    fn whoever_takes_the_place_of_a_member_that_is_remembered_is_told_to_join() {
        let me = Identity::of(0xc1, NodeId(1));
        let headers = [("x-etcd-cluster-id", "c1"), ("x-quorate-births", "1=a,2=b")];
        let headers = headers.map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)));
        let url = |port| Url::parse(&format!("http://127.0.0.1:{port}")).unwrap();
        let members = br#"[{"id":2,"peerURLs":["http://127.0.0.1:2"],"name":"m2","clientURLs":["http://127.0.0.1:3"]},
            {"id":7,"peerURLs":["http://127.0.0.1:1"],"name":""}]"#;
        let answer = understand(&url(2), &HeaderMap::from_iter(headers), members, me, &[url(1)]);
        assert_eq!(answer, PeerAnswer::Added { peer: url(2), id: NodeId(7), ran: false });
    }
}
