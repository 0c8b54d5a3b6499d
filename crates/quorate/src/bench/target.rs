//! The etcd cluster or ZooKeeper ensemble whose leader is killed, and how to write to it.

use super::cluster::{Cluster, Program};
use super::failover::WriteOutcome;
use super::zookeeper::Ensemble;
use super::{puts, sets};
use crate::cli::{self, FailoverServerKind, ZooKeeperServer};
use rustix::process::Signal;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// The processes of the cluster under test.
pub(super) enum ClusterUnderTest {
    Etcd(Cluster),
    ZooKeeper(Ensemble),
}

impl ClusterUnderTest {
    /// Starts the cluster that the options describe, and waits until it has a leader.
    pub(super) async fn start(options: &cli::FailoverArgs) -> Result<ClusterUnderTest, String> {
        let binary = options.binary.as_deref();
        let whose = match options.peer {
            FailoverServerKind::Quorate => return ClusterUnderTest::etcd(Program::quorate(binary), options).await,
            FailoverServerKind::Etcd => return ClusterUnderTest::etcd(Program::go(binary)?, options).await,
            FailoverServerKind::QuorateZookeeper => ZooKeeperServer::Quorate,
            FailoverServerKind::Zookeeper => ZooKeeperServer::Java,
        };
        let dir = options.dir.as_deref();
        Ensemble::start(whose, binary, options.members, dir, options.tick_time, options.sync_limit, false)
            .await
            .map(ClusterUnderTest::ZooKeeper)
    }

    async fn etcd(program: Program, options: &cli::FailoverArgs) -> Result<ClusterUnderTest, String> {
        let timing = [
            format!("--heartbeat-interval={}", options.heartbeat_interval),
            format!("--election-timeout={}", options.election_timeout),
        ];
        Cluster::start(program, options.members, options.dir.as_deref(), false, &timing).await.map(ClusterUnderTest::Etcd)
    }

    /// Waits until all members are well; returns the index of the one that leads.
    pub(super) async fn healthy(&self) -> Result<usize, String> {
        match self {
            ClusterUnderTest::Etcd(cluster) => cluster.healthy().await,
            ClusterUnderTest::ZooKeeper(ensemble) => ensemble.healthy().await,
        }
    }

    pub(super) fn signal(&self, index: usize, signal: Signal) {
        match self {
            ClusterUnderTest::Etcd(cluster) => cluster.signal(index, signal),
            ClusterUnderTest::ZooKeeper(ensemble) => ensemble.signal(index, signal),
        }
    }

    pub(super) async fn reap(&mut self, index: usize) {
        match self {
            ClusterUnderTest::Etcd(cluster) => cluster.reap(index).await,
            ClusterUnderTest::ZooKeeper(ensemble) => ensemble.reap(index).await,
        }
    }

    pub(super) fn spawn(&mut self, index: usize) -> Result<(), String> {
        match self {
            ClusterUnderTest::Etcd(cluster) => cluster.spawn(index),
            ClusterUnderTest::ZooKeeper(ensemble) => ensemble.spawn(index),
        }
    }

    /// Starts writing continuously to every member except `leader`. The outcome of each write is sent to `fates`.
    pub(super) async fn write_to_survivors(
        &self,
        leader: usize,
        fates: &mpsc::UnboundedSender<WriteOutcome>,
    ) -> Result<Vec<JoinHandle<()>>, String> {
        let mut writing = Vec::new();
        match self {
            ClusterUnderTest::Etcd(cluster) => {
                for (index, url) in cluster.survivors(leader).into_iter().enumerate() {
                    writing.push(tokio::spawn(puts::send(index, puts::connect(&url).await?, fates.clone())));
                }
            }
            ClusterUnderTest::ZooKeeper(ensemble) => {
                let servers = ensemble.servers().into_iter().enumerate().filter(|(index, _)| *index != leader);
                for (_, server) in servers {
                    let writer = sets::Writer::connect(&server).await?;
                    writing.push(tokio::spawn(writer.send(fates.clone())));
                }
            }
        }
        Ok(writing)
    }

    pub(super) async fn end(self) {
        match self {
            ClusterUnderTest::Etcd(cluster) => cluster.end().await,
            ClusterUnderTest::ZooKeeper(ensemble) => ensemble.end().await,
        }
    }
}
