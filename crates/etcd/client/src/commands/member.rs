//! `member`.

use super::Context;
use crate::args::cluster::{MemberCommand, member_id};
use crate::connection::{Client, RpcResult, Session};
use crate::error::{Error, Result};
use etcd_wire::pb::etcdserverpb as pb;
use std::time::{Duration, Instant};
use tonic::Status;

const TOO_MANY_LEARNERS: &str = "etcdserver: too many learner members in cluster";
const UNHEALTHY: &str = "etcdserver: unhealthy cluster";
const UNHEALTHY_RETRY_DELAY: Duration = Duration::from_millis(500);

pub(super) async fn run(ctx: &Context, command: MemberCommand) -> Result {
    let client = &ctx.client()?;
    let resolve = async |member: &str| resolve(ctx, client, member).await;
    match command {
        MemberCommand::List { consistency } => {
            let mut client = client.clone();
            let request = pb::MemberListRequest { linearizable: consistency == "l" };
            client.policy.check_leader &= request.linearizable;
            ctx.printer
                .members(&client.read(async |rpc| rpc.cluster().member_list(request).await).await?)
        }
        MemberCommand::Add { name, peer_urls, learner } => {
            if !ctx.is_etcdctl() {
                check_new_member(client, &name, &peer_urls).await?;
            }
            let request = pb::MemberAddRequest { peer_ur_ls: peer_urls, is_learner: learner };
            match reconfigure(client, async |rpc| rpc.cluster().member_add(request.clone()).await)
                .await
            {
                Err(error) if error.message == TOO_MANY_LEARNERS && !ctx.is_etcdctl() => {
                    Err(Error::failed(format!(
                        "{error}: a new member has not caught up yet; start it, or remove it by \
                         its ID"
                    )))
                }
                result => ctx.printer.member_added(&name, &request, &result?),
            }
        }
        MemberCommand::Remove { member } => {
            let request = pb::MemberRemoveRequest { id: resolve(&member).await? };
            let response =
                reconfigure(client, async |rpc| rpc.cluster().member_remove(request).await).await?;
            ctx.printer.member_changed(request.id, "removed from", &response)
        }
        MemberCommand::Update { member, peer_urls } => {
            let request =
                pb::MemberUpdateRequest { id: resolve(&member).await?, peer_ur_ls: peer_urls };
            let response =
                reconfigure(client, async |rpc| rpc.cluster().member_update(request.clone()).await)
                    .await?;
            ctx.printer.member_changed(request.id, "updated in", &response)
        }
        MemberCommand::Promote { member } => {
            let request = pb::MemberPromoteRequest { id: resolve(&member).await? };
            let response =
                reconfigure(client, async |rpc| rpc.cluster().member_promote(request).await)
                    .await?;
            ctx.printer.member_changed(request.id, "promoted in", &response)
        }
    }
}

async fn list(client: &Client) -> Result<pb::MemberListResponse> {
    client
        .read(async |rpc| {
            rpc.cluster().member_list(pb::MemberListRequest { linearizable: true }).await
        })
        .await
}

/// Sends a membership change, and retries while the cluster may still become healthy.
pub(crate) async fn reconfigure<T>(
    client: &Client,
    request: impl AsyncFn(Session) -> RpcResult<T>,
) -> Result<T> {
    let start = Instant::now();
    loop {
        let attempt = client.write(async |rpc| match request(rpc).await {
            // The change was not proposed, so report a definite rejection instead of an unknown
            // outcome.
            Err(status) if status.message() == UNHEALTHY => {
                Err(Status::failed_precondition(UNHEALTHY))
            }
            result => result,
        });
        match attempt.await {
            Err(error)
                if error.message == UNHEALTHY
                    && start.elapsed() < client.policy.reconfigure_timeout => {}
            result => return result,
        }
        tokio::time::sleep(UNHEALTHY_RETRY_DELAY).await;
    }
}

async fn check_new_member(client: &Client, name: &str, peer_urls: &[String]) -> Result {
    if let Some(url) =
        peer_urls.iter().find(|url| !url.starts_with("http://") && !url.starts_with("https://"))
    {
        return Err(Error::usage(format!(
            "invalid peer URL {url:?}: expected http://host:port or https://host:port"
        )));
    }
    let Some(pb::Member { id, .. }) =
        list(client).await?.members.into_iter().find(|member| member.name == name)
    else {
        return Ok(());
    };
    Err(Error::usage(format!(
        "member {id:x} is already named {name}; choose another name, or remove that member first"
    )))
}

/// Returns the ID that an argument stands for. etcdctl accepts no names.
pub(super) async fn resolve(ctx: &Context, client: &Client, member: &str) -> Result<u64> {
    if ctx.is_etcdctl() {
        member_id(member).map_err(Error::usage)
    } else {
        find(client, member).await
    }
}

/// Returns the ID of the member with this ID or name.
pub(crate) async fn find(client: &Client, id_or_name: &str) -> Result<u64> {
    let members = list(client).await?.members;
    let by_id = members.iter().find(|member| member_id(id_or_name).is_ok_and(|id| id == member.id));
    let by_name: Vec<_> = members.iter().filter(|member| member.name == id_or_name).collect();
    match (by_id, &by_name[..]) {
        (Some(member), _) | (None, &[member]) => Ok(member.id),
        (None, []) => {
            let describe = |pb::Member { id, name, .. }: &pb::Member| {
                format!(
                    "{id:x} ({})",
                    if name.is_empty() { "unnamed until it starts" } else { name }
                )
            };
            let known: Vec<_> = members.iter().map(describe).collect();
            Err(Error::usage(format!(
                "no member has the ID or name {id_or_name:?}; the members are {}",
                known.join(", ")
            )))
        }
        _ => Err(Error::usage(format!(
            "several members are named {id_or_name:?}; use an ID from `quorate member list`"
        ))),
    }
}
