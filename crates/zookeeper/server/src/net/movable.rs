//! A port that a `reconfig` can move while the server runs. Established connections stay open.
//!
//! The membership is already committed, so an address that cannot be bound must not stop the
//! server: only a running ensemble can take the change back. The server stays at its previous
//! address, and keeps trying the new one. After a restart, it has no previous address: it votes
//! with its client port closed, or follows but cannot lead without its quorum port. Only an unusable
//! election address stops it, as in Java.

use super::address::{ATTEMPTS_PER_WARNING, BIND_RETRY_INTERVAL, ReservedPort, local_addresses};
use crate::error::StartError;
use health::Recorders;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tracing::{error, info};
use zookeeper_wire::config::HostPort;

/// Time for which the previous address is released if the new one is in use. Two ports may be
/// exchanging their addresses, and the other one retries within this time.
const EXCHANGE_TIMEOUT: Duration = Duration::from_millis(1500);
/// Interval between attempts during an exchange.
const EXCHANGE_RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The listeners of one port.
pub(crate) struct MovablePort<Serve> {
    /// The kind of port, for the log.
    name: &'static str,
    /// Whether to ignore the hosts, and listen on all local addresses.
    all_ips: bool,
    backlog: u32,
    /// Spawns the task that owns a listener.
    serve: Serve,
    tasks: BTreeMap<SocketAddr, JoinHandle<()>>,
}

impl<Serve: Fn(TcpListener) -> JoinHandle<()>> MovablePort<Serve> {
    pub(crate) fn new(name: &'static str, all_ips: bool, backlog: u32, serve: Serve) -> Self {
        MovablePort { name, all_ips, backlog, serve, tasks: BTreeMap::new() }
    }

    /// Serves a listener that was bound at startup.
    pub(crate) fn adopt(&mut self, listener: TcpListener) {
        let address = listener.local_addr().expect("a listener is bound");
        self.tasks.insert(normalize(address), (self.serve)(listener));
    }

    /// Moves the port whenever `endpoints` changes. A port without listeners first binds the
    /// current endpoints.
    pub(crate) async fn follow(
        mut self,
        mut endpoints: watch::Receiver<Vec<HostPort>>,
        recorders: Recorders,
    ) {
        if self.tasks.is_empty() {
            endpoints.mark_changed();
        }
        while endpoints.changed().await.is_ok() {
            let target = endpoints.borrow_and_update().clone();
            let mut result = self.move_or_exchange(&target).await;
            recorders.set_port_bound(self.name, result.is_ok());

            let mut attempts: u32 = 0;
            while let Err(error) = result {
                if attempts.is_multiple_of(ATTEMPTS_PER_WARNING) {
                    self.log_failure(&error);
                }
                attempts = attempts.wrapping_add(1);
                if timeout(BIND_RETRY_INTERVAL, endpoints.clone().changed()).await.is_ok() {
                    break;
                }
                result = self.move_to(&target).await;
                recorders.set_port_bound(self.name, result.is_ok());
            }
        }
    }

    /// Like [`Self::move_to`], but also succeeds if the new address is held by a port that waits
    /// for the previous one.
    async fn move_or_exchange(&mut self, target: &[HostPort]) -> Result<(), StartError> {
        let mut result = self.move_to(target).await;
        if !result.as_ref().is_err_and(is_in_use) {
            return result;
        }

        let previous = self.close_except(&[]).await;
        let deadline = Instant::now() + EXCHANGE_TIMEOUT;
        while result.is_err() && Instant::now() < deadline {
            sleep(EXCHANGE_RETRY_INTERVAL).await;
            result = self.move_to(target).await;
        }

        if result.is_err() {
            // The caller's log shows which addresses remain.
            previous.into_iter().for_each(|address| drop(self.open(address)));
        }
        result
    }

    /// Listens on as many of the endpoints as possible. Closes the other listeners only if all
    /// succeed.
    async fn move_to(&mut self, target: &[HostPort]) -> Result<(), StartError> {
        let mut addresses = Vec::new();
        let mut result = Ok(());
        for endpoint in target {
            match local_addresses(endpoint, self.all_ips).await {
                Ok(local) => addresses.extend(local.into_iter().map(normalize)),
                Err(error) => result = Err(error),
            }
        }
        for &address in &addresses {
            result = self.open(address).and(result);
        }
        result?;

        self.close_except(&addresses).await;
        if !addresses.is_empty() {
            info!(?addresses, "the {} port is at the address in the membership", self.name);
        }
        Ok(())
    }

    fn open(&mut self, address: SocketAddr) -> Result<(), StartError> {
        if let Entry::Vacant(entry) = self.tasks.entry(address) {
            entry.insert((self.serve)(ReservedPort::new(address)?.listen(self.backlog)?));
        }
        Ok(())
    }

    /// Returns the addresses that were released.
    async fn close_except(&mut self, kept: &[SocketAddr]) -> Vec<SocketAddr> {
        let mut closed = Vec::new();
        for (address, task) in std::mem::take(&mut self.tasks) {
            if kept.contains(&address) {
                self.tasks.insert(address, task);
            } else {
                task.abort();
                // The listener is closed once its task has ended.
                let _ = task.await;
                closed.push(address);
            }
        }
        closed
    }

    fn log_failure(&self, error: &StartError) {
        let listening: Vec<_> = self.tasks.keys().collect();
        // The first words are Java's.
        error!(
            ?listening,
            "Error reconfiguring {} port: {error}. The server keeps running and retries: make the \
             address available, or change it with another reconfig",
            self.name
        );
    }
}

fn is_in_use(error: &StartError) -> bool {
    matches!(error, StartError::Listen { source, .. } if source.kind() == ErrorKind::AddrInUse)
}

/// Both wildcards bind the same dual-stack socket.
fn normalize(address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() {
        (Ipv4Addr::UNSPECIFIED, address.port()).into()
    } else {
        address
    }
}
