//! Verifies that a caller on the peer port is the member that it claims to be.
//!
//! ```text
//!   request from a member ──▶ same cluster history? ──▶ known incarnation? ──▶ accepted
//!                                  │ no                    │ no: probe the member's advertised address
//!                                  ▼                       ├─ the caller responds (a restart) ──▶ accepted
//!                               rejected                   └─ another process or none (a duplicate) ──▶ rejected
//! ```

use super::identity::{LISTENS, incarnation};
use super::known_members::BirthCheckFailure;
use super::rejected::RejectionKind;
use super::{Peer, Transport};
use consensus::AddressProbeResult;
use etcd_wire::peer::http::{CLUSTER_ID, SERVER_FROM, parse_id};
use hyper::header::HeaderMap;
use std::net::SocketAddr;
use tracing::{debug, warn};

/// Rejects a caller from this cluster that is not the member it claims to be. A missing or unknown member id is checked
/// elsewhere. Go members are accepted unverified.
pub(crate) async fn admit(transport: &Transport, headers: &HeaderMap, from: SocketAddr) -> Result<(), BirthCheckFailure> {
    let said = |name| headers.get(name).and_then(|value| value.to_str().ok());
    if said(CLUSTER_ID) != Some(format!("{:x}", transport.shared.identity.cluster).as_str()) {
        return Ok(());
    }
    let Some(peer) = said(SERVER_FROM).and_then(parse_id).and_then(|id| transport.find(id, headers)) else { return Ok(()) };
    transport.shared.meet(&peer.link, headers).await?;
    let caller = incarnation(headers);
    if caller == 0 || peer.link.incarnation() == caller {
        return Ok(());
    }
    // Fall back to the caller's IP address only while the link is down. If it is up, the real member is elsewhere.
    let elsewhere = || (!peer.link.is_up()).then(|| from.ip());
    let home = peer.address_check.look(&transport.shared.client, &peer.urls.all(), elsewhere, transport.shared.identity.me).await;
    if home.is(caller) {
        return Ok(());
    }
    Err(refuse(transport, &peer, home, caller, said(LISTENS), from))
}

fn refuse(
    transport: &Transport,
    peer: &Peer,
    home: AddressProbeResult,
    caller: u64,
    listens: Option<&str>,
    from: SocketAddr,
) -> BirthCheckFailure {
    let name = transport.shared.known_members.name(peer.id);
    let found = match home {
        AddressProbeResult::Process(process) => format!("process {process:x} responds there"),
        AddressProbeResult::Nobody => "nothing is listening there".to_owned(),
        AddressProbeResult::Unknown => "nothing responds there".to_owned(),
    };
    let listens = listens.map_or(String::new(), |urls| format!(", listening on {urls}"));
    let why = format!(
        "another process claims to be {name}: process {caller:x} from {}{listens}. Its messages are rejected, because a \
         member is identified by its advertised address and {found}. If it runs on a copy of the member's data directory, \
         stop it; `quorate restore` creates a separate cluster from a copy. If the member has moved to another host, run \
         `quorate member update` or point its address at that host",
        from.ip()
    );
    // The caller may have died since connecting, or there may be a brief one-way partition.
    let certain = matches!(home, AddressProbeResult::Process(_)) || peer.address_check.persists(caller);
    if !certain {
        debug!(peer = %peer.id, "{why}");
    } else if transport.shared.strangers.note(peer.id, RejectionKind::Copy, &why) {
        warn!(peer = %peer.id, "{why}");
    }
    BirthCheckFailure::Copy(why)
}
