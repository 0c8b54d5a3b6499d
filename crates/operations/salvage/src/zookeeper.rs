//! Verifies and salvages a ZooKeeper server: the newest valid snapshot, and every valid transaction
//! after it.

mod fragments;
mod replay;

use crate::args::{SalvageArgs, VerifyArgs};
use crate::output::OutputDir;
use crate::report::{HistoryEnd, Report};
use anyhow::{Result, anyhow, bail};
use cli::paths::resolved;
use consensus::{Position, StateMachine};
use replay::Replay;
use runtime::clock::wall;
use std::fs;
use std::path::Path;
use storage::repair::{Component, Damage};
use storage::{Disk, list_dir};
use znodes::{ConfigZnodeContent, Settings, Tree, epoch_floor};
use zookeeper_storage::{OpenError, PublishedSnapshot, Survey, write_salvaged};

pub(crate) const VERSION_DIR: &str = "version-2";
const CHUNK_BYTES: usize = 1 << 20;

pub(crate) fn verify(args: &VerifyArgs) -> Result<Report> {
    let survey = open(args)?;
    Ok(report(args, &survey, &Replay::run(load(&survey)?, &survey)?))
}

pub(crate) fn salvage(args: &SalvageArgs, output: &OutputDir) -> Result<Report> {
    if !args.initial_advertise_peer_urls.is_empty() {
        bail!("--initial-advertise-peer-urls applies only to etcd data; omit it");
    }
    let mut survey = open(&args.source)?;
    let mut replay = Replay::run(load(&survey)?, &survey)?;
    let mut report = report(&args.source, &survey, &replay);
    if !replay.gaps.is_empty() {
        survey.add_set_aside_logs(&Disk::read_only(
            args.source.wal_dir.as_ref().unwrap_or(&args.source.data_dir),
        ))?;
        replay = Replay::run(load(&survey)?, &survey)?;
    }
    if let Some(corrupt) = survey.corrupt_snapshots.first()
        && replay.gaps.first().is_some_and(|gap| gap.after < corrupt.position)
    {
        let snapshot = fragments::Snapshot::parse(&corrupt.body()?);
        if args.include_unverified {
            let verified = std::mem::replace(
                &mut replay,
                Replay::run(snapshot.restore(corrupt.position)?, &survey)?,
            );
            replay.distrust(corrupt.position, verified);
        } else {
            report.warnings.push(format!(
                "{} was not used; --include-unverified recovers its readable nodes",
                corrupt.file
            ));
        }
        replay.expect_paths(snapshot.paths(), corrupt.position);
    }
    // A new epoch keeps zxids increasing for clients that saw a lost transaction.
    let epoch = epoch_floor(survey.epoch.max(replay.end.epoch), wall()) + 1;
    if i32::try_from(epoch).is_err() {
        bail!(
            "epoch {epoch} is out of range; salvage a copy of the directory without its \
             acceptedEpoch file"
        );
    }
    let position = Position::new(epoch, 0);
    let (mut tree, mut salvage) = replay.finish(&survey, &mut report.warnings);
    tree.rebase(position, &ConfigZnodeContent::default());
    let mut cursor = tree.begin_snapshot();
    write_salvaged(
        &Disk::real(&output.staged()),
        position,
        std::iter::from_fn(|| cursor.next_chunk(CHUNK_BYTES)),
    )?;
    salvage.keys = tree.paths("/").len() as u64;
    salvage.revision = position.zxid().cast_signed();
    salvage.output = args.output.display().to_string();
    salvage.next_step = format!(
        "Start a standalone server with dataDir={}, without dataLogDir and server.N lines.",
        salvage.output
    );
    report.salvage = Some(salvage);
    Ok(report)
}

fn open(args: &VerifyArgs) -> Result<Survey> {
    let name = args.data_dir.display();
    let log_dir = args.wal_dir.as_ref().unwrap_or(&args.data_dir);
    let data = Disk::read_only(&args.data_dir);
    let log = Disk::read_only(log_dir);
    if let Some(process) = writer_of(&log_dir.join(VERSION_DIR)) {
        bail!("{} is in use by process {process}; stop the server first", log_dir.display());
    }
    let survey = Survey::read(&data, &log).map_err(|error| match error {
        OpenError::InUse { .. } => anyhow!("{error}; stop the server first"),
        _ => error.into(),
    })?;
    let names = list_dir(&data, VERSION_DIR)?.unwrap_or_default();
    let has_log = survey.synced.is_some() || names.iter().any(|name| name.starts_with("log."));
    let is_unused_output =
        survey.epoch == 0 && args.data_dir.join(zookeeper_storage::SALVAGED).exists();
    if args.wal_dir.is_none() && !has_log && !is_unused_output {
        bail!(
            "{name} has no transaction log; pass its dataLogDir as --data-log-dir, or {name} if it \
             has none"
        );
    }
    if resolved(log_dir) != resolved(&args.data_dir)
        && names.iter().any(|name| name.starts_with("log."))
    {
        bail!(
            "{name} contains transaction logs; omit --data-log-dir, or check whether the two are \
             swapped"
        );
    }
    Ok(survey)
}

