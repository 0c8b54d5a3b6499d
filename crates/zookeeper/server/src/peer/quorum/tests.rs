//! Tests of a leader's quorum port and its learners, over real sockets.

use super::{BeginSnapshot, IncomingSnapshot, OutgoingSnapshot, QuorumTransport};
use crate::config::{Config, ReconfigSettings};
use crate::membership::Memberships;
use crate::net::address::{bind, listen};
use crate::peer::identity::PeerIdentities;
use crate::peer::inbox::{Inbox, PeerConnectionId, PeerEvent};
use bytes::{Bytes, BytesMut};
use consensus::{Entry, EntryKind, LinkLoss, NodeId, Position};
use runtime::panic_watch::PanicWatch;
use runtime::serial_cell::SerialCell;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::mpsc;
use tokio::task::spawn;
use tokio::time::timeout;
use zab::{Message, Packet};
use znodes::{Change, Header, Txn, TxnOpCode};
use zookeeper_storage::ReceiveProgress;
use zookeeper_wire::config::{HostPort, QuorumAndElectionAddress, Server};
use zookeeper_wire::quorum::snapshot::signature;
use zookeeper_wire::quorum::{SenderInfo, decode};

/// Timeout for any single step of a test.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The byte that terminates a fake snapshot.
const SNAPSHOT_END: u8 = 0xee;

/// One server's quorum port.
struct TestServer {
    quorum: Arc<QuorumTransport>,
    events: mpsc::UnboundedReceiver<PeerEvent>,
    port: u16,
    /// The snapshot bytes received so far.
    snapshot_bytes: Arc<SerialCell<Vec<u8>>>,
}

/// Runs `test` with the transports of servers 1 and 2.
fn with_two_servers<F: Future<Output = ()>>(test: impl FnOnce(TestServer, TestServer) -> F) {
    with_two_servers_of(Config::new("/nowhere"), test);
}

fn with_two_servers_of<F: Future<Output = ()>>(
    mut config: Config,
    test: impl FnOnce(TestServer, TestServer) -> F,
) {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("build runtime");
    runtime.block_on(async {
        let one = free_port().await;
        let two = free_port().await;
        for (id, quorum_port) in [(1, one), (2, two)] {
            let addresses = vec![QuorumAndElectionAddress {
                host: "127.0.0.1".to_owned(),
                quorum_port,
                election_port: 1,
            }];
            config.ensemble.servers.insert(
                NodeId(id),
                Server { addresses, observer: false, client: None, secure_client: None },
            );
        }
        let one = open(&config, 1, one).await;
        let two = open(&config, 2, two).await;
        test(one, two).await;
    });
}

async fn free_port() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind a free port");
    listener.local_addr().expect("get local address").port()
}

async fn open(config: &Config, id: u64, port: u16) -> TestServer {
    let config = Config { id, ..config.clone() };
    let (sender, events) = mpsc::unbounded_channel();
    let snapshot_bytes = Arc::new(SerialCell::new(Vec::new()));
    let sink = snapshot_bytes.clone();
    let begin: BeginSnapshot = Box::new(move |_, _| receive(sink.clone()));
    let sender_info =
        SenderInfo { sid: id as i64, configuration: Bytes::from_static(b"version=0") };
    let quorum = QuorumTransport::new(
        &config,
        &Memberships::only(&config.ensemble),
        Arc::new(SerialCell::new(PeerIdentities::new(
            &config,
            storage::Disk::real(&config.data_dir),
        ))),
        sender_info,
        begin,
        Inbox::new(sender),
        PanicWatch::default(),
    );
    let endpoint = HostPort { host: "127.0.0.1".to_owned(), port };
    quorum.open(listen(bind(&[endpoint], false).await.expect("bind")).expect("listen").remove(0));
    TestServer { quorum, events, port, snapshot_bytes }
}

