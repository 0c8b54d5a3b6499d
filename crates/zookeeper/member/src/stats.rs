//! Per-connection statistics for `cons` (Java: `ServerCnxn`).

use crate::RelayedReads;
use consensus::{Instant, WallTime};

/// The statistics of one connection.
#[derive(Clone, Debug)]
pub struct ConnectionStats {
    /// Connection time in milliseconds since the Unix epoch.
    pub established: u64,
    /// Packets received.
    pub received: u64,
    /// Packets sent.
    pub sent: u64,
    /// Abbreviated name of the last completed operation.
    pub last_operation: &'static str,
    /// The xid of the last operation, or −1 if there is none.
    pub last_xid: i64,
    /// The zxid of the last reply.
    pub last_zxid: i64,
    /// Time of the last reply, in milliseconds on the server's clock.
    pub last_response: u64,
    /// Latency of the last operation in milliseconds.
    pub last_latency: u64,
    min_latency: u64,
    max_latency: u64,
    total_latency: u64,
    reply_count: u64,
}

impl ConnectionStats {
    /// Creates statistics for a connection established at `wall`.
    pub(crate) fn new(wall: WallTime) -> ConnectionStats {
        let established = wall.0.as_millis();
        ConnectionStats {
            established: u64::try_from(established).unwrap_or(u64::MAX),
            received: 0,
            sent: 0,
            last_operation: "NA",
            last_xid: -1,
            last_zxid: -1,
            last_response: 0,
            last_latency: 0,
            min_latency: u64::MAX,
            max_latency: 0,
            total_latency: 0,
            reply_count: 0,
        }
    }

    /// Records a reply and returns its latency in milliseconds.
    pub(crate) fn record_reply(
        &mut self,
        operation: &'static str,
        xid: i32,
        zxid: i64,
        received_at: Instant,
        now: Instant,
    ) -> u64 {
        let latency = now.since(received_at).as_nanos() as u64 / 1_000_000;
        // Pings and other special requests have negative xids, which are not worth reporting.
        if xid >= 0 {
            self.last_xid = xid.into();
        }
        self.last_zxid = zxid;
        self.last_operation = operation;
        self.last_response = now.as_nanos() / 1_000_000;
        self.last_latency = latency;
        self.min_latency = self.min_latency.min(latency);
        self.max_latency = self.max_latency.max(latency);
        self.total_latency += latency;
        self.reply_count += 1;
        latency
    }

    /// Records reads served by the relay, with zero latency.
    pub(crate) fn record_relayed(&mut self, reads: &RelayedReads) {
        self.record_reply(short_name(reads.op), reads.xid, reads.zxid, reads.at, reads.at);
        self.reply_count += reads.count - 1;
        self.received += reads.count;
        self.sent += reads.count;
    }

    /// Resets the statistics (`crst`).
    pub(crate) fn reset(&mut self) {
        *self = ConnectionStats {
            established: self.established,
            ..ConnectionStats::new(WallTime::default())
        };
    }

    /// Minimum latency in milliseconds, or 0 before the first reply.
    pub fn min_latency(&self) -> u64 {
        if self.reply_count == 0 { 0 } else { self.min_latency }
    }

    /// Mean latency in milliseconds, or 0 before the first reply.
    pub fn mean_latency(&self) -> u64 {
        self.total_latency.checked_div(self.reply_count).unwrap_or(0)
    }

    /// Maximum latency in milliseconds, or 0 before the first reply.
    pub fn max_latency(&self) -> u64 {
        self.max_latency
    }
}

/// The operation's abbreviation in `cons` output (Java: `FinalRequestProcessor.processRequest`).
pub(crate) fn short_name(op: i32) -> &'static str {
    use zookeeper_wire::opcode;
    match op {
        opcode::PING => "PING",
        opcode::CREATE_SESSION => "SESS",
        opcode::MULTI => "MULT",
        opcode::MULTI_READ => "MLTR",
        opcode::CREATE | opcode::CREATE2 | opcode::CREATE_TTL | opcode::CREATE_CONTAINER => "CREA",
        opcode::DELETE | opcode::DELETE_CONTAINER => "DELE",
        opcode::SET_DATA => "SETD",
        opcode::RECONFIG => "RECO",
        opcode::SET_ACL => "SETA",
        opcode::CLOSE_SESSION => "CLOS",
        opcode::SYNC => "SYNC",
        opcode::CHECK => "CHEC",
        opcode::EXISTS => "EXIS",
        opcode::GET_DATA => "GETD",
        opcode::SET_WATCHES => "SETW",
        opcode::SET_WATCHES2 => "STW2",
        opcode::ADD_WATCH => "ADDW",
        opcode::GET_ACL => "GETA",
        opcode::GET_CHILDREN | opcode::GET_CHILDREN2 => "GETC",
        opcode::GET_ALL_CHILDREN_NUMBER => "GETACN",
        opcode::CHECK_WATCHES => "CHKW",
        opcode::REMOVE_WATCHES => "REMW",
        opcode::WHO_AM_I => "HOMI",
        opcode::GET_EPHEMERALS => "GETE",
        _ => "NA",
    }
}
