//! What an operator does with the clusters and the archive.

use super::cluster::{Cluster, Role};
use super::node::Node;
use super::{INTERVAL, Link, MINUTE, SECOND, World};
use archivist::{Failure, Manifest};
use std::rc::Rc;

/// Timeout for the last upload of a stopping member.
const STOP_TIMEOUT_MS: u64 = 2 * SECOND;
/// Timeout for all members to become green after the last fault.
const CONVERGENCE_TIMEOUT_MS: u64 = 10 * MINUTE;

impl World {
    pub fn start(&mut self, node: usize) {
        if self.processes[node].is_none() {
            self.processes[node] =
                Some(self.nodes[node].start(&self.config, self.rng.next_u64(), self.now_ms));
        }
    }

    pub fn crash(&mut self, node: usize) {
        self.processes[node] = None;
    }

    pub fn crash_all(&mut self) {
        self.members().for_each(|node| self.crash(node));
    }

    pub fn reboot(&mut self, node: usize) {
        self.crash(node);
        self.nodes[node].directory = self.rng.next_u64();
    }

    pub fn stop(&mut self, node: usize) {
        if let Some(process) = &mut self.processes[node] {
            process.uploader.stop();
            process.stop_deadline_ms = Some(self.now_ms + STOP_TIMEOUT_MS);
        }
    }

    /// The new member receives a snapshot.
    pub fn replace(&mut self, node: usize) {
        self.reboot(node);
        let applied = self.clusters[self.nodes[node].cluster].log.len() - 1;
        self.nodes[node] = Node {
            is_joining: true,
            applied,
            compacted: applied,
            memory: String::new(),
            ..self.nodes[node]
        };
    }

    pub fn set_retention(&mut self, node: usize, retention_ms: u64) {
        self.crash(node);
        self.nodes[node].retention_ms = retention_ms;
        self.start(node);
    }

    pub fn set_links(&mut self, link: Link) {
        self.members().for_each(|node| self.nodes[node].link = link);
    }

    /// Discards the writes that `survivor` lacks, and replaces the other members.
    pub fn recover_from(&mut self, survivor: usize) {
        let applied = self.nodes[survivor].applied;
        if let Some(lost) = self.clusters[0].log.get(applied + 1) {
            self.oracle.on_recovery(lost.time_ms..=self.now_ms);
        }
        self.clusters[0].fork(applied, self.now_ms);
        self.crash(survivor);
        self.members().filter(|node| *node != survivor).for_each(|node| self.replace(node));
    }

    pub fn restore_online(&mut self) {
        self.oracle.is_settled = false;
        self.clusters[0].restore(self.rng.next_u64(), self.now_ms);
    }

    /// Adds a stopped cluster of one member, from the files of `source` unless it is empty. Returns
    /// its node.
    pub fn add_cluster(&mut self, role: Role, source: usize) -> usize {
        let Node { applied, compacted, retention_ms, .. } = self.nodes[source];
        let mut node = Node {
            cluster: self.clusters.len(),
            directory: self.rng.next_u64(),
            retention_ms,
            ..Node::default()
        };
        let mut cluster = Cluster::new(role, self.config.product, self.rng.next_u64(), self.now_ms);
        if role != Role::EmptyAtSameAddresses {
            node = Node { applied, compacted, memory: self.nodes[source].memory.clone(), ..node };
            cluster.log.clone_from(&self.clusters[0].log);
            cluster.fork(applied, self.now_ms);
        }

        cluster.has_quorum = false;
        self.clusters.push(cluster);
        self.nodes.push(node);
        self.processes.push(None);
        self.nodes.len() - 1
    }

    pub fn start_cluster(&mut self, node: usize, write_pause_ms: Option<u64>) {
        let cluster = &mut self.clusters[self.nodes[node].cluster];
        cluster.has_quorum = true;
        cluster.write_pause_ms = write_pause_ms;
        self.start(node);
    }

