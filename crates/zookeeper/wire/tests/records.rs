//! Checks that records serialized by the Java classes decode correctly, and re-encode to the same
//! bytes.

use bytes::{Bytes, BytesMut};
use consensus::{Entry, EntryKind, Position};
use std::collections::BTreeMap;
use zab::Packet;
use znodes::{
    Acl, Change, CreateMode, Header, Id, MultiOpResult, OpResponse, Permissions, QueryOp,
    SetWatches, Stat, TreeDigest, Txn, TxnOpCode, WatchEventKind, WriteOp,
};
use zookeeper_wire::client::{
    self, ConnectRequest, FrameFromServer, Reconfig, ReplyBody, RequestBody, RequestWithHeader,
};
use zookeeper_wire::jute::DEFAULT_LIMIT;
use zookeeper_wire::quorum::{PacketExtras, ReceivedPacket, SenderInfo, decode};
use zookeeper_wire::{opcode, request, txn};

fn java(name: &str) -> Bytes {
    let records: BTreeMap<&str, &str> = include_str!("captured/records-3.9.3.txt")
        .lines()
        .filter_map(|line| line.split_once(' '))
        .collect();
    let hex = records[name];
    let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).expect("valid hex");
    (0..hex.len()).step_by(2).map(byte).collect()
}

fn open_acl() -> Vec<Acl> {
    vec![Acl { permissions: Permissions::ALL, id: id("world", "anyone") }]
}

fn id(scheme: &str, id: &str) -> Id {
    Id { scheme: scheme.into(), id: id.into() }
}

fn stat() -> Stat {
    Stat {
        czxid: 1,
        mzxid: 2,
        ctime: 3,
        mtime: 4,
        version: 5,
        cversion: 6,
        aversion: 7,
        ephemeral_owner: 8,
        data_length: 9,
        num_children: 10,
        pzxid: 11,
    }
}

fn create(mode: CreateMode, op: i32, data: Option<&'static str>) -> WriteOp {
    WriteOp::Create { path: "/a".into(), data: data.map(Bytes::from), acl: open_acl(), mode, op }
}

/// Adds a length prefix.
fn framed(record: &Bytes) -> Bytes {
    let mut frame = BytesMut::from(&(record.len() as u32).to_be_bytes()[..]);
    frame.extend_from_slice(record);
    frame.freeze()
}

fn assert_request(name: &str, expected: RequestWithHeader) {
    let record = java(name);
    let decoded = RequestWithHeader::decode(&record, DEFAULT_LIMIT).unwrap();
    assert_eq!(decoded, expected, "{name}");
    let mut out = BytesMut::new();
    decoded.encode(&mut out);
    assert_eq!(out, framed(&record), "{name}");
}

#[test]
fn connect_request_matches_java() {
    let record = java("connect_request");
    let request = ConnectRequest::decode(&record).unwrap();
    assert_eq!(
        (request.session, request.timeout, request.read_only),
        (0x0100_0abc, 30_000, Some(true))
    );
    let mut out = BytesMut::new();
    request.encode(&mut out);
    assert_eq!(out, framed(&record));
    // Clients before 3.4 omit the last byte.
    let old = ConnectRequest::decode(&record.slice(..record.len() - 1)).unwrap();
    assert_eq!(old, ConnectRequest { read_only: None, ..request });
}

