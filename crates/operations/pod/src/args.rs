//! Command-line arguments. Each has a variable, so that a command in a pod needs none.

use anyhow::{Context, Result};
use archive::Target;
use clap::{Args, Subcommand};
use reconciler::PodNames;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Subcommand, Debug)]
pub enum PodCommand {
    /// Run an etcd member that bootstraps, joins or replaces its old identity
    Etcd {
        #[command(flatten)]
        member: MemberArgs,
        /// Enable authentication, with this file's content as the password of root, unless it is
        /// already enabled
        #[arg(long, env = "QUORATE_POD_ROOT_PASSWORD_FILE", value_name = "FILE")]
        root_password_file: Option<PathBuf>,
        /// etcd flags, after --. ETCD_* variables also apply
        #[arg(last = true)]
        flags: Vec<String>,
    },
    /// Run a ZooKeeper server that bootstraps, joins or replaces its old identity
    Zookeeper {
        #[command(flatten)]
        member: MemberArgs,
        /// A zoo.cfg without server lines
        config: PathBuf,
    },
    /// Show the state of each pod
    #[command(
        after_help = "Exit status: 0 if all pods of the desired size are ready and form one cluster, 1 \
             otherwise."
    )]
    Status {
        #[command(flatten)]
        set: SetArgs,
    },
    /// Wait until the members beyond the desired size are removed, so that their pods can be
    /// deleted
    Wait {
        #[command(flatten)]
        set: SetArgs,
        /// Maximum time to wait
        #[arg(long, default_value = "10m", value_parser = duration)]
        timeout: Duration,
    },
    /// Continue with this pod's data after a majority has lost its volumes. Writes that it had not
    /// received are lost
    Recover {
        #[command(flatten)]
        set: SetArgs,
        #[command(flatten)]
        dir: DirArg,
        /// Comma-separated pods that cannot be started, and whose volumes are lost for good
        #[arg(long, value_name = "PODS", value_delimiter = ',')]
        lost: Vec<String>,
        /// Remove all other members. Without this flag, only print the plan
        #[arg(long)]
        yes: bool,
    },
}

/// How to reach the pods of the StatefulSet.
#[derive(Args, Clone, Debug)]
pub struct SetArgs {
    /// This pod's name, such as etcd-0. For status and wait, the name of any pod
    #[arg(long, env = "QUORATE_POD_NAME")]
    name: String,
    /// Full DNS name of the headless service, which must publish pods that are not ready
    #[arg(long, env = "QUORATE_POD_SERVICE", value_name = "DOMAIN")]
    service: String,
    /// Desired number of members, from 1 to 9
    #[arg(long, env = "QUORATE_POD_SIZE", required_unless_present = "size_file", value_parser = crate::sizes::parse)]
    pub(crate) size: Option<u8>,
    /// A file with the desired number of members, read again every second
    #[arg(long, env = "QUORATE_POD_SIZE_FILE", value_name = "FILE", conflicts_with = "size")]
    pub(crate) size_file: Option<PathBuf>,
    /// A file with the StatefulSet's replica count, which exceeds the size during a scale-down
    #[arg(long, env = "QUORATE_POD_REPLICAS_FILE", value_name = "FILE")]
    pub(crate) replicas_file: Option<PathBuf>,
    /// Port on which each pod serves its report, /livez and /readyz
    #[arg(long, env = "QUORATE_POD_PORT", default_value_t = 2390, value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) port: u16,
    /// Use TLS on that port, and verify the pods' certificates against this CA
    #[arg(long, env = "QUORATE_POD_CA_FILE", value_name = "FILE")]
    pub(crate) ca_file: Option<PathBuf>,
}

impl SetArgs {
    pub(crate) fn names(&self) -> Result<(PodNames, u8)> {
        Ok(PodNames::parse(&self.name, &self.service)?)
    }
}

#[derive(Args, Clone, Debug)]
pub struct DirArg {
    /// Directory for the pod's own files: on the data volume, outside the server's data directory
    #[arg(id = "dir", long, env = "QUORATE_POD_DIR", value_name = "DIR")]
    pub(crate) path: PathBuf,
}

#[derive(Args, Clone, Debug)]
pub struct MemberArgs {
    #[command(flatten)]
    pub(crate) set: SetArgs,
    #[command(flatten)]
    pub(crate) dir: DirArg,
    /// This pod's certificate, valid for NAME.DOMAIN
    #[arg(long, env = "QUORATE_POD_CERT_FILE", value_name = "FILE", requires_all = ["key_file", "ca_file"])]
    pub(crate) cert_file: Option<PathBuf>,
    /// The certificate's private key
    #[arg(long, env = "QUORATE_POD_KEY_FILE", value_name = "FILE", requires = "cert_file")]
    pub(crate) key_file: Option<PathBuf>,
    /// Give a new cluster the data of this backup archive. Has no effect once any pod has data
    #[arg(long, env = "QUORATE_POD_RESTORE_FROM", value_name = "URL")]
    pub(crate) restore_from: Option<String>,
    /// The time to restore, such as 2026-03-01T14:05:00Z [default: the end of the archive]
    #[arg(
        long,
        env = "QUORATE_POD_RESTORE_TO_TIME",
        value_name = "TIME",
        requires = "restore_from"
    )]
    restore_to_time: Option<String>,
    /// The revision or zxid to restore, in decimal or with 0x. Its write is included
    #[arg(long, env = "QUORATE_POD_RESTORE_TO_POINT", value_name = "REVISION_OR_ZXID", value_parser = inspect::parse_point)]
    #[arg(requires = "restore_from", conflicts_with = "restore_to_time")]
    restore_to_point: Option<u64>,
    /// Restore only from this timeline. Required if several have the revision or zxid
    #[arg(
        long,
        env = "QUORATE_POD_RESTORE_TIMELINE",
        value_name = "NUMBER",
        requires = "restore_from"
    )]
    pub(crate) restore_timeline: Option<u64>,
}

impl MemberArgs {
    /// The options that select the point to restore, as they were given. Archives store a hash of
    /// this text.
    pub(crate) fn restore_selection(&self) -> String {
        let number =
            |number: Option<u64>| number.map(|number| number.to_string()).unwrap_or_default();
        let time = self.restore_to_time.as_deref().unwrap_or_default();
        format!("{time},{},{}", number(self.restore_to_point), number(self.restore_timeline))
    }

    pub(crate) fn restore_target(&self) -> Result<Target> {
        match &self.restore_to_time {
            Some(time) => inspect::parse_time(time).map(Target::Time),
            None => Ok(self.restore_to_point.map_or(Target::Latest, Target::Point)),
        }
    }
}

fn duration(text: &str) -> Result<Duration> {
    archive::parse_duration(text).context("expected a duration such as 90s or 10m")
}
