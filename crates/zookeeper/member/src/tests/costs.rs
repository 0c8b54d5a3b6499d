//! No request costs the product of its size and the size of the server's state.
//!
//! Every operation runs at two scales. The request, the nodes that it names, their watchers and the
//! client's identities all grow tenfold, and the allocated memory may grow about as much.

use super::*;
use consensus::Rng;
use znodes::{AddMode, CreateMode, ErrorCode, Reconfig, SetWatches, WatcherType};
use zookeeper_wire::client::RequestBody;
use zookeeper_wire::opcode;

const SCALE: usize = 300;
/// A growing buffer can be twice as large as its content.
const GROWTH_MAX: u64 = 2 * 10;
/// Memory that an operation may allocate at any scale, for example when a table grows.
const NOISE_BYTES: u64 = 16 << 10;

/// A server whose state grows with `scale`.
struct Scene {
    harness: Harness,
    client: ConnectionId,
    watchers: Vec<ConnectionId>,
    scale: usize,
    /// A node at a great depth.
    deep: String,
    rng: Rng,
}

#[test]
fn ten_times_the_size_costs_about_ten_times_as_much() {
    let mut scenes = [SCALE, 10 * SCALE].map(Scene::new);
    let mut requests = smallest_requests();
    requests.sort_by_key(|request| request.op == opcode::CLOSE_SESSION);
    assert!(requests.len() >= 28, "only {} operations were found", requests.len());

    for request in requests {
        let [small, large] = scenes.each_mut().map(|scene| scene.measure(request.clone()));
        let costs = [(small.bytes_max, large.bytes_max), (small.bytes_total, large.bytes_total)];
        for (small, large) in costs {
            assert!(
                large <= GROWTH_MAX * small + NOISE_BYTES,
                "operation {} allocates {small} and {large} bytes",
                request.op
            );
        }
    }
}

#[test]
fn length_fields_allocate_nothing() {
    for request in smallest_requests() {
        let mut valid = BytesMut::new();
        request.encode(&mut valid);
        for offset in 12..valid.len().saturating_sub(3) {
            for length in [1_000_000, i32::MAX] {
                let mut frame = valid.clone();
                frame[offset..offset + 4].copy_from_slice(&i32::to_be_bytes(length));
                let cost = allocation_counter::measure(|| {
                    drop(crate::request::decode_request(&frame[4..], 1 << 20));
                });
                assert!(cost.bytes_total < 2_000, "operation {} at {offset}", request.op);
            }
        }
    }
}

#[test]
fn replies_are_measured_before_they_are_built() {
    let mut harness = Harness::with(|settings| settings.tree.multi_read.response_bytes = 1 << 20);
    let id = harness.client();
    harness.commit_write(id, create("/wide", ""));
    let children = (0..1_000).map(|number| create(&format!("/wide/{number:03}"), ""));
    harness.commit_write(id, WriteOp::Multi(children.collect()));

    for (reads, reply_bytes) in [(100, 700_000), (200, 0)] {
        let read = QueryOp::MultiRead(vec![QueryOp::GetChildren { path: "/wide".into() }; reads]);
        let request = RequestWithHeader::read(2, read, false);
        let cost = allocation_counter::measure(|| harness.call(id, &request));
        assert!(cost.bytes_max < reply_bytes + 50_000, "{} bytes", cost.bytes_max);
        assert!(harness.output(id).len() as u64 > reply_bytes);
    }
}

#[test]
fn kept_list_of_children_is_sent_like_any_other() {
    let mut harness = Harness::new();
    let id = harness.client();
    let name = "n".repeat(70_000);
    harness.commit_write(id, create(&format!("/{name}"), ""));
    for xid in [1, 2] {
        let read = QueryOp::GetChildren { path: "/".into() };
        harness.call(id, &RequestWithHeader::read(xid, read, false));
        let [FrameFromServer::Reply { reply: Ok(ReplyBody::Response(response)), .. }] =
            &harness.receive(id)[..]
        else {
            panic!("expected one reply");
        };
        let expected = [name.as_str(), "zookeeper"];
        assert!(
            matches!(response, znodes::OpResponse::Children { children, .. } if *children == expected)
        );
    }
}

#[test]
fn multi_has_results_only_on_the_server_that_responds() {
    for (is_awaited, results) in [(true, 2), (false, 0)] {
        let mut harness = Harness::new();
        let id = harness.client();
        harness.tree.set_response_awaited(is_awaited);
        for second in ["/missing/b", "/b"] {
            let op = WriteOp::Multi(vec![create("/a", ""), create(second, "")]);
            let write =
                ClientWriteRequest { session: harness.session(id), cxid: 1, ids: vec![], op };
            let response = harness.apply(write).1;
            assert!(matches!(response, Ok(znodes::OpResponse::Multi(it)) if it.len() == results));
            assert_eq!(harness.tree.stat("/a").is_some(), second == "/b");
        }
    }
}

