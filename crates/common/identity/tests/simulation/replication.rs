//! A protocol that trusts its connections. An election, the synchronization and one write are a
//! single step.

use super::handshake::transmit;
use super::world::{COPY, Product, Release, SIZE, World, id};
use consensus::Configuration;
use identity::Founding;

impl World {
    /// etcd stores a peer's directory ids, and ZooKeeper adopts a later membership.
    pub fn link(&mut self, node: usize, member: usize, peer: usize) {
        let has_dir_ids =
            [node, peer].iter().all(|&node| self.nodes[node].release != Release::Original);
        let theirs = self.nodes[peer].volume.clone();
        self.nodes[node].links[member] = Some(peer);

        let own = &mut self.nodes[node].volume;
        let membership = own.membership;
        if has_dir_ids && let Ok(dir_ids) = own.history.dir_ids.merge(&theirs.history.dir_ids) {
            own.history.dir_ids = dir_ids;
        }
        if self.product == Product::ZooKeeper && theirs.log.last() > own.log.last() {
            own.membership = theirs.membership;
        }
        self.check(
            self.nodes[node].volume.membership == membership,
            "clusters mix: a server has a foreign membership",
        );
    }

    pub fn lead(&mut self, leader: usize, may_crash: bool) {
        let volume = |node: usize| &self.nodes[node].volume;
        let mut nodes = vec![leader];
        nodes.extend(
            self.nodes[leader]
                .links
                .iter()
                .flatten()
                .filter(|&&node| volume(node).log.last() <= volume(leader).log.last()),
        );
        if volume(leader).is_catching_up
            || 2 * nodes.iter().filter(|&&node| !volume(node).is_catching_up).count() <= SIZE
        {
            return;
        }
        if self.rng.one_in(1, 2) {
            nodes[1..].reverse();
        }
        self.trace.push(format!("node {leader} leads {nodes:?}"));

        // Any subset of the servers may store its founders.
        let is_interrupted = may_crash && self.rng.one_in(1, 4);
        for (&node, founding) in nodes.iter().zip(self.found(&nodes)) {
            if is_interrupted && self.rng.one_in(1, 2) {
                self.events.insert("interrupted election");
                self.stop(node);
            } else if let Some(founders) = founding.proposed() {
                self.nodes[node].volume.history.founders = founders.clone();
            }
        }
        if !is_interrupted {
            self.write(&nodes);
        }
    }

    /// Exchanges FOLLOWERINFO and LEADERINFO. The first node leads.
    fn found(&self, nodes: &[usize]) -> Vec<Founding> {
        let leader = nodes[0];
        let mut foundings = vec![Founding::default(); nodes.len()];
        if self.product == Product::Etcd || self.nodes[leader].release != Release::Current {
            return foundings;
        }

        let configuration = Configuration::of((0..SIZE).map(id));
        for claim in nodes.iter().filter_map(|&node| self.claim(node, leader)) {
            foundings[0].on_voter(&claim, &configuration);
        }

        for (index, &node) in nodes
            .iter()
            .enumerate()
            .skip(1)
            .filter(|&(_, &node)| self.nodes[node].release == Release::Current)
        {
            let mut claim = self.claim(leader, node).unwrap();
            claim.sender.history.founders = foundings[0].proposed().cloned().unwrap_or_default();
            let claim = transmit(&claim).unwrap();
            foundings[index].on_leader(&claim);
            self.check(
                self.accepts(node, leader, Some(claim), leader),
                "a learner rejects its leader's founders",
            );
        }
        foundings
    }

    fn write(&mut self, nodes: &[usize]) {
        let site = nodes[0] / SIZE;
        let mut log = self.nodes[nodes[0]].volume.log.clone();
        let acknowledged = (0..self.writes.len()).filter(|&write| self.writes[write] == site);
        self.check(
            site == COPY || acknowledged.eq(log.iter().copied()),
            "clusters mix: an acknowledged write is lost",
        );

        log.push(self.writes.len());
        self.writes.push(site);
        for &node in nodes {
            self.check(node / SIZE == site, "clusters mix: a server has a foreign write");
            let volume = &mut self.nodes[node].volume;
            volume.log = log.clone();
            volume.is_catching_up = false;
        }
    }
}
