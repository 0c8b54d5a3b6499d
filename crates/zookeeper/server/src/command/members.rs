//! The ensemble's members: `server.N`, `group.N` and `weight.N`, in zoo.cfg itself or in the file
//! that `dynamicConfigFile` names (Java: `QuorumPeerConfig.parseDynamicConfig`).

use super::error::{ConfigError, KeySource};
use super::properties::{Property, load};
use super::sources::{ConfiguredValues, without_duplicates};
use crate::ReconfigSettings;
use consensus::Position;
use std::path::{Path, PathBuf};
use zookeeper_wire::config::Ensemble;

/// Reads and validates the membership. An empty one means standalone mode.
pub(super) fn ensemble(
    values: &ConfiguredValues,
    warnings: &mut Vec<String>,
) -> Result<Ensemble, ConfigError> {
    let ensemble = match dynamic_file(values)? {
        Some(path) => from_dynamic_file(&path, warnings)?,
        None => from_static_file(values)?,
    };
    if !values.is_true("multiAddress.enabled")
        && !is_reconfigured(values, &ensemble)
        && let Some((id, server)) =
            ensemble.servers.iter().find(|(_, server)| server.addresses.len() > 1)
    {
        let message = format!(
            "server.{}={server} has multiple addresses, which requires multiAddress.enabled=true",
            id.0
        );
        return Err(ConfigError::Validation(message));
    }

    let voters = ensemble.configuration().voters.len();
    let observers = ensemble.servers.len() - voters;
    let standalone_allowed = values.is_true("standaloneEnabled");
    match voters {
        0 if observers > 0 => Err(ConfigError::Validation(
            "all servers are observers: at least one must be a participant".to_owned(),
        )),
        0 if !standalone_allowed => Err(ConfigError::Validation(
            "standaloneEnabled=false requires a server.N line for each server".to_owned(),
        )),
        0 => Ok(Ensemble::default()),
        1 if standalone_allowed && observers > 0 => Err(ConfigError::Validation(
            "a single participant with observers requires standaloneEnabled=false".to_owned(),
        )),
        1 if standalone_allowed => {
            warnings.push(
                "only one server is configured, running in standalone mode; set \
                 standaloneEnabled=false to let others join"
                    .to_owned(),
            );
            Ok(Ensemble { servers: ensemble.servers, ..Ensemble::default() })
        }
        _ => {
            if voters == 2 {
                warnings.push(
                    "two participants cannot tolerate any failure; use three to tolerate one"
                        .to_owned(),
                );
            } else if voters % 2 == 0 {
                warnings.push(format!(
                    "{voters} participants tolerate no more failures than {}",
                    voters - 1
                ));
            }
            Ok(ensemble)
        }
    }
}

/// Whether these members form a quorum ensemble. If not, the server runs standalone, whichever
/// servers are listed (Java: `QuorumPeerConfig.isDistributed`).
pub(super) fn is_distributed(values: &ConfiguredValues, ensemble: &Ensemble) -> bool {
    !ensemble.servers.is_empty()
        && (!values.is_true("standaloneEnabled") || ensemble.configuration().voters.len() > 1)
}

/// Whether the ensemble has committed this membership in a reconfig, so that this server must start
/// with it.
pub(super) fn is_reconfigured(values: &ConfiguredValues, ensemble: &Ensemble) -> bool {
    values.is_true("reconfigEnabled") && Position::from_zxid(ensemble.version).index > 0
}

/// The path of `dynamicConfigFile`, if set.
fn dynamic_file(values: &ConfiguredValues) -> Result<Option<PathBuf>, ConfigError> {
    if !values.is_set("dynamicConfigFile") {
        return Ok(None);
    }
    let path = PathBuf::from(values.text("dynamicConfigFile"));
    if let Some(member) = values.members().first() {
        let message = format!(
            "{} must be in {} because dynamicConfigFile is set",
            member.key,
            path.display()
        );
        return Err(values.error_at(member.line, message));
    }
    Ok(Some(path))
}

