//! `Maintenance.Downgrade`, with Quorate's additional action that upgrades the cluster.

use crate::cluster::version::VersionRejection;
use crate::listen::caller::CallerContext;
use crate::listen::context::{VoterRequirement, known_error, replica_error_status};
use etcd_wire::error::KnownError;
use etcd_wire::pb::etcdserverpb as pb;
use etcd_wire::pb::etcdserverpb::downgrade_request::DowngradeAction;
use etcd_wire::version::{UPGRADE_ACTION, Version};
use keyspace::{DowngradeState, PermissionQuery};
use tonic::{Request, Status};

pub(super) async fn handle(
    ctx: &CallerContext,
    request: Request<pb::DowngradeRequest>,
) -> Result<pb::DowngradeResponse, Status> {
    ctx.admit(request.metadata(), VoterRequirement::Voter)?;
    ctx.require(PermissionQuery::Root).await?;
    let pb::DowngradeRequest { action, version } = request.into_inner();
    let target = Version::parse_cluster(&version)
        .ok_or_else(|| known_error(KnownError::WrongDowngradeVersionFormat));
    let result = match DowngradeAction::try_from(action) {
        Ok(DowngradeAction::Validate) => ctx.version.validate_downgrade(target?).await,
        Ok(DowngradeAction::Enable) => ctx.version.enable_downgrade(target?, ctx.origin()).await,
        Ok(DowngradeAction::Cancel) => ctx.version.cancel_downgrade(ctx.origin()).await,
        Err(_) if action == UPGRADE_ACTION => ctx.version.upgrade(target?, ctx.origin()).await,
        Err(_) => return Err(Status::unknown("etcdserver: unknown method")),
    };
    let version = result.map_err(|rejection| match rejection {
        VersionRejection::Known(known) => known_error(known),
        VersionRejection::Upgrade(reason) => Status::failed_precondition(reason),
        VersionRejection::NoResponse(reason) => replica_error_status(reason, false),
    })?;
    Ok(pb::DowngradeResponse {
        header: Some(ctx.header().at(ctx.status.revision())),
        version: version.release_name(),
    })
}

/// The downgrade state for `Maintenance.Status`.
pub(super) fn info(state: &DowngradeState) -> pb::DowngradeInfo {
    pb::DowngradeInfo {
        enabled: state.enabled,
        target_version: state.target().unwrap_or_default().to_owned(),
    }
}