fn receive(snapshot_bytes: Arc<SerialCell<Vec<u8>>>) -> IncomingSnapshot {
    let (bytes, mut received) = mpsc::channel::<Bytes>(1);
    let (sender, progress) = mpsc::channel(1);
    spawn(async move {
        while let Some(chunk) = received.recv().await {
            let end = chunk.iter().position(|&byte| byte == SNAPSHOT_END);
            let consumed = end.map_or(chunk.len(), |end| end + 1);
            snapshot_bytes.borrow_mut().extend_from_slice(&chunk[..consumed]);
            let _ = sender.send(Ok(ReceiveProgress { consumed, complete: end.is_some() })).await;
        }
    });
    IncomingSnapshot { bytes, progress }
}

impl TestServer {
    async fn event(&mut self) -> PeerEvent {
        timeout(TIMEOUT, self.events.recv())
            .await
            .expect("timed out waiting for an event")
            .expect("transport is running")
    }

    async fn connected(&mut self) -> PeerConnectionId {
        match self.event().await {
            PeerEvent::Connected { connection, .. } => connection,
            other => panic!("not connected: {other:?}"),
        }
    }

    async fn packets(&mut self, count: usize) -> Vec<Packet> {
        let mut packets = Vec::new();
        while packets.len() < count {
            let PeerEvent::Received { messages, .. } = self.event().await else {
                panic!("expected messages")
            };
            packets.extend(messages.into_iter().map(|message| match message {
                Message::Packet(packet) => packet,
                Message::Notification(_) => panic!("unexpected notification"),
            }));
        }
        packets
    }

    fn send(&self, to: u64, packets: &[Packet]) {
        for packet in packets {
            self.quorum.send(NodeId(to), packet);
        }
        self.quorum.flush();
    }
}

fn learner_info() -> Packet {
    Packet::LearnerInfo { accepted: 0, observer: false, config_version: 0 }
}

/// A `setData` transaction with `size` bytes of data.
fn entry(index: u64, size: usize) -> Entry {
    let position = Position::new(1, index);
    let header = Header { session: 7, cxid: 1, position, time: 0, kind: TxnOpCode::SET_DATA };
    let change = Change::SetData {
        path: "/a".to_owned(),
        data: Some(Bytes::from(vec![1; size])),
        version: 1,
    };
    let data = zookeeper_wire::txn::encode(&Txn { header, change, digest: None });
    Entry { position, kind: EntryKind::Command, data }
}

/// Server 1 becomes a learner of server 2.
async fn join(one: &mut TestServer, two: &mut TestServer) -> (PeerConnectionId, PeerConnectionId) {
    one.quorum.connect(NodeId(2));
    let learner_side = one.connected().await;
    one.send(2, &[learner_info()]);
    let leader_side = two.connected().await;
    assert_eq!(two.packets(1).await, [learner_info()]);
    (learner_side, leader_side)
}

#[test]
fn mixed_size_packets_stay_in_order() {
    with_two_servers(|mut one, mut two| async move {
        join(&mut one, &mut two).await;
        let mut packets = vec![Packet::LeaderInfo { epoch: 1 }];
        for index in 1..200 {
            let entry = entry(index, if index % 10 == 0 { 300_000 } else { 10 });
            packets.extend([
                Packet::Proposal { entry },
                Packet::Commit { position: Position::new(1, index) },
            ]);
        }
        two.send(1, &packets);
        assert_eq!(one.packets(packets.len()).await, packets);
        one.send(2, &[Packet::Ack { position: Position::new(1, 199) }]);
        assert_eq!(two.packets(1).await, [Packet::Ack { position: Position::new(1, 199) }]);
    });
}

#[test]
fn only_the_leader_may_send_oversized_transactions() {
    with_two_servers(|mut one, mut two| async move {
        let (_, leader_side) = join(&mut one, &mut two).await;
        // A close-session transaction with many ephemeral nodes can exceed jute.maxbuffer plus its
        // extra size.
        let packets = [
            Packet::Proposal { entry: entry(1, 5 << 20) },
            Packet::Inform { entry: entry(2, 5 << 20) },
        ];
        two.send(1, &packets);
        assert_eq!(one.packets(2).await, packets);
        // The leader rejects an oversized packet from a learner.
        one.send(2, &packets[..1]);
        loop {
            match two.event().await {
                PeerEvent::Drained { .. } => {}
                PeerEvent::Disconnected { connection, .. } => {
                    break assert_eq!(connection, leader_side);
                }
                other => panic!("{other:?}"),
            }
        }
    });
}

