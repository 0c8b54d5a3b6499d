//! The encoding of the `ephemeralOwner` field (Java: `EphemeralType`).
//!
//! ```text
//!   0                      a persistent node
//!   0x8000000000000000     a container
//!   0xff0000 <40 bits>     a TTL node, with the TTL in milliseconds (if extended types are enabled)
//!   any other negative     with `emulate353TTLNodes`: a TTL node of ZooKeeper 3.5.3, with the TTL below the sign bit
//!   anything else          an ephemeral node: the id of the owning session
//! ```

use crate::TxnOpCode;
use core::ops::RangeInclusive;

/// Marker for container nodes.
const CONTAINER: i64 = i64::MIN;
const EXTENDED: u64 = 0xff00_0000_0000_0000;
const RESERVED: u64 = 0x00ff_ff00_0000_0000;
/// Maximum TTL in milliseconds.
pub(crate) const TTL_MAX: i64 = 0x00ff_ffff_ffff;

/// Markers for TTL nodes. Without extended types, they look like sessions of server 255.
pub(crate) const TTL_MARKERS: RangeInclusive<i64> = EXTENDED as i64 + 1..=EXTENDED as i64 + TTL_MAX;
/// TTL markers in 3.5.3, which look like sessions of server 128 (Java: `EphemeralTypeEmulate353`).
const TTL_MARKERS_353: RangeInclusive<i64> = CONTAINER + 1..=CONTAINER + TTL_MAX;

/// Whether this session id could also be the marker of a TTL node. Closing such a session would
/// delete all nodes with that marker. So it may be closed only if it is known to exist, or to have
/// existed.
pub(crate) fn may_be_ttl_marker(session: i64) -> bool {
    TTL_MARKERS.contains(&session) || TTL_MARKERS_353.contains(&session)
}

/// The owner of a node, decoded from `ephemeralOwner`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EphemeralOwner {
    /// A persistent node.
    Persistent,
    /// An ephemeral node owned by this session.
    Session(i64),
    /// A container, deleted after its last child.
    Container,
    /// A TTL node, deleted once it has no children and has been unmodified for this many
    /// milliseconds.
    Ttl(i64),
}

impl EphemeralOwner {
    /// Decodes the field. Without extended types, a TTL marker decodes as a session.
    pub fn decode(field: i64, extended_types: bool) -> EphemeralOwner {
        let bits = field as u64;
        match field {
            0 => EphemeralOwner::Persistent,
            CONTAINER => EphemeralOwner::Container,
            _ if extended_types && bits & EXTENDED == EXTENDED && bits & RESERVED == 0 => {
                EphemeralOwner::Ttl(field & TTL_MAX)
            }
            session => EphemeralOwner::Session(session),
        }
    }

    /// Decodes the field with `emulate353TTLNodes`. As in Java, the sessions of servers above 127
    /// also decode as TTL markers.
    pub(crate) fn decode_353(field: i64) -> EphemeralOwner {
        match EphemeralOwner::decode(field, true) {
            // Java keeps the low 40 bits of a longer TTL, and so deletes the node early.
            EphemeralOwner::Session(marker) if marker < 0 => {
                EphemeralOwner::Ttl((marker & i64::MAX).min(TTL_MAX))
            }
            owner => owner,
        }
    }

    /// Encodes the field for a node created by a transaction of this kind (Java:
    /// `DataTree.processTxn`).
    pub(crate) fn encode(kind: TxnOpCode, session: i64, ephemeral: bool, ttl: Option<i64>) -> i64 {
        match kind {
            TxnOpCode::CREATE_CONTAINER => CONTAINER,
            TxnOpCode::CREATE_TTL => EXTENDED as i64 | (ttl.unwrap_or(0) & TTL_MAX),
            _ if ephemeral => session,
            _ => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owner_field_round_trips() {
        let decode = |kind, ephemeral, ttl| {
            EphemeralOwner::decode(EphemeralOwner::encode(kind, 7, ephemeral, ttl), true)
        };
        assert_eq!(decode(TxnOpCode::CREATE, false, None), EphemeralOwner::Persistent);
        assert_eq!(decode(TxnOpCode::CREATE2, true, None), EphemeralOwner::Session(7));
        assert_eq!(decode(TxnOpCode::CREATE_CONTAINER, false, None), EphemeralOwner::Container);
        assert_eq!(decode(TxnOpCode::CREATE_TTL, false, Some(1_000)), EphemeralOwner::Ttl(1_000));
        assert_eq!(
            EphemeralOwner::encode(TxnOpCode::CREATE_TTL, 7, false, Some(1)) as u64,
            0xff00_0000_0000_0001
        );
        assert_eq!(
            EphemeralOwner::decode(0xff00_0000_0000_0001_u64 as i64, false),
            EphemeralOwner::Session(0xff00_0000_0000_0001_u64 as i64)
        );
    }

    #[test]
    fn emulation_reads_the_ttl_markers_of_both_formats() {
        for (field, owner) in [
            (i64::MIN | 500, EphemeralOwner::Ttl(500)),
            (i64::MIN | (1 << 40) | 5, EphemeralOwner::Ttl(TTL_MAX)),
            (
                EphemeralOwner::encode(TxnOpCode::CREATE_TTL, 7, false, Some(500)),
                EphemeralOwner::Ttl(500),
            ),
            (CONTAINER, EphemeralOwner::Container),
            (0x7f00_0526_5c00_0000, EphemeralOwner::Session(0x7f00_0526_5c00_0000)),
            (0, EphemeralOwner::Persistent),
        ] {
            assert_eq!(EphemeralOwner::decode_353(field), owner, "{field:x}");
        }
    }

    #[test]
    fn ttl_markers_differ_from_session_ids() {
        let year = 365 * 86_400_000;
        assert!(may_be_ttl_marker(EphemeralOwner::encode(
            TxnOpCode::CREATE_TTL,
            7,
            false,
            Some(year)
        )));
        assert!(
            may_be_ttl_marker(EphemeralOwner::encode(
                TxnOpCode::CREATE_TTL,
                7,
                false,
                Some(TTL_MAX)
            )) && may_be_ttl_marker(i64::MIN | year)
        );
        // Sessions of servers 1, 128 and 255, each with one day of machine uptime.
        for session in [0x0100_0526_5c00_0000, 0x8000_0526_5c00_0000, 0xff00_0526_5c00_0000_u64] {
            assert!(!may_be_ttl_marker(session as i64), "{session:x}");
        }
    }
}
