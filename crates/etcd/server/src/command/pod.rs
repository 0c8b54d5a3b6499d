//! The configuration and the start of a member under `quorate pod`, which chooses the member's
//! identity.

use super::error::ConfigError;
use super::sources::{self, CommandLine};
use super::{environment, exit, help, report_error};
use crate::cluster::managed::peer_url;
use crate::{ClusterState, Config, FatalError, StartError, StartOrFatalError};
use etcd_wire::bootstrap::MemberSpec;
use reconciler::Start;
use std::process::ExitCode;

pub use crate::cluster::managed::PeerUrlError;

/// The flags that the pod sets, or that would override its decisions.
const RESERVED_FLAGS: [&str; 13] = [
    "name",
    "initial-advertise-peer-urls",
    "initial-cluster",
    "initial-cluster-state",
    "initial-cluster-token",
    "force-new-cluster",
    "found-anew",
    "discovery",
    "discovery-srv",
    "discovery-token",
    "discovery-endpoints",
    "config-file",
    "wal-dir",
];

/// Reads etcd's flags and variables, and starts logging. Prints any error.
pub fn load(arguments: &[String], name: &str, host: &str) -> Result<Config, ExitCode> {
    let invalid = |message| report_error(&ConfigError::Invalid(message));
    let read = |arguments: &[String]| match sources::read(arguments, environment())
        .map_err(|error| report_error(&error))?
    {
        CommandLine::Member(values) => Ok(values),
        CommandLine::Help | CommandLine::Version => {
            print!("{}", help::text());
            Err(ExitCode::SUCCESS)
        }
    };
    let values = read(arguments)?;
    if let Some(flag) = RESERVED_FLAGS
        .into_iter()
        .find(|&flag| values.is_set(flag) || flag == "config-file" && values.is_from_file())
    {
        return Err(invalid(format!(
            "--{flag} is not supported by `quorate pod`, which manages the member's identity and \
             keeps its data on one volume; remove the flag or its ETCD_ variable"
        )));
    }
    let url = peer_url(&values.urls("listen-peer-urls"), host)
        .map_err(|error| invalid(error.to_string()))?;
    let identity = [
        format!("--name={name}"),
        format!("--initial-advertise-peer-urls={url}"),
        format!("--initial-cluster={name}={url}"),
    ];
    super::load(read(&[&identity, arguments].concat())?).map_err(|error| report_error(&error))
}

/// Sets the initial cluster. Only [`Start::Bootstrap`] can create a cluster, whatever the data
/// directory contains.
pub fn configure(config: &mut Config, start: &Start) -> Result<(), PeerUrlError> {
    config.initial_cluster_state = ClusterState::Existing;
    match start {
        Start::Bootstrap(lineage) => {
            config.initial_cluster_state = ClusterState::New;
            config.initial_cluster_token = format!("{:x}", lineage.id);
        }
        Start::Join { hosts, .. } => {
            for host in hosts {
                let peer_urls = vec![peer_url(&config.initial_advertise_peer_urls, host)?];
                config.initial_cluster.push(MemberSpec { name: host.clone(), peer_urls });
            }
        }
        Start::Resume => {}
    }
    Ok(())
}

/// The reason why a member must join again under a new ID.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rejoin {
    Removed,
    /// The first start did not complete, so the data directory has no data.
    NeverStarted,
}

/// Runs the member until a signal stops it.
pub fn serve(config: Config, rejoin: impl FnOnce(Rejoin) -> ExitCode) -> ExitCode {
    super::serve(config, |failure| {
        let reason = match failure {
            StartOrFatalError::Stop(FatalError::Removed) => Rejoin::Removed,
            StartOrFatalError::Start(
                StartError::Joining(_) | StartError::AlreadyBootstrapped { .. },
            ) => Rejoin::NeverStarted,
            _ => return exit::report(failure),
        };
        tracing::warn!("this pod will request to join as a new member: {failure}");
        rejoin(reason)
    })
}
