//! Tests of relayed reads and of writes decoded on the client's thread. The simulator covers
//! interleavings with the server's steps.

use super::*;
use crate::published_nodes::{NODES_MAX, PublishedNode, UpdateKind};
use crate::{ConnectionRelay, DecodedWrites, PublishedNodes, WriteDecoder};
use znodes::PublishableNode;
use zookeeper_wire::client::RequestBody;
use zookeeper_wire::opcode;

pub(super) struct Relays {
    published: PublishedNodes,
    relays: HashMap<ConnectionId, ConnectionRelay>,
    decoders: HashMap<ConnectionId, WriteDecoder>,
    /// Number of reads served by the relays.
    served: usize,
    /// The connections that the server has ended.
    pub(super) reset_at: HashMap<ConnectionId, Instant>,
}

impl Relays {
    /// Feeds `bytes` to the relay and returns the input that it forwards.
    pub(super) fn forward(
        &mut self,
        id: ConnectionId,
        now: Instant,
        bytes: &[u8],
    ) -> (Vec<u8>, DecodedWrites) {
        let decoded = self
            .decoders
            .entry(id)
            .or_insert_with(|| WriteDecoder::new(self.published.frame_bytes_max))
            .decode(bytes);
        let relay = self.relays.entry(id).or_default();
        self.served += relay.receive(&self.published, now, bytes, decoded);
        (relay.take_input(usize::MAX), relay.take_decoded())
    }

    pub(super) fn output(&mut self, id: ConnectionId) -> BytesMut {
        let mut output = BytesMut::new();
        self.relays.entry(id).or_default().take_output(&mut output);
        output
    }
}

impl Sockets for Relays {
    fn send(
        &mut self,
        id: ConnectionId,
        output: &mut BytesMut,
        permit: Option<ReadPermit>,
    ) -> SendResult {
        self.relays.entry(id).or_default().deliver(output, permit)
    }

    fn update(&mut self, update: PublishedUpdate) {
        self.published.apply(update);
    }

    fn hang_up(&mut self, id: ConnectionId, reset_at: Instant) {
        self.reset_at.insert(id, reset_at);
    }

    fn resume_reading(&mut self, _: ConnectionId, _: bool) {}
}

impl Harness {
    /// Creates a harness with relays, and a client that has created `/a`.
    fn with_relays() -> (Harness, ConnectionId) {
        let mut harness = Harness::new();
        harness.enable_relays();
        let client = harness.client();
        harness.commit_write(client, create("/a", "one"));
        (harness, client)
    }

    pub(super) fn enable_relays(&mut self) {
        let published = self.connections.begin_publishing();
        self.relays = Some(Relays {
            published,
            relays: HashMap::new(),
            decoders: HashMap::new(),
            served: 0,
            reset_at: HashMap::new(),
        });
    }

    pub(super) fn commit_write(&mut self, id: ConnectionId, op: WriteOp) {
        self.call(id, &RequestWithHeader::write(1, op));
        self.run_iteration();
        self.output(id);
    }

    fn relayed(&self) -> usize {
        self.relays.as_ref().expect("relays are enabled").served
    }

    /// Sends a request. Returns whether the relay served it, and the reply.
    fn send_via_relay(
        &mut self,
        id: ConnectionId,
        request: &RequestWithHeader,
    ) -> (bool, BytesMut) {
        let before = self.relayed();
        self.call(id, request);
        (self.relayed() > before, self.output(id))
    }

    fn is_relayed(&mut self, id: ConnectionId, path: &str) -> bool {
        self.send_via_relay(id, &RequestWithHeader::read(2, get(path), false)).0
    }

    /// Reads a node twice, and asserts that the relay serves the second read.
    fn publish(&mut self, id: ConnectionId, path: &str) {
        self.is_relayed(id, path);
        assert!(self.is_relayed(id, path), "{path}");
    }
}

fn auth_request(credentials: &'static str) -> RequestWithHeader {
    let request = RequestBody::Auth {
        scheme: "digest".to_owned(),
        auth: Some(Bytes::from_static(credentials.as_bytes())),
    };
    RequestWithHeader { xid: zookeeper_wire::client::xid::AUTH, op: opcode::AUTH, request }
}

#[test]
fn relay_reply_is_identical_to_server_reply() {
    let path = || "/a".to_owned();
    let children = RequestWithHeader::read(2, QueryOp::GetChildren { path: path() }, false);
    let requests = [
        RequestWithHeader::read(2, get("/a"), false),
        RequestWithHeader::read(2, QueryOp::Exists { path: path() }, false),
        RequestWithHeader { op: opcode::GET_CHILDREN, ..children.clone() },
        RequestWithHeader { op: opcode::GET_CHILDREN2, ..children },
    ];
    for request in requests {
        let (mut harness, client) = Harness::with_relays();
        for child in ["/a/x", "/a/y", "/a/z"] {
            let (is_relayed, bytes) = harness.send_via_relay(client, &request);
            assert!(!is_relayed, "{request:?} before {child}");
            assert_eq!(
                harness.send_via_relay(client, &request),
                (true, bytes),
                "{request:?} before {child}"
            );
            harness.commit_write(client, create(child, ""));
        }
    }
}