/// The settings for dynamic reconfiguration, or `None` if it is disabled.
pub(super) fn reconfig(
    values: &ConfiguredValues,
    current: &Ensemble,
) -> Result<Option<ReconfigSettings>, ConfigError> {
    let next = values.file().map(|file| PathBuf::from(format!("{}.dynamic.next", file.display())));
    let pending =
        next.as_ref().filter(|next| next.exists()).map(|next| pending(next)).transpose()?;
    let pending = pending.filter(|pending| pending.version > current.version);
    if values.is_true("reconfigEnabled") {
        let voters_min = if values.is_true("standaloneEnabled") { 2 } else { 1 };
        return Ok(Some(ReconfigSettings {
            file: values.file().map(PathBuf::from),
            file_version: current.version,
            pending: pending.into_iter().collect(),
            voters_min,
            multi_address: values.is_true("multiAddress.enabled"),
        }));
    }
    // Only a server with reconfig enabled can determine which of the two memberships is active.
    match (next, pending) {
        (Some(next), Some(_)) => Err(ConfigError::Validation(format!(
            "{} shows that a reconfig was in progress when this server stopped: set \
             reconfigEnabled=true",
            next.display()
        ))),
        _ => Ok(None),
    }
}

/// Loads a proposed membership, which may not be committed.
fn pending(path: &Path) -> Result<Ensemble, ConfigError> {
    collect(&load(path)?, |line, message| ConfigError::InvalidSetting {
        location: KeySource::Line(path.to_owned(), line),
        message,
    })
}

fn from_static_file(values: &ConfiguredValues) -> Result<Ensemble, ConfigError> {
    let mut properties = values.members().to_vec();
    if values.is_set("version") {
        properties.push(Property {
            key: "version".into(),
            value: values.text("version").into(),
            line: 0,
        });
    }
    collect(&properties, |line, message| values.error_at(line, message))
}

fn from_dynamic_file(path: &Path, warnings: &mut Vec<String>) -> Result<Ensemble, ConfigError> {
    let error_at = |line, message| ConfigError::InvalidSetting {
        location: KeySource::Line(path.to_owned(), line),
        message,
    };
    let properties = without_duplicates(load(path)?, warnings);
    if let Some(version) = properties.iter().find(|property| property.key == "version") {
        return Err(error_at(
            version.line,
            "version is not allowed in a dynamic configuration file: it belongs in the file name \
             suffix"
                .to_owned(),
        ));
    }
    let mut ensemble = collect(&properties, error_at)?;
    // zoo.cfg.dynamic.100000000 is version 0x100000000; a name that does not end with a number is
    // version 0.
    let suffix = path.to_str().and_then(|path| path.rsplit_once('.')).map(|(_, suffix)| suffix);
    ensemble.version = suffix.and_then(|suffix| u64::from_str_radix(suffix, 16).ok()).unwrap_or(0);
    Ok(ensemble)
}

fn collect(
    properties: &[Property],
    error_at: impl Fn(usize, String) -> ConfigError,
) -> Result<Ensemble, ConfigError> {
    let mut ensemble = Ensemble::default();
    for Property { key, value, line } in properties {
        // Java checks only the start of these names, and its `String.split` drops trailing
        // separators.
        let rule = ["group", "weight"]
            .into_iter()
            .find(|prefix| key.starts_with(prefix))
            .zip(key.split_once('.'));
        let name = rule.map_or_else(|| key.clone(), |(prefix, (_, id))| format!("{prefix}.{id}"));
        let parts =
            value.trim_end_matches(';').split(';').map(|part| part.trim_end_matches(['|', ':']));
        // Java resolves an empty host name to the loopback address.
        let parts: Vec<String> =
            parts
                .map(|part| {
                    if part.starts_with(':') { format!("localhost{part}") } else { part.to_owned() }
                })
                .collect();
        ensemble
            .add_line(&name, &parts.join(";"))
            .map_err(|reason| error_at(*line, format!("{key}: {reason}")))?;
    }
    ensemble.check().map_err(|error| ConfigError::Validation(error.to_string()))?;
    Ok(ensemble)
}
