//! Decoded ZooKeeper transactions must round-trip.

use bytes::Bytes;
use znodes::Change;
use zookeeper_wire::txn::{decode, encode, origin_of, position_of};

pub(crate) fn run(data: &[u8]) {
    let payload = Bytes::copy_from_slice(data);
    let position = position_of(&payload);
    let origin = origin_of(&payload);
    let Ok(txn) = decode(&payload) else { return };
    assert_eq!(position, Some(txn.header.position));
    assert_eq!(origin, Some((txn.header.session, txn.header.cxid)));
    if let Change::CloseSession { paths } = &txn.change
        && paths.iter().all(String::is_empty)
    {
        // A list of two empty paths is indistinguishable from an absent list followed by a digest.
        // Only the latter occurs in practice.
        return;
    }
    assert_eq!(decode(&encode(&txn)), Ok(txn));
}
