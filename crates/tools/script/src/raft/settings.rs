//! Raft's settings for the `cluster` command.

use crate::args;
use consensus::NodeId;
use core::time::Duration;
use raft::Config;
use std::error::Error;

/// Raft settings shared by all members. Only the election timers differ.
#[derive(Clone)]
pub struct Settings {
    config: Config,
    bound_reads: bool,
    /// Whether the members keep records of each other.
    pub(super) has_records: bool,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings { config: Config::new(NodeId(0)), bound_reads: false, has_records: false }
    }
}

impl Settings {
    /// Sets `key`. Returns `false` for an unknown key.
    pub(super) fn set(&mut self, key: &str, value: &str) -> Result<bool, Box<dyn Error>> {
        let config = &mut self.config;
        match key {
            "election" => config.election_timeout = args::interval(value)?,
            "heartbeat" => config.heartbeat_interval = args::interval(value)?,
            "prevote" => config.pre_vote = args::switch(value)?,
            "checkquorum" => config.check_quorum = args::switch(value)?,
            "lease" => config.vote_lease = args::switch(value)?,
            "early" => config.early_election = args::switch(value)?,
            "leasereads" => config.lease_reads = args::switch(value)?,
            "boundreads" => self.bound_reads = args::switch(value)?,
            "records" => self.has_records = args::switch(value)?,
            "inflight" => config.inflight_messages_max = args::number(value)?,
            "bytes" => config.message_bytes_max = args::number(value)?,
            "cache" => config.cache_bytes_max = args::number(value)?,
            _ => return Ok(false),
        }
        Ok(true)
    }

    pub(super) fn election_timeout(&self) -> Duration {
        self.config.election_timeout
    }

    /// Whether the leader serves lease-based reads.
    pub(super) fn lease_reads(&self) -> bool {
        self.config.lease_reads
    }

    /// Whether ReadIndex requests may carry a term.
    pub(super) fn bound_reads(&self) -> bool {
        self.bound_reads
    }

    pub(super) fn config_mut(&mut self, id: NodeId) -> &mut Config {
        self.config.id = id;
        &mut self.config
    }

    /// Returns the configuration of member `id`.
    pub(super) fn config_for(&self, id: NodeId, timer: Option<Duration>) -> Config {
        let election_timer = timer.or(self.config.election_timer);
        Config { id, election_timer, ..self.config.clone() }
    }
}
