//! Reports requests to the driver, which samples them to attribute the load to clients and paths.

use consensus::Instant;
use core::net::SocketAddr;
use znodes::Id;
use zookeeper_wire::opcode;

/// The driver's side of load accounting.
pub trait LoadObserver: Send + Sync {
    /// Called for every request, also on the clients' threads, so it must be cheap.
    fn observe(&self, now: Instant, traffic: &Traffic<'_>);
}

/// Bytes that a client has exchanged with the server.
pub struct Traffic<'a> {
    pub client: SocketAddr,
    pub ids: &'a [Id],
    pub bytes: usize,
    pub kind: TrafficKind<'a>,
}

#[derive(Clone, Copy)]
pub enum TrafficKind<'a> {
    /// A request's frame. The bytes include the reply if that was immediate.
    Request(&'a [u8]),
    /// The reply to a read that waited for the session's writes.
    DelayedReply { op: i32, path: &'a str },
}

impl<'a> TrafficKind<'a> {
    /// The opcode and the first path, which is empty if there is none.
    pub fn op_and_path(self) -> (i32, &'a [u8]) {
        use opcode::*;
        let frame = match self {
            TrafficKind::Request(frame) => frame,
            TrafficKind::DelayedReply { op, path } => return (op, path.as_bytes()),
        };
        let int =
            |at: usize| frame.get(at..)?.first_chunk().map(|bytes| i32::from_be_bytes(*bytes));
        let string = |at: usize| frame.get(at + 4..)?.get(..usize::try_from(int(at)?).ok()?);
        // │ xid: int │ op: int │ in a multi: type: int, done: boolean, error: int │ path │
        let op = int(4).unwrap_or(ERROR);
        let path = match op {
            MULTI | MULTI_READ => string(17),
            CREATE..=SYNC
            | GET_CHILDREN2
            | CREATE2
            | CHECK_WATCHES..=CREATE_TTL
            | GET_EPHEMERALS
            | GET_ALL_CHILDREN_NUMBER
            | ADD_WATCH => string(8),
            _ => None,
        };
        (op, path.unwrap_or_default())
    }
}
