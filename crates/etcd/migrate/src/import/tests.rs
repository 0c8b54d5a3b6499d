//! Import tests on synthetic Go etcd data directories.

use super::*;
use crate::bolt::Writer;
use consensus::NodeId;
use etcd_wire::backend::EncodedBucket;
use etcd_wire::wal::{Record, WalSegmentWriter};
use std::fs;

const MEMBER: NodeId = NodeId(0x909a_9b12_f2c0_18a1);
const CLUSTER: u64 = 0xc04d_c330_3957_9536;

/// The log of an etcd 3.6.14 member. Up to 3.5, entries 3 and 4 are v2 requests; 3.6 writes
/// `cluster_member_attr_set` (1301) and `cluster_version_set` (1300).
const ENTRIES: [(u64, EntryKind, &[u8]); 5] = [
    (
        1,
        EntryKind::Configuration,
        b"\x08\x00\x10\x00\x18\xa1\xb1\x80\x96\xaf\xe2\xa6\xcd\x90\x01\"M{\"id\":10419811193559455905,\"peerURLs\":[\"http://127.0.0.1:12203\"],\
          \"name\":\"m1\"}",
    ),
    (2, EntryKind::Command, b""),
    (
        2,
        EntryKind::Command,
        b"\xa2\x06\x0a\x08\x81\xd4\xce\x93\xbe\xd3\xe8\xd0\x18\xaa\x51\x29\x08\xa1\xb1\x80\x96\xaf\xe2\xa6\xcd\x90\x01\x12\x1c\x0a\x02m1\
          \x12\x16http://127.0.0.1:12202",
    ),
    (2, EntryKind::Command, b"\xa2\x06\x0a\x08\x82\xd4\xce\x93\xbe\xd3\xe8\xd0\x18\xa2\x51\x07\x0a\x053.6.0"),
    (2, EntryKind::Command, b"\x22\x08\x0a\x03key\x12\x010\xa2\x06\x0a\x08\x88\xd4\xce\x93\xbe\xd3\xe8\xd0\x18"),
];

