//! The configuration and the start of a server under `quorate pod`, which chooses the server lines.
//! Pod N is server N + 1.

use super::error::ConfigError;
use super::properties::{self, Property};
use super::sources::ConfiguredValues;
use super::{data_directory, report_error, server_flags};
use crate::membership::{stored_memberships, was_used_by_java};
use crate::server::managed::server_at;
use crate::{Config, StartError};
use consensus::{NodeId, Position};
use identity::PodName;
use reconciler::{PodNames, Start};
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use storage::{Disk, DiskError};
use zookeeper_wire::config::{Ensemble, Server};

/// The keys that the pod sets, or their prefixes.
const RESERVED_KEYS: [&str; 7] = [
    "server.",
    "group",
    "weight",
    "version",
    "dynamicConfigFile",
    "reconfigEnabled",
    "standaloneEnabled",
];

/// The directory in `dataDir` with all data.
pub const DATA: &str = "version-2";

/// The reason why the data directory of a stopped server could not be inspected or changed.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// A file or a directory is unreadable.
    #[error("cannot read {}: {error}", .path.display())]
    Read {
        /// The file or directory.
        path: PathBuf,
        /// The I/O error.
        error: std::io::Error,
    },
    /// An epoch file is corrupt.
    #[error("{} contains no epoch", .0.display())]
    NoEpoch(PathBuf),
    /// The configuration does not list this server.
    #[error("this server has no server.N line")]
    NoServerLine,
    /// The stored membership is unreadable.
    #[error("{0}")]
    Membership(StartError),
    /// A file could not be written.
    #[error("{0}")]
    Write(DiskError),
}

/// Reads zoo.cfg, writes `myid`, and starts logging. Prints any error.
pub fn load(path: &Path, names: &PodNames, ordinal: u8, size: u8) -> Result<Config, ExitCode> {
    let mut config = values(path, names, ordinal, size)
        .and_then(super::load)
        .map_err(|error| report_error(&error))?;
    if config.data_log_dir != config.data_dir {
        let message = "dataLogDir is not supported by `quorate pod`, which keeps the data on one volume; \
             remove the key";
        return Err(report_error(&ConfigError::Validation(message.to_owned())));
    }
    // The pod's own name may not resolve yet, or resolve to its predecessor's address.
    config.quorum_listen_on_all_ips = true;
    config.pod = PodName::parse(&names.host(ordinal));
    // The data directory has the membership, and zoo.cfg stays as it is.
    config.reconfig.iter_mut().for_each(|reconfig| reconfig.file = None);
    Ok(config)
}

fn values(
    path: &Path,
    names: &PodNames,
    ordinal: u8,
    size: u8,
) -> Result<ConfiguredValues, ConfigError> {
    let mut keys = properties::load(path)?;
    let flags = || server_flags(path.parent());
    let values = ConfiguredValues::from_properties(path, keys.clone(), flags()?)?;
    if let Some(reserved) =
        keys.iter().find(|property| RESERVED_KEYS.iter().any(|key| property.key.starts_with(key)))
    {
        let message = format!(
            "{} is not supported by `quorate pod`, which manages the membership; remove it",
            reserved.key
        );
        return Err(values.error_at(reserved.line, message));
    }

    if !values.is_set("dataDir") {
        return Err(values.missing("dataDir", "set it to a directory on the pod's volume"));
    }
    let data_dir = Path::new(values.text("dataDir"));
    write_id(data_dir, id(ordinal))?;

    if values.is_set("quorumListenOnAllIPs") && !values.is_true("quorumListenOnAllIPs") {
        return Err(values.invalid(
            "quorumListenOnAllIPs",
            "must be true under `quorate pod`, because a pod's DNS record can be stale",
        ));
    }

    // Without a client address, the port can change, and Curator keeps its connect string instead
    // of using the pods' names.
    let line = |ordinal| (id(ordinal), format!("{}:2888:3888", names.host(ordinal)));
    let is_pod = |server: &Server| {
        server.addresses.iter().any(|address| names.ordinal(&address.host).is_some())
    };
    let mut lines: Vec<(u64, String)> = Vec::new();
    if has_data(data_dir).map_err(|error| ConfigError::DataDir(error.to_string()))? {
        match stored_memberships(data_dir)
            .map_err(|error| ConfigError::DataDir(error.to_string()))?
            .all
            .first()
        {
            // Java does not update the stored membership. With an outdated one, this server could
            // lead a second ensemble.
            Some(stored)
                if !stored.servers.keys().map(|id| id.0).eq((0..size).map(id))
                    && was_used_by_java(data_dir, data_dir) =>
            {
                return Err(ConfigError::DataDir(format!(
                    "Java ZooKeeper has used {} since Quorate stored a membership of {} servers \
                     there, and the size is now {size}. If Java last ran with {size} servers, \
                     remove {DATA}/quorate.servers there. Otherwise scale to the earlier size",
                    data_dir.display(),
                    stored.servers.len()
                )));
            }
            // The volumes were copied to another StatefulSet, which must not contact the original.
            Some(stored) if !stored.servers.values().any(is_pod) => {
                lines.extend(
                    stored
                        .servers
                        .keys()
                        .filter_map(|id| u8::try_from(id.0.checked_sub(1)?).ok())
                        .map(line),
                );
            }
            Some(stored) => {
                lines.extend(stored.servers.iter().map(|(id, server)| (id.0, server.to_string())))
            }
            // Java ZooKeeper wrote the data, with a server for each pod.
            None => lines.extend((0..size).map(line)),
        }
    } else {
        // An interrupted first start may have stored a membership.
        if data_dir.join(DATA).exists() {
            store_membership(data_dir, "")
                .map_err(|error| ConfigError::DataDir(error.to_string()))?;
        }
    }

    if !lines.iter().any(|(listed, _)| *listed == id(ordinal)) {
        lines.push(line(ordinal));
    }

    let servers = lines.into_iter().map(|(id, line)| (format!("server.{id}"), line));
    let switches = [("reconfigEnabled", "true"), ("standaloneEnabled", "false")]
        .map(|(key, value)| (key.into(), value.into()));
    keys.extend(servers.chain(switches).map(|(key, value)| Property { key, value, line: 0 }));
    ConfiguredValues::from_properties(path, keys, flags()?)
}

