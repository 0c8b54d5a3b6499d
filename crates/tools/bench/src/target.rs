//! The etcd cluster or ZooKeeper ensemble under test in the failover benchmark.

use super::cluster::{EtcdServerProgram, LocalEtcdCluster};
use super::failover::WriteOutcome;
use super::zookeeper::Ensemble;
use super::{puts, sets};
use crate::args;
use crate::args::{FailoverServerKind, ZooKeeperServerKind};
use rustix::process::Signal;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// The processes of the cluster under test.
pub(super) enum FailoverTestCluster {
    Etcd(LocalEtcdCluster),
    ZooKeeper(Ensemble),
}

impl FailoverTestCluster {
    /// Starts the cluster that the options describe, and waits until it has a leader.
    pub(super) async fn start(options: &args::FailoverArgs) -> Result<FailoverTestCluster, String> {
        let binary = options.binary.as_deref();
        let kind = match options.peer {
            FailoverServerKind::Quorate => return FailoverTestCluster::etcd(EtcdServerProgram::quorate(binary), options).await,
            FailoverServerKind::Etcd => return FailoverTestCluster::etcd(EtcdServerProgram::go(binary)?, options).await,
            FailoverServerKind::QuorateZookeeper => ZooKeeperServerKind::Quorate,
            FailoverServerKind::Zookeeper => ZooKeeperServerKind::Java,
        };
        let dir = options.dir.as_deref();
        Ensemble::start(kind, binary, options.members, dir, options.tick_time, options.sync_limit, false)
            .await
            .map(FailoverTestCluster::ZooKeeper)
    }

    async fn etcd(program: EtcdServerProgram, options: &args::FailoverArgs) -> Result<FailoverTestCluster, String> {
        let timing = [
            format!("--heartbeat-interval={}", options.heartbeat_interval),
            format!("--election-timeout={}", options.election_timeout),
        ];
        LocalEtcdCluster::start(program, options.members, options.dir.as_deref(), false, &timing)
            .await
            .map(FailoverTestCluster::Etcd)
    }

    /// Waits until all members are healthy and returns the leader's index.
    pub(super) async fn wait_healthy(&self) -> Result<usize, String> {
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

    pub(super) fn spawn(&mut self, index: usize) -> Result<(), String> {
        match self {
            FailoverTestCluster::Etcd(cluster) => cluster.spawn(index),
            FailoverTestCluster::ZooKeeper(ensemble) => ensemble.spawn(index),
        }
    }

    /// Starts writing continuously to every member except `leader`. Each result is sent to `outcomes`.
    pub(super) async fn write_to_survivors(
        &self,
        leader: usize,
        outcomes: &mpsc::UnboundedSender<WriteOutcome>,
    ) -> Result<Vec<JoinHandle<()>>, String> {
        let mut writers = Vec::new();
        match self {
            FailoverTestCluster::Etcd(cluster) => {
                for (index, url) in cluster.survivors(leader).into_iter().enumerate() {
                    writers.push(tokio::spawn(puts::send(index, puts::connect(&url).await?, outcomes.clone())));
                }
            }
            FailoverTestCluster::ZooKeeper(ensemble) => {
                let servers = ensemble.servers().into_iter().enumerate().filter(|(index, _)| *index != leader);
                for (_, server) in servers {
                    let writer = sets::ZooKeeperFailoverWriter::connect(&server).await?;
                    writers.push(tokio::spawn(writer.send(outcomes.clone())));
                }
            }
        }
        Ok(writers)
    }

    pub(super) async fn shutdown(self) {
        match self {
            FailoverTestCluster::Etcd(cluster) => cluster.shutdown().await,
            FailoverTestCluster::ZooKeeper(ensemble) => ensemble.shutdown().await,
        }
    }
}
