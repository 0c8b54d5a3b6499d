//! Writes, reads and the leadership.

use crate::cluster::{Cluster, block, read, soon, stable_leader, until};
use journal::Event;
use raft_node::{Cause, Error, NodeError};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::timeout;

#[tokio::test]
async fn write_at_any_member_is_visible_at_all() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    cluster.write_line(2, String::new()).await;
    for via in [1, 2, 3].repeat(5) {
        cluster.write(via, 1).await;
        cluster.verify().await;
    }
}

#[tokio::test]
async fn calls_survive_leader_crashes_and_writes_apply_exactly_once() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    let is_done = Arc::new(AtomicBool::new(false));
    let mut clients = JoinSet::new();
    for client in 0..16 {
        let node = cluster.nodes[&1].clone();
        let is_done = is_done.clone();
        clients.spawn(async move {
            let mut written = Vec::new();
            while !is_done.load(Ordering::Relaxed) {
                let line = format!("{client} {}", written.len());
                assert_eq!(node.write(&line).await.unwrap(), [line.as_str()]);
                assert!(client > 0 || read(&node).await.unwrap().contains(&line));
                written.push(line);
            }
            written
        });
    }

    for leader in [2, 3, 2] {
        cluster.nodes[&1].transfer_leadership(leader).await.unwrap();
        cluster.crash(leader).await;
        cluster.write(1, 1).await;
        cluster.start(leader).await;
    }
    is_done.store(true, Ordering::Relaxed);

    let mut expected = [clients.join_all().await.concat(), cluster.written.clone()].concat();
    let mut applied = read(&cluster.nodes[&2]).await.unwrap();
    expected.sort();
    applied.sort();
    assert!(applied == expected);
}

#[tokio::test]
async fn overload_makes_calls_wait() {
    // A link closes after three election timeouts of silence, and loses its forwarded writes. A
    // starved test must not cause that.
    let cluster =
        Cluster::running(3, |options| options.election_timeout = Duration::from_secs(8)).await;
    let follower = &cluster.nodes[&(cluster.leader().await.0 % 3 + 1)];
    let mut writes = JoinSet::new();
    // More than the replica admits at once.
    for _ in 0..80 {
        let node = follower.clone();
        writes.spawn(async move { node.write(vec![b'x'; 1 << 20]).await.map(drop) });
    }
    let errors: Vec<_> = writes.join_all().await.into_iter().filter_map(Result::err).collect();
    assert_eq!(errors, [], "{}", cluster.journal(follower.status().id));
}

#[tokio::test]
async fn backlog_that_outlasts_the_timeouts_fails_no_call_and_is_no_hang() {
    let run = async |is_write| {
        let cluster =
            Cluster::running(1, |options| options.request_timeout = Duration::from_secs(10)).await;
        let mut calls = JoinSet::new();
        for node in vec![cluster.nodes[&1].clone(); 240] {
            let query = Box::new(|| std::thread::sleep(Duration::from_millis(100)));
            calls.spawn(async move {
                if is_write { node.write("slow").await } else { node.read(query).await }
            });
        }
        while let Some(result) = calls.join_next().await {
            result.unwrap().unwrap();
        }
        assert!(!cluster.journal(1).contains("has not responded"), "{}", cluster.journal(1));
    };
    tokio::join!(run(true), run(false));
}

#[tokio::test]
async fn oversized_command_is_not_applied() {
    let mut cluster = Cluster::running(1, |options| options.command_bytes_max = 10).await;
    let result = cluster.nodes[&1].write("x".repeat(11)).await;
    assert!(matches!(
        result,
        Err(Error::NotApplied(Cause::TooLarge { bytes: 11, bytes_max: 10, .. }))
    ));
    cluster.write_line(1, "x".repeat(10)).await;
    cluster.verify().await;
}

#[tokio::test]
async fn write_that_times_out_or_is_dropped_without_a_leader_is_never_applied() {
    let mut cluster = Cluster::plan(5, |_| {});
    let impatient = cluster
        .try_start(1, |options| options.request_timeout = Duration::from_millis(50))
        .await
        .unwrap();
    assert_eq!(impatient.write("timed out").await, Err(Error::NotApplied(Cause::NoLeader)));
    assert_eq!(read(&impatient).await, Err(Error::NotApplied(Cause::NoLeader)));
    cluster.start(2).await;
    assert!(timeout(Duration::from_millis(50), cluster.nodes[&2].write("dropped")).await.is_err());

    cluster.start(3).await;
    cluster.write(2, 3).await;
    cluster.verify().await;
    impatient.stop().await.unwrap();
    assert_eq!(impatient.write("late").await, Err(Error::NotApplied(Cause::Stopped)));
    assert_eq!(impatient.remove(2).await, Err(Error::NotApplied(Cause::Stopped)));
}

#[tokio::test]
async fn leader_without_a_quorum_withdraws_its_token_and_cannot_know_an_outcome() {
    let mut cluster =
        Cluster::running(2, |options| options.election_timeout = Duration::from_secs(2)).await;
    let (leader, node) = loop {
        let (leader, token) = cluster.leader().await;
        let node = cluster.nodes[&leader].clone();
        cluster.stop(3 - leader).await;
        if node.leadership().next().await.unwrap().token == Some(token) {
            break (leader, node);
        }
        // The stop has outlasted Check Quorum.
        cluster.start(3 - leader).await;
    };

    let (result, ()) = tokio::join!(node.write("in doubt"), async {
        let mut watch = node.leadership();
        while soon(watch.next()).await.unwrap().token.is_some() {}
        cluster.stop(leader).await;
    });
    assert_eq!(result, Err(Error::OutcomeUnknown(Cause::Stopped)));
}

