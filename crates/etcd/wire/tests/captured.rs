//! Traffic captured from a Go member decodes, and re-encodes to the same bytes.

use bytes::{Bytes, BytesMut};
use consensus::{Entry, EntryKind, NodeId, Position};
use etcd_wire::codec::{self, DecodedEntry};
use etcd_wire::peer::{Envelope, ReceivedMessage, frame, msgapp};
use keyspace::{
    Command, Compare, CompareFieldAndValue, CompareOperator, DeleteRangeRequest, LeaseGrantRequest,
    Op, PutRequest, RangeRequest, TxnRequest,
};
use raft::Body;

const MESSAGES: &[u8] = include_bytes!("captured/message-3.5.16.bin");
const APPENDS: &[u8] = include_bytes!("captured/msgapp-3.5.16.bin");

const GO: NodeId = NodeId(0x4395_d6f3_4d49_bbbf);
const LOCAL: NodeId = NodeId(0x2dac_a86d_5cb2_bc1a);

fn messages() -> Vec<ReceivedMessage> {
    let mut decoder = frame::MessageStreamDecoder::new(GO);
    let mut input = MESSAGES;
    std::iter::from_fn(|| decoder.decode(&mut input).expect("decode captured message")).collect()
}

fn appends() -> Vec<ReceivedMessage> {
    let mut decoder = msgapp::Decoder::new(LOCAL, GO);
    let mut input = APPENDS;
    std::iter::from_fn(|| decoder.decode(&mut input).expect("decode captured append")).collect()
}

fn bodies(received: Vec<ReceivedMessage>) -> Vec<(u64, Body)> {
    let bodies = received.into_iter().filter_map(|received| match received {
        ReceivedMessage::Message(Envelope { from, to, message }) => {
            assert_eq!((from, to), (GO, LOCAL));
            Some((message.term, message.body))
        }
        ReceivedMessage::LinkHeartbeat => None,
        ReceivedMessage::Ignored { kind } => panic!("ignored type {kind}"),
    });
    bodies.collect()
}

fn entries() -> Vec<Entry> {
    let entries = bodies(appends()).into_iter().flat_map(|(_, body)| match body {
        Body::Append { entries, .. } => entries,
        other => panic!("not an append: {other:?}"),
    });
    entries.collect()
}

#[test]
fn decodes_leader_and_follower_messages() {
    let last = Position::new(1, 2);
    let heartbeat =
        |commit, context| Body::Heartbeat { commit, context: Bytes::from_static(context) };
    let ack = |context| Body::HeartbeatAck { context: Bytes::from_static(context) };
    let captured = bodies(messages());
    let attributes = match &captured[8] {
        (0, Body::Propose { proposals }) => proposals[0].clone(),
        other => panic!("not a proposal: {other:?}"),
    };
    assert_eq!(
        captured,
        [
            (2, Body::RequestPreVote { last }),
            (2, Body::RequestVote { last, transfer: false }),
            (2, heartbeat(5, b"")),
            (2, heartbeat(6, b"")),
            (2, heartbeat(6, b"\xbb\xbf\xa2\x00\x02\xf9\xf6\x03")),
            (2, heartbeat(9, b"\xbb\xbf\xa2\x00\x02\xf9\xf6\x06")),
            (2, heartbeat(9, b"")),
            (7, ack(b"")),
            (0, Body::Propose { proposals: vec![attributes.clone()] }),
            (7, Body::Refused { previous: 100, hint: Position::new(1, 2) }),
            (7, ack(b"ctx12345")),
            (7, Body::Appended { upto: 2 }),
        ]
    );
    let (kind, data) = attributes;
    assert_eq!(codec::decode_data(kind, &data).unwrap().command, Some(go_member_attributes()));
}

#[test]
fn appends_are_contiguous() {
    let mut index = 2;
    let mut commits = Vec::new();
    for (term, body) in bodies(appends()) {
        let Body::Append { previous, entries, commit } = body else {
            panic!("not an append: {body:?}")
        };
        assert_eq!((term, previous.index), (2, index));
        index += entries.len() as u64;
        commits.push(commit);
    }
    assert_eq!(index, 9);
    assert_eq!(commits, [2, 3, 4, 4, 5, 5, 6, 6, 7, 7, 8, 8, 9]);
}

