//! Unusual data directories that Java can produce and start from. If Java is installed, each test
//! confirms that it accepts the directory.

use crate::java_server::Java;
use crate::trees::{exists, open, open_with, restore, tree};
use consensus::{Position, StateMachine};
use simd_adler32::adler32;
use std::fs;
use std::path::{Path, PathBuf};
use tempfile::TempDir;
use znodes::{Acl, Change, Header, Id, Permissions, Txn, TxnOpCode};
use zookeeper_storage::{LogError, OpenError, Options, Warning};

const STANDALONE: Options = Options {
    preallocate_bytes: 64 << 10,
    zero_fill_bytes: 4 << 10,
    batch_bytes: 1 << 20,
    tail_bytes: 16 << 20,
    snapshot_retain_count: None,
    autocreate: true,
    trust_empty_snapshot: false,
    backup: None,
    standalone: true,
};

/// A data directory as Java would write it.
struct JavaDir {
    root: TempDir,
}

impl JavaDir {
    /// Creates a directory with a snapshot of the empty tree at `zxid`.
    fn new(zxid: u64) -> JavaDir {
        let dir = JavaDir { root: tempfile::tempdir().unwrap() };
        drop(open(&dir.data()));
        if zxid > 0 {
            dir.snapshot(zxid, &[]);
            dir.remove("snapshot.0");
        }
        // Java writes the epoch files only in an ensemble.
        dir.remove("acceptedEpoch");
        dir.remove("currentEpoch");
        dir
    }

    fn data(&self) -> PathBuf {
        self.root.path().join("data")
    }

    fn file(&self, name: &str) -> PathBuf {
        self.data().join("version-2").join(name)
    }

    fn remove(&self, name: &str) {
        fs::remove_file(self.file(name)).unwrap();
    }

    /// Writes a snapshot at `zxid` of an empty tree with the transactions in `before` applied.
    fn snapshot(&self, zxid: u64, before: &[Vec<u8>]) {
        let other = tempfile::tempdir().unwrap();
        let store = open(other.path());
        let mut tree = restore(store.newest.as_ref().unwrap());
        for payload in before {
            let txn = zookeeper_wire::txn::decode(&payload.clone().into()).unwrap();
            let _response = tree.apply(txn.header.position, txn, &mut Vec::new());
        }
        if tree.applied().zxid() < zxid {
            tree.skip(Position::from_zxid(zxid));
        }
        let mut writer = store.snapshots.take(tree.applied()).unwrap();
        let mut cursor = tree.begin_snapshot();
        while let Some(chunk) = tree.snapshot_chunk(&mut cursor, 1 << 16) {
            writer.write(&chunk).unwrap();
        }
        writer.finish().unwrap().publish().unwrap();
        let name = format!("snapshot.{zxid:x}");
        fs::copy(other.path().join("version-2").join(&name), self.file(&name)).unwrap();
    }

    /// Writes `payloads` to a log file and returns its name.
    fn log(&self, payloads: &[Vec<u8>]) -> String {
        let mut log = b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0".to_vec();
        for payload in payloads {
            log.extend(u64::from(adler32(&payload.as_slice())).to_be_bytes());
            log.extend((payload.len() as u32).to_be_bytes());
            log.extend(payload);
            log.push(b'B');
        }
        log.extend([0; 4096]);
        let zxid = u64::from_be_bytes(payloads[0][12..20].try_into().unwrap());
        let name = format!("log.{zxid:x}");
        fs::write(self.file(&name), log).unwrap();
        name
    }

    /// Asserts that Java starts on a copy of the directory, with `lines` added to zoo.cfg.
    fn assert_java_starts(&self, lines: &[&str]) {
        let Some(java) = Java::find("zookeeper-3.9.3") else { return };
        let copy = self.root.path().join("copy");
        fs::create_dir_all(copy.join("version-2")).unwrap();
        for file in fs::read_dir(self.file("")).unwrap().flatten() {
            fs::copy(file.path(), copy.join("version-2").join(file.file_name())).unwrap();
        }
        java.serve(&copy, lines).kill();
        fs::remove_dir_all(copy).unwrap();
    }

    fn assert_contains(&self, paths: &[&str]) {
        let tree = tree(&open(&self.data()));
        assert!(paths.iter().all(|path| exists(&tree, path)), "{paths:?}");
    }
}

fn payload(zxid: u64, kind: TxnOpCode, change: Change) -> Vec<u8> {
    let header = Header {
        session: 7,
        cxid: 3,
        position: Position::from_zxid(zxid),
        time: 1_700_000_000_000,
        kind,
    };
    zookeeper_wire::txn::encode(&Txn { header, change, digest: None }).to_vec()
}

