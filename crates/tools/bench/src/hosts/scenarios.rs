//! Executes a scenario in rounds, while every member receives open-loop writes.
//!
//! ```text
//!   failure      writes resume     repair      every member serves      next round
//!      ├──── gap ─────┼───── hold ────┼──── recovery ────┼───── settle ─────┤
//! ```
//!
//! A round reports its longest gap, so a returning member that disrupts the new leader counts too.

use super::history::History;
use super::network::{Link, Network};
use super::relay::{self, Impairment};
use super::run::{Measurements, Round, Run};
use super::snapshots;
use crate::args::FailoverArgs;
use crate::args::hosts::{PeerTls, Scenario};
use crate::cluster::LocalCluster;
use crate::failover::SIGNAL_GRACE_PERIOD;
use crate::failover_report::milliseconds;
use crate::target;
use anyhow::{Context, Result, bail};
use rustix::process::Signal;
use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::time::sleep;

/// Interval between writes to the cluster. The load is light, so that parallel clusters do not
/// saturate the CPUs.
const WRITE_INTERVAL: Duration = Duration::from_millis(25);
/// The interval for a killed process, whose failover is too short for the usual one.
const SHORT_WRITE_INTERVAL: Duration = Duration::from_millis(12);
/// Time after which a failure is repaired even though writes have not resumed.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for every member to serve after the repair. Java ZooKeeper backs off for up to 60 s.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(70);
/// Duration of a failure after writes have resumed.
const HOLD: Duration = Duration::from_secs(1);
/// Minimum time between a recovery and the next failure.
const SETTLE: Duration = Duration::from_millis(1200);
const OUTAGE: Duration = Duration::from_millis(800);
const REBOOT_MAX: Duration = Duration::from_secs(3);
/// Duration of a partition that makes TCP and the servers back off.
const LONG_PARTITION: Duration = Duration::from_secs(20);
/// Duration of a round under a lasting impairment.
const IMPAIRED_ROUND: Duration = Duration::from_secs(5);

/// A cluster, its network and its writers.
pub(super) struct Testbed {
    scenario: Scenario,
    member_count: usize,
    network: Network,
    cluster: LocalCluster,
    history: History,
}

impl Testbed {
    /// Returns once every member has acknowledged a write.
    pub(super) async fn start(options: &FailoverArgs, run: Run, dir: &Path) -> Result<Testbed> {
        let scenario = run.scenario;
        let member_count = if matches!(scenario, Scenario::LeaseTrap | Scenario::QuorumLoss) {
            5
        } else {
            options.members.into()
        };
        let network = Network::create(dir, member_count, scenario == Scenario::ProxyKill).await?;
        let layout = network.layout(run.peer_tls == PeerTls::On)?;
        let mut program = target::program(run.server, options)?;
        if scenario == Scenario::Snapshot {
            program.settings.extend(snapshots::settings(run.server).iter().map(|&it| it.into()));
        }
        let cluster = LocalCluster::start(program, layout).await?;
        if scenario == Scenario::Snapshot {
            snapshots::fill(&cluster).await?;
        }
        let interval = if matches!(scenario, Scenario::Kill | Scenario::ProxyKill) {
            SHORT_WRITE_INTERVAL
        } else {
            WRITE_INTERVAL
        };
        let (sender, receiver) = mpsc::unbounded_channel();
        cluster.start_writers(None, interval * member_count as u32, &sender).await?;
        let mut testbed =
            Testbed { scenario, member_count, network, cluster, history: History::new(receiver) };
        testbed
            .wait_for_recovery()
            .await
            .context("a member acknowledged no write after its start")?;
        Ok(testbed)
    }

    pub(super) async fn measure(
        mut self,
        duration: Duration,
        failures_max: u32,
    ) -> Result<Measurements> {
        settle().await;
        let first_leader = self.cluster.wait_healthy().await?;
        let snapshots_before = self.snapshots_sent(first_leader).await?;
        let started = Instant::now();
        let mut measurements = self.rounds(started + duration, failures_max).await?;
        measurements.median_write_ms = self.history.median_write_ms(started);
        if measurements.leader_changes() == 0
            && let Some((after, before)) =
                self.snapshots_sent(first_leader).await?.zip(snapshots_before)
        {
            let sent = after.saturating_sub(before);
            let rounds = measurements.rounds.len();
            if sent < rounds as u64 {
                bail!("the leader sent only {sent} snapshots in {rounds} rounds");
            }
            measurements.snapshots_sent = Some(sent);
        }
        (measurements.acknowledged_writes, measurements.lost_writes) =
            self.verify_writes(measurements.has_recovered()).await?;
        Ok(measurements)
    }