#[test]
fn write_does_not_overtake_reads_whose_replies_have_no_memory() {
    let long_name = format!("/wide/{}", "n".repeat(900_000));
    for read in [
        QueryOp::MultiRead(vec![get("/wide"); 60]),
        QueryOp::GetChildren { path: "/wide".into() },
        QueryOp::GetAcl { path: "/wide".into() },
    ] {
        let mut harness = Harness::new();
        harness.connections.limit_memory(32 << 20);
        let id = harness.client();
        harness.commit_write(id, create("/wide", ""));
        harness.commit_write(id, create(&long_name, ""));
        (0..10).for_each(|name| harness.commit_write(id, create(&format!("/wide/{name}"), "")));
        let acl = long_acl(30_000);
        harness.commit_write(id, WriteOp::SetAcl { path: "/wide".into(), acl, version: -1 });

        harness.call(id, &RequestWithHeader::write(1, set_zeros("/wide", 20_000)));
        harness.call(id, &RequestWithHeader::read(2, read, false));
        harness.call(id, &RequestWithHeader::write(3, set("/wide", "")));
        assert_eq!(harness.connections.take_requests().writes.len(), 1);
    }
}

#[test]
fn overtaken_replies_that_outgrow_the_memory_close_their_connection() {
    let mut harness = Harness::new();
    harness.connections.limit_memory(32 << 20);
    let [id, other] = [(); 2].map(|()| harness.client());
    harness.commit_write(id, create("/a", ""));
    harness.call(id, &RequestWithHeader::write(1, set("/", "")));
    harness.call(id, &RequestWithHeader::read(2, QueryOp::MultiRead(vec![get("/a"); 60]), false));
    harness.call(id, &RequestWithHeader::write(3, set("/", "")));

    let op = set_zeros("/a", 1_000_000);
    let growth = ClientWriteRequest { session: harness.session(other), cxid: 1, ids: vec![], op };
    harness.apply(growth).1.expect("write succeeds");

    let cost = allocation_counter::measure(|| harness.run_iteration());
    assert!(cost.bytes_max < 10 << 20);
    assert_eq!([id, other].map(|id| harness.is_closed(id)), [true, false]);
}

#[test]
fn expansion_of_auth_entries_counts_in_the_window() {
    let mut harness = Harness::new();
    let id = harness.client();
    authenticate(&mut harness, id, 100);
    let entry = |bits| Acl {
        permissions: Permissions(bits),
        id: Id { scheme: "auth".into(), id: String::new() },
    };
    let acl = (0..100).map(entry).collect();
    harness.call(
        id,
        &RequestWithHeader::write(1, WriteOp::SetAcl { path: "/".into(), acl, version: -1 }),
    );
    assert!(
        harness.connections.table.get(id).expect("connection exists").submitted_bytes > 500_000
    );
}

#[test]
fn checks_of_a_long_acl_yield_to_other_connections() {
    let mut harness = Harness::new();
    let id = harness.client();
    harness
        .commit_write(id, WriteOp::SetAcl { path: "/".into(), acl: long_acl(5_000), version: -1 });

    let mut reads = BytesMut::new();
    (0..100).for_each(|xid| RequestWithHeader::read(xid, get("/"), false).encode(&mut reads));
    harness.send(id, &reads);
    assert_eq!(harness.frames(id).len(), 4);
    assert!(harness.connections.has_more(id));
}

#[test]
fn large_quota_values_are_rejected_and_never_parsed() {
    let values = format!("count=1,bytes=2,{}countHardLimit=3", "key=4,".repeat(10_000));
    let cost = allocation_counter::measure(|| {
        let parsed = znodes::QuotaValues::parse(values.as_bytes());
        assert_eq!((parsed.bytes(), parsed.get("countHardLimit")), (2, -1));
    });
    assert!(cost.bytes_total < 20_000);

    let mut scene = Scene::new(SCALE);
    let write = WriteOp::SetData {
        path: znodes::stats_of("/wide"),
        data: Some(values.into()),
        version: -1,
    };
    scene.harness.call(scene.client, &RequestWithHeader::write(1, write));
    scene.harness.run_iteration();
    assert_eq!(scene.harness.received(scene.client), ["1 error -8"]);
}

