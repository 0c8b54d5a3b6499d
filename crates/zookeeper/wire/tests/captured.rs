//! Checks that traffic captured from Java servers and their client decodes, and re-encodes to the same bytes.

use bytes::BytesMut;
use std::collections::BTreeMap;
use zab::{Packet, State};
use znodes::{Change, QueryOp, TxnOpCode, WatchEventKind, WriteOp};
use zookeeper_wire::client::{self, ConnectRequest, ConnectResponse, FrameFromServer, ReplyBody, RequestBody, RequestWithHeader};
use zookeeper_wire::config::Ensemble;
use zookeeper_wire::election::{self, InitialMessage};
use zookeeper_wire::jute::DEFAULT_LIMIT;
use zookeeper_wire::quorum::{self, PacketExtras, ReceivedPacket, SenderInfo, snapshot};
use zookeeper_wire::{opcode, request, session, txn};

/// Decodes one direction of a quorum connection into packets and their bytes, skipping snapshots.
fn packets(said: &'static [u8]) -> Vec<(&'static [u8], ReceivedPacket)> {
    let mut buffer = BytesMut::from(said);
    let mut packets = Vec::new();
    let place = |buffer: &BytesMut| said.len() - buffer.len();
    loop {
        let begin = place(&buffer);
        let Some(received) = quorum::decode(&mut buffer, DEFAULT_LIMIT).expect("captured packet is valid") else { break };
        let bytes = &said[begin..place(&buffer)];
        if matches!(received.packet, Packet::Snapshot { .. }) {
            let scanned = snapshot::SnapshotEndFinder::new(DEFAULT_LIMIT).scan(&buffer).expect("captured snapshot is valid");
            assert!(scanned.done, "snapshot is incomplete");
            let _ = buffer.split_to(scanned.used);
        }
        packets.push((bytes, received));
    }
    assert!(buffer.is_empty(), "capture has trailing bytes");
    packets
}

fn said_the_same_way(packets: &[(&[u8], ReceivedPacket)]) {
    let configuration = packets.iter().find_map(|(_, received)| match &received.also {
        PacketExtras::Configuration(text) => Some(text.clone()),
        _ => None,
    });
    let speaker = SenderInfo { sid: 1, configuration: configuration.unwrap_or_default() };
    for (bytes, received) in packets {
        match &received.packet {
            // A Java leader's ping has null data. Ours has empty data, which Java accepts in both directions.
            Packet::Ping { touched, .. } if touched.is_empty() => {}
            // Our sync carries no session, because the leader responds to the requesting learner.
            Packet::SyncRequest => {}
            // The configuration text is copied from the capture, so its formatting is not tested here.
            packet => assert_eq!(speaker.encode(packet), bytes, "{packet:?}"),
        }
    }
}

fn names(packets: &[(&[u8], ReceivedPacket)]) -> Vec<String> {
    let mut names: Vec<String> = packets
        .iter()
        .map(|(_, received)| format!("{:?}", received.packet))
        .map(|text| text.split([' ', '(']).next().unwrap_or_default().to_owned())
        .collect();
    names.dedup();
    names
}

#[test]
fn a_learner_that_is_new() {
    let leader = packets(include_bytes!("captured/quorum-1-leader.bin"));
    said_the_same_way(&leader);
    let begin = names(&leader);
    assert_eq!(&begin[..5], ["LeaderInfo", FIRST_SYNC, "NewLeader", "UpToDate", "Ping"]);
    let learner = packets(include_bytes!("captured/quorum-1-learner.bin"));
    said_the_same_way(&learner);
    assert_eq!(&names(&learner)[..4], ["LearnerInfo", "AckEpoch", "Ack", "Ping"]);
    assert_eq!(learner[0].1.also, PacketExtras::Learner { sid: Some(1), protocol: quorum::PROTOCOL_VERSION });
    for kind in ["Request", "SyncRequest"] {
        assert!(names(&learner).contains(&kind.to_owned()), "the learner forwarded a {kind}");
    }
    let touched =
        learner.iter().any(|(_, received)| matches!(&received.packet, Packet::Ping { touched, .. } if !touched.is_empty()));
    assert!(touched, "the learner reported its client's session");
}

/// The sync packet that the leader sent to a learner without data.
const FIRST_SYNC: &str = "Diff";

#[test]
fn a_learner_that_comes_back() {
    let leader = packets(include_bytes!("captured/quorum-2-leader.bin"));
    said_the_same_way(&leader);
    assert_eq!(&names(&leader)[..3], ["LeaderInfo", "Diff", "NewLeader"]);
    let learner = packets(include_bytes!("captured/quorum-2-learner.bin"));
    said_the_same_way(&learner);
    for packets in [leader, learner] {
        assert!(names(&packets).contains(&"Revalidate".to_owned()), "both directions contain REVALIDATE");
    }
}

#[test]
fn every_transaction() {
    let leader = packets(include_bytes!("captured/quorum-1-leader.bin"));
    let mut kinds = BTreeMap::<i32, usize>::new();
    for (_, received) in leader {
        let Packet::Proposal { entry } = received.packet else { continue };
        let txn = txn::decode(&entry.data).expect("captured transaction is valid");
        assert_eq!(txn::encode(&txn), entry.data, "{txn:?}");
        // An error transaction changes nothing and has no digest.
        assert_eq!(txn.digest.is_some(), txn.header.kind != TxnOpCode::ERROR, "{txn:?}");
        if let Change::Multi(parts) = &txn.change {
            assert!(parts.len() >= 3, "{txn:?}");
        }
        *kinds.entry(txn.header.kind.0).or_default() += 1;
    }
    for kind in [-10, -1, 1, 5, 7, 14] {
        assert!(kinds.contains_key(&kind), "no transaction of type {kind} among {kinds:?}");
    }
}

