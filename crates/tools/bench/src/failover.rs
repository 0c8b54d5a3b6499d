//! Measures how a leader failure affects clients of the surviving members.
//!
//! ```text
//!   open-loop writes to each survivor, one every few milliseconds
//!   ──┬──┬──┬──┬──┬──╂──┬──┬──┬──┬──┬──┬──┬──┬──┬──┬──┬── …
//!                    ┃ kill                ▲ first acknowledgement of a write sent after the kill
//!                    ├──── first ack ──────┤
//!   longest wait: the highest latency of any write, successful or not, that was in flight at the kill or sent after it
//! ```

use super::failover_report::{FailoverResults, FailoverRound, FailureDetectionTimeouts};
use super::target;
use crate::args;
use crate::args::FailoverServerKind;
use crate::cluster::LocalCluster;
use crate::layout::ClusterLayout;
use crate::writes::WriteOutcome;
use anyhow::{Context, Result, bail};
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// Interval between writes to each survivor.
const WRITE_INTERVAL: Duration = Duration::from_millis(5);
/// Duration of the load before the kill.
const LOAD_BEFORE_KILL: Duration = Duration::from_millis(500);
/// Duration of the load after the kill, extended until there is a new leader.
const LOAD_AFTER_KILL: Duration = Duration::from_millis(2500);
/// Timeout for electing a new leader.
const NEW_LEADER_TIMEOUT: Duration = Duration::from_secs(60);
/// A write sent within this time after the signal may still be handled by the old leader.
pub(super) const SIGNAL_GRACE_PERIOD: Duration = Duration::from_millis(2);
/// Pause between rounds.
const ROUND_PAUSE: Duration = Duration::from_secs(1);

pub(super) async fn measure(options: &args::FailoverArgs) -> Result<FailoverResults> {
    let server = match options.peer[..] {
        [] => FailoverServerKind::Quorate,
        [server] => server,
        _ => bail!("--peer accepts several implementations only with --hosts"),
    };
    let program = target::program(server, options)?;
    let layout = ClusterLayout::loopback(options.members, options.dir.as_deref(), false)?;
    let mut cluster = LocalCluster::start(program, layout).await?;
    let results = rounds(options, &mut cluster).await;
    cluster.shutdown().await;
    Ok(FailoverResults {
        peer: args::value_name(&server),
        hang: options.hang,
        members: options.members,
        timing: match server {
            FailoverServerKind::Quorate | FailoverServerKind::Etcd => {
                FailureDetectionTimeouts::Etcd {
                    heartbeat_interval: options.heartbeat_interval,
                    election_timeout: options.election_timeout,
                }
            }
            FailoverServerKind::QuorateZookeeper | FailoverServerKind::Zookeeper => {
                FailureDetectionTimeouts::ZooKeeper {
                    tick_time: options.tick_time,
                    sync_limit: options.sync_limit,
                }
            }
        },
        rounds: results?,
    })
}

async fn rounds(
    options: &args::FailoverArgs,
    cluster: &mut LocalCluster,
) -> Result<Vec<FailoverRound>> {
    let mut rounds = Vec::new();
    for number in 1..=options.kills {
        tokio::time::sleep(ROUND_PAUSE).await;
        let leader = cluster.wait_healthy().await?;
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

async fn round(cluster: &LocalCluster, leader: usize, hang: bool) -> Result<FailoverRound> {
    let (sender, mut receiver) = mpsc::unbounded_channel();
    let load = cluster.start_writers(Some(leader), WRITE_INTERVAL, &sender).await?;
    drop(sender);
    tokio::time::sleep(LOAD_BEFORE_KILL).await;
    let killed = Instant::now();
    cluster.signal(leader, if hang { Signal::STOP } else { Signal::KILL });
    let mut outcomes = Vec::new();
    loop {
        let has_leader =
            outcomes.iter().any(|outcome: &WriteOutcome| is_acked_by_new_leader(outcome, killed));
        let deadline = killed + if has_leader { LOAD_AFTER_KILL } else { NEW_LEADER_TIMEOUT };
        match tokio::time::timeout_at(deadline.into(), receiver.recv()).await {
            Ok(Some(outcome)) => outcomes.push(outcome),
            Ok(None) | Err(_) => break,
        }
    }
    // Stop sending, but wait for in-flight writes: their latency is part of the result.
    load.iter().for_each(tokio::task::JoinHandle::abort);
    while let Some(outcome) = receiver.recv().await {
        outcomes.push(outcome);
    }
    summarize(&outcomes, killed)
}

/// Whether a write was acknowledged by a successor of the killed leader.
fn is_acked_by_new_leader(outcome: &WriteOutcome, killed: Instant) -> bool {
    outcome.result.is_ok() && outcome.sent >= killed + SIGNAL_GRACE_PERIOD
}

fn summarize(outcomes: &[WriteOutcome], killed: Instant) -> Result<FailoverRound> {
    let since = |at: Instant| at.saturating_duration_since(killed);
    let acknowledged = outcomes.iter().filter(|outcome| outcome.result.is_ok());
    if acknowledged.clone().all(|outcome| outcome.completed >= killed) {
        bail!("no write was acknowledged before the leader was killed");
    }
    let after = acknowledged
        .filter(|outcome| is_acked_by_new_leader(outcome, killed))
        .map(|outcome| since(outcome.completed))
        .min();
    // Include writes that were in flight at the kill.
    let affected = || outcomes.iter().filter(|outcome| outcome.completed >= killed);
    let mut errors = BTreeMap::new();
    for error in affected().filter_map(|outcome| outcome.result.clone().err()) {
        *errors.entry(error).or_insert(0) += 1;
    }
    Ok(FailoverRound {
        first_ack: after.context("no write was acknowledged after the leader was killed")?,
        longest_wait: affected()
            .map(|outcome| outcome.completed - outcome.sent)
            .max()
            .unwrap_or_default(),
        writes: affected().count(),
        errors,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn in_flight_writes_count_for_longest_wait_but_not_first_ack() {
        let killed = Instant::now() + Duration::from_secs(10);
        let ms = |offset: i64| {
            let duration = Duration::from_millis(offset.unsigned_abs());
            if offset < 0 { killed - duration } else { killed + duration }
        };
        let outcome = |sent, completed, error: Option<&str>| WriteOutcome {
            member: 0,
            key: String::new(),
            sent: ms(sent),
            completed: ms(completed),
            result: error.map_or(Ok(1), |error| Err(error.to_owned())),
        };
        let outcomes = [
            outcome(-100, -99, None),          // before the kill
            outcome(-1, 1, None),              // acknowledged by the old leader
            outcome(-2, 900, Some("changed")), // in flight, fails late
            outcome(5, 60, None),
            outcome(10, 55, None),
        ];
        let round = summarize(&outcomes, killed).expect("a write was acknowledged");
        assert_eq!(
            (round.first_ack.as_millis(), round.longest_wait.as_millis(), round.writes),
            (55, 902, 4)
        );
        assert_eq!(round.errors.values().sum::<usize>(), 1);
        assert!(
            summarize(&outcomes[..3], killed).is_err(),
            "no write was acknowledged after the kill"
        );
    }
}
