//! Open-loop writer that sends a put to one etcd member every few milliseconds.

use super::failover::{GIVE_UP, WRITE_EVERY, WriteOutcome};
use etcd_client::Endpoint;
use etcd_wire::pb::etcdserverpb::PutRequest;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tonic::transport::Channel;

pub(super) async fn connect(url: &str) -> Result<Channel, String> {
    Endpoint::plain(url).connect(Duration::from_secs(2)).await.map_err(|why| format!("{url}: {why}"))
}

/// Sends puts until aborted, each in a separate task.
pub(super) async fn send(survivor: usize, channel: Channel, fates: mpsc::UnboundedSender<WriteOutcome>) {
    let client = KvClient::new(channel);
    let mut clock = tokio::time::interval(WRITE_EVERY);
    for n in 0u64.. {
        clock.tick().await;
        let (mut client, fates) = (client.clone(), fates.clone());
        let key = format!("failover/{survivor}/{}", n % 100);
        tokio::spawn(async move {
            let put = PutRequest { key: key.into(), value: n.to_string().into(), ..Default::default() };
            let sent = Instant::now();
            let error = match tokio::time::timeout(GIVE_UP, client.put(put)).await {
                Ok(Ok(_)) => None,
                Ok(Err(status)) => Some(status.message().to_owned()),
                Err(_) => Some(format!("no response within {} s", GIVE_UP.as_secs())),
            };
            // The receiver is gone if the measurement was aborted.
            let _ = fates.send(WriteOutcome { sent, answered: Instant::now(), error });
        });
    }
}
