//! Corrupts data files, and fetches the snapshots that repair them as the etcd server does.

use super::EtcdWorld;
use super::server::EtcdEvent;
use crate::chaos::Phase;
use crate::fault::Fault;
use crate::invariant::Invariant;
use crate::on_raft::machine_storage::{MachineStorage, OutgoingSnapshot};
use crate::on_raft::snapshot_transfer::TRANSFER_MILLIS_MAX;
use crate::topology;
use crate::world::{id, member_index};
use consensus::{Configuration, Input, NodeId, Snapshot};
use etcd_member::{SearchAction, SnapshotSearch};
use etcd_storage::SealedData;
use std::time::Duration;
use storage::repair::{self, Component, Damage, State};

const FILE: &str = "data/keyspace.data";
const SET_ASIDE: &str = "data/corrupt-1-keyspace.data.bad";
/// Maximum time, in election timeouts, for all members of a healed core to be repaired.
const REPAIR_TIMEOUTS_MAX: u32 = 100;

/// The next step of a witness.
pub(super) enum RepairStep {
    /// Requests a snapshot from a peer.
    Request,
    /// Runs a round in which no peer supports that request.
    Solicit(SnapshotSearch),
    /// Receives a peer's snapshot.
    Receive(usize, OutgoingSnapshot),
}

impl EtcdWorld {
    /// Crashes a member, and corrupts or removes its data file. Unless `is_reported`, only a read can reveal the corruption.
    pub(super) fn corrupt_data_file(&mut self, member: usize, is_reported: bool) {
        self.crash(member, true);
        self.members[member].disk.clear_faults();
        let disk = self.members[member].disk.disk();
        let _ = disk.remove(SET_ASIDE);
        let is_removed = self.rng.one_in(1, 5);
        if !(if is_removed { disk.rename(FILE, SET_ASIDE).is_ok() } else { self.members[member].disk.corrupt_in(FILE) }) {
            return;
        }
        // Any finished repair in the history will be the one of this fault.
        let _ = disk.remove(repair::FILE);
        disk.sync_dir("").and_then(|()| disk.sync_dir("data")).expect("no disk fault is pending");
        self.fault(Fault::CorruptDataFile, || format!("m{}{}", member + 1, if is_removed { ", removed" } else { "" }));
        self.members[member].silently_corrupt = true;
        if is_reported {
            self.report_corruption(member, "found by the scrub");
        }
    }

    /// If the disk fails, the member finds the corruption again.
    pub(super) fn report_corruption(&mut self, member: usize, detail: &str) {
        let damage = Damage::new(Component::DataFile, FILE, detail);
        let _ = repair::report(&self.members[member].disk.disk(), &damage, Duration::ZERO);
    }

    /// Lets a corrupt member start on an older state, and notices when it has been repaired.
    pub(super) fn on_data_file_opened(&mut self, member: usize) {
        // If the WAL has lost its first segments, the data file is outdated and is replaced too.
        let node = &mut self.members[member];
        node.silently_corrupt |= node.corrupt && etcd_storage::ensure_no_data_repair(&node.disk.disk()).is_err();
        if !node.silently_corrupt {
            return;
        }
        self.checker.borrow_mut().members[member].snapshot = 0;
        let disk = self.members[member].disk.disk();
        let last = repair::history(&disk).into_iter().rfind(|record| record.damage.component == Component::DataFile);
        if last.is_some_and(|record| record.state == State::Repaired) && disk.open(SET_ASIDE).is_ok() {
            self.members[member].silently_corrupt = false;
            self.clients.keyspace_checker.borrow_mut().count("data files repaired");
        }
    }

    pub(super) fn begin_snapshot_search(&mut self, member: usize) {
        let step = if self.rng.one_in(1, 3) { RepairStep::Solicit(SnapshotSearch::default()) } else { RepairStep::Request };
        self.schedule_repair_step(member, step);
    }

    fn schedule_repair_step(&mut self, member: usize, step: RepairStep) {
        let delay = self.rng.between(Duration::from_millis(1), SnapshotSearch::interval(self.plan.config.election_timeout) * 2);
        self.schedule(delay, EtcdEvent::Repair { member, incarnation: self.members[member].incarnation, step: Box::new(step) });
    }

    pub(super) fn on_repair_step(&mut self, member: usize, step: RepairStep) {
        let next = match step {
            RepairStep::Request => self.request_snapshot(member),
            RepairStep::Solicit(search) => self.solicit_snapshot(member, search),
            RepairStep::Receive(from, OutgoingSnapshot { meta, chunks }) => {
                let snapshot = Snapshot { position: meta.position, configuration: Configuration::default() };
                match self.process(member).store.machine_storage.receive(id(from), snapshot, &chunks) {
                    Ok(sealed) => drop(self.repair_with(member, sealed)),
                    Err(failure) => self.storage_failed(member, &failure),
                }
                None
            }
        };
        self.schedule_repair_step(member, next.unwrap_or(RepairStep::Request));
    }