fn create(zxid: u64, path: &str) -> Vec<u8> {
    create_for(zxid, path, "world", "anyone")
}

fn create_for(zxid: u64, path: &str, scheme: &str, id: &str) -> Vec<u8> {
    let acl = vec![Acl {
        permissions: Permissions::ALL,
        id: Id { scheme: scheme.into(), id: id.into() },
    }];
    let change = Change::Create {
        path: path.into(),
        data: None,
        acl,
        ephemeral: false,
        parent_cversion: zxid as i32,
        ttl: None,
    };
    payload(zxid, TxnOpCode::CREATE, change)
}

/// The MARSHALLINGERROR transaction that Java logs for a request that it cannot parse.
fn marshalling_error(zxid: u64) -> Vec<u8> {
    payload(zxid, TxnOpCode::ERROR, Change::Error { code: -5 })
}

fn flip_bit(file: &Path, offset: usize) {
    let mut bytes = fs::read(file).unwrap();
    bytes[offset] ^= 1;
    fs::write(file, bytes).unwrap();
}

#[test]
fn marshalling_error_may_repeat_previous_zxid() {
    let dir = JavaDir::new(0);
    dir.log(&[create(1, "/one"), marshalling_error(1), create(2, "/two"), marshalling_error(2)]);
    // The second duplicate is at a file boundary.
    dir.log(&[create(3, "/three")]);
    dir.assert_java_starts(&[]);
    dir.assert_contains(&["/one", "/two", "/three"]);
    // Java never logs a different transaction with the same zxid.
    dir.log(&[create(2, "/other"), create(3, "/three")]);
    let error = open_with(&dir.data(), Options::default()).err().unwrap();
    assert!(matches!(error, OpenError::Log(LogError::Inconsistent { .. })), "{error}");
}

#[test]
fn marshalling_error_may_start_an_epoch() {
    let dir = JavaDir::new(0);
    dir.log(&[
        create(0x4_0000_0001, "/one"),
        marshalling_error(0x5_0000_0000),
        create(0x5_0000_0001, "/two"),
    ]);
    dir.assert_java_starts(&[]);
    dir.assert_contains(&["/one", "/two"]);
    // This also applies if the older log file was purged.
    let dir = JavaDir::new(0x4_0000_0007);
    dir.log(&[marshalling_error(0x5_0000_0000), create(0x5_0000_0001, "/two")]);
    dir.assert_java_starts(&[]);
    dir.assert_contains(&["/two"]);
}

#[test]
fn standalone_counter_overflows_into_epoch() {
    let dir = JavaDir::new(0xffff_fffd);
    dir.log(&[
        create(0xffff_fffe, "/a"),
        create(0xffff_ffff, "/b"),
        create(0x1_0000_0000, "/c"),
        create(0x1_0000_0001, "/d"),
    ]);
    dir.log(&[create(0x1_0000_0002, "/e")]);
    // Epoch files left over from an ensemble.
    fs::write(dir.file("currentEpoch"), "0").unwrap();
    fs::write(dir.file("acceptedEpoch"), "0").unwrap();
    dir.assert_java_starts(&[]);
    let store = open_with(&dir.data(), STANDALONE).unwrap();
    assert_eq!((store.recovered.hard_state.current, store.recovered.hard_state.epoch), (1, 1));
    let tree = tree(&store);
    assert!(["/a", "/b", "/c", "/d", "/e"].iter().all(|path| exists(&tree, path)));
}

#[test]
fn corrupt_log_covered_by_snapshot_is_skipped() {
    let dir = JavaDir::new(0);
    let all: Vec<_> = (1..=6).map(|zxid| create(zxid, &format!("/n{zxid}"))).collect();
    let old = dir.log(&all[..2]);
    let middle = dir.log(&all[2..4]);
    dir.log(&all[4..]);
    dir.snapshot(4, &all[..4]);
    flip_bit(&dir.file(&old), 60);
    dir.assert_java_starts(&[]);
    dir.assert_contains(&["/n1", "/n4", "/n5", "/n6"]);
    // Java reads one file more than it needs.
    flip_bit(&dir.file(&middle), 60);
    let store = open(&dir.data());
    assert!(
        matches!(store.warnings[..], [Warning::LogSkipped(_), Warning::LogSkipped(_)]),
        "{:?}",
        store.warnings
    );
    assert!(store.warnings[0].to_string().contains("log.1 is corrupt"), "{}", store.warnings[0]);
    assert_eq!(store.recovered.base, Position::from_zxid(4));
    drop(store);
    dir.assert_contains(&["/n1", "/n4", "/n5", "/n6"]);
    // Without the snapshot, the corruption is fatal.
    dir.remove("snapshot.4");
    let error = open_with(&dir.data(), Options::default()).err().unwrap();
    assert!(matches!(error, OpenError::Log(LogError::Corrupt { .. })), "{error}");
}