    async fn rounds(&mut self, end: Instant, failures_max: u32) -> Result<Measurements> {
        let mut rounds = Vec::new();
        let mut periods = Vec::new();
        // Each round starts where the previous one ended, so that no election is missed.
        let mut start = Instant::now();
        self.impair(end).await?;
        loop {
            let leader = self.cluster.wait_healthy().await?;
            let has_leader = self.fail_and_repair(leader, rounds.len(), end).await?;
            let recovery = self.wait_for_recovery().await;
            settle().await;
            let now = Instant::now();
            let victim = if self.scenario == Scenario::Snapshot {
                self.followers(leader, rounds.len())[0]
            } else {
                leader
            };
            periods.push((start..now, victim));
            rounds.push(Round {
                failed_writes: 0,
                gap_ms: milliseconds(self.history.longest_gap(start, now)),
                leader_changes: self.history.leader_changes(start),
                leaderless: !has_leader,
                recovery_ms: recovery.map(milliseconds),
            });
            let is_last = if self.scenario.forbids_elections() {
                now >= end
            } else {
                // Skip a round that would mostly run after the end.
                now + (now - start) / 2 >= end || rounds.len() >= failures_max as usize
            };
            if is_last || recovery.is_none() {
                let mut measurements = Measurements { rounds, ..Default::default() };
                // A write can time out several rounds later.
                for (index, (period, victim)) in periods.iter().enumerate() {
                    let next_victim = periods.get(index + 1).map(|(_, victim)| *victim);
                    for error in self.history.write_errors(period, *victim, next_victim) {
                        measurements.rounds[index].failed_writes += 1;
                        *measurements.write_errors.entry(error).or_default() += 1;
                    }
                }
                return Ok(measurements);
            }
            start = now;
        }
    }

    /// Starts the impairment that lasts for the whole run, if the scenario has one.
    async fn impair(&mut self, end: Instant) -> Result<()> {
        let impairment = match self.scenario {
            Scenario::Loss => Impairment { loss_percent: 10, ..Impairment::default() },
            Scenario::Delay => Impairment {
                loss_percent: 0,
                delay_min: Duration::from_millis(30),
                jitter: Duration::from_millis(20),
            },
            Scenario::Cpu => {
                for _ in 0..2 * thread::available_parallelism().map_or(1, usize::from) {
                    thread::spawn(move || while Instant::now() < end {});
                }
                return Ok(());
            }
            _ => return Ok(()),
        };
        relay::start(self.network.links(|_| true), impairment)?;
        self.network.block(|_| true).await
    }

    fn followers(&self, leader: usize, round: usize) -> Vec<usize> {
        let mut followers: Vec<usize> =
            (0..self.member_count).filter(|member| *member != leader).collect();
        // Elections break ties by id, so vary the followers' parts.
        followers.rotate_left(round % (self.member_count - 1));
        followers
    }

