//! Verifies that a caller on the peer port is the member that it claims to be.

use super::Transport;
use super::identity::{LISTEN_URLS, advertised_urls, hosts, incarnation, is_misdirected};
use super::known_members::PeerIdentityError;
use super::verify::disconnect_other_history;
use consensus::NodeId;
use etcd_wire::peer::http::{CLUSTER_ID, SERVER_FROM, parse_id};
use hyper::header::HeaderMap;
use identity::CallerRejection;
use std::net::SocketAddr;

/// Rejects a caller from this cluster that is not the member it claims to be. A missing or unknown
/// member id is checked elsewhere. Go members are accepted unverified.
pub(crate) async fn admit(
    transport: &Transport,
    headers: &HeaderMap,
    from: SocketAddr,
) -> Result<(), PeerIdentityError> {
    let shared = &transport.shared;
    if is_misdirected(&shared.identity, headers) {
        return Err(PeerIdentityError::Misdirected);
    }

    let header = |name| headers.get(name).and_then(|value| value.to_str().ok());
    if header(CLUSTER_ID) != Some(format!("{:x}", shared.identity.cluster).as_str()) {
        return Ok(());
    }
    let is_possible_peer = |id: &NodeId| *id != shared.identity.me && !transport.is_removed(*id);
    let Some(id) = header(SERVER_FROM).and_then(parse_id).filter(is_possible_peer) else {
        return Ok(());
    };

    // Check the claim before adopting the caller's URLs, whose log index means nothing in another
    // history. If the member has moved, either side may have its former URLs.
    let known = transport.peer(id);
    let mut urls = known.as_ref().map(|peer| peer.urls.all()).unwrap_or_default();
    urls.extend(advertised_urls(headers).into_iter().flat_map(|advertised| advertised.urls));
    let hosts: Vec<&str> = hosts(&urls).collect();
    let verified = shared.verify(id, &hosts, headers);
    if let (Some(peer), Err(error)) = (&known, &verified) {
        disconnect_other_history(&peer.link, headers, error);
    }
    let dir_ids = verified?.map(|claim| claim.sender.history.dir_ids).unwrap_or_default();

    // A sole member cannot lag. As an old copy, it has written entries of its own, which may have
    // the positions of the caller's.
    let me = shared.identity.me;
    let is_alone = shared.known_members.member_count() == 1 && shared.known_members.is_member(me);
    if is_alone
        && known.is_none()
        && dir_ids.get(me).is_some()
        && !shared.own_condition().is_repairing
    {
        shared.unlisted_callers.send_modify(|callers| {
            if !callers.contains(&Some(id)) {
                *callers = [callers[1], Some(id)];
            }
        });
        return Err(PeerIdentityError::Inconclusive(format!(
            "this member is alone, and has not added member {id}"
        )));
    }

    let Some(peer) = transport.resolve_peer(id, headers) else { return Ok(()) };
    let process = incarnation(headers);
    let evidence = match peer.link.admit(process, shared.identity.is_outside_pod(headers, &hosts)) {
        Ok(()) => return shared.known_members.merge(id, &dir_ids).await,
        Err(CallerRejection::Undecided) => {
            return Err(PeerIdentityError::Inconclusive(format!(
                "the previous process of member {id} is still connected"
            )));
        }
        Err(CallerRejection::Duplicate(other)) => {
            format!("the member is also running as process {other:x}")
        }
        Err(CallerRejection::OutsidePod) => {
            "it does not run in the pod that the member's address names".to_owned()
        }
    };
    let listen_urls = header(LISTEN_URLS).unwrap_or_default();
    Err(shared.reject_copy(
        id,
        &format!(
            "{evidence}. It is process {process:x} from {}, listening on {listen_urls}",
            from.ip()
        ),
    ))
}
