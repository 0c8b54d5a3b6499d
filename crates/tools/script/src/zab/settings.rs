//! Zab's settings for the `cluster` command.

use super::memberships;
use crate::args;
use consensus::{Configuration, Hierarchy, NodeId};
use core::time::Duration;
use std::error::Error;
use zab::{Config, Membership, ObserverConfig};

/// Zab settings shared by all members.
#[derive(Clone)]
pub struct Settings {
    config: Config,
    /// Number of observers. They take the highest ids.
    observers: u64,
    /// Controls which server the observers connect to.
    pub(super) observer_config: ObserverConfig,
    /// Groups and weights, or `None` for a majority quorum.
    hierarchy: Option<Hierarchy>,
    /// The voters in zoo.cfg, if they differ from the cluster's.
    servers: Option<Configuration>,
    /// Whether dynamic reconfiguration is enabled.
    pub(super) reconfig: bool,
    /// Whether a server starts with its log in memory. A real one loads only the end.
    pub(super) loads_tail: bool,
    /// Whether a server has saved its memberships. A real one can crash before it saves the initial
    /// version.
    has_saved_memberships: bool,
    /// Whether the servers keep records of each other, as real ones do.
    pub(super) has_records: bool,
    /// Time without a leader before read-only mode starts.
    pub(super) read_only_after: Option<Duration>,
}

impl Default for Settings {
    fn default() -> Settings {
        let config = Config::new(NodeId(0), Configuration::default());
        Settings {
            config,
            observers: 0,
            observer_config: ObserverConfig::default(),
            hierarchy: None,
            servers: None,
            reconfig: false,
            loads_tail: true,
            has_saved_memberships: true,
            has_records: false,
            read_only_after: None,
        }
    }
}

impl Settings {
    /// Sets `key`. Returns `false` for an unknown key.
    pub(super) fn set(&mut self, key: &str, value: &str) -> Result<bool, Box<dyn Error>> {
        let config = &mut self.config;
        match key {
            "tick" => config.tick = args::interval(value)?,
            "init" => config.init_limit = args::number(value)?,
            "sync" => config.sync_limit = args::number(value)?,
            "finalize" => config.finalize_wait = args::duration(value)?,
            "early" => config.early_finalize = args::switch(value)?,
            "history" => config.history_bytes_max = args::number(value)?,
            "reconfig" => self.reconfig = args::switch(value)?,
            "tail" => self.loads_tail = args::switch(value)?,
            "saved" => self.has_saved_memberships = args::switch(value)?,
            "records" => self.has_records = args::switch(value)?,
            "readonly" => self.read_only_after = Some(args::interval(value)?),
            "observers" => self.observers = args::number(value)?,
            "servers" => {
                self.servers = Some(Configuration::of(
                    value.split(' ').map(args::node).collect::<Result<Vec<_>, _>>()?,
                ))
            }
            "masters" => self.observer_config.masters = args::switch(value)?,
            _ => {
                if let Some(group) = key.strip_prefix("group.") {
                    let group = args::number(group)?;
                    for member in value.split(':') {
                        self.hierarchy
                            .get_or_insert_default()
                            .groups
                            .insert(args::node(member)?, group);
                    }
                } else if let Some(member) = key.strip_prefix("weight.") {
                    self.hierarchy
                        .get_or_insert_default()
                        .weights
                        .insert(args::node(member)?, args::number(value)?);
                } else {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Timeout for a silent peer: `tickTime` × `syncLimit`.
    pub(super) fn sync_timeout(&self) -> Duration {
        self.config.tick * self.config.sync_limit
    }

    /// Splits `count` members into voters and observers.
    pub(super) fn configuration(&self, count: u64) -> Configuration {
        let voters = count - self.observers.min(count);
        Configuration {
            learners: (voters + 1..=count).map(NodeId).collect(),
            hierarchy: self.hierarchy.clone(),
            ..Configuration::of((1..=voters).map(NodeId))
        }
    }

    pub(super) fn config_mut(&mut self, id: NodeId) -> &mut Config {
        self.config.id = id;
        &mut self.config
    }

    pub(super) fn config_for(
        &self,
        id: NodeId,
        configuration: &Configuration,
        persisted: &[Membership],
    ) -> Config {
        let persisted = if self.has_saved_memberships { persisted } else { &[] };
        let reconfiguration =
            self.reconfig.then(|| memberships::reconfiguration(configuration, persisted));
        let previous_configurations = if self.reconfig {
            Vec::new()
        } else {
            memberships::stored_lists(configuration, persisted)
        };
        let configuration = self.servers.as_ref().unwrap_or(configuration).clone();
        Config {
            id,
            configuration,
            previous_configurations,
            reconfiguration,
            ..self.config.clone()
        }
    }
}