/// The database after applying `ENTRIES`. `meta` has `storageVersion` since 3.6, and `cluster` has
/// `downgrade` once an operator has requested one.
fn buckets() -> Vec<EncodedBucket> {
    let row = |key: &[u8], value: &[u8]| (key.to_vec(), value.to_vec());
    let member = br#"{"id":10419811193559455905,"peerURLs":["http://127.0.0.1:12203"],"name":"m1","clientURLs":["http://127.0.0.1:12202"]}"#;
    let buckets = [
        ("alarm", vec![]),
        ("auth", vec![row(b"authRevision", &1u64.to_be_bytes())]),
        ("authRoles", vec![]),
        ("authUsers", vec![]),
        (
            "cluster",
            vec![
                row(b"clusterVersion", b"3.6.0"),
                row(b"downgrade", br#"{"target-version":"","enabled":false}"#),
            ],
        ),
        (
            "key",
            vec![row(
                b"\0\0\0\0\0\0\0\x02_\0\0\0\0\0\0\0\0",
                b"\x0a\x03key\x10\x02\x18\x02\x20\x01\x2a\x010",
            )],
        ),
        ("lease", vec![]),
        ("members", vec![row(b"909a9b12f2c018a1", member)]),
        ("members_removed", vec![]),
        (
            "meta",
            vec![
                row(b"confState", br#"{"voters":[10419811193559455905],"auto_leave":false}"#),
                row(b"consistent_index", &5u64.to_be_bytes()),
                row(b"storageVersion", b"3.6.0"),
                row(b"term", &2u64.to_be_bytes()),
            ],
        ),
    ];
    buckets.into_iter().map(|(name, rows)| EncodedBucket { name, rows }).collect()
}

/// Writes the data directory. With `restored`, the keys predate the first command, as after
/// `snapshot restore`.
fn write_data_dir(dir: &Path, restored: bool) {
    let [wal, snap] = ["member/wal", "member/snap"].map(|name| dir.join(name));
    [&wal, &snap].into_iter().for_each(|dir| fs::create_dir_all(dir).expect("create directory"));
    let segment = File::create(wal.join("0000000000000000-0000000000000000.wal"))
        .expect("create segment file");
    let mut segment = WalSegmentWriter::new(segment, MEMBER, CLUSTER).expect("start segment");
    for (index, (term, kind, data)) in (1..).zip(ENTRIES) {
        let entry = Entry { position: Position::new(term, index), kind, data: data.into() };
        segment.write(&Record::Entry(entry)).expect("write entry");
        let hard_state =
            HardState { epoch: term, current: 0, vote: Some(MEMBER), committed: index };
        segment.write(&Record::State(hard_state)).expect("write hard state");
        if restored && index == 1 {
            segment
                .write(&Record::Snapshot(Position::new(term, index)))
                .expect("write snapshot record");
        }
    }
    write_db(dir, buckets());
}

fn write_db(data_dir: &Path, buckets: Vec<EncodedBucket>) {
    let mut file =
        Writer::new(File::create(data_dir.join("member/snap/db")).expect("create database file"))
            .expect("create writer");
    for EncodedBucket { name, rows } in buckets {
        file.bucket(name.as_bytes()).expect("start bucket");
        rows.iter().for_each(|(key, value)| file.put(key, value).expect("write row"));
    }
    file.finish().expect("finish database");
}

#[test]
fn directory_of_a_failed_join_counts_as_empty() {
    let root = tempfile::tempdir().expect("create temp dir");
    fs::create_dir_all(root.path().join("member/snap")).expect("create directory");
    let import = || import_data_dir(root.path(), None, V2Keys::Reject, None);

    write_db(root.path(), buckets());
    assert!(matches!(import(), Err(ImportError::MissingWal(_))));

    write_db(root.path(), vec![EncodedBucket { name: "meta", rows: Vec::new() }]);
    import().expect("accept the directory");
    assert_eq!(crate::data_dir::contents(root.path()), crate::data_dir::DirContents::Empty);
}

#[test]
fn import_from_etcd_3_6_preserves_state() {
    let root = tempfile::tempdir().expect("create temp dir");
    write_data_dir(root.path(), false);
    let (identity, applied, last) =
        build_member(root.path(), V2Keys::Reject, None).expect("import member");
    assert_eq!(
        (identity, applied, last),
        (Identity::of(CLUSTER, MEMBER), Position::new(2, 5), Position::new(2, 5))
    );

    let staged = Layout::current(&Staging::import(root.path()).path).disk(Disk::real);
    let opened = open_keyspace(staged, LogOptions::default(), DataFileOptions::default());
    let Ok(OpenOutcome::Member(store)) = opened else { panic!("expected member data") };
    assert_eq!(store.log.base(), Position::ZERO);
    let machine = store.machine;
    let member = keyspace::Member {
        id: MEMBER.0,
        name: "m1".into(),
        peer_urls: vec!["http://127.0.0.1:12203".into()],
        client_urls: vec!["http://127.0.0.1:12202".into()],
        ..keyspace::Member::default()
    };
    assert_eq!(machine.members().cloned().collect::<Vec<_>>(), [member]);
    let status = machine.status();
    assert_eq!(
        (status.cluster_version.as_deref(), status.keys, status.revision),
        (Some("3.6.0"), 1, 2)
    );
}

#[test]
fn import_of_restored_member_compacts_bootstrap_entries() {
    let root = tempfile::tempdir().expect("create temp dir");
    write_data_dir(root.path(), true);
    build_member(root.path(), V2Keys::Reject, None).expect("import member");
    let staged = Layout::current(&Staging::import(root.path()).path).disk(Disk::real);
    let opened = open_keyspace(staged, LogOptions::default(), DataFileOptions::default());
    let Ok(OpenOutcome::Member(store)) = opened else { panic!("expected member data") };
    // A follower that lacks entry 1 gets a snapshot, which contains the keys.
    assert_eq!(store.log.base(), Position::new(1, 1));
}

#[test]
fn import_with_users_keeps_no_applied_entries_and_stamps_the_others() {
    let root = tempfile::tempdir().unwrap();
    write_data_dir(root.path(), false);
    let mut buckets = buckets();
    for row in buckets.iter_mut().flat_map(|bucket| &mut bucket.rows) {
        match &row.0[..] {
            b"authRevision" | b"consistent_index" => row.1 = 3u64.to_be_bytes().into(),
            _ => {}
        }
    }
    write_db(root.path(), buckets);

    let release = GoRelease { minor: 6, patch: 8 };
    import_data_dir(root.path(), None, V2Keys::Reject, Some(release)).unwrap();
    let (store, _) =
        crate::offline::open(root.path(), None, crate::offline::Access::Modify).unwrap();
    assert_eq!(store.log.base(), Position::new(2, 3));
    assert_eq!(
        store.log.reader().read(4, 4, BATCH_BYTES).unwrap()[0].data,
        codec::stamp(ENTRIES[3].2.into(), release)
    );
}

/// `--force-new-cluster`, and a restore by etcdctl 3.4, can leave former members in the database.
/// etcd 3.5 ignores them.
#[test]
fn import_omits_members_that_only_the_database_has() {
    let root = tempfile::tempdir().unwrap();
    write_data_dir(root.path(), false);
    let mut buckets = buckets();
    for bucket in &mut buckets {
        match bucket.name {
            "members" => bucket.rows.insert(
                0,
                (b"7".to_vec(), br#"{"id":7,"peerURLs":["http://gone:2380"]}"#.to_vec()),
            ),
            "members_removed" => {
                bucket.rows.push((b"909a9b12f2c018a1".to_vec(), b"removed".to_vec()))
            }
            _ => {}
        }
    }
    write_db(root.path(), buckets);

    import_data_dir(root.path(), None, V2Keys::Reject, None).unwrap();
    let (store, _) =
        crate::offline::open(root.path(), None, crate::offline::Access::Modify).unwrap();
    assert_eq!(store.machine.members().map(|member| member.id).collect::<Vec<_>>(), [MEMBER.0]);
}

#[test]
fn import_and_preflight_reject_etcd_3_8() {
    for key in ["clusterVersion", "storageVersion"] {
        let root = tempfile::tempdir().unwrap();
        write_data_dir(root.path(), false);
        let mut buckets = buckets();
        buckets
            .iter_mut()
            .flat_map(|bucket| &mut bucket.rows)
            .find(|row| row.0 == key.as_bytes())
            .unwrap()
            .1 = b"3.8.0".to_vec();
        write_db(root.path(), buckets);
        let error =
            import_data_dir(root.path(), None, V2Keys::Reject, None).unwrap_err().to_string();
        assert!(error.contains("version 3.8.0"), "{error}");
        assert_eq!(preflight(root.path()).unwrap_err().to_string(), error);
        assert_eq!(Disk::real(root.path()).list("").unwrap(), ["member"]);
    }
}

#[test]
fn member_attributes_and_the_cluster_version_are_encoded_as_etcd_3_6_does() {
    for &(_, kind, data) in &ENTRIES[2..4] {
        let decoded = codec::decode_data(kind, &data.into()).unwrap();
        assert_eq!(codec::encode(decoded.id.unwrap(), &decoded.command.unwrap()), data);
    }
}

#[test]
fn etcd_3_7_member_round_trips_during_downgrade_without_v2_store() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path();
    let db = dir.join("member/snap/db");
    let wal = dir.join("member/wal").join(etcd_wire::wal::FIRST_SEGMENT);
    [&db, &wal].into_iter().for_each(|file| fs::create_dir_all(file.parent().unwrap()).unwrap());
    fs::write(&db, include_bytes!("../../tests/captured/db-3.7.1.bin")).unwrap();
    fs::write(&wal, include_bytes!("../../tests/captured/wal-3.7.1.bin")).unwrap();
    let original = GoFile::open(&db).unwrap().contents;
    assert!(
        original.has_authoritative_members() && original.downgrade.target() == Some("3.6.0"),
        "{original:?}"
    );

    import_data_dir(dir, None, V2Keys::Reject, None).unwrap();
    let hash = crate::offline::open(dir, None, crate::offline::Access::Modify)
        .unwrap()
        .0
        .machine
        .read(keyspace::Query::HashKv { revision: 0 });
    assert!(
        matches!(hash, Ok(keyspace::KeyspaceResponse::HashKv(hash)) if hash.hash == 1_742_206_005)
    );

    crate::to_etcd::convert_to_etcd(dir, None).unwrap();
    assert_eq!(GoFile::open(&db).unwrap().contents, original);
    assert_eq!(required_version(dir).unwrap(), Version::V3_7);
    // The voter's ID is in the WAL's metadata record, and etcd 3.7 needs it in the snapshot record,
    // too.
    let voter = b"\x08\xf9\xb0\xae\xd9\xc9\xb2\x94\x8a\xdd\x01";
    assert_eq!(
        fs::read(&wal).unwrap().windows(voter.len()).filter(|window| window == voter).count(),
        2
    );
}
