//! Property tests for encode/decode round trips.

use bytes::{Bytes, BytesMut};
use consensus::{Entry, EntryKind, Position, SessionMessage};
use proptest::collection::vec;
use proptest::prelude::*;
use zab::{Notification, Packet, State, Vote};
use znodes::{
    Acl, Change, ClientWriteRequest, CreateMode, Header, Id, Permissions, QueryOp, TreeDigest, Txn,
    TxnOpCode, WriteOp,
};
use zookeeper_wire::client::{RequestBody, RequestWithHeader};
use zookeeper_wire::election::{self, InitialMessage};
use zookeeper_wire::jute::DEFAULT_LIMIT;
use zookeeper_wire::quorum::{self, SenderInfo};
use zookeeper_wire::{config::HostPort, opcode, request, txn};

fn path() -> impl Strategy<Value = String> {
    "/[a-z0-9é/]{0,20}"
}

fn data() -> impl Strategy<Value = Option<Bytes>> {
    proptest::option::of(vec(any::<u8>(), 0..40).prop_map(Bytes::from))
}

fn id() -> impl Strategy<Value = Id> {
    ("[a-z]{0,6}", "[a-z:=]{0,12}").prop_map(|(scheme, id)| Id { scheme, id })
}

fn acl() -> impl Strategy<Value = Vec<Acl>> {
    vec(
        (0..32, id())
            .prop_map(|(permissions, id)| Acl { permissions: Permissions(permissions), id }),
        0..4,
    )
}

fn position() -> impl Strategy<Value = Position> {
    (0..=i32::MAX as u64, 0..=u64::from(u32::MAX))
        .prop_map(|(epoch, index)| Position::new(epoch, index))
}

fn create_op() -> impl Strategy<Value = WriteOp> {
    let plain = prop_oneof![
        any::<bool>().prop_map(|sequential| CreateMode::Persistent { sequential }),
        any::<bool>().prop_map(|sequential| CreateMode::Ephemeral { sequential }),
        Just(CreateMode::Container),
    ];
    let plain = (
        plain,
        prop_oneof![Just(opcode::CREATE), Just(opcode::CREATE2), Just(opcode::CREATE_CONTAINER)],
    );
    let ttl = (any::<i64>(), any::<bool>())
        .prop_map(|(ttl, sequential)| (CreateMode::Ttl { ttl, sequential }, opcode::CREATE_TTL));
    (path(), data(), acl(), prop_oneof![plain, ttl])
        .prop_map(|(path, data, acl, (mode, op))| WriteOp::Create { path, data, acl, mode, op })
}

fn op() -> impl Strategy<Value = WriteOp> {
    let node_op = || {
        prop_oneof![
            create_op(),
            (path(), any::<i32>()).prop_map(|(path, version)| WriteOp::Delete { path, version }),
            (path(), data(), any::<i32>()).prop_map(|(path, data, version)| WriteOp::SetData {
                path,
                data,
                version
            }),
        ]
    };
    let in_multi = prop_oneof![
        node_op(),
        (path(), any::<i32>()).prop_map(|(path, version)| WriteOp::Check { path, version })
    ];
    prop_oneof![
        4 => node_op(),
        1 => (path(), acl(), any::<i32>()).prop_map(|(path, acl, version)| WriteOp::SetAcl { path, acl, version }),
        1 => Just(WriteOp::CloseSession),
        1 => vec(in_multi, 0..5).prop_map(WriteOp::Multi),
    ]
}

fn query() -> impl Strategy<Value = QueryOp> {
    prop_oneof![
        path().prop_map(|path| QueryOp::Exists { path }),
        path().prop_map(|path| QueryOp::GetData { path }),
        path().prop_map(|path| QueryOp::GetChildren { path }),
        path().prop_map(|path| QueryOp::GetAcl { path }),
        path().prop_map(|path| QueryOp::GetAllChildrenNumber { path }),
        path().prop_map(|prefix| QueryOp::GetEphemerals { prefix }),
        path().prop_map(|path| QueryOp::Sync { path: Some(path) }),
        Just(QueryOp::WhoAmI),
        vec(path().prop_map(|path| QueryOp::GetData { path }), 0..4).prop_map(QueryOp::MultiRead),
    ]
}

