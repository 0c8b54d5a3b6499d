//! Damages a server's files, and checks its repair.

use crate::checker::{Checker, SharedChecker};
use crate::fault::Fault;
use crate::invariant::Invariant;
use crate::on_zab::{Stack, Zab};
use crate::world::{World, id};
use consensus::{Position, Rng};
use std::io;
use storage::Disk;
use zab::Packet;

const DIR: &str = "version-2";

/// The history that a server had synced before it began a repair from a leader.
#[derive(Clone, Copy, Debug)]
pub(super) struct LostHistory {
    /// currentEpoch and the last transaction.
    summary: (u64, Position),
    /// The length of its committed prefix.
    committed: u64,
}

/// Damages one file of a running or crashing server.
pub(super) fn damage_file<S: Stack>(world: &mut World<Zab<S>>) {
    let any = world.rng.below(world.members.len() as u64) as usize;
    let member = world.checker.leader().filter(|_| world.rng.one_in(1, 3)).unwrap_or(any);
    // Without an intact quorum, the ensemble may rightly wait for the rest of the run.
    let is_allowed = has_intact_quorums(world, Some(member)) || world.rng.one_in(1, 30);
    if !is_allowed || world.members[member].process.is_none() || is_damaged(&world.checker, member) {
        return;
    }
    world.members[member].disk.clear_faults();
    // The server does this periodically. Damage to later transactions can look like a torn write after a power failure.
    if world.process(member).store.log.sync_witness().is_err() {
        // An earlier fault has failed this file.
        return;
    }
    let keeps_running = world.rng.one_in(1, 3);
    if !keeps_running {
        let power_loss = world.rng.one_in(1, 2);
        world.crash(member, power_loss);
    }
    let disk = world.members[member].disk.disk();
    let Some(path) = choose_file(&disk, keeps_running, &mut world.rng) else { return };
    let kind = damage(&disk, &path, &mut world.rng).expect("no fault is injected");
    world.checker.borrow_mut().protocol.damaged.insert(member);
    world.fault(Fault::CorruptLog, || format!("m{}: {kind} in {path}", member + 1));
}

/// Whether a server has damage that no startup has examined yet, or waits for a leader's history.
pub(super) fn is_damaged<S: Stack>(checker: &SharedChecker<Zab<S>>, member: usize) -> bool {
    let record = &checker.borrow().protocol;
    record.damaged.contains(&member) || record.lost.contains_key(&member)
}

/// Restarts the servers with unexamined damage. Returns whether all repairs must succeed.
pub(super) fn reveal_damage<S: Stack>(world: &mut World<Zab<S>>) -> bool {
    for member in 0..world.members.len() {
        if world.checker.borrow().protocol.damaged.contains(&member) && world.members[member].process.is_some() {
            world.crash(member, false);
        }
    }
    has_intact_quorums(world, None)
}

fn has_intact_quorums<S: Stack>(world: &World<Zab<S>>, without: Option<usize>) -> bool {
    let damaged = (0..world.members.len()).filter(|&member| Some(member) == without || is_damaged(&world.checker, member));
    let damaged: Vec<_> = damaged.map(id).collect();
    world
        .links
        .rollout
        .memberships_in_use(&world.plan)
        .iter()
        .all(|membership| membership.is_quorum(|voter| !damaged.contains(&voter)))
}

impl<S: Stack> Checker<Zab<S>> {
    /// Records the result of a startup. A server without a `repair_bound` must have all its synced data, as after any crash.
    pub(super) fn on_recovered(&mut self, member: usize, repair_bound: Option<Position>) {
        let (was_damaged, was_repairing) = (self.protocol.damaged.contains(&member), self.protocol.lost.contains_key(&member));
        self.protocol.damaged.remove(&member);
        if was_damaged || was_repairing {
            self.members[member].snapshot = 0;
        }
        let Some(bound) = repair_bound else { return };
        if !was_repairing {
            let (record, last) = (&self.members[member], self.synced_prefix(member));
            let committed = record.log.iter().zip(&self.committed).take_while(|(own, committed)| own == committed).count() as u64;
            let lost = LostHistory { summary: (record.hard_state_synced.current, last), committed: committed.min(record.synced) };
            self.protocol.lost.insert(member, lost);
            if !was_damaged || bound < last {
                let detail = format!("member {} synced {last}, and repairs up to {bound}; damaged: {was_damaged}", member + 1);
                self.violate(Invariant::AbstainAfterDataLoss, detail);
            }
        }
        self.on_corrupted(member);
    }

