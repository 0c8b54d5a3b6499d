//! Members with real threads and a real directory, on a log in memory. Entry `n` has revision `n`.

use crate::*;
use bytes::Bytes;
use consensus::{Entry, EntryKind, Position};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, UNIX_EPOCH};
use tempfile::TempDir;

const LOG_DIR: &str = "segments";
const BASE_DIR: &str = "snapshots";

type Log = Arc<Mutex<Vec<Bytes>>>;

struct Cluster {
    dir: TempDir,
    archive: PathBuf,
    retention: Duration,
    log: Log,
    members: Vec<Option<Member>>,
}

struct Member {
    backup: Backup,
    recorder: Recorder,
    log_base: Arc<AtomicU64>,
    _guard: BackupGuard,
}

struct FakeSource {
    log: Log,
    base: Arc<AtomicU64>,
}

/// The concatenated entries, of one byte each.
#[derive(Debug)]
struct State(Vec<u8>);

fn entry(log: &[Bytes], index: u64) -> Entry {
    Entry {
        position: Position::new(1, index),
        kind: EntryKind::Command,
        data: log[index as usize - 1].clone(),
    }
}

impl Source for FakeSource {
    fn product(&self) -> Product {
        Product::Etcd
    }

    fn addresses(&self) -> Option<Vec<String>> {
        Some(vec!["host:2380".to_owned()])
    }

    fn history(&self) -> identity::History {
        identity::History::default()
    }

    fn started_with_data(&self) -> bool {
        false
    }

    fn sync(&self) -> Option<Position> {
        Some(Position::new(1, self.log.lock().unwrap().len() as u64))
    }

    fn find(&self, position: Position) -> Result<LogLookup, ProductError> {
        let log = self.log.lock().unwrap();
        Ok(match position.index.cmp(&self.base.load(SeqCst)) {
            std::cmp::Ordering::Less => LogLookup::Compacted,
            std::cmp::Ordering::Equal => LogLookup::Start,
            _ if position.index > log.len() as u64 => LogLookup::Absent,
            _ => LogLookup::Found(entry(&log, position.index)),
        })
    }

    /// Returns few entries, so that segments end between marks.
    fn read(&self, after: Position, last: Position, _: usize) -> Result<Vec<Entry>, ProductError> {
        let log = self.log.lock().unwrap();
        Ok((after.index + 1..=last.index)
            .filter(|_| after.index >= self.base.load(SeqCst))
            .take(7)
            .map(|index| entry(&log, index))
            .collect())
    }

    fn snapshot(&self) -> Result<BaseSnapshot, ProductError> {
        let log = self.log.lock().unwrap().clone();
        Ok(BaseSnapshot {
            position: Position::new(1, log.len() as u64),
            point: log.len() as u64,
            chunks: Box::new(log.into_iter().map(Ok)),
        })
    }

    fn hash(&self) -> Option<StateHash> {
        let state = self.log.lock().unwrap().concat();
        Some(StateHash {
            point: state.len() as u64,
            compacted: 0,
            value: crc32c::crc32c(&state).into(),
        })
    }
}

impl Machine for State {
    fn apply(&mut self, entry: &Entry) -> Result<(), ProductError> {
        self.0.extend(&entry.data);
        Ok(())
    }

    fn point(&self) -> u64 {
        self.0.len() as u64
    }

    fn hash_like(&mut self, _: &StateHash) -> Result<Option<u64>, ProductError> {
        Ok(Some(crc32c::crc32c(&self.0).into()))
    }
}

/// Changes the first byte of the snapshot by this amount.
struct StateLoader(u8);

impl Loader for StateLoader {
    type Machine = State;

    fn load(&mut self, chunks: &mut dyn Iterator<Item = Bytes>) -> Result<State, ProductError> {
        let mut state: Vec<u8> = chunks.flatten().collect();
        *state.first_mut().ok_or("empty snapshot")? ^= self.0;
        Ok(State(state))
    }
}

