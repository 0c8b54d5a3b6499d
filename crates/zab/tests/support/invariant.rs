//! Cluster-wide safety invariants.

use super::Simulation;
use consensus::{Consensus as _, Entry, NodeId};
use zab::Packet;

impl Simulation {
    /// Checks that the state a packet acknowledges is durable before the packet is sent.
    pub fn check_durability(&self, node: NodeId, packet: &Packet) {
        let disk = &self.disks[&node];
        let is_durable = match *packet {
            Packet::LeaderInfo { epoch } => disk.hard_state.epoch >= epoch,
            Packet::AckEpoch { .. } => {
                disk.hard_state.epoch >= self.nodes[&node].zab.accepted_epoch()
            }
            Packet::Ack { position } if position.index == 0 => {
                disk.hard_state.current >= position.epoch
            }
            Packet::Ack { position } => disk.last() >= position,
            _ => true,
        };
        assert!(is_durable, "{}: {node} sent {packet:?} before the fsync", self.label);
    }

    /// A server's full history, including pending writes.
    pub fn history_of(&self, node: NodeId) -> Vec<Entry> {
        let mut disk = self.disks[&node].clone();
        for persist in &self.nodes[&node].writes {
            disk.write(persist);
        }
        disk.history()
    }

    /// Checks one server against the global state.
    pub fn check_invariants(&mut self, node: NodeId) {
        let Some(state) = self.nodes.get(&node) else { return };
        let zab = &state.zab;
        if let Some(epoch) = zab.established() {
            // Each epoch has at most one established leader.
            let first = *self.leaders.entry(epoch).or_insert(node);
            assert_eq!(first, node, "{}: epoch {epoch} has two leaders", self.label);
            let committed = zab.committed();
            if self.committed.last().is_none_or(|last| last.position < committed) {
                let history = self.history_of(node);
                let committed: Vec<Entry> =
                    history.into_iter().filter(|entry| entry.position <= committed).collect();
                self.record_committed(node, &committed);
            }
        }
        // A serving server's state is a prefix of the committed log.
        let state = &self.nodes[&node];
        if state.zab.serving() {
            let known = self.committed.len().min(state.machine.len());
            assert_eq!(
                state.machine.last(),
                state.machine.len().checked_sub(1).and_then(|last| self.committed.get(last)),
                "{}: {node} serves uncommitted data ({known})",
                self.label
            );
        }
    }

    pub fn record_committed(&mut self, node: NodeId, committed: &[Entry]) {
        assert!(
            committed.len() >= self.committed.len()
                && committed[..self.committed.len()] == self.committed[..],
            "{}: {node} lost or changed committed entries:\n{:?}\n{:?}",
            self.label,
            committed.iter().map(|entry| entry.position).collect::<Vec<_>>(),
            self.committed.iter().map(|entry| entry.position).collect::<Vec<_>>()
        );
        self.committed.extend_from_slice(&committed[self.committed.len()..]);
    }

    /// Asserts that every server has applied exactly the committed log.
    pub fn assert_all_equal(&self) {
        for (node, state) in &self.nodes {
            assert_eq!(state.machine, self.committed, "{}: {node} diverged", self.label);
        }
    }
}
