//! Quorate extension: a *stamp* that names the Go release whose rules apply to an entry.
//!
//! A member stamps an entry before it enters its log: with the sender's release if it comes from a
//! Go member, and with that of the Go members if it leads them. Replaying the log or a backup thus
//! has the same result after these members are upgraded or gone.
//!
//! ```text
//! │ tag of field 20000 │ length: 6 │ minor u8 │ patch u8 │ balance u32 │ the InternalRaftRequest │
//! ```
//!
//! Go etcd and Quorate 0.4.0 skip the unknown field. It comes first, where no client can put its
//! own bytes.
//!
//! Members can hold one entry with different stamps, or with none, and they compare entries by
//! CRC-32C when a backup changes hands. `balance` therefore makes the stamp's CRC zero, like that
//! of no bytes, so the entry's CRC does not change.

use bytes::Bytes;
use keyspace::GoRelease;

/// The stamp's tag and length.
const HEAD: [u8; 4] = [0x82, 0xe2, 0x09, 6];
const STAMP_BYTES: usize = 10;
/// The value that, XORed with the CRC-32C of some bytes and appended to them, makes their CRC zero.
const CRC_BALANCE: u32 = 0x9be0_9bab;

/// The first byte of a v2 request and of a put. All releases apply them alike.
const UNSTAMPED_TAGS: [u8; 2] = [1 << 3, 4 << 3 | 2];

/// Stamps the data of a normal entry, unless it has a stamp or needs none.
pub fn stamp(data: Bytes, release: GoRelease) -> Bytes {
    if data.first().is_none_or(|tag| UNSTAMPED_TAGS.contains(tag)) || data.starts_with(&HEAD) {
        return data;
    }
    with_stamp(&data, release)
}

pub(super) fn with_stamp(data: &[u8], release: GoRelease) -> Bytes {
    let mut out = Vec::with_capacity(STAMP_BYTES + data.len());
    out.extend(HEAD);
    out.extend([release.minor, release.patch]);
    out.extend((crc32c::crc32c(&out) ^ CRC_BALANCE).to_le_bytes());
    out.extend(data);
    out.into()
}

/// Returns the release and the request, if `data` has a stamp.
pub(super) fn split(data: &Bytes) -> Option<(GoRelease, Bytes)> {
    let &[minor, patch, _, _, _, _, ..] = data.strip_prefix(&HEAD)? else { return None };
    Some((GoRelease { minor, patch }, data.slice(STAMP_BYTES..)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{decode_data, encode, encode_legacy};
    use crate::pb::etcdserverpb::InternalRaftRequest;
    use consensus::EntryKind;
    use keyspace::{Command, PutRequest, TxnRequest};
    use prost::Message;

    const RELEASE: GoRelease = GoRelease { minor: 5, patch: 16 };

    #[test]
    fn stamp_changes_only_the_rules() {
        let command = Command::Txn(TxnRequest::default());
        let plain = encode(7, &command);
        for release in [RELEASE, GoRelease { minor: 7, patch: 255 }] {
            let stamped = stamp(plain.clone(), release);
            let decoded = decode_data(EntryKind::Command, &stamped).unwrap();
            assert_eq!(
                (decoded.id, decoded.command),
                (Some(7), Some(Command::AsRelease(release, command.clone().into())))
            );
            assert_eq!(crc32c::crc32c(&stamped), crc32c::crc32c(&plain));
            assert_eq!(
                InternalRaftRequest::decode(stamped),
                InternalRaftRequest::decode(plain.clone())
            );
        }
    }

    #[test]
    fn first_stamp_stays_and_some_entries_need_none() {
        let stamped =
            stamp(encode(7, &Command::LeaseRevoke { id: 1 }), GoRelease { minor: 6, patch: 0 });
        let put = encode(7, &Command::Put(PutRequest::default()));
        let v2 = encode_legacy(7, &Command::ClusterVersion("3.5.0".into()));
        for data in [stamped, put, v2, Bytes::new()] {
            assert_eq!(stamp(data.clone(), RELEASE), data);
        }
    }
}
