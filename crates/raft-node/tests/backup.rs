//! Backups, and their restore into a new cluster.

use crate::cluster::{Cluster, until};
use raft_node::{Cause, Error, NodeError, restore};
use std::fs;

#[tokio::test]
async fn backup_is_restored_under_the_old_ids_and_addresses() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    cluster.write_line(1, "x".repeat(1 << 20)).await;
    cluster.write(1, 3).await;
    let backup = cluster.root.path().join("backup");
    assert!(cluster.nodes[&2].backup(&backup).await.unwrap() > cluster.written.len() as u64);

    // The old cluster's writes and terms continue after the backup.
    cluster.nodes[&1].write("after the backup").await.unwrap();
    for id in 1..=3 {
        cluster.nodes[&1].transfer_leadership(id).await.unwrap();
    }
    let (_, token) = cluster.leader().await;
    for id in 1..=3 {
        cluster.stop(id).await;
    }

    [1, 2].into_iter().for_each(|id| fs::remove_dir_all(cluster.dir(id)).unwrap());
    restore(&cluster.options[&1], &backup).await.unwrap();
    cluster.start(1).await;
    assert!(cluster.leader().await.1 > token);
    cluster.options.get_mut(&2).unwrap().join = true;
    cluster.add_voter(1, 2).await;
    cluster.write(2, 1).await;
    cluster.verify().await;

    cluster.nodes[&1].add_learner(3, cluster.address(3)).await.unwrap();
    cluster.start(3).await;
    until(|| cluster.reports(3, "another cluster") && cluster.reports(1, "another cluster")).await;
    assert_eq!(cluster.nodes[&3].status().leader, None);
}

#[tokio::test]
async fn second_restore_of_a_backup_has_higher_tokens_and_rejects_the_members_of_the_first() {
    let mut cluster = Cluster::growable().await;
    let backup = cluster.root.path().join("backup");
    cluster.nodes[&1].backup(&backup).await.unwrap();
    cluster.add_voter(1, 2).await;
    let mut token = cluster.leader().await.1;
    cluster.stop(2).await;

    // Each restored cluster has the same founder as the original, and thus the same id.
    for _ in 0..2 {
        cluster.stop(1).await;
        fs::remove_dir_all(cluster.dir(1)).unwrap();
        restore(&cluster.options[&1], &backup).await.unwrap();
        cluster.start(1).await;
        let previous = std::mem::replace(&mut token, cluster.leader().await.1);
        assert!(previous < token && token < 1 << 53);

        cluster.nodes[&1].add_learner(2, cluster.address(2)).await.unwrap();
        cluster.start(2).await;
        until(|| cluster.reports(1, "another history") && cluster.reports(2, "another history"))
            .await;
        cluster.stop(2).await;
        fs::remove_dir_all(cluster.dir(2)).unwrap();
        cluster.add_voter(1, 2).await;
        cluster.verify().await;
        cluster.stop(2).await;
    }
}

#[tokio::test]
async fn failed_backup_keeps_the_previous_file_and_the_member() {
    let mut cluster = Cluster::running(1, |_| {}).await;
    let backup = cluster.root.path().join("backup");
    cluster.nodes[&1].backup(&backup).await.unwrap();
    let previous = fs::read(&backup).unwrap();

    let without_dir = cluster.nodes[&1].backup(cluster.dir(6).join("backup")).await;
    cluster.write_line(1, "unserializable".to_owned()).await;
    for result in [without_dir, cluster.nodes[&1].backup(&backup).await] {
        assert!(matches!(result, Err(Error::NotApplied(Cause::BackupFailed(_)))), "{result:?}");
    }
    assert!(fs::read(&backup).unwrap() == previous);
    assert_eq!(fs::read_dir(cluster.root.path()).unwrap().count(), 2);
    cluster.verify().await;
}

#[tokio::test]
async fn restore_rejects_a_corrupt_backup_and_a_directory_with_data() {
    let mut cluster = Cluster::running(1, |_| {}).await;
    let backup = cluster.root.path().join("backup");
    cluster.nodes[&1].backup(&backup).await.unwrap();
    assert!(matches!(
        restore(&cluster.options[&1], &backup).await,
        Err(NodeError::AlreadyRunning(_))
    ));
    cluster.stop(1).await;
    assert!(matches!(
        restore(&cluster.options[&1], &backup).await,
        Err(NodeError::InvalidOptions(_))
    ));

    let original = fs::read(&backup).unwrap();
    let mut flipped = original.clone();
    flipped[original.len() - 10] ^= 1;
    for corrupt in [&b"no backup"[..], &flipped, &original[..original.len() - 8]] {
        fs::write(&backup, corrupt).unwrap();
        assert!(matches!(
            restore(&cluster.options[&2], &backup).await,
            Err(NodeError::InvalidBackup(_))
        ));
    }

    // The failed attempts do not block the directory.
    fs::write(&backup, original).unwrap();
    restore(&cluster.options[&2], &backup).await.unwrap();
    cluster.start(2).await;
    cluster.verify().await;
}