/// One request for each opcode that the decoder knows.
fn smallest_requests() -> Vec<RequestWithHeader> {
    // Zeros are empty strings and lists. A one is a valid type of watch, or the end of a multi.
    let records = [[0; 40], [1; 40], core::array::from_fn(|index| u8::from(index == 7))];
    let decode = |op: i32| {
        let requests = records.iter().filter_map(|record| {
            let frame = [&1_i32.to_be_bytes()[..], &op.to_be_bytes(), record].concat();
            crate::request::decode_request(&frame, 1 << 20).ok()
        });
        let known =
            requests.filter(|it| it.request != RequestBody::Rejected(ErrorCode::Unimplemented));
        known.min_by_key(|it| {
            matches!(
                it.request,
                RequestBody::Rejected(_) | RequestBody::Write(WriteOp::Rejected { .. })
            )
        })
    };
    (-1_000..1_000).filter_map(decode).collect()
}

/// An ACL in which only the last entry matches.
fn long_acl(entries: usize) -> Vec<Acl> {
    let entry = |number| Acl {
        permissions: Permissions::ALL,
        id: Id { scheme: "digest".into(), id: format!("{number}:hash") },
    };
    (0..entries).map(entry).chain(open_acl()).collect()
}

fn authenticate(harness: &mut Harness, id: ConnectionId, users: usize) {
    for user in 0..users {
        let auth = Some(format!("user{user}:password").into());
        let request = RequestBody::Auth { scheme: "digest".into(), auth };
        harness.call(id, &RequestWithHeader { xid: -4, op: opcode::AUTH, request });
    }
    harness.output(id);
}

impl Scene {
    fn new(scale: usize) -> Scene {
        let mut harness = Harness::with(|settings| {
            settings.connections_per_address_max = 0;
            settings.reconfig_enabled = true;
            settings.tree.extended_types = true;
            settings.tree.multi_read.ops = usize::MAX;
            settings.tree.multi_read.response_bytes = 1 << 20;
        });
        let client = harness.client();
        authenticate(&mut harness, client, scale / 20);

        let mut writes = vec![create("/wide", ""), set_zeros("/wide", scale)];
        writes.extend((0..scale).map(|number| WriteOp::Create {
            path: format!("/wide/{number:040}"),
            data: None,
            acl: open_acl(),
            mode: CreateMode::Ephemeral { sequential: false },
            op: opcode::CREATE,
        }));
        writes.push(create("/zookeeper/quota/wide", ""));
        writes.push(create(&znodes::limits_of("/wide"), "count=1,bytes=1"));
        writes.push(create(&znodes::stats_of("/wide"), "count=0,bytes=0"));
        let mut deep = String::new();
        for _ in 0..scale / 20 {
            deep += "/d";
            writes.push(create(&deep, ""));
        }
        harness.commit_write(client, WriteOp::Multi(writes));
        assert!(harness.tree.stat(&deep).is_some());
        let acl = long_acl(scale / 10);
        harness.commit_write(client, WriteOp::SetAcl { path: "/wide".into(), acl, version: -1 });

        let modes = [("/", AddMode::PersistentRecursive), ("/wide", AddMode::Persistent)];
        let watchers = modes
            .into_iter()
            .cycle()
            .take(scale / 50)
            .map(|(path, mode)| harness.watcher(path, mode))
            .collect();
        Scene { harness, client, watchers, scale, deep, rng: Rng::new(1) }
    }

    /// The memory that the server allocates for an enlarged `request`, while no client reads.
    fn measure(&mut self, request: RequestWithHeader) -> allocation_counter::AllocationInfo {
        let op = request.op;
        let request = RequestWithHeader { request: self.enlarge(request.request), ..request };
        let mut bytes = BytesMut::new();
        request.encode(&mut bytes);

        let Scene { harness, client, watchers, .. } = self;
        let cost = allocation_counter::measure(|| {
            harness.send(*client, &bytes);
            harness.run_iteration();
            while harness.connections.has_more(*client) {
                harness.with_view(|connections, view| connections.resume(view, *client));
            }
        });

        assert!(!harness.output(*client).is_empty(), "operation {op} has no reply");
        for &id in watchers.iter() {
            harness.connections.table.get_mut(id).expect("watcher is connected").discard_output();
        }
        cost
    }

