//! Tests of relayed reads and of writes decoded on the client's thread. The simulator covers interleavings with the server's
//! steps.

use super::*;
use crate::published::{NODES_MAX, PublishedNode, UpdateKind};
use crate::{ConnectionRelay, DecodedWrites, PublishedNodes, WriteDecoder};
use znodes::PublishableNode;
use zookeeper_wire::client::RequestBody;
use zookeeper_wire::opcode;

pub(super) struct Relays {
    published: PublishedNodes,
    relays: HashMap<ConnectionId, ConnectionRelay>,
    decoders: HashMap<ConnectionId, WriteDecoder>,
    /// Number of reads served by the relays.
    answered: usize,
}

impl Relays {
    /// Feeds `bytes` to the relay and returns the input that it forwards.
    pub(super) fn pass_on(&mut self, id: ConnectionId, now: Instant, bytes: &[u8]) -> (Vec<u8>, DecodedWrites) {
        let decoded = self.decoders.entry(id).or_insert_with(|| WriteDecoder::new(self.published.frame_bytes_max)).decode(bytes);
        let relay = self.relays.entry(id).or_default();
        self.answered += relay.receive(&self.published, now, bytes, decoded);
        (relay.take_input(usize::MAX), relay.take_decoded())
    }

    pub(super) fn output(&mut self, id: ConnectionId) -> BytesMut {
        let mut output = BytesMut::new();
        self.relays.entry(id).or_default().take_output(&mut output);
        output
    }
}

impl Sockets for Relays {
    fn send(&mut self, id: ConnectionId, output: &mut BytesMut, permit: Option<ReadPermit>) -> SendResult {
        self.relays.entry(id).or_default().deliver(output, permit)
    }

    fn update(&mut self, update: PublishedUpdate) {
        self.published.apply(update);
    }

    fn hang_up(&mut self, _: ConnectionId) {}

    fn listen(&mut self, _: ConnectionId, _: bool) {}
}

impl World {
    /// Creates a harness with relays, and a client that has created `/a`.
    fn with_relays() -> (World, ConnectionId) {
        let mut world = World::new();
        let published = world.connections.begin_publishing();
        world.relays = Some(Relays { published, relays: HashMap::new(), decoders: HashMap::new(), answered: 0 });
        let client = world.client();
        world.change(client, create("/a", "one"));
        (world, client)
    }

    fn change(&mut self, id: ConnectionId, op: WriteOp) {
        self.call(id, &RequestWithHeader::write(1, op));
        self.turn();
        self.output(id);
    }

    fn relayed(&self) -> usize {
        self.relays.as_ref().expect("relays are enabled").answered
    }

    /// Sends a request. Returns whether the relay served it, and the reply.
    fn ask_relay(&mut self, id: ConnectionId, call: &RequestWithHeader) -> (bool, BytesMut) {
        let before = self.relayed();
        self.call(id, call);
        (self.relayed() > before, self.output(id))
    }

    fn is_relayed(&mut self, id: ConnectionId, path: &str) -> bool {
        self.ask_relay(id, &RequestWithHeader::read(2, get(path), false)).0
    }

    /// Reads a node twice, and asserts that the relay serves the second read.
    fn publish(&mut self, id: ConnectionId, path: &str) {
        self.is_relayed(id, path);
        assert!(self.is_relayed(id, path), "{path}");
    }
}

fn log_in(proof: &'static str) -> RequestWithHeader {
    let request = RequestBody::Auth { scheme: "digest".to_owned(), auth: Some(Bytes::from_static(proof.as_bytes())) };
    RequestWithHeader { xid: zookeeper_wire::client::xid::AUTH, op: opcode::AUTH, request }
}

#[test]
fn a_relay_answers_with_the_bytes_of_the_server() {
    let path = || "/a".to_owned();
    let children = RequestWithHeader::read(2, QueryOp::GetChildren { path: path() }, false);
    let calls = [
        RequestWithHeader::read(2, get("/a"), false),
        RequestWithHeader::read(2, QueryOp::Exists { path: path() }, false),
        RequestWithHeader { op: opcode::GET_CHILDREN, ..children.clone() },
        RequestWithHeader { op: opcode::GET_CHILDREN2, ..children },
    ];
    for call in calls {
        let (mut world, client) = World::with_relays();
        for child in ["/a/x", "/a/y", "/a/z"] {
            let (is_relayed, bytes) = world.ask_relay(client, &call);
            assert!(!is_relayed, "{call:?} before {child}");
            assert_eq!(world.ask_relay(client, &call), (true, bytes), "{call:?} before {child}");
            world.change(client, create(child, ""));
        }
    }
}

