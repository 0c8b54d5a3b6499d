//! Corrupts a Raft member's WAL. The member is not told: it must detect and repair the corruption
//! itself.

use crate::fault::Fault;
use crate::system_under_test::SystemUnderTest;
use crate::world::World;
use storage::{FileSystem, LOG_SUMMARY};

pub(crate) fn corrupt_wal<P: SystemUnderTest>(world: &mut World<P>, member: usize) {
    let disk = world.members[member].disk.clone();
    // Corruption of the last write before a power failure is indistinguishable from a torn write.
    let is_written_back = world.members[member].process.is_some() && world.rng.one_in(2, 3);
    world.crash(member, !is_written_back);
    let names = disk.list("log").expect("a started member has a WAL");
    let segments: Vec<String> = names.iter().map(|name| format!("log/{name}")).collect();
    if is_written_back {
        for path in segments.iter().map(String::as_str).chain([LOG_SUMMARY]) {
            disk.open(path).and_then(|file| file.sync()).expect("a crash clears the disk's faults");
        }
        disk.crash(world.rng.one_in(1, 3));
    }
    let is_corrupted = match world.rng.below(4) {
        0 => {
            let segment = &segments[world.rng.below(segments.len() as u64) as usize];
            disk.remove(segment).and_then(|()| disk.sync_dir("log")).is_ok()
        }
        _ if !is_written_back => disk.corrupt_before_last_sync(),
        1 => disk.corrupt_log(),
        _ => segments.last().is_some_and(|last| disk.corrupt_in(last)),
    };
    if is_corrupted {
        world.fault(Fault::CorruptLog, || format!("m{}", member + 1));
        world.members[member].corrupt = true;
    }
}
