//! Writes that other parts of this program make as a client.

use super::actions::urls;
use super::members::{block_on, quietly};
use super::reach::{RetrySafety, ask};
use crate::args;
use etcd_wire::pb::etcdserverpb::PutRequest;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;

/// Writes a key to the cluster at `endpoints`, again if it is not sure whether it was done: the last write is the same then. Blocks.
pub fn write_key(endpoints: Vec<String>, tls: args::TlsArgs, key: &str, value: &str) -> Result<(), String> {
    let options = quietly(endpoints, tls);
    let request = PutRequest { key: key.to_owned().into(), value: value.to_owned().into(), ..PutRequest::default() };
    block_on(async {
        ask(urls(&options)?, RetrySafety::Read, options.timeout, async |channel| {
            KvClient::new(channel).put(request.clone()).await
        })
        .await
    })
}
