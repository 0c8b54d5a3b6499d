//! A fault-injecting TCP proxy for all peer and client connections.
//!
//! ```text
//!   member ──▶ advertised peer address (proxy)   ──▶ real peer listener
//!   client ──▶ advertised client address (proxy) ──▶ real client listener
//! ```
//!
//! Faults apply per direction, as in a real network. Blocking 1 → 2 also blocks data that 1 sends
//! on connections opened by 2, and does not affect 2 → 1.

mod sockets;

use crate::harness::executor::Executor;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

pub const MEMBERS: usize = 3;
/// Node index shared by all clients.
pub const CLIENTS: usize = MEMBERS;
const NODES: usize = MEMBERS + 1;
/// Maximum size of a chunk, the unit of forwarding and delay.
const CHUNK_BYTES: usize = 64 << 10;

/// State of the link from one node to another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Flow {
    Open,
    /// Delays each chunk by this duration.
    Slow(Duration),
    /// Holds data until the link reopens, like TCP retransmission after a short partition.
    Held,
    /// Like `Held`. In addition, connection attempts to a member whose peer links are all lost
    /// hang, as if packets were dropped.
    Lost,
    /// Closes existing connections, and new ones immediately.
    Closed,
}

/// Link states, indexed by `[source][target]`.
type Flows = [[Flow; NODES]; NODES];

pub struct Proxy {
    flows: watch::Sender<Flows>,
    /// The members' current process ids, which identify the origin of a peer connection.
    pids: Arc<[AtomicU32; MEMBERS]>,
    executor: Executor,
}

/// A proxy listener and its upstream.
struct Route {
    listener: std::net::TcpListener,
    /// The member's real port.
    port: u16,
    member: usize,
    is_peer: bool,
}

impl Proxy {
    pub fn new() -> Proxy {
        Proxy {
            flows: watch::Sender::new([[Flow::Open; NODES]; NODES]),
            pids: Arc::default(),
            executor: Executor::start("proxy"),
        }
    }

    /// Returns the port through which peers reach a member's port.
    pub fn route_peers(&self, member: usize, port: u16) -> u16 {
        self.route(member, port, true)
    }

    /// Returns the address through which clients reach a member's address.
    pub fn route_clients(&self, member: usize, address: &str) -> String {
        let address: std::net::SocketAddr = address.parse().expect("a loopback address");
        format!("127.0.0.1:{}", self.route(member, address.port(), false))
    }

    fn route(&self, member: usize, port: u16, is_peer: bool) -> u16 {
        let listener = std::net::TcpListener::bind(("127.0.0.1", 0)).expect("bind listener");
        listener.set_nonblocking(true).expect("set nonblocking");
        let proxy_port = listener.local_addr().expect("get local address").port();
        self.executor.handle().spawn(accept(
            Route { listener, port, member, is_peer },
            self.flows.subscribe(),
            self.pids.clone(),
        ));
        proxy_port
    }

    pub fn set_pid(&self, member: usize, pid: u32) {
        self.pids[member].store(pid, Ordering::SeqCst);
    }

    /// Sets the state of the links between these senders and receivers.
    pub fn set(&self, links: &[(usize, usize)], flow: Flow) {
        self.flows.send_modify(|flows| links.iter().for_each(|&(from, to)| flows[from][to] = flow));
    }
}

async fn accept(route: Route, flows: watch::Receiver<Flows>, pids: Arc<[AtomicU32; MEMBERS]>) {
    let proxy_port = route.listener.local_addr().expect("get local address").port();
    let listener = TcpListener::from_std(route.listener).expect("register listener");
    let is_lost = |flows: &Flows| {
        let mut others = (0..MEMBERS).filter(|&other| other != route.member);
        route.is_peer
            && others.all(|other| {
                [flows[other][route.member], flows[route.member][other]].contains(&Flow::Lost)
            })
    };
    let mut changes = flows.clone();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            is_running = async { changes.wait_for(is_lost).await.is_ok() } => {
                if !is_running {
                    return;
                }
                ignore_connections(&listener, async { drop(changes.wait_for(|flows| !is_lost(flows)).await) }).await;
                continue;
            }
        };
        let Ok((downstream, from)) = accepted else { continue };
        let dialer = if route.is_peer {
            sockets::owner(from.port(), proxy_port, &pids[..])
        } else {
            Some(CLIENTS)
        };
        // The dialing process has already exited.
        let Some(dialer) = dialer else { continue };
        tokio::spawn(forward(downstream, dialer, route.member, route.port, flows.clone()));
    }
}

/// Makes connection attempts hang until `repair` completes.
async fn ignore_connections(listener: &TcpListener, repair: impl Future<Output = ()>) {
    // Linux ignores new connection attempts once backlog + 1 connections are queued.
    rustix::net::listen(listener, 0).expect("shrink backlog");
    let fill_backlog = async {
        // This attempt also hangs if another connection is queued first.
        let _filler = TcpStream::connect(listener.local_addr().expect("get local address")).await;
        std::future::pending().await
    };

    tokio::select! {
        () = fill_backlog => {}
        () = repair => {}
    }
    rustix::net::listen(listener, 1024).expect("restore backlog");
}

/// Forwards both directions until either end closes the connection or the link is closed.
async fn forward(
    downstream: TcpStream,
    dialer: usize,
    member: usize,
    port: u16,
    flows: watch::Receiver<Flows>,
) {
    let is_closed = |flows: &Flows| {
        flows[dialer][member] == Flow::Closed || flows[member][dialer] == Flow::Closed
    };
    if is_closed(&flows.borrow()) {
        return;
    }
    let Ok(upstream) = TcpStream::connect(("127.0.0.1", port)).await else { return };
    let _ = downstream.set_nodelay(true);
    let _ = upstream.set_nodelay(true);
    let (downstream_read, downstream_write) = downstream.into_split();
    let (upstream_read, upstream_write) = upstream.into_split();
    let to_member = pump(downstream_read, upstream_write, (dialer, member), flows.clone());
    let to_dialer = pump(upstream_read, downstream_write, (member, dialer), flows.clone());
    let mut changes = flows.clone();
    tokio::select! {
        () = to_member => {}
        () = to_dialer => {}
        _ = changes.wait_for(is_closed) => {}
    }
}

async fn pump(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    (source, target): (usize, usize),
    mut flows: watch::Receiver<Flows>,
) {
    let mut chunk = vec![0; CHUNK_BYTES];
    while let Ok(size) = from.read(&mut chunk).await {
        if size == 0 {
            break;
        }
        let Ok(flow) = flows
            .wait_for(|flows| !matches!(flows[source][target], Flow::Held | Flow::Lost))
            .await
            .map(|flows| flows[source][target])
        else {
            break;
        };
        if let Flow::Slow(delay) = flow {
            tokio::time::sleep(delay).await;
        }
        if to.write_all(&chunk[..size]).await.is_err() {
            break;
        }
    }
}

#[tokio::test]
async fn partition_ends_although_a_connection_was_queued() {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    let _queued = TcpStream::connect(address).await.unwrap();

    let partition = ignore_connections(&listener, tokio::time::sleep(Duration::from_millis(50)));
    tokio::time::timeout(Duration::from_secs(30), partition).await.expect("the partition ends");
    TcpStream::connect(address).await.expect("the listener accepts connections again");
}
