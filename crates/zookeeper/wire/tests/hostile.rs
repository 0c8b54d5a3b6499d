//! Checks that malformed input is rejected or treated as incomplete, and never causes a panic.

use bytes::{Bytes, BytesMut};
use proptest::collection::vec;
use proptest::prelude::*;
use zookeeper_wire::client::{self, ConnectRequest, ConnectResponse, RequestWithHeader};
use zookeeper_wire::config::Ensemble;
use zookeeper_wire::election::{self, InitialMessage};
use zookeeper_wire::quorum::{self, snapshot};
use zookeeper_wire::{opcode, request, txn};

const LIMIT: usize = 1 << 16;

/// Biased toward small values, so that lengths and counts are often valid.
fn bytes() -> impl Strategy<Value = Vec<u8>> {
    let byte = prop_oneof![4 => Just(0u8), 2 => 0..24u8, 1 => Just(0xffu8), 1 => any::<u8>()];
    vec(byte, 0..200)
}

fn with_int_prefix(number: i32, rest: &[u8]) -> Bytes {
    let mut all = BytesMut::from(&number.to_be_bytes()[..]);
    all.extend_from_slice(rest);
    all.freeze()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 500, ..ProptestConfig::default() })]

    #[test]
    fn client_input_never_panics(op in -12..110i32, input in bytes()) {
        let _ = RequestWithHeader::decode(&with_int_prefix(1, &with_int_prefix(op, &input)), LIMIT);
        let input = Bytes::from(input);
        let _ = RequestWithHeader::decode(&input, LIMIT);
        let _ = ConnectRequest::decode(&input);
        let _ = client::frame(&mut BytesMut::from(&input[..]), LIMIT);
    }

    #[test]
    fn server_reply_never_panics(op in -12..110i32, input in bytes()) {
        let header = [0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 0];
        let reply = [&header[..], &input].concat();
        let _ = client::decode(&Bytes::from(reply), |_| Some(op));
        let _ = client::decode(&with_int_prefix(client::xid::EVENT, &input), |_| None);
        let _ = ConnectResponse::decode(&Bytes::from(input));
    }

    #[test]
    fn peer_input_never_panics(kind in 0..21i32, input in bytes()) {
        let mut buffer = BytesMut::from(&with_int_prefix(kind, &input)[..]);
        while let Ok(Some(_)) = quorum::decode(&mut buffer, LIMIT) {}
        let mut scanner = snapshot::SnapshotEndFinder::new(LIMIT);
        for chunk in input.chunks(7) {
            if !scanner.scan(chunk).is_ok_and(|scanned| !scanned.done) {
                break;
            }
        }
        let _ = InitialMessage::decode(&mut BytesMut::from(&input[..]));
        let mut buffer = BytesMut::from(&input[..]);
        while let Ok(Some(frame)) = election::frame(&mut buffer) {
            let _ = election::notification(&frame);
        }
        let input = Bytes::from(input);
        let _ = election::notification(&input);
        let _ = request::decode(&with_int_prefix(1, &input), LIMIT);
    }

    #[test]
    fn forwarded_write_always_decodes(op in -12..110i32, record in bytes()) {
        let mut data = vec![0; 12];
        data.extend_from_slice(&op.to_be_bytes());
        data.extend_from_slice(&record);
        let mut packet = vec![0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0];
        packet.extend_from_slice(&(data.len() as u32).to_be_bytes());
        packet.extend_from_slice(&data);
        packet.extend_from_slice(&[0; 4]);
        prop_assert!(request::decode(&Bytes::from(packet), LIMIT).is_ok(), "a forwarded write must decode so that its client gets a reply");
    }

    #[test]
    fn log_record_never_panics(kind in -12..23i32, record in bytes()) {
        let mut payload = vec![0; 28];
        payload.extend_from_slice(&kind.to_be_bytes());
        payload.extend_from_slice(&record);
        let _ = txn::decode(&Bytes::from(payload));
        let record = Bytes::from(record);
        let _ = txn::decode(&record);
        let _ = (txn::position_of(&record), txn::origin_of(&record));
    }

    #[test]
    fn config_text_never_panics(text in "((server|group|weight|version)[.=:;|0-9a-f\\[\\]\n]{0,30}\n){0,4}") {
        if let Ok(ensemble) = text.parse::<Ensemble>() {
            prop_assert_eq!(ensemble.to_string().parse::<Ensemble>(), Ok(ensemble.clone()));
            let _ = ensemble.configuration();
        }
    }
}

#[test]
fn forged_lengths_are_rejected_immediately() {
    // Packets that declare 2 GiB of data, or about 2^31 identities.
    let decode_header = |head: &[u8]| quorum::decode(&mut BytesMut::from(head), LIMIT);
    assert!(decode_header(b"\0\0\0\x02\0\0\0\0\0\0\0\x01\x7f\xff\xff\xff").is_err());
    assert!(
        decode_header(b"\0\0\0\x02\0\0\0\0\0\0\0\x01\xff\xff\xff\xff\x7f\xff\xff\xff").is_err()
    );
    // Only transactions from the leader get a higher limit, and it is still enforced.
    let decode_leader_header =
        |head: &[u8]| quorum::decode_from_leader(&mut BytesMut::from(head), LIMIT);
    assert_eq!(decode_leader_header(b"\0\0\0\x02\0\0\0\0\0\0\0\x01\x04\0\0\0"), Ok(None));
    assert!(decode_leader_header(b"\0\0\0\x02\0\0\0\0\0\0\0\x01\x04\0\0\x01").is_err());
    assert!(decode_leader_header(b"\0\0\0\x03\0\0\0\0\0\0\0\x01\x04\0\0\0").is_err());
    assert!(client::frame(&mut BytesMut::from(&b"\x00\x10\0\0"[..]), client::FRAME_LIMIT).is_err());
    assert!(
        client::frame(&mut BytesMut::from(&b"\xff\xff\xff\xff"[..]), client::FRAME_LIMIT).is_err()
    );
    assert!(election::frame(&mut BytesMut::from(&[0, 8, 0, 1][..])).is_err());
    assert!(election::frame(&mut BytesMut::from(&[0; 4][..])).is_err());
}

#[test]
fn proposal_zxid_must_match_transaction() {
    let mut payload = vec![0; 20];
    payload[19] = 9;
    payload.extend_from_slice(&[0; 8]);
    payload.extend_from_slice(&opcode::CREATE_SESSION.to_be_bytes());
    payload.extend_from_slice(&[0; 4]);
    let mut packet = vec![0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 8, 0, 0, 0, payload.len() as u8];
    packet.extend_from_slice(&payload);
    packet.extend_from_slice(&[0xff; 4]);
    let error = quorum::decode(&mut BytesMut::from(&packet[..]), LIMIT).unwrap_err();
    assert!(error.to_string().contains("the zxid of its packet"), "{error}");
    packet[11] = 9;
    assert!(quorum::decode(&mut BytesMut::from(&packet[..]), LIMIT).unwrap().is_some());
}