impl Cluster {
    /// Returns once the first write is restorable.
    fn start(count: usize, retention: Duration) -> Cluster {
        let dir = TempDir::new().unwrap();
        let mut cluster = Cluster {
            archive: dir.path().join("archive"),
            dir,
            retention,
            log: Log::default(),
            members: Vec::new(),
        };
        cluster.members = (0..count).map(|number| Some(cluster.member(number))).collect();
        cluster.write(1);
        cluster.wait_archived();
        cluster
    }

    fn member(&self, number: usize) -> Member {
        let location = Location::Directory(self.archive.clone());
        let backup = Backup::new(BackupSettings {
            location,
            interval: Duration::from_millis(100),
            retention: self.retention,
        });
        let log_base = Arc::<AtomicU64>::default();
        let dirs =
            MemberDirs { state_file: self.dir.path().join(format!("m{number}")), data: Vec::new() };
        let _guard = backup
            .start(FakeSource { log: self.log.clone(), base: log_base.clone() }, dirs)
            .unwrap();
        Member { recorder: backup.recorder(), backup, log_base, _guard }
    }

    fn revision(&self) -> u64 {
        self.log.lock().unwrap().len() as u64
    }

    /// The members apply the entries at once.
    fn write(&mut self, count: usize) {
        let random = || Bytes::from(vec![runtime::clock::random_u64() as u8]);
        self.log.lock().unwrap().extend(std::iter::repeat_with(random).take(count));
        let revision = self.revision();
        self.members.iter_mut().flatten().for_each(|member| {
            member.recorder.record(Some((Position::new(1, revision), revision)))
        });
    }

    fn store(&self) -> Arc<dyn Store> {
        Location::Directory(self.archive.clone()).open().unwrap()
    }

    fn catalog(&self) -> Option<Catalog> {
        Some(
            Contents::read(&*Location::Directory(self.archive.clone()).open().ok()?)
                .unwrap()?
                .catalog,
        )
    }

    fn wait_archived(&self) {
        wait("the archive has all writes", || {
            self.catalog().is_some_and(|it| {
                it.ranges().last().is_some_and(|range| range.last.point == self.revision())
            }) && self.members.iter().flatten().all(|member| {
                member.backup.facts().lag_ms == 0
                    && member.backup.facts().newest_write_age_ms.is_some()
            })
        });
    }

    /// Adds twenty writes, and a second base snapshot.
    fn add_base(&mut self) {
        self.write(20);
        self.wait_archived();
        edit_manifest(&*self.store(), |manifest| _ = manifest.request_base(&[])).unwrap();
        wait("another base snapshot", || self.catalog().unwrap().runs()[0].bases.len() == 2);
    }

    fn restore(&self, target: Target) -> Result<u64, String> {
        let restored =
            restore(&*self.store(), &self.catalog().unwrap(), target, &mut StateLoader(0));
        let State(state) = restored.map_err(|error| error.to_string())?.machine;
        assert_eq!(state, self.log.lock().unwrap()[..state.len()].concat());
        Ok(state.len() as u64)
    }

    fn verify(&self, corruption: u8) -> Vec<Result<Option<u64>, Damage>> {
        let ranges =
            verify(&*self.store(), &self.catalog().unwrap(), &mut StateLoader(corruption)).unwrap();
        ranges.into_iter().map(|range| range.result).collect()
    }

    fn objects(&self, dir: &str) -> Vec<PathBuf> {
        let mut names = self.store().list(dir).unwrap();
        names.sort();
        names.iter().map(|name| self.archive.join(name)).collect()
    }
}

const LONG: Duration = Duration::from_secs(86_400);

