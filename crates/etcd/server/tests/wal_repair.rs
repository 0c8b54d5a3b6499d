//! Members repair a corrupt WAL and corrupt metadata files.

use crate::support::Cluster;
use etcd_server::Server;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;
use storage::Disk;
use storage::repair::{self, State};

const SEGMENT: &str = "wal/0000000000000001.log";
const MANIFEST: &str = "snap/db/manifest";
const VALUE: &str = "an acknowledged value";

fn path(cluster: &Cluster, index: usize, name: &str) -> PathBuf {
    cluster.configs[index].data_dir.join("member").join(name)
}

fn zero(path: &Path) {
    fs::write(path, vec![0; fs::read(path).unwrap().len()]).unwrap();
}

fn repairs(cluster: &Cluster, index: usize) -> Vec<State> {
    repair::history(&Disk::real(&path(cluster, index, "")))
        .into_iter()
        .map(|record| record.state)
        .collect()
}

async fn start(cluster: &mut Cluster, members: &[usize]) {
    for &index in members {
        cluster.members[index] = Some(Server::start(cluster.configs[index].clone()).await.unwrap());
    }
    for &index in members {
        assert!(cluster.members[index].as_ref().unwrap().ready().await);
    }
}

/// Writes a value, kills `victims`, and zeroes their WALs. Their data files lack the value.
async fn lose_uncovered_entries(cluster: &mut Cluster, victims: &[usize]) {
    let mut manifests = Vec::new();
    for &index in victims {
        cluster.stop(index).await;
        manifests.push(fs::read(path(cluster, index, MANIFEST)).unwrap());
        start(cluster, &[index]).await;
    }
    cluster.client(0).put("key", VALUE).await.unwrap();
    for index in 0..cluster.configs.len() {
        assert_eq!(cluster.client(index).value("key").await, VALUE);
    }
    for (&index, manifest) in victims.iter().zip(manifests) {
        cluster.kill(index).await;
        fs::write(path(cluster, index, MANIFEST), manifest).unwrap();
        zero(&path(cluster, index, SEGMENT));
    }
}

#[tokio::test]
async fn one_intact_member_repairs_the_other_two() {
    // Member 0 alone campaigns in time, so its log is the longest.
    let mut cluster = Cluster::unstarted(3, |_| {});
    for config in &mut cluster.configs[1..] {
        config.election_timeout = Duration::from_secs(50);
        config.early_election = false;
    }
    let [first, second, third] =
        [0, 1, 2].map(|index| Server::start(cluster.configs[index].clone()));
    for (index, member) in
        <[_; 3]>::from(tokio::join!(first, second, third)).into_iter().enumerate()
    {
        assert!(cluster.members[index].insert(member.unwrap()).ready().await);
    }
    lose_uncovered_entries(&mut cluster, &[1, 2]).await;
    cluster.kill(0).await;
    zero(&path(&cluster, 2, MANIFEST));

    Server::start(cluster.configs[1].clone()).await.unwrap().kill().await;
    assert_eq!(repairs(&cluster, 1), [State::Repairing]);
    let error =
        etcd_migrate::to_etcd::convert_to_etcd(&cluster.configs[1].data_dir, None).unwrap_err();
    assert!(error.to_string().contains("has not yet recovered"), "{error}");

    start(&mut cluster, &[1, 2, 0]).await;
    for (index, repair_count) in [(1, 1), (2, 2)] {
        assert_eq!(cluster.client(index).value("key").await, VALUE);
        cluster.kill(index).await;
        assert_eq!(repairs(&cluster, index), vec![State::Repaired; repair_count]);
    }
}

#[tokio::test]
async fn sole_member_keeps_a_wal_with_lost_entries_and_names_salvage() {
    let mut cluster = Cluster::start(1, |_| {}).await;
    lose_uncovered_entries(&mut cluster, &[0]).await;
    let error = Server::start(cluster.configs[0].clone()).await.unwrap_err();
    assert!(error.is_permanent() && error.to_string().contains("quorate salvage"), "{error}");
    assert!(path(&cluster, 0, SEGMENT).exists());
}

#[tokio::test]
async fn sole_member_repairs_covered_entries_and_small_files() {
    let mut cluster =
        Cluster::start(1, |config| config.wal_dir = Some(config.data_dir.with_extension("wal")))
            .await;
    cluster.client(0).put("key", VALUE).await.unwrap();
    let wal_dir = cluster.configs[0].wal_dir.clone().unwrap();
    let dir_ids = fs::read(path(&cluster, 0, "births")).unwrap();
    for corrupt in [zero, |path: &Path| fs::remove_file(path).unwrap()] {
        cluster.stop(0).await;
        for name in ["quorate", "births", "journal", "lock"] {
            corrupt(&path(&cluster, 0, name));
        }
        corrupt(&wal_dir.join("quorate-log"));
        let segment = fs::read_dir(wal_dir.join("log"))
            .unwrap()
            .map(|entry| entry.unwrap().path())
            .min()
            .unwrap();
        let mut bytes = fs::read(&segment).unwrap();
        bytes[..520].fill(0xff);
        fs::write(segment, bytes).unwrap();
        start(&mut cluster, &[0]).await;
        assert_eq!(cluster.client(0).value("key").await, VALUE);
        assert_eq!(fs::read(path(&cluster, 0, "births")).unwrap(), dir_ids);
    }
    assert_eq!(repairs(&cluster, 0), [State::Repaired; 4]);
}

#[tokio::test]
async fn recovered_member_does_not_wait_for_its_former_peers() {
    let mut cluster = Cluster::start(2, |_| {}).await;
    cluster.stop(0).await;
    cluster.kill(1).await;
    let dir = cluster.configs[0].data_dir.clone();
    std::thread::spawn(move || etcd_migrate::recover::recover_last_member(&dir, None).unwrap())
        .join()
        .unwrap();
    // A recovery starts a new segment.
    zero(&path(&cluster, 0, "wal/0000000000000002.log"));
    let error = Server::start(cluster.configs[0].clone()).await.unwrap_err();
    assert!(error.to_string().contains("no other voter"), "{error}");
}

#[tokio::test]
async fn reported_segment_is_replaced_even_if_it_is_readable_again() {
    let mut cluster = Cluster::start(1, |_| {}).await;
    cluster.client(0).put("key", VALUE).await.unwrap();
    cluster.kill(0).await;
    let damage = repair::Damage::new(repair::Component::Log, SEGMENT, "I/O error");
    repair::report(&Disk::real(&path(&cluster, 0, "")), &damage, Duration::ZERO).unwrap();
    start(&mut cluster, &[0]).await;
    assert_eq!(cluster.client(0).value("key").await, VALUE);
    assert_eq!(
        (repairs(&cluster, 0), path(&cluster, 0, SEGMENT).exists()),
        (vec![State::Repaired], false)
    );
}
