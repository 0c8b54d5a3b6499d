//! The etcd cluster or ZooKeeper ensemble under test in the failover benchmark.

use super::cluster::{EtcdServerProgram, LocalEtcdCluster};
use super::zookeeper::{self, Ensemble};
use super::{creates, puts};
use crate::args;
use crate::args::{FailoverServerKind, ZooKeeperServerKind};
use crate::layout::ClusterLayout;
use crate::writes::{WriteOutcome, WriterConfig};
use anyhow::{Result, anyhow};
use rustix::process::Signal;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// Timeout for listing a member's keys.
const READ_TIMEOUT: Duration = Duration::from_secs(15);

/// The processes of the cluster under test.
pub(super) enum FailoverTestCluster {
    Etcd(LocalEtcdCluster),
    ZooKeeper(Ensemble),
}

impl FailoverTestCluster {
    /// Fails if the server is an original that has not been fetched.
    pub(super) fn check_installed(
        server: FailoverServerKind,
        options: &args::FailoverArgs,
    ) -> Result<()> {
        match server {
            FailoverServerKind::Etcd => EtcdServerProgram::go(options.binary.as_deref()).map(drop),
            FailoverServerKind::Zookeeper => {
                zookeeper::program(ZooKeeperServerKind::Java, None).map(drop)
            }
            FailoverServerKind::Quorate | FailoverServerKind::QuorateZookeeper => Ok(()),
        }
    }

    /// Starts a cluster and waits until it has a leader. `settings` are additional etcd flags or
    /// zoo.cfg lines.
    pub(super) async fn start(
        server: FailoverServerKind,
        options: &args::FailoverArgs,
        layout: ClusterLayout,
        settings: &[&str],
    ) -> Result<FailoverTestCluster> {
        let binary = options.binary.as_deref();
        let program = match server {
            FailoverServerKind::Quorate => {
                return Self::etcd(EtcdServerProgram::quorate(binary), options, layout, settings)
                    .await;
            }
            FailoverServerKind::Etcd => {
                return Self::etcd(EtcdServerProgram::go(binary)?, options, layout, settings).await;
            }
            FailoverServerKind::QuorateZookeeper => {
                zookeeper::program(ZooKeeperServerKind::Quorate, binary)?
            }
            FailoverServerKind::Zookeeper => zookeeper::program(ZooKeeperServerKind::Java, binary)?,
        };
        Ensemble::start(program, layout, options.tick_time, options.sync_limit, settings)
            .await
            .map(FailoverTestCluster::ZooKeeper)
    }

    async fn etcd(
        program: EtcdServerProgram,
        options: &args::FailoverArgs,
        layout: ClusterLayout,
        extra_flags: &[&str],
    ) -> Result<FailoverTestCluster> {
        let mut flags = vec![
            format!("--heartbeat-interval={}", options.heartbeat_interval),
            format!("--election-timeout={}", options.election_timeout),
        ];
        flags.extend(extra_flags.iter().map(|flag| (*flag).to_owned()));
        LocalEtcdCluster::start(program, layout, &flags).await.map(FailoverTestCluster::Etcd)
    }

    /// Waits until all members are healthy and returns the leader's index.
    pub(super) async fn wait_healthy(&self) -> Result<usize> {
        match self {
            FailoverTestCluster::Etcd(cluster) => cluster.wait_healthy().await,
            FailoverTestCluster::ZooKeeper(ensemble) => ensemble.wait_healthy().await,
        }
    }

    pub(super) fn signal(&self, index: usize, signal: Signal) {
        match self {
            FailoverTestCluster::Etcd(cluster) => cluster.signal(index, signal),
            FailoverTestCluster::ZooKeeper(ensemble) => ensemble.signal(index, signal),
        }
    }

    pub(super) async fn reap(&mut self, index: usize) {
        match self {
            FailoverTestCluster::Etcd(cluster) => cluster.reap(index).await,
            FailoverTestCluster::ZooKeeper(ensemble) => ensemble.reap(index).await,
        }
    }

    pub(super) fn spawn(&mut self, index: usize) -> Result<()> {
        match self {
            FailoverTestCluster::Etcd(cluster) => cluster.spawn(index),
            FailoverTestCluster::ZooKeeper(ensemble) => ensemble.spawn(index),
        }
    }

    /// The members' client URLs (etcd) or addresses (ZooKeeper).
    pub(super) fn client_addresses(&self) -> Vec<String> {
        match self {
            FailoverTestCluster::Etcd(cluster) => cluster.client_urls(),
            FailoverTestCluster::ZooKeeper(ensemble) => ensemble.servers(),
        }
    }

    /// Starts writing to every member but `except`, in turn and once per `interval` each. Each
    /// result is sent to `outcomes`.
    pub(super) async fn start_writers(
        &self,
        except: Option<usize>,
        interval: Duration,
        outcomes: &mpsc::UnboundedSender<WriteOutcome>,
    ) -> Result<Vec<JoinHandle<()>>> {
        let addresses = self.client_addresses();
        let now = Instant::now();
        let mut writers = Vec::new();
        for (member, address) in
            addresses.iter().enumerate().filter(|(member, _)| Some(*member) != except)
        {
            let start = now + interval * member as u32 / addresses.len() as u32;
            let config = WriterConfig { member, start, interval, outcomes: outcomes.clone() };
            writers.push(match self {
                FailoverTestCluster::Etcd(_) => {
                    tokio::spawn(puts::send(puts::connect(address).await?, config))
                }
                FailoverTestCluster::ZooKeeper(_) => tokio::spawn(
                    creates::ZooKeeperFailoverWriter::connect(address).await?.send(config),
                ),
            });
        }
        Ok(writers)
    }

    /// Lists a member's keys, which must include every write that was acknowledged before the call.
    pub(super) async fn keys(&self, member: usize) -> Result<BTreeSet<String>> {
        let address = &self.client_addresses()[member];
        let keys = match self {
            FailoverTestCluster::Etcd(_) => {
                tokio::time::timeout(READ_TIMEOUT, puts::keys(address)).await
            }
            FailoverTestCluster::ZooKeeper(_) => {
                tokio::time::timeout(READ_TIMEOUT, creates::keys(address)).await
            }
        };
        keys.map_err(|_| anyhow!("no response within {} s", READ_TIMEOUT.as_secs()))?
    }

    pub(super) async fn shutdown(self) {
        match self {
            FailoverTestCluster::Etcd(cluster) => cluster.shutdown().await,
            FailoverTestCluster::ZooKeeper(ensemble) => ensemble.shutdown().await,
        }
    }
}
