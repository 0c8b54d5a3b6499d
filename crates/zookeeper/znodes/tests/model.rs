//! Checks random histories against a simple reference model.

use crate::support::model::Model;
use crate::support::{Leader, ME, entry};
use consensus::StateMachine;
use proptest::prelude::*;
use znodes::{Acl, CreateMode, Permissions, Settings, Tree, WriteOp};

/// A request from one of three sessions.
#[derive(Clone, Debug)]
struct Step {
    session: i64,
    op: WriteOp,
}

const PATHS: [&str; 8] = ["/a", "/b", "/a/x", "/a/y", "/a/x/z", "/a/x0000000001", "/b/n", "/"];

fn path() -> impl Strategy<Value = String> {
    prop::sample::select(&PATHS[..]).prop_map(String::from)
}

/// Any test path except the root. Path validation is tested elsewhere.
fn non_root_path() -> impl Strategy<Value = String> {
    prop::sample::select(&PATHS[..7]).prop_map(String::from)
}

/// Generates mostly open ACLs.
fn acl() -> impl Strategy<Value = Vec<Acl>> {
    prop_oneof![12 => Just(31), 1 => 0..32]
        .prop_map(|allowed| vec![entry(Permissions(allowed), "world", "anyone")])
}

fn mode() -> impl Strategy<Value = (CreateMode, i32)> {
    prop_oneof![
        4 => any::<bool>().prop_map(|with_stat| (CreateMode::Persistent { sequential: false }, if with_stat { 15 } else { 1 })),
        2 => Just((CreateMode::Persistent { sequential: true }, 1)),
        2 => any::<bool>().prop_map(|sequential| (CreateMode::Ephemeral { sequential }, 1)),
        1 => Just((CreateMode::Container, 19)),
    ]
}

fn data() -> impl Strategy<Value = Option<bytes::Bytes>> {
    "[a-z]{0,6}".prop_map(|text| Some(text.into()))
}

fn version() -> impl Strategy<Value = i32> {
    prop_oneof![3 => Just(-1), 2 => 0..3]
}

fn write() -> impl Strategy<Value = WriteOp> {
    prop_oneof![
        6 => (non_root_path(), data(), acl(), mode()).prop_map(|(path, data, acl, (mode, op))| WriteOp::Create { path, data, acl, mode, op }),
        4 => (non_root_path(), version()).prop_map(|(path, version)| WriteOp::Delete { path, version }),
        3 => (path(), data(), version()).prop_map(|(path, data, version)| WriteOp::SetData { path, data, version }),
    ]
}

fn multi() -> impl Strategy<Value = WriteOp> {
    let check = (path(), version()).prop_map(|(path, version)| WriteOp::Check { path, version });
    prop::collection::vec(prop_oneof![6 => write(), 1 => check], 0..5).prop_map(WriteOp::Multi)
}

fn step() -> impl Strategy<Value = Step> {
    let op = prop_oneof![
        12 => write(),
        3 => multi(),
        1 => (path(), acl(), version()).prop_map(|(path, acl, version)| WriteOp::SetAcl { path, acl, version }),
        1 => Just(WriteOp::CloseSession),
        2 => Just(WriteOp::CreateSession { timeout: 5_000 }),
    ];
    (1..4_i64, op).prop_map(|(session, op)| Step { session, op })
}

/// Creates three sessions, followed by random requests.
fn history() -> impl Strategy<Value = Vec<Step>> {
    prop::collection::vec(step(), 1..60).prop_map(|steps| {
        let setup =
            (1..4).map(|session| Step { session, op: WriteOp::CreateSession { timeout: 5_000 } });
        // The id of a closed session is never reused.
        let mut closed = std::collections::BTreeSet::new();
        setup
            .chain(steps)
            .filter(|step| match step.op {
                WriteOp::CreateSession { .. } => !closed.contains(&step.session),
                WriteOp::CloseSession => {
                    closed.insert(step.session);
                    true
                }
                _ => true,
            })
            .collect()
    })
}

fn leader() -> Leader {
    Leader::with(Tree::new(Settings { hash_seed: 3, ..Settings::default() }))
}

fn sorted(tree: &Tree) -> Vec<String> {
    let mut paths = tree.paths("/");
    paths.sort();
    paths
}

fn assert_same(tree: &Tree, other: &Tree) {
    assert_eq!(sorted(tree), sorted(other));
    for path in tree.paths("/") {
        assert_eq!(tree.stat(&path), other.stat(&path), "{path}");
    }
    assert_eq!(tree.digest(), other.digest());
    assert_eq!(tree.sessions(), other.sessions());
    assert_eq!(tree.ephemerals(), other.ephemerals());
    assert_eq!(tree.approximate_data_size(), other.approximate_data_size());
    assert_eq!(
        (tree.container_count(), tree.acl_count()),
        (other.container_count(), other.acl_count())
    );
}

