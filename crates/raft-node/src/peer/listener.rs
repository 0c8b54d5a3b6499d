//! Accepts the peers' connections, and starts a link task for each member.

use super::connection::network_timeout;
use super::link::{self, Incoming};
use super::{Connection, Purpose, Request, Transport, snapshot};
use crate::frame::invalid;
use consensus::{AddressProbeResult, NodeId};
use journal::Event;
use resolver::accept_any;
use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::{Sender, channel};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

/// Maximum number of connections that have not sent their request. A further one evicts the oldest.
const GREETINGS_MAX: usize = 64;
/// Maximum number of requests in progress. Further ones are dropped.
const HANDSHAKES_MAX: usize = 256;
/// Delay after a failed `accept`, for example for lack of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

pub(crate) async fn serve(transport: Arc<Transport>, listeners: Vec<TcpListener>) {
    let mut metadata = transport.shared.metadata.subscribe();
    let mut links = BTreeMap::new();
    let mut greetings = JoinSet::new();
    let mut oldest_first = VecDeque::<AbortHandle>::new();
    let mut handshakes = JoinSet::new();

    loop {
        start_links(&transport, &mut links);
        tokio::select! {
            _ = metadata.changed() => {}
            accepted = accept_any(&listeners) => match accepted {
                Ok((socket, address)) => {
                    oldest_first.retain(|greeting| !greeting.is_finished());
                    if oldest_first.len() == GREETINGS_MAX && let Some(oldest) = oldest_first.pop_front() {
                        oldest.abort();
                    }
                    oldest_first.push_back(greetings.spawn(greet(transport.clone(), socket, address.ip())));

                    // A caller whose request has arrived must be read before later connections
                    // evict it.
                    tokio::task::yield_now().await;
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a peer connection");
                    sleep(ACCEPT_RETRY_DELAY).await;
                }
            },

            Some(greeted) = greetings.join_next() => {
                if let Ok(Some((connection, request))) = greeted && handshakes.len() < HANDSHAKES_MAX {
                    let transport = transport.clone();
                    let ip = connection.address.ip();
                    handshakes.spawn(async move { recorded(&transport, ip, handshake(&transport, connection, request).await)? });
                }
            }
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

async fn greet(
    transport: Arc<Transport>,
    socket: TcpStream,
    ip: IpAddr,
) -> Option<(Connection, Request)> {
    // A probe sends nothing.
    let Ok(Ok(1..)) =
        timeout(network_timeout(&transport.shared.options), socket.peek(&mut [0])).await
    else {
        return None;
    };
    recorded(
        &transport,
        ip,
        Connection::accept(
            &transport.security,
            &transport.shared.options,
            socket,
            &transport.hello(),
        )
        .await,
    )
}

/// Records a rejection in the journal.
fn recorded<T>(transport: &Transport, ip: IpAddr, result: io::Result<T>) -> Option<T> {
    match result {
        Err(error) if error.kind() == ErrorKind::InvalidData => {
            let text = format!("rejected a connection from {ip}: {error}");
            transport.recorder.warn(
                Event::HandshakeFailed { peer: ip.to_string(), error: error.to_string() },
                &text,
            );
            None
        }
        result => result.ok(),
    }
}

async fn handshake(
    transport: &Arc<Transport>,
    connection: Connection,
    request: Request,
) -> io::Result<Option<(NodeId, Incoming)>> {
    let shared = &transport.shared;
    let Request { to, purpose, caller: Some(caller) } = request else { return Ok(None) };

    let id = caller.metadata.id;
    let peer = NodeId(id);
    let own = shared.metadata();
    // The caller may belong to a clone of this cluster. If it is right, the links learn that at the
    // members' own addresses.
    if own.has_lost_data(&caller.metadata) {
        return Err(invalid(format!(
            "it claims to be member {id}, and knows this member with another data directory"
        )));
    }
    let merged = own.merge(&caller.metadata, peer).map_err(invalid)?;
    if to != own.id || id == own.id {
        return Err(invalid(format!("member {id} expects member {to} at this address")));
    }

    // The caller may be newer than this member's roster, or may have moved. Its address is stored
    // only once it is verified.
    let known_address = own.address(id);
    let Some(address) = merged.address(id).or(known_address) else {
        return Err(invalid(format!("member {id} was removed from the cluster")));
    };
    let not_the_member = || {
        invalid(format!(
            "it claims to be member {id}, but is not the process at {address}; stop the copy"
        ))
    };
    match purpose {
        Purpose::Inquire => Ok(None),
        Purpose::Invite if known_address == Some(address) => Ok(Some((peer, Incoming::Invitation))),
        Purpose::Invite | Purpose::Link => {
            let (_, found) = transport.dial_at(address, peer, Purpose::Inquire).await.map_err(|error| {
                invalid(format!("it claims to be member {id}, which cannot be verified at {address}: {error}"))
            })?;
            if !AddressProbeResult::Process(found.process).is_process(caller.process) {
                return Err(not_the_member());
            }
            Ok(matches!(purpose, Purpose::Link)
                .then(|| (peer, Incoming::Link(connection, Box::new(caller)))))
        }
        Purpose::Snapshot { term, header } => {
            if shared.links.process(peer).map_err(io::Error::other)? != caller.process {
                return Err(not_the_member());
            }
            snapshot::receive(transport, connection, peer, term, header).await.map(|()| None)
        }
    }
}
