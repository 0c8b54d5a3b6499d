//! Damages a server's files.

use crate::fault::Fault;
use crate::on_zab::{Stack, Zab};
use crate::world::{World, id};
use consensus::Rng;
use std::io;
use storage::Disk;

const DIR: &str = "version-2";

/// Damages one file of a running or crashing server.
pub(super) fn damage_file<S: Stack>(world: &mut World<Zab<S>>) {
    let any = world.rng.below(world.members.len() as u64) as usize;
    let member = world.checker.leader().filter(|_| world.rng.one_in(1, 3)).unwrap_or(any);
    // Without an intact quorum, the ensemble may rightly wait for the rest of the run.
    let is_allowed = has_intact_quorums(world, Some(member)) || world.rng.one_in(1, 30);
    if !is_allowed
        || world.members[member].process.is_none()
        || world.checker.borrow().is_damaged(member)
    {
        return;
    }
    world.members[member].disk.clear_faults();
    // The server does this periodically. Damage to later transactions can look like a torn write
    // after a power failure.
    if world.process(member).store.log.sync_summary().is_err() {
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
    world.checker.borrow_mut().on_damaged(member);
    world.fault(Fault::CorruptLog, || format!("m{}: {kind} in {path}", member + 1));
}

/// Restarts the servers with unexamined damage. Returns whether all repairs must succeed.
pub(super) fn reveal_damage<S: Stack>(world: &mut World<Zab<S>>) -> bool {
    for member in 0..world.members.len() {
        if world.checker.borrow().protocol.damaged.contains(&member)
            && world.members[member].process.is_some()
        {
            world.crash(member, false);
        }
    }
    has_intact_quorums(world, None)
}

fn has_intact_quorums<S: Stack>(world: &World<Zab<S>>, without: Option<usize>) -> bool {
    let damaged = (0..world.members.len())
        .filter(|&member| Some(member) == without || world.checker.borrow().is_damaged(member));
    let damaged: Vec<_> = damaged.map(id).collect();
    world
        .links
        .rollout
        .memberships_in_use(&world.plan)
        .iter()
        .all(|membership| membership.is_quorum(|voter| !damaged.contains(&voter)))
}

/// Prefers recent files. Spares the file that a running server appends to, whose summary would be
/// stale again.
fn choose_file(disk: &Disk, is_running: bool, rng: &mut Rng) -> Option<String> {
    let prefixes = [
        "snapshot.",
        "snapshot.",
        "log.",
        "log.",
        "log.",
        "log.",
        "currentEpoch",
        "quorate.synced",
    ];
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
    let at = rng.below(last + 1) as usize;
    let size = [512, 4096][rng.below(2) as usize];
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
            bytes[block].fill_with(|| rng.next_u64() as u8);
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
