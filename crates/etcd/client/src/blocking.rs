//! Blocking requests for tools that manage a cluster.

use crate::args::options::{ConnectionArgs, TlsArgs};
use crate::commands::{block_on, member};
use crate::connection::{Client, Policy};
use crate::error::Result;
use etcd_wire::pb::etcdserverpb::{MemberAddRequest, MemberRemoveRequest, PutRequest};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Writes a key. Retries even if an earlier attempt may have been applied.
pub fn write_key(
    endpoints: Vec<String>,
    tls: TlsArgs,
    key: &str,
    value: &str,
) -> anyhow::Result<()> {
    let request = PutRequest {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        ..Default::default()
    };
    with_client(endpoints, tls, async |client| {
        client.read(async |rpc| rpc.kv().put(request.clone()).await).await
    })
    .map(drop)
}

/// Adds a voting member, and returns its ID.
pub fn add_member(endpoints: Vec<String>, tls: TlsArgs, peer_url: String) -> anyhow::Result<u64> {
    let request = MemberAddRequest { peer_ur_ls: vec![peer_url], is_learner: false };
    with_client(endpoints, tls, async |client| {
        member::reconfigure(&client, async |rpc| rpc.cluster().member_add(request.clone()).await)
            .await
            .map(|response| response.member.unwrap_or_default().id)
    })
}

/// Removes a member by ID or name.
pub fn remove_member(endpoints: Vec<String>, tls: TlsArgs, name: String) -> anyhow::Result<()> {
    with_client(endpoints, tls, async |client| {
        let id = member::find(&client, &name).await?;
        member::reconfigure(&client, async |rpc| {
            rpc.cluster().member_remove(MemberRemoveRequest { id }).await
        })
        .await
        .map(drop)
    })
}

fn with_client<T>(
    endpoints: Vec<String>,
    tls: TlsArgs,
    run: impl AsyncFnOnce(Client) -> Result<T>,
) -> anyhow::Result<T> {
    let args = ConnectionArgs { endpoints, tls, ..Default::default() };
    let client = Client::new(&args, Policy { timeout: TIMEOUT, ..Policy::QUORATE })?;
    Ok(block_on(run(client))?)
}