#[tokio::test]
async fn tokens_increase_and_end_with_the_member() {
    let mut cluster = Cluster::running(3, stable_leader).await;
    for is_graceful in [true, false] {
        let (leader, token) = cluster.leader().await;
        let mut watch = cluster.nodes[&leader].leadership();
        if is_graceful {
            cluster.stop(leader).await
        } else {
            cluster.crash(leader).await
        }
        assert_eq!(watch.next().await.unwrap().token, None);
        assert_eq!(watch.next().await, None);
        assert!(cluster.leader().await.1 > token);

        let records = journal::parse(&cluster.journal(leader));
        assert!(records.iter().all(|record| record.source.to_string() == format!("m{leader}")));
        assert!(
            records
                .iter()
                .any(|record| matches!(record.event, Event::Leading { term, .. } if term == token))
        );
        assert!(records.iter().any(|record| match record.event {
            Event::TransferStarted { .. } => is_graceful,
            Event::Failed { .. } => !is_graceful,
            _ => false,
        }));
        cluster.start(leader).await;
    }
}

#[tokio::test]
async fn stopping_leader_transfers_to_a_running_voter() {
    let mut cluster = Cluster::running(3, stable_leader).await;
    cluster.nodes[&3].transfer_leadership(3).await.unwrap();
    cluster.verify().await;
    cluster.stop(1).await;
    until(|| cluster.nodes[&3].status().members[0].error.is_some()).await;
    cluster.stop(3).await;

    let transfer = Event::TransferStarted { to: "m2".to_owned() };
    assert!(journal::parse(&cluster.journal(3)).iter().any(|record| record.event == transfer));
}

#[tokio::test]
async fn blocked_state_machine_delays_no_acknowledgement_and_gets_no_token() {
    let mut cluster = Cluster::running(2, stable_leader).await;
    cluster.nodes[&1].transfer_leadership(1).await.unwrap();
    let release = block(&cluster.nodes[&2]).await;
    cluster.write(1, 5).await;
    drop(release);
    cluster.verify().await;

    let release = block(&cluster.nodes[&2]).await;
    cluster.nodes[&1].transfer_leadership(2).await.unwrap();
    assert_eq!(cluster.nodes[&2].leadership().next().await.unwrap().token, None);
    drop(release);
    cluster.leader().await;
    cluster.verify().await;
}

#[tokio::test]
async fn dropping_the_last_handle_stops_the_member() {
    let mut cluster = Cluster::running(1, |_| {}).await;
    let mut watch = cluster.nodes.remove(&1).unwrap().leadership();
    while soon(watch.next()).await.is_some() {}
    until(|| storage::Disk::real(&cluster.dir(1)).lock("lock").is_ok()).await;
    cluster.start(1).await;
    cluster.verify().await;
}

#[tokio::test]
async fn failed_snapshot_is_reported_and_tried_again() {
    for failure in ["unserializable", "panic in the capture", "panic in the function"] {
        let mut cluster = Cluster::running(1, |options| options.snapshot_entries = 3).await;
        let node = cluster.nodes[&1].clone();
        cluster.write_line(1, failure.to_owned()).await;
        until(|| node.status().snapshot_error.is_some()).await;
        assert_eq!(node.status().snapshot, 0);

        cluster.compact().await;
        assert_eq!(node.status().snapshot_error, None);
        cluster.stop(1).await;
        cluster.start(1).await;
        cluster.verify().await;
    }
}

#[tokio::test]
async fn snapshot_that_becomes_due_during_another_needs_no_further_write() {
    let mut cluster = Cluster::running(1, |options| options.snapshot_entries = 3).await;
    cluster.write_line(1, "slow snapshot".to_owned()).await;
    cluster.write(1, 3).await;
    until(|| cluster.nodes[&1].status().snapshot > 3).await;
}

#[tokio::test]
async fn hung_state_machine_hangs_no_call() {
    let cluster = Cluster::plan(1, |options| options.request_timeout = Duration::from_millis(500));
    let node = cluster.try_start(1, |_| {}).await.unwrap();
    let _release = soon(block(&node)).await;
    let results = soon(async { tokio::join!(node.write("x"), read(&node)) }).await;
    assert_eq!(
        results,
        (Err(Error::OutcomeUnknown(Cause::TimedOut)), Err(Error::NotApplied(Cause::TimedOut)))
    );

    // The hung member never frees the capacity that the later writes wait for.
    let mut writes = JoinSet::new();
    for node in vec![node.clone(); 33] {
        writes.spawn(async move { node.write(vec![b'x'; 1 << 20]).await });
    }
    assert!(soon(writes.join_all()).await.contains(&Err(Error::NotApplied(Cause::TimedOut))));
}

#[tokio::test]
async fn hung_state_machine_is_reported_by_stop_which_ends_its_calls() {
    let cluster =
        Cluster::running(1, |options| options.request_timeout = Duration::from_secs(3600)).await;
    let node = &cluster.nodes[&1];
    let _release = block(node).await;
    let (written, stopped) = soon(async { tokio::join!(node.write("x"), node.stop()) }).await;
    assert_eq!(written, Err(Error::OutcomeUnknown(Cause::Stopped)));
    assert!(matches!(stopped, Err(NodeError::StateMachine(_))));
}

#[tokio::test]
async fn hung_snapshot_does_not_delay_stop() {
    let mut cluster = Cluster::running(1, |options| options.snapshot_entries = 3).await;
    cluster.write_line(1, "endless snapshot".to_owned()).await;
    until(|| cluster.dir(1).join("snapshot.new").exists()).await;
    cluster.stop(1).await;
    cluster.start(1).await;
    cluster.verify().await;
}
