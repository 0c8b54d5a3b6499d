//! A member whose disk was put back to a copy decides no election.

use crate::support::Cluster;
use consensus::NodeId;
use health::{Kind, Problem, Severity};
use raft::PeerMemory;
use std::fs;
use std::process::Command;
use std::time::Duration;
use storage::{Disk, LazyFile};
use tokio::time::sleep;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Restarts a member, and copies its directory meanwhile.
async fn copy_disk(cluster: &mut Cluster, index: usize) {
    cluster.stop(index).await;
    let dir = &cluster.configs[index].data_dir;
    assert!(
        Command::new("cp")
            .arg("-a")
            .arg(dir)
            .arg(dir.with_extension("copy"))
            .status()
            .unwrap()
            .success()
    );
    cluster.run(index).await;
    cluster.leader().await;
}

fn revert_disk(cluster: &Cluster, index: usize) {
    let dir = &cluster.configs[index].data_dir;
    fs::remove_dir_all(dir).unwrap();
    fs::rename(dir.with_extension("copy"), dir).unwrap();
}

/// Writes at `writer`, and waits until `witness` has recorded that it has synced the entry.
async fn write_with_evidence(cluster: &Cluster, writer: usize, witness: usize) {
    cluster.client(writer).put("owner", "alice").await.unwrap();
    wait_for_record(cluster, writer, witness).await;
}

/// Waits until `witness` has recorded that `writer` has synced what it has applied.
pub(crate) async fn wait_for_record(cluster: &Cluster, writer: usize, witness: usize) {
    let index = cluster.client(writer).status().await.unwrap().raft_applied_index;

    let id = NodeId(cluster.members[writer].as_ref().unwrap().id());
    let disk = Disk::real(&cluster.configs[witness].data_dir.join("member"));
    let record = || PeerMemory::parse(&LazyFile::read(&disk, "peers")?)?.records.get(id);
    while record().is_none_or(|record| record.position.index < index) {
        sleep(POLL_INTERVAL).await;
    }
}

/// Waits until the verdict's problem about a member that forgot has this severity, or is gone.
async fn wait_for_problem(
    cluster: &Cluster,
    index: usize,
    severity: Option<Severity>,
) -> Option<Problem> {
    loop {
        let verdict = health::judge(
            &serde_json::from_str(&cluster.http(index, "/quorate/facts").await.1).unwrap(),
        );
        let problem =
            verdict.problems.into_iter().find(|problem| problem.kind == Kind::MemberForgot);
        if problem.as_ref().map(|problem| problem.severity) == severity {
            return problem;
        }
        sleep(POLL_INTERVAL).await;
    }
}

#[tokio::test]
async fn election_waits_for_the_member_that_has_the_forgotten_write() {
    let intact = 0;
    let reverted = 1;
    let lagging = 2;
    let mut cluster = Cluster::start(3, |_| {}).await;
    copy_disk(&mut cluster, reverted).await;
    write_with_evidence(&cluster, reverted, lagging).await;
    cluster.stop(lagging).await;
    cluster.leader().await;
    cluster.client(intact).put("owner", "bob").await.unwrap();
    cluster.kill(intact).await;
    cluster.kill(reverted).await;

    revert_disk(&cluster, reverted);
    cluster.run(reverted).await;
    cluster.run(lagging).await;
    let problem = wait_for_problem(&cluster, lagging, Some(Severity::Critical)).await.unwrap();
    assert!(problem.text.contains("`quorate recover DATA_DIR --yes`"), "{problem:?}");

    cluster.run(intact).await;
    cluster.leader().await;
    wait_for_problem(&cluster, reverted, None).await;
    cluster.stop(intact).await;
    cluster.leader().await;
    assert_eq!(cluster.client(reverted).value("owner").await, "bob");
}

#[tokio::test]
async fn all_members_start_from_copies_of_different_ages() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    for index in [0, 1] {
        copy_disk(&mut cluster, index).await;
        write_with_evidence(&cluster, index, 2).await;
    }
    cluster.client(2).put("owner", "bob").await.unwrap();
    cluster.stop(2).await;
    for index in [0, 1] {
        cluster.kill(index).await;
        revert_disk(&cluster, index);
    }
    for index in [2, 1, 0] {
        cluster.run(index).await;
    }
    assert_eq!(cluster.leader().await, 2);
    assert_eq!(cluster.client(0).value("owner").await, "bob");
}
