//! Uncached reads, mirrored files and the scrub of the WAL.

use crate::workload::{IDENTITY, SMALL, State, Writer, remove_compacted};
use consensus::{HardState, Position};
use std::fs;
use storage::scrub::{Mirror, ScrubError, Scrubber};
use storage::{Disk, DurablePosition, Log, replace_file};

fn scrubber() -> Scrubber<'static> {
    Scrubber::new(|_| true)
}

fn filled_log(disk: &Disk) -> Log {
    let mut log = Log::create(disk, SMALL, IDENTITY, Position::ZERO, HardState::default()).unwrap();
    let mut state = State::new();
    let mut writer = Writer::new(1);
    while disk.list("log").unwrap().len() < 4 {
        let persist = writer.next(&state, 0);
        state.apply(&persist);
        log.write(&[persist]).unwrap();
    }
    log.sync().unwrap();
    log
}

#[test]
fn uncached_reads_need_no_alignment() {
    let dir = tempfile::tempdir().unwrap();
    let bytes: Vec<u8> = (0..10_000).map(|number| (number % 251) as u8).collect();
    fs::write(dir.path().join("file"), &bytes).unwrap();
    let file = scrubber().open(&Disk::real(dir.path()), "file").unwrap();
    for (offset, length) in
        [(0, 0), (0, 4096), (4095, 2), (7, 20_000), (9_999, 5), (10_000, 5), (50_000, 5)]
    {
        let mut buffer = vec![0; length];
        let count = file.read_at(offset as u64, &mut buffer).unwrap();
        assert_eq!(buffer[..count], bytes[offset.min(10_000)..(offset + length).min(10_000)]);
    }
}

#[test]
fn mirror_restores_the_latest_version_unless_the_files_were_removed_on_purpose() {
    let dir = tempfile::tempdir().unwrap();
    let [a, b] = ["a", "b"].map(|name| dir.path().join(name));
    fs::write(&a, "1").and_then(|()| fs::write(&b, "1")).unwrap();
    let mirror = Mirror::new(Disk::real(dir.path()), &["a", "b"]);
    mirror.load();
    replace_file(&mirror.disk(), "temp", "a", b"2").unwrap();
    assert_eq!(mirror.scrub(&mut scrubber(), &[]).unwrap(), None);

    fs::write(&a, "3").and_then(|()| fs::remove_file(&b)).unwrap();
    assert_eq!(mirror.scrub(&mut scrubber(), &["b"]).unwrap().unwrap().file, "a");
    assert_eq!(mirror.scrub(&mut scrubber(), &[]).unwrap().unwrap().file, "b");
    assert_eq!([&a, &b].map(|path| fs::read_to_string(path).unwrap()), ["2", "1"]);

    fs::remove_file(&a).and_then(|()| fs::remove_file(&b)).unwrap();
    assert!(matches!(mirror.scrub(&mut scrubber(), &[]), Err(ScrubError::Incomplete(_))));
    assert!(!a.exists());
}

#[test]
fn mirror_never_modifies_a_backup_that_replaced_its_files() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Disk::real(dir.path());
    for path in ["live/a", "live/b", "backup/a", "backup/b"] {
        disk.create_dir(&path[..path.len() - 2])
            .and_then(|()| fs::write(dir.path().join(path), path))
            .unwrap();
    }
    let mirror = Mirror::new(disk.clone(), &["live/a", "live/b"]);
    mirror.load();
    disk.rename("live", "old").and_then(|()| disk.rename("backup", "live")).unwrap();
    assert!(mirror.scrub(&mut scrubber(), &[]).is_err());
    replace_file(&mirror.disk(), "live/temp", "live/a", b"new").unwrap();
    assert!(mirror.scrub(&mut scrubber(), &[]).is_err());
    assert_eq!(fs::read(dir.path().join("live/b")).unwrap(), b"backup/b");
}

#[test]
fn scrub_finds_a_corrupt_truncated_or_missing_segment() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Disk::real(dir.path());
    let log = filled_log(&disk);
    for name in disk.list("log").unwrap() {
        let path = dir.path().join("log").join(&name);
        let bytes = fs::read(&path).unwrap();
        let flipped = |at: usize| Some([&bytes[..at], &[bytes[at] ^ 1], &bytes[at + 1..]].concat());
        for damaged in [flipped(40), flipped(519), flipped(540), Some(bytes[..512].to_vec()), None]
        {
            damaged
                .map_or_else(|| fs::remove_file(&path), |bytes| fs::write(&path, bytes))
                .unwrap();
            let result = log.plan_scrub().run(&mut scrubber());
            assert!(
                matches!(&result, Err(ScrubError::Damaged(damage)) if damage.file.ends_with(&name)),
                "{name}: {result:?}"
            );
        }
        fs::write(&path, bytes).unwrap();
    }
    log.plan_scrub().run(&mut scrubber()).unwrap();
}

#[test]
fn scrub_rewrites_a_corrupt_summary() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = filled_log(&Disk::real(dir.path()));
    let path = dir.path().join(storage::LOG_SUMMARY);
    let original = fs::read(&path).unwrap();
    assert_eq!(log.scrub_summary().unwrap(), None);
    fs::write(&path, "corrupt").unwrap();
    assert!(log.scrub_summary().unwrap().is_some());
    assert_eq!(fs::read(&path).unwrap(), original);
}

#[test]
fn scrub_ignores_segments_that_the_log_removes_meanwhile() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Disk::real(dir.path());
    let mut log = filled_log(&disk);
    let plan = log.plan_scrub();
    let last = log.last();
    log.compact(last.index, &DurablePosition::assume_durable(last)).unwrap();
    remove_compacted(&mut log).unwrap();
    assert_eq!(disk.list("log").unwrap().len(), 1);
    plan.run(&mut scrubber()).unwrap();
    log.reset_to(Position::new(last.epoch, last.index + 1)).unwrap();
    plan.run(&mut scrubber()).unwrap();
}

#[test]
fn incomplete_part_does_not_skip_the_rest_of_a_pass() {
    let mut has_run = false;
    let result =
        storage::scrub::and_then_scrub(Err(ScrubError::Incomplete("first".to_owned())), || {
            has_run = true;
            Ok(())
        });
    assert!(has_run && matches!(result, Err(ScrubError::Incomplete(_))));
}

#[test]
fn errors_of_direct_reads_count_as_unreadable() {
    use rustix::io::Errno;
    let errors = [Errno::IO, Errno::NODATA, Errno::ILSEQ, Errno::NOMEM];
    assert_eq!(
        errors.map(|errno| storage::is_unreadable(&errno.into())),
        [true, true, true, false]
    );
}