    /// The reachable peers that have a data file.
    fn snapshot_sources(&self, member: usize) -> Vec<NodeId> {
        let is_source = |&peer: &usize| {
            let has_file =
                self.members[peer].process.as_ref().is_some_and(|process| process.store.machine_storage.awaited.is_none());
            has_file && !self.members[peer].paused && self.network.can_send(member, peer) && self.network.can_send(peer, member)
        };
        (0..self.members.len()).filter(is_source).map(id).collect()
    }

    /// Any peer may respond, even with a snapshot that is too old.
    fn request_snapshot(&mut self, member: usize) -> Option<RepairStep> {
        let sources = self.snapshot_sources(member);
        let source = member_index(*sources.get(self.rng.below(sources.len().max(1) as u64) as usize)?);
        let newest = self.process(source).store.machine_storage.newest();
        let snapshot = newest.map_err(|failure| self.storage_failed(source, &failure)).ok()??;
        Some(RepairStep::Receive(source, snapshot))
    }

    /// Returns `None` once an operator would have upgraded a peer.
    fn solicit_snapshot(&mut self, member: usize, mut search: SnapshotSearch) -> Option<RepairStep> {
        let leader = self.process(member).protocol.consensus().core().leader();
        let action = search.end_round(&self.checker.borrow().protocol.newest().voters, &self.snapshot_sources(member), leader);
        let action = if self.faults.is_active() { action } else { SearchAction::GiveUp };
        self.process(member).protocol.consensus_mut().core_mut().solicit_snapshot(matches!(action, SearchAction::Solicit { .. }));
        if let SearchAction::Solicit { transfer_to: to @ Some(_) } = action {
            self.step(member, Input::TransferLeadership { to });
        }
        (action != SearchAction::GiveUp).then_some(RepairStep::Solicit(search))
    }

    /// Restarts a witness on a snapshot. Returns the snapshot if the member is not a witness.
    pub(super) fn repair_with(&mut self, member: usize, sealed: SealedData) -> Option<SealedData> {
        let Some(awaited) = self.process(member).store.machine_storage.awaited.clone() else { return Some(sealed) };
        let position = sealed.position();
        if self.faults.is_active() && self.rng.one_in(1, 4) {
            self.members[member].disk.crash_after(1 + self.rng.below(8));
        }
        match awaited.install(sealed) {
            Ok(false) => return None,
            Ok(true) => {
                self.trace.record(self.time.now(), 28, || {
                    format!("m{} replaced its data file with the snapshot at {position}", member + 1)
                });
                self.clients.keyspace_checker.borrow_mut().count("data files fetched");
                self.crash(member, false);
            }
            Err(error) => self.disk_failed(member, &error),
        }
        // Only entries that conflict with the snapshot may be discarded.
        let checker = &mut *self.checker.borrow_mut();
        let record = &mut checker.members[member];
        let covered = checker.committed.iter().take(position.index as usize);
        if let Some(conflict) = record.log.iter().zip(covered).position(|(own, committed)| own != committed) {
            record.synced = record.synced.min(conflict as u64);
        }
        None
    }

    /// Corrupts all data files of the healed core but one, whose member has fallen behind and cannot be elected.
    pub(super) fn check_repair_from_one_copy(&mut self) {
        let Phase::Calm { core } = self.faults.phase.clone() else { return };
        let Some(leader) = self.agreed_leader(&core) else { return };
        let voters = self.checker.borrow().protocol.newest().voters.clone();
        let Some(&intact) = core.iter().find(|&&member| member != leader && voters.contains(&id(member))) else { return };
        let paths = topology::matching(self.members.len(), |from, to| from == leader && to == intact);
        self.block(&paths);
        let calls = self.workload.probe(self.time.now());
        self.call(leader, calls);
        if !self.run_until(self.time.now() + Duration::from_millis(100)) {
            return;
        }
        for &member in core.iter().filter(|&&member| member != intact) {
            let base = self.process(member).protocol.consensus().core().base();
            if base <= self.process(intact).protocol.consensus().core().last() {
                self.corrupt_data_file(member, true);
            }
        }
        self.unblock(&paths);
        for _ in 0..REPAIR_TIMEOUTS_MAX {
            if !self.run_until(self.time.now() + self.liveness_timeout()) {
                return;
            }
            core.iter().for_each(|&member| self.update_corrupt(member));
            if core.iter().all(|&member| self.members[member].is_healthy()) && self.agreed_leader(&core).is_some() {
                // A member may need the new leader's snapshot, and shows no progress while that is in transit.
                if self.run_until(self.time.now() + Duration::from_millis(TRANSFER_MILLIS_MAX)) {
                    self.await_convergence(&core);
                }
                return;
            }
        }
        let roles: Vec<String> = core.iter().map(|&member| self.describe(member)).collect();
        self.violate(Invariant::Liveness, format!("m{} did not repair the other members: {}", intact + 1, roles.join("; ")));
    }
}
