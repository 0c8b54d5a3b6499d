//! A session across its connections, and on a connection that cannot keep up.

use crate::support::zookeeper::client::{Client, PERSISTENT, create, get, set, version};
use crate::support::zookeeper::{Ensemble, Kind, Server, Setup};
use crate::support::{signal, wait};
use crate::zookeeper::elections::LONG_HOLD;
use rustix::process::Signal;
use std::time::Duration;
use znodes::{CreateMode, ErrorCode, QueryOp};
use zookeeper_wire::client::{RequestBody, RequestWithHeader, xid};
use zookeeper_wire::opcode;

const EPHEMERAL: CreateMode = CreateMode::Ephemeral { sequential: false };

fn exists(client: &mut Client, path: &str) -> bool {
    client
        .request(RequestWithHeader::read(1, QueryOp::Sync { path: Some("/".to_owned()) }, false))
        .expect("reply")
        .expect("sync");
    client.request(get(2, path)).expect("receive reply").err() != Some(ErrorCode::NoNode.number())
}

/// A client leaves a connection to a Quorate server, and learns that a write in transit there has
/// had no effect.
pub fn assert_election_revives_no_abandoned_write(ensemble: &mut Ensemble) {
    let leader = ensemble.leader();
    let old = (0..3)
        .find(|&server| server != leader && !ensemble.servers[server].kind.is_java())
        .expect("a Quorate follower");
    let mut abandoned = Client::new(&ensemble.servers[old]);
    assert!(!exists(&mut abandoned.resume(&ensemble.servers[3 - leader - old]), "/late"));
    ensemble.servers[leader].kill();
    ensemble.wait_serving();
    assert!(
        abandoned.request(RequestWithHeader::write(1, create("/late", 0, PERSISTENT))).is_none()
    );
    assert!(!exists(&mut Client::new(&ensemble.servers[old]), "/late"));
}

#[test]
fn election_revives_no_abandoned_write() {
    let setup = Setup { settings: &[LONG_HOLD], ..Setup::default() };
    assert_election_revives_no_abandoned_write(&mut Ensemble::start_with(
        &[Kind::Quorate; 3],
        &setup,
    ));
}

#[test]
fn read_after_a_reconnect_follows_the_pending_write() {
    let ensemble = Ensemble::start_with(
        &[Kind::Quorate; 3],
        &Setup { settings: &["syncLimit=300"], ..Setup::default() },
    );
    let leader = &ensemble.servers[ensemble.leader()];
    let mut old = Client::new(leader);
    old.write(create("/node", 0, PERSISTENT));
    let followers = || ensemble.servers.iter().filter(|server| server.pid() != leader.pid());
    followers().for_each(Server::pause);
    old.send(&[RequestWithHeader::write(2, set("/node"))]);
    wait("the write to be pending", || {
        leader.metric("zk_outstanding_requests").as_deref() == Some("1")
    });
    let mut new = old.resume(leader);
    let read = get(3, "/node");
    new.send(std::slice::from_ref(&read));
    followers().for_each(|server| signal(server.pid(), Signal::CONT));
    assert_eq!(new.read_reply(&read).map(version), Some(1));
}

#[test]
fn writes_behind_unread_replies_run_after_their_client_has_exited() {
    for threads in ["threads=1", "threads=4"] {
        let ensemble = Ensemble::start_with(
            &[Kind::Quorate],
            &Setup { settings: &[threads], ..Setup::default() },
        );
        let mut other_client = Client::new(&ensemble.servers[0]);
        other_client.write(create("/large", 500_000, PERSISTENT));

        let mut requests: Vec<_> = (1..100).map(|xid| get(xid, "/large")).collect();
        requests.push(RequestWithHeader::write(100, create("/last", 0, PERSISTENT)));
        Client::new(&ensemble.servers[0]).send(&requests);
        wait("the last write", || exists(&mut other_client, "/last"));
    }
}

/// Two clients pipeline more reads than the buffers hold. One then only pings, and the other does
/// nothing.
#[test]
fn pings_behind_unread_replies_keep_a_session_alive() {
    for threads in ["threads=1", "threads=4"] {
        let ensemble = Ensemble::start_with(
            &[Kind::Quorate],
            &Setup { settings: &[threads], ..Setup::default() },
        );
        let server = &ensemble.servers[0];
        let mut other_client = Client::new(server);
        other_client.write(create("/large", 200_000, PERSISTENT));
        let reads: Vec<_> = (1..=100).map(|xid| get(xid, "/large")).collect();
        let [mut pinging, _silent] = ["/pinging", "/silent"].map(|path| {
            let mut client = Client::connect(server.client, None, Duration::from_secs(4));
            client.write(create(path, 0, EPHEMERAL));
            client.send(&reads);
            client
        });
        wait("the silent session to expire", || {
            pinging.send(&[RequestWithHeader {
                xid: xid::PING,
                op: opcode::PING,
                request: RequestBody::Ping,
            }]);
            !exists(&mut other_client, "/silent")
        });
        assert!(exists(&mut other_client, "/pinging"));
        assert!(reads.iter().all(|read| matches!(pinging.read_reply(read), Some(Ok(_)))));
    }
}
