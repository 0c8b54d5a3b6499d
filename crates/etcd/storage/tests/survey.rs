//! The survey reports all damage to live data, and loses only what is damaged.

use crate::cleaner::{MANIFEST, clean, compact, fill, open};
use consensus::Rng;
use etcd_storage::layout::Layout;
use etcd_storage::{CleaningGoal, DataFileSurvey, SurveyedChange, SurveyedDirs};
use keyspace::{KeyChange, ReadValues, Revision};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use storage::Disk;

type Changes = BTreeMap<Revision, KeyChange>;

fn member(dir: &Path) -> Changes {
    let mut store = open(&Disk::real(dir));
    let mut rng = Rng::new(1);
    fill(&mut store, &mut rng, 100);
    compact(&mut store);
    clean(&store, CleaningGoal::Sparse).unwrap();
    fill(&mut store, &mut rng, 45);
    compact(&mut store);
    fill(&mut store, &mut rng, 10);
    store.machine.values().scan(Revision::default()).map(Result::unwrap).collect()
}

fn survey(dir: &Path) -> DataFileSurvey {
    SurveyedDirs::open(&Layout::of(dir), None, Disk::read_only).unwrap().unwrap().data_file.unwrap()
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir.join(MANIFEST).parent().unwrap()).unwrap();
    entries.map(|entry| entry.unwrap().path()).collect()
}

#[test]
fn every_change_is_recovered_or_reported_after_the_loss_of_any_sector() {
    let dir = tempfile::tempdir().unwrap();
    let expected = member(dir.path());
    assert_eq!(survey(dir.path()).verify().unwrap(), None);

    let mut lost_values = 0;
    for path in files(dir.path()) {
        let intact = fs::read(&path).unwrap();
        for start in (0..intact.len()).step_by(512) {
            let mut bytes = intact.clone();
            bytes[start..intact.len().min(start + 512)].fill(0xa5);
            fs::write(&path, bytes).unwrap();

            let survey = survey(dir.path());
            let mut found = BTreeMap::new();
            let findings =
                survey.changes(&mut |at, change| drop(found.insert(at, change))).unwrap();
            let is_unknown = |at: &Revision| {
                survey.is_outdated
                    || findings.unknown.as_ref().is_some_and(|range| range.contains(&at.main))
            };
            let mut is_complete = true;
            for (at, change) in &expected {
                match found.remove(at) {
                    Some(SurveyedChange::Intact(intact)) => assert_eq!(intact, *change),
                    Some(SurveyedChange::Lost(mark, checksum)) => {
                        assert!(
                            mark.key() == change.key() && checksum.unwrap().matches(*at, change)
                        );
                        lost_values += 1;
                        is_complete = false;
                    }
                    None => {
                        assert!(
                            is_unknown(at),
                            "{path:?} at {start}: revision {at} is lost silently"
                        );
                        is_complete = false;
                    }
                }
            }
            assert!(
                found.keys().all(is_unknown),
                "{path:?} at {start}: a compacted change is back"
            );
            assert!(is_complete || survey.verify().unwrap().is_some());
        }
        fs::write(&path, intact).unwrap();
    }
    assert!(lost_values > 20);
}

#[test]
fn search_finds_all_changes_without_the_manifest() {
    let dir = tempfile::tempdir().unwrap();
    let expected = member(dir.path());
    fs::remove_file(dir.path().join(MANIFEST)).unwrap();

    let survey = survey(dir.path());
    assert!(survey.head.is_none() && survey.verify().unwrap().is_some());
    let mut found = Changes::new();
    survey.search_changes(&mut |at, change| drop(found.insert(at, change))).unwrap();
    assert!(expected.iter().all(|(at, change)| found.get(at) == Some(change)));
}