    /// An ACKEPOCH that counts must not understate the lost history.
    pub(super) fn check_repair_packet(&mut self, member: usize, packet: &Packet) {
        if let Packet::AckEpoch { current: Some(current), last: Some(last) } = *packet
            && self.members[member].log.is_empty()
            && let Some(&LostHistory { summary, .. }) = self.protocol.lost.get(&member)
            && (current, last) < summary
        {
            let detail = format!("member {} lost {summary:?}, but sent {packet:?}", member + 1);
            self.violate(Invariant::AbstainAfterDataLoss, detail);
        }
    }

    /// A server neither leads nor serves during a repair, and has its committed entries again afterwards.
    pub(super) fn check_repair(&mut self, member: usize, lost: LostHistory, zab: &zab::Zab) {
        let record = &mut self.members[member];
        if zab.is_repairing() {
            if record.is_leader() || consensus::Consensus::serving(zab) || zab.serves_read_only() {
                self.violate(Invariant::AbstainAfterDataLoss, format!("member {} leads or serves during its repair", member + 1));
            }
        } else if record.pending.iter().all(|pending| pending.hard_state.is_none()) {
            record.committed_at_start = Some(lost.committed);
            self.protocol.lost.remove(&member);
            self.protocol.repairs += 1;
            self.check_abstention(member, false);
        }
    }
}

/// Prefers recent files. Spares the file that a running server appends to, whose witness would be stale again.
fn choose_file(disk: &Disk, is_running: bool, rng: &mut Rng) -> Option<String> {
    let prefixes = ["snapshot.", "snapshot.", "log.", "log.", "log.", "log.", "currentEpoch", "quorate.synced"];
    let prefix = prefixes[rng.below(if is_running { 6 } else { 8 }) as usize];
    let mut names = disk.list(DIR).expect("no fault is injected");
    names.retain(|name| name.starts_with(prefix) && !name.ends_with(".tmp"));
    names.sort_by_key(String::len);
    if is_running && prefix == "log." {
        names.pop();
    }
    let age = [0, 0, 1, 2][rng.below(4) as usize];
    Some(format!("{DIR}/{}", names.get(names.len().saturating_sub(age + 1))?))
}

/// Returns a description of the damage.
fn damage(disk: &Disk, path: &str, rng: &mut Rng) -> io::Result<&'static str> {
    let file = disk.open(path)?;
    let mut bytes = vec![0; file.len()? as usize];
    file.read_at(0, &mut bytes)?;
    let last = bytes.iter().rposition(|&byte| byte != 0).unwrap_or(0) as u64;
    let (at, size) = (rng.below(last + 1) as usize, [512, 4096][rng.below(2) as usize]);
    let block = at / size * size..bytes.len().min(at / size * size + size);
    let kind = match rng.below(6) {
        choice if choice == 0 || bytes.is_empty() => {
            disk.remove(path)?;
            return disk.sync_dir(DIR).map(|()| "a total loss");
        }
        1 => {
            bytes[at] ^= 1 << rng.below(8);
            "a flipped bit"
        }
        2 => {
            bytes[block].fill(0);
            "a zeroed block"
        }
        3 => {
            bytes[block].fill_with(|| rng.draw() as u8);
            "a random block"
        }
        4 => {
            let from = rng.below(last + 1) as usize / size * size;
            let end = bytes.len().min(from + block.len());
            bytes.copy_within(from..end, block.start);
            "a misplaced block"
        }
        _ => {
            bytes[at..].fill(0);
            "a lost end"
        }
    };
    file.write_at(0, &bytes)?;
    file.sync().map(|()| kind)
}
