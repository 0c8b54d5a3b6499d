//! Tests of watches: which client gets which event, and when.

use super::*;
use znodes::{AddMode, SetWatches, WatcherType};
use zookeeper_wire::client::RequestBody;
use zookeeper_wire::opcode;

#[test]
fn an_event_comes_before_any_read_that_could_show_it() {
    let mut world = World::new();
    let (watcher, writer) = (world.client(), world.client());
    world.call(watcher, &RequestWithHeader::read(1, QueryOp::Exists { path: "/a".to_owned() }, true));
    assert_eq!(world.heard(watcher), ["1 error -101"]);
    world.call(writer, &RequestWithHeader::write(1, create("/a", "x")));
    // The read waits for the watcher's own write. Both complete in the iteration that creates the node.
    world.call(watcher, &RequestWithHeader::write(2, create("/b", "")));
    world.call(watcher, &RequestWithHeader::read(3, get("/a"), false));
    world.turn();
    assert_eq!(world.heard(watcher), ["event Created /a", "2 ok", "3 x"]);
}

#[test]
fn the_answer_to_a_sync_names_nothing_that_a_watch_is_still_to_tell() {
    let mut world = World::new();
    let (watcher, writer) = (world.client(), world.client());
    world.call(watcher, &RequestWithHeader::read(1, QueryOp::Exists { path: "/a".to_owned() }, true));
    world.hear(watcher);
    // Within one iteration, the sync completes and then a write is applied.
    world.call(watcher, &RequestWithHeader::read(2, QueryOp::Sync { path: None }, false));
    let (token, query) = world.connections.take_requests().queries.remove(0);
    world.connections.on_answer(token, Answer::Read(world.tree.applied(), world.tree.read(query)));
    let session = world.connections.session_of(writer).expect("connection is open");
    assert!(world.apply(ClientWriteRequest { session, cxid: 1, ids: Vec::new(), op: create("/a", "") }).1.is_ok());
    world.settle();
    let zxids: Vec<i64> = world
        .hear(watcher)
        .iter()
        .map(|heard| match heard {
            FrameFromServer::Event { zxid, .. } | FrameFromServer::Reply { zxid, .. } => *zxid,
        })
        .collect();
    // A client that is disconnected in between reports the reply's zxid as seen, and then gets no event from before that zxid.
    assert!(zxids.len() == 2 && zxids[0] < zxids[1], "{zxids:?}");
}

#[test]
fn a_watch_fires_once_a_lasting_one_until_it_is_removed() {
    let mut world = World::new();
    let id = world.client();
    let add = RequestBody::AddWatch { path: "/".to_owned(), mode: AddMode::PersistentRecursive };
    world.call(id, &RequestWithHeader { xid: 1, op: opcode::ADD_WATCH, request: add });
    world.call(id, &RequestWithHeader::read(2, QueryOp::GetChildren { path: "/".to_owned() }, true));
    world.heard(id);
    world.call(id, &RequestWithHeader::write(3, create("/a", "")));
    world.call(id, &RequestWithHeader::write(4, create("/b", "")));
    world.turn();
    assert_eq!(
        world.heard(id),
        ["event Created /a", "event ChildrenChanged /", "3 ok", "event Created /b", "4 ok"],
        "each event precedes the reply to the write that caused it"
    );
    let remove = |xid| {
        let request = RequestBody::RemoveWatches { path: "/".to_owned(), which: WatcherType::Any };
        RequestWithHeader { xid, op: opcode::REMOVE_WATCHES, request }
    };
    world.call(id, &remove(5));
    world.call(id, &remove(6));
    assert_eq!(world.heard(id), ["5 ok", "6 error -121"]);
    world.call(id, &RequestWithHeader::write(7, set("/a", "x")));
    world.turn();
    assert_eq!(world.heard(id), ["7 ok"]);
}

#[test]
fn what_was_missed_is_heard_when_watches_are_renewed() {
    let mut world = World::new();
    let id = world.client();
    world.call(id, &RequestWithHeader::write(1, create("/a", "")));
    world.turn();
    world.call(id, &RequestWithHeader::write(2, set("/a", "x")));
    world.turn();
    world.heard(id);
    let renewal = SetWatches { relative_zxid: 1, data: vec!["/a".to_owned(), "/gone".to_owned()], ..SetWatches::default() };
    world.call(id, &RequestWithHeader { xid: -8, op: opcode::SET_WATCHES, request: RequestBody::SetWatches(renewal) });
    assert_eq!(world.heard(id), ["event DataChanged /a", "event Deleted /gone", "-8 ok"]);
}

