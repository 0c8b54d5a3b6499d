//! `autopurge` removes old snapshots and transaction logs.

use crate::support::standalone::{Standalone, open_session};
use std::fs::read_dir;
use std::time::{Duration, Instant};
use tempfile::{TempDir, tempdir};
use znodes::{CreateMode, WriteOp};
use zookeeper_wire::client::RequestWithHeader;
use zookeeper_wire::opcode;

fn count(dir: &TempDir, prefix: &str) -> usize {
    let files = read_dir(dir.path().join("version-2")).expect("list data directory").flatten();
    files.filter(|file| file.file_name().to_string_lossy().starts_with(prefix)).count()
}

pub(crate) fn wait(description: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(20);
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting for {description}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Writes until there are more than `threshold` snapshots.
pub(crate) fn write(server: &Standalone, dir: &TempDir, threshold: usize) {
    let mut client = open_session(server.clients);
    let mut xid = 0;
    wait("enough snapshots", || {
        xid += 1;
        let mode = CreateMode::Persistent { sequential: true };
        let acl = znodes::Acl {
            permissions: znodes::Permissions::ALL,
            id: znodes::Id { scheme: "world".to_owned(), id: "anyone".to_owned() },
        };
        let create = WriteOp::Create {
            path: "/n".to_owned(),
            data: None,
            acl: vec![acl],
            mode,
            op: opcode::CREATE,
        };
        client.send(&[RequestWithHeader::write(xid, create)]).expect("send request");
        client.frame().expect("read reply");
        count(dir, "snapshot.") > threshold
    });
}

#[test]
fn purges_only_at_startup_and_after_each_interval() {
    let dir = tempdir().expect("create temp dir");
    let serve = |interval| {
        Standalone::start(|config| {
            config.data_dir = dir.path().to_owned();
            config.data_log_dir = dir.path().to_owned();
            config.snap_count = 2;
            config.prealloc_bytes = 1 << 16;
            config.purge_interval = interval;
        })
    };
    write(&serve(None), &dir, 8);

    // The replayed transactions can cause one more snapshot, which may be complete only after the
    // purge.
    let server = serve(Some(Duration::from_secs(3600)));
    wait("old snapshots to be purged", || (3..=4).contains(&count(&dir, "snapshot.")));
    wait("old logs to be purged", || count(&dir, "log.") <= 5);
    write(&server, &dir, 8);
    drop(server);

    let server = serve(Some(Duration::from_millis(50)));
    wait("the purge at startup", || count(&dir, "snapshot.") == 3);
    write(&server, &dir, 3);
    wait("the periodic purge", || count(&dir, "snapshot.") == 3);
}
