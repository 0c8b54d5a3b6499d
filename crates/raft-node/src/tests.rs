//! Faults that need access to a member's internals, and noise for the parsers.

#[path = "../tests/cluster.rs"]
#[expect(dead_code, reason = "the integration tests use the rest")]
mod cluster;

use crate::disk::Metadata;
use crate::peer::{Connection, Hello, PeerEvent, Purpose, Request, Security};
use crate::{Cause, Error};
use cluster::{Cluster, block, soon, until};
use consensus::{EntryKind, NodeId};
use raft::{Body, Message};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::sync::Semaphore;
use twox_hash::XxHash3_128;

/// Copies of `valid` with up to three edits, the same in every run.
pub(crate) fn noise(valid: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    (0..3000_u32).map(move |seed| {
        let mut bytes = valid.to_vec();
        for edit in 0..seed % 4 {
            let [kind, value, low, high, ..] =
                XxHash3_128::oneshot(&(seed * 4 + edit).to_le_bytes()).to_le_bytes();
            let start = usize::from(u16::from_le_bytes([low, high])) % (bytes.len() + 1);
            let (length, replacement) = match kind % 6 {
                0 => (1, vec![value]),
                1 => (1, vec![b'0' + value % 10]),
                2 => (8, vec![0xff; 8]),
                3 => (8, vec![0; 8]),
                4 => (usize::from(value), Vec::new()),
                _ => (0, valid[usize::from(value) % valid.len()..].to_vec()),
            };
            bytes.splice(start..bytes.len().min(start + length), replacement);
        }
        bytes
    })
}

/// The monitor subtracts the backlog from the measured space, so this needs no file system of its
/// own.
async fn set_disk_full(cluster: &Cluster, id: u64, is_full: bool) {
    let shared = &cluster.nodes[&id].0.shared;
    shared.space.set_backlog(if is_full { u64::MAX } else { 0 });
    until(|| shared.has_space() != is_full).await;
}

#[tokio::test]
async fn member_with_a_full_disk_compacts_stops_leading_and_holds_writes() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    cluster.nodes[&1].transfer_leadership(1).await.unwrap();
    set_disk_full(&cluster, 2, true).await;
    set_disk_full(&cluster, 1, true).await;
    let full = cluster.nodes[&1].clone();
    until(|| {
        full.status().leader == Some(3)
            && full.status().snapshot > 0
            && cluster.journal(1).contains("full disk")
    })
    .await;
    assert!(matches!(
        full.transfer_leadership(2).await,
        Err(Error::NotApplied(Cause::InvalidMember(_)))
    ));

    let held = tokio::spawn(async move { full.write("held").await });
    cluster.write(3, 3).await;
    cluster.verify().await;
    set_disk_full(&cluster, 1, false).await;
    cluster.written.extend(held.await.unwrap().unwrap());
    cluster.verify().await;
}

#[tokio::test]
async fn stopping_leader_passes_over_a_member_with_a_backlog() {
    for (behind, successor) in [(1, 2), (2, 1)] {
        let mut cluster = Cluster::running(3, cluster::stable_leader).await;
        let nodes = cluster.nodes.clone();
        let is_behind = |id| nodes[&id].0.shared.is_behind.load(Ordering::Relaxed);
        nodes[&3].transfer_leadership(3).await.unwrap();
        let _release = block(&nodes[&behind]).await;
        cluster.write(3, 1).await;
        until(|| is_behind(behind) && !is_behind(successor)).await;

        // Each acknowledgement follows its sender's ping.
        cluster.write(3, 1).await;
        let last = nodes[&3].status().applied;
        until(|| {
            nodes[&3]
                .status()
                .members
                .iter()
                .filter_map(|member| member.progress)
                .all(|it| it.matched == last)
        })
        .await;
        cluster.stop(3).await;
        until(|| nodes[&successor].status().leader.is_some_and(|leader| leader != 3)).await;
        assert_eq!(nodes[&successor].status().leader, Some(successor));
    }
}

#[tokio::test]
async fn voters_with_full_disks_can_be_replaced() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    set_disk_full(&cluster, 1, true).await;
    set_disk_full(&cluster, 2, true).await;
    cluster.add_voter(3, 4).await;
    cluster.nodes[&3].remove(1).await.unwrap();
    cluster.write(4, 1).await;
}