#[test]
fn who_may_not_read_a_node_hears_nothing_of_it() {
    let mut world = World::new();
    let (watcher, writer) = (world.client(), world.client());
    world.call(watcher, &RequestWithHeader::read(1, QueryOp::Exists { path: "/secret".to_owned() }, true));
    let mut secret = create("/secret", "");
    if let WriteOp::Create { acl, .. } = &mut secret {
        *acl = vec![Acl { permissions: Permissions::ALL, id: Id { scheme: "ip".to_owned(), id: "10.9.9.9".to_owned() } }];
    }
    world.call(writer, &RequestWithHeader::write(1, secret));
    world.turn();
    assert_eq!(world.heard(watcher), ["1 error -101"]);
    assert_eq!(world.heard(writer), ["1 ok"]);
}

#[test]
fn the_watches_of_a_connection_end_with_it() {
    let mut world = World::new();
    let id = world.client();
    world.call(id, &RequestWithHeader::read(1, get("/"), true));
    assert_eq!(world.connections.watches().len(), 1);
    world.connections.lost(id);
    assert!(world.connections.watches().is_empty());
}

#[test]
fn many_watches_go_piece_by_piece_and_fire_for_nobody_meanwhile() {
    let mut world = World::new();
    let (leaver, stays) = (world.client(), world.client());
    for (xid, number) in (1..).zip(0..2_500) {
        world.call(leaver, &RequestWithHeader::read(xid, QueryOp::Exists { path: format!("/{number:04}") }, true));
    }
    world.call(stays, &RequestWithHeader::read(1, QueryOp::Exists { path: "/2499".to_owned() }, true));
    world.heard(stays);
    assert_eq!(world.connections.watches().len(), 2_501);
    world.leave(leaver);
    assert!(world.connections.watches().len() > 1_000, "watches are removed incrementally");
    // A new client in the same slot gets no events from these watches.
    let next = world.client();
    world.call(stays, &RequestWithHeader::write(2, create("/2499", "")));
    world.turn();
    assert_eq!(world.heard(stays), ["event Created /2499", "2 ok"]);
    assert!(world.heard(next).is_empty());
    assert!(world.connections.sweep() && world.connections.sweep());
    assert!(!world.connections.sweep());
    assert!(world.connections.watches().is_empty());
}

#[test]
fn there_are_never_more_watches_than_were_watched_at_one_time() {
    let mut world = World::new();
    for _ in 0..4 {
        let id = world.client();
        for (xid, number) in (1..).zip(0..2_000) {
            world.call(id, &RequestWithHeader::read(xid, QueryOp::Exists { path: format!("/{number:04}") }, true));
        }
        assert!(world.connections.watches().len() <= 2_000, "{}", world.connections.watches().len());
        world.leave(id);
    }
}

#[test]
fn others_have_their_turn_while_many_watches_are_renewed() {
    let mut world = World::new();
    let (back, other) = (world.client(), world.client());
    let exist = (0..2_500).map(|number| format!("/{number:04}")).collect();
    let renewal = SetWatches { relative_zxid: 1, exist, data: vec!["/gone".to_owned()], ..SetWatches::default() };
    world.call(back, &RequestWithHeader { xid: -8, op: opcode::SET_WATCHES, request: RequestBody::SetWatches(renewal) });
    world.call(back, &RequestWithHeader::read(1, get("/gone"), false));
    assert_eq!(world.heard(back), ["event Deleted /gone"]);
    // These writes must fire both the restored watches and those not yet restored.
    world.call(other, &RequestWithHeader::write(1, create("/0000", "")));
    world.call(other, &RequestWithHeader::write(2, create("/2400", "")));
    world.turn();
    assert_eq!(world.heard(other), ["1 ok", "2 ok"]);
    assert_eq!(world.heard(back), ["event Created /0000"]);
    while world.connections.has_more(back) {
        world.look(|connections, view| connections.resume(view, back));
    }
    assert_eq!(world.heard(back), ["event Created /2400", "-8 ok", "1 error -101"]);
    assert_eq!(world.connections.watches().len(), 2_498);
    assert_eq!(world.connections.outstanding(), 0);
}
