//! Checks that traffic captured from Java servers and their client decodes, and re-encodes to the
//! same bytes.

use bytes::BytesMut;
use std::collections::BTreeMap;
use zab::{Packet, State};
use znodes::{Change, QueryOp, TxnOpCode, WatchEventKind, WriteOp};
use zookeeper_wire::client::{
    self, ConnectRequest, ConnectResponse, FrameFromServer, ReplyBody, RequestBody,
    RequestWithHeader,
};
use zookeeper_wire::config::Ensemble;
use zookeeper_wire::election::{self, InitialMessage};
use zookeeper_wire::jute::DEFAULT_LIMIT;
use zookeeper_wire::quorum::{self, PacketExtras, ReceivedPacket, SenderInfo, snapshot};
use zookeeper_wire::{opcode, request, session, txn};

/// Decodes one direction of a quorum connection into packets and their bytes, skipping snapshots.
fn packets(capture: &'static [u8]) -> Vec<(&'static [u8], ReceivedPacket)> {
    let mut buffer = BytesMut::from(capture);
    let mut packets = Vec::new();
    let offset = |buffer: &BytesMut| capture.len() - buffer.len();
    loop {
        let start = offset(&buffer);
        let Some(received) =
            quorum::decode(&mut buffer, DEFAULT_LIMIT).expect("captured packet is valid")
        else {
            break;
        };
        let bytes = &capture[start..offset(&buffer)];
        if matches!(received.packet, Packet::Snapshot { .. }) {
            let scanned = snapshot::SnapshotEndFinder::new(DEFAULT_LIMIT)
                .scan(&buffer)
                .expect("captured snapshot is valid");
            assert!(scanned.done, "snapshot is incomplete");
            let _ = buffer.split_to(scanned.used);
        }
        packets.push((bytes, received));
    }
    assert!(buffer.is_empty(), "capture has trailing bytes");
    packets
}