    fn enlarge(&mut self, request: RequestBody) -> RequestBody {
        match request {
            RequestBody::Write(write) => RequestBody::Write(self.enlarge_write(write)),
            RequestBody::Read { op, .. } => {
                RequestBody::Read { op: self.enlarge_read(op), watch: true }
            }
            RequestBody::Ping => RequestBody::Ping,
            RequestBody::Auth { .. } => {
                RequestBody::Auth { scheme: "digest".into(), auth: Some(self.data()) }
            }
            RequestBody::Sasl { .. } => RequestBody::Sasl { token: self.data() },
            RequestBody::SetWatches(_) => RequestBody::SetWatches(SetWatches {
                relative_zxid: 0,
                data: self.paths(),
                exist: self.paths(),
                child: self.paths(),
                persistent: self.paths(),
                persistent_recursive: self.paths(),
            }),
            RequestBody::AddWatch { .. } => RequestBody::AddWatch {
                path: self.deep.clone(),
                mode: AddMode::PersistentRecursive,
            },
            RequestBody::RemoveWatches { .. } => RequestBody::RemoveWatches {
                path: self.deep.clone(),
                watcher_type: WatcherType::Any,
            },
            RequestBody::CheckWatches { .. } => RequestBody::CheckWatches {
                path: self.deep.clone(),
                watcher_type: WatcherType::Any,
            },
            RequestBody::Reconfig(reconfig) => RequestBody::Reconfig(Reconfig {
                joining: Some("1=a:1:2;3,".repeat(self.scale)),
                ..reconfig
            }),
            RequestBody::Rejected(error) => {
                panic!("no record is valid for an operation: {error:?}")
            }
        }
    }

    fn enlarge_write(&mut self, write: WriteOp) -> WriteOp {
        let path = "/wide".to_owned();
        match write {
            WriteOp::CloseSession => WriteOp::CloseSession,
            WriteOp::Create { op, .. } => {
                let mode = match op {
                    opcode::CREATE_TTL => CreateMode::Ttl { ttl: 1_000, sequential: true },
                    _ => CreateMode::Persistent { sequential: true },
                };
                let mut acl = long_acl(self.scale);
                acl[0].id.scheme = "auth".into();
                WriteOp::Create {
                    path: format!("{}/", self.deep),
                    data: Some(self.data()),
                    acl,
                    mode,
                    op,
                }
            }
            WriteOp::Delete { .. } => WriteOp::Delete { path: self.child(), version: -1 },
            WriteOp::SetData { .. } => {
                WriteOp::SetData { path, data: Some(self.data()), version: -1 }
            }
            WriteOp::SetAcl { .. } => {
                WriteOp::SetAcl { path, acl: long_acl(self.scale), version: -1 }
            }
            WriteOp::Multi(_) => {
                WriteOp::Multi((0..self.scale / 2).flat_map(|_| self.multi_part()).collect())
            }
            WriteOp::CreateSession { .. }
            | WriteOp::DeleteContainer { .. }
            | WriteOp::Check { .. }
            | WriteOp::Reconfig(_)
            | WriteOp::Rejected { .. } => panic!("a client cannot send {write:?}"),
        }
    }

    fn enlarge_read(&mut self, read: QueryOp) -> QueryOp {
        let path = "/wide".to_owned();
        match read {
            QueryOp::Exists { .. } => QueryOp::Exists { path: self.deep.clone() },
            QueryOp::GetData { .. } => QueryOp::GetData { path },
            QueryOp::GetAcl { .. } => QueryOp::GetAcl { path },
            QueryOp::GetChildren { .. } => QueryOp::GetChildren { path },
            QueryOp::GetAllChildrenNumber { .. } => QueryOp::GetAllChildrenNumber { path },
            QueryOp::GetEphemerals { .. } => QueryOp::GetEphemerals { prefix: path },
            QueryOp::WhoAmI => QueryOp::WhoAmI,
            QueryOp::Sync { .. } => QueryOp::Sync { path: Some(self.deep.clone()) },
            QueryOp::MultiRead(_) => {
                let reads = [get("/wide"), QueryOp::GetChildren { path }];
                QueryOp::MultiRead(reads.into_iter().cycle().take(self.scale / 10).collect())
            }
        }
    }

    /// Operations that succeed together, and leave the same nodes.
    fn multi_part(&mut self) -> [WriteOp; 2] {
        let delete = |path: &str| WriteOp::Delete { path: path.into(), version: -1 };
        let stats = znodes::stats_of("/wide");
        match self.rng.below(3) {
            0 => [create("/wide/new", ""), delete("/wide/new")],
            1 => [delete(&stats), create(&stats, "count=0,bytes=0")],
            _ => [WriteOp::Check { path: "/wide".into(), version: -1 }, set("/d", "data")],
        }
    }

    fn data(&self) -> Bytes {
        vec![b'x'; 10 * self.scale].into()
    }

    fn child(&mut self) -> String {
        format!("/wide/{:040}", self.rng.below(self.scale as u64))
    }

    fn paths(&mut self) -> Vec<String> {
        (0..self.scale / 3).map(|_| self.child()).collect()
    }
}