#[test]
fn node_is_withdrawn_exactly_when_it_changes() {
    let (mut harness, client) = Harness::with_relays();
    let delete = |path: &str| WriteOp::Delete { path: path.to_owned(), version: -1 };
    let changes = [
        (set("/a", "two"), true),
        (WriteOp::SetAcl { path: "/a".to_owned(), acl: open_acl(), version: -1 }, true),
        (create("/b", ""), false),
        (create("/a/x", ""), true),
        (create("/a/x/y", ""), false),
        (delete("/a/x/y"), false),
        (delete("/a/x"), true),
        (delete("/b"), false),
        (delete("/a"), true),
    ];
    for (op, withdraws) in changes {
        harness.publish(client, "/a");
        harness.commit_write(client, op.clone());
        assert_eq!(harness.is_relayed(client, "/a"), !withdraws, "{op:?}");
    }
}

#[test]
fn quota_stats_are_withdrawn_without_watch_event() {
    let (mut harness, client) = Harness::with_relays();
    let stats = "/zookeeper/quota/a/zookeeper_stats";
    for (path, data) in [
        ("/zookeeper/quota/a", ""),
        ("/zookeeper/quota/a/zookeeper_limits", "count=9,bytes=-1"),
        (stats, ""),
    ] {
        harness.commit_write(client, create(path, data));
    }
    harness.publish(client, stats);
    harness.commit_write(client, create("/a/x", ""));
    assert!(!harness.is_relayed(client, stats));
}

#[test]
fn replacing_tree_withdraws_all_nodes() {
    let (mut harness, client) = Harness::with_relays();
    harness.publish(client, "/a");
    harness.tree = Tree::new(harness.tree.settings().clone());
    harness.finish_iteration();
    assert!(!harness.is_relayed(client, "/a"));
}

#[test]
fn read_waits_for_earlier_write() {
    let (mut harness, client) = Harness::with_relays();
    harness.publish(client, "/a");
    harness.call(client, &RequestWithHeader::write(3, set("/a", "two")));
    harness.call(client, &RequestWithHeader::read(4, get("/a"), false));
    assert_eq!(harness.received(client), [""; 0]);
    harness.run_iteration();
    assert_eq!(harness.received(client), ["3 ok", "4 two"]);
}

#[test]
fn relay_ignores_read_bytes_inside_another_frame() {
    let (mut harness, client) = Harness::with_relays();
    harness.publish(client, "/a");
    let before = harness.relayed();
    harness.send(client, &100_i32.to_be_bytes());
    harness.with_view(|connections, view| connections.resume(view, client));
    harness.call(client, &RequestWithHeader::read(4, get("/a"), false));
    assert_eq!(harness.relayed(), before);
}

#[test]
fn read_with_watch_is_forwarded() {
    let (mut harness, client) = Harness::with_relays();
    harness.publish(client, "/a");
    assert!(!harness.send_via_relay(client, &RequestWithHeader::read(3, get("/a"), true)).0);
    assert_eq!(harness.connections.watches().len(), 1);
}

#[test]
fn relay_checks_acl_against_client_identities() {
    let (mut harness, owner) = Harness::with_relays();
    let other = harness.client();
    harness.call(owner, &auth_request("ann:secret"));
    let acl = vec![Acl {
        permissions: Permissions::ALL,
        id: Id { scheme: "auth".to_owned(), id: String::new() },
    }];
    harness.commit_write(owner, WriteOp::SetAcl { path: "/a".to_owned(), acl, version: -1 });
    harness.publish(owner, "/a");
    harness.call(other, &RequestWithHeader::read(2, get("/a"), false));
    assert_eq!(
        harness.received(other),
        [format!("2 error {}", znodes::ErrorCode::NoAuth.number())]
    );
    harness.call(other, &auth_request("ann:secret"));
    assert!(harness.is_relayed(other, "/a"));
}