fn execute_all(leader: &mut Leader, steps: impl Iterator<Item = Step>) {
    for step in steps {
        let _outcome = leader.execute_as(step.session, &[], step.op);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, ..ProptestConfig::default() })]

    #[test]
    fn tree_matches_model(history in history()) {
        let mut leader = leader();
        let mut model = Model::new();
        for step in history {
            leader.advance_clock(1);
            let zxid = leader.next.zxid() as i64;
            let time = leader.wall.0.as_millis() as i64;
            let response = leader.execute_as(step.session, &[], step.op.clone());
            prop_assert_eq!(&response, &model.execute(zxid, time, step.session, &step.op), "{:?}", step);
            prop_assert_eq!(sorted(&leader.tree), model.paths());
            for path in model.paths().iter().filter(|path| !path.starts_with("/zookeeper")) {
                prop_assert_eq!(leader.tree.stat(path), model.stat(path), "{}", path);
            }
            prop_assert_eq!(leader.tree.digest(), model.digest());
            prop_assert_eq!(leader.tree.sessions().keys().copied().collect::<Vec<_>>(), model.sessions());
        }
        prop_assert_eq!(leader.tree.digest_mismatches(), (0, None));
        let reloaded = leader.reloaded();
        assert_same(&reloaded, &leader.tree);
    }

    #[test]
    fn pipelined_prepare_matches_serial_prepare(history in history(), batches in prop::collection::vec(1..12_usize, 64)) {
        let mut serial = leader();
        let mut pipelined = leader();
        for step in &history {
            let _outcome = serial.execute_as(step.session, &[], step.op.clone());
        }
        let mut rest = &history[..];
        for batch in batches {
            let (now, later) = rest.split_at(batch.min(rest.len()));
            rest = later;
            let prepared: Vec<_> = now
                .iter()
                .map(|step| {
                    let request = pipelined.request(step.session, &[], step.op.clone());
                    pipelined.prepare(ME, request)
                })
                .collect();
            for txn in prepared {
                let _outcome = pipelined.apply(txn);
            }
        }
        prop_assert_eq!(&serial.log, &pipelined.log);
        prop_assert_eq!(serial.events, pipelined.events);
        assert_same(&serial.tree, &pipelined.tree);
    }

    #[test]
    fn fuzzy_snapshot_plus_replay_restores_tree(
        history in history(),
        prefix_len in 0..30_usize,
        budget in 1..300_usize,
        between in prop::collection::vec(0..4_usize, 60),
    ) {
        let mut leader = leader();
        let mut history = history.into_iter();
        execute_all(&mut leader, history.by_ref().take(prefix_len));
        let snapshot_start = leader.tree.applied();
        let mut cursor = leader.tree.begin_snapshot();
        let mut between = between.into_iter().cycle();
        let mut chunks = Vec::new();
        while let Some(chunk) = leader.tree.snapshot_chunk(&mut cursor, budget) {
            chunks.push(chunk);
            execute_all(&mut leader, history.by_ref().take(between.next().unwrap()));
            cursor.make_fuzzy(&leader.tree);
        }
        leader.tree.end_snapshot(cursor);
        execute_all(&mut leader, history.by_ref().take(60));
        let mut restored = Tree::restore_with(leader.tree.settings().clone(), &mut chunks.into_iter()).unwrap();
        prop_assert_eq!(restored.applied(), snapshot_start);
        for txn in leader.log.iter().filter(|txn| txn.header.position > snapshot_start) {
            let _outcome = restored.apply(txn.header.position, txn.clone(), &mut Vec::new());
        }
        prop_assert_eq!(restored.digest_mismatches(), (0, None));
        assert_same(&restored, &leader.tree);
    }

    #[test]
    fn detached_snapshot_ignores_concurrent_writes(history in history(), prefix_len in 0..30_usize) {
        let mut leader = leader();
        let mut history = history.into_iter();
        execute_all(&mut leader, history.by_ref().take(prefix_len));
        let expected = crate::support::snapshot(&mut leader.tree, 1_000).concat();
        let during = leader.tree.detached_snapshot(1);
        let after = leader.tree.detached_snapshot(100);
        let during = std::thread::spawn(|| during.collect::<Vec<_>>());
        execute_all(&mut leader, history);
        prop_assert_eq!(&during.join().unwrap().concat(), &expected);
        prop_assert_eq!(&after.collect::<Vec<_>>().concat(), &expected);
    }

    #[test]
    fn java_fuzzy_snapshot_plus_replay_restores_tree(history in history(), prefix_len in 0..30_usize) {
        // A Java snapshot may include nodes and ACLs from after its start. Simulate one in which
        // everything was written at the end.
        let mut leader = leader();
        for step in &history {
            let _outcome = leader.execute_as(step.session, &[], step.op.clone());
        }
        let snapshot_start = leader.log.get(prefix_len).map_or(leader.tree.applied(), |txn| txn.header.position);
        let mut bytes = crate::support::snapshot(&mut leader.tree, 1_000).concat();
        bytes[..8].copy_from_slice(&snapshot_start.zxid().to_be_bytes());
        let mut restored = Tree::restore_with(leader.tree.settings().clone(), &mut [bytes.into()].into_iter()).unwrap();
        for txn in leader.log.iter().filter(|txn| txn.header.position > snapshot_start) {
            let _outcome = restored.apply(txn.header.position, txn.clone(), &mut Vec::new());
        }
        prop_assert_eq!(restored.digest_mismatches(), (0, None));
        assert_same(&restored, &leader.tree);
    }
}