#[test]
fn every_forwarded_write() {
    let learner = packets(include_bytes!("captured/quorum-1-learner.bin"));
    let mut writes = 0;
    for (bytes, received) in learner {
        let Packet::Request(packet) = received.packet else { continue };
        let request = request::decode(&packet, DEFAULT_LIMIT).expect("captured request is valid");
        assert!(!matches!(request.op, WriteOp::Refused { .. }), "{request:?}");
        // createSession has no identities. Java encodes that as null, and we as an empty list.
        if !matches!(request.op, WriteOp::CreateSession { .. }) {
            assert_eq!(request::encode(&request), bytes, "{request:?}");
        }
        writes += 1;
    }
    assert!(writes >= 10, "only {writes} writes captured");
}

#[test]
fn an_election() {
    let mut larger = BytesMut::from(&include_bytes!("captured/election-larger.bin")[..]);
    let before = larger.clone();
    let greeting = InitialMessage::decode(&mut larger).unwrap().expect("initial message is complete");
    assert_eq!(greeting.sid, 2);
    assert_eq!(greeting.encode(), before[..before.len() - larger.len()]);
    let smaller = BytesMut::from(&include_bytes!("captured/election-smaller.bin")[..]);
    for mut said in [larger, smaller] {
        let mut heard = Vec::new();
        while let Some(frame) = election::frame(&mut said).unwrap() {
            let said = election::notification(&frame).unwrap();
            let configuration = said.configuration.expect("a configuration");
            assert_eq!(election::encode(&said.notification, &configuration)[4..], frame);
            let ensemble: Ensemble = std::str::from_utf8(&configuration).unwrap().parse().unwrap();
            assert_eq!(ensemble.to_string(), std::str::from_utf8(&configuration).unwrap());
            assert_eq!((ensemble.configuration().voters.len(), ensemble.configuration().learners.len()), (2, 1));
            heard.push(said.notification);
        }
        assert!(said.is_empty());
        assert_eq!(heard[0].state, State::Looking);
        assert!(heard.iter().all(|notification| notification.round >= 1));
    }
}

#[test]
fn a_clients_session() {
    let mut said = BytesMut::from(&include_bytes!("captured/client-requests.bin")[..]);
    let mut heard = BytesMut::from(&include_bytes!("captured/client-replies.bin")[..]);
    let first = client::frame(&mut said, client::FRAME_LIMIT).unwrap().unwrap();
    assert_eq!(ConnectRequest::decode(&first).unwrap().session, 0);
    let first = client::frame(&mut heard, client::FRAME_LIMIT).unwrap().unwrap();
    let response = ConnectResponse::decode(&first).unwrap();
    assert_eq!(response.password, session::password(response.session), "the password is derived from the session id");
    let mut again = BytesMut::new();
    response.encode(&mut again);
    assert_eq!(again[4..], first);

    let mut operations = BTreeMap::new();
    while let Some(frame) = client::frame(&mut said, client::FRAME_LIMIT).unwrap() {
        let call = RequestWithHeader::decode(&frame, DEFAULT_LIMIT).unwrap();
        let refused = matches!(call.request, RequestBody::Refused(_) | RequestBody::Write(WriteOp::Refused { .. }));
        assert!(!refused, "{call:?}");
        let mut again = BytesMut::new();
        call.encode(&mut again);
        assert_eq!(again[4..], frame, "{call:?}");
        operations.insert(call.xid, call);
    }
    assert!(said.is_empty());
    let watched =
        |call: &RequestWithHeader| matches!(call.request, RequestBody::Read { op: QueryOp::GetData { .. }, watch: true });
    assert!(operations.values().any(watched));

    let mut events = Vec::new();
    while let Some(frame) = client::frame(&mut heard, client::FRAME_LIMIT).unwrap() {
        let mut again = BytesMut::new();
        match client::decode(&frame, |xid| Some(operations[&xid].op)).unwrap() {
            FrameFromServer::Event { zxid, event, path } => {
                client::encode_event(zxid, event, &path, &mut again);
                events.push(event);
            }
            FrameFromServer::Reply { xid, zxid, reply: Ok(ReplyBody::Answer(answer)) } => {
                client::encode_answer(xid, zxid, operations[&xid].op, &Ok(answer), &mut again);
            }
            FrameFromServer::Reply { xid, zxid, reply: Ok(_) } => client::encode_header(xid, zxid, 0, &mut again),
            FrameFromServer::Reply { xid, zxid, reply: Err(error) } => client::encode_header(xid, zxid, error, &mut again),
        }
        assert_eq!(again[4..], frame);
    }
    assert!(heard.is_empty());
    events.sort();
    assert_eq!(events, [WatchEventKind::Created, WatchEventKind::DataChanged, WatchEventKind::ChildrenChanged]);
    assert!(operations.values().any(|call| call.op == opcode::MULTI));
}
