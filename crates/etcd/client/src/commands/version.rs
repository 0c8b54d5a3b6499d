//! `quorate cluster-version`.

use super::Context;
use super::maintenance::status;
use crate::args::version::ClusterVersionCommand;
use crate::error::{Error, Result};
use etcd_wire::pb::etcdserverpb::DowngradeRequest;
use etcd_wire::pb::etcdserverpb::downgrade_request::DowngradeAction;
use etcd_wire::version::{UPGRADE_ACTION, Version};
use futures_util::future::join_all;
use tonic::Code;

pub(crate) async fn run(ctx: &Context, command: ClusterVersionCommand) -> Result {
    let (action, version, outcome) = match command {
        ClusterVersionCommand::Show => return show(ctx).await,
        ClusterVersionCommand::Upgrade { target } => return upgrade(ctx, target).await,
        ClusterVersionCommand::Downgrade { target } => {
            (DowngradeAction::Enable, target.release_name(), "Started")
        }
        ClusterVersionCommand::CancelDowngrade => {
            (DowngradeAction::Cancel, String::new(), "Canceled")
        }
    };
    let request = DowngradeRequest { action: action.into(), version };
    let response =
        ctx.client()?.write(async |rpc| rpc.maintenance().downgrade(request.clone()).await).await?;
    ctx.printer.text(
        &response,
        &format!(
            "{outcome} the downgrade. Check all members with `quorate cluster-version show`.\n"
        ),
    )
}

/// Prints the storage version, which follows the cluster version and decides whether a member can
/// be rolled back.
async fn show(ctx: &Context) -> Result {
    let mut client = ctx.client()?;
    client.policy.check_leader = false;
    let clients = client.split();

    let mut outcome = Ok(());
    for (client, result) in clients.iter().zip(join_all(clients.iter().map(status)).await) {
        let status = match result {
            Ok(status) => status,
            Err(error) => {
                eprintln!(
                    "Failed to get the version of endpoint {} ({error})",
                    client.endpoints[0].url
                );
                outcome = Err(Error { kind: error.kind, ..Error::reported() });
                continue;
            }
        };
        let release = |version: &str| {
            Version::parse(version).map_or_else(|| version.to_owned(), Version::release_name)
        };
        let mut line = match status.storage_version.as_str() {
            "" => format!("not reported by etcd {}", status.version),
            version => release(version),
        };
        if let Some(downgrade) =
            status.downgrade_info.as_ref().filter(|downgrade| downgrade.enabled)
        {
            line =
                format!("{line}, downgrade to {} in progress", release(&downgrade.target_version));
        }
        ctx.printer.text(&status, &format!("{}: {line}\n", client.endpoints[0].url))?;
    }
    outcome
}

/// Sends the request to the first endpoint that implements it. An upgrade needs all members, so
/// there is no other failover.
async fn upgrade(ctx: &Context, target: Version) -> Result {
    let request = DowngradeRequest { action: UPGRADE_ACTION, version: target.release_name() };
    for client in ctx.client()?.split() {
        let response =
            client.write(async |rpc| match rpc.maintenance().downgrade(request.clone()).await {
                Err(error)
                    if error.code() == Code::Unimplemented
                        || error.message() == "etcdserver: unknown method" =>
                {
                    Ok(tonic::Response::new(None))
                }
                result => result.map(|response| response.map(Some)),
            });
        if let Some(response) = response.await? {
            return ctx
                .printer
                .text(&response, &format!("The cluster version is {}.\n", response.version));
        }
    }
    Err(Error::failed(
        "cannot upgrade the cluster through Go etcd; add a Quorate member to --endpoints",
    ))
}