fn change() -> impl Strategy<Value = (TxnOpCode, Change)> {
    let create = |kind: TxnOpCode| {
        let ephemeral = if kind == TxnOpCode::CREATE || kind == TxnOpCode::CREATE2 {
            any::<bool>().boxed()
        } else {
            Just(false).boxed()
        };
        let ttl = if kind == TxnOpCode::CREATE_TTL {
            any::<i64>().prop_map(Some).boxed()
        } else {
            Just(None).boxed()
        };
        (path(), data(), acl(), ephemeral, any::<i32>(), ttl).prop_map(
            move |(path, data, acl, ephemeral, parent_cversion, ttl)| {
                (kind, Change::Create { path, data, acl, ephemeral, parent_cversion, ttl })
            },
        )
    };
    prop_oneof![
        create(TxnOpCode::CREATE),
        create(TxnOpCode::CREATE2),
        create(TxnOpCode::CREATE_TTL),
        create(TxnOpCode::CREATE_CONTAINER),
        path().prop_map(|path| (TxnOpCode::DELETE, Change::Delete { path })),
        (path(), data(), any::<i32>()).prop_map(|(path, data, version)| (
            TxnOpCode::SET_DATA,
            Change::SetData { path, data, version }
        )),
        (path(), acl(), any::<i32>()).prop_map(|(path, acl, version)| (
            TxnOpCode::SET_ACL,
            Change::SetAcl { path, acl, version }
        )),
        (path(), any::<i32>())
            .prop_map(|(path, version)| (TxnOpCode::CHECK, Change::Check { path, version })),
        any::<i32>().prop_map(|code| (TxnOpCode::ERROR, Change::Error { code })),
    ]
}

fn transaction() -> impl Strategy<Value = Txn> {
    let session = prop_oneof![
        any::<i32>()
            .prop_map(|timeout| (TxnOpCode::CREATE_SESSION, Change::CreateSession { timeout })),
        vec(path(), 0..4)
            .prop_map(|paths| (TxnOpCode::CLOSE_SESSION, Change::CloseSession { paths })),
    ];
    let multi = vec(change(), 0..4).prop_map(|parts| (TxnOpCode::MULTI, Change::Multi(parts)));
    let digest = proptest::option::of(
        any::<u64>().prop_map(|value| TreeDigest { version: TreeDigest::VERSION, value }),
    );
    let header = (any::<i64>(), any::<i32>(), position(), any::<i64>());
    (header, prop_oneof![4 => change(), 1 => session, 1 => multi], digest).prop_map(
        |((session, cxid, position, time), (kind, change), digest)| Txn {
            header: Header { session, cxid, position, time, kind },
            change,
            digest,
        },
    )
}

fn packet() -> impl Strategy<Value = Packet> {
    let entry = || {
        transaction().prop_map(|txn| {
            let position = txn.header.position;
            Entry { position, kind: EntryKind::Command, data: txn::encode(&txn) }
        })
    };
    let epoch = || 0..=i32::MAX as u64;
    let request = (any::<i64>(), any::<i32>(), vec(id(), 0..3), op());
    prop_oneof![
        (epoch(), any::<bool>(), 0..=i64::MAX as u64).prop_map(
            |(accepted, observer, config_version)| Packet::LearnerInfo {
                accepted,
                observer,
                config_version
            }
        ),
        epoch().prop_map(|epoch| Packet::LeaderInfo { epoch }),
        (proptest::option::of(epoch()), proptest::option::of(position()))
            .prop_map(|(current, last)| Packet::AckEpoch { current, last }),
        position().prop_map(|upto| Packet::Diff { upto }),
        position().prop_map(|to| Packet::Truncate { to }),
        position().prop_map(|position| Packet::Snapshot { position }),
        epoch().prop_map(|epoch| Packet::NewLeader { epoch }),
        Just(Packet::UpToDate),
        position().prop_map(|position| Packet::Ack { position }),
        entry().prop_map(|entry| Packet::Proposal { entry }),
        position().prop_map(|position| Packet::Commit { position }),
        entry().prop_map(|entry| Packet::Inform { entry }),
        (position(), vec(any::<(i64, i32)>(), 0..5))
            .prop_map(|(last, touched)| Packet::Ping { last, touched }),
        any::<(i64, i32)>().prop_map(|(session, timeout)| Packet::Revalidate(
            SessionMessage::Revalidate { session, timeout }
        )),
        any::<(i64, bool)>().prop_map(|(session, valid)| Packet::Revalidate(
            SessionMessage::Revalidated { session, valid }
        )),
        request.prop_map(|(session, cxid, ids, op)| Packet::Request(request::encode(
            &ClientWriteRequest { session, cxid, ids, op }
        ))),
        Just(Packet::SyncRequest),
        Just(Packet::Sync),
        position().prop_map(|position| Packet::Activate { position }),
    ]
}

