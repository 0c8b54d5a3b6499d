//! Peer messages: round trips, chunked input, the encodings of three etcd versions, and malformed
//! input.

use bytes::{Bytes, BytesMut};
use consensus::{Configuration, Entry, EntryKind, GatherBuffer, NodeId, Position, Snapshot};
use etcd_wire::Malformed;
use etcd_wire::pb::raftpb as pb;
use etcd_wire::peer::{Envelope, ReceivedMessage, frame, message, msgapp};
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use prost::Message as _;
use raft::{Body, Message};

const LOCAL: NodeId = NodeId(1);
const REMOTE: NodeId = NodeId(2);

fn from_remote(term: u64, body: Body) -> Envelope {
    Envelope { from: REMOTE, to: LOCAL, message: Message { term, body } }
}

fn position() -> impl Strategy<Value = Position> {
    (0..1_000_000u64, 0..u64::MAX / 2).prop_map(|(epoch, index)| Position { epoch, index })
}

fn data() -> impl Strategy<Value = Bytes> {
    vec(any::<u8>(), 0..300).prop_map(Bytes::from)
}

fn kind() -> impl Strategy<Value = EntryKind> {
    prop_oneof![Just(EntryKind::Command), Just(EntryKind::Configuration)]
}

/// Entries that can follow `previous`: indexes are consecutive and terms never decrease.
fn entries(previous: Position) -> impl Strategy<Value = Vec<Entry>> {
    vec((0..2u64, kind(), data()), 0..6).prop_map(move |entries| {
        let mut position = previous;
        let follow = |(step, kind, data)| {
            position = Position::new(position.epoch + step, position.index + 1);
            Entry { position, kind, data }
        };
        entries.into_iter().map(follow).collect()
    })
}

/// An append, and the term of a leader that could send it.
fn append() -> impl Strategy<Value = (u64, Body)> {
    position()
        .prop_flat_map(|previous| (Just(previous), entries(previous), any::<u64>(), 0..3u64))
        .prop_map(|(previous, entries, commit, later)| {
            let last = entries.last().map_or(previous, |last| last.position);
            (last.epoch + later, Body::Append { previous, entries, commit })
        })
}

fn snapshot() -> impl Strategy<Value = Snapshot> {
    let ids = |min| btree_set(any::<u64>().prop_map(NodeId), min..5);
    (1..u64::MAX, 0..9u64, ids(1), ids(0)).prop_map(|(index, epoch, voters, learners)| Snapshot {
        position: Position { epoch, index },
        configuration: Configuration { voters, learners, hierarchy: None },
    })
}

fn non_append() -> impl Strategy<Value = Body> {
    prop_oneof![
        position().prop_map(|last| Body::RequestPreVote { last }),
        any::<bool>().prop_map(|granted| Body::PreVote { granted }),
        (position(), any::<bool>())
            .prop_map(|(last, transfer)| Body::RequestVote { last, transfer }),
        any::<bool>().prop_map(|granted| Body::Vote { granted }),
        any::<u64>().prop_map(|upto| Body::Appended { upto }),
        (any::<u64>(), position()).prop_map(|(previous, hint)| Body::Refused { previous, hint }),
        (any::<u64>(), data()).prop_map(|(commit, context)| Body::Heartbeat { commit, context }),
        data().prop_map(|context| Body::HeartbeatAck { context }),
        snapshot().prop_map(|snapshot| Body::InstallSnapshot { snapshot }),
        vec((kind(), data()), 1..5).prop_map(|proposals| Body::Propose { proposals }),
        data().prop_map(|context| Body::ReadIndex { context }),
        (data(), any::<u64>()).prop_map(|(context, index)| Body::ReadIndexReady { context, index }),
        any::<u64>().prop_map(|to| Body::TransferLeadership { to: NodeId(to) }),
        Just(Body::TimeoutNow),
    ]
}