fn wait(what: &str, mut condition: impl FnMut() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < Duration::from_secs(60), "timed out until {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Returns a time that lies between two marks.
fn pause() -> u64 {
    std::thread::sleep(Duration::from_millis(10));
    let now_ms = UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
    std::thread::sleep(Duration::from_millis(10));
    now_ms
}

fn flip_bit(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    bytes[8] ^= 1;
    fs::write(path, bytes).unwrap();
}

#[test]
fn members_take_turns_without_a_gap() {
    let mut cluster = Cluster::start(3, LONG);
    for round in 0..9 {
        cluster.members[round % 3] = None;
        cluster.write(20);
        cluster.wait_archived();
        cluster.members[round % 3] = Some(cluster.member(round % 3));
        cluster.write(3);
    }
    cluster.wait_archived();
    assert_eq!(cluster.catalog().unwrap().ranges().len(), 1);
    for revision in 1..=cluster.revision() {
        assert_eq!(cluster.restore(Target::Point(revision)), Ok(revision));
    }
    wait("a hash is recorded", || cluster.verify(0).last() == Some(&Ok(Some(cluster.revision()))));
    assert!(
        cluster
            .verify(1)
            .last()
            .unwrap()
            .as_ref()
            .unwrap_err()
            .to_string()
            .contains("but the cluster recorded")
    );
    let error = cluster.restore(Target::Point(1000)).unwrap_err();
    assert!(
        error.contains(&format!("nearest restorable point is revision {} at", cluster.revision())),
        "{error}"
    );
}

#[test]
fn time_selects_the_last_write_before_it() {
    let mut cluster = Cluster::start(1, LONG);
    // The member has caught up.
    std::thread::sleep(Duration::from_millis(300));
    let times = [1, 30, 2].map(|count| {
        cluster.write(count);
        (pause(), cluster.revision())
    });
    cluster.write(30);
    cluster.wait_archived();
    for (time_ms, revision) in times {
        assert_eq!(cluster.restore(Target::Time(time_ms)), Ok(revision));
    }
    assert!(cluster.restore(Target::Time(1)).unwrap_err().contains("outside the archive"));
    let idle_ms = pause();
    wait("an idle cluster extends the archive", || {
        cluster.restore(Target::Time(idle_ms)) == Ok(cluster.revision())
    });
}

#[test]
fn time_is_rejected_if_the_member_did_not_see_the_writes_happen() {
    let mut cluster = Cluster::start(1, LONG);
    cluster.members[0] = None;
    cluster.write(5);
    std::thread::sleep(Duration::from_millis(1500));
    let time_ms = pause();
    cluster.members[0] = Some(cluster.member(0));
    cluster.write(5);
    cluster.wait_archived();
    assert!(cluster.restore(Target::Time(time_ms)).unwrap_err().contains("are unknown"));
    assert_eq!(cluster.restore(Target::Point(6)), Ok(6));
}

#[test]
fn outage_leaves_a_gap_only_if_every_log_has_moved_on() {
    for compacted_members in [1, 2] {
        let mut cluster = Cluster::start(2, LONG);
        let away = cluster.dir.path().join("away");
        fs::rename(&cluster.archive, &away).unwrap();
        cluster.write(10);
        wait("the failure is reported", || {
            cluster.members.iter().flatten().all(|member| member.backup.facts().is_failing)
        });
        cluster
            .members
            .iter()
            .flatten()
            .take(compacted_members)
            .for_each(|member| member.log_base.store(5, SeqCst));
        fs::rename(&away, &cluster.archive).unwrap();
        cluster.wait_archived();
        assert_eq!(cluster.restore(Target::Latest), Ok(11));
        if compacted_members == 2 {
            let error = cluster.restore(Target::Point(6)).unwrap_err();
            assert!(
                error.contains("points are revision 1 at") && error.contains("and revision 11 at"),
                "{error}"
            );
            assert!(cluster.catalog().unwrap().missing_objects().is_empty());
        }
    }
}

#[test]
fn lost_oldest_base_snapshot_is_reported_although_a_gap_follows() {
    let mut cluster = Cluster::start(1, LONG);
    let oldest_base = cluster.objects(BASE_DIR);
    let away = cluster.dir.path().join("away");
    fs::rename(&cluster.archive, &away).unwrap();
    cluster.write(10);
    wait("the failure is reported", || {
        cluster.members.iter().flatten().all(|member| member.backup.facts().is_failing)
    });
    cluster.members.iter().flatten().for_each(|member| member.log_base.store(5, SeqCst));
    fs::rename(&away, &cluster.archive).unwrap();
    cluster.wait_archived();
    cluster.members.clear();

    oldest_base.iter().try_for_each(fs::remove_file).unwrap();
    assert_eq!(cluster.restore(Target::Latest), Ok(11));
    assert_eq!(cluster.catalog().unwrap().missing_objects().len(), 1);
}

#[test]
fn damage_is_an_error_that_names_the_nearest_point() {
    let mut cluster = Cluster::start(1, LONG);
    cluster.write(30);
    cluster.wait_archived();
    cluster.members.clear();
    let segments = cluster.objects(LOG_DIR);
    let second = segments
        .iter()
        .find(|path| {
            path.to_string_lossy().rsplit('/').next().unwrap().split('-').nth(2) == Some("f")
        })
        .unwrap();
    flip_bit(second);
    assert_eq!(cluster.restore(Target::Point(8)), Ok(8));
    for target in [Target::Point(9), Target::Latest] {
        let error = cluster.restore(target).unwrap_err();
        assert!(
            error.contains("checksum mismatch")
                && error.contains("nearest restorable point is revision 8"),
            "{error}"
        );
    }
    assert!(cluster.verify(0)[0].is_err());
    fs::remove_file(second).unwrap();
    assert!(cluster.restore(Target::Latest).unwrap_err().contains("is missing"));
    assert_eq!(cluster.catalog().unwrap().missing_objects().len(), 1);
    flip_bit(&cluster.objects(BASE_DIR)[0]);
    assert!(cluster.restore(Target::Point(1)).unwrap_err().contains("checksum mismatch"));
}

#[test]
fn lost_base_snapshot_is_replaced() {
    let mut cluster = Cluster::start(1, LONG);
    cluster.members[0] = None;
    cluster.objects(BASE_DIR).iter().for_each(|part| fs::remove_file(part).unwrap());
    assert!(cluster.restore(Target::Latest).is_err());
    cluster.members[0] = Some(cluster.member(0));
    cluster.write(1);
    cluster.wait_archived();
}

#[test]
fn retention_deletes_objects_while_a_reader_sees_no_damage() {
    let mut cluster = Cluster::start(1, Duration::from_secs(1));
    let oldest = [cluster.objects(BASE_DIR).remove(0), cluster.objects(LOG_DIR).remove(0)];
    wait("the oldest objects are deleted", || {
        cluster.write(1);
        assert_eq!(cluster.catalog().unwrap().missing_objects(), []);
        oldest.iter().all(|path| !path.exists())
    });

    cluster.wait_archived();
    cluster.members.clear();
    assert_eq!(cluster.restore(Target::Latest), Ok(cluster.revision()));
}

#[test]
fn points_and_times_stay_restorable_with_an_outdated_corrupt_or_missing_manifest() {
    let mut cluster = Cluster::start(1, LONG);
    let manifest = cluster.archive.join(Manifest::NAME);
    let outdated = fs::read(&manifest).unwrap();
    cluster.write(30);
    let time_ms = pause();
    cluster.write(1);
    cluster.wait_archived();
    cluster.members.clear();

    for (contents, is_lost) in
        [(Some(&outdated[..]), false), (Some(&outdated[1..]), true), (None, true)]
    {
        contents
            .map_or_else(|| fs::remove_file(&manifest), |contents| fs::write(&manifest, contents))
            .unwrap();
        assert_eq!(Contents::read(&*cluster.store()).unwrap().unwrap().is_manifest_lost, is_lost);
        assert_eq!(cluster.restore(Target::Point(12)), Ok(12));
        assert_eq!(cluster.restore(Target::Time(time_ms)), Ok(31));
        assert_eq!(cluster.restore(Target::Latest), Ok(32));
    }
}

#[test]
fn copy_with_a_later_manifest_restores_its_last_complete_point() {
    let mut cluster = Cluster::start(1, LONG);
    cluster.write(3);
    cluster.wait_archived();
    let copied = cluster.objects(LOG_DIR);
    cluster.write(20);
    cluster.wait_archived();
    cluster.members.clear();

    cluster
        .objects(LOG_DIR)
        .iter()
        .filter(|path| !copied.contains(path))
        .try_for_each(fs::remove_file)
        .unwrap();
    assert_eq!(cluster.restore(Target::Latest), Ok(4));
    assert_eq!(cluster.catalog().unwrap().unrestorable_end().map(|end| end.point), Some(24));
}

#[test]
fn prune_keeps_the_base_snapshot_that_replaces_a_lost_one() {
    let mut cluster = Cluster::start(1, LONG);
    cluster.add_base();
    cluster.members.clear();
    fs::remove_file(&cluster.objects(BASE_DIR)[1]).unwrap();

    assert!(
        prune(&*cluster.store(), 0).unwrap_err().to_string().contains("latest restorable point")
    );
    assert_eq!(cluster.restore(Target::Latest), Ok(21));
}

#[test]
fn prune_deletes_before_it_writes_to_a_full_archive() {
    /// Accepts only empty objects until one is deleted.
    struct Full(Arc<dyn Store>, AtomicU64);

    impl Full {
        fn check(&self, contents: &Bytes) -> Result<(), StoreError> {
            if contents.is_empty() || self.1.load(SeqCst) > 0 {
                Ok(())
            } else {
                Err(StoreError::Directory {
                    action: "write to",
                    path: PathBuf::new(),
                    error: std::io::ErrorKind::StorageFull.into(),
                })
            }
        }
    }

    impl Store for Full {
        fn put(&self, name: &str, contents: Bytes) -> Result<(), StoreError> {
            self.check(&contents).and_then(|()| self.0.put(name, contents))
        }

        fn put_if(
            &self,
            name: &str,
            contents: Bytes,
            expected: Option<&Version>,
        ) -> Result<Option<Version>, StoreError> {
            self.check(&contents).and_then(|()| self.0.put_if(name, contents, expected))
        }

        fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
            self.0.get(name)
        }

        fn get_versioned(&self, name: &str) -> Result<Option<(Bytes, Version)>, StoreError> {
            self.0.get_versioned(name)
        }

        fn list(&self, dir: &str) -> Result<Vec<String>, StoreError> {
            self.0.list(dir)
        }

        fn delete(&self, name: &str) -> Result<(), StoreError> {
            self.1.fetch_add(1, SeqCst);
            self.0.delete(name)?;
            assert_eq!(Contents::read(&*self.0)?.unwrap().catalog.missing_objects(), []);
            Ok(())
        }

        fn clock_ms(&self) -> Option<std::ops::RangeInclusive<u64>> {
            None
        }
    }

    let mut cluster = Cluster::start(1, LONG);
    cluster.add_base();
    cluster.members.clear();

    let full = Full(cluster.store(), AtomicU64::new(0));
    assert!(prune(&full, LONG.as_millis() as u64).unwrap_err().to_string().contains("--retention"));
    assert!(prune(&full, 0).unwrap() > 1);
    assert_eq!(cluster.objects(BASE_DIR).len(), 1);
    assert_eq!(cluster.restore(Target::Latest), Ok(21));
}

#[test]
fn objects_are_compressed() {
    let dir = TempDir::new().unwrap();
    let store = Location::Directory(dir.path().to_owned()).open().unwrap();
    for payload in [vec![0; 1 << 20], b"/registry/pods/default/".repeat(1000)] {
        let object = format::encode_object("name", &payload);
        assert!(object.len() < payload.len() / 10);
        store.put("name", object).unwrap();
        assert_eq!(format::read_payload(&*store, "name").unwrap(), payload);
    }
}

#[test]
fn stopping_member_uploads_its_last_writes() {
    let mut cluster = Cluster::start(2, LONG);
    cluster.write(20);
    cluster.members.clear();
    wait("the last upload", || cluster.restore(Target::Latest) == Ok(21));
}

#[test]
fn base_snapshot_after_a_damaged_segment_is_restorable() {
    let mut cluster = Cluster::start(1, Duration::from_secs(8));
    cluster.write(5);
    wait("another base snapshot", || {
        cluster.catalog().unwrap().runs()[0].bases.last().unwrap().moment.point == 6
    });
    cluster.members.clear();
    cluster.objects(LOG_DIR).iter().for_each(|segment| flip_bit(segment));
    assert_eq!(cluster.restore(Target::Point(6)), Ok(6));
}