#[test]
fn every_kind_of_change_withdraws_a_node_and_no_other_does() {
    let (mut world, client) = World::with_relays();
    let delete = |path: &str| WriteOp::Delete { path: path.to_owned(), version: -1 };
    let changes = [
        (set("/a", "two"), true),
        (WriteOp::SetAcl { path: "/a".to_owned(), acl: everybody(), version: -1 }, true),
        (create("/b", ""), false),
        (create("/a/x", ""), true),
        (create("/a/x/y", ""), false),
        (delete("/a/x/y"), false),
        (delete("/a/x"), true),
        (delete("/b"), false),
        (delete("/a"), true),
    ];
    for (op, withdraws) in changes {
        world.publish(client, "/a");
        world.change(client, op.clone());
        assert_eq!(world.is_relayed(client, "/a"), !withdraws, "{op:?}");
    }
}

#[test]
fn what_a_quota_has_counted_is_withdrawn_although_no_watch_tells_of_it() {
    let (mut world, client) = World::with_relays();
    let stats = "/zookeeper/quota/a/zookeeper_stats";
    for (path, data) in [("/zookeeper/quota/a", ""), ("/zookeeper/quota/a/zookeeper_limits", "count=9,bytes=-1"), (stats, "")] {
        world.change(client, create(path, data));
    }
    world.publish(client, stats);
    world.change(client, create("/a/x", ""));
    assert!(!world.is_relayed(client, stats));
}

#[test]
fn nothing_of_one_tree_is_read_when_another_has_taken_its_place() {
    let (mut world, client) = World::with_relays();
    world.publish(client, "/a");
    world.tree = Tree::new(world.tree.settings().clone());
    world.settle();
    assert!(!world.is_relayed(client, "/a"));
}

#[test]
fn a_read_waits_for_the_write_before_it() {
    let (mut world, client) = World::with_relays();
    world.publish(client, "/a");
    world.call(client, &RequestWithHeader::write(3, set("/a", "two")));
    world.call(client, &RequestWithHeader::read(4, get("/a"), false));
    assert_eq!(world.heard(client), [""; 0]);
    world.turn();
    assert_eq!(world.heard(client), ["3 ok", "4 two"]);
}

#[test]
fn what_looks_like_a_read_in_the_middle_of_a_frame_is_none() {
    let (mut world, client) = World::with_relays();
    world.publish(client, "/a");
    let before = world.relayed();
    world.send(client, &100_i32.to_be_bytes());
    world.look(|connections, view| connections.resume(view, client));
    world.call(client, &RequestWithHeader::read(4, get("/a"), false));
    assert_eq!(world.relayed(), before);
}

#[test]
fn a_read_with_a_watch_is_the_servers() {
    let (mut world, client) = World::with_relays();
    world.publish(client, "/a");
    assert!(!world.ask_relay(client, &RequestWithHeader::read(3, get("/a"), true)).0);
    assert_eq!(world.connections.watches().len(), 1);
}

#[test]
fn a_relay_judges_access_lists_by_whom_its_client_has_shown_to_be() {
    let (mut world, owner) = World::with_relays();
    let other = world.client();
    world.call(owner, &log_in("ann:secret"));
    let acl = vec![Acl { permissions: Permissions::ALL, id: Id { scheme: "auth".to_owned(), id: String::new() } }];
    world.change(owner, WriteOp::SetAcl { path: "/a".to_owned(), acl, version: -1 });
    world.publish(owner, "/a");
    world.call(other, &RequestWithHeader::read(2, get("/a"), false));
    assert_eq!(world.heard(other), [format!("2 error {}", znodes::ErrorCode::NoAuth.number())]);
    world.call(other, &log_in("ann:secret"));
    assert!(world.is_relayed(other, "/a"));
}

