//! Verifies that a caller on the peer port is the member that it claims to be.
//!
//! ```text
//!   a request that names a member ──▶ same founding? (circle) ──▶ the process that was known? ──▶ taken
//!                                          │ no                        │ no: who answers at the member's address? (home)
//!                                          ▼                           ├─ the caller: it was restarted ──▶ taken
//!                                       refused                        └─ another, or nobody: a copy ──▶ refused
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

/// Refuses a caller of this cluster that is not the member that it says to be. Who names none, or none that is known, is for others to judge;
/// a Go member is taken as it comes.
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
    // Fall back to the caller's IP address only while the link is down. If it is up, the member is not where this caller is.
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
        AddressProbeResult::Process(process) => format!("process {process:x} answers there"),
        AddressProbeResult::Nobody => "nobody listens there".to_owned(),
        AddressProbeResult::Unknown => "nobody answers there".to_owned(),
    };
    let listens = listens.map_or(String::new(), |urls| format!(", listening on {urls}"));
    let why = format!(
        "another process calls itself {name}: process {caller:x} from {}{listens}. A member is whoever answers at its address, and {found}; \
         nothing is taken from the other. If it runs on a copy of the member's folder, stop it: `quorate restore` gives a copy a life of \
         its own. If it is the member itself on another machine, tell the cluster with `quorate member update`, or let its address lead there",
        from.ip()
    );
    // It may as well have died since it called, or the network may carry one way only for a moment.
    let certain = matches!(home, AddressProbeResult::Process(_)) || peer.address_check.persists(caller);
    if !certain {
        debug!(peer = %peer.id, "{why}");
    } else if transport.shared.strangers.note(peer.id, RejectionKind::Copy, &why) {
        warn!(peer = %peer.id, "{why}");
    }
    BirthCheckFailure::Copy(why)
}