fn id(ordinal: u8) -> u64 {
    u64::from(ordinal) + 1
}

fn write_id(data_dir: &Path, id: u64) -> Result<(), ConfigError> {
    match data_directory::myid(data_dir)? {
        Some(found) if found == id => Ok(()),
        Some(found) => Err(ConfigError::Validation(format!(
            "{} contains {found}, but this pod is server {id}: give the volume to the pod with the \
             ordinal of its id minus one",
            data_dir.join("myid").display()
        ))),
        None => {
            let disk = Disk::real(data_dir);
            let written = disk.create_dir("").map_err(|error| error.to_string()).and_then(|()| {
                storage::replace_file(&disk, "myid.tmp", "myid", format!("{id}\n").as_bytes())
                    .map_err(|error| error.to_string())
            });
            written.map_err(|error| {
                ConfigError::DataDir(format!(
                    "cannot write myid in {}: {error}",
                    data_dir.display()
                ))
            })
        }
    }
}

fn store_membership(data_dir: &Path, text: &str) -> Result<(), DataDirError> {
    zookeeper_storage::write_servers(&Disk::real(data_dir), text.as_bytes())
        .map_err(DataDirError::Write)
}

/// Whether the server has accepted an epoch or has any transaction. A damaged file counts as data.
pub fn has_data(data_dir: &Path) -> Result<bool, DataDirError> {
    let dir = data_dir.join(DATA);
    let unreadable = |error| DataDirError::Read { path: dir.clone(), error };
    let entries = match fs::read_dir(&dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
        entries => entries.map_err(unreadable)?,
    };
    for entry in entries {
        let name = entry.map_err(unreadable)?.file_name().to_string_lossy().into_owned();
        let is_initial = match name.as_str() {
            "acceptedEpoch" | "currentEpoch" => matches!(epoch(data_dir, &name), Ok(0)),
            name => {
                name.split('.').take(2).eq(["snapshot", "0"])
                    || name.starts_with("quorate.")
                    || name.ends_with(".tmp")
            }
        };
        if !is_initial {
            return Ok(true);
        }
    }
    Ok(false)
}

fn epoch(data_dir: &Path, name: &str) -> Result<u64, DataDirError> {
    let path = data_dir.join(DATA).join(name);
    let text = storage::whole_file::read_to_string(&path)
        .map_err(|error| DataDirError::Read { path: path.clone(), error })?;
    text.trim().parse().map_err(|_| DataDirError::NoEpoch(path))
}

/// Lists the members for a server that joins. It follows their leader without a vote, because they
/// do not list it.
pub fn configure(config: &mut Config, names: &PodNames, start: &Start) {
    if let (Start::Join { hosts, .. }, Some(own)) = (start, config.own_server().cloned()) {
        let pods = hosts
            .iter()
            .filter_map(|host| Some((NodeId(id(names.ordinal(host)?)), server_at(&own, host))));
        config.ensemble.servers.extend(pods);
    }
}

/// Makes this server the only member of a restored data directory, which would otherwise pass for
/// Java's.
pub fn store_initial_membership(config: &Config, data_dir: &Path) -> Result<(), DataDirError> {
    store_membership(data_dir, &format!("{}\n", config.ensemble))
}

/// Durably makes the stopped server the only member. It may lack acknowledged writes, so its data
/// counts as restored.
pub fn recover(config: &Config) -> Result<(), DataDirError> {
    let own = config.own_server().ok_or(DataDirError::NoServerLine)?.clone();
    let stored = stored_memberships(&config.data_dir).map_err(DataDirError::Membership)?;
    // The version of the next epoch's start is later than that of any membership in the log.
    let epochs = stored
        .all
        .iter()
        .map(|ensemble| Position::from_zxid(ensemble.version.saturating_sub(1)).epoch);
    let next_epoch = epochs.fold(epoch(&config.data_dir, "acceptedEpoch")?, u64::max) + 1;
    let ensemble = Ensemble {
        servers: [(config.me(), own)].into(),
        version: Position::new(next_epoch, 0).zxid(),
        ..Ensemble::default()
    };
    zookeeper_storage::mark_restored(&Disk::real(&config.data_dir)).map_err(DataDirError::Write)?;
    store_membership(&config.data_dir, &format!("{ensemble}\n"))
}

/// Runs the server until a signal stops it.
pub fn serve(config: Config) -> ExitCode {
    super::serve(config)
}
