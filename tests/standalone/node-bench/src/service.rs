//! The service that both libraries replicate, and their common settings, which are `raft-node`'s
//! defaults.

use anyhow::Result;
use std::collections::BTreeMap;
use std::time::Duration;

pub const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);
pub const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);
/// Number of log entries between snapshots.
pub const SNAPSHOT_ENTRIES: u64 = 100_000;
/// Number of log entries that remain after a snapshot.
pub const ENTRIES_KEPT: u64 = 5_000;

const COMMAND_BYTES: usize = 128;
const SLOTS: usize = 8_192;

pub type Peers = BTreeMap<u64, String>;

/// A running member of either library.
pub trait Service: Clone + Send + 'static {
    /// Completes when a majority has synced the command, and this member has applied it.
    fn submit(&self, command: Vec<u8>) -> impl Future<Output = Result<()>> + Send;
    fn leads(&self) -> bool;
}

/// The latest command for each slot. The bytes are also the snapshot.
pub struct Slots(pub Vec<u8>);

impl Slots {
    pub fn new() -> Slots {
        Slots(vec![0; SLOTS * COMMAND_BYTES])
    }

    pub fn store(&mut self, command: &[u8]) {
        let slot = usize::from(u16::from_le_bytes([command[0], command[1]]));
        self.0[slot * COMMAND_BYTES..][..COMMAND_BYTES].copy_from_slice(command);
    }
}

pub fn command(number: usize) -> Vec<u8> {
    let mut command = vec![b'x'; COMMAND_BYTES];
    command[..2].copy_from_slice(&((number % SLOTS) as u16).to_le_bytes());
    command
}
