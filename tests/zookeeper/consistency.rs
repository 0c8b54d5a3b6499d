//! ZooKeeper's guarantees under overload, without a quorum, and after a restart.

use crate::support::zookeeper::client::{Client, PERSISTENT, create, get, set, version};
use crate::support::zookeeper::{Ensemble, Kind, Server, Setup};
use crate::support::{signal, wait};
use bytes::BytesMut;
use rustix::process::Signal;
use znodes::{ErrorCode, QueryOp, WriteOp};
use zookeeper_wire::client::RequestWithHeader;

const LEADER: usize = 2;
const OBSERVER: usize = 3;

/// Starts a Quorate leader, with two followers and an observer of the given kinds.
fn start([first, second, observer]: [Kind; 3], settings: &[&str]) -> Ensemble {
    let setup = Setup { observers: 1, settings, ..Setup::default() };
    let mut ensemble = Ensemble::prepare(&[first, second, Kind::Quorate, observer], &setup);
    // Of the first two servers started, the higher id wins.
    for servers in [[0, LEADER], [1, OBSERVER]] {
        servers.into_iter().for_each(|server| ensemble.servers[server].spawn());
        ensemble.wait_serving();
    }
    assert_eq!(ensemble.leader(), LEADER);
    Client::new(&ensemble.servers[LEADER]).write(create("/node", 0, PERSISTENT));
    ensemble
}

fn sync(xid: i32) -> RequestWithHeader {
    RequestWithHeader::read(xid, QueryOp::Sync { path: Some("/".to_owned()) }, false)
}

#[test]
fn pipelined_writes_keep_their_order_through_a_stall() {
    let ensemble = start([Kind::Quorate; 3], &["syncLimit=300"]);
    // This write fills the queues, then fails, so it does not fill the disk.
    let large = WriteOp::SetData {
        path: "/missing".to_owned(),
        data: Some(vec![0; 1_000_000].into()),
        version: -1,
    };
    let pair = |n: i32| {
        [
            RequestWithHeader::write(2 * n, large.clone()),
            RequestWithHeader::write(2 * n + 1, set("/node")),
        ]
    };
    let pairs: Vec<_> = (1..=80).map(pair).collect();
    let mut versions = 1..;
    for server in &ensemble.servers[1..] {
        let mut client = Client::new(server);
        let mut unsent = BytesMut::new();
        pairs.iter().flatten().for_each(|request| request.encode(&mut unsent));
        let others = || ensemble.servers.iter().filter(|other| other.pid() != server.pid());
        others().for_each(Server::pause);
        client.send_until_blocked(&mut unsent);
        others().for_each(|other| signal(other.pid(), Signal::CONT));
        client.send_bytes(&unsent);
        for [large, small] in &pairs {
            assert_eq!(
                client.read_reply(large).expect("receive reply").err(),
                Some(ErrorCode::NoNode.number())
            );
            assert_eq!(client.read_reply(small).map(version), versions.next());
        }
    }
}

/// A sync succeeds on every server, even between pipelined writes, but gets no reply without a
/// quorum.
pub fn assert_sync_needs_a_quorum(learners: [Kind; 3]) {
    let mut ensemble = start(learners, &["syncLimit=300"]);
    let mut clients: Vec<Client> = ensemble.servers.iter().map(Client::new).collect();
    let request =
        |xid| if xid % 2 == 0 { sync(xid) } else { RequestWithHeader::write(xid, set("/node")) };
    let pipeline: Vec<_> = (1..=40).map(request).collect();
    for (client, written) in clients.iter_mut().zip((0..).step_by(20)) {
        client.request(sync(1)).expect("receive reply").expect("sync succeeds");
        assert_eq!(client.version("/node"), Some(written));
        client.send(&pipeline);
        assert!(pipeline.iter().all(|request| matches!(client.read_reply(request), Some(Ok(_)))));
    }
    ensemble.servers[..LEADER].iter().for_each(Server::pause);
    clients[LEADER..].iter_mut().for_each(|client| client.send(&[sync(1)]));
    let is_one = |key| ensemble.servers[LEADER].metric(key).as_deref() == Some("1");
    wait("both syncs to wait at the leader", || {
        is_one("zk_pending_syncs") && is_one("zk_outstanding_requests")
    });
    ensemble.servers[..LEADER].iter_mut().for_each(Server::kill);
    assert!(clients[LEADER..].iter_mut().all(|client| client.frame().is_none()));
}

#[test]
fn sync_needs_a_quorum() {
    assert_sync_needs_a_quorum([Kind::Quorate; 3]);
}

/// A server restarts alone, with an uncommitted write in its log. Then it joins a leader that does
/// not have that write.
pub fn assert_read_only_mode_shows_the_log(learners: [Kind; 3]) {
    let mut ensemble =
        start(learners, &["syncLimit=300", "readonlymode.enabled=true", "snapCount=20"]);
    let mut client = Client::new(&ensemble.servers[LEADER]);
    (0..50).for_each(|_| client.write(set("/node")));
    ensemble.servers[..LEADER].iter().for_each(Server::pause);
    client.send(&[RequestWithHeader::write(1, create("/uncommitted", 0, PERSISTENT))]);
    wait("the leader to log the write", || ensemble.servers[LEADER].has_logged("/uncommitted"));
    ensemble.kill_all();

    let server = &mut ensemble.servers[LEADER];
    server.spawn();
    wait("read-only mode", || server.four_letter_word("isro").as_deref() == Some("ro"));
    let mut reader = Client::read_only(server);
    assert_eq!((reader.version("/node"), reader.version("/uncommitted")), (Some(50), Some(0)));

    server.pause();
    let is_member =
        |server: &Server| matches!(server.mode().as_deref(), Some("leader" | "follower"));
    ensemble.servers[..LEADER].iter_mut().for_each(Server::spawn);
    wait("a new leader", || ensemble.servers[..LEADER].iter().all(is_member));
    let server = &ensemble.servers[LEADER];
    signal(server.pid(), Signal::CONT);
    wait("the server to rejoin", || is_member(server));
    let mut client = Client::new(server);
    assert_eq!(client.version("/node"), Some(50));
    assert_eq!(
        client.request(get(1, "/uncommitted")).expect("receive reply").err(),
        Some(ErrorCode::NoNode.number())
    );
}

#[test]
fn read_only_mode_shows_the_log_until_a_leader_truncates_it() {
    assert_read_only_mode_shows_the_log([Kind::Quorate; 3]);
}
