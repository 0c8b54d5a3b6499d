//! Measures how long the replacement of a member takes to catch up. The cluster tolerates no
//! further failure meanwhile.

use super::fill::{keyspace_bytes, start_cluster, write};
use super::servers::{Servers, implementation_name};
use super::startup::wait_readable;
use crate::args::etcd::FillArgs;
use crate::load::etcd::keys::{self, key};
use crate::load::etcd::{Connection, Target};
use crate::load_result::line;
use anyhow::{Context, Result, anyhow, bail};
use etcd_wire::pb::etcdserverpb::cluster_client::ClusterClient;
use etcd_wire::pb::etcdserverpb::{
    MemberAddRequest, MemberListRequest, MemberRemoveRequest, PutRequest,
};
use rustix::process::Signal;
use serde_json::json;
use std::time::{Duration, Instant};

/// A membership change is rejected until the members have been connected for 5 s. This also lets
/// them finish their flushes.
const SETTLE_TIME: Duration = Duration::from_secs(6);
const WRITE_INTERVAL: Duration = Duration::from_millis(50);

pub(super) async fn measure(options: &FillArgs) -> Result<String> {
    if options.servers.members.is_some_and(|members| members < 3) {
        bail!("this workload needs a quorum without the replaced member; use --members 3 or more");
    }
    let mut servers = start_cluster(options, 3).await?;
    let elapsed = run(options, &mut servers).await;
    servers.shutdown().await;
    let seconds = elapsed?.as_secs_f64();
    let bytes = keyspace_bytes(options);
    if options.servers.output.is_json_for_etcd() {
        let peer = implementation_name(&options.servers);
        let object = json!({"load": "replace", "peer": peer, "keys": options.keys, "keyspace_bytes": bytes, "serves_s": seconds});
        return Ok(format!("{object}\n"));
    }
    let mut text = format!(
        "a new member of a cluster with {} keys, {:.0} MB\n\n",
        options.keys,
        bytes as f64 / 1e6
    );
    line(&mut text, "first linearizable read, s", format!("{seconds:.2}"));
    Ok(text)
}

/// Replaces a follower. Returns the time from the start of the new process until it serves the last
/// key.
async fn run(options: &FillArgs, servers: &mut Servers) -> Result<Duration> {
    write(options, servers).await?;
    tokio::time::sleep(SETTLE_TIME).await;
    let cluster = servers.cluster.as_mut().expect("cluster is local");
    let endpoints = cluster.etcd_endpoints();
    let leader = cluster.wait_healthy().await?;
    let replaced = (leader + 1) % endpoints.len();
    let connection = Connection::open(&Target::anonymous(&endpoints[leader])).await?;
    let mut client = ClusterClient::with_origin(connection.clone(), connection.origin());
    let failed = |status: tonic::Status| anyhow!("cannot replace a member: {}", status.message());

    let members = client
        .member_list(MemberListRequest::default())
        .await
        .map_err(failed)?
        .into_inner()
        .members;
    let member =
        members.into_iter().find(|member| member.client_ur_ls.contains(&endpoints[replaced].url));
    let member = member
        .with_context(|| format!("{} is missing from the member list", endpoints[replaced]))?;
    cluster.signal(replaced, Signal::KILL);
    cluster.reap(replaced).await;
    cluster.prepare_to_join(replaced)?;
    client.member_remove(MemberRemoveRequest { id: member.id }).await.map_err(failed)?;
    tokio::time::sleep(SETTLE_TIME).await;
    client
        .member_add(MemberAddRequest { peer_ur_ls: member.peer_ur_ls, ..Default::default() })
        .await
        .map_err(failed)?;
    // The new member may ask any other for the membership.
    tokio::time::sleep(Duration::from_millis(500)).await;

    let spawned_at = Instant::now();
    cluster.spawn(replaced)?;
    // After a snapshot, Go etcd 3.7 starts serving only when it has applied another entry.
    let writes = async {
        loop {
            let put = PutRequest { key: key(options.keys, options.key_size), ..Default::default() };
            let _ = keys::client(&connection).put(put).await;
            tokio::time::sleep(WRITE_INTERVAL).await;
        }
    };
    let last = key(options.keys - 1, options.key_size);
    tokio::select! {
        elapsed = wait_readable(&endpoints[replaced], &last, false, spawned_at) => elapsed,
        never = writes => never,
    }
}