#[test]
fn duplicate_without_digest_is_accepted() {
    let dir = JavaDir::new(0);
    let mut with_digest = create(2, "/two");
    with_digest.extend([0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 7]);
    dir.log(&[create(1, "/one"), with_digest, create(2, "/two"), create(3, "/three")]);
    dir.assert_java_starts(&[]);
    dir.assert_contains(&["/one", "/two", "/three"]);
}

#[test]
fn surrogate_pair_in_acl_id_is_decoded() {
    let name = "\u{20bb7}:aGFzaA==";
    let surrogates = b"\xed\xa1\x82\xed\xbe\xb7:aGFzaA==";
    let mut payload = create_for(1, "/one", "digest", name);
    let at = payload.windows(name.len()).position(|bytes| bytes == name.as_bytes()).unwrap();
    payload.splice(
        at - 4..at + name.len(),
        (surrogates.len() as u32).to_be_bytes().into_iter().chain(*surrogates),
    );
    let dir = JavaDir::new(0);
    dir.log(&[payload]);
    dir.assert_java_starts(&[]);
    let store = open(&dir.data());
    let txn = zookeeper_wire::txn::decode(&store.recovered.tail[0].data).unwrap();
    let Change::Create { acl, .. } = txn.change else { panic!("{txn:?}") };
    assert_eq!(acl[0].id.id, name);
}

#[test]
fn trust_empty_is_needed_only_once() {
    let dir = JavaDir::new(0);
    dir.remove("snapshot.0");
    dir.log(&[create(1, "/one"), create(2, "/two")]);
    dir.assert_java_starts(&["snapshot.trust.empty=true"]);
    assert!(matches!(
        open_with(&dir.data(), Options::default()),
        Err(OpenError::NoSnapshot { .. })
    ));
    drop(
        open_with(&dir.data(), Options { trust_empty_snapshot: true, ..Options::default() })
            .unwrap(),
    );
    dir.assert_contains(&["/one", "/two"]);
}

#[test]
fn unacknowledged_partial_snapshot_is_removed() {
    let dir = JavaDir::new(0);
    let one = create(0x1_0000_0001, "/one");
    dir.log(std::slice::from_ref(&one));
    fs::write(dir.file("currentEpoch"), "1").unwrap();
    fs::write(dir.file("acceptedEpoch"), "3").unwrap();
    // Java was killed while writing this snapshot. currentEpoch shows that it was never
    // acknowledged.
    dir.snapshot(0x2_0000_0009, &[one]);
    let bytes = fs::read(dir.file("snapshot.200000009")).unwrap();
    fs::write(dir.file("snapshot.200000009"), &bytes[..bytes.len() / 2]).unwrap();
    dir.assert_java_starts(&[]);
    let store = open(&dir.data());
    assert!(matches!(store.warnings[..], [Warning::SnapshotRemoved(_)]), "{:?}", store.warnings);
    drop(store);
    assert!(open(&dir.data()).warnings.is_empty());
    dir.assert_contains(&["/one"]);
    // If the server had entered that epoch, acknowledged data would be lost.
    fs::write(dir.file("snapshot.200000009"), &bytes[..bytes.len() / 2]).unwrap();
    fs::write(dir.file("currentEpoch"), "2").unwrap();
    assert!(matches!(open_with(&dir.data(), Options::default()), Err(OpenError::Snapshot(_))));
}

#[test]
fn standalone_resumes_only_its_exclusive_epoch() {
    let data = tempfile::tempdir().unwrap();
    let reopen = |standalone: bool| {
        let store = open_with(data.path(), Options { standalone, ..STANDALONE }).unwrap();
        (store.recovered.hard_state.epoch, store.recovered.can_resume_epoch)
    };
    let set_epochs = |epoch: u64| {
        for name in ["acceptedEpoch", "currentEpoch"] {
            fs::write(data.path().join("version-2").join(name), epoch.to_string()).unwrap();
        }
    };
    assert_eq!((reopen(true), reopen(true)), ((0, true), (0, true)));
    // The server is in an ensemble until epoch 5, so its standalone epoch is 6.
    assert_eq!(reopen(false), (0, false));
    set_epochs(5);
    assert_eq!((reopen(true), reopen(true)), ((5, false), (5, false)));
    set_epochs(6);
    assert_eq!((reopen(true), reopen(true)), ((6, true), (6, true)));
    // Rejoining an ensemble invalidates the standalone epoch.
    assert_eq!((reopen(false), reopen(true)), ((6, false), (6, false)));
}
