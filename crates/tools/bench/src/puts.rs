//! Open-loop writer that sends a put to one etcd member every few milliseconds.

use super::failover::{WRITE_INTERVAL, WRITE_TIMEOUT, WriteOutcome};
use etcd_client::Endpoint;
use etcd_wire::pb::etcdserverpb::PutRequest;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tonic::transport::Channel;

pub(super) async fn connect(url: &str) -> Result<Channel, String> {
    Endpoint::plain(url).connect(Duration::from_secs(2)).await.map_err(|reason| format!("{url}: {reason}"))
}

/// Sends puts until aborted, each in a separate task.
pub(super) async fn send(survivor: usize, channel: Channel, outcomes: mpsc::UnboundedSender<WriteOutcome>) {
    let client = KvClient::new(channel);
    let mut ticker = tokio::time::interval(WRITE_INTERVAL);
    for n in 0u64.. {
        ticker.tick().await;
        let (mut client, outcomes) = (client.clone(), outcomes.clone());
        let key = format!("failover/{survivor}/{}", n % 100);
        tokio::spawn(async move {
            let put = PutRequest { key: key.into(), value: n.to_string().into(), ..Default::default() };
            let sent = Instant::now();
            let error = match tokio::time::timeout(WRITE_TIMEOUT, client.put(put)).await {
                Ok(Ok(_)) => None,
                Ok(Err(status)) => Some(status.message().to_owned()),
                Err(_) => Some(format!("no response within {} s", WRITE_TIMEOUT.as_secs())),
            };
            // The receiver is gone if the measurement was aborted.
            let _ = outcomes.send(WriteOutcome { sent, completed: Instant::now(), error });
        });
    }
}