#[test]
fn requests_match_java() {
    assert_request(
        "call_create2",
        RequestWithHeader::write(
            7,
            create(CreateMode::Ephemeral { sequential: true }, 15, Some("x")),
        ),
    );
    assert_request(
        "call_create_ttl",
        RequestWithHeader::write(
            8,
            create(CreateMode::Ttl { ttl: 1000, sequential: false }, 21, None),
        ),
    );
    let multi = WriteOp::Multi(vec![
        create(CreateMode::Persistent { sequential: false }, 1, Some("x")),
        WriteOp::Check { path: "/b".into(), version: 3 },
        WriteOp::SetData { path: "/c".into(), data: Some("y".into()), version: -1 },
        WriteOp::Delete { path: "/d".into(), version: 2 },
    ]);
    assert_request("call_multi", RequestWithHeader::write(9, multi));
    let reads =
        vec![QueryOp::GetData { path: "/a".into() }, QueryOp::GetChildren { path: "/b".into() }];
    assert_request(
        "call_multi_read",
        RequestWithHeader::read(10, QueryOp::MultiRead(reads), false),
    );
    let watched = SetWatches {
        relative_zxid: 5,
        data: vec!["/a".into()],
        exist: vec!["/b".into()],
        child: vec!["/c".into()],
        persistent: vec!["/d".into()],
        persistent_recursive: vec!["/e".into()],
    };
    assert_request(
        "call_set_watches2",
        RequestWithHeader {
            xid: -8,
            op: opcode::SET_WATCHES2,
            request: RequestBody::SetWatches(watched),
        },
    );
    let auth = RequestBody::Auth { scheme: "digest".into(), auth: Some("u:p".into()) };
    assert_request("call_auth", RequestWithHeader { xid: -4, op: opcode::AUTH, request: auth });
    let reconfig = Reconfig {
        joining: Some("server.4=h:1:2".into()),
        leaving: None,
        members: None,
        from_version: -1,
    };
    assert_request(
        "call_reconfig",
        RequestWithHeader {
            xid: 11,
            op: opcode::RECONFIG,
            request: RequestBody::Reconfig(reconfig),
        },
    );
}

fn assert_reply(name: &str, op: i32, xid: i32, zxid: i64, expected: OpResponse) {
    let record = java(name);
    let decoded = client::decode(&record, |_| Some(op)).unwrap();
    assert_eq!(
        decoded,
        FrameFromServer::Reply { xid, zxid, reply: Ok(ReplyBody::Response(expected.clone())) },
        "{name}"
    );
    let mut out = BytesMut::new();
    client::encode_reply(xid, zxid, op, &Ok(expected), &mut out);
    assert_eq!(out, framed(&record), "{name}");
}

#[test]
fn replies_match_java() {
    let created = |path: &str, stat| OpResponse::Created { path: path.into(), stat };
    assert_reply(
        "reply_create2",
        opcode::CREATE2,
        7,
        0x1_0000_0003,
        created("/a0000000001", stat()),
    );
    assert_reply(
        "reply_data_null",
        opcode::GET_DATA,
        7,
        9,
        OpResponse::Data { data: None, stat: stat() },
    );
    assert_reply(
        "reply_acl",
        opcode::GET_ACL,
        3,
        4,
        OpResponse::Acl { acl: open_acl(), stat: stat() },
    );
    let done = |kind, response| MultiOpResult::Done { kind, response };
    let results = vec![
        done(1, created("/a", Stat::default())),
        done(15, created("/t", stat())),
        done(13, OpResponse::Deleted),
        done(5, OpResponse::Stat(stat())),
        done(2, OpResponse::Deleted),
    ];
    assert_reply("reply_multi", opcode::MULTI, 9, 4, OpResponse::Multi(results));
    let failed = [0, -101, -2].map(|code| MultiOpResult::Failed { code });
    assert_reply("reply_multi_failed", opcode::MULTI, 9, 4, OpResponse::Multi(failed.into()));
}

#[test]
fn event_matches_java() {
    let record = java("reply_event");
    let expected = FrameFromServer::Event {
        zxid: 0x2_0000_0001,
        event: WatchEventKind::ChildrenChanged,
        path: "/a".into(),
    };
    assert_eq!(client::decode(&record, |_| None).unwrap(), expected);
    let mut out = BytesMut::new();
    client::encode_event(0x2_0000_0001, WatchEventKind::ChildrenChanged, "/a", &mut out);
    assert_eq!(out, framed(&record));
}

fn transaction(kind: TxnOpCode, change: Change, digest: Option<u64>) -> Txn {
    let header = Header { session: 1, cxid: 2, position: Position::new(0, 3), time: 4, kind };
    Txn { header, change, digest: digest.map(|value| TreeDigest { version: 2, value }) }
}

fn assert_round_trip(name: &str, expected: Txn) {
    assert_decodes(name, &expected);
    assert_eq!(txn::encode(&expected), java(name), "{name}");
}