    /// Returns `false` if writes should have resumed before the repair, but did not.
    async fn fail_and_repair(&mut self, leader: usize, round: usize, end: Instant) -> Result<bool> {
        let followers = self.followers(leader, round);
        let touches = |member: usize| move |(from, to): Link| from == member || to == member;
        match self.scenario {
            Scenario::Silent => return self.partition(touches(leader)).await,
            Scenario::Deaf => return self.partition(|(_, to)| to == leader).await,
            Scenario::Mute => return self.partition(|(from, _)| from == leader).await,
            Scenario::QuorumLoss => {
                return self.partition(|link| !touches(followers[0])(link)).await;
            }
            Scenario::LeaseTrap => {
                let bridge = touches(followers[0]);
                let isolated = touches(followers[3]);
                return self
                    .partition(|link| isolated(link) || touches(leader)(link) && !bridge(link))
                    .await;
            }
            Scenario::Kill | Scenario::ProxyKill => {
                self.kill(leader).await;
                let has_leader = self.wait_for_failover(FAILOVER_TIMEOUT).await;
                return self.cluster.spawn(leader).map(|()| has_leader);
            }
            Scenario::Hang => {
                self.cluster.signal(leader, Signal::STOP);
                let has_leader = self.wait_for_failover(FAILOVER_TIMEOUT).await;
                self.cluster.signal(leader, Signal::CONT);
                return Ok(has_leader);
            }
            Scenario::Reboot | Scenario::NewAddress => {
                // Partition first, so that the peers do not see the connections close.
                self.network.block(touches(leader)).await?;
                self.kill(leader).await;
                let _ = tokio::time::timeout(REBOOT_MAX, self.wait_for_failover(REBOOT_MAX)).await;
                self.network.reboot(leader, self.scenario == Scenario::NewAddress).await?;
                self.network.block(|_| false).await?;
                self.cluster.spawn(leader)?;
            }
            Scenario::Outage | Scenario::Heal => {
                self.network.block(touches(leader)).await?;
                sleep(if self.scenario == Scenario::Outage { OUTAGE } else { LONG_PARTITION })
                    .await;
                self.network.block(|_| false).await?;
            }
            Scenario::Snapshot => {
                self.kill(followers[0]).await;
                snapshots::outdate(&self.cluster, leader, followers[0]).await?;
                sleep(HOLD).await;
                self.cluster.spawn(followers[0])?;
            }
            Scenario::Loss | Scenario::Delay | Scenario::Cpu => {
                sleep(
                    IMPAIRED_ROUND
                        .min(end.saturating_duration_since(Instant::now()))
                        .saturating_sub(SETTLE),
                )
                .await;
            }
        }
        Ok(true)
    }

    /// Blocks links until writes resume, and returns whether they did.
    async fn partition(&mut self, is_blocked: impl Fn(Link) -> bool) -> Result<bool> {
        self.network.block(is_blocked).await?;
        let has_leader = self.wait_for_failover(FAILOVER_TIMEOUT).await;
        self.network.block(|_| false).await.map(|()| has_leader)
    }

    async fn kill(&mut self, member: usize) {
        self.cluster.signal(member, Signal::KILL);
        self.cluster.reap(member).await;
    }

    async fn wait_for_failover(&mut self, timeout: Duration) -> bool {
        // A quorum must serve: in a partial partition, a leader that is deposed at once can still
        // acknowledge a write.
        let quorum = self.member_count / 2 + 1;
        let since = Instant::now() + SIGNAL_GRACE_PERIOD;
        let has_leader = self.history.wait_for_members(quorum, since, timeout).await.is_some();
        if has_leader {
            sleep(HOLD).await;
        }
        has_leader
    }

    async fn wait_for_recovery(&mut self) -> Option<Duration> {
        self.history.wait_for_members(self.member_count, Instant::now(), RECOVERY_TIMEOUT).await
    }

    async fn snapshots_sent(&self, leader: usize) -> Result<Option<u64>> {
        if self.scenario == Scenario::Snapshot {
            snapshots::count_sent(&self.cluster, leader).await.map(Some)
        } else {
            Ok(None)
        }
    }

    /// Reads all keys from every member that serves. Returns the numbers of acknowledged and of
    /// lost writes.
    async fn verify_writes(&mut self, all_serve: bool) -> Result<(usize, usize)> {
        let read_at = Instant::now();
        let mut stored = Vec::new();
        for member in 0..self.member_count {
            let mut keys = self.cluster.keys(member).await;
            while all_serve && keys.is_err() && read_at.elapsed() < RECOVERY_TIMEOUT {
                sleep(HOLD).await;
                keys = self.cluster.keys(member).await;
            }
            match keys {
                Ok(keys) => stored.push(keys),
                Err(error) if all_serve => {
                    return Err(
                        error.context(format!("cannot read the keys of member {}", member + 1))
                    );
                }
                Err(_) => {}
            }
        }
        if stored.is_empty() {
            bail!("no member served again");
        }
        Ok(self.history.acknowledged_and_lost(read_at, &stored))
    }
}

/// The random part keeps failures out of phase with heartbeats, and with the failures of parallel
/// runs.
async fn settle() {
    sleep(SETTLE + Duration::from_millis(RandomState::new().hash_one(()) % 500)).await;
}
