//! Delays client requests until startup completes ([`etcd_member::Startup`]).
//!
//! Until then, watches wait, and other requests fail with Unavailable after 7 s. Status requests
//! succeed, but without `--anonymous-cluster-info`, the Status RPC fails until the member has
//! loaded its users.

use crate::listen::limits::retry::retry_elsewhere;
use crate::listen::limits::{Budgets, CallKind};
use crate::listen::services::Services;
use etcd_member::StartupState;
use std::time::Duration;
use tokio::time::timeout;
use tonic::Status;

/// Maximum wait of a Status request for startup to complete. It is then served, with the startup
/// state in its `errors`.
const STATUS_WAIT: Duration = Duration::from_millis(500);

/// Waits until the gRPC or gateway request for `path` may proceed.
pub(super) async fn admit(
    services: &Services,
    path: &str,
    budgets: &Budgets,
) -> Result<(), Status> {
    let ctx = &services.ctx;
    if ctx.status.is_serving() {
        return Ok(());
    }
    let is_watch = path == "/etcdserverpb.Watch/Watch" || path.ends_with("/watch");
    let _permit = budgets.open_call(if is_watch { CallKind::Stream } else { CallKind::Short })?;
    if path == "/etcdserverpb.Maintenance/Status" || path.ends_with("/maintenance/status") {
        let _ = timeout(STATUS_WAIT, ctx.status.serving()).await;
        if ctx.config.anonymous_cluster_info || has_auth_state(services).await {
            return Ok(());
        }
    } else if waits_for_startup(ctx.status.startup(), is_watch) {
        let _ = timeout(
            if is_watch { Duration::MAX } else { ctx.config.request_timeout() },
            ctx.status.serving(),
        )
        .await;
    }
    match ctx.status.startup().not_ready_reason() {
        Some(reason) => Err(retry_elsewhere(format!("quorate: {reason}"))),
        None => Ok(()),
    }
}

fn waits_for_startup(state: StartupState, is_watch: bool) -> bool {
    match state {
        StartupState::Diverged => false,
        // Many clients do not reopen a watch after an error.
        StartupState::Suspended(_) => is_watch,
        _ => true,
    }
}

/// Whether the keyspace shows if the cluster requires authentication. In an empty or partly
/// replayed one, it appears disabled.
async fn has_auth_state(services: &Services) -> bool {
    let ctx = &services.ctx;
    if ctx.status.startup() == StartupState::Repairing {
        return false;
    }
    let members = async {
        ctx.status.replayed().await;
        ctx.handle.members().await
    };
    // A new member has the earlier auth changes once it has applied its own addition.
    let members = timeout(ctx.config.request_timeout(), Box::pin(members)).await.ok().flatten();
    members.is_some_and(|result| result.members.iter().any(|member| member.id == ctx.member_id.0))
}
