//! The etcd client of the failover benchmark: an open-loop writer for one member, and the check of
//! its writes.

use crate::writes::{KEY_PREFIX, WriterConfig, next_key};
use anyhow::{Context, Result, anyhow};
use bytes::Bytes;
use etcd_client::Endpoint;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::{PutRequest, RangeRequest};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tonic::transport::Channel;

/// Client timeout for one write. Go etcd's server-side timeout is 7 s.
const WRITE_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) async fn connect(url: &str) -> Result<KvClient<Channel>> {
    let channel = Endpoint::plain(url)
        .connect(Duration::from_secs(2))
        .await
        .with_context(|| url.to_string())?;
    Ok(KvClient::new(channel).max_decoding_message_size(usize::MAX))
}

/// Sends puts until aborted, each in a separate task.
pub(super) async fn send(client: KvClient<Channel>, config: WriterConfig) {
    let mut ticker = config.ticker();
    loop {
        ticker.tick().await;
        let mut client = client.clone();
        let config = config.clone();
        tokio::spawn(async move {
            let key = next_key();
            let sent = Instant::now();
            let result = put(&mut client, key.clone(), Bytes::new()).await;
            config.report(key, sent, result.map_err(|error| format!("{error:#}")));
        });
    }
}

/// Writes `count` keys with this value.
pub(super) async fn fill(url: &str, count: usize, value: Bytes) -> Result<()> {
    let mut client = connect(url).await?;
    for _ in 0..count {
        put(&mut client, next_key(), value.clone()).await?;
    }
    Ok(())
}

/// Lists the benchmark's keys with a linearizable read.
pub(super) async fn keys(url: &str) -> Result<BTreeSet<String>> {
    let request = RangeRequest {
        key: KEY_PREFIX.into(),
        range_end: vec![0].into(),
        keys_only: true,
        ..Default::default()
    };
    let response = connect(url)
        .await?
        .range(request)
        .await
        .map_err(|status| anyhow!("{}", status.message()))?;
    Ok(response
        .get_ref()
        .kvs
        .iter()
        .map(|kv| String::from_utf8_lossy(&kv.key).into_owned())
        .collect())
}

/// Returns the term of the acknowledgement.
async fn put(client: &mut KvClient<Channel>, key: String, value: Bytes) -> Result<u64> {
    match tokio::time::timeout(
        WRITE_TIMEOUT,
        client.put(PutRequest { key: key.into(), value, ..Default::default() }),
    )
    .await
    {
        Ok(Ok(response)) => Ok(response.into_inner().header.map_or(0, |header| header.raft_term)),
        Ok(Err(status)) => Err(anyhow!("{}", status.message())),
        Err(_) => Err(anyhow!("no response within {} s", WRITE_TIMEOUT.as_secs())),
    }
}