    pub fn stop_cluster(&mut self, node: usize) {
        self.clusters[self.nodes[node].cluster].has_quorum = false;
        self.stop(node);
    }

    pub fn request_base(&mut self) -> u64 {
        let catalog = self.store.catalog().unwrap();
        self.edit_manifest().request_base(catalog.missing_objects())
    }

    pub fn shorten_retention(&mut self) {
        let listing = self.store.listing();
        let manifest = self.edit_manifest();
        manifest.apply_notes(&listing);
        manifest.shorten_retention(manifest.pending_retention_ms().unwrap_or(u64::MAX));

        let garbage = manifest.garbage(&listing);
        let retention_ms = manifest.retention_ms();
        self.store.delete(&garbage);
        self.oracle.shorten_retention(retention_ms);
    }

    pub fn adopt(&mut self, node: usize) {
        self.trace(format_args!("m{node} adopts the archive after {:?}", self.failure(node)));
        let listing = self.store.listing();
        if self.store.manifest.as_ref().is_none_or(|manifest| manifest.is_older_than(&listing)) {
            let contained = self.store.contained_manifest(None).map(Manifest::without_lease);
            self.store.manifest = Some(
                contained
                    .unwrap_or_else(|| Manifest::rebuild(&listing, self.rng.next_u64()))
                    .into(),
            );
        }
        let heir = self.process(node).uploader.process();
        self.edit_manifest().offer_to(heir);
    }

    /// Runs the command that the failure of `node` names.
    pub fn repair(&mut self, node: usize) {
        match self.failure(node) {
            Some(Failure::Damaged) => drop(self.request_base()),
            Some(failure) if failure.needs_adoption() => self.adopt(node),
            _ => {}
        }
    }

    /// Ends production's faults, and resumes its writes.
    pub fn heal(&mut self) {
        self.trace(format_args!("heal"));
        self.store.capacity = None;
        self.store.rejects_writes = false;
        self.store.unreadable.clear();
        self.clusters[0].has_quorum = true;
        self.clusters[0].write_pause_ms = Some(SECOND);
        for node in &mut self.nodes[..self.config.members] {
            node.link = Link::Working;
            node.lag_ms = 0;
            node.is_paused = false;
            node.clock_error_ms = 0;
        }
        self.nodes[0].clock_error_ms = self.config.clock_error_ms;
        self.members().for_each(|node| self.start(node));
    }

    /// Heals, and waits until all members stay green. Every invariant applies from then on.
    pub fn converge(&mut self) {
        self.heal();
        self.run(STOP_TIMEOUT_MS);
        self.members().for_each(|node| self.start(node));

        let deadline_ms = self.now_ms + CONVERGENCE_TIMEOUT_MS;
        let mut red_ms = self.now_ms;
        while self.now_ms < red_ms.max(self.oracle.lost_update_ms) + 4 * INTERVAL {
            self.run(SECOND);
            let reports_clock = |node| {
                self.wrong_clock_needs_lease()
                    && matches!(self.failure(node), Some(Failure::ClockSkew(_)))
            };
            if let Some(node) =
                self.members().find(|node| !self.is_green(*node) && !reports_clock(*node))
            {
                red_ms = self.now_ms;
                assert!(
                    red_ms < deadline_ms,
                    "a member stays red: m{node} {:?}, lag {}",
                    self.failure(node),
                    self.lag_ms(node)
                );
            }
        }

        self.oracle.is_tampered = false;
        self.oracle.is_settled = true;
        self.check_archive(16);
    }

    /// A member with a wrong clock takes the lease now and then, if the holder's retention is
    /// shorter than its own.
    pub fn wrong_clock_needs_lease(&self) -> bool {
        self.config.clock_error_ms != 0
            && self.members().any(|node| self.nodes[node].retention_ms < self.nodes[0].retention_ms)
    }

    fn edit_manifest(&mut self) -> &mut Manifest {
        Rc::make_mut(self.store.manifest.as_mut().unwrap())
    }
}
