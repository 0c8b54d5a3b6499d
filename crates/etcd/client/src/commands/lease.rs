//! `lease`.

use super::Context;
use crate::args::kv::LeaseCommand;
use crate::connection::Client;
use crate::error::{Error, ErrorKind, Result};
use etcd_wire::pb::etcdserverpb as pb;
use std::time::{Duration, Instant};
use tonic::codegen::tokio_stream;
use tonic::{Response, Status};

pub(super) const NOT_FOUND: &str = "etcdserver: requested lease not found";

pub(super) async fn run(ctx: &Context, command: LeaseCommand) -> Result {
    let client = ctx.client()?;
    let failed_to = |action: &str, error: Error| {
        if ctx.is_etcdctl() && error.kind == ErrorKind::Failed {
            error.reword(|message| format!("failed to {action} lease ({message})"))
        } else {
            error
        }
    };
    match command {
        LeaseCommand::Grant { ttl } => {
            let result = client
                .write(async |rpc| {
                    rpc.lease().lease_grant(pb::LeaseGrantRequest { ttl, id: 0 }).await
                })
                .await;
            ctx.printer.lease_granted(&result.map_err(|error| failed_to("grant", error))?)
        }
        LeaseCommand::Revoke { id } => {
            let result = client
                .write(async |rpc| rpc.lease().lease_revoke(pb::LeaseRevokeRequest { id }).await)
                .await;
            ctx.printer.confirmation(
                &result.map_err(|error| failed_to("revoke", error))?,
                &format!("lease {id:016x} revoked"),
            )
        }
        LeaseCommand::Ttl { id, keys } => {
            let request = pb::LeaseTimeToLiveRequest { id, keys };
            let result =
                client.read(async |rpc| rpc.lease().lease_time_to_live(request).await).await;
            ctx.printer.lease_ttl(&result.map_err(Error::into_bad_connection)?, keys)
        }
        LeaseCommand::List => {
            let result = client
                .read(async |rpc| rpc.lease().lease_leases(pb::LeaseLeasesRequest {}).await)
                .await;
            ctx.printer.leases(&result.map_err(Error::into_bad_connection)?)
        }
        LeaseCommand::KeepAlive { id, once: true } => {
            match renew(&client, id, Duration::MAX).await.map_err(Error::into_bad_connection)? {
                (response, _) if response.ttl > 0 => ctx.printer.lease_renewed(&response, true),
                _ => Err(Error::new(ErrorKind::BadConnection, NOT_FOUND)),
            }
        }
        LeaseCommand::KeepAlive { id, once: false } => {
            let mut is_first = true;
            keep_alive(&client, id, |response| {
                ctx.printer.lease_renewed(response, std::mem::take(&mut is_first))
            })
            .await?;
            ctx.printer.lease_expired(id)
        }
    }
}

/// The period in which a lease cannot expire. It starts when the grant or renewal is sent, not when
/// the response arrives.
#[derive(Clone, Copy)]
struct Validity {
    sent: Instant,
    ttl: Duration,
}

impl Validity {
    fn new(sent: Instant, ttl_seconds: i64) -> Validity {
        Validity { sent, ttl: Duration::from_secs(ttl_seconds.unsigned_abs()) }
    }

    fn remaining(self) -> Duration {
        self.ttl.saturating_sub(self.sent.elapsed())
    }
}

/// Renews a lease every third of its TTL, as etcd's client does. Returns when the lease is gone,
/// and fails once it may have expired without a renewal.
async fn keep_alive(
    client: &Client,
    id: i64,
    mut on_renewal: impl FnMut(&pb::LeaseKeepAliveResponse) -> Result,
) -> Result {
    let mut client = client.clone();
    let mut validity: Option<Validity> = None;
    loop {
        let mut attempt_timeout = Duration::MAX;
        if let Some(validity) = validity {
            tokio::time::sleep((validity.ttl / 3).saturating_sub(validity.sent.elapsed())).await;
            client.policy.timeout = validity.remaining();
            client.policy.retry_unreachable = true;
            // Leave time for another endpoint if this one hangs.
            attempt_timeout = client.step_timeout(validity.ttl / 4);
        }
        let (response, sent) = renew(&client, id, attempt_timeout).await?;
        if response.ttl <= 0 {
            return Ok(());
        }
        validity = Some(Validity::new(sent, response.ttl));
        on_renewal(&response)?;
    }
}

/// Returns the response, and the time at which its request was sent.
pub(super) async fn renew(
    client: &Client,
    id: i64,
    attempt_timeout: Duration,
) -> Result<(pb::LeaseKeepAliveResponse, Instant)> {
    let renewal = client.read(async |rpc| {
        let requests = tokio_stream::once(pb::LeaseKeepAliveRequest { id });
        let sent = Instant::now();
        let exchange =
            async { rpc.lease().lease_keep_alive(requests).await?.into_inner().message().await };
        let response = tokio::time::timeout(attempt_timeout, exchange).await.unwrap_or(Ok(None))?;
        response
            .map(|response| Response::new((response, sent)))
            .ok_or_else(|| Status::unavailable("the renewal received no response"))
    });
    renewal.await
}