proptest! {
    #[test]
    fn transactions(txn in transaction()) {
        let payload = txn::encode(&txn);
        let decoded = txn::decode(&payload).unwrap();
        prop_assert_eq!(txn::encode(&decoded), payload.clone());
        prop_assert_eq!(txn::position_of(&payload), Some(txn.header.position));
        let record = payload.len() - 32 - if txn.digest.is_some() { 12 } else { 0 };
        prop_assert!(txn.change.encoded_size() >= record, "estimated {} bytes for a record of {record}", txn.change.encoded_size());
        prop_assert_eq!(decoded, txn);
    }

    #[test]
    fn trailing_transaction_bytes_are_ignored(txn in transaction(), trailing in vec(any::<u8>(), 0..30)) {
        prop_assume!(txn.digest.is_some());
        let mut payload = BytesMut::from(&txn::encode(&txn)[..]);
        payload.extend_from_slice(&trailing);
        prop_assert_eq!(txn::decode(&payload.freeze()).unwrap(), txn);
    }

    #[test]
    fn requests(session: i64, cxid: i32, ids in vec(id(), 0..3), op in op()) {
        let request = ClientWriteRequest { session, cxid, ids, op };
        let packet = request::encode(&request);
        prop_assert_eq!(request::decode(&packet, DEFAULT_LIMIT).unwrap(), request);
    }

    #[test]
    fn client_writes(xid: i32, op in op()) {
        let call = RequestWithHeader::write(xid, op);
        let mut out = BytesMut::new();
        call.encode(&mut out);
        prop_assert_eq!(RequestWithHeader::decode(&out.freeze().slice(4..), DEFAULT_LIMIT).unwrap(), call);
    }

    #[test]
    fn client_reads(xid: i32, op in query(), watch: bool) {
        let watchable = matches!(op, QueryOp::Exists { .. } | QueryOp::GetData { .. } | QueryOp::GetChildren { .. });
        let call = RequestWithHeader::read(xid, op, watch && watchable);
        let mut out = BytesMut::new();
        call.encode(&mut out);
        prop_assert_eq!(RequestWithHeader::decode(&out.freeze().slice(4..), DEFAULT_LIMIT).unwrap(), call);
    }

    #[test]
    fn packet_streams(packets in vec(packet(), 0..5), split in any::<prop::sample::Index>()) {
        let sender = SenderInfo { sid: 3, configuration: Bytes::from_static(b"version=0") };
        let stream: Vec<u8> = packets.iter().flat_map(|packet| sender.encode(packet)).collect();
        // Deliver the stream in two chunks, as a socket might.
        let split = split.index(stream.len() + 1);
        let mut buffer = BytesMut::new();
        let mut decoded = Vec::new();
        for chunk in [&stream[..split], &stream[split..]] {
            buffer.extend_from_slice(chunk);
            while let Some(received) = quorum::decode(&mut buffer, DEFAULT_LIMIT).unwrap() {
                decoded.push(received.packet);
            }
        }
        prop_assert!(buffer.is_empty());
        prop_assert_eq!(decoded, packets);
    }

    #[test]
    fn notifications(state in 0..4usize, leader: i64, zxid: i64, round: i64, epoch: i64, configuration in "[a-z=\n]{0,40}") {
        let state = [State::Looking, State::Following, State::Leading, State::Observing][state];
        let notification = Notification { state, vote: Vote { epoch, zxid, leader }, round };
        let mut buffer = BytesMut::from(&election::encode(&notification, configuration.as_bytes())[..]);
        let frame = election::frame(&mut buffer).unwrap().unwrap();
        let decoded = election::notification(&frame).unwrap();
        prop_assert_eq!(decoded.notification, notification);
        prop_assert_eq!(decoded.configuration, Some(Bytes::from(configuration)));
        // The older formats are prefixes of the current one.
        let old = election::notification(&frame.slice(..40)).unwrap();
        prop_assert_eq!((old.notification, old.version), (notification, 0));
        let older = election::notification(&frame.slice(..28)).unwrap();
        prop_assert_eq!(older.notification.vote, Vote { epoch: zxid >> 32, zxid, leader });
    }

    #[test]
    fn initial_messages(sid in 0..i64::MAX, hosts in vec(("[a-z.]{1,9}|::1", any::<u16>()), 1..4), rest in vec(any::<u8>(), 0..9)) {
        let addresses = hosts.into_iter().map(|(host, port)| HostPort { host, port }).collect();
        let initial = InitialMessage { sid, addresses };
        let mut buffer = BytesMut::from(&initial.encode()[..]);
        buffer.extend_from_slice(&rest);
        prop_assert_eq!(InitialMessage::decode(&mut buffer).unwrap(), Some(initial));
        prop_assert_eq!(&buffer[..], rest);
    }
}

