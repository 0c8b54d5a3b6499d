//! `lease`.

use super::Context;
use crate::args::kv::LeaseCommand;
use crate::connection::Client;
use crate::error::{Error, ErrorKind, Result};
use etcd_wire::pb::etcdserverpb as pb;
use std::time::{Duration, Instant};
use tonic::codegen::tokio_stream;
use tonic::{Response, Status};

pub(super) async fn run(ctx: &Context, command: LeaseCommand) -> Result {
    let client = ctx.client()?;
    let failed_to = |action: &str, error: Error| {
        if ctx.is_etcdctl() { Error::new(error.kind, format!("failed to {action} lease ({error})")) } else { error }
    };
    match command {
        LeaseCommand::Grant { ttl } => {
            let result = client.write(async |rpc| rpc.lease().lease_grant(pb::LeaseGrantRequest { ttl, id: 0 }).await).await;
            ctx.printer.lease_granted(&result.map_err(|error| failed_to("grant", error))?)
        }
        LeaseCommand::Revoke { id } => {
            let result = client.write(async |rpc| rpc.lease().lease_revoke(pb::LeaseRevokeRequest { id }).await).await;
            ctx.printer.confirmation(&result.map_err(|error| failed_to("revoke", error))?, &format!("lease {id:016x} revoked"))
        }
        LeaseCommand::Ttl { id, keys } => {
            let request = pb::LeaseTimeToLiveRequest { id, keys };
            let result = client.read(async |rpc| rpc.lease().lease_time_to_live(request).await).await;
            ctx.printer.lease_ttl(&result.map_err(Error::into_bad_connection)?, keys)
        }
        LeaseCommand::List => {
            let result = client.read(async |rpc| rpc.lease().lease_leases(pb::LeaseLeasesRequest {}).await).await;
            ctx.printer.leases(&result.map_err(Error::into_bad_connection)?)
        }
        LeaseCommand::KeepAlive { id, once: true } => match renew(&client, id).await.map_err(Error::into_bad_connection)? {
            response if response.ttl > 0 => ctx.printer.lease_renewed(&response, true),
            _ => Err(Error::new(ErrorKind::BadConnection, "etcdserver: requested lease not found")),
        },
        LeaseCommand::KeepAlive { id, once: false } => keep_alive(ctx, client, id).await,
    }
}

/// Renews the lease every third of its TTL, as etcd's client does. Retries a renewal until the lease must have expired.
async fn keep_alive(ctx: &Context, mut client: Client, id: i64) -> Result {
    let mut expiry: Option<Instant> = None;
    loop {
        if let Some(expiry) = expiry {
            client.policy.timeout = expiry.saturating_duration_since(Instant::now());
        }
        let has_time = || expiry.is_some_and(|expiry| Instant::now() + client.policy.retry_delay < expiry);
        let delay = match renew(&client, id).await {
            Err(error) if error.kind == ErrorKind::Unavailable && has_time() => client.policy.retry_delay,
            Err(error) => return Err(error),
            Ok(response) if response.ttl <= 0 => return ctx.printer.lease_expired(id),
            Ok(response) => {
                let ttl = Duration::from_secs(response.ttl.unsigned_abs());
                let is_first = expiry.replace(Instant::now() + ttl).is_none();
                ctx.printer.lease_renewed(&response, is_first)?;
                ttl / 3
            }
        };
        tokio::time::sleep(delay).await;
    }
}

async fn renew(client: &Client, id: i64) -> Result<pb::LeaseKeepAliveResponse> {
    let renewal = client.read(async |rpc| {
        let mut responses =
            rpc.lease().lease_keep_alive(tokio_stream::once(pb::LeaseKeepAliveRequest { id })).await?.into_inner();
        responses.message().await?.map(Response::new).ok_or_else(|| Status::unavailable("the stream ended without a response"))
    });
    renewal.await
}