#[test]
fn denied_or_large_read_is_not_published() {
    let (mut harness, owner) = Harness::with_relays();
    let other = harness.client();
    harness.call(owner, &auth_request("ann:secret"));
    let acl = vec![Acl {
        permissions: Permissions::ALL,
        id: Id { scheme: "auth".to_owned(), id: String::new() },
    }];
    harness.commit_write(owner, WriteOp::SetAcl { path: "/a".to_owned(), acl, version: -1 });
    assert!(!harness.is_relayed(other, "/a") && !harness.is_relayed(owner, "/a"));

    let data = Some(vec![0; crate::relay::BUFFER_BYTES + 1].into());
    harness.commit_write(owner, WriteOp::SetData { path: "/a".to_owned(), data, version: -1 });
    let exists = RequestWithHeader::read(2, QueryOp::Exists { path: "/a".to_owned() }, false);
    assert!(!harness.send_via_relay(owner, &exists).0 && !harness.send_via_relay(owner, &exists).0);
}

#[test]
fn published_node_count_is_bounded() {
    let (mut harness, client) = Harness::with_relays();
    harness.publish(client, "/a");
    let node = harness.tree.share("/a").expect("node exists");
    let numbered_node = |number| PublishedNode {
        node: PublishableNode { path: format!("/{number}").into(), ..node.clone() },
        children: None,
    };
    let nodes = (0..NODES_MAX).map(numbered_node).collect();
    let until = Instant::NEVER;
    harness
        .relays
        .as_mut()
        .expect("relays are enabled")
        .update(PublishedUpdate(UpdateKind::Publish { nodes, zxid: 0, valid_until: until }));
    assert!(!harness.is_relayed(client, "/a"));
    assert!(harness.is_relayed(client, "/a"), "a read republishes the node");
}

#[test]
fn relay_enforces_required_authentication() {
    let (mut harness, authenticated) = Harness::with_relays();
    harness.call(authenticated, &auth_request("ann:secret"));
    harness.connections.settings.logins.required = vec!["digest".to_owned()];
    harness.publish(authenticated, "/a");
    let anonymous = harness.client();
    assert!(!harness.is_relayed(anonymous, "/a"));
    assert!(harness.is_closed(anonymous));
}

#[test]
fn relay_stops_when_server_stalls_or_stops_serving() {
    let (mut harness, client) = Harness::with_relays();
    harness.publish(client, "/a");
    harness.now = harness.now + harness.tree.settings().tick;
    assert!(!harness.is_relayed(client, "/a"));
    assert!(harness.is_relayed(client, "/a"), "the server renewed the publication");
    harness.serving = false;
    harness.connections.on_serving(false);
    harness.finish_iteration();
    assert!(!harness.is_relayed(client, "/a"));
}

#[test]
fn relay_output_is_bounded_for_slow_client() {
    let (mut harness, client) = Harness::with_relays();
    harness.publish(client, "/a");
    (0..2_000)
        .for_each(|xid| harness.call(client, &RequestWithHeader::read(xid, get("/a"), false)));
    let mut output = harness.output(client);
    assert!(output.len() < crate::relay::BUFFER_BYTES + 100, "{}", output.len());
    // The relay has capacity again, but earlier replies are still queued on the server.
    harness.call(client, &RequestWithHeader::read(2_000, get("/a"), false));
    for _ in 0..4 {
        harness.with_view(|connections, view| connections.resume(view, client));
        output.extend_from_slice(&harness.output(client));
    }
    for xid in 0..=2_000_i32 {
        let reply =
            frame(&mut output, 1 << 10).expect("valid frame").expect("one reply per request");
        assert_eq!(reply[..4], xid.to_be_bytes());
    }
}

#[test]
fn relayed_reads_update_stats_and_touch_session() {
    let counted = |has_relays: bool| {
        let (mut harness, client) = Harness::with_relays();
        harness.publish(client, "/a");
        harness.take_touches();
        if !has_relays {
            harness
                .relays
                .as_mut()
                .expect("relays are enabled")
                .relays
                .values_mut()
                .for_each(ConnectionRelay::revoke_permit);
        }
        let count = |harness: &mut Harness| {
            let relay = harness
                .relays
                .as_mut()
                .and_then(|relays| relays.relays.get_mut(&client))
                .expect("client has a relay");
            relay
                .take_reads()
                .inspect(|reads| harness.connections.count_relayed(client, reads))
                .is_some()
        };
        count(&mut harness);
        harness.now = harness.now + Duration::from_millis(5);
        let mut bytes = BytesMut::new();
        (3..8).for_each(|xid| RequestWithHeader::read(xid, get("/a"), false).encode(&mut bytes));
        RequestWithHeader::read(8, QueryOp::Exists { path: "/a".to_owned() }, false)
            .encode(&mut bytes);
        harness.send(client, &bytes);
        assert_eq!(count(&mut harness), has_relays);
        let it = &mut harness.connections;
        let touches = it.sessions.take_touches(&mut it.table);
        assert_eq!(touches.iter().map(|touch| touch.at).collect::<Vec<_>>(), [harness.now]);
        format!(
            "{:?} {:?} {:?}",
            it.counters(),
            it.totals(),
            it.table.get(client).map(|it| (&it.stats, it.last_active))
        )
    };
    assert_eq!(counted(true), counted(false));
}