fn any_message() -> impl Strategy<Value = Envelope> {
    prop_oneof![append(), (any::<u64>(), non_append())]
        .prop_map(|(term, body)| from_remote(term, body))
}

proptest! {
    #[test]
    fn every_message_round_trips(envelope in any_message()) {
        let mut out = BytesMut::new();
        message::encode(&envelope, &mut out);
        prop_assert_eq!(out.len(), message::encoded_len(&envelope));
        prop_assert_eq!(message::decode(REMOTE, &out), Ok(ReceivedMessage::Message(envelope)));
    }

    /// The output equals that of a generated encoder with every field explicitly set.
    #[test]
    fn zero_fields_are_written_like_etcd_35(envelope in any_message()) {
        let mut out = BytesMut::new();
        message::encode(&envelope, &mut out);
        let full = every_field(pb::Message::decode(&out[..]).unwrap());
        prop_assert_eq!(full.encode_to_vec(), out);
    }

    /// 3.7 omits unset fields. 3.6 omits the empty snapshot but always writes `vote`.
    #[test]
    fn decodes_etcd_36_and_37_encodings(envelope in any_message()) {
        let mut out = BytesMut::new();
        message::encode(&envelope, &mut out);
        let mut form = pb::Message::decode(&out[..]).unwrap();
        form.vote = Some(0);
        if form.r#type() != 7 {
            form.snapshot = None;
        }
        prop_assert_eq!(message::decode(REMOTE, &form.encode_to_vec()), Ok(ReceivedMessage::Message(envelope.clone())));
        let bare = without_zeros(form).encode_to_vec();
        prop_assert_eq!(message::decode(REMOTE, &bare), Ok(ReceivedMessage::Message(envelope)));
    }

    #[test]
    fn streams_decode_at_any_chunk_size(
        envelopes in vec(any_message(), 0..8),
        appends in vec(append(), 0..8),
        chunk in 1..50usize,
    ) {
        let mut out = BytesMut::new();
        let mut expected = Vec::new();
        for envelope in envelopes {
            frame::encode(&envelope, &mut out);
            frame::encode_link_heartbeat(&mut out);
            expected.extend([ReceivedMessage::Message(envelope), ReceivedMessage::LinkHeartbeat]);
        }
        let mut decoder = frame::MessageStreamDecoder::new(REMOTE);
        let mut received = Vec::new();
        for mut chunk in out.chunks(chunk) {
            while let Some(message) = decoder.decode(&mut chunk).unwrap() {
                received.push(message);
            }
            prop_assert!(chunk.is_empty());
        }
        prop_assert_eq!(received, expected);

        out.clear();
        let mut expected = Vec::new();
        let mut encoder = msgapp::Encoder::new();
        for (term, body) in appends {
            let envelope = from_remote(term, body);
            encoder.encode(&envelope, &mut out);
            msgapp::Encoder::encode_link_heartbeat(&mut out);
            expected.extend([ReceivedMessage::Message(envelope), ReceivedMessage::LinkHeartbeat]);
        }
        let mut decoder = msgapp::Decoder::new(LOCAL, REMOTE);
        let mut received = Vec::new();
        for mut chunk in out.chunks(chunk) {
            while let Some(message) = decoder.decode(&mut chunk).unwrap() {
                received.push(message);
            }
            prop_assert!(chunk.is_empty());
        }
        prop_assert_eq!(received, expected);
    }

    /// A leader's stream: one full append, then mostly compact ones, with occasional rewinds and
    /// term changes.
    #[test]
    fn append_stream_round_trips(
        steps in vec((0..4usize, 0..8u8, prop_oneof![1..20usize, 4000..4200usize]), 1..30),
        chunk in prop_oneof![1..20usize, 1..20_000usize],
    ) {
        let mut term = 3;
        let mut last = Position::new(2, 10);
        let mut encoder = msgapp::Encoder::new();
        let mut decoder = msgapp::Decoder::new(LOCAL, REMOTE);
        for (count, choice, length) in steps {
            match choice {
                0 => last.index = 7, // rewind after a rejection
                1 => term += 1,      // new term
                _ => {}
            }
            let entry = |index| Entry { position: Position::new(term, index), kind: EntryKind::Command, data: vec![index as u8; length].into() };
            let entries: Vec<Entry> = (1..=count as u64).map(|step| entry(last.index + step)).collect();
            let previous = last;
            last = entries.last().map_or(last, |entry| entry.position);
            let envelope = from_remote(term, Body::Append { previous, entries, commit: last.index });

            let mut out = GatherBuffer::default();
            encoder.encode(&envelope, &mut out);
            let mut received = Vec::new();
            for mut chunk in out.into_chunks().concat().chunks(chunk) {
                received.extend(decoder.decode(&mut chunk).unwrap());
                prop_assert!(chunk.is_empty());
            }
            prop_assert_eq!(received, [ReceivedMessage::Message(envelope)]);
        }
    }

    #[test]
    fn garbage_does_not_panic(garbage in vec(any::<u8>(), 0..200)) {
        let _ = message::decode(REMOTE, &garbage);
        let mut decoder = frame::MessageStreamDecoder::new(REMOTE);
        let _ = decoder.decode(&mut &[&(garbage.len() as u64).to_be_bytes(), &garbage[..]].concat()[..]);
        for first in 0..4 {
            let mut decoder = msgapp::Decoder::new(LOCAL, REMOTE);
            let mut input = &[&[first], &garbage[..]].concat()[..];
            while let Ok(Some(_)) = decoder.decode(&mut input) {}
        }
    }

    /// A valid message with a few mutated bytes reaches more of the decoder than random input.
    #[test]
    fn corrupt_messages_do_not_panic(
        envelope in any_message(),
        mutations in vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
    ) {
        let mut out = BytesMut::new();
        message::encode(&envelope, &mut out);
        for (at, byte) in mutations {
            let at = at.index(out.len());
            out[at] = byte;
        }
        let _ = message::decode(REMOTE, &out);
    }
}

