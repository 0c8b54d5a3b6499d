//! Tests of the election port, over real sockets.

use super::{ElectionTransport, reports};
use crate::config::Config;
use crate::membership::Memberships;
use crate::net::address::{bind, listen};
use crate::peer::identity::PeerIdentities;
use crate::peer::inbox::{Inbox, PeerEvent};
use bytes::{Bytes, BytesMut};
use consensus::{LinkKind, LinkLoss, NodeId};
use runtime::panic_watch::PanicWatch;
use runtime::serial_cell::SerialCell;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use zab::{Message, Notification, State, Vote};
use zookeeper_wire::config::{HostPort, QuorumAndElectionAddress, Server};
use zookeeper_wire::election::{InitialMessage, encode, frame, notification};

/// Timeout for any single step of a test.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Server 2 of three, and listeners that stand in for the other two election ports.
struct Fixture {
    election: Arc<ElectionTransport>,
    port: u16,
    events: mpsc::UnboundedReceiver<PeerEvent>,
    others: [TcpListener; 2],
}

fn with_fixture<F: Future<Output = ()>>(test: impl FnOnce(Fixture) -> F) {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("build runtime");
    runtime.block_on(async {
        let port = || async { TcpListener::bind("127.0.0.1:0").await.expect("bind a free port") };
        let one = port().await;
        let three = port().await;
        let local = port().await;
        let mut config = Config::new("/nowhere");
        config.id = 2;
        for (id, listener) in [(1, &one), (2, &local), (3, &three)] {
            let election_port = listener.local_addr().expect("get local address").port();
            let addresses = vec![QuorumAndElectionAddress {
                host: "127.0.0.1".to_owned(),
                quorum_port: 1,
                election_port,
            }];
            config.ensemble.servers.insert(
                NodeId(id),
                Server { addresses, observer: false, client: None, secure_client: None },
            );
        }
        let (sender, events) = mpsc::unbounded_channel();
        let port = local.local_addr().expect("get local address").port();
        drop(local);
        let endpoint = HostPort { host: "127.0.0.1".to_owned(), port };
        let election = ElectionTransport::new(
            &config,
            &Memberships::only(&config.ensemble),
            Arc::new(SerialCell::new(PeerIdentities::new(
                &config,
                storage::Disk::real(&config.data_dir),
            ))),
            Inbox::new(sender),
            PanicWatch::default(),
            Default::default(),
        );
        election.open(
            listen(bind(&[endpoint], false).await.expect("rebind the port"))
                .expect("listen")
                .remove(0),
        );
        test(Fixture { election, port, events, others: [one, three] }).await;
    });
}

impl Fixture {
    async fn event(&mut self) -> PeerEvent {
        loop {
            let event = timeout(TIMEOUT, self.events.recv())
                .await
                .expect("timed out waiting for an event")
                .expect("transport is running");
            // A priority accompanies every notification.
            if !matches!(event, PeerEvent::Priority { .. } | PeerEvent::Report(_)) {
                return event;
            }
        }
    }

    async fn connect_as(&self, sid: i64) -> Peer {
        let stream = TcpStream::connect(("127.0.0.1", self.port)).await.expect("connect");
        let mut peer = Peer { stream, buffer: BytesMut::new() };
        let addresses = vec![HostPort { host: "127.0.0.1".to_owned(), port: 9 }];
        peer.write(&InitialMessage { sid, addresses }.encode()).await;
        peer
    }

    /// Server 3 receives a claim, and then the connection closes.
    async fn accept_dial_back_request(&self) {
        let mut three = self.accept(1).await;
        assert!(three.receive_frame().await.starts_with(b"who!member=2 to=3"));
        assert!(three.is_closed().await && three.buffer.is_empty());
    }

    async fn accept(&self, index: usize) -> Peer {
        let (stream, _) = timeout(TIMEOUT, self.others[index].accept())
            .await
            .expect("timed out waiting for a connection")
            .expect("accept");
        let mut peer = Peer { stream, buffer: BytesMut::new() };
        loop {
            if let Some(initial) =
                InitialMessage::decode(&mut peer.buffer).expect("decode initial message")
            {
                assert_eq!(initial.sid, 2);
                assert_eq!(initial.addresses[0].port, self.port);
                return peer;
            }
            assert!(peer.read().await > 0, "EOF before the initial message");
        }
    }
}

/// The other end of a connection.
struct Peer {
    stream: TcpStream,
    buffer: BytesMut,
}