#[test]
fn packets_before_an_undecodable_transaction_are_delivered() {
    with_two_servers(|mut one, mut two| async move {
        join(&mut one, &mut two).await;
        let mut truncated = entry(2, 100);
        truncated.data.truncate(60);
        let valid =
            [Packet::Diff { upto: truncated.position }, Packet::Proposal { entry: entry(1, 100) }];

        two.send(1, &[&valid[..], &[Packet::Proposal { entry: truncated }]].concat());
        assert_eq!(one.packets(2).await, valid);
        assert!(matches!(one.event().await, PeerEvent::Disconnected { .. }));
    });
}

#[test]
fn only_the_leaders_unreadable_membership_stops_a_server() {
    let reconfig = ReconfigSettings {
        file: None,
        file_version: 0,
        pending: Vec::new(),
        voters_min: 1,
        multi_address: false,
    };
    with_two_servers_of(
        Config { reconfig: Some(reconfig), ..Config::new("/nowhere") },
        |mut one, mut two| async move {
            join(&mut one, &mut two).await;
            let new_leader = Packet::NewLeader { epoch: 1 };
            let announce = |from: &TestServer, to: u64| {
                let sender_info = SenderInfo {
                    sid: 0,
                    configuration: "server.1=a:1:2;3;4;5\nversion=100000002".into(),
                };
                let link = from.quorum.links.borrow()[&NodeId(to)].link.clone();
                link.push(sender_info.encode(&new_leader));
                link.flush();
            };

            announce(&one, 2);
            assert_eq!(two.packets(1).await, std::slice::from_ref(&new_leader));

            announce(&two, 1);
            let PeerEvent::UnreadableMembership(error) = one.event().await else {
                panic!("NEWLEADER was delivered")
            };
            assert!(
                error
                    .to_string()
                    .contains("that server 2 announced: line 1: server.1: a:1:2;3;4;5"),
                "{error}"
            );
            assert!(matches!(one.event().await, PeerEvent::Disconnected { .. }));
        },
    );
}

#[test]
fn snapshot_stays_in_order_with_packets() {
    with_two_servers(|mut one, mut two| async move {
        join(&mut one, &mut two).await;
        let (chunk_tx, chunks) = mpsc::channel(1);
        let position = Position::new(1, 5);
        two.quorum.send_snapshot(
            NodeId(1),
            &Packet::Snapshot { position },
            OutgoingSnapshot { chunks },
        );
        two.send(1, &[Packet::NewLeader { epoch: 1 }]);
        for _ in 0..50 {
            chunk_tx.send(Ok(Bytes::from(vec![7; 100_000]))).await.expect("send chunk");
        }
        chunk_tx.send(Ok(Bytes::from_static(&[7, SNAPSHOT_END]))).await.expect("send chunk");
        chunk_tx.send(Ok(signature())).await.expect("send signature");
        drop(chunk_tx);
        let PeerEvent::SnapshotReceived { message, .. } = one.event().await else {
            panic!("no snapshot")
        };
        assert_eq!(message, Message::Packet(Packet::Snapshot { position }));
        assert_eq!(one.snapshot_bytes.borrow().len(), 5_000_002);
        assert_eq!(one.packets(1).await, [Packet::NewLeader { epoch: 1 }]);
        assert!(matches!(two.event().await, PeerEvent::SnapshotSent { delivered: true, .. }));
    });
}

#[test]
fn slow_snapshot_reports_progress() {
    with_two_servers(|mut one, mut two| async move {
        join(&mut one, &mut two).await;
        let (chunk_tx, chunks) = mpsc::channel(1);
        let position = Position::new(1, 5);
        two.quorum.send_snapshot(
            NodeId(1),
            &Packet::Snapshot { position },
            OutgoingSnapshot { chunks },
        );
        two.quorum.flush();
        // Keep sending chunks until progress is reported.
        let producer = spawn(async move {
            while chunk_tx.send(Ok(Bytes::from_static(&[7; 10]))).await.is_ok() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        });
        assert!(matches!(one.event().await, PeerEvent::SnapshotProgress { peer: NodeId(2), .. }));
        producer.abort();
    });
}

