//! Tests moving a data directory between Java ZooKeeper and Quorate.

mod java_directories;

use crate::java_server::Java;
use crate::trees::{apply, exists, open, restore, tree};
use bytes::Bytes;
use consensus::{
    Append, Entry, EntryKind, HardState, NodeId, Persist, Position, StateMachine, Ticket, WallTime,
};
use std::time::Duration;
use znodes::{Acl, ClientWriteRequest, CreateMode, Id, Permissions, Tree, WriteOp};
use zookeeper_storage::OpenedStoreParts;

/// Extracts the sorted paths from `ls -R /` output, excluding `/zookeeper`.
fn paths(listing: &str) -> Vec<String> {
    let lines =
        listing.lines().filter(|line| line.starts_with('/') && !line.starts_with("/zookeeper"));
    let mut paths: Vec<String> = lines.map(str::to_owned).collect();
    paths.sort();
    paths
}

/// A minimal leader that prepares, logs and applies requests.
struct Writer {
    store: OpenedStoreParts,
    tree: Tree,
    ticket: u64,
}

impl Writer {
    fn write(&mut self, epoch: u64, requests: Vec<ClientWriteRequest>) {
        let after = self.store.log.last();
        let mut position = after;
        let mut entries = Vec::new();
        let hard_state = HardState { epoch, current: epoch, ..HardState::default() };
        for request in requests {
            position = if position.epoch == epoch {
                Position::new(epoch, position.index + 1)
            } else {
                Position::new(epoch, 1)
            };
            let wall = WallTime(Duration::from_millis(1_700_000_000_000 + position.index));
            let txn = self.tree.prepare(position, wall, NodeId(1), request);
            let data: Bytes = zookeeper_wire::txn::encode(&txn);
            let entry = Entry { position, kind: EntryKind::Command, data };
            apply(&mut self.tree, &entry);
            entries.push(entry);
        }
        self.ticket += 1;
        let append = Some(Append { after, entries });
        self.store
            .log
            .write(&[Persist { ticket: Ticket(self.ticket), hard_state: Some(hard_state), append }])
            .unwrap();
        self.store.log.sync().unwrap();
    }

    fn snapshot(&mut self) {
        let mut writer = self.store.snapshots.take(self.tree.applied()).unwrap();
        let mut cursor = self.tree.begin_snapshot();
        while let Some(chunk) = self.tree.snapshot_chunk(&mut cursor, 1_000) {
            writer.write(&chunk).unwrap();
        }
        self.tree.end_snapshot(cursor);
        let durable = writer.finish().unwrap().publish().unwrap();
        self.store.log.roll(&durable).unwrap();
    }
}

fn create(session: i64, cxid: i32, path: &str, data: &str, mode: CreateMode) -> ClientWriteRequest {
    let data = Some(Bytes::copy_from_slice(data.as_bytes()));
    let op = WriteOp::Create { path: path.to_owned(), data, acl: vec![open_acl()], mode, op: 1 };
    ClientWriteRequest { session, cxid, ids: Vec::new(), op }
}

fn open_acl() -> Acl {
    Acl { permissions: Permissions::ALL, id: Id { scheme: "world".into(), id: "anyone".into() } }
}

const PERSISTENT: CreateMode = CreateMode::Persistent { sequential: false };

/// A mix of request types, including failing ones.
fn requests(session: i64, from: i32) -> Vec<ClientWriteRequest> {
    let request = |cxid, op| ClientWriteRequest { session, cxid, ids: Vec::new(), op };
    let root = format!("/app{from}");
    let mut all = vec![
        request(0, WriteOp::CreateSession { timeout: 30_000 }),
        create(session, 1, &root, "top", PERSISTENT),
    ];
    for number in 0..40 {
        all.push(create(
            session,
            2,
            &format!("{root}/n{number}"),
            &"x".repeat(number * 7),
            PERSISTENT,
        ));
        all.push(create(
            session,
            3,
            &format!("{root}/s-"),
            "",
            CreateMode::Persistent { sequential: true },
        ));
    }
    all.push(create(
        session,
        4,
        &format!("{root}/here"),
        "",
        CreateMode::Ephemeral { sequential: false },
    ));
    all.push(create(session, 5, &format!("{root}/missing/child"), "", PERSISTENT));
    all.push(request(6, WriteOp::Delete { path: format!("{root}/n3"), version: -1 }));
    all.push(request(
        7,
        WriteOp::SetData { path: format!("{root}/n4"), data: Some("changed".into()), version: 0 },
    ));
    let reader = Acl { permissions: Permissions::READ, ..open_acl() };
    all.push(request(
        8,
        WriteOp::SetAcl { path: format!("{root}/n5"), acl: vec![reader], version: -1 },
    ));
    let valid_multi = [
        WriteOp::Check { path: root.clone(), version: 0 },
        WriteOp::Delete { path: format!("{root}/n6"), version: 0 },
    ];
    all.push(request(9, WriteOp::Multi(valid_multi.to_vec())));
    let failing_multi = [
        WriteOp::Delete { path: format!("{root}/n7"), version: 0 },
        WriteOp::Check { path: root, version: 77 },
    ];
    all.push(request(10, WriteOp::Multi(failing_multi.to_vec())));
    all
}