fn assert_decodes(name: &str, expected: &Txn) {
    let payload = java(name);
    assert_eq!(&txn::decode(&payload).unwrap(), expected, "{name}");
    assert_eq!(txn::position_of(&payload), Some(expected.header.position), "{name}");
    assert_eq!(
        txn::origin_of(&payload),
        Some((expected.header.session, expected.header.cxid)),
        "{name}"
    );
}

fn created(
    data: Option<&'static str>,
    ephemeral: bool,
    parent_cversion: i32,
    ttl: Option<i64>,
) -> Change {
    Change::Create {
        path: "/a".into(),
        data: data.map(Bytes::from),
        acl: open_acl(),
        ephemeral,
        parent_cversion,
        ttl,
    }
}

fn create2() -> Txn {
    Txn {
        header: Header {
            session: 0x0100_0abc,
            cxid: 7,
            position: Position::new(5, 9),
            time: 1_700_000_000_000,
            kind: TxnOpCode::CREATE2,
        },
        change: created(Some("x"), true, 4, None),
        digest: Some(TreeDigest { version: 2, value: 1_371_985_504 }),
    }
}

#[test]
fn transactions_match_java() {
    assert_round_trip("txn_create2", create2());
    assert_round_trip(
        "txn_ttl",
        transaction(TxnOpCode::CREATE_TTL, created(None, false, 4, Some(5000)), None),
    );
    assert_round_trip(
        "txn_container",
        transaction(TxnOpCode::CREATE_CONTAINER, created(Some(""), false, 4, None), None),
    );
    assert_round_trip(
        "txn_delete",
        transaction(TxnOpCode::DELETE, Change::Delete { path: "/a".into() }, None),
    );
    let set = Change::SetData { path: "/a".into(), data: Some("x".into()), version: 4 };
    assert_round_trip("txn_set_data", transaction(TxnOpCode::SET_DATA, set, None));
    let set = Change::SetAcl { path: "/a".into(), acl: open_acl(), version: 4 };
    assert_round_trip("txn_set_acl", transaction(TxnOpCode::SET_ACL, set, None));
    let session = Change::CreateSession { timeout: 30_000 };
    assert_round_trip("txn_create_session", transaction(TxnOpCode::CREATE_SESSION, session, None));
    let close = Change::CloseSession { paths: vec!["/a".into(), "/b".into()] };
    assert_round_trip("txn_close_session", transaction(TxnOpCode::CLOSE_SESSION, close, Some(77)));
    assert_round_trip(
        "txn_error",
        transaction(TxnOpCode::ERROR, Change::Error { code: -101 }, Some(77)),
    );
    let parts = vec![
        (TxnOpCode::CREATE, created(Some("x"), false, 1, None)),
        (TxnOpCode::CHECK, Change::Check { path: "/b".into(), version: 3 }),
        (TxnOpCode::ERROR, Change::Error { code: -2 }),
    ];
    assert_round_trip("txn_multi", transaction(TxnOpCode::MULTI, Change::Multi(parts), Some(77)));
}

/// ZOOKEEPER-4026.
#[test]
fn create2_in_multi_is_logged_as_create() {
    let multi = |kind| {
        transaction(
            TxnOpCode::MULTI,
            Change::Multi(vec![(kind, created(Some("x"), true, 1, None))]),
            None,
        )
    };
    // The operation's type follows the header and the number of operations.
    let type_range = 36..40;

    let encoded = txn::encode(&multi(TxnOpCode::CREATE2));
    assert_eq!(encoded[type_range.clone()], TxnOpCode::CREATE.0.to_be_bytes());
    assert_eq!(txn::decode(&encoded), Ok(multi(TxnOpCode::CREATE2)));

    // Java 3.8.2 and later log the type itself.
    let mut from_java = txn::encode(&multi(TxnOpCode::CREATE)).to_vec();
    from_java[type_range].copy_from_slice(&TxnOpCode::CREATE2.0.to_be_bytes());
    assert_eq!(txn::decode(&from_java.into()), Ok(multi(TxnOpCode::CREATE2)));
}