#[test]
fn unreadable_snapshot_closes_the_link() {
    with_two_servers(|mut one, mut two| async move {
        join(&mut one, &mut two).await;
        let (chunk_tx, chunks) = mpsc::channel(1);
        two.quorum.send_snapshot(
            NodeId(1),
            &Packet::Snapshot { position: Position::new(1, 5) },
            OutgoingSnapshot { chunks },
        );
        two.quorum.flush();
        chunk_tx.send(Err(std::io::Error::other("corrupt snapshot"))).await.expect("send error");
        assert!(matches!(two.event().await, PeerEvent::SnapshotSent { delivered: false, .. }));
        assert!(matches!(two.event().await, PeerEvent::Disconnected { loss: LinkLoss::Lost, .. }));
        assert!(matches!(one.event().await, PeerEvent::Disconnected { loss: LinkLoss::Lost, .. }));
    });
}

#[test]
fn stalled_learner_is_disconnected() {
    with_two_servers(|_, mut two| async move {
        let mut stream = TcpStream::connect(("127.0.0.1", two.port)).await.expect("connect");
        let sender_info = SenderInfo { sid: 1, configuration: Bytes::new() };
        stream.write_all(&sender_info.encode(&learner_info())).await.expect("write to socket");
        two.connected().await;
        two.packets(1).await;
        let proposal = Packet::Proposal { entry: entry(1, 1 << 20) };
        for _ in 0..20 {
            two.send(1, std::slice::from_ref(&proposal));
        }
        assert!(!two.quorum.is_drained(NodeId(1)));
        for _ in 0..180 {
            two.send(1, std::slice::from_ref(&proposal));
        }
        assert!(matches!(two.event().await, PeerEvent::Disconnected { peer: NodeId(1), .. }));
    });
}

#[test]
fn drained_is_reported_when_learner_resumes_reading() {
    with_two_servers(|mut one, mut two| async move {
        let (_, leader_side) = join(&mut one, &mut two).await;
        let packets: Vec<Packet> =
            (1..=20).map(|index| Packet::Proposal { entry: entry(index, 1 << 20) }).collect();
        two.send(1, &packets);
        assert!(!two.quorum.is_drained(NodeId(1)));
        assert_eq!(one.packets(packets.len()).await, packets);
        let PeerEvent::Drained { peer: NodeId(1), connection } = two.event().await else {
            panic!("not drained")
        };
        assert_eq!(connection, leader_side);
        assert!(two.quorum.is_drained(NodeId(1)));
    });
}

/// A single flush may empty the outbox without the writer task.
#[test]
fn drained_is_reported_after_a_single_flush() {
    with_two_servers(|mut one, mut two| async move {
        join(&mut one, &mut two).await;
        // The first round makes the kernel grow the socket buffers.
        for count in [20, 1, 1, 1] {
            for _ in 0..count {
                two.quorum.send(NodeId(1), &Packet::Proposal { entry: entry(1, 1 << 20) });
            }
            assert!(!two.quorum.is_drained(NodeId(1)), "nothing is flushed yet");
            two.quorum.flush();
            assert_eq!(one.packets(count).await.len(), count);
            assert!(matches!(two.event().await, PeerEvent::Drained { peer: NodeId(1), .. }));
        }
    });
}

#[test]
fn invalid_first_packet_closes_the_connection() {
    with_two_servers(|_, mut two| async move {
        let sender_info = SenderInfo { sid: 1, configuration: Bytes::new() };
        let first_packets =
            [sender_info.encode(&Packet::UpToDate), Bytes::from_static(b"GET / HTTP/1.1\r\n\r\n")];
        for first in first_packets {
            let mut stream = TcpStream::connect(("127.0.0.1", two.port)).await.expect("connect");
            stream.write_all(&first).await.expect("write to socket");
            let read = timeout(TIMEOUT, stream.read(&mut [0; 1])).await.expect("read timed out");
            assert!(matches!(read, Ok(0) | Err(_)));
        }
        assert!(two.events.try_recv().is_err());
    });
}