#[test]
fn a_read_that_is_refused_or_has_a_long_answer_publishes_nothing() {
    let (mut world, owner) = World::with_relays();
    let other = world.client();
    world.call(owner, &log_in("ann:secret"));
    let acl = vec![Acl { permissions: Permissions::ALL, id: Id { scheme: "auth".to_owned(), id: String::new() } }];
    world.change(owner, WriteOp::SetAcl { path: "/a".to_owned(), acl, version: -1 });
    assert!(!world.is_relayed(other, "/a") && !world.is_relayed(owner, "/a"));

    let data = Some(vec![0; crate::relay::BUFFER_BYTES + 1].into());
    world.change(owner, WriteOp::SetData { path: "/a".to_owned(), data, version: -1 });
    let exists = RequestWithHeader::read(2, QueryOp::Exists { path: "/a".to_owned() }, false);
    assert!(!world.ask_relay(owner, &exists).0 && !world.ask_relay(owner, &exists).0);
}

#[test]
fn no_more_than_so_many_nodes_stay_published() {
    let (mut world, client) = World::with_relays();
    world.publish(client, "/a");
    let node = world.tree.share("/a").expect("node exists");
    let named =
        |number| PublishedNode { node: PublishableNode { path: format!("/{number}").into(), ..node.clone() }, children: None };
    let (nodes, until) = ((0..NODES_MAX).map(named).collect(), Instant::NEVER);
    world.relays.as_mut().expect("relays are enabled").update(PublishedUpdate(UpdateKind::Publish { nodes, zxid: 0, until }));
    assert!(!world.is_relayed(client, "/a"));
    assert!(world.is_relayed(client, "/a"), "a read republishes the node");
}

#[test]
fn who_has_to_log_in_reads_nothing_before() {
    let (mut world, known) = World::with_relays();
    world.call(known, &log_in("ann:secret"));
    world.connections.settings.logins.required = vec!["digest".to_owned()];
    world.publish(known, "/a");
    let unknown = world.client();
    assert!(!world.is_relayed(unknown, "/a"));
    assert!(world.is_closed(unknown));
}

#[test]
fn nothing_is_read_once_the_server_serves_no_more_or_has_hung_for_a_tick() {
    let (mut world, client) = World::with_relays();
    world.publish(client, "/a");
    world.now = world.now + world.tree.settings().tick;
    assert!(!world.is_relayed(client, "/a"));
    assert!(world.is_relayed(client, "/a"), "the server renewed the publication");
    world.serving = false;
    world.connections.on_serving(false);
    world.settle();
    assert!(!world.is_relayed(client, "/a"));
}

#[test]
fn a_relay_holds_little_for_a_client_that_does_not_read() {
    let (mut world, client) = World::with_relays();
    world.publish(client, "/a");
    (0..2_000).for_each(|xid| world.call(client, &RequestWithHeader::read(xid, get("/a"), false)));
    let mut heard = world.output(client);
    assert!(heard.len() < crate::relay::BUFFER_BYTES + 100, "{}", heard.len());
    // The relay has capacity again, but earlier replies are still queued on the server.
    world.call(client, &RequestWithHeader::read(2_000, get("/a"), false));
    for _ in 0..4 {
        world.look(|connections, view| connections.resume(view, client));
        heard.extend_from_slice(&world.output(client));
    }
    for xid in 0..=2_000_i32 {
        let reply = frame(&mut heard, 1 << 10).expect("valid frame").expect("one reply per request");
        assert_eq!(reply[..4], xid.to_be_bytes());
    }
}

#[test]
fn relayed_reads_are_counted_as_the_servers_own_and_keep_the_session_alive() {
    let counted = |has_relays: bool| {
        let (mut world, client) = World::with_relays();
        world.publish(client, "/a");
        world.connections.signs_of_life();
        if !has_relays {
            world.relays.as_mut().expect("relays are enabled").relays.values_mut().for_each(ConnectionRelay::revoke_permit);
        }
        let count = |world: &mut World| {
            let relay = world.relays.as_mut().and_then(|relays| relays.relays.get_mut(&client)).expect("client has a relay");
            relay.take_reads().inspect(|reads| world.connections.count_relayed(client, reads)).is_some()
        };
        count(&mut world);
        world.now = world.now + Duration::from_millis(5);
        let mut bytes = BytesMut::new();
        (3..8).for_each(|xid| RequestWithHeader::read(xid, get("/a"), false).encode(&mut bytes));
        RequestWithHeader::read(8, QueryOp::Exists { path: "/a".to_owned() }, false).encode(&mut bytes);
        world.send(client, &bytes);
        assert_eq!(count(&mut world), has_relays);
        let it = &mut world.connections;
        let signs = it.signs_of_life();
        assert_eq!(signs.iter().map(|sign| sign.at).collect::<Vec<_>>(), [world.now]);
        format!("{:?} {:?} {:?}", it.counters(), it.totals(), it.get(client).map(|it| (&it.stats, it.active)))
    };
    assert_eq!(counted(true), counted(false));
}

