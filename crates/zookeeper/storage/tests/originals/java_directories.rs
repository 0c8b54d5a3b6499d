//! Unusual data directories that Java can produce and start from. If Java is installed, each test confirms that it accepts the
//! directory.

use crate::java_server::Java;
use crate::trees::{exists, open, open_as, restore, tree};
use consensus::{Position, StateMachine};
use simd_adler32::adler32;
use std::fs;
use std::path::{Path, PathBuf};
use tempfile::TempDir;
use znodes::{Acl, Change, Header, Id, Permissions, Txn, TxnOpCode};
use zookeeper_storage::{LogError, OpenError, Options, Warning};

const ALONE: Options = Options {
    preallocate_bytes: 64 << 10,
    step_bytes: 4 << 10,
    batch_bytes: 1 << 20,
    tail_bytes: 16 << 20,
    snapshots_kept: None,
    autocreate: true,
    trust_empty_snapshot: false,
    alone: true,
};

/// A data directory as Java would write it.
struct Folder {
    root: TempDir,
}

impl Folder {
    /// Creates a directory with a snapshot of the empty tree at `zxid`.
    fn new(zxid: u64) -> Folder {
        let folder = Folder { root: tempfile::tempdir().unwrap() };
        drop(open(&folder.data()));
        if zxid > 0 {
            folder.snapshot(zxid, &[]);
            folder.remove("snapshot.0");
        }
        // Java writes the epoch files only in an ensemble.
        folder.remove("acceptedEpoch");
        folder.remove("currentEpoch");
        folder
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
            let _answer = tree.apply(txn.header.position, txn, &mut Vec::new());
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
    fn suits_java(&self, lines: &[&str]) {
        let Some(java) = Java::find("zookeeper-3.9.3") else { return };
        let copy = self.root.path().join("copy");
        fs::create_dir_all(copy.join("version-2")).unwrap();
        for file in fs::read_dir(self.file("")).unwrap().flatten() {
            fs::copy(file.path(), copy.join("version-2").join(file.file_name())).unwrap();
        }
        java.serve(&copy, lines).kill();
        fs::remove_dir_all(copy).unwrap();
    }

    fn holds(&self, paths: &[&str]) {
        let tree = tree(&open(&self.data()));
        assert!(paths.iter().all(|path| exists(&tree, path)), "{paths:?}");
    }
}

fn payload(zxid: u64, kind: TxnOpCode, change: Change) -> Vec<u8> {
    let header = Header { session: 7, cxid: 3, position: Position::from_zxid(zxid), time: 1_700_000_000_000, kind };
    zookeeper_wire::txn::encode(&Txn { header, change, digest: None }).to_vec()
}

fn create(zxid: u64, path: &str) -> Vec<u8> {
    create_for(zxid, path, "world", "anyone")
}

fn create_for(zxid: u64, path: &str, scheme: &str, id: &str) -> Vec<u8> {
    let acl = vec![Acl { permissions: Permissions::ALL, id: Id { scheme: scheme.into(), id: id.into() } }];
    let change = Change::Create { path: path.into(), data: None, acl, ephemeral: false, parent_cversion: zxid as i32, ttl: None };
    payload(zxid, TxnOpCode::CREATE, change)
}

/// The MARSHALLINGERROR transaction that Java logs for a request that it cannot parse.
fn unreadable(zxid: u64) -> Vec<u8> {
    payload(zxid, TxnOpCode::ERROR, Change::Error { code: -5 })
}

fn damage(file: &Path, place: usize) {
    let mut bytes = fs::read(file).unwrap();
    bytes[place] ^= 1;
    fs::write(file, bytes).unwrap();
}

#[test]
fn a_request_that_java_could_not_read_has_the_zxid_of_the_one_before_it() {
    let folder = Folder::new(0);
    folder.log(&[create(1, "/one"), unreadable(1), create(2, "/two"), unreadable(2)]);
    // The second duplicate is at a file boundary.
    folder.log(&[create(3, "/three")]);
    folder.suits_java(&[]);
    folder.holds(&["/one", "/two", "/three"]);
    // Java never logs a different transaction with the same zxid.
    folder.log(&[create(2, "/other"), create(3, "/three")]);
    let refused = open_as(&folder.data(), Options::default()).err().unwrap();
    assert!(matches!(refused, OpenError::Log(LogError::Inconsistent { .. })), "{refused}");
}

#[test]
fn such_a_request_may_be_the_first_of_an_epoch() {
    let folder = Folder::new(0);
    folder.log(&[create(0x4_0000_0001, "/one"), unreadable(0x5_0000_0000), create(0x5_0000_0001, "/two")]);
    folder.suits_java(&[]);
    folder.holds(&["/one", "/two"]);
    // This also applies if the older log file was purged.
    let folder = Folder::new(0x4_0000_0007);
    folder.log(&[unreadable(0x5_0000_0000), create(0x5_0000_0001, "/two")]);
    folder.suits_java(&[]);
    folder.holds(&["/two"]);
}

#[test]
fn the_counter_of_a_server_that_stands_alone_runs_over_into_the_epoch() {
    let folder = Folder::new(0xffff_fffd);
    folder.log(&[create(0xffff_fffe, "/a"), create(0xffff_ffff, "/b"), create(0x1_0000_0000, "/c"), create(0x1_0000_0001, "/d")]);
    folder.log(&[create(0x1_0000_0002, "/e")]);
    // Epoch files left over from an ensemble.
    fs::write(folder.file("currentEpoch"), "0").unwrap();
    fs::write(folder.file("acceptedEpoch"), "0").unwrap();
    folder.suits_java(&[]);
    let store = open_as(&folder.data(), ALONE).unwrap();
    assert_eq!((store.recovered.promise.current, store.recovered.promise.epoch), (1, 1));
    let tree = tree(&store);
    assert!(["/a", "/b", "/c", "/d", "/e"].iter().all(|path| exists(&tree, path)));
}

#[test]
fn damage_in_a_file_that_a_snapshot_makes_superfluous_stops_nobody() {
    let folder = Folder::new(0);
    let all: Vec<_> = (1..=6).map(|zxid| create(zxid, &format!("/n{zxid}"))).collect();
    let old = folder.log(&all[..2]);
    let middle = folder.log(&all[2..4]);
    folder.log(&all[4..]);
    folder.snapshot(4, &all[..4]);
    damage(&folder.file(&old), 60);
    folder.suits_java(&[]);
    folder.holds(&["/n1", "/n4", "/n5", "/n6"]);
    // Java reads one file more than it needs.
    damage(&folder.file(&middle), 60);
    let store = open(&folder.data());
    assert!(matches!(store.warnings[..], [Warning::LogSkipped(_), Warning::LogSkipped(_)]), "{:?}", store.warnings);
    assert!(store.warnings[0].to_string().contains("log.1 is corrupt"), "{}", store.warnings[0]);
    assert_eq!(store.recovered.base, Position::from_zxid(4));
    drop(store);
    folder.holds(&["/n1", "/n4", "/n5", "/n6"]);
    // Without the snapshot, the corruption is fatal.
    folder.remove("snapshot.4");
    let refused = open_as(&folder.data(), Options::default()).err().unwrap();
    assert!(matches!(refused, OpenError::Log(LogError::Damaged { .. })), "{refused}");
}

#[test]
fn a_transaction_that_was_logged_again_without_its_digest_is_the_same() {
    let folder = Folder::new(0);
    let mut with_digest = create(2, "/two");
    with_digest.extend([0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 7]);
    folder.log(&[create(1, "/one"), with_digest, create(2, "/two"), create(3, "/three")]);
    folder.suits_java(&[]);
    folder.holds(&["/one", "/two", "/three"]);
}

#[test]
fn a_name_beyond_the_basic_plane_is_written_in_halves() {
    let (name, halves) = ("\u{20bb7}:aGFzaA==", b"\xed\xa1\x82\xed\xbe\xb7:aGFzaA==");
    let mut payload = create_for(1, "/one", "digest", name);
    let at = payload.windows(name.len()).position(|bytes| bytes == name.as_bytes()).unwrap();
    payload.splice(at - 4..at + name.len(), (halves.len() as u32).to_be_bytes().into_iter().chain(*halves));
    let folder = Folder::new(0);
    folder.log(&[payload]);
    folder.suits_java(&[]);
    let store = open(&folder.data());
    let txn = zookeeper_wire::txn::decode(&store.recovered.tail[0].data).unwrap();
    let Change::Create { acl, .. } = txn.change else { panic!("{txn:?}") };
    assert_eq!(acl[0].id.id, name);
}

#[test]
fn a_log_without_a_snapshot_that_was_trusted_once_needs_no_word_the_next_time() {
    let folder = Folder::new(0);
    folder.remove("snapshot.0");
    folder.log(&[create(1, "/one"), create(2, "/two")]);
    folder.suits_java(&["snapshot.trust.empty=true"]);
    assert!(matches!(open_as(&folder.data(), Options::default()), Err(OpenError::NoSnapshot { .. })));
    drop(open_as(&folder.data(), Options { trust_empty_snapshot: true, ..Options::default() }).unwrap());
    folder.holds(&["/one", "/two"]);
}

#[test]
fn a_leaders_snapshot_that_never_came_whole_is_not_missed() {
    let folder = Folder::new(0);
    let one = create(0x1_0000_0001, "/one");
    folder.log(std::slice::from_ref(&one));
    fs::write(folder.file("currentEpoch"), "1").unwrap();
    fs::write(folder.file("acceptedEpoch"), "3").unwrap();
    // Java was killed while writing this snapshot. currentEpoch shows that it was never acknowledged.
    folder.snapshot(0x2_0000_0009, &[one]);
    let bytes = fs::read(folder.file("snapshot.200000009")).unwrap();
    fs::write(folder.file("snapshot.200000009"), &bytes[..bytes.len() / 2]).unwrap();
    folder.suits_java(&[]);
    let store = open(&folder.data());
    assert!(matches!(store.warnings[..], [Warning::SnapshotRemoved(_)]), "{:?}", store.warnings);
    drop(store);
    assert!(open(&folder.data()).warnings.is_empty());
    folder.holds(&["/one"]);
    // If the server had entered that epoch, acknowledged data would be lost.
    fs::write(folder.file("snapshot.200000009"), &bytes[..bytes.len() / 2]).unwrap();
    fs::write(folder.file("currentEpoch"), "2").unwrap();
    assert!(matches!(open_as(&folder.data(), Options::default()), Err(OpenError::Snapshot(_))));
}

#[test]
fn who_stands_alone_goes_on_in_its_epoch_unless_others_wrote_there() {
    let data = tempfile::tempdir().unwrap();
    let look = |alone: bool| {
        let store = open_as(data.path(), Options { alone, ..ALONE }).unwrap();
        (store.recovered.promise.epoch, store.recovered.goes_on)
    };
    let promise = |epoch: u64| {
        for name in ["acceptedEpoch", "currentEpoch"] {
            fs::write(data.path().join("version-2").join(name), epoch.to_string()).unwrap();
        }
    };
    assert_eq!((look(true), look(true)), ((0, true), (0, true)));
    // The server is in an ensemble until epoch 5, so its standalone epoch is 6.
    assert_eq!(look(false), (0, false));
    promise(5);
    assert_eq!((look(true), look(true)), ((5, false), (5, false)));
    promise(6);
    assert_eq!((look(true), look(true)), ((6, true), (6, true)));
    // Rejoining an ensemble invalidates the standalone epoch.
    assert_eq!((look(false), look(true)), ((6, false), (6, false)));
}