#[tokio::test]
async fn survey_repeats_an_inquiry_that_timed_out() {
    let mut cluster = Cluster::plan(2, |_| {});
    cluster.start(1).await;
    let silent = tokio::net::TcpListener::bind(cluster.address(2)).await.unwrap();
    let mut survey = cluster.nodes[&1].0.transport.upgrade().unwrap().survey(&[2].into());

    // Without a call of `next`, the survey starts no second round.
    let mut inquiries = 0;
    soon(async {
        while inquiries < 2 {
            let mut request = Vec::new();
            silent.accept().await.unwrap().0.read_to_end(&mut request).await.unwrap();
            inquiries += usize::from(String::from_utf8_lossy(&request).contains("inquire"));
        }
    })
    .await;
    assert!(survey.next().await.1.is_none());

    // The inquiries hold the transport, and end only while this runtime runs.
    drop(survey);
    cluster.stop(1).await;
}

#[tokio::test]
async fn unverified_caller_cannot_declare_the_data_lost() {
    let mut cluster = Cluster::plan(2, cluster::stable_leader);
    cluster.start(1).await;
    let clone = |id| Metadata::new(id, cluster.options[&1].peers.clone());
    let metadata = clone(2).merge(&clone(1), NodeId(1)).unwrap();
    let request = Request {
        to: 1,
        purpose: Purpose::Invite,
        caller: Some(Hello {
            process: 1,
            applied: 0,
            has_space: true,
            sends_reports: true,
            metadata,
        }),
    };
    let _connection =
        Connection::dial(&Security::Plaintext, &cluster.options[&1], &cluster.address(1), &request)
            .await
            .unwrap();

    until(|| cluster.journal(1).contains("data directory")).await;
    cluster.stop(1).await;
}

#[tokio::test]
async fn replica_has_room_for_local_writes_behind_any_forwarded_ones() {
    let cluster = Cluster::running(1, |_| {}).await;
    let shared = &cluster.nodes[&1].0.shared;
    let other = Cluster::plan(1, |_| {});
    let opened = crate::startup::open(&other.options[&1], &mut ()).await.unwrap();
    let machine = crate::machine::Machine::new((), shared.clone(), &opened.base, 0);
    let (_, replica) = crate::supervisor::assemble(shared, &opened.log, machine, false);
    // Forwarded writes may take a multiple of any lower limit.
    assert_eq!(replica.write_capacity(), Some(usize::MAX));
}

#[tokio::test]
async fn write_is_not_applied_if_the_disk_stays_full() {
    let mut cluster =
        Cluster::plan(1, |options| options.request_timeout = Duration::from_millis(1));
    cluster.start(1).await;
    set_disk_full(&cluster, 1, true).await;
    assert_eq!(soon(cluster.nodes[&1].write("x")).await, Err(Error::NotApplied(Cause::DiskFull)));
}

#[tokio::test]
#[expect(clippy::await_holding_lock, reason = "the lock stalls another thread")]
async fn stalled_metadata_write_delays_no_message() {
    let mut cluster = Cluster::running(2, |_| {}).await;
    let transport = cluster.nodes[&1].0.transport.upgrade().unwrap();
    let _stall = transport.metadata_lock.lock().unwrap();
    cluster.nodes[&2].add_learner(3, cluster.address(3)).await.unwrap();
    cluster.write(2, 3).await;
}

#[tokio::test]
async fn stop_withdraws_the_token_first_under_backpressure() {
    let cluster =
        Cluster::running(1, |options| options.election_timeout = Duration::from_secs(10)).await;
    let (_, term) = cluster.leader().await;
    let node = &cluster.nodes[&1];
    let _release = block(node).await;

    // Forwarded writes fill the backlog of the blocked replica.
    let data = bytes::Bytes::from(vec![0xff; 1 << 20]);
    let proposals =
        vec![(EntryKind::Command, data); (replica::Options::default().backlog_bytes_max >> 20) + 1];
    let message = Message { term, body: Body::Propose { proposals } };
    let inbox = Arc::new(Semaphore::new(1));
    let _permit = inbox.clone().try_acquire_owned().unwrap();
    node.0.transport.upgrade().unwrap().report(PeerEvent::Received {
        from: NodeId(2),
        dir_id: None,
        message,
        _permit,
    });
    until(|| inbox.available_permits() == 1).await;

    node.0.shared.stop_requested.notify_one();
    until(|| node.0.shared.leadership.borrow().token.is_none()).await;
    assert_eq!(node.status().leader, Some(1));
}