fn assert_reencodes(packets: &[(&[u8], ReceivedPacket)]) {
    let configuration = packets.iter().find_map(|(_, received)| match &received.extras {
        PacketExtras::Configuration(text) => Some(text.clone()),
        _ => None,
    });
    let sender = SenderInfo { sid: 1, configuration: configuration.unwrap_or_default() };
    for (bytes, received) in packets {
        match &received.packet {
            // A Java leader's ping has null data. Ours has empty data, which Java accepts in both
            // directions.
            Packet::Ping { touched, .. } if touched.is_empty() => {}
            // Our sync carries no session, because the leader responds to the requesting learner.
            Packet::SyncRequest => {}
            // The configuration text is copied from the capture, so its formatting is not tested
            // here.
            packet => assert_eq!(sender.encode(packet), bytes, "{packet:?}"),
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
fn new_learner_sync_round_trips() {
    let leader = packets(include_bytes!("captured/quorum-1-leader.bin"));
    assert_reencodes(&leader);
    let start = names(&leader);
    assert_eq!(&start[..5], ["LeaderInfo", FIRST_SYNC, "NewLeader", "UpToDate", "Ping"]);
    let learner = packets(include_bytes!("captured/quorum-1-learner.bin"));
    assert_reencodes(&learner);
    assert_eq!(&names(&learner)[..4], ["LearnerInfo", "AckEpoch", "Ack", "Ping"]);
    assert_eq!(
        learner[0].1.extras,
        PacketExtras::Learner {
            sid: Some(1),
            protocol: quorum::PROTOCOL_VERSION,
            claim: "".into()
        }
    );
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
fn rejoining_learner_sync_round_trips() {
    let leader = packets(include_bytes!("captured/quorum-2-leader.bin"));
    assert_reencodes(&leader);
    assert_eq!(&names(&leader)[..3], ["LeaderInfo", "Diff", "NewLeader"]);
    let learner = packets(include_bytes!("captured/quorum-2-learner.bin"));
    assert_reencodes(&learner);
    for packets in [leader, learner] {
        assert!(
            names(&packets).contains(&"Revalidate".to_owned()),
            "both directions contain REVALIDATE"
        );
    }
}

#[test]
fn transactions_round_trip() {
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
fn forwarded_writes_round_trip() {
    let learner = packets(include_bytes!("captured/quorum-1-learner.bin"));
    let mut writes = 0;
    for (bytes, received) in learner {
        let Packet::Request(packet) = received.packet else { continue };
        let request = request::decode(&packet, DEFAULT_LIMIT).expect("captured request is valid");
        assert!(!matches!(request.op, WriteOp::Rejected { .. }), "{request:?}");
        // createSession has no identities. Java encodes that as null, and we as an empty list.
        if !matches!(request.op, WriteOp::CreateSession { .. }) {
            assert_eq!(request::encode(&request), bytes, "{request:?}");
        }
        writes += 1;
    }
    assert!(writes >= 10, "only {writes} writes captured");
}

#[test]
fn election_round_trips() {
    let mut larger = BytesMut::from(&include_bytes!("captured/election-larger.bin")[..]);
    let before = larger.clone();
    let initial =
        InitialMessage::decode(&mut larger).unwrap().expect("initial message is complete");
    assert_eq!(initial.sid, 2);
    assert_eq!(initial.encode(), before[..before.len() - larger.len()]);
    let smaller = BytesMut::from(&include_bytes!("captured/election-smaller.bin")[..]);
    for mut capture in [larger, smaller] {
        let mut notifications = Vec::new();
        while let Some(frame) = election::frame(&mut capture).unwrap() {
            let capture = election::notification(&frame).unwrap();
            let configuration = capture.configuration.expect("a configuration");
            assert_eq!(election::encode(&capture.notification, &configuration)[4..], frame);
            let ensemble: Ensemble = std::str::from_utf8(&configuration).unwrap().parse().unwrap();
            assert_eq!(ensemble.to_string(), std::str::from_utf8(&configuration).unwrap());
            assert_eq!(
                (ensemble.configuration().voters.len(), ensemble.configuration().learners.len()),
                (2, 1)
            );
            notifications.push(capture.notification);
        }
        assert!(capture.is_empty());
        assert_eq!(notifications[0].state, State::Looking);
        assert!(notifications.iter().all(|notification| notification.round >= 1));
    }
}

#[test]
fn client_session_round_trips() {
    let mut requests = BytesMut::from(&include_bytes!("captured/client-requests.bin")[..]);
    let mut replies = BytesMut::from(&include_bytes!("captured/client-replies.bin")[..]);
    let first = client::frame(&mut requests, client::FRAME_LIMIT).unwrap().unwrap();
    assert_eq!(ConnectRequest::decode(&first).unwrap().session, 0);
    let first = client::frame(&mut replies, client::FRAME_LIMIT).unwrap().unwrap();
    let response = ConnectResponse::decode(&first).unwrap();
    assert_eq!(
        response.password,
        session::password(response.session),
        "the password is derived from the session id"
    );
    let mut reencoded = BytesMut::new();
    response.encode(&mut reencoded);
    assert_eq!(reencoded[4..], first);

    let mut operations = BTreeMap::new();
    while let Some(frame) = client::frame(&mut requests, client::FRAME_LIMIT).unwrap() {
        let call = RequestWithHeader::decode(&frame, DEFAULT_LIMIT).unwrap();
        let rejected = matches!(
            call.request,
            RequestBody::Rejected(_) | RequestBody::Write(WriteOp::Rejected { .. })
        );
        assert!(!rejected, "{call:?}");
        let mut reencoded = BytesMut::new();
        call.encode(&mut reencoded);
        assert_eq!(reencoded[4..], frame, "{call:?}");
        operations.insert(call.xid, call);
    }
    assert!(requests.is_empty());
    let watched = |call: &RequestWithHeader| {
        matches!(call.request, RequestBody::Read { op: QueryOp::GetData { .. }, watch: true })
    };
    assert!(operations.values().any(watched));

    let mut events = Vec::new();
    while let Some(frame) = client::frame(&mut replies, client::FRAME_LIMIT).unwrap() {
        let mut reencoded = BytesMut::new();
        match client::decode(&frame, |xid| Some(operations[&xid].op)).unwrap() {
            FrameFromServer::Event { zxid, event, path } => {
                client::encode_event(zxid, event, &path, &mut reencoded);
                events.push(event);
            }
            FrameFromServer::Reply { xid, zxid, reply: Ok(ReplyBody::Response(body)) } => {
                client::encode_reply(xid, zxid, operations[&xid].op, &Ok(body), &mut reencoded);
            }
            FrameFromServer::Reply { xid, zxid, reply: Ok(_) } => {
                client::encode_header(xid, zxid, 0, &mut reencoded)
            }
            FrameFromServer::Reply { xid, zxid, reply: Err(error) } => {
                client::encode_header(xid, zxid, error, &mut reencoded)
            }
        }
        assert_eq!(reencoded[4..], frame);
    }
    assert!(replies.is_empty());
    events.sort();
    assert_eq!(
        events,
        [WatchEventKind::Created, WatchEventKind::DataChanged, WatchEventKind::ChildrenChanged]
    );
    assert!(operations.values().any(|call| call.op == opcode::MULTI));
}