#[test]
fn data_dir_round_trips_through_java() {
    for version in ["zookeeper-3.9.3", "zookeeper-3.8.0"] {
        let Some(java) = Java::find(version) else { return };
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        let store = open(&data);
        let mut writer = Writer { tree: restore(store.newest.as_ref().unwrap()), store, ticket: 0 };
        writer.write(1, requests(0x0100_0000_0000_0001, 1));
        writer.snapshot();
        writer.write(1, requests(0x0100_0000_0000_0002, 2));
        writer.write(3, requests(0x0100_0000_0000_0003, 3));
        let written = writer.tree.applied();
        let digest = writer.tree.digest();
        writer.store.log.close().unwrap();
        drop(writer.store.lock);

        // Java's tools can read the files.
        let names: Vec<String> = std::fs::read_dir(data.join("version-2"))
            .unwrap()
            .map(|entry| entry.unwrap().path().display().to_string())
            .collect();
        let mut logged = 0;
        for log in names.iter().filter(|name| name.contains("/log.")) {
            let text = java
                .run_tool("org.apache.zookeeper.server.persistence.TxnLogToolkit", &["-d", log]);
            assert!(text.contains("EOF reached after"), "{text}");
            logged += text.lines().filter(|line| line.contains(" zxid 0x")).count();
        }
        assert_eq!(logged, 3 * requests(1, 1).len());
        let snapshot = names.iter().find(|name| name.contains("/snapshot.1")).unwrap();
        let text = java.run_tool("org.apache.zookeeper.server.SnapshotFormatter", &[snapshot]);
        assert!(text.contains("/app1/n4"), "{text}");

        // A Java server can serve the data.
        let server = java.serve(&data, &["preAllocSize=64"]);
        let output =
            server.client("ls -R /\nget /app1/n4\nget /app3/n2\ngetAcl /app2/n5\nls /app2");
        let found = paths(&output);
        assert!(found.iter().all(|path| exists(&writer.tree, path)), "{found:?}");
        assert!(found.len() > 3 * 70, "{output}");
        for text in ["changed", "xxxxxxxxxxxxxx", "'world,'anyone\n: r\n", "/app2/s-0000000079"] {
            assert!(output.contains(text), "no {text:?} in {output}");
        }
        assert!(
            !output.contains("/app1/n3\n")
                && !output.contains("/app1/n6\n")
                && output.contains("/app1/n7\n"),
            "{output}"
        );
        let output = server.client(
            "create /java here\ncreate -e /java/now x\nset /app1/n4 again\ndelete /app1/n7\nls /",
        );
        assert!(output.contains("java"), "{output}");
        let log = server.kill();
        // Java verifies digests during replay and logs any mismatch.
        assert!(!log.contains("not matching") && !log.contains("mismatch"), "{log}");

        // Reopen with Quorate. The last Java session may still be open.
        let store = open(&data);
        assert!(store.warnings.is_empty());
        let after = tree(&store);
        assert!(after.applied() > written && after.digest() != digest);
        assert!(
            exists(&after, "/java") && !exists(&after, "/app1/n7") && exists(&after, "/app2/n7")
        );
    }
}

#[test]
fn reads_gzip_snapshot_from_java() {
    let Some(java) = Java::find("zookeeper-3.9.3") else { return };
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let commands: String = (0..60)
        .map(|number| format!("create /n{number} {}\n", "some-data".repeat(number + 1)))
        .collect();
    let lines = ["snapshot.compression.method=gz", "snapCount=20", "preAllocSize=64"];
    let server = java.serve(&data, &lines);
    server.client(&commands);
    server.kill();
    // Java takes a full snapshot at startup.
    java.serve(&data, &lines).kill();
    let names = std::fs::read_dir(data.join("version-2")).unwrap();
    let names: Vec<String> =
        names.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    assert!(names.iter().filter(|name| name.ends_with(".gz")).count() > 1, "{names:?}");
    let store = open(&data);
    assert!(store.newest.as_ref().unwrap().position().index > 60, "{names:?}");
    let tree = tree(&store);
    assert!((0..60).all(|number| exists(&tree, &format!("/n{number}"))), "{names:?}");
}
