//! Verifies and salvages an etcd member.
//!
//! ```text
//!   data file ── history ──▶ working keyspace ── replay the WAL ──▶ new_member, without the lost values
//! ```
//!
//! The data file stores each change twice: with its value, and without it in the index. A change
//! whose value is lost gets a random placeholder, so that the WAL still replays with the original
//! revisions and versions.

mod history;
mod new_member;
mod replay;

use crate::args::{SalvageArgs, VerifyArgs};
use crate::output::OutputDir;
use crate::report::Report;
use anyhow::{Result, anyhow, bail};
use consensus::Entry;
use etcd_migrate::data_dir::{DataDirError, inspect_data_dir, resolve_wal_dir};
use etcd_storage::layout::{Contents, Layout, LayoutError, MEMBER};
use etcd_storage::{OpenError, SurveyedDirs};
use etcd_wire::url::Url;
use history::History;
use replay::Replay;
use storage::repair::{Component, Damage};
use storage::{Disk, LogSurvey};

pub(crate) fn verify(args: &VerifyArgs) -> Result<Report> {
    Ok(survey(args)?.2)
}

pub(crate) fn salvage(args: &SalvageArgs, output: &OutputDir) -> Result<Report> {
    if args.include_unverified {
        bail!("--include-unverified applies only to ZooKeeper data; omit it");
    }
    let parse = |url: &String| {
        Url::parse(url).map_err(|error| anyhow!("--initial-advertise-peer-urls: {error}"))
    };
    let peer_urls = args.initial_advertise_peer_urls.iter().map(parse).collect::<Result<_>>()?;
    let (dirs, mut log, mut report) = survey(&args.source)?;
    let set_aside = LogSurvey::set_aside_entries(&dirs.log, dirs.identity)?;
    if let Some(lost) = log.lost {
        let end = log.entries.last().map(|entry| entry.position);
        let is_dropped = |entry: &Entry| {
            entry.position.index > log.last && Some(entry.position) > end && entry.position <= lost
        };
        log.entries.extend(set_aside.iter().filter(|entry| is_dropped(entry)).cloned());
        if lost.index == u64::MAX {
            log.is_end_lost = true
        } else {
            log.last = log.last.max(lost.index)
        }
    }
    let scratch = Disk::real(&output.scratch());
    let history = History::recover(
        dirs.set_aside.iter().chain(&dirs.data_file).collect(),
        &log,
        &set_aside,
        &scratch,
    )?;
    if !history.has_all_leases {
        report.warnings.push(
            "leases without keys may be lost; their clients will see them as expired".to_owned(),
        );
    }
    let replay = Replay::run(history, &log, &output.scratch().join("working"))?;
    let mut salvage = new_member::write(
        replay,
        dirs.identity,
        peer_urls,
        &output.staged(),
        &mut report.warnings,
    )?;
    salvage.output = args.output.display().to_string();
    salvage.next_step = format!(
        "Start the member with --data-dir={}, and without the old --wal-dir. It is the only member \
         of a new cluster.",
        cli::text::shell_word(&salvage.output)
    );
    report.salvage = Some(salvage);
    Ok(report)
}

fn survey(args: &VerifyArgs) -> Result<(SurveyedDirs, LogSurvey, Report)> {
    let dirs = open(args)?;
    let log = LogSurvey::read(&dirs.log, dirs.identity)?;
    let mut damage = [&dirs.damage[..], &log.damage].concat();
    if let Some(file) = &dirs.data_file {
        damage.extend(file.verify()?);
    }
    let mut report_log = |detail| {
        damage.push(Damage { component: Component::Log, file: dirs.log.describe("log"), detail })
    };
    if log.lost.is_some() {
        report_log("an unfinished repair has dropped entries".to_owned());
    }
    if let Some(file) = dirs.data_file.as_ref().filter(|file| !file.is_outdated)
        && let Some(applied) = file.head.as_ref().map(|head| head.applied.index)
    {
        let first = log.entries.first().map_or(log.last + 1, |entry| entry.position.index);
        if first > applied + 1 {
            report_log(format!(
                "the WAL starts at index {first}, but the data file ends at index {applied}"
            ));
        } else if log.last < applied && !file.is_received {
            report_log(format!(
                "the WAL ends at index {}, before the data file's index {applied}",
                log.last
            ));
        }
    }
    let mut report = Report::new("etcd", &args.data_dir, damage);
    report.warnings.extend(
        dirs.corrupt_copies()
            .iter()
            .map(|file| format!("{file} is corrupt; the next start rewrites it")),
    );
    if log.is_end_lost && log.damage.is_empty() {
        report
            .warnings
            .push("the WAL ends with an interrupted write or with corrupt records".to_owned());
    }
    Ok((dirs, log, report))
}

fn open(args: &VerifyArgs) -> Result<SurveyedDirs> {
    let dir = &args.data_dir;
    let name = args.data_dir.display();
    let contents = match inspect_data_dir(dir) {
        Ok(Contents::Migrating) => {
            bail!("the migration of {name} was interrupted; start the member to complete it");
        }
        Err(DataDirError::Layout(LayoutError::Incomplete(_) | LayoutError::MemberDirectory(_))) => {
            None
        }
        contents => Some(contents?),
    };
    // The marker file, which normally reveals the layout, may be missing.
    let layout = if dir.join(MEMBER).is_dir() { Layout::current(dir) } else { Layout::of(dir) };
    let wal_dir = match &args.wal_dir {
        Some(wal_dir) => resolve_wal_dir(dir, wal_dir)?,
        None => None,
    };
    match SurveyedDirs::open(&layout, wal_dir.as_deref(), Disk::read_only) {
        Ok(Some(dirs)) => Ok(dirs),
        Ok(None) if contents == Some(Contents::GoEtcd) => {
            bail!("{name} contains Go etcd data; check it with `etcdutl snapshot status`")
        }
        Ok(None) => bail!(
            "{name} contains no member's data; specify an etcd --data-dir or a ZooKeeper dataDir"
        ),
        Err(error @ OpenError::InUse { .. }) => bail!("{error}; stop the member first"),
        Err(OpenError::WalDirRequired { log, .. }) => {
            bail!(
                "the WAL of {name} was in {log}; pass that directory or its copy as --wal-dir, or \
                 an empty one if it is lost"
            )
        }
        Err(error) => Err(error.into()),
    }
}

/// Whether the WAL has every entry in `first..=last`.
fn covers(log: &LogSurvey, first: u64, last: u64) -> bool {
    let count =
        log.entries.iter().filter(|entry| (first..=last).contains(&entry.position.index)).count();
    count as u64 == (last + 1).saturating_sub(first)
}