impl Peer {
    async fn write(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).await.expect("write to socket");
    }

    async fn read(&mut self) -> usize {
        timeout(TIMEOUT, self.stream.read_buf(&mut self.buffer))
            .await
            .expect("read timed out")
            .unwrap_or(0)
    }

    /// The round of the next notification.
    async fn receive_round(&mut self) -> i64 {
        notification(&self.receive_frame().await).expect("decode notification").notification.round
    }

    async fn receive_frame(&mut self) -> Bytes {
        loop {
            if let Some(frame) = frame(&mut self.buffer).expect("decode frame") {
                return frame;
            }
            assert!(self.read().await > 0, "ended");
        }
    }

    async fn is_closed(&mut self) -> bool {
        self.read().await == 0
    }
}

fn vote(round: i64) -> Notification {
    Notification { state: State::Looking, vote: Vote { epoch: 1, zxid: 2, leader: 3 }, round }
}

#[test]
fn higher_id_opens_the_connection() {
    with_fixture(|mut fixture| async move {
        // Server 2 keeps the connection that it opens to a lower id.
        fixture.election.send(1, &vote(7));
        let mut one = fixture.accept(0).await;
        assert_eq!(one.receive_round().await, 7);
        assert!(matches!(
            fixture.event().await,
            PeerEvent::Connected { peer: NodeId(1), link: LinkKind::Election, .. }
        ));
        one.write(&encode(&vote(8), b"")).await;
        let PeerEvent::Received { peer: NodeId(1), messages, .. } = fixture.event().await else {
            panic!("expected messages from server 1")
        };
        assert_eq!(messages, [Message::Notification(vote(8))]);
        drop(one);
        assert!(matches!(
            fixture.event().await,
            PeerEvent::Disconnected { peer: NodeId(1), loss: LinkLoss::Lost, .. }
        ));

        // A higher id receives the initial message and connects back.
        fixture.election.send(3, &vote(9));
        fixture.accept_dial_back_request().await;
        let mut three = fixture.connect_as(3).await;
        assert_eq!(three.receive_round().await, 9);
        assert!(matches!(fixture.event().await, PeerEvent::Connected { peer: NodeId(3), .. }));

        // A lower id that connects is dialed back.
        let mut one = fixture.connect_as(1).await;
        assert!(one.is_closed().await);
        assert_eq!(fixture.accept(0).await.receive_round().await, 7, "last notification is resent");
    });
}

#[test]
fn distant_peer_gets_time_to_connect_back() {
    with_fixture(|fixture| async move {
        let requested_at = Instant::now();
        let dial_time = Duration::from_millis(80);
        fixture.election.on_dial_back_requested(3, dial_time);
        // Neither a new vote nor the connection that the peer drops for the request causes an early
        // second request.
        fixture.election.send(3, &vote(1));
        assert_eq!(fixture.connect_as(3).await.receive_round().await, 1);
        fixture.accept_dial_back_request().await;
        assert!(requested_at.elapsed() > 2 * dial_time);
    });
}

#[test]
fn only_newest_vote_is_queued_and_resent_on_reconnect() {
    with_fixture(|mut fixture| async move {
        for round in 1..=5 {
            fixture.election.send(3, &vote(round));
        }
        fixture.accept_dial_back_request().await;
        let mut three = fixture.connect_as(3).await;
        assert_eq!(three.receive_round().await, 5);
        let PeerEvent::Connected { connection: first, .. } = fixture.event().await else {
            panic!("not connected")
        };
        // A new connection replaces the old one.
        let mut reconnected = fixture.connect_as(3).await;
        assert_eq!(reconnected.receive_round().await, 5);
        let PeerEvent::Connected { connection: second, .. } = fixture.event().await else {
            panic!("not reconnected")
        };
        assert!(second > first);
        assert!(three.is_closed().await);
    });
}

#[test]
fn stranger_does_not_displace_a_peer() {
    with_fixture(|mut fixture| async move {
        fixture.election.send(1, &vote(1));
        let mut one = fixture.accept(0).await;
        assert_eq!(one.receive_round().await, 1);
        let mut three = fixture.connect_as(3).await;
        for _ in 0..2 {
            assert!(matches!(fixture.event().await, PeerEvent::Connected { .. }));
        }

        // Both strangers expect server 7 at this address. The one with the lower id requests a
        // connection.
        let mut stranger = fixture.connect_as(1).await;
        stranger.write(&reports::frame(b"who!", b"member=1 to=7")).await;
        assert!(stranger.is_closed().await);

        let mut stranger = fixture.connect_as(3).await;
        stranger.write(&encode(&vote(9), b"#leaderPriority 50 member=3 to=7\n")).await;
        assert!(stranger.receive_frame().await.starts_with(b"who!member=2 to=3"));
        assert!(stranger.is_closed().await);

        for (sid, peer) in [(1, &mut one), (3, &mut three)] {
            fixture.election.send(sid, &vote(2));
            assert_eq!(peer.receive_round().await, 2);
        }
        assert!(
            fixture
                .election
                .peers
                .borrow()
                .get(&1)
                .is_some_and(|peer| peer.source_endpoint.is_none())
        );
        assert!(fixture.events.try_recv().is_err());
    });
}

