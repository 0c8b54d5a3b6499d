//! What a member reports about itself and its followers.

use crate::cluster::{Cluster, stable_leader, until};
use raft_node::Status;

#[tokio::test]
async fn leader_reports_the_commit_index_and_a_follower_that_lags() {
    let mut cluster = Cluster::running(3, stable_leader).await;
    cluster.nodes[&1].transfer_leadership(1).await.unwrap();
    cluster.stop(3).await;
    cluster.write(1, 5).await;

    let leader = &cluster.nodes[&1];
    until(|| leader.status().members[1].progress.unwrap().matched == leader.status().applied).await;
    let status = leader.status();
    assert_eq!(
        (status.last_entry, status.committed),
        ((status.term, status.applied), status.applied)
    );
    assert!(
        status.members[0].progress.is_none()
            && status.members[1].progress.unwrap().silence_ms.is_some()
    );
    assert!(status.members[2].progress.unwrap().matched <= status.committed - 5);
    assert!(cluster.nodes[&2].status().members.iter().all(|member| member.progress.is_none()));

    let json = serde_json::to_value(&status).unwrap();
    assert_eq!(json["members"][1]["progress"]["matched"], json["committed"]);
    assert_eq!(serde_json::from_value::<Status>(json).unwrap(), status);
}

#[tokio::test]
async fn commit_index_advances_while_the_state_machine_is_busy() {
    let mut cluster = Cluster::running(3, stable_leader).await;
    cluster.nodes[&1].transfer_leadership(1).await.unwrap();
    let _release = crate::cluster::block(&cluster.nodes[&2]).await;
    cluster.write(1, 3).await;

    let busy = &cluster.nodes[&2];
    until(|| busy.status().committed >= busy.status().applied + 3).await;
}
