//! Verifies that a caller on the peer port is the member that it claims to be.
//!
//! ```text
//!   request from a member ──▶ a valid claim? ─────────▶ known incarnation? ──▶ accepted
//!                                  │ no                    │ no: probe the member's advertised address
//!                                  ▼                       ├─ the caller responds (a restart) ──▶ accepted
//!                               rejected                   ├─ none, and the caller may count as the member's pod ──▶ accepted
//!                                                          └─ another process or none (a duplicate) ──▶ rejected
//! ```

use super::address_check::Probe;
use super::identity::{LISTEN_URLS, advertised_urls, hosts, incarnation, is_misdirected};
use super::known_members::PeerIdentityError;
use super::rejected::RejectionKind;
use super::verify::disconnect_other_history;
use super::{Peer, Transport};
use consensus::{AddressProbeResult, NodeId};
use etcd_wire::peer::http::{CLUSTER_ID, SERVER_FROM, parse_id};
use hyper::header::HeaderMap;
use identity::Probe::{Sent, Unresolved};
use std::net::SocketAddr;
use std::time::Duration;
use tracing::{debug, warn};

/// Rejects a caller from this cluster that is not the member it claims to be. A missing or unknown member id is checked
/// elsewhere. Go members are accepted unverified.
pub(crate) async fn admit(
    transport: &Transport,
    headers: &HeaderMap,
    from: SocketAddr,
    leaderless_for: impl FnOnce() -> Duration,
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
    let Some(id) = header(SERVER_FROM).and_then(parse_id).filter(is_possible_peer) else { return Ok(()) };

    // Check the claim before adopting the caller's URLs, whose log index means nothing in another history. If the member has
    // moved, either side may have its former URLs.
    let known = transport.peer(id);
    let mut urls = known.as_ref().map(|peer| peer.urls.all()).unwrap_or_default();
    urls.extend(advertised_urls(headers).into_iter().flat_map(|advertised| advertised.urls));
    let verified = shared.verify(id, &hosts(&urls).collect::<Vec<_>>(), headers);
    if let (Some(peer), Err(error)) = (&known, &verified) {
        disconnect_other_history(&peer.link, headers, error);
    }
    let dir_ids = verified?.map(|claim| claim.sender.history.dir_ids).unwrap_or_default();

    // A sole member cannot lag. As an old copy, it has written entries of its own, which may have the positions of the caller's.
    let me = shared.identity.me;
    let is_alone = shared.known_members.member_count() == 1 && shared.known_members.is_member(me);
    if is_alone && known.is_none() && dir_ids.get(me).is_some() && !shared.own_condition().is_repairing {
        shared.unlisted_callers.send_modify(|callers| {
            if !callers.contains(&Some(id)) {
                *callers = [callers[1], Some(id)];
            }
        });
        return Err(PeerIdentityError::Inconclusive(format!("this member is alone, and has not added member {id}")));
    }

    let Some(peer) = transport.resolve_peer(id, headers) else { return Ok(()) };
    let process = incarnation(headers);
    if process != 0 && peer.link.incarnation() != process {
        let probe = Probe {
            client: shared.client.clone(),
            prober: shared.identity.clone(),
            peer: id,
            urls: peer.urls.all(),
            last_address: peer.link.probe_address(),
            linked: peer.link.incarnation(),
        };
        let probe = peer.address_check.probe(probe, process).await;
        // Another of the caller's requests may have been admitted meanwhile.
        let has_rival = peer.link.is_up() && peer.link.incarnation() != process;
        // An ordinary election ends sooner.
        let lacks_leader = leaderless_for() >= shared.election_timeout;
        if !shared.identity.caller(headers, &peer.urls.all(), has_rival).is_member(probe, lacks_leader) {
            return Err(reject(transport, &peer, probe, process, header(LISTEN_URLS), from));
        }
    }
    shared.known_members.merge(id, &dir_ids).await
}

fn reject(
    transport: &Transport,
    peer: &Peer,
    probe: identity::Probe,
    caller: u64,
    listen_urls: Option<&str>,
    from: SocketAddr,
) -> PeerIdentityError {
    let name = transport.shared.known_members.name(peer.id);
    let probe_text = match probe {
        Sent(AddressProbeResult::Process(process)) => format!("process {process:x} responds there"),
        Sent(AddressProbeResult::NO_LISTENER) => "nothing is listening there".to_owned(),
        Sent(AddressProbeResult::Unknown) => "the member does not respond there".to_owned(),
        Unresolved => "its host name does not resolve".to_owned(),
    };
    let listen_urls = listen_urls.map_or(String::new(), |urls| format!(", listening on {urls}"));
    let reason = format!(
        "another process claims to be {name}: process {caller:x} from {}{listen_urls}. Its messages are rejected, because a \
         member must respond at its advertised address and {probe_text}. If it runs on a copy of the member's data directory, \
         stop it; `quorate restore` creates a separate cluster from a copy. If the member has moved to another host, run \
         `quorate member update` or point its address at that host",
        from.ip()
    );
    // The caller may have died since connecting, or there may be a brief one-way partition.
    let certain = matches!(probe, Sent(AddressProbeResult::Process(_))) || peer.address_check.is_persistent(caller);
    if !certain {
        debug!(peer = %peer.id, "{reason}");
    } else if transport.shared.rejected_peers.record(peer.id, RejectionKind::Duplicate, &reason) {
        warn!(peer = %peer.id, "{reason}");
    }
    PeerIdentityError::Duplicate(reason)
}
