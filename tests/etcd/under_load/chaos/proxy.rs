//! A fault-injecting TCP proxy for all peer and client connections.
//!
//! ```text
//!   member ──▶ advertised peer address (proxy)   ──▶ real peer listener
//!   client ──▶ advertised client address (proxy) ──▶ real client listener
//! ```
//!
//! Faults apply per direction, as in a real network. Blocking 1 → 2 also blocks data that 1 sends on connections opened by 2, and
//! does not affect 2 → 1.

use crate::etcd::under_load::chaos::engine::Engine;
use crate::etcd::under_load::chaos::sockets;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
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
const PIECE: usize = 64 << 10;

/// State of the link from one node to another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Flow {
    Open,
    /// Delays each chunk by this duration.
    Slow(Duration),
    /// Holds data until the link reopens, like TCP retransmission after a short partition.
    Held,
    /// Like `Held`. In addition, connection attempts to a member whose peer links are all lost hang, as if packets were dropped.
    Lost,
    /// Closes existing connections, and new ones immediately.
    Cut,
}

/// Link states, indexed by `[source][target]`.
pub type Flows = [[Flow; NODES]; NODES];

pub const OPEN: Flows = [[Flow::Open; NODES]; NODES];

/// Handle for changing the link states.
pub struct Network {
    flows: watch::Sender<Flows>,
    carried: Arc<AtomicU64>,
    _engine: Engine,
}

/// A proxy listener and its upstream.
pub struct Door {
    /// Listens on the advertised port.
    pub listener: std::net::TcpListener,
    /// The member's real port.
    pub port: u16,
    pub member: usize,
    /// Whether the route carries peer traffic rather than client traffic.
    pub of_peers: bool,
}

impl Network {
    /// Starts proxying `routes`. `pids` holds the members' current process ids, which change on restart.
    pub fn open(doors: Vec<Door>, pids: &Arc<[AtomicU32; MEMBERS]>) -> Network {
        let engine = Engine::start("network");
        let (flows, _) = watch::channel(OPEN);
        let carried = Arc::new(AtomicU64::new(0));
        for door in doors {
            door.listener.set_nonblocking(true).expect("set nonblocking");
            engine.handle().spawn(accept(door, flows.subscribe(), pids.clone(), carried.clone()));
        }
        Network { flows, carried, _engine: engine }
    }

    pub fn set(&self, flows: Flows) {
        self.flows.send_replace(flows);
    }

    pub fn carried(&self) -> u64 {
        self.carried.load(Ordering::Relaxed)
    }
}

async fn accept(door: Door, flows: watch::Receiver<Flows>, pids: Arc<[AtomicU32; MEMBERS]>, carried: Arc<AtomicU64>) {
    let known = door.listener.local_addr().expect("get local address").port();
    let listener = TcpListener::from_std(door.listener).expect("register listener");
    let is_lost = |flows: &Flows| {
        let mut others = (0..MEMBERS).filter(|&other| other != door.member);
        door.of_peers && others.all(|other| [flows[other][door.member], flows[door.member][other]].contains(&Flow::Lost))
    };
    let mut changes = flows.clone();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            is_there = async { changes.wait_for(is_lost).await.is_ok() } => {
                if !is_there {
                    return;
                }
                // Linux ignores new connection attempts once backlog + 1 connections are queued.
                rustix::net::listen(&listener, 0).expect("shrink backlog");
                let waits = TcpStream::connect(("127.0.0.1", known)).await;
                let _ = changes.wait_for(|flows| !is_lost(flows)).await.is_ok();
                rustix::net::listen(&listener, 1024).expect("restore backlog");
                drop(waits);
                continue;
            }
        };
        let Ok((near, from)) = accepted else { continue };
        let dialer = if door.of_peers { sockets::owner(from.port(), known, &pids[..]) } else { Some(CLIENTS) };
        // The dialing process has already exited.
        let Some(dialer) = dialer else { continue };
        tokio::spawn(carry(near, dialer, door.member, door.port, flows.clone(), carried.clone()));
    }
}

/// Forwards both directions until either end closes the connection or the link is closed.
async fn carry(near: TcpStream, dialer: usize, member: usize, port: u16, flows: watch::Receiver<Flows>, carried: Arc<AtomicU64>) {
    let cut = |flows: &Flows| flows[dialer][member] == Flow::Cut || flows[member][dialer] == Flow::Cut;
    if cut(&flows.borrow()) {
        return;
    }
    let Ok(far) = TcpStream::connect(("127.0.0.1", port)).await else { return };
    let _ = near.set_nodelay(true);
    let _ = far.set_nodelay(true);
    let ((near_in, near_out), (far_in, far_out)) = (near.into_split(), far.into_split());
    let there = pump(near_in, far_out, (dialer, member), flows.clone(), &carried);
    let back = pump(far_in, near_out, (member, dialer), flows.clone(), &carried);
    let mut ends = flows.clone();
    tokio::select! {
        () = there => {}
        () = back => {}
        _ = ends.wait_for(cut) => {}
    }
}

async fn pump(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    (source, target): (usize, usize),
    mut flows: watch::Receiver<Flows>,
    carried: &AtomicU64,
) {
    let mut piece = vec![0; PIECE];
    while let Ok(size) = from.read(&mut piece).await {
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
        if to.write_all(&piece[..size]).await.is_err() {
            break;
        }
        carried.fetch_add(size as u64, Ordering::Relaxed);
    }
}
