//! The quorum port: decoding must not depend on chunk boundaries, and decoded packets must
//! round-trip.

use bytes::{Bytes, BytesMut};
use zab::Packet;
use zookeeper_wire::quorum::snapshot::SnapshotEndFinder;
use zookeeper_wire::quorum::{PacketExtras, ReceivedPacket, SenderInfo, decode};
use zookeeper_wire::request;

const LIMIT: usize = 1 << 16;

fn packets(bytes: &[u8], size: usize) -> (Vec<ReceivedPacket>, bool) {
    let mut buffer = BytesMut::new();
    let mut packets = Vec::new();
    for chunk in bytes.chunks(size) {
        buffer.extend_from_slice(chunk);
        loop {
            match decode(&mut buffer, LIMIT) {
                Ok(Some(received)) => packets.push(received),
                Ok(None) => break,
                Err(_) => return (packets, false),
            }
        }
    }
    (packets, true)
}

/// Scans for the end of a snapshot. Returns the body length, bytes consumed and whether it is
/// complete, or `None` if invalid.
fn scanned(bytes: &[u8], size: usize) -> Option<(usize, usize, bool)> {
    let mut scanner = SnapshotEndFinder::new(LIMIT);
    let mut body = 0;
    let mut used = 0;
    for chunk in bytes.chunks(size) {
        let scanned = scanner.scan(chunk).ok()?;
        body += scanned.body;
        used += scanned.used;
        if scanned.done {
            return Some((body, used, true));
        }
    }
    Some((body, used, false))
}

pub(crate) fn run(data: &[u8]) {
    let Some((&size, bytes)) = data.split_first() else { return };
    let size = usize::from(size) + 1;
    assert_eq!(scanned(bytes, size), scanned(bytes, usize::MAX));
    let decoded = packets(bytes, usize::MAX);
    assert_eq!(packets(bytes, size), decoded);
    for received in decoded.0 {
        let (sid, configuration, successor) = match received.extras {
            PacketExtras::Learner { sid, .. } => (sid.unwrap_or(0), Bytes::new(), None),
            PacketExtras::Configuration(text) => (0, text, None),
            PacketExtras::Successor(successor) => (0, Bytes::new(), Some(successor)),
            PacketExtras::Nothing | PacketExtras::Claim(_) => (0, Bytes::new(), None),
        };
        if let Packet::Request(packet) = &received.packet {
            let _ = request::decode(packet, LIMIT);
        }
        let sender = SenderInfo { sid, configuration };
        let encoded = match successor {
            Some(successor) => sender.encode_activate(&received.packet, successor),
            None => sender.encode(&received.packet),
        };
        let mut round_trip = BytesMut::from(&encoded[..]);
        let round_trip = decode(&mut round_trip, LIMIT)
            .expect("decode re-encoded packet")
            .expect("complete packet");
        assert_eq!(round_trip.packet, received.packet);
    }
}
