//! The ensemble's members: `server.N`, `group.N` and `weight.N`, in zoo.cfg itself or in the file that `dynamicConfigFile` names
//! (Java: `QuorumPeerConfig.parseDynamicConfig`).

use super::error::{ConfigError, KeySource};
use super::properties::Property;
use super::sources::{ConfiguredValues, load};
use crate::ReconfigSettings;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use zookeeper_wire::config::Ensemble;

/// Reads and validates the membership. An empty one means standalone mode.
pub(super) fn ensemble(given: &ConfiguredValues, warnings: &mut Vec<String>) -> Result<Ensemble, ConfigError> {
    let ensemble = match dynamic_file(given)? {
        Some(path) => of_dynamic_file(&path)?,
        None => of_static_file(given)?,
    };
    if !given.is("multiAddress.enabled")
        && let Some((id, server)) = ensemble.servers.iter().find(|(_, server)| server.addresses.len() > 1)
    {
        let sentence = format!("server.{}={server} has multiple addresses, which requires multiAddress.enabled=true", id.0);
        return Err(ConfigError::Rule(sentence));
    }
    let voters = ensemble.configuration().voters.len();
    let observers = ensemble.servers.len() - voters;
    let standalone_allowed = given.is("standaloneEnabled");
    match voters {
        0 if observers > 0 => {
            Err(ConfigError::Rule("all servers are observers: at least one must be a participant".to_owned()))
        }
        0 if !standalone_allowed => {
            Err(ConfigError::Rule("standaloneEnabled=false requires a server.N line for each server".to_owned()))
        }
        0 => Ok(Ensemble::default()),
        1 if standalone_allowed && observers > 0 => Err(ConfigError::Rule(
            "a single participant with observers requires standaloneEnabled=false".to_owned(),
        )),
        1 if standalone_allowed => {
            warnings
                .push("only one server is configured, running in standalone mode; set standaloneEnabled=false to let others \
                     join".to_owned());
            Ok(Ensemble { servers: ensemble.servers, ..Ensemble::default() })
        }
        _ => {
            if voters == 2 {
                warnings.push("two participants cannot tolerate any failure; use three to tolerate one".to_owned());
            } else if voters % 2 == 0 {
                warnings.push(format!("{voters} participants tolerate no more failures than {}", voters - 1));
            }
            Ok(ensemble)
        }
    }
}

/// Whether these members form a quorum ensemble. If not, the server runs standalone, whichever servers are listed (Java:
/// `QuorumPeerConfig.isDistributed`).
pub(super) fn is_distributed(given: &ConfiguredValues, ensemble: &Ensemble) -> bool {
    !ensemble.servers.is_empty() && (!given.is("standaloneEnabled") || ensemble.configuration().voters.len() > 1)
}

/// The path of `dynamicConfigFile`, if set.
fn dynamic_file(given: &ConfiguredValues) -> Result<Option<PathBuf>, ConfigError> {
    if !given.is_given("dynamicConfigFile") {
        return Ok(None);
    }
    let path = PathBuf::from(given.text("dynamicConfigFile"));
    if let Some(member) = given.members().first() {
        let sentence = format!("{} must be in {} because dynamicConfigFile is set", member.key, path.display());
        return Err(given.fault(member.line, sentence));
    }
    Ok(Some(path))
}

/// The settings for dynamic reconfiguration, or `None` if it is disabled.
pub(super) fn reconfig(given: &ConfiguredValues, present: &Ensemble) -> Result<Option<ReconfigSettings>, ConfigError> {
    let next = given.file().map(|file| PathBuf::from(format!("{}.dynamic.next", file.display())));
    let pending = next.as_ref().filter(|next| next.exists()).map(|next| pending(next)).transpose()?;
    let pending = pending.filter(|pending| pending.version > present.version);
    if given.is("reconfigEnabled") {
        let voters_min = if given.is("standaloneEnabled") { 2 } else { 1 };
        return Ok(Some(ReconfigSettings {
            file: given.file().map(PathBuf::from),
            file_version: present.version,
            pending,
            voters_min,
        }));
    }
    // Only a server with reconfig enabled can determine which of the two memberships is active.
    match (next, pending) {
        (Some(next), Some(_)) => Err(ConfigError::Rule(format!(
            "{} shows that a reconfig was in progress when this server stopped: set reconfigEnabled=true",
            next.display()
        ))),
        _ => Ok(None),
    }
}

/// Loads a proposed membership, which may not be committed.
fn pending(path: &Path) -> Result<Ensemble, ConfigError> {
    collect(&load(path)?, |line, sentence| ConfigError::At { place: KeySource::Line(path.to_owned(), line), sentence })
}

fn of_static_file(given: &ConfiguredValues) -> Result<Ensemble, ConfigError> {
    let mut properties = given.members().to_vec();
    if given.is_given("version") {
        properties.push(Property { key: "version".into(), value: given.text("version").into(), line: 0 });
    }
    collect(&properties, |line, sentence| given.fault(line, sentence))
}

fn of_dynamic_file(path: &Path) -> Result<Ensemble, ConfigError> {
    let fault = |line, sentence| ConfigError::At { place: KeySource::Line(path.to_owned(), line), sentence };
    let properties = load(path)?;
    if let Some(version) = properties.iter().find(|property| property.key == "version") {
        return Err(fault(version.line, "version is not allowed in a dynamic configuration file: it belongs in the file name suffix".to_owned()));
    }
    let mut ensemble = collect(&properties, fault)?;
    // zoo.cfg.dynamic.100000000 is version 0x100000000; a name that does not end with a number is version 0.
    let suffix = path.to_str().and_then(|path| path.rsplit_once('.')).map(|(_, suffix)| suffix);
    ensemble.version = suffix.and_then(|suffix| u64::from_str_radix(suffix, 16).ok()).unwrap_or(0);
    Ok(ensemble)
}

fn collect(properties: &[Property], fault: impl Fn(usize, String) -> ConfigError) -> Result<Ensemble, ConfigError> {
    let mut ensemble = Ensemble::default();
    let mut lines: BTreeMap<&str, usize> = BTreeMap::new();
    for Property { key, value, line } in properties {
        if let Some(earlier) = lines.insert(key, *line) {
            return Err(fault(*line, format!("duplicate key {key}, first set on line {earlier}")));
        }
        ensemble.take(key, value).map_err(|why| fault(*line, format!("{key}: {why}")))?;
    }
    ensemble.check().map_err(ConfigError::Rule)?;
    Ok(ensemble)
}
