//! The command line of `quorate backup`.

use crate::{PruneArgs, RecoverArgs, VerifyArgs};
use anyhow::{Context, Result, anyhow};
use archive::{Product, Target};
use clap::{Args, Subcommand};
use etcd_client::OutputArgs;
use inspect::{parse_point, parse_target, parse_time};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Subcommand, Clone, Debug)]
pub enum BackupCommand {
    /// List the restorable ranges of time and of revisions or zxids, and the gaps between them
    List(ArchiveArgs),
    /// Replay the archive, and compare the state's hash with the one that the cluster recorded
    #[command(
        after_help = "Exit status: 0 if the archive is intact, 1 if it is damaged or too old, 2 if it could \
             not be checked."
    )]
    Verify(VerifyArgs),
    /// Write the state at a time, revision or zxid as an ordinary snapshot
    Restore(RestoreArgs),
    /// Write a deleted prefix or subtree back into the running cluster, also from a snapshot
    Recover(Box<RecoverArgs>),
    /// Have the cluster upload a base snapshot now, and accept the loss of any missing object
    Snapshot(SnapshotArgs),
    /// Give the archive to a cluster that it rejects. The previous owner stops writing to it
    Adopt(AdoptArgs),
    /// Apply a shorter retention now, and delete the older points. The archive may be full, and the
    /// cluster stopped
    Prune(PruneArgs),
}

#[derive(Args, Clone, Debug)]
pub struct ArchiveArgs {
    /// The archive: a directory or s3://BUCKET/PREFIX. S3 is configured by the AWS_* environment
    /// variables
    pub(crate) url: String,
    #[command(flatten)]
    pub(crate) format: OutputArgs,
}

#[derive(Args, Clone, Debug)]
pub struct RestoreArgs {
    #[command(flatten)]
    pub(crate) archive: ArchiveArgs,
    #[command(flatten)]
    pub(crate) target: TargetArgs,
    /// The snapshot file to create [default: snapshot-REVISION.db for etcd, snapshot.ZXID for
    /// ZooKeeper]
    #[arg(short, long, value_name = "FILE")]
    pub(crate) output: Option<PathBuf>,
}

#[derive(Args, Clone, Debug)]
pub struct SnapshotArgs {
    #[command(flatten)]
    pub(crate) archive: ArchiveArgs,
    /// Maximum time to wait for the snapshot
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "1h")]
    pub(crate) timeout: Duration,
}

#[derive(Args, Clone, Debug)]
pub struct AdoptArgs {
    #[command(flatten)]
    pub(crate) archive: ArchiveArgs,
    /// The id that a rejected member has printed in its log since its last start
    #[arg(long, value_name = "ID", value_parser = process_id)]
    pub(crate) member: u64,
    /// Maximum time to wait for that member
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "1m")]
    pub(crate) timeout: Duration,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct TargetArgs {
    #[command(flatten)]
    point: PointArgs,
    /// Use only this timeline. Required if several have the revision or zxid
    #[arg(long, value_name = "NUMBER")]
    pub(crate) timeline: Option<u64>,
}

#[derive(Args, Clone, Debug)]
#[group(required = true, multiple = false)]
struct PointArgs {
    /// A revision, a zxid or a time, as for the commands that read a source
    #[arg(long, value_name = "POINT", value_parser = parse_target)]
    at: Option<Target>,
    /// A time in RFC 3339, such as 2026-03-01T14:05:00Z, a time from a server's log, or a duration
    /// before now, such as "10m ago"
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    to_time: Option<u64>,
    /// An etcd revision. Its write is included
    #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(u64).range(1..))]
    to_revision: Option<u64>,
    /// A ZooKeeper zxid, in decimal or with 0x. Its transaction is included
    #[arg(long, value_name = "ZXID", value_parser = parse_point)]
    to_zxid: Option<u64>,
    /// The end of the archive
    #[arg(long)]
    latest: bool,
}

impl TargetArgs {
    pub(crate) fn has_point(&self) -> bool {
        let PointArgs { at, to_time, to_revision, to_zxid, latest } = self.point;
        latest || at.is_some() || to_time.or(to_revision).or(to_zxid).is_some()
    }

    pub(crate) fn target(&self, product: Product) -> Result<Target> {
        match (self.point.to_time, self.point.to_revision, self.point.to_zxid, product) {
            (Some(time_ms), ..) => Ok(Target::Time(time_ms)),
            (_, Some(point), _, Product::Etcd) | (_, _, Some(point), Product::ZooKeeper) => {
                Ok(Target::Point(point))
            }
            (_, Some(_), ..) => {
                Err(anyhow!("this is ZooKeeper data, which has no revisions; use --to-zxid"))
            }
            (_, _, Some(_), _) => {
                Err(anyhow!("this is etcd data, which has no zxids; use --to-revision"))
            }
            _ => Ok(self.point.at.unwrap_or(Target::Latest)),
        }
    }
}

pub(crate) fn duration(text: &str) -> Result<Duration> {
    archive::parse_duration(text).context("expected a duration such as 90s, 10m or 1d")
}

fn process_id(text: &str) -> Result<u64> {
    let id = u64::from_str_radix(text.trim(), 16).ok().filter(|id| *id != 0);
    id.context(
        "expected the hexadecimal id after --member in the log of a member whose backup fails",
    )
}
