//! Verifies that a caller on the peer port is the member that it claims to be.
//!
//! ```text
//!   request from a member ──▶ same cluster history? ──▶ known incarnation? ──▶ accepted
//!                                  │ no                    │ no: probe the member's advertised address
//!                                  ▼                       ├─ the caller responds (a restart) ──▶ accepted
//!                               rejected                   ├─ none, no leader, and the caller is the member's pod ──▶ accepted
//!                                                          └─ another process or none (a duplicate) ──▶ rejected
//! ```

use super::address_check::Probe;
use super::identity::{LISTEN_URLS, incarnation};
use super::known_members::PeerIdentityError;
use super::rejected::RejectionKind;
use super::{Peer, Transport};
use consensus::{AddressProbeResult, NodeId};
use etcd_wire::peer::http::{CLUSTER_ID, SERVER_FROM, parse_id};
use hyper::header::HeaderMap;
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
    let header = |name| headers.get(name).and_then(|value| value.to_str().ok());
    if header(CLUSTER_ID) != Some(format!("{:x}", transport.shared.identity.cluster).as_str()) {
        return Ok(());
    }
    let is_possible_peer = |id: &NodeId| *id != transport.shared.identity.me && !transport.is_removed(*id);
    let Some(id) = header(SERVER_FROM).and_then(parse_id).filter(is_possible_peer) else { return Ok(()) };
    // Check the history before adopting the caller's URLs, whose log index means nothing in another history.
    match transport.peer(id) {
        Some(peer) => transport.shared.verify_link(&peer.link, headers).await?,
        None => transport.shared.verify_history(id, headers).await?,
    }
    let Some(peer) = transport.resolve_peer(id, headers) else { return Ok(()) };
    let caller = incarnation(headers);
    if caller == 0 || peer.link.incarnation() == caller {
        return Ok(());
    }
    // Fall back to the caller's IP address only while the link is down. If it is up, the real member is elsewhere.
    let fallback_ip = || (!peer.link.is_up()).then(|| from.ip());
    let (client, prober) = (transport.shared.client.clone(), transport.shared.identity.clone());
    let probe = Probe { client, prober, peer: peer.id, urls: peer.urls.all(), linked: peer.link.incarnation() };
    let probe = peer.address_check.probe(probe, fallback_ip, caller).await;
    let pod = transport.shared.identity.is_from_pod(headers, &peer.urls.all()).then_some(caller);
    // An ordinary election ends sooner.
    let lacks_leader = leaderless_for() >= transport.shared.election_timeout;
    if probe.or_pod(pod, lacks_leader).is(caller) {
        return Ok(());
    }
    Err(reject(transport, &peer, probe, caller, header(LISTEN_URLS), from))
}

fn reject(
    transport: &Transport,
    peer: &Peer,
    probe: AddressProbeResult,
    caller: u64,
    listen_urls: Option<&str>,
    from: SocketAddr,
) -> PeerIdentityError {
    let name = transport.shared.known_members.name(peer.id);
    let probe_text = match probe {
        AddressProbeResult::Process(process) => format!("process {process:x} responds there"),
        AddressProbeResult::Nobody => "nothing is listening there".to_owned(),
        AddressProbeResult::Unknown => "the member does not respond there".to_owned(),
    };
    let listen_urls = listen_urls.map_or(String::new(), |urls| format!(", listening on {urls}"));
    let reason = format!(
        "another process claims to be {name}: process {caller:x} from {}{listen_urls}. Its messages are rejected, because a \
         member is identified by its advertised address and {probe_text}. If it runs on a copy of the member's data directory, \
         stop it; `quorate restore` creates a separate cluster from a copy. If the member has moved to another host, run \
         `quorate member update` or point its address at that host",
        from.ip()
    );
    // The caller may have died since connecting, or there may be a brief one-way partition.
    let certain = matches!(probe, AddressProbeResult::Process(_)) || peer.address_check.is_persistent(caller);
    if !certain {
        debug!(peer = %peer.id, "{reason}");
    } else if transport.shared.rejected_peers.record(peer.id, RejectionKind::Duplicate, &reason) {
        warn!(peer = %peer.id, "{reason}");
    }
    PeerIdentityError::Duplicate(reason)
}