/// Returns a process that has a file in `dir` open for writing. Java takes no lock.
fn writer_of(dir: &Path) -> Option<String> {
    let dir = resolved(dir);
    let is_writer = |link: fs::DirEntry| {
        fs::read_link(link.path()).is_ok_and(|file| file.starts_with(&dir))
            && link.metadata().is_ok_and(|link| !link.permissions().readonly())
    };
    let mut processes = fs::read_dir("/proc").ok()?.flatten();
    let writer = processes.find(|process| {
        fs::read_dir(process.path().join("fd")).is_ok_and(|links| links.flatten().any(is_writer))
    })?;
    Some(writer.file_name().to_string_lossy().into_owned())
}

fn load(survey: &Survey) -> Result<Tree> {
    let Some(snapshot) = &survey.snapshot else { return Ok(Tree::new(Settings::default())) };
    let mut reader = snapshot.read()?;
    let mut failure = None;
    let mut chunks =
        std::iter::from_fn(|| reader.next_chunk().map_err(|error| failure = Some(error)).ok()?);
    let tree = Tree::restore_with(Settings::default(), &mut chunks);
    if let Some(error) = failure {
        return Err(error.into());
    }
    let zxid = snapshot.position().zxid();
    tree.map_err(|error| {
        anyhow!(
            "snapshot.{zxid:x} is inconsistent: {error}; use a copy of the directory without it"
        )
    })
}

/// Corruption in data that a valid snapshot has replaced is only a warning.
fn report(args: &VerifyArgs, survey: &Survey, replay: &Replay) -> Report {
    let base = survey.snapshot.as_ref().map(PublishedSnapshot::position);
    let mut damage = survey.damage.clone();
    let mut obsolete = Vec::new();
    for snapshot in &survey.corrupt_snapshots {
        let list = if Some(snapshot.position) > base { &mut damage } else { &mut obsolete };
        list.push(Damage::new(Component::Snapshot, &snapshot.file, &snapshot.detail));
    }
    for range in &survey.log.corrupt {
        let is_obsolete = Some(range.after) < base
            && range
                .before
                .or(survey.synced)
                .is_some_and(|before| Some(before) <= base || replay.gaps.is_empty());
        let list = if is_obsolete { &mut obsolete } else { &mut damage };
        list.push(Damage::new(
            Component::Log,
            &range.file,
            format!("corrupt or truncated at byte {}", range.offset),
        ));
    }
    let version_dir = |dir: &Path| dir.join(VERSION_DIR).display().to_string();
    if base.is_none() {
        damage.push(Damage::new(
            Component::Snapshot,
            version_dir(&args.data_dir),
            "there is no valid snapshot; check that this is the dataDir",
        ));
    }
    for gap in &replay.gaps {
        let dir = version_dir(args.wal_dir.as_ref().unwrap_or(&args.data_dir));
        damage.push(Damage::new(
            Component::Log,
            dir,
            format!("transactions are missing {}", gap.lost_writes()),
        ));
    }
    let mut report = Report::new("zookeeper", &args.data_dir, damage);
    // A crash can leave currentEpoch behind the log, and startup then advances it.
    let current_epoch = survey.current_epoch.max(replay.end.epoch);
    report.history_end = Some(HistoryEnd { current_epoch, last_zxid: replay.end.zxid() });
    report.warnings.extend(
        obsolete.iter().map(|old| {
            format!("{}: {}; a later snapshot replaces this data", old.file, old.detail)
        }),
    );
    if survey.log.has_invalid_end && survey.synced.is_none() {
        report
            .warnings
            .push("the log ends with an interrupted write or with corrupt records".to_owned());
    }
    if replay.gaps.is_empty() && replay.digest_matches == Some(false) {
        report.warnings.push(
            "the tree does not match the leader's digest; compare it with the other servers"
                .to_owned(),
        );
    }
    report
}