fn every_field(message: pb::Message) -> pb::Message {
    let set = |entry: pb::Entry| pb::Entry {
        r#type: Some(entry.r#type()),
        term: Some(entry.term()),
        index: Some(entry.index()),
        data: entry.data,
    };
    let metadata =
        message.snapshot.clone().and_then(|snapshot| snapshot.metadata).unwrap_or_default();
    let state = metadata.conf_state.clone().unwrap_or_default();
    pb::Message {
        r#type: Some(message.r#type()),
        to: Some(message.to()),
        from: Some(message.from()),
        term: Some(message.term()),
        log_term: Some(message.log_term()),
        index: Some(message.index()),
        commit: Some(message.commit()),
        reject: Some(message.reject()),
        reject_hint: Some(message.reject_hint()),
        snapshot: Some(pb::Snapshot {
            data: None,
            metadata: Some(pb::SnapshotMetadata {
                conf_state: Some(pb::ConfState { auto_leave: Some(false), ..state }),
                index: Some(metadata.index()),
                term: Some(metadata.term()),
            }),
        }),
        entries: message.entries.into_iter().map(set).collect(),
        context: message.context,
        vote: None,
    }
}

fn without_zeros(message: pb::Message) -> pb::Message {
    let number = |number: Option<u64>| number.filter(|&number| number != 0);
    let small = |number: Option<u32>| number.filter(|&number| number != 0);
    let bare = |entry: pb::Entry| pb::Entry {
        r#type: small(entry.r#type),
        term: number(entry.term),
        index: number(entry.index),
        data: entry.data,
    };
    pb::Message {
        r#type: small(message.r#type),
        to: number(message.to),
        from: number(message.from),
        term: number(message.term),
        log_term: number(message.log_term),
        index: number(message.index),
        commit: number(message.commit),
        reject: message.reject.filter(|&reject| reject),
        reject_hint: number(message.reject_hint),
        entries: message.entries.into_iter().map(bare).collect(),
        snapshot: message.snapshot,
        context: message.context,
        vote: None,
    }
}

