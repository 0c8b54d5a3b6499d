//! The command line of `quorate zk copy`.

use super::place::Place;
use crate::local::{LocalTree, OpenSource};
use crate::options::{AuthCredentials, ConnectionArgs, identity};
use crate::security::{ClientProperties, SecurityArgs, use_krb5_conf};
use anyhow::{Result, bail};
use clap::{Args, ValueEnum};
use cli::source::SourceArgs;
use std::path::PathBuf;

#[derive(Args, Clone, Debug)]
pub struct CopyArgs {
    /// Source ensemble and optional subtree: HOST:PORT[,HOST:PORT...][/PATH]. Or a snapshot, data
    /// directory or archive: ./NAME[#/PATH], whose PATH defaults to that of the other side
    #[arg(value_parser = Place::parse)]
    pub from: Place,
    /// Target ensemble and optional subtree, or a new snapshot file, in the same formats
    #[arg(value_parser = Place::parse)]
    pub to: Place,
    /// Overwrite the data and ACLs of target nodes that differ from the source, or a target file
    #[arg(long)]
    pub(crate) overwrite: bool,
    /// Permanently delete target nodes that do not exist on the source, except ephemeral nodes and
    /// their ancestors
    #[arg(long)]
    pub delete: bool,
    /// Keep copying changes until Ctrl-C
    #[arg(long, conflicts_with = "dry_run")]
    pub follow: bool,
    /// Also copy quotas
    #[arg(long)]
    pub(crate) quotas: bool,
    /// Do not raise the target's sequence counters to the source's values
    #[arg(long)]
    pub(crate) no_counters: bool,
    /// Print the changes without writing anything
    #[arg(long)]
    pub dry_run: bool,
    /// Connect to this side without TLS
    #[arg(long, value_name = "SIDE", help_heading = "TLS")]
    pub plain: Option<CopySide>,
    /// Like --client-configuration, for the source only
    #[arg(long, value_name = "FILE", help_heading = "Source")]
    from_configuration: Option<PathBuf>,
    /// Like --jaas, for the source only
    #[arg(long, value_name = "FILE", help_heading = "Source")]
    from_jaas: Option<PathBuf>,
    /// Like --sasl, for the source only
    #[arg(
        long,
        value_name = "USER:PASSWORD",
        conflicts_with = "from_jaas",
        help_heading = "Source"
    )]
    from_sasl: Option<String>,
    /// Like --auth, for the source only
    #[arg(long, value_name = "SCHEME:CREDENTIALS", value_parser = identity, help_heading = "Source")]
    from_auth: Vec<AuthCredentials>,
    /// Like --client-configuration, for the target only
    #[arg(long, value_name = "FILE", help_heading = "Target")]
    to_configuration: Option<PathBuf>,
    /// Like --jaas, for the target only
    #[arg(long, value_name = "FILE", help_heading = "Target")]
    to_jaas: Option<PathBuf>,
    /// Like --sasl, for the target only
    #[arg(long, value_name = "USER:PASSWORD", conflicts_with = "to_jaas", help_heading = "Target")]
    to_sasl: Option<String>,
    /// Like --auth, for the target only
    #[arg(long, value_name = "SCHEME:CREDENTIALS", value_parser = identity, help_heading = "Target")]
    to_auth: Vec<AuthCredentials>,
}

impl CopyArgs {
    /// Checks the options that concern files, and loads the source if it is one.
    pub(crate) fn open_source(
        &self,
        shared: &ConnectionArgs,
        open: OpenSource,
    ) -> Result<Option<LocalTree>> {
        if shared.source.source.is_some() {
            bail!("copy does not accept --source: specify the source as FROM, such as ./snapshot");
        }
        if self.follow && (self.from.file().is_some() || self.to.file().is_some()) {
            bail!("--follow needs two running ensembles, and one side is a file");
        }

        let source =
            SourceArgs { source: self.from.file().map(str::to_owned), ..shared.source.clone() };
        match source.name() {
            Ok(name) => name.map(|_| open(&source).map(LocalTree::read_only)).transpose(),
            Err(_) => bail!("--at, --timeline and --wal-dir apply only if FROM is no ensemble"),
        }
    }

    /// Loads the settings for the source and the target. An option for one side replaces the shared
    /// options of its kind.
    pub(super) fn connection_args(&self, shared: &ConnectionArgs) -> Result<[ConnectionArgs; 2]> {
        let from = SecurityArgs {
            client_configuration: self.from_configuration.clone(),
            jaas: self.from_jaas.clone(),
            sasl: self.from_sasl.clone(),
        };
        let to = SecurityArgs {
            client_configuration: self.to_configuration.clone(),
            jaas: self.to_jaas.clone(),
            sasl: self.to_sasl.clone(),
        };
        let shared_properties = shared.security_args.properties(&ClientProperties::default())?;
        let from_properties = from.properties(&shared_properties)?;
        let to_properties = to.properties(&shared_properties)?;
        use_krb5_conf(&[&from_properties, &to_properties])?;
        let digest = shared.load_digest()?;
        let load = |side,
                    own: &SecurityArgs,
                    properties,
                    auth: &[AuthCredentials]|
         -> Result<ConnectionArgs> {
            let tls = (self.plain != Some(side)).then_some(&shared.encryption);
            let security = own.load_side(&shared.security_args, tls, properties)?;
            let args = ConnectionArgs { security, digest: digest.clone(), ..shared.clone() };
            Ok(if auth.is_empty() {
                args
            } else {
                ConnectionArgs { digest: None, auth: auth.to_vec(), ..args }
            })
        };
        Ok([
            load(CopySide::From, &from, from_properties, &self.from_auth)?,
            load(CopySide::To, &to, to_properties, &self.to_auth)?,
        ])
    }
}

/// One of the two ensembles.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub enum CopySide {
    From,
    To,
}