#[test]
fn poll_does_not_replace_a_vote() {
    with_fixture(|fixture| async move {
        fixture.election.send(3, &vote(5));
        fixture
            .election
            .send(3, &Notification { vote: Vote { epoch: -1, zxid: -1, leader: 2 }, ..vote(0) });
        let mut three = fixture.connect_as(3).await;
        assert_eq!([three.receive_round().await, three.receive_round().await], [5, 0]);
        assert_eq!(fixture.connect_as(3).await.receive_round().await, 5);
    });
}

#[test]
fn request_from_a_new_address_replaces_an_unanswered_dial() {
    with_fixture(|fixture| async move {
        let unanswered = tokio::task::spawn(std::future::pending::<()>());
        if let Some(peer) = fixture.election.peers.borrow_mut().get_mut(&1) {
            peer.dialing = true;
            peer.connecting = Some(unanswered.abort_handle());
        }
        fixture.election.send(1, &vote(5));
        let _request = fixture.connect_as(1).await;
        assert_eq!(fixture.accept(0).await.receive_round().await, 5);
    });
}

/// Whether the transport's end of `stream` has a keep-alive timer (kind 2 in /proc/net/tcp) that
/// fires within two minutes, rather than the default two hours.
async fn has_keep_alive(stream: &TcpStream) -> bool {
    let port = |address: io::Result<SocketAddr>| {
        format!(":{:04X}", address.expect("get socket address").port())
    };
    let local = port(stream.peer_addr());
    let remote = port(stream.local_addr());
    // Retry: a different timer is shown while data is in flight.
    for _ in 0..100 {
        let table = std::fs::read_to_string("/proc/net/tcp").expect("read /proc/net/tcp");
        let rows = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
        let timer = rows
            .filter(|row| row[1].ends_with(&local) && row[2].ends_with(&remote))
            .find_map(|row| {
                let (kind, hundredths) = row[5].split_once(':')?;
                (kind == "02").then(|| u64::from_str_radix(hundredths, 16).expect("parse timer"))
            });
        if let Some(hundredths) = timer {
            return hundredths < 12_000;
        }
        sleep(Duration::from_millis(10)).await;
    }
    false
}

#[test]
fn keep_alive_is_enabled_in_both_directions() {
    with_fixture(|fixture| async move {
        fixture.election.send(1, &vote(1));
        let mut one = fixture.accept(0).await;
        assert_eq!(one.receive_round().await, 1);
        assert!(has_keep_alive(&one.stream).await, "outgoing connection");

        let mut three = fixture.connect_as(3).await;
        fixture.election.send(3, &vote(2));
        assert_eq!(three.receive_round().await, 2);
        assert!(has_keep_alive(&three.stream).await, "incoming connection");
    });
}

#[test]
fn every_refused_dial_is_reported() {
    with_fixture(|mut fixture| async move {
        let [one, three] = fixture.others;
        drop(one);
        fixture.others = [three, TcpListener::bind("127.0.0.1:0").await.expect("bind a free port")];
        for _ in 0..2 {
            fixture.election.send(1, &vote(1));
            let event = fixture.event().await;
            assert!(
                matches!(
                    event,
                    PeerEvent::Unreachable { peer: NodeId(1), loss: LinkLoss::Refused, .. }
                ),
                "{event:?}"
            );
        }
    });
}

#[test]
fn replies_to_unconfigured_peers_and_closes_on_malformed_input() {
    with_fixture(|mut fixture| async move {
        for bytes in [
            &[0xff; 8][..],
            &[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0, 0, 0, 0, 0, 0, 9, 0x7f, 0, 0, 0],
        ] {
            let stream = TcpStream::connect(("127.0.0.1", fixture.port)).await.expect("connect");
            let mut peer = Peer { stream, buffer: BytesMut::new() };
            peer.write(bytes).await;
            assert!(peer.is_closed().await);
        }
        let mut three = fixture.connect_as(3).await;
        assert!(matches!(fixture.event().await, PeerEvent::Connected { .. }));
        three.write(&[0x7f, 0xff, 0xff, 0xff]).await;
        assert!(three.is_closed().await);
        assert!(matches!(fixture.event().await, PeerEvent::Disconnected { peer: NodeId(3), .. }));

        let mut unconfigured = fixture.connect_as(-1).await;
        unconfigured.write(&encode(&vote(1), b"")).await;
        let PeerEvent::UnconfiguredVote { sid, .. } = fixture.event().await else {
            panic!("expected a vote from an unconfigured peer")
        };
        fixture.election.send(sid, &vote(4));
        assert_eq!(unconfigured.receive_round().await, 4);
    });
}