#[test]
fn failed_multi_that_java_has_applied_decodes_as_rolled_back() {
    let multi = |first| {
        let parts =
            vec![(TxnOpCode::ERROR, first), (TxnOpCode::ERROR, Change::Error { code: -103 })];
        transaction(TxnOpCode::MULTI, Change::Multi(parts), None)
    };
    let applied = txn::encode(&multi(Change::Delete { path: "/".into() }));
    assert_eq!(txn::decode(&applied), Ok(multi(Change::Error { code: 0 })));
}

#[test]
fn legacy_transactions_decode() {
    assert_decodes(
        "txn_create_v0",
        &transaction(TxnOpCode::CREATE, created(Some("x"), false, -1, None), None),
    );
    let close = Change::CloseSession { paths: Vec::new() };
    assert_decodes(
        "txn_close_session_old",
        &transaction(TxnOpCode::CLOSE_SESSION, close.clone(), None),
    );
    let close_txn = transaction(TxnOpCode::CLOSE_SESSION, close, Some(77));
    assert_decodes("txn_close_session_old_digest", &close_txn);
    assert_eq!(
        txn::encode_legacy_close_session(&close_txn),
        java("txn_close_session_old_digest"),
        "the legacy encoding matches Java's"
    );
}

fn packet(name: &str) -> ReceivedPacket {
    let mut buffer = BytesMut::from(&java(name)[..]);
    let received = decode(&mut buffer, DEFAULT_LIMIT).unwrap().expect("packet is complete");
    assert!(buffer.is_empty(), "{name}");
    received
}

fn assert_packet(name: &str, expected: Packet) {
    let sender = SenderInfo { sid: 2, configuration: Bytes::new() };
    assert_eq!(packet(name).packet, expected, "{name}");
    assert_eq!(sender.encode(&expected), java(name), "{name}");
}

#[test]
fn packets_match_java() {
    let info = Packet::LearnerInfo { accepted: 3, observer: false, config_version: 0x1_0000_0005 };
    assert_eq!(
        packet("packet_follower_info").extras,
        PacketExtras::Learner { sid: Some(2), protocol: 0x10000, claim: "".into() }
    );
    assert_packet("packet_follower_info", info);
    assert_packet("packet_uptodate", Packet::UpToDate);
    let current = Some(2);
    let last = Some(Position::new(2, 7));
    assert_packet("packet_ack_epoch", Packet::AckEpoch { current, last });
    assert_packet("packet_ack_epoch_again", Packet::AckEpoch { current: None, last: None });
    let data = txn::encode(&create2());
    let entry = Entry { position: Position::new(5, 9), kind: EntryKind::Command, data };
    assert_packet("packet_proposal", Packet::Proposal { entry });
    // A Java leader's ping has null data. Ours has empty data, which Java accepts in both
    // directions.
    assert_eq!(
        packet("packet_ping").packet,
        Packet::Ping { last: Position::new(2, 7), touched: Vec::new() }
    );
}

#[test]
fn forwarded_request_matches_java() {
    let bytes = java("packet_request");
    assert_packet("packet_request", Packet::Request(bytes.clone()));
    let request = request::decode(&bytes, DEFAULT_LIMIT).unwrap();
    let op = create(CreateMode::Ephemeral { sequential: true }, 15, Some("x"));
    let ids = vec![id("ip", "127.0.0.1"), id("digest", "u:h")];
    assert_eq!(request, znodes::ClientWriteRequest { session: 0x0100_0abc, cxid: 7, ids, op });
    assert_eq!(request::encode(&request), bytes);
}

#[test]
fn streamed_and_collected_children_encode_identically() {
    let stat = Stat { num_children: 2, czxid: 7, ..Stat::default() };
    let children = vec!["a".to_owned(), "b".to_owned()];
    for op in [opcode::GET_CHILDREN, opcode::GET_CHILDREN2] {
        let mut collected = BytesMut::new();
        let mut streamed = BytesMut::new();
        client::encode_children(
            3,
            9,
            op,
            children.iter().map(String::as_str),
            &stat,
            &mut streamed,
        );
        client::encode_reply(
            3,
            9,
            op,
            &Ok(OpResponse::Children { children: children.clone(), stat }),
            &mut collected,
        );
        assert_eq!(streamed, collected);
    }
}
