//! `alarm`, `downgrade` and `move-leader`.

use super::{Context, member};
use crate::args::cluster::AlarmCommand;
use crate::args::etcdctl::DowngradeCommand;
use crate::connection::Client;
use crate::error::{Error, Result};
use crate::output::Response;
use etcd_wire::pb::etcdserverpb::alarm_request::AlarmAction;
use etcd_wire::pb::etcdserverpb::downgrade_request::DowngradeAction;
use etcd_wire::pb::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmResponse, DowngradeRequest, MoveLeaderRequest, StatusRequest,
    StatusResponse,
};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

pub(super) async fn list_alarms(client: &Client) -> Result<AlarmResponse> {
    let request = AlarmRequest { action: AlarmAction::Get.into(), ..Default::default() };
    client.read(async |rpc| rpc.maintenance().alarm(request).await).await
}

pub(super) async fn status(client: &Client) -> Result<StatusResponse> {
    client.read(async |rpc| rpc.maintenance().status(StatusRequest {}).await).await
}

pub(crate) async fn alarm(ctx: &Context, command: AlarmCommand) -> Result {
    let client = ctx.client()?;
    let mut response = list_alarms(&client).await?;
    if matches!(command, AlarmCommand::Disarm) {
        // Like clientv3, disarm the alarms one by one and merge the responses, without a header.
        for AlarmMember { member_id, alarm } in std::mem::take(&mut response).alarms {
            let request = AlarmRequest { action: AlarmAction::Deactivate.into(), member_id, alarm };
            response.alarms.extend(
                client.write(async |rpc| rpc.maintenance().alarm(request).await).await?.alarms,
            );
        }
    }
    ctx.printer.alarms(&response)
}

pub(crate) async fn downgrade(ctx: &Context, command: DowngradeCommand) -> Result {
    let (action, version) = match command {
        DowngradeCommand::Validate { target_version } => {
            (DowngradeAction::Validate, target_version)
        }
        DowngradeCommand::Enable { target_version } => (DowngradeAction::Enable, target_version),
        DowngradeCommand::Cancel => (DowngradeAction::Cancel, String::new()),
    };
    if version.is_empty() && action != DowngradeAction::Cancel {
        return Err(Error::usage("target version not provided"));
    }
    let request = DowngradeRequest { action: action.into(), version };
    let response =
        ctx.client()?.write(async |rpc| rpc.maintenance().downgrade(request.clone()).await).await?;
    let verb = action.as_str_name().to_lowercase();
    ctx.printer.text(
        &response,
        &format!("Downgrade {verb} success, cluster version {}\n", response.version),
    )
}

pub(crate) async fn move_leader(ctx: &Context, target: &str) -> Result {
    let client = ctx.client()?;
    let target_id = member::resolve(ctx, &client, target).await?;
    let mut failure = Error::usage(if ctx.is_etcdctl() {
        format!("no leader endpoint given at [{}]", ctx.connection.endpoints.join(" "))
    } else {
        "no endpoint is the leader; add the leader to --endpoints (`quorate status` names it)"
            .to_owned()
    });
    let mut statuses: FuturesUnordered<_> =
        client.split().into_iter().map(async |client| (status(&client).await, client)).collect();
    while let Some((status, client)) = statuses.next().await {
        let Ok(status) = status.map_err(|error| failure = error) else { continue };
        if status.header().member_id == status.leader {
            let response = client
                .write(async |rpc| {
                    rpc.maintenance().move_leader(MoveLeaderRequest { target_id }).await
                })
                .await?;
            return ctx.printer.text(
                &response,
                &format!("Leadership transferred from {:x} to {target_id:x}\n", status.leader),
            );
        }
    }
    Err(failure)
}
