//! The options with which a reading command takes stored data instead of a cluster.

use clap::Args;
use std::path::PathBuf;

/// The help of every argument that names a source.
pub const SOURCE_HELP: &str = "A snapshot file, a data directory, or the archive of a continuous \
    backup, also of Go etcd or Java ZooKeeper. It is only read, and its server may be running";

#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Reading without a server")]
pub struct SourceArgs {
    #[arg(long, value_name = "SOURCE", help = SOURCE_HELP, global = true)]
    pub source: Option<String>,
    /// Read the source at this revision, zxid or time [default: its end]
    #[arg(long, value_name = "POINT", global = true)]
    pub at: Option<String>,
    #[command(flatten)]
    pub options: SourceOptions,
}

/// The parts of a source that its name does not determine.
#[derive(Args, Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceOptions {
    /// Use only this timeline of an archive. Required if several have the revision or zxid
    #[arg(long, value_name = "NUMBER", global = true)]
    pub timeline: Option<u64>,
    /// The separate --wal-dir or dataLogDir of a data directory
    #[arg(long, visible_alias = "data-log-dir", value_name = "DIR", global = true)]
    pub wal_dir: Option<PathBuf>,
}

impl SourceArgs {
    /// Returns the source, if there is one. Fails if the other options would have no effect.
    pub fn name(&self) -> anyhow::Result<Option<&str>> {
        if self.source.is_none() && (self.at.is_some() || self.options != SourceOptions::default())
        {
            anyhow::bail!("--at, --timeline and --wal-dir apply only to a source; add --source");
        }
        Ok(self.source.as_deref())
    }
}