#[test]
fn unlisted_learner_is_accepted() {
    with_two_servers(|_, mut two| async move {
        let unlisted = SenderInfo { sid: 9, configuration: Bytes::new() };
        let mut stream = TcpStream::connect(("127.0.0.1", two.port)).await.expect("connect");
        stream.write_all(&unlisted.encode(&learner_info())).await.expect("write to socket");
        assert!(matches!(two.event().await, PeerEvent::Connected { peer: NodeId(9), .. }));
    });
}

#[test]
fn second_connection_replaces_the_first() {
    with_two_servers(|_, mut two| async move {
        let sender_info = SenderInfo { sid: 1, configuration: Bytes::new() };
        let mut streams = Vec::new();
        for _ in 0..2 {
            let mut stream = TcpStream::connect(("127.0.0.1", two.port)).await.expect("connect");
            stream.write_all(&sender_info.encode(&learner_info())).await.expect("write to socket");
            two.connected().await;
            two.packets(1).await;
            streams.push(stream);
        }
        two.send(1, &[Packet::LeaderInfo { epoch: 3 }]);
        let mut buffer = BytesMut::new();
        let packet = loop {
            if let Some(received) = decode(&mut buffer, 1 << 20).expect("decode packet") {
                break received.packet;
            }
            assert!(streams[1].read_buf(&mut buffer).await.expect("read from socket") > 0);
        };
        assert_eq!(packet, Packet::LeaderInfo { epoch: 3 });
        assert_eq!(streams[0].read(&mut [0; 1]).await.expect("read EOF"), 0);
    });
}

#[test]
fn learner_at_another_address_replaces_only_a_silent_link() {
    with_two_servers(|mut one, mut two| async move {
        join(&mut one, &mut two).await;
        let port = two.port;
        let connect_from_elsewhere = async || {
            let socket = TcpSocket::new_v4().expect("create socket");
            socket.bind(([127, 0, 0, 2], 0).into()).expect("bind");
            let mut stream = socket.connect(([127, 0, 0, 1], port).into()).await.expect("connect");
            let packet = SenderInfo { sid: 1, configuration: Bytes::new() }.encode(&learner_info());
            stream.write_all(&packet).await.expect("write to socket");
            stream
        };

        let mut clone = connect_from_elsewhere().await;
        while timeout(Duration::from_millis(50), clone.read(&mut [0; 1])).await.is_err() {
            one.send(2, &[Packet::Ack { position: Position::new(1, 1) }]);
            two.packets(1).await;
        }

        let _moved = connect_from_elsewhere().await;
        two.connected().await;
    });
}

#[test]
fn stranger_does_not_displace_a_learner() {
    with_two_servers(|mut one, mut two| async move {
        join(&mut one, &mut two).await;
        let stranger = SenderInfo { sid: 1, configuration: Bytes::new() };
        let mut stream = TcpStream::connect(("127.0.0.1", two.port)).await.expect("connect");
        stream
            .write_all(&stranger.encode_with_claim(&learner_info(), b"member=1 to=7"))
            .await
            .expect("write to socket");
        let read = timeout(TIMEOUT, stream.read(&mut [0; 1])).await.expect("read timed out");
        assert!(matches!(read, Ok(0) | Err(_)));
        assert!(two.events.try_recv().is_err());

        two.send(1, &[Packet::LeaderInfo { epoch: 3 }]);
        assert_eq!(one.packets(1).await, [Packet::LeaderInfo { epoch: 3 }]);
    });
}

#[test]
fn servers_that_follow_each_other_both_disconnect() {
    with_two_servers(|mut one, mut two| async move {
        one.quorum.connect(NodeId(2));
        two.quorum.connect(NodeId(1));
        one.connected().await;
        two.connected().await;
        one.send(2, &[learner_info()]);
        two.send(1, &[learner_info()]);
        assert!(matches!(one.event().await, PeerEvent::Disconnected { .. }));
        assert!(matches!(two.event().await, PeerEvent::Disconnected { .. }));
    });
}
