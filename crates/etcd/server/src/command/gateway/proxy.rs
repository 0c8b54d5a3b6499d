//! Forwards each client connection to one endpoint, chosen by SRV priority and weight.

use crate::net::address::configure;
use resolver::{Resolver, accept_any};
use runtime::srv::Record;
use runtime::task::spawn;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

/// Timeout for connecting to an endpoint.
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay after a failed accept, which usually means that file descriptors ran out.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(500);

pub(super) struct Proxy {
    remotes: Vec<Arc<Remote>>,
    retry_delay: Duration,
}

struct Remote {
    record: Record,
    has_failed: AtomicBool,
    /// The balance in a smooth weighted round robin. The endpoint with the highest one is next.
    credit: AtomicI64,
}

impl Proxy {
    pub(super) fn new(records: Vec<Record>, retry_delay: Duration) -> Arc<Proxy> {
        let remotes = records
            .into_iter()
            .map(|record| Arc::new(Remote { record, has_failed: false.into(), credit: 0.into() }));
        Arc::new(Proxy { remotes: remotes.collect(), retry_delay })
    }

    pub(super) async fn serve(self: Arc<Self>, listeners: Vec<TcpListener>) {
        for remote in &self.remotes {
            spawn(remote.clone().monitor(self.retry_delay));
        }
        loop {
            match accept_any(&listeners).await {
                Ok((client, _)) => drop(spawn(self.clone().forward(client))),
                Err(error) => {
                    warn!(%error, "failed to accept client connection");
                    sleep(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
    }

    async fn forward(self: Arc<Self>, mut client: TcpStream) {
        let mut untried = self.remotes.clone();
        while let Some(index) = pick(&untried) {
            if let Some(mut server) = untried.remove(index).connect().await {
                // An error means that one side has disconnected.
                let _ = configure(&client).and(configure(&server));
                let _ = tokio::io::copy_bidirectional(&mut client, &mut server).await;
                return;
            }
        }
    }
}

/// Returns the index of the next endpoint. Failed endpoints are the last resort, so a restarted
/// cluster is reachable at once.
fn pick(remotes: &[Arc<Remote>]) -> Option<usize> {
    let rank = |remote: &Arc<Remote>| (remote.has_failed.load(Relaxed), remote.record.priority);
    let best = remotes.iter().map(rank).min()?;
    let candidates = remotes.iter().enumerate().filter(|(_, remote)| rank(remote) == best);
    let mut total = 0;
    for (_, remote) in candidates.clone() {
        // Weight 0 has a very small chance beside other weights (RFC 2782).
        let weight = (100 * i64::from(remote.record.weight)).max(1);
        remote.credit.fetch_add(weight, Relaxed);
        total += weight;
    }
    let (index, remote) = candidates.min_by_key(|(_, remote)| -remote.credit.load(Relaxed))?;
    remote.credit.fetch_sub(total, Relaxed);
    Some(index)
}

impl Remote {
    async fn monitor(self: Arc<Self>, retry_delay: Duration) {
        loop {
            sleep(retry_delay).await;
            if self.has_failed.load(Relaxed) {
                self.connect().await;
            }
        }
    }

    async fn connect(&self) -> Option<TcpStream> {
        let result = connect(&self.record).await;
        match (&result, self.has_failed.swap(result.is_err(), Relaxed)) {
            (Ok(_), true) => info!(address = address(&self.record), "activated"),
            (Err(error), false) => {
                warn!(address = address(&self.record), %error, "deactivated endpoint")
            }
            _ => {}
        }
        result.ok()
    }
}

pub(super) async fn connect(record: &Record) -> io::Result<TcpStream> {
    timeout(DIAL_TIMEOUT, Resolver::system().connect(&record.host, record.port)).await?
}

pub(super) fn address(Record { host, port, .. }: &Record) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_follow_health_then_priority_then_weight() {
        let record = |(priority, weight)| Record {
            host: String::new(),
            port: 0,
            priority,
            weight,
            is_secure: false,
        };
        let proxy = Proxy::new([(1, 3), (1, 1), (2, 0), (2, 0)].map(record).into(), Duration::ZERO);
        let shares = |failed: usize| {
            proxy.remotes[..failed]
                .iter()
                .for_each(|remote| remote.has_failed.store(true, Relaxed));
            let mut counts = [0; 4];
            (0..8).for_each(|_| counts[pick(&proxy.remotes).unwrap()] += 1);
            counts
        };
        assert_eq!(
            [0, 1, 2, 4].map(shares),
            [[6, 2, 0, 0], [0, 8, 0, 0], [0, 0, 4, 4], [6, 2, 0, 0]]
        );
    }
}