#[test]
fn link_heartbeats_of_all_versions_are_recognized() {
    let mut encoded = BytesMut::new();
    frame::encode_link_heartbeat(&mut encoded);
    let etcd_35 = [
        0, 0, 0, 0, 0, 0, 0, 30, //
        0x08, 0x08, 0x10, 0x00, 0x18, 0x00, 0x20, 0x00, 0x28, 0x00, 0x30, 0x00, 0x40, 0x00, //
        0x4a, 0x0a, 0x12, 0x08, 0x0a, 0x02, 0x28, 0x00, 0x10, 0x00, 0x18, 0x00, 0x50, 0x00, 0x58,
        0x00,
    ];
    assert_eq!(encoded[..], etcd_35);

    let etcd_36 = [
        0x08, 0x08, 0x10, 0x00, 0x18, 0x00, 0x20, 0x00, 0x28, 0x00, 0x30, 0x00, 0x40, 0x00, 0x50,
        0x00, 0x58, 0x00, 0x68, 0x00,
    ];
    let etcd_37 = [0x08, 0x08];
    for form in [&etcd_35[8..], &etcd_36, &etcd_37] {
        assert_eq!(message::decode(REMOTE, form), Ok(ReceivedMessage::LinkHeartbeat));
    }
}

#[test]
fn transfer_encodes_transferee_in_from() {
    let envelope = from_remote(5, Body::TransferLeadership { to: NodeId(9) });
    let mut out = BytesMut::new();
    message::encode(&envelope, &mut out);
    assert_eq!(pb::Message::decode(&out[..]).unwrap().from(), 9);
    assert_eq!(message::decode(REMOTE, &out), Ok(ReceivedMessage::Message(envelope)));
}

