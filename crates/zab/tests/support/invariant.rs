//! Cluster-wide safety invariants.

use super::World;
use consensus::{Consensus as _, Entry, NodeId};
use zab::Packet;

impl World {
    /// Checks that the state a packet acknowledges is durable before the packet is sent.
    pub fn check_promises(&self, node: NodeId, packet: &Packet) {
        let disk = &self.disks[&node];
        let kept = match *packet {
            Packet::LeaderInfo { epoch } => disk.promise.epoch >= epoch,
            Packet::AckEpoch { .. } => disk.promise.epoch >= self.nodes[&node].zab.accepted_epoch(),
            Packet::Ack { position } if position.index == 0 => disk.promise.current >= position.epoch,
            Packet::Ack { position } => disk.last() >= position,
            _ => true,
        };
        assert!(kept, "{}: {node} sent {packet:?} before the fsync", self.label);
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
    pub fn observe(&mut self, node: NodeId) {
        let Some(state) = self.nodes.get(&node) else { return };
        let zab = &state.zab;
        if let Some(epoch) = zab.established() {
            // Each epoch has at most one established leader.
            let first = *self.leaders.entry(epoch).or_insert(node);
            assert_eq!(first, node, "{}: epoch {epoch} has two leaders", self.label);
            let committed = zab.committed();
            if self.ghost.last().is_none_or(|last| last.position < committed) {
                let history = self.history_of(node);
                let committed: Vec<Entry> = history.into_iter().filter(|entry| entry.position <= committed).collect();
                self.extend_ghost(node, &committed);
            }
        }
        // A serving server's state is a prefix of the committed log.
        let state = &self.nodes[&node];
        if state.zab.serving() {
            let known = self.ghost.len().min(state.machine.len());
            assert_eq!(
                state.machine.last(),
                state.machine.len().checked_sub(1).and_then(|last| self.ghost.get(last)),
                "{}: {node} serves uncommitted data ({known})",
                self.label
            );
        }
    }

    pub fn extend_ghost(&mut self, node: NodeId, committed: &[Entry]) {
        assert!(
            committed.len() >= self.ghost.len() && committed[..self.ghost.len()] == self.ghost[..],
            "{}: {node} lost or changed committed entries:\n{:?}\n{:?}",
            self.label,
            committed.iter().map(|entry| entry.position).collect::<Vec<_>>(),
            self.ghost.iter().map(|entry| entry.position).collect::<Vec<_>>()
        );
        self.ghost.extend_from_slice(&committed[self.ghost.len()..]);
    }

    /// Asserts that every server has applied exactly the committed log.
    pub fn assert_all_equal(&self) {
        for (node, state) in &self.nodes {
            assert_eq!(state.machine, self.ghost, "{}: {node} diverged", self.label);
        }
    }
}
