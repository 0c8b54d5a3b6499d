//! The repair history, and the files that are set aside.

use std::fs;
use std::time::Duration;
use storage::Disk;
use storage::repair::{self, Component, Damage, REPAIRS_MAX, RepairError};

const NOW: Duration = Duration::from_secs(1_000_000);

fn damage() -> Damage {
    Damage::new(Component::Log, "log/1", "bad checksum")
}

#[test]
fn a_report_lasts_until_its_repair_begins() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Disk::real(dir.path());
    assert!(repair::report(&disk, &damage(), NOW).unwrap());
    assert!(!repair::report(&disk, &damage(), NOW).unwrap());
    repair::finish(&disk, Component::DataFile).unwrap();
    assert_eq!(repair::reported(&disk), [damage()]);
    repair::begin(&disk, &damage(), NOW).unwrap();
    assert_eq!(repair::reported(&disk), []);
}

#[test]
fn repairs_are_limited_per_day_and_resuming_is_free() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Disk::real(dir.path());
    for _ in 0..REPAIRS_MAX {
        repair::begin(&disk, &damage(), NOW).unwrap();
        repair::begin(&disk, &damage(), NOW).unwrap();
        repair::finish(&disk, Component::Log).unwrap();
    }
    assert!(matches!(repair::begin(&disk, &damage(), NOW), Err(RepairError::TooMany { .. })));
    assert!(matches!(repair::rewritten(&disk, &damage(), NOW), Err(RepairError::TooMany { .. })));
    repair::begin(&disk, &damage(), NOW + Duration::from_secs(24 * 3600)).unwrap();
}

#[test]
fn intermittent_damage_counts_toward_the_limit() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Disk::real(dir.path());
    for count in 0..=REPAIRS_MAX {
        assert!(repair::report(&disk, &damage(), NOW).unwrap());
        assert_eq!(
            repair::check_limit(&disk, &repair::history(&disk), &damage(), NOW).is_ok(),
            count < REPAIRS_MAX
        );
        repair::finish(&disk, Component::Log).unwrap();
    }
}

#[test]
fn a_corrupt_history_yields_only_genuine_records() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Disk::real(dir.path());
    let path = dir.path().join(repair::FILE);
    for _ in 0..3 {
        repair::rewritten(&disk, &Damage::new(Component::Log, "a\tb", "c\nd"), NOW).unwrap();
    }
    let genuine = repair::history(&disk);
    let bytes = fs::read(&path).unwrap();
    assert_eq!(genuine.len(), 3);
    for at in 0..bytes.len() {
        fs::write(&path, [&bytes[..at], &[bytes[at] ^ 1], &bytes[at + 1..]].concat()).unwrap();
        let records = repair::history(&disk);
        assert!(
            (1..3).contains(&records.len())
                && records.iter().all(|record| genuine.contains(record)),
            "byte {at}"
        );
    }
}

#[test]
fn only_the_newest_files_stay_set_aside() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Disk::real(dir.path());
    for name in ["a", "b", "c", "c"] {
        fs::write(dir.path().join(name), name).unwrap();
        repair::set_aside(&disk, name).unwrap();
    }
    repair::set_aside(&disk, "missing").unwrap();
    assert_eq!(disk.list("").unwrap(), ["corrupt-2-b.bad", "corrupt-4-c.bad"]);
}
