//! Tests of the data directory id file under disk faults.

use crate::memory::MemoryDisk;
use consensus::{Birth, Births, Chance, NodeId};
use etcd_storage::{BirthsFile, OpenError};
use storage::FileSystem;

const ME: NodeId = NodeId(1);

fn births(text: &str) -> Births {
    Births::parse(text).unwrap()
}

fn open(disk: &MemoryDisk, drawn: u64) -> Result<Births, OpenError> {
    disk.create_dir("").unwrap();
    BirthsFile::open(&disk.disk(), ME, Birth::new(drawn).unwrap()).map(|(_, births)| births)
}

#[test]
fn a_birth_is_drawn_once() {
    let disk = MemoryDisk::new();
    assert_eq!(open(&disk, 0xa).unwrap(), births("1=a"));
    assert_eq!(open(&disk.after_the_worst_power_failure(), 0xb).unwrap(), births("1=a"));
}

#[test]
fn a_power_failure_leaves_what_was_known_before_or_all_that_is_known_now() {
    let (before, now) = (births("1=a,2=b"), births("1=a,2=b,3=c"));
    for operation in 0.. {
        let disk = MemoryDisk::new();
        disk.create_dir("").unwrap();
        let (file, _) = BirthsFile::open(&disk.disk(), ME, Birth::new(0xa).unwrap()).unwrap();
        file.keep(&before).unwrap();
        disk.die_after(operation);
        let kept = file.keep(&now).is_ok();
        for seed in 0..20 {
            let found = open(&disk.after_power_failure(&mut Chance::new(seed)), 0xd).unwrap();
            assert!(found == now || !kept && found == before, "after {operation} operations: {found}");
        }
        if kept {
            break;
        }
    }
}

#[test]
fn damage_is_named() {
    let disk = MemoryDisk::new();
    open(&disk, 0xa).unwrap();
    let whole = disk.bytes("births");
    for at in 0..whole.len() {
        disk.damage("births", |bytes| bytes[at] ^= 1);
        let error = open(&disk, 0xb).unwrap_err();
        assert!(error.to_string().contains("births"), "byte {at}: {error}");
        disk.damage("births", |bytes| bytes.clone_from(&whole));
    }
}
