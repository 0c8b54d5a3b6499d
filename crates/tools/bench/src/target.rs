//! The cluster of the failover benchmark: its timeouts, its writers and its keys.

use super::cluster::{Endpoints, LocalCluster, ServerProgram};
use super::{creates, puts};
use crate::args::{FailoverArgs, FailoverServerKind};
use crate::writes::{WriteOutcome, WriterConfig};
use anyhow::{Result, anyhow};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// Timeout for listing a member's keys.
const READ_TIMEOUT: Duration = Duration::from_secs(15);

/// Locates `server`, and gives it the timeouts of `options`.
pub(super) fn program(server: FailoverServerKind, options: &FailoverArgs) -> Result<ServerProgram> {
    let mut program = ServerProgram::find(server, options.binary.as_deref())?;
    program.settings = if program.is_etcd {
        vec![
            format!("--heartbeat-interval={}", options.heartbeat_interval),
            format!("--election-timeout={}", options.election_timeout),
        ]
    } else {
        vec![format!("tickTime={}", options.tick_time), format!("syncLimit={}", options.sync_limit)]
    };
    Ok(program)
}

impl LocalCluster {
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
            writers.push(match self.endpoints {
                Endpoints::Etcd(_) => {
                    tokio::spawn(puts::send(puts::connect(address).await?, config))
                }
                Endpoints::ZooKeeper(..) => tokio::spawn(
                    creates::ZooKeeperFailoverWriter::connect(address).await?.send(config),
                ),
            });
        }
        Ok(writers)
    }

    /// Lists a member's keys, which must include every write that was acknowledged before the call.
    pub(super) async fn keys(&self, member: usize) -> Result<BTreeSet<String>> {
        let address = &self.client_addresses()[member];
        let keys = match self.endpoints {
            Endpoints::Etcd(_) => tokio::time::timeout(READ_TIMEOUT, puts::keys(address)).await,
            Endpoints::ZooKeeper(..) => {
                tokio::time::timeout(READ_TIMEOUT, creates::keys(address)).await
            }
        };
        keys.map_err(|_| anyhow!("no response within {} s", READ_TIMEOUT.as_secs()))?
    }
}
