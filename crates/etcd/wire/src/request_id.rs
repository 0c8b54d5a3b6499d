//! Ids for requests and leases. They are unique in the cluster without coordination.
//!
//! ```text
//! │ 2 bytes: low bits of the member id │ 5 bytes: Unix time at startup, in ms │ 1 byte: counter │
//! ```
//!
//! The counter deliberately overflows into the timestamp. At an average below 256 requests per
//! millisecond, the ids after a restart are still higher.

use consensus::NodeId;
use core::time::Duration;

const COUNTER_BITS: u32 = 8;
const SUFFIX_BITS: u32 = 40 + COUNTER_BITS;
const SUFFIX_MASK: u64 = (1 << SUFFIX_BITS) - 1;

/// Generates unique ids.
#[derive(Clone, Debug)]
pub struct RequestIdGenerator {
    prefix: u64,
    suffix: u64,
}

impl RequestIdGenerator {
    /// Creates a generator for a member that starts at `unix_time`.
    pub fn new(member: NodeId, unix_time: Duration) -> RequestIdGenerator {
        let milliseconds = unix_time.as_millis() as u64; // only the low 5 bytes are used
        RequestIdGenerator {
            prefix: member.0 << SUFFIX_BITS,
            suffix: (milliseconds << COUNTER_BITS) & SUFFIX_MASK,
        }
    }

    /// Returns the next request id.
    pub fn next_request(&mut self) -> u64 {
        self.suffix = (self.suffix + 1) & SUFFIX_MASK;
        self.prefix | self.suffix
    }

    /// Whether `id` has this member's prefix, even if it predates a restart.
    pub fn is_own(&self, id: u64) -> bool {
        id & !SUFFIX_MASK == self.prefix
    }

    /// Returns the next lease id, which is always positive.
    pub fn next_lease(&mut self) -> i64 {
        loop {
            let id = (self.next_request() & i64::MAX as u64) as i64;
            if id != 0 {
                return id;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn id_combines_member_time_and_counter() {
        // etcd's own example: member 0x12, at millisecond 0x3456.
        let mut ids = RequestIdGenerator::new(NodeId(0x12), Duration::from_millis(0x3456));
        assert_eq!(ids.next_request(), 0x12_0000_0034_5601);
        assert_eq!(ids.next_request(), 0x12_0000_0034_5602);
        assert!(ids.is_own(0x12_0000_0000_0001) && !ids.is_own(0x13_0000_0034_5602));
    }

    #[test]
    fn later_start_yields_higher_ids() {
        let first = |milliseconds| {
            RequestIdGenerator::new(NodeId(7), Duration::from_millis(milliseconds)).next_request()
        };
        assert!(first(1001) > first(1000) + 254);
    }

    #[test]
    fn counter_never_overflows_into_member_prefix() {
        let mut ids = RequestIdGenerator { prefix: 0xffff << SUFFIX_BITS, suffix: SUFFIX_MASK - 1 };
        assert_eq!(ids.next_request(), u64::MAX);
        assert_eq!(ids.next_request(), 0xffff << SUFFIX_BITS);
    }

    #[test]
    fn lease_ids_are_positive() {
        let mut ids = RequestIdGenerator { prefix: 1 << 63, suffix: SUFFIX_MASK };
        assert_eq!(ids.next_lease(), 1, "0 is not a valid lease id");
        assert!(RequestIdGenerator::new(NodeId(u64::MAX), Duration::MAX).next_lease() > 0);
    }
}
