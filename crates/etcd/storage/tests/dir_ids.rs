//! Tests of the data directory id file under disk faults.

use crate::memory::MemoryDisk;
use consensus::{DirId, DirIds, NodeId, Rng};
use etcd_storage::{DirIdsFile, OpenError};
use storage::FileSystem;

const MEMBER: NodeId = NodeId(1);

fn dir_ids(text: &str) -> DirIds {
    DirIds::parse(text).unwrap()
}

fn open(disk: &MemoryDisk, new_id: u64) -> Result<DirIds, OpenError> {
    disk.create_dir("").unwrap();
    DirIdsFile::open(&disk.disk(), MEMBER, DirId::new(new_id).unwrap()).map(|(_, dir_ids)| dir_ids)
}

#[test]
fn dir_id_is_generated_once() {
    let disk = MemoryDisk::new();
    assert_eq!(open(&disk, 0xa).unwrap(), dir_ids("1=a"));
    assert_eq!(open(&disk.after_the_worst_power_failure(), 0xb).unwrap(), dir_ids("1=a"));
}

#[test]
fn save_is_crash_atomic() {
    let before = dir_ids("1=a,2=b");
    let after = dir_ids("1=a,2=b,3=c");
    for operation in 0.. {
        let disk = MemoryDisk::new();
        disk.create_dir("").unwrap();
        let (file, _) = DirIdsFile::open(&disk.disk(), MEMBER, DirId::new(0xa).unwrap()).unwrap();
        file.save(&before).unwrap();
        disk.crash_after(operation);
        let saved = file.save(&after).is_ok();
        for seed in 0..20 {
            let recovered = open(&disk.after_power_failure(&mut Rng::new(seed)), 0xd).unwrap();
            assert!(
                recovered == after || !saved && recovered == before,
                "after {operation} operations: {recovered}"
            );
        }
        if saved {
            break;
        }
    }
}

#[test]
fn corruption_is_reported() {
    let disk = MemoryDisk::new();
    open(&disk, 0xa).unwrap();
    let original = disk.bytes("births");
    for offset in 0..original.len() {
        disk.corrupt("births", |bytes| bytes[offset] ^= 1);
        let error = open(&disk, 0xb).unwrap_err();
        assert!(error.to_string().contains("births"), "byte {offset}: {error}");
        disk.corrupt("births", |bytes| bytes.clone_from(&original));
    }
}
