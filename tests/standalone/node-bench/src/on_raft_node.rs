//! The service on `raft-node`.

use crate::service::{
    ELECTION_TIMEOUT, HEARTBEAT_INTERVAL, Peers, SNAPSHOT_ENTRIES, Service, Slots,
};
use anyhow::Result;
use raft_node::{ApplyError, Node, Options, Snapshot, StateMachine};
use std::io::{self, BufRead};
use std::path::Path;

pub async fn start(id: u64, dir: &Path, peers: Peers) -> Result<Node<Slots>> {
    let mut options = Options::new(id, dir, peers);
    options.heartbeat_interval = HEARTBEAT_INTERVAL;
    options.election_timeout = ELECTION_TIMEOUT;
    options.snapshot_entries = SNAPSHOT_ENTRIES;
    Ok(Node::start(options, Slots::new()).await?)
}

impl Service for Node<Slots> {
    async fn submit(&self, command: Vec<u8>) -> Result<()> {
        Ok(self.write(command).await?)
    }

    fn leads(&self) -> bool {
        let status = self.status();
        status.leader == Some(status.id)
    }
}

impl StateMachine for Slots {
    type Query = ();
    type Response = ();

    fn try_apply(&mut self, _: u64, command: &[u8]) -> Result<(), ApplyError> {
        self.store(command);
        Ok(())
    }

    fn query(&self, (): ()) {}

    fn snapshot(&self) -> Snapshot {
        let bytes = self.0.clone();
        Snapshot::new(move |output| output.write_all(&bytes))
    }

    fn restore(&mut self, input: &mut dyn BufRead) -> io::Result<()> {
        input.read_exact(&mut self.0)
    }
}
