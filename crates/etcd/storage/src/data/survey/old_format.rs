//! Surveys a data file of format 3, which could not be migrated or has not been yet.

use super::super::error::DataError;
use super::super::file::after;
use super::super::legacy::LegacyFile;
use super::{DataFileSurvey, Findings, Source, SurveyedChange, lease_ttls};
use keyspace::{Revision, SnapshotHead, row};
use std::collections::BTreeMap;
use storage::{Disk, Identity};

pub(super) fn open(disk: &Disk, identity: Identity, path: &str) -> DataFileSurvey {
    let open = || LegacyFile::open(disk, path, identity);
    let head = open().and_then(|file| file.head()).ok();
    let leases = open().and_then(|file| file.leases()).ok();
    DataFileSurvey {
        head: head.and_then(|head| SnapshotHead::decode(&head).ok()),
        is_outdated: false,
        is_received: open().and_then(|file| file.is_received()).unwrap_or(false),
        lease_ttls: lease_ttls(leases.iter().flatten()),
        has_all_leases: leases.is_some(),
        disk: disk.clone(),
        identity,
        source: Source::OldFormat(path.to_owned()),
    }
}

pub(super) fn verify(
    survey: &DataFileSurvey,
    path: &str,
    findings: &mut Findings,
) -> Result<(), DataError> {
    match LegacyFile::open(&survey.disk, path, survey.identity).and_then(|mut file| file.verify()) {
        Err(error) if error.damage().is_some() => {
            // redb's public API gives no access to the intact parts of a corrupt page.
            let advice = "Quorate 0.4.0 may salvage more of a file in this earlier format";
            findings.record(survey.disk.describe(path), format!("{error}. {advice}"));
            Ok(())
        }
        result => result,
    }
}

/// redb fails all reads after an error, so this opens the file again after each lost change.
pub(super) fn changes(
    survey: &DataFileSurvey,
    path: &str,
    visit: &mut dyn FnMut(Revision, SurveyedChange),
) -> Findings {
    let open = || LegacyFile::open(&survey.disk, path, survey.identity);
    let mut findings = Findings::default();
    let mut marks = BTreeMap::new();
    let has_all_marks = open().and_then(|file| {
        file.visit_marks(|at, mark| {
            marks.extend(row::decode_mark_as_change(at, mark).map(|mark| (at, mark)))
        })
    });

    let mut next = Revision::default();
    loop {
        let read = open().and_then(|file| {
            file.visit_changes(next, |at, change| {
                next = after(at);
                visit(at, SurveyedChange::Intact(change));
                true
            })
        });
        match marks.range(next..).next() {
            _ if read.is_ok() => return findings,
            Some((at, mark)) => {
                next = after(*at);
                visit(*at, SurveyedChange::Lost(mark.clone(), None));
            }
            None if has_all_marks.is_ok() => return findings,
            None => {
                let last = survey.head.as_ref().map_or(i64::MAX, |head| head.revision);
                findings.record_unknown(next.main.max(1), last);
                return findings;
            }
        }
    }
}