#[test]
fn entries_decode_to_client_requests() {
    let captured: Vec<DecodedEntry> =
        entries().iter().map(|entry| codec::decode(entry).unwrap()).collect();
    let commands: Vec<Option<Command>> =
        captured.iter().map(|decoded| decoded.command.clone()).collect();
    let put = |key, value| PutRequest {
        key: Bytes::from_static(key),
        value: Bytes::from_static(value),
        ..PutRequest::default()
    };
    let lease = match &commands[6] {
        Some(Command::LeaseGrant(LeaseGrantRequest { id, .. })) => *id,
        other => panic!("not a lease: {other:?}"),
    };
    let txn = TxnRequest {
        compare: vec![Compare {
            key: Bytes::from_static(b"a"),
            range_end: Bytes::new(),
            operator: CompareOperator::Greater,
            operand: CompareFieldAndValue::Mod(0),
        }],
        success: vec![
            Op::Put(put(b"b", b"2")),
            Op::Range(RangeRequest { key: Bytes::from_static(b"a"), ..RangeRequest::default() }),
        ],
        failure: vec![Op::Put(put(b"c", b"3"))],
    };
    assert_eq!(
        commands,
        [
            None,
            Some(go_member_attributes()),
            Some(Command::ClusterVersion("3.0.0".into())),
            Some(Command::Put(put(b"a", b"1"))),
            Some(Command::Txn(txn)),
            Some(Command::DeleteRange(DeleteRangeRequest {
                key: Bytes::from_static(b"a"),
                ..DeleteRangeRequest::default()
            })),
            Some(Command::LeaseGrant(LeaseGrantRequest { id: lease, ttl: 60 })),
        ]
    );
    assert_eq!(captured[0].id, None);
    // Ids start with the low bits of the member id and increase.
    let ids: Vec<u64> = captured[1..].iter().map(|decoded| decoded.id.unwrap()).collect();
    assert!(ids.is_sorted() && ids.iter().all(|id| id >> 48 == GO.0 & 0xffff), "{ids:x?}");
}

#[test]
fn reencoding_matches_capture() {
    let mut out = BytesMut::new();
    for received in messages() {
        match received {
            ReceivedMessage::Message(envelope) => frame::encode(&envelope, &mut out),
            ReceivedMessage::LinkHeartbeat => frame::encode_link_heartbeat(&mut out),
            ReceivedMessage::Ignored { kind } => panic!("ignored type {kind}"),
        }
    }
    assert_eq!(out, MESSAGES);

    out.clear();
    let mut encoder = msgapp::Encoder::new();
    for received in appends() {
        match received {
            ReceivedMessage::Message(envelope) => encoder.encode(&envelope, &mut out),
            ReceivedMessage::LinkHeartbeat => msgapp::Encoder::encode_link_heartbeat(&mut out),
            ReceivedMessage::Ignored { kind } => panic!("ignored type {kind}"),
        }
    }
    assert_eq!(out, APPENDS);

    for entry in entries() {
        let DecodedEntry { id, command } = codec::decode(&entry).unwrap();
        if let (Some(id), Some(command)) = (id, command) {
            assert_eq!(codec::kind(&command), EntryKind::Command);
            assert_eq!(codec::encode_legacy(id, &command), entry.data, "{command:?}");
        }
    }
}

fn go_member_attributes() -> Command {
    Command::MemberAttributes {
        id: GO.0,
        name: "m1".into(),
        client_urls: vec!["http://127.0.0.1:29379".into()],
    }
}

#[test]
fn decodes_streams_of_etcd_3_7() {
    let go = NodeId(0xdd14_5194_9b2b_9879);
    let local = NodeId(0x5359_0e96_9527_b4ee);
    let body = |received| match received {
        ReceivedMessage::Message(envelope) => Some(envelope.message.body),
        ReceivedMessage::LinkHeartbeat => None,
        ReceivedMessage::Ignored { kind } => panic!("ignored type {kind}"),
    };
    let mut decoder = frame::MessageStreamDecoder::new(go);
    let mut input = &include_bytes!("captured/message-3.7.1.bin")[..];
    assert_eq!(
        std::iter::from_fn(|| decoder.decode(&mut input).unwrap()).filter_map(body).count(),
        21
    );

    let mut decoder = msgapp::Decoder::new(local, go);
    let mut input = &include_bytes!("captured/msgapp-3.7.1.bin")[..];
    let mut commands = Vec::new();
    for append in std::iter::from_fn(|| decoder.decode(&mut input).unwrap()).filter_map(body) {
        let Body::Append { entries, .. } = append else { panic!("not an append: {append:?}") };
        for entry in entries {
            if let DecodedEntry { id: Some(id), command: Some(command) } =
                codec::decode(&entry).unwrap()
            {
                assert_eq!(codec::encode(id, &command), entry.data);
                commands.push(command);
            }
        }
    }
    let downgrade = |enabled, version: &str| {
        Command::Downgrade(keyspace::DowngradeState { enabled, version: version.into() })
    };
    assert_eq!(commands[2], Command::ClusterVersion("3.7.0".into()));
    assert_eq!(commands[4..], [downgrade(true, "3.6.0"), downgrade(false, "")]);
}
