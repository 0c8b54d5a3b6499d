//! `alarm` and `move-leader`.

use super::Context;
use crate::args::cluster::AlarmCommand;
use crate::connection::Client;
use crate::error::{Error, Result};
use crate::output::Response;
use etcd_wire::pb::etcdserverpb::alarm_request::AlarmAction;
use etcd_wire::pb::etcdserverpb::{AlarmMember, AlarmRequest, AlarmResponse, MoveLeaderRequest, StatusRequest, StatusResponse};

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
            response.alarms.extend(client.write(async |rpc| rpc.maintenance().alarm(request).await).await?.alarms);
        }
    }
    ctx.printer.alarms(&response)
}

pub(crate) async fn move_leader(ctx: &Context, target_id: u64) -> Result {
    for client in ctx.client()?.split() {
        let status = status(&client).await?;
        if status.header().member_id == status.leader {
            let response = client.write(async |rpc| rpc.maintenance().move_leader(MoveLeaderRequest { target_id }).await).await?;
            return ctx.printer.text(&response, &format!("Leadership transferred from {:x} to {target_id:x}\n", status.leader));
        }
    }
    Err(Error::usage(format!("no leader endpoint given at [{}]", ctx.connection.endpoints.join(" "))))
}