#[test]
fn initial_message_before_3_5_is_only_an_id() {
    let mut buffer = BytesMut::from(&[0, 0, 0, 0, 0, 0, 0, 9, 1][..]);
    assert_eq!(
        InitialMessage::decode(&mut buffer).unwrap(),
        Some(InitialMessage { sid: 9, addresses: Vec::new() })
    );
    assert_eq!(buffer[..], [1]);
}

#[test]
fn forwarded_rejection_keeps_error_code() {
    use znodes::ErrorCode;
    let all = [
        ErrorCode::BadArguments,
        ErrorCode::MarshallingError,
        ErrorCode::Unimplemented,
        ErrorCode::ThrottledOp,
    ];
    for (op, error) in
        [opcode::CREATE, opcode::CREATE_TTL, opcode::DELETE, opcode::SET_ACL, opcode::MULTI]
            .into_iter()
            .flat_map(|op| all.map(|error| (op, error)))
    {
        let op = WriteOp::Rejected { op, error };
        let request = ClientWriteRequest { session: 1, cxid: 2, ids: Vec::new(), op };
        assert_eq!(request::decode(&request::encode(&request), DEFAULT_LIMIT).unwrap(), request);
    }
}

/// A Java leader assigns no zxid to a request that it cannot parse, and then stops committing.
#[test]
fn null_field_is_forwarded_as_complete_record() {
    const NULL: &[u8] = b"\xff\xff\xff\xff";
    let null_id_acl =
        b"\0\0\0\x02/a\0\0\0\x01\0\0\0\x1f\0\0\0\x05world\xff\xff\xff\xff\xff\xff\xff\xff";
    for (op, record) in [
        (opcode::CREATE, &[NULL, NULL, &[0; 8]].concat()[..]),
        (opcode::DELETE, &[NULL, NULL].concat()),
        (opcode::SET_ACL, null_id_acl),
    ] {
        let frame = Bytes::from([&[0, 0, 0, 1], &op.to_be_bytes()[..], record].concat());
        let RequestBody::Write(rejected) =
            RequestWithHeader::decode(&frame, DEFAULT_LIMIT).unwrap().request
        else {
            panic!("operation {op} was rejected without going through the log")
        };
        assert_eq!(rejected, WriteOp::Rejected { op, error: znodes::ErrorCode::MarshallingError });
        let rejected = ClientWriteRequest { session: 1, cxid: 2, ids: Vec::new(), op: rejected };
        let complete = ClientWriteRequest {
            op: WriteOp::Delete { path: String::new(), version: -1 },
            ..rejected.clone()
        };
        assert!(
            request::encode(&rejected).len() >= request::encode(&complete).len(),
            "operation {op}: expected a complete record, not a 4-byte error code"
        );
    }
}

#[test]
fn invalid_client_operations_are_rejected() {
    use znodes::ErrorCode;
    let rejected = |op: i32, record: &[u8]| {
        let mut frame = BytesMut::from(&[0, 0, 0, 1][..]);
        frame.extend_from_slice(&op.to_be_bytes());
        frame.extend_from_slice(record);
        match RequestWithHeader::decode(&frame.freeze(), DEFAULT_LIMIT).unwrap().request {
            RequestBody::Rejected(error) => error,
            RequestBody::Write(WriteOp::Rejected { error, .. }) => error,
            other => panic!("{other:?}"),
        }
    };
    for op in [0, 10, 99, -1, opcode::CHECK, opcode::CREATE_SESSION, opcode::DELETE_CONTAINER] {
        assert_eq!(
            rejected(op, b"\0\0\0\x02/a\0\0\0\0"),
            ErrorCode::Unimplemented,
            "operation {op}"
        );
    }
    assert_eq!(rejected(opcode::GET_DATA, b"\0\0\0\x02/"), ErrorCode::MarshallingError);
    assert_eq!(
        rejected(opcode::GET_DATA, b"\xff\xff\xff\xff\0"),
        ErrorCode::MarshallingError,
        "null path"
    );
    assert_eq!(rejected(opcode::DELETE, b"\0\0\0\x02/a"), ErrorCode::MarshallingError);
    assert_eq!(rejected(opcode::ADD_WATCH, b"\0\0\0\x02/a\0\0\0\x07"), ErrorCode::MarshallingError);
    let create = b"\0\0\0\x02/a\xff\xff\xff\xff\0\0\0\0\0\0\0\x07";
    assert_eq!(rejected(opcode::CREATE, create), ErrorCode::BadArguments, "invalid create mode");
}
