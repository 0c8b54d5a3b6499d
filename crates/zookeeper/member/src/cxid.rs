//! Numbers this server's writes.
//!
//! A server recognizes its write in the log by session and cxid. Java uses the client's xid as the
//! cxid, but kazoo restarts its xids on each connection. A write that is still pending from another
//! server would then answer a different write here. So the xid stays with the connection, and the
//! log gets a number that names the server:
//!
//! ```text
//!   │ 0 1 │ low byte of the server's id │ sequence number: 22 bits │
//! ```
//!
//! A leader's own requests are negative, and the xids that Java and earlier releases forward reach
//! this range only after a billion requests. Every leader copies the cxid into the transaction
//! without interpreting it.

use consensus::NodeId;

const SEQUENCE_BITS: u32 = 22;
const RANGE_START: i32 = 1 << 30;
/// 2^64 divided by the golden ratio, for Fibonacci hashing.
const HASH_MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

pub(crate) struct CxidGenerator {
    prefix: i32,
    sequence: i32,
}

impl CxidGenerator {
    /// The sequence starts at a hash of `first_session`, which differs for each process. The leader
    /// may still have writes of this server's previous process.
    pub(crate) fn new(me: NodeId, first_session: i64) -> CxidGenerator {
        let hash = (first_session as u64).wrapping_mul(HASH_MULTIPLIER);
        CxidGenerator {
            prefix: RANGE_START | (i32::from(me.0 as u8) << SEQUENCE_BITS),
            sequence: (hash >> (u64::BITS - SEQUENCE_BITS)) as i32,
        }
    }

    /// Returns the next cxid that is not in use.
    pub(crate) fn generate(&mut self, is_in_use: impl Fn(i32) -> bool) -> i32 {
        loop {
            self.sequence = (self.sequence + 1) % (1 << SEQUENCE_BITS);
            let cxid = self.prefix | self.sequence;
            if !is_in_use(cxid) {
                return cxid;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::BTreeSet;
    use zookeeper_wire::session::first_id;

    #[test]
    fn servers_and_their_processes_use_different_cxids() {
        let mut seen = BTreeSet::new();
        for (server, started_ms) in [(1, 5), (2, 5), (1, 6), (1, 1_005)] {
            let mut cxids = CxidGenerator::new(NodeId(server), first_id(1, started_ms));
            assert!((0..1_000).all(|_| seen.insert(cxids.generate(|_| false))));
        }
    }

    #[test]
    fn sequence_wraps_within_the_range_of_its_server_and_skips_pending_writes() {
        let mut cxids = CxidGenerator {
            sequence: (1 << SEQUENCE_BITS) - 1,
            ..CxidGenerator::new(NodeId(254), 0)
        };
        assert_eq!(cxids.generate(|cxid| cxid == 0x7f80_0000), 0x7f80_0001);
    }
}
