//! The service on openraft, which leaves storage and transport to its user.
//!
//! Both follow openraft's advice: appends do not block, syncs are batched, and replication is
//! pipelined. The benchmark restarts no member, so the files are never read.

mod log;
mod machine;
mod network;
mod types;

use crate::service::{
    ELECTION_TIMEOUT, ENTRIES_KEPT, HEARTBEAT_INTERVAL, Peers, SNAPSHOT_ENTRIES, Service,
};
use anyhow::Result;
use machine::{Machine, Raft};
use openraft::{BasicNode, Config, SnapshotPolicy};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use tokio::net::TcpListener;

pub async fn start(id: u64, dir: &Path, peers: Peers, is_eager: bool) -> Result<Raft> {
    let timeout_ms = ELECTION_TIMEOUT.as_millis() as u64;
    let config = Config {
        heartbeat_interval: HEARTBEAT_INTERVAL.as_millis() as u64,
        // A follower waits for a lease of the maximum, and then for a random timeout. These values
        // make it campaign after the same silence as a follower of raft-node: 1.35 to 1.75 election
        // timeouts.
        election_timeout_min: timeout_ms * 475 / 1000,
        election_timeout_max: timeout_ms * 875 / 1000,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(SNAPSHOT_ENTRIES),
        max_in_snapshot_log_to_keep: ENTRIES_KEPT,
        // One message can carry the writes of all clients.
        max_payload_entries: 4_096,
        broadcast_submitted_on_append: Some(is_eager),
        install_snapshot_timeout: 10_000,
        ..Config::default()
    };

    std::fs::create_dir_all(dir)?;
    let listener = TcpListener::bind(&peers[&id]).await?;
    let raft = Raft::new(
        id,
        Arc::new(config.validate()?),
        network::Network,
        log::Log::create(dir)?,
        Machine::new(dir),
    )
    .await?;
    tokio::spawn(network::listen(listener, raft.clone()));

    if id == 1 {
        let members: BTreeMap<_, _> =
            peers.into_iter().map(|(id, address)| (id, BasicNode::new(address))).collect();
        raft.initialize(members).await?;
    }
    Ok(raft)
}

impl Service for Raft {
    async fn submit(&self, command: Vec<u8>) -> Result<()> {
        self.client_write(types::Command(command.into())).await?;
        Ok(())
    }

    fn leads(&self) -> bool {
        self.is_leader()
    }
}
