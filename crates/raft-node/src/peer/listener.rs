//! Accepts the peers' connections, and starts a link task for each member.

use super::connection::network_timeout;
use super::link::{self, Incoming};
use super::{Connection, Purpose, Request, Transport, snapshot};
use crate::frame::invalid;
use consensus::{AddressProbeResult, NodeId};
use journal::Event;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::{Sender, channel};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Maximum number of concurrent handshakes. Further connections wait in the kernel.
const HANDSHAKES_MAX: usize = 256;
/// Delay after a failed `accept`, for example for lack of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

pub(crate) async fn serve(transport: Arc<Transport>, listener: TcpListener) {
    let mut metadata = transport.shared.metadata.subscribe();
    let mut links = BTreeMap::new();
    let mut handshakes = JoinSet::new();
    loop {
        start_links(&transport, &mut links);
        tokio::select! {
            _ = metadata.changed() => {}
            accepted = listener.accept(), if handshakes.len() < HANDSHAKES_MAX => match accepted {
                Ok((socket, address)) => drop(handshakes.spawn(accept(transport.clone(), socket, address.ip().to_string()))),
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a peer connection");
                    sleep(ACCEPT_RETRY_DELAY).await;
                }
            },
            Some(finished) = handshakes.join_next() => {
                start_links(&transport, &mut links);
                if let Ok(Some((peer, incoming))) = finished && let Some(link) = links.get(&peer) {
                    // A peer whose connection is dropped here dials again.
                    let _ = link.try_send(incoming);
                }
            }
        }
    }
}

fn start_links(transport: &Arc<Transport>, links: &mut BTreeMap<NodeId, Sender<Incoming>>) {
    links.retain(|_, link| !link.is_closed());
    for peer in transport.shared.metadata().roster.addresses.keys().copied().map(NodeId) {
        if peer != transport.shared.id() && !links.contains_key(&peer) {
            let (link, incoming) = channel(1);
            transport.spawn(link::run(transport.clone(), peer, incoming));
            links.insert(peer, link);
        }
    }
}

async fn accept(transport: Arc<Transport>, socket: TcpStream, ip: String) -> Option<(NodeId, Incoming)> {
    // A probe sends nothing.
    let Ok(Ok(1..)) = timeout(network_timeout(&transport.shared.options), socket.peek(&mut [0])).await else { return None };
    match handshake(&transport, socket).await {
        Err(error) if error.kind() == ErrorKind::InvalidData => {
            let text = format!("rejected a connection from {ip}: {error}");
            transport.recorder.warn(Event::HandshakeFailed { peer: ip, error: error.to_string() }, &text);
            None
        }
        result => result.ok()?,
    }
}

async fn handshake(transport: &Arc<Transport>, socket: TcpStream) -> io::Result<Option<(NodeId, Incoming)>> {
    let shared = &transport.shared;
    let (connection, request) = Connection::accept(&transport.security, &shared.options, socket, &transport.hello()).await?;
    let Request { to, purpose, caller: Some(caller) } = request else { return Ok(None) };

    let id = caller.metadata.id;
    let peer = NodeId(id);
    transport.stop_if_data_lost(&caller.metadata);
    let own = shared.metadata();
    let merged = own.merge(&caller.metadata, peer).map_err(invalid)?;
    if to != own.id || id == own.id {
        return Err(invalid(format!("member {id} expects member {to} at this address")));
    }

    // A member that was away learns the address of a newer member from that member.
    let known_address = own.roster.addresses.get(&id);
    let Some(address) = known_address.or(merged.roster.addresses.get(&id)) else {
        return Err(invalid(format!("member {id} was removed from the cluster")));
    };
    let not_the_member = || invalid(format!("it claims to be member {id}, but is not the process at {address}; stop the copy"));
    match purpose {
        Purpose::Inquire => Ok(None),
        Purpose::Invite if known_address.is_some() => Ok(Some((peer, Incoming::Invitation))),
        Purpose::Invite | Purpose::Link => {
            let (_, found) = transport.dial_at(address, peer, Purpose::Inquire).await.map_err(|error| {
                invalid(format!("it claims to be member {id}, which cannot be verified at {address}: {error}"))
            })?;
            if !AddressProbeResult::Process(found.process).is_process(caller.process) {
                return Err(not_the_member());
            }
            Ok(matches!(purpose, Purpose::Link).then(|| (peer, Incoming::Link(connection, caller.process))))
        }
        Purpose::Snapshot { term, header } => {
            if shared.links.process(peer).map_err(io::Error::other)? != caller.process {
                return Err(not_the_member());
            }
            snapshot::receive(transport, connection, peer, term, header).await.map(|()| None)
        }
    }
}