#[test]
fn only_bound_requests_carry_a_term() {
    let encode = |term, body| {
        let mut out = BytesMut::new();
        message::encode(&from_remote(term, body), &mut out);
        let message = pb::Message::decode(&out[..]).unwrap();
        (message.r#type(), message.term())
    };
    let proposal =
        || Body::Propose { proposals: vec![(EntryKind::Command, Bytes::from_static(b"x"))] };
    assert_eq!(encode(0, proposal()), (2, 0));
    assert_eq!(encode(5, proposal()), (102, 5));
    let read = || Body::ReadIndex { context: Bytes::from_static(b"12345678") };
    assert_eq!(encode(0, read()), (15, 0));
    assert_eq!(encode(5, read()), (115, 5));
}

#[test]
fn local_and_unknown_types_are_ignored() {
    for kind in [0, 1, 10, 11, 12, 19, 20, 21, 22, 23, 24, 4_000_000_000] {
        let message = pb::Message {
            r#type: Some(kind),
            from: Some(2),
            to: Some(1),
            ..pb::Message::default()
        };
        assert_eq!(
            message::decode(REMOTE, &message.encode_to_vec()),
            Ok(ReceivedMessage::Ignored { kind })
        );
    }
}

fn app(entries: Vec<pb::Entry>) -> pb::Message {
    let of = |number| Some(number);
    pb::Message {
        r#type: Some(3),
        from: of(2),
        to: of(1),
        term: of(5),
        log_term: of(4),
        index: of(7),
        entries,
        ..pb::Message::default()
    }
}

fn entry(kind: u32, term: u64, index: u64) -> pb::Entry {
    pb::Entry { r#type: Some(kind), term: Some(term), index: Some(index), data: None }
}

#[test]
fn errors_describe_malformed_message() {
    let decode_error = |message: pb::Message| {
        message::decode(REMOTE, &message.encode_to_vec()).unwrap_err().to_string()
    };
    assert_eq!(decode_error(app(vec![entry(0, 4, 9)])), "entry (4, 9) cannot follow entry (4, 7)");
    assert_eq!(decode_error(app(vec![entry(0, 3, 8)])), "entry (3, 8) cannot follow entry (4, 7)");
    assert_eq!(
        decode_error(app(vec![entry(0, 6, 8)])),
        "entry (6, 8) has a higher term than its message (term 5)"
    );
    assert_eq!(
        decode_error(app(vec![entry(2, 4, 8)])),
        "entry (4, 8) has unsupported type 2: expected 0 (normal) or 1 (ConfChange)"
    );
    let last = pb::Message { index: Some(u64::MAX), ..app(vec![entry(0, 4, 0)]) };
    assert_eq!(decode_error(last), "entry (4, 0) cannot follow entry (4, 18446744073709551615)");

    let of = |kind| pb::Message { r#type: Some(kind), from: Some(2), ..pb::Message::default() };
    assert_eq!(decode_error(of(2)), "message of type 2 without entries");
    assert_eq!(decode_error(of(7)), "message of type 7 without a snapshot's index and members");
    assert_eq!(
        decode_error(of(15)),
        "message of type 15 without exactly one entry for the read context"
    );
    let state =
        pb::ConfState { voters: vec![1], voters_outgoing: vec![2], ..pb::ConfState::default() };
    let metadata = pb::SnapshotMetadata { conf_state: Some(state), index: Some(1), term: Some(1) };
    let joint = pb::Message {
        snapshot: Some(pb::Snapshot { data: None, metadata: Some(metadata) }),
        ..of(7)
    };
    assert_eq!(decode_error(joint), "unsupported joint configuration in a snapshot");
}

#[test]
fn declared_lengths_are_bounded() {
    let mut decoder = frame::MessageStreamDecoder::new(REMOTE);
    assert_eq!(decoder.decode(&mut &frame::MESSAGE_BYTES_MAX.to_be_bytes()[..]), Ok(None));

    let error = frame::MessageStreamDecoder::new(REMOTE)
        .decode(&mut &u64::MAX.to_be_bytes()[..])
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        "message is too large: 18446744073709551615 bytes, the limit is 536870912"
    );

    let announce = |count: u64| {
        msgapp::Decoder::new(LOCAL, REMOTE)
            .decode(&mut &[&[1], &count.to_be_bytes()[..]].concat()[..])
    };
    assert_eq!(announce(1 << 18), Ok(None), "a count at the limit waits for more input");
    assert!(matches!(announce((1 << 18) + 1), Err(Malformed::TooLong { .. })));

    // Two-byte entries would take far more memory once decoded.
    let many: Vec<u8> =
        [0x08, 0x02].into_iter().chain([0x3a, 0x00].repeat((1 << 18) + 1)).collect();
    assert!(matches!(message::decode(REMOTE, &many), Err(Malformed::TooLong { .. })));
}

#[test]
fn consecutive_appends_use_compact_frames() {
    let mut encoder = msgapp::Encoder::new();
    let mut send = |term, previous: (u64, u64), entries: &[(u64, u64)]| {
        let entry = |&(epoch, index)| Entry {
            position: Position { epoch, index },
            kind: EntryKind::Command,
            data: Bytes::new(),
        };
        let previous = Position::new(previous.0, previous.1);
        let body =
            Body::Append { previous, entries: entries.iter().map(entry).collect(), commit: 0 };
        let mut out = BytesMut::new();
        encoder.encode(&from_remote(term, body), &mut out);
        out[0]
    };
    let full = 2;
    let compact = 1;
    assert_eq!(send(3, (2, 10), &[(2, 11)]), full, "first append on the connection");
    assert_eq!(send(3, (2, 11), &[(3, 12)]), full, "the previous entry has an older term");
    assert_eq!(send(3, (3, 12), &[(3, 13), (3, 14)]), compact);
    assert_eq!(send(3, (3, 14), &[]), compact, "commit index only");
    assert_eq!(send(3, (3, 14), &[(3, 15)]), compact);
    assert_eq!(send(3, (3, 12), &[(3, 13)]), full, "rewind");
    assert_eq!(send(4, (3, 13), &[]), full, "new term");
    // The stream position is now (4, 13), which matches no append's previous entry.
    assert_eq!(send(4, (3, 13), &[(4, 14)]), full);
    assert_eq!(send(4, (4, 14), &[(4, 15)]), compact);
}

#[test]
fn only_appends_go_over_msgapp() {
    let append = Message {
        term: 1,
        body: Body::Append { previous: Position::ZERO, entries: Vec::new(), commit: 0 },
    };
    assert!(msgapp::carries(&append));
    let vote = Message { term: 1, body: Body::Vote { granted: true } };
    assert!(!msgapp::carries(&vote));

    let mut out = BytesMut::from(&[2][..]);
    frame::encode(&Envelope { from: REMOTE, to: LOCAL, message: vote }, &mut out);
    let mut decoder = msgapp::Decoder::new(LOCAL, REMOTE);
    assert_eq!(decoder.decode(&mut &out[..]), Err(Malformed::NotAnAppend));

    let mut decoder = msgapp::Decoder::new(LOCAL, REMOTE);
    assert_eq!(decoder.decode(&mut &[3][..]), Err(Malformed::FrameType(3)));
}

#[test]
fn snapshot_data_follows_its_message() {
    let snapshot = Snapshot {
        position: Position::new(2, 9),
        configuration: Configuration::of([LOCAL, REMOTE]),
    };
    let envelope = from_remote(3, Body::InstallSnapshot { snapshot });
    let mut body = BytesMut::new();
    frame::encode(&envelope, &mut body);
    body.extend_from_slice(b"the snapshot");
    let mut decoder = frame::MessageStreamDecoder::new(REMOTE);
    let mut input = &body[..];
    assert_eq!(decoder.decode(&mut input), Ok(Some(ReceivedMessage::Message(envelope))));
    assert_eq!(input, b"the snapshot");
}

#[test]
fn large_entries_are_encoded_without_copying() {
    let data = Bytes::from(vec![7; 30_000]);
    let append = |index: u64| {
        let entries = vec![Entry {
            position: Position::new(3, index + 1),
            kind: EntryKind::Command,
            data: data.clone(),
        }];
        from_remote(3, Body::Append { previous: Position::new(3, index), entries, commit: 0 })
    };
    let mut encoder = msgapp::Encoder::new();
    let mut out = GatherBuffer::default();
    // A full append, a compact one, and a forwarded proposal.
    encoder.encode(&append(1), &mut out);
    encoder.encode(&append(2), &mut out);
    frame::encode(
        &from_remote(0, Body::Propose { proposals: vec![(EntryKind::Command, data.clone())] }),
        &mut out,
    );
    assert_eq!(out.slices(0).filter(|slice| slice.as_ptr() == data.as_ptr()).count(), 3);
}

#[test]
fn reassembled_entries_do_not_share_a_buffer() {
    let proposals =
        [1, 10_000, 1].map(|length| (EntryKind::Command, Bytes::from(vec![7; length]))).to_vec();
    let mut out = BytesMut::new();
    frame::encode(&from_remote(0, Body::Propose { proposals }), &mut out);
    let mut decoder = frame::MessageStreamDecoder::new(REMOTE);
    let received = out.chunks(1000).find_map(|mut chunk| decoder.decode(&mut chunk).unwrap());
    let Some(ReceivedMessage::Message(Envelope {
        message: Message { body: Body::Propose { proposals }, .. },
        ..
    })) = received
    else {
        panic!("{received:?}")
    };
    assert!(proposals.iter().all(|(_, data)| data.is_unique()));
}