fn framed(calls: &[RequestWithHeader]) -> BytesMut {
    let mut bytes = BytesMut::new();
    calls.iter().for_each(|call| call.encode(&mut bytes));
    bytes
}

#[test]
fn a_write_that_was_decoded_on_the_clients_thread_is_not_decoded_again() {
    let (mut world, client) = World::with_relays();
    world.is_relayed(client, "/a");
    // The relay serves the read, so the server's stream offset differs from the client's.
    let calls = |data| framed(&[RequestWithHeader::read(2, get("/a"), false), RequestWithHeader::write(3, set("/a", data))]);
    let relays = world.relays.as_mut().expect("relays are enabled");
    let (relay, decoded) = (relays.relays.entry(client).or_default(), WriteDecoder::new(1000).decode(&calls("decoded")));
    assert_eq!(relay.receive(&relays.published, world.now, &calls("the raw"), decoded), 1);
    let (bytes, decoded) = (relay.take_input(usize::MAX), relay.take_decoded());
    world.connections.add_decoded(client, decoded);
    world.look(|connections, view| connections.receive(view, client, &bytes));
    assert_eq!(world.connections.take_requests().writes[0].1.op, set("/a", "decoded"));
    assert_eq!(world.connections.get(client).expect("connection exists").decoded.bytes(), 0);
}

#[test]
fn requests_are_answered_alike_wherever_a_read_cuts_them() {
    let calls = [
        RequestWithHeader::read(2, get("/a"), false),
        RequestWithHeader::write(3, set("/a", "two")),
        RequestWithHeader::read(4, get("/a"), false),
        RequestWithHeader::write(5, WriteOp::Multi(vec![create("/b", "three"), set("/a", "four")])),
        RequestWithHeader::write(6, set("/c", "five")),
        RequestWithHeader::read(7, get("/a"), false),
    ];
    let bytes = framed(&calls);
    for piece in 1..=bytes.len() {
        let (mut world, client) = World::with_relays();
        world.is_relayed(client, "/a");
        world.operations.entry(client).or_default().extend(calls.iter().map(|call| (call.xid, call.op)));
        bytes.chunks(piece).for_each(|piece| world.send(client, piece));
        world.turn();
        world.turn();
        assert_eq!(world.heard(client), ["2 one", "3 ok", "4 two", "5 ok", "6 error -101", "7 four"], "chunk size {piece}");
    }
}

#[test]
fn the_decoder_finds_its_way_back_after_a_cut_frame_and_takes_bounded_memory() {
    let write = framed(&[RequestWithHeader::write(3, set("/a", "two"))]);
    let (one, many) = (WriteDecoder::new(1000).decode(&write).bytes(), write.repeat(100_000));
    for cut in 1..write.len() {
        let mut decoder = WriteDecoder::new(1000);
        assert_eq!(decoder.decode(&many[..cut]).bytes(), 0);
        assert_eq!(decoder.decode(&many[cut..3 * write.len()]).bytes(), 2 * one);
    }
    assert!((128 << 10..129 << 10).contains(&WriteDecoder::new(1000).decode(&many).bytes()));
}

#[test]
fn decoded_writes_wait_for_their_bytes_and_are_dropped_when_memory_is_short() {
    for (others_bytes, wanted) in [(0, "decoded"), (100 << 20, "the raw")] {
        let (mut world, client) = World::with_relays();
        let calls = |data| framed(&[3, 4].map(|xid| RequestWithHeader::write(xid, set("/a", data))));
        let relays = world.relays.as_mut().expect("relays are enabled");
        let relay = relays.relays.entry(client).or_default();
        relay.receive(&relays.published, world.now, &calls("the raw"), WriteDecoder::new(1000).decode(&calls("decoded")));
        let (first, decoded, rest) = (relay.take_input(10), relay.take_decoded(), relay.take_input(usize::MAX));
        world.connections.kept_bytes += others_bytes;
        world.connections.add_decoded(client, decoded);
        for bytes in [first, rest] {
            world.look(|connections, view| connections.receive(view, client, &bytes));
        }
        let writes = world.connections.take_requests().writes.into_iter().map(|(_, write)| write.op);
        assert_eq!(writes.collect::<Vec<_>>(), [set("/a", wanted), set("/a", wanted)]);
    }
}
