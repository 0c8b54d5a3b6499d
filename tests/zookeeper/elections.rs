//! Client connections through an election.

use crate::support::zookeeper::client::{Client, PERSISTENT, create, get, set, version};
use crate::support::zookeeper::{Ensemble, Kind, Setup};
use crate::support::{signal, wait};
use rustix::process::Signal;
use znodes::QueryOp;
use zookeeper_wire::client::{FrameFromServer, RequestWithHeader};

/// A hold that outlasts an election on a slow machine.
pub const LONG_HOLD: &str = "quorate.electionHoldMs=30000";

/// Checks that a client of each other Quorate server keeps its connection and its watch.
pub fn assert_clients_survive_leader_kill(ensemble: &mut Ensemble) {
    let leader = ensemble.leader();
    Client::new(&ensemble.servers[leader]).write(create("/a", 0, PERSISTENT));
    let survivors = ensemble
        .servers
        .iter()
        .enumerate()
        .filter(|(index, server)| *index != leader && !server.kind.is_java());
    let mut clients: Vec<Client> = survivors.map(|(_, server)| Client::new(server)).collect();
    let watch = RequestWithHeader::read(1, QueryOp::GetData { path: "/a".to_owned() }, true);
    for client in &mut clients {
        client.request(watch.clone()).expect("connection is open").expect("node exists");
    }
    ensemble.servers[leader].kill();
    ensemble.wait_serving();
    let new_leader = &ensemble.servers[ensemble.leader()];
    Client::new(new_leader).write(set("/a"));
    for client in &mut clients {
        assert!(matches!(client.receive(&watch), Some(FrameFromServer::Event { .. })));
        if ensemble.servers[leader].kind.is_java() {
            // Java records no moves, so the client must resume its session before it writes.
            assert!(client.request(RequestWithHeader::write(2, set("/a"))).is_none());
            *client = client.resume(new_leader);
        }
        client.write(set("/a"));
    }
}

#[test]
fn connections_and_watches_survive_an_election() {
    for threads in ["threads=1", "threads=4"] {
        let setup = Setup { observers: 1, settings: &[threads, LONG_HOLD], ..Setup::default() };
        assert_clients_survive_leader_kill(&mut Ensemble::start_with(&[Kind::Quorate; 4], &setup));
    }
}

#[test]
fn writes_that_were_forwarded_to_a_paused_leader_complete_once_and_in_order() {
    let setup = Setup { observers: 1, settings: &[LONG_HOLD], ..Setup::default() };
    let ensemble = Ensemble::start_with(&[Kind::Quorate; 4], &setup);
    let leader = ensemble.leader();
    let mut clients: Vec<Client> = ensemble.servers.iter().map(Client::new).collect();
    let path = |server: usize| format!("/{server}");
    (0..4).for_each(|server| clients[server].write(create(&path(server), 0, PERSISTENT)));
    signal(ensemble.servers[leader].pid(), Signal::STOP);
    let pairs = |server| {
        (0..5).flat_map(move |pair| {
            [
                RequestWithHeader::write(2 * pair + 100, set(&path(server))),
                get(2 * pair + 101, &path(server)),
            ]
        })
    };
    (0..4).for_each(|server| clients[server].send(&pairs(server).collect::<Vec<_>>()));
    wait("another leader", || {
        (0..3).any(|other| {
            other != leader && ensemble.servers[other].mode().as_deref() == Some("leader")
        })
    });
    signal(ensemble.servers[leader].pid(), Signal::CONT);
    for server in (0..4).filter(|&server| server != leader) {
        let replies = pairs(server)
            .map(|request| clients[server].read_reply(&request).expect("connection is open"));
        assert_eq!(replies.skip(1).step_by(2).map(version).collect::<Vec<_>>(), [1, 2, 3, 4, 5]);
    }
}

#[test]
fn election_disconnects_clients_if_the_hold_is_zero() {
    let setup = Setup { settings: &["quorate.electionHoldMs=0"], ..Setup::default() };
    let mut ensemble = Ensemble::start_with(&[Kind::Quorate; 3], &setup);
    let leader = ensemble.leader();
    let mut client = Client::new(&ensemble.servers[(leader + 1) % 3]);
    ensemble.servers[leader].kill();
    ensemble.wait_serving();
    assert_eq!(client.version("/"), None);
}
