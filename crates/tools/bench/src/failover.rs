//! Measures how a leader failure affects clients of the surviving members.
//!
//! ```text
//!   open-loop writes to each survivor, one every few milliseconds
//!   ──┬──┬──┬──┬──┬──╂──┬──┬──┬──┬──┬──┬──┬──┬──┬──┬──┬── …
//!                    ┃ kill                ▲ first acknowledgement of a write sent after the kill
//!                    ├──── first ack ──────┤
//!   longest wait: the highest latency of any write, successful or not, that was in flight at the kill or sent after it
//! ```

use super::figures::{FailoverResults, FailoverRound, FailureDetectionTimeouts};
use super::target::FailoverTestCluster;
use crate::args;
use crate::args::FailoverServerKind;
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// Interval between writes to each survivor.
pub(super) const WRITE_EVERY: Duration = Duration::from_millis(5);
/// Duration of the load before the kill.
const BEFORE: Duration = Duration::from_millis(500);
/// Duration of the load after the kill, extended until there is a new leader.
const AFTER: Duration = Duration::from_millis(2500);
/// Timeout for electing a new leader.
const LEADER_WITHIN: Duration = Duration::from_secs(60);
/// Client timeout for one write. Go etcd's server-side timeout is 7 s.
pub(super) const GIVE_UP: Duration = Duration::from_secs(15);
/// A write sent within this time after the signal may still be handled by the old leader.
const DYING: Duration = Duration::from_millis(2);
/// Pause between rounds.
const PEACE: Duration = Duration::from_secs(1);

/// The timing and result of one write.
pub(super) struct WriteOutcome {
    pub(super) sent: Instant,
    pub(super) answered: Instant,
    /// The error message, if the write failed.
    pub(super) error: Option<String>,
}

pub(super) async fn measure(options: &args::FailoverArgs) -> Result<FailoverResults, String> {
    let mut cluster = FailoverTestCluster::start(options).await?;
    let measured = rounds(options, &mut cluster).await;
    cluster.end().await;
    Ok(FailoverResults {
        peer: match options.peer {
            FailoverServerKind::Quorate => "quorate",
            FailoverServerKind::Etcd => "etcd",
            FailoverServerKind::QuorateZookeeper => "quorate-zookeeper",
            FailoverServerKind::Zookeeper => "zookeeper",
        },
        hang: options.hang,
        members: options.members,
        timing: match options.peer {
            FailoverServerKind::Quorate | FailoverServerKind::Etcd => FailureDetectionTimeouts::Etcd {
                heartbeat_interval: options.heartbeat_interval,
                election_timeout: options.election_timeout,
            },
            FailoverServerKind::QuorateZookeeper | FailoverServerKind::Zookeeper => {
                FailureDetectionTimeouts::ZooKeeper { tick_time: options.tick_time, sync_limit: options.sync_limit }
            }
        },
        rounds: measured?,
    })
}

async fn rounds(options: &args::FailoverArgs, cluster: &mut FailoverTestCluster) -> Result<Vec<FailoverRound>, String> {
    let mut rounds = Vec::new();
    for number in 1..=options.kills {
        tokio::time::sleep(PEACE).await;
        let leader = cluster.healthy().await?;
        let round = round(cluster, leader, options.hang).await?;
        eprintln!("{number} of {}: {round}", options.kills);
        rounds.push(round);
        if options.hang {
            cluster.signal(leader, Signal::CONT);
        } else {
            cluster.reap(leader).await;
            cluster.spawn(leader)?;
        }
    }
    Ok(rounds)
}

async fn round(cluster: &FailoverTestCluster, leader: usize, hang: bool) -> Result<FailoverRound, String> {
    let (fates, mut told) = mpsc::unbounded_channel();
    let load = cluster.write_to_survivors(leader, &fates).await?;
    drop(fates);
    tokio::time::sleep(BEFORE).await;
    let killed = Instant::now();
    cluster.signal(leader, if hang { Signal::STOP } else { Signal::KILL });
    let mut all = Vec::new();
    loop {
        let led = all.iter().any(|fate: &WriteOutcome| is_since(fate, killed));
        let until = killed + if led { AFTER } else { LEADER_WITHIN };
        match tokio::time::timeout_at(until.into(), told.recv()).await {
            Ok(Some(fate)) => all.push(fate),
            Ok(None) | Err(_) => break,
        }
    }
    // Stop sending, but wait for in-flight writes: their latency is part of the result.
    load.iter().for_each(tokio::task::JoinHandle::abort);
    while let Some(fate) = told.recv().await {
        all.push(fate);
    }
    judge(&all, killed)
}

/// Whether a write was acknowledged by a successor of the killed leader.
fn is_since(fate: &WriteOutcome, killed: Instant) -> bool {
    fate.error.is_none() && fate.sent >= killed + DYING
}

fn judge(fates: &[WriteOutcome], killed: Instant) -> Result<FailoverRound, String> {
    let since = |at: Instant| at.saturating_duration_since(killed);
    let acknowledged = fates.iter().filter(|fate| fate.error.is_none());
    if acknowledged.clone().all(|fate| fate.answered >= killed) {
        return Err("no write was acknowledged before the leader was killed".to_owned());
    }
    let after = acknowledged.filter(|fate| is_since(fate, killed)).map(|fate| since(fate.answered)).min();
    // Include writes that were in flight at the kill.
    let concerned = || fates.iter().filter(|fate| fate.answered >= killed);
    let mut errors = BTreeMap::new();
    for error in concerned().filter_map(|fate| fate.error.clone()) {
        *errors.entry(error).or_insert(0) += 1;
    }
    Ok(FailoverRound {
        first_ack: after.ok_or("no write was acknowledged after the leader was killed")?,
        longest_wait: concerned().map(|fate| fate.answered - fate.sent).max().unwrap_or_default(),
        writes: concerned().count(),
        errors,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_put_that_was_sent_since_counts_as_the_first_and_those_under_way_as_waiting() {
        let killed = Instant::now() + Duration::from_secs(10);
        let ms = |offset: i64| {
            let span = Duration::from_millis(offset.unsigned_abs());
            if offset < 0 { killed - span } else { killed + span }
        };
        let fate = |sent, answered, error: Option<&str>| WriteOutcome {
            sent: ms(sent),
            answered: ms(answered),
            error: error.map(str::to_owned),
        };
        let fates = [
            fate(-100, -99, None),          // before the kill
            fate(-1, 1, None),              // acknowledged by the old leader
            fate(-2, 900, Some("changed")), // in flight, fails late
            fate(5, 60, None),
            fate(10, 55, None),
        ];
        let round = judge(&fates, killed).expect("a write was acknowledged");
        assert_eq!((round.first_ack.as_millis(), round.longest_wait.as_millis(), round.writes), (55, 902, 4));
        assert_eq!(round.errors.values().sum::<usize>(), 1);
        assert!(judge(&fates[..3], killed).is_err(), "no write was acknowledged after the kill");
    }
}
