//! Tests of local sessions.

use super::*;
use consensus::SessionNote;
use znodes::CreateMode;
use zookeeper_wire::session::password;

fn world(upgrades: bool) -> World {
    World::with(|settings| {
        (settings.tree.local_sessions, settings.tree.upgrade_local_sessions) = (true, upgrades);
        settings.tree.tick = Duration::from_secs(1);
    })
}

fn ephemeral(path: &str) -> WriteOp {
    match create(path, "") {
        WriteOp::Create { path, data, acl, op, .. } => {
            WriteOp::Create { path, data, acl, mode: CreateMode::Ephemeral { sequential: false }, op }
        }
        op => op,
    }
}

/// Opens a new connection that resumes `session`.
fn come_back(world: &mut World, session: i64) -> ConnectionId {
    let id = world.connect();
    world.send(id, &greeting(session, Bytes::copy_from_slice(&password(session)), 0));
    id
}

#[test]
fn a_local_session_begins_lives_and_ends_without_the_leader() {
    let mut world = world(false);
    let id = world.connect();
    world.send(id, &greeting(0, Bytes::new(), 0));
    let session = world.welcome(id).session;
    assert!(world.connections.take_requests().is_empty());
    world.call(id, &RequestWithHeader::write(1, create("/a", "x")));
    world.call(id, &RequestWithHeader::read(2, get("/a"), false));
    world.turn();
    assert_eq!(world.heard(id), ["1 ok", "2 x"]);
    assert!(world.connections.signs_of_life().is_empty() && world.tree.sessions().is_empty());

    let again = come_back(&mut world, session);
    assert_eq!(world.welcome(again).session, session);
    assert!(world.is_closed(id) && world.connections.take_requests().is_empty());
    world.call(again, &RequestWithHeader::write(3, set("/a", "y")));
    world.call(again, &RequestWithHeader::write(4, WriteOp::CloseSession));
    assert!(world.heard(again).is_empty(), "closeSession must wait for the earlier write");
    world.turn();
    assert_eq!(world.heard(again), ["3 ok", "4 ok"]);
    assert!(world.is_closed(again) && world.connections.local_sessions().is_empty());

    let late = come_back(&mut world, session);
    world.turn();
    assert_eq!(world.welcome(late), ConnectResponse::refusal(Some(false)));
}

#[test]
fn the_whole_ensemble_knows_a_session_before_it_has_an_ephemeral_node() {
    for wanted in [ephemeral("/e"), WriteOp::Multi(vec![create("/a", ""), ephemeral("/e")])] {
        let mut world = world(true);
        let id = world.client();
        let session = world.connections.session_of(id).expect("connection is open");
        world.call(id, &RequestWithHeader::write(1, create("/first", "")));
        world.call(id, &RequestWithHeader::write(2, wanted));
        world.call(id, &RequestWithHeader::write(3, ephemeral("/f")));
        assert!(world.connections.local_sessions().is_empty());
        world.turn();
        assert_eq!(world.heard(id), ["1 ok", "2 ok", "3 ok"]);
        assert_eq!(world.tree.stat("/e").expect("node exists").ephemeral_owner, session);
        assert_eq!(world.tree.sessions().len(), 1);
        assert_eq!(world.connections.signs_of_life().len(), 1, "an upgraded session is reported to the leader");
        come_back(&mut world, session);
        let notes = world.connections.take_requests().notes;
        assert_eq!(notes, [SessionNote::Revalidate { session, timeout: 10_000 }]);
    }
}

#[test]
fn a_client_that_numbers_its_requests_from_nothing_gets_its_ephemeral_node_too() {
    let mut world = world(true);
    let id = world.client();
    world.call(id, &RequestWithHeader::write(0, create("/a", "")));
    world.call(id, &RequestWithHeader::write(0, ephemeral("/e")));
    for _ in 0..3 {
        world.turn();
    }
    assert_eq!(world.heard(id), ["0 ok", "0 ok"]);
    assert!(world.tree.stat("/e").is_some());
}

#[test]
fn without_upgrading_an_ephemeral_node_is_refused() {
    let mut world = world(false);
    let id = world.client();
    world.call(id, &RequestWithHeader::write(1, ephemeral("/e")));
    world.call(id, &RequestWithHeader::write(2, WriteOp::Multi(vec![create("/a", ""), ephemeral("/e"), create("/b", "")])));
    let heard = world.hear(id);
    let [
        FrameFromServer::Reply { reply: Err(alone), .. },
        FrameFromServer::Reply { reply: Ok(ReplyBody::Answer(znodes::OpResponse::Multi(each))), .. },
    ] = heard.as_slice()
    else {
        panic!("{heard:?}");
    };
    assert_eq!(*alone, -120);
    assert_eq!(*each, [0, -120, -2].map(|code| znodes::MultiOpResult::Failed { code }));
    assert!(world.connections.take_requests().is_empty());
}

#[test]
fn a_local_session_ends_after_its_time_out_of_silence_and_not_with_its_connection() {
    let mut world = world(false);
    let id = world.client();
    let session = world.connections.session_of(id).expect("connection is open");
    let wait = |world: &mut World, seconds| {
        world.now = world.now + Duration::from_secs(seconds);
        world.look(|connections, view| connections.close_silent(view));
    };
    wait(&mut world, 9);
    world.call(id, &RequestWithHeader::read(1, get("/"), false));
    wait(&mut world, 9);
    assert!(!world.is_closed(id));
    world.connections.lost(id);
    let id = come_back(&mut world, session);
    assert_eq!(world.welcome(id).session, session);
    wait(&mut world, 12);
    assert!(world.is_closed(id) && world.connections.local_sessions().is_empty());
    assert!(world.connections.take_requests().is_empty());
}

#[test]
fn a_local_session_goes_on_under_the_next_leader() {
    let mut world = world(false);
    let id = world.client();
    let session = world.connections.session_of(id).expect("connection is open");
    world.serving = false;
    world.connections.on_serving(false);
    world.settle();
    assert!(world.is_closed(id));
    world.serving = true;
    let id = come_back(&mut world, session);
    assert_eq!(world.welcome(id).session, session);
}
