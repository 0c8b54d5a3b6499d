//! Java writes a snapshot's ACLs before its nodes, so a node can refer to an ACL that the snapshot
//! lacks (ZOOKEEPER-4846).

use crate::support::{Leader, create, delete, entry, id, open_acl, set_acl, snapshot};
use bytes::Bytes;
use consensus::StateMachine;
use znodes::{
    Acl, ConfigZnodeContent, CreateMode, OpResponse, Permissions, Query, QueryOp, Settings, Tree,
    Txn, WriteOp,
};

const PERSISTENT: CreateMode = CreateMode::Persistent { sequential: false };

fn settings() -> Settings {
    Settings { extended_types: true, ..Settings::default() }
}

/// An open ACL that differs for each `name`.
fn unique_acl(name: &str) -> Vec<Acl> {
    [open_acl(), vec![entry(Permissions::READ, "digest", &format!("{name}:x"))]].concat()
}

fn create_with(path: &str, acl_name: &str, mode: CreateMode, op: i32) -> WriteOp {
    WriteOp::Create { path: path.into(), data: None, acl: unique_acl(acl_name), mode, op }
}

fn restore(encoded: Vec<u8>) -> Tree {
    Tree::restore_with(settings(), &mut [Bytes::from(encoded)].into_iter()).unwrap()
}

/// Splits a snapshot before the root node.
fn split_snapshot(tree: &mut Tree) -> (Vec<u8>, Vec<u8>) {
    // With this budget, every record is a chunk: the header, the sessions, the ACL count and the
    // ACLs.
    let chunks = snapshot(tree, 1);
    let (tables, nodes) = chunks.split_at(2 + tree.sessions().len() + tree.acl_count());
    (tables.concat(), nodes.concat())
}

/// Returns a leader, and the tree from a snapshot that has the ACLs from before `writes` and the
/// nodes from after them.
fn fuzzy_restore(writes: Vec<WriteOp>) -> (Leader, Tree) {
    let mut leader = Leader::new(settings());
    leader.execute(create("/old", "")).unwrap();
    let (tables, _) = split_snapshot(&mut leader.tree);

    for write in writes {
        leader.execute(write).unwrap();
    }
    let (_, nodes) = split_snapshot(&mut leader.tree);
    (leader, restore([tables, nodes].concat()))
}

fn replay(tree: &mut Tree, log: &[Txn]) {
    let start = tree.applied();
    for txn in log.iter().filter(|txn| txn.header.position > start) {
        let _outcome = tree.apply(txn.header.position, txn.clone(), &mut Vec::new());
    }
}

fn acls(tree: &Tree) -> Vec<(String, Vec<Acl>)> {
    let acl_of = |path: String| {
        let query = Query {
            session: 0,
            ids: vec![id("super", "")],
            op: QueryOp::GetAcl { path: path.clone() },
        };
        let Ok(OpResponse::Acl { acl, .. }) = tree.read(query) else {
            panic!("cannot read the ACL of {path}")
        };
        (path, acl)
    };
    let mut acls: Vec<_> = tree.paths("/").into_iter().map(acl_of).collect();
    acls.sort();
    acls
}

fn every_kind_of_write() -> Vec<WriteOp> {
    vec![
        // The leader assigns an id to this ACL and removes it again, so replay cannot rely on the
        // order of ids.
        create_with("/deleted", "deleted", PERSISTENT, 1),
        delete("/deleted", -1),
        create_with("/create", "create", PERSISTENT, 1),
        create_with("/create/child", "create2", PERSISTENT, 15),
        create_with("/ephemeral", "ephemeral", CreateMode::Ephemeral { sequential: true }, 1),
        create_with("/container", "container", CreateMode::Container, 19),
        create_with("/ttl", "ttl", CreateMode::Ttl { ttl: 5, sequential: false }, 21),
        WriteOp::Multi(vec![
            create_with("/multi", "multi", PERSISTENT, 1),
            create_with("/shared", "create", PERSISTENT, 1),
        ]),
        set_acl("/old", unique_acl("set"), -1),
        create_with("/changed", "first", PERSISTENT, 1),
        set_acl("/changed", unique_acl("second"), -1),
        create_with("/recreated", "third", PERSISTENT, 1),
        delete("/recreated", -1),
        create_with("/recreated", "fourth", PERSISTENT, 1),
    ]
}

#[test]
fn replay_supplies_every_missing_acl() {
    let (leader, mut restored) = fuzzy_restore(every_kind_of_write());
    assert_eq!(restored.nodes_without_acl().count(), 10);

    replay(&mut restored, &leader.log);
    assert_eq!(acls(&restored), acls(&leader.tree));
    assert_eq!(
        (restored.nodes_without_acl().count(), restored.acl_count()),
        (0, leader.tree.acl_count())
    );
    assert_eq!(restored.digest_mismatches(), (0, None));
}

/// Java up to 3.9.3 would keep the placeholder of a node that exists when its create is replayed.
#[test]
fn snapshot_during_replay_omits_nodes_that_await_their_create() {
    for replayed in 0..every_kind_of_write().len() {
        let (leader, mut fuzzy) = fuzzy_restore(every_kind_of_write());
        replay(&mut fuzzy, &leader.log[..2 + replayed]);
        let mut restored = restore(snapshot(&mut fuzzy, 100).concat());
        assert!(restored.nodes_without_acl().all(|path| path == "/old"), "after {replayed} writes");

        replay(&mut restored, &leader.log);
        assert_eq!(acls(&restored), acls(&leader.tree), "after {replayed} writes");
        assert_eq!(restored.digest_mismatches(), (0, None), "after {replayed} writes");
    }
}

#[test]
fn node_stays_and_is_reported_if_no_replay_follows() {
    let rebase = |tree: &mut Tree| tree.rebase(tree.applied(), &ConfigZnodeContent::default());
    let lead = |tree: &mut Tree| tree.lead(consensus::Instant::ZERO);

    for end_replay in [rebase, lead] {
        let (_, mut restored) = fuzzy_restore(vec![create_with("/lost", "lost", PERSISTENT, 1)]);
        end_replay(&mut restored);
        let reloaded = restore(snapshot(&mut restored, 100).concat());
        assert_eq!(reloaded.nodes_without_acl().collect::<Vec<_>>(), ["/lost"]);
    }
}
