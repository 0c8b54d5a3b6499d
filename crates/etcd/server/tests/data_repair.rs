//! Members repair a corrupt data file from their peers.

use crate::support::Cluster;
use consensus::{Append, Persist, StateMachine, Ticket};
use etcd_server::{FatalError, Server};
use etcd_storage::layout::Layout;
use etcd_storage::{DataFileOptions, OpenOutcome, open_keyspace};
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::time::Duration;
use storage::{Disk, LogOptions};
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(120);
const MARK: &str = "a value to corrupt";

fn manifest(cluster: &Cluster, index: usize) -> PathBuf {
    Layout::current(&cluster.configs[index].data_dir).data_file().join("manifest")
}

/// Returns a stopped cluster whose WALs no longer contain the put of `key`.
async fn compacted_cluster(count: usize) -> Cluster {
    compact(Cluster::start(count, |_| {}).await).await
}

async fn compact(mut cluster: Cluster) -> Cluster {
    let count = cluster.configs.len();
    cluster.client(0).put("key", MARK).await.unwrap();
    for index in 0..count {
        assert_eq!(cluster.client(index).value("key").await, MARK);
    }
    let mut stores = Vec::new();
    for index in 0..count {
        cluster.stop(index).await;
        let disk = Layout::current(&cluster.configs[index].data_dir).disk(Disk::real);
        let Ok(OpenOutcome::Member(store)) =
            open_keyspace(disk, LogOptions::default(), DataFileOptions::default())
        else {
            panic!("expected a member")
        };
        stores.push(store);
    }
    let after = stores.iter().map(|store| store.machine.applied()).min().unwrap();
    for mut store in stores {
        let rest = (after.index + 1..=store.recovered.last)
            .flat_map(|index| store.log.reader().read(index, index, 1).unwrap());
        let append = Some(Append { after, entries: rest.collect() });
        store.log.reset_to(after).unwrap();
        store.log.write(&[Persist { ticket: Ticket(0), hard_state: None, append }]).unwrap();
        store.log.sync().unwrap();
    }
    cluster
}

async fn stopped(cluster: &mut Cluster, index: usize) -> FatalError {
    timeout(TIMEOUT, cluster.members[index].take().unwrap().stopped()).await.unwrap().unwrap_err()
}

/// Restarts each member after its snapshot has arrived, as the command does.
async fn assert_repaired(cluster: &mut Cluster, members: &[usize]) {
    for &index in members {
        let reason = stopped(cluster, index).await;
        assert!(matches!(reason, FatalError::DataFileReplaced), "{reason}");
        cluster.run(index).await;
    }
    for &index in members {
        assert!(cluster.members[index].as_ref().unwrap().ready().await);
        assert_eq!(cluster.client(index).value("key").await, MARK);
    }
}

#[tokio::test]
async fn member_with_the_shortest_log_repairs_the_other_two() {
    let mut cluster = compacted_cluster(3).await;
    cluster.run(1).await;
    cluster.run(2).await;
    assert!(cluster.members[1].as_ref().unwrap().ready().await);
    cluster.client(1).put("late", "only in two WALs").await.unwrap();
    cluster.kill(1).await;
    cluster.kill(2).await;
    fs::write(manifest(&cluster, 1), "garbage").unwrap();
    fs::remove_dir_all(manifest(&cluster, 2).parent().unwrap()).unwrap();
    // As in a directory of an earlier release.
    fs::remove_file(cluster.configs[2].data_dir.join("member/membership")).unwrap();
    cluster.run(1).await;
    cluster.run(2).await;

    let (status, body) = cluster.http(1, "/readyz").await;
    assert!(status == 503 && body.contains("repairing its data file"), "{status} {body}");
    assert_eq!(cluster.http(1, "/livez").await.0, 200);
    let rejection =
        cluster.client(1).status().await.expect_err("the member cannot authenticate callers");
    assert!(rejection.message().contains("repairing its data file"), "{rejection}");
    let verdict =
        health::judge(&serde_json::from_str(&cluster.http(1, "/quorate/facts").await.1).unwrap());
    assert!(
        verdict.problems.iter().any(|problem| problem.kind == health::Kind::StorageRepairing),
        "{verdict:?}"
    );
    assert_eq!(verdict.members.len(), 3);
    assert_eq!(fs::read(manifest(&cluster, 1)).unwrap(), b"garbage");

    cluster.run(0).await;
    assert_repaired(&mut cluster, &[1, 2]).await;
    assert_eq!(cluster.client(2).value("late").await, "only in two WALs");
}

#[tokio::test]
async fn discarded_data_file_is_replaced_by_a_snapshot_even_if_the_wal_is_complete() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    cluster.client(0).put("key", MARK).await.unwrap();
    cluster.stop(0).await;
    let disk = Layout::current(&cluster.configs[0].data_dir).disk(Disk::real);
    etcd_storage::discard_data_file(&disk).unwrap();

    cluster.run(0).await;
    assert_repaired(&mut cluster, &[0]).await;
    assert_eq!(
        storage::repair::history(&disk),
        [],
        "a discarded file does not count as corruption"
    );
}

#[tokio::test]
async fn sender_that_finds_corruption_is_repaired_too() {
    let cluster = Cluster::start(3, |_| {}).await;
    // The damage comes after startup, so only sending a snapshot finds it.
    cluster.client(0).put("large", "v".repeat(500_000).as_str()).await.unwrap();
    let mut cluster = compact(cluster).await;
    fs::remove_file(manifest(&cluster, 0)).unwrap();
    cluster.run(1).await;
    let segment = manifest(&cluster, 1).with_file_name("1-1.segment");
    let bytes = fs::read(&segment).unwrap();
    let file = fs::File::options().write(true).open(segment).unwrap();
    for offset in
        (0..bytes.len()).step_by(1 << 16).filter(|&offset| bytes[offset..].starts_with(b"vvvvvvvv"))
    {
        file.write_all_at(b"w", offset as u64).unwrap();
    }
    cluster.run(0).await;
    let reason = stopped(&mut cluster, 1).await;
    assert!(matches!(reason, FatalError::Damaged(_)), "{reason}");
    cluster.run(1).await;
    cluster.run(2).await;
    assert_repaired(&mut cluster, &[0, 1]).await;
}

#[tokio::test]
async fn only_member_replays_a_complete_wal_or_names_salvage() {
    let mut cluster = Cluster::start(1, |_| {}).await;
    cluster.client(0).put("key", MARK).await.unwrap();
    cluster.stop(0).await;
    fs::write(manifest(&cluster, 0), "garbage").unwrap();
    cluster.run(0).await;
    assert_eq!(cluster.client(0).value("key").await, MARK);

    let cluster = compacted_cluster(1).await;
    fs::write(manifest(&cluster, 0), "garbage").unwrap();
    let error = Server::start(cluster.configs[0].clone()).await.unwrap_err();
    assert!(error.is_permanent() && error.to_string().contains("quorate salvage"), "{error}");
    assert_eq!(fs::read(manifest(&cluster, 0)).unwrap(), b"garbage");
}