fn framed(requests: &[RequestWithHeader]) -> BytesMut {
    let mut bytes = BytesMut::new();
    requests.iter().for_each(|request| request.encode(&mut bytes));
    bytes
}

#[test]
fn predecoded_write_is_not_decoded_again() {
    let (mut harness, client) = Harness::with_relays();
    harness.is_relayed(client, "/a");
    // The relay serves the read, so the server's stream offset differs from the client's.
    let requests = |data| {
        framed(&[
            RequestWithHeader::read(2, get("/a"), false),
            RequestWithHeader::write(3, set("/a", data)),
        ])
    };
    let relays = harness.relays.as_mut().expect("relays are enabled");
    let relay = relays.relays.entry(client).or_default();
    let decoded = WriteDecoder::new(1000).decode(&requests("decoded"));
    assert_eq!(relay.receive(&relays.published, harness.now, &requests("the raw"), decoded), 1);
    let bytes = relay.take_input(usize::MAX);
    let decoded = relay.take_decoded();
    harness.connections.add_decoded(client, decoded);
    harness.with_view(|connections, view| connections.receive(view, client, &bytes));
    assert_eq!(harness.connections.take_requests().writes[0].1.op, set("/a", "decoded"));
    assert_eq!(
        harness.connections.table.get(client).expect("connection exists").decoded.bytes(),
        0
    );
}

#[test]
fn replies_do_not_depend_on_chunk_size() {
    let requests = [
        RequestWithHeader::read(2, get("/a"), false),
        RequestWithHeader::write(3, set("/a", "two")),
        RequestWithHeader::read(4, get("/a"), false),
        RequestWithHeader::write(5, WriteOp::Multi(vec![create("/b", "three"), set("/a", "four")])),
        RequestWithHeader::write(6, set("/c", "five")),
        RequestWithHeader::read(7, get("/a"), false),
    ];
    let bytes = framed(&requests);
    for chunk in 1..=bytes.len() {
        let (mut harness, client) = Harness::with_relays();
        harness.is_relayed(client, "/a");
        harness
            .operations
            .entry(client)
            .or_default()
            .extend(requests.iter().map(|request| (request.xid, request.op)));
        bytes.chunks(chunk).for_each(|chunk| harness.send(client, chunk));
        harness.run_iteration();
        harness.run_iteration();
        assert_eq!(
            harness.received(client),
            ["2 one", "3 ok", "4 two", "5 ok", "6 error -101", "7 four"],
            "chunk size {chunk}"
        );
    }
}

#[test]
fn decoder_resyncs_after_split_frame_and_bounds_memory() {
    let write = framed(&[RequestWithHeader::write(3, set("/a", "two"))]);
    let one = WriteDecoder::new(1000).decode(&write).bytes();
    let many = write.repeat(100_000);
    for split in 1..write.len() {
        let mut decoder = WriteDecoder::new(1000);
        assert_eq!(decoder.decode(&many[..split]).bytes(), 0);
        assert_eq!(decoder.decode(&many[split..3 * write.len()]).bytes(), 2 * one);
    }
    assert!((128 << 10..129 << 10).contains(&WriteDecoder::new(1000).decode(&many).bytes()));
}

#[test]
fn decoded_writes_are_kept_unless_memory_is_low() {
    for (others_bytes, expected) in [(0, "decoded"), (100 << 20, "the raw")] {
        let (mut harness, client) = Harness::with_relays();
        let requests =
            |data| framed(&[3, 4].map(|xid| RequestWithHeader::write(xid, set("/a", data))));
        let relays = harness.relays.as_mut().expect("relays are enabled");
        let relay = relays.relays.entry(client).or_default();
        relay.receive(
            &relays.published,
            harness.now,
            &requests("the raw"),
            WriteDecoder::new(1000).decode(&requests("decoded")),
        );
        let first = relay.take_input(10);
        let decoded = relay.take_decoded();
        let rest = relay.take_input(usize::MAX);
        let other = harness
            .connections
            .connect(([10, 0, 0, 9], 1).into(), harness.now, WallTime::default())
            .expect("accepted");
        harness.connections.table.get_mut(other).expect("connection exists").output =
            BytesMut::zeroed(others_bytes);
        harness.connections.account_memory(other);
        harness.connections.add_decoded(client, decoded);
        for bytes in [first, rest] {
            harness.with_view(|connections, view| connections.receive(view, client, &bytes));
        }
        let writes =
            harness.connections.take_requests().writes.into_iter().map(|(_, write)| write.op);
        assert_eq!(writes.collect::<Vec<_>>(), [set("/a", expected), set("/a", expected)]);
    }
}
