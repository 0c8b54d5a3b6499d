//! Commands that contact every endpoint, so that one failed member does not hide the results of the
//! others.

use super::{Context, maintenance};
use crate::args::cluster::{EndpointCommand, ScopeArgs};
use crate::connection::Client;
use crate::connection::endpoint::Endpoint;
use crate::error::{Error, Result};
use crate::output::{self, Health, go};
use etcd_wire::pb::etcdserverpb::{
    DefragmentRequest, HashKvRequest, MemberListRequest, RangeRequest,
};
use futures_util::future::join_all;
use std::time::Instant;
use tokio::task::LocalSet;

pub(crate) async fn run(ctx: &Context, command: EndpointCommand) -> Result {
    match command {
        EndpointCommand::Health(scope) => health(ctx, scope).await,
        EndpointCommand::Status(scope) => {
            let (statuses, outcome) =
                query_each(clients(ctx, scope).await?, "status", maintenance::status).await;
            ctx.printer.statuses(&statuses)?;
            outcome.map_err(|error| Error { kind: error.kind, ..Error::reported() })
        }
        EndpointCommand::Hashkv { scope, rev } => {
            let request = HashKvRequest { revision: rev };
            let hash = async |client: &Client| {
                client.read(async |rpc| rpc.maintenance().hash_kv(request).await).await
            };
            let (hashes, outcome) = query_each(clients(ctx, scope).await?, "hash", hash).await;
            ctx.printer.hashes(&hashes).and(outcome)
        }
    }
}

pub(crate) async fn defragment(ctx: &Context, scope: ScopeArgs) -> Result {
    let mut outcome = Ok(());
    for (endpoint, client) in clients(ctx, scope).await? {
        let start = Instant::now();
        let result = client
            .write(async |rpc| rpc.maintenance().defragment(DefragmentRequest {}).await)
            .await;
        let took = go::duration(start.elapsed());
        match result.map_err(Error::report_cause) {
            Ok(_) if ctx.is_quorate_json() => {
                output::write(format!(
                    "{}\n",
                    serde_json::json!({ "endpoint": endpoint, "took": took })
                ))?;
            }
            Ok(_) => output::write(format!(
                "Finished defragmenting etcd member[{endpoint}]. took {took}\n"
            ))?,
            Err(error) => {
                eprintln!("Failed to defragment etcd member[{endpoint}]. took {took}. ({error})");
                outcome = Err(Error { kind: error.kind, ..Error::reported() });
            }
        }
    }
    outcome
}

/// Returns a client for each endpoint in scope, along with the endpoint as the user or the member
/// list spells it.
async fn clients(ctx: &Context, scope: ScopeArgs) -> Result<Vec<(String, Client)>> {
    let mut client = ctx.client()?;
    let mut args = ctx.connection.clone();
    // A member without a leader still has a status.
    client.policy.check_leader = false;
    if scope.cluster {
        let failed = |error: Error| {
            Error::failed(format!(
                "failed to fetch endpoints from etcd cluster member list: {}",
                error.report_cause()
            ))
        };
        // The members that are left must be found without a quorum, too. Go's etcdctl demands one.
        let request = MemberListRequest { linearizable: ctx.is_etcdctl() };
        let members = client
            .read(async |rpc| rpc.cluster().member_list(request).await)
            .await
            .map_err(failed)?
            .members;
        args.endpoints = members.into_iter().flat_map(|member| member.client_ur_ls).collect();
        if client.protects_credentials() {
            for url in args.endpoints.extract_if(.., |url| url.starts_with("http://")) {
                eprintln!("Warning: skipping {url}, which would get the credentials in plaintext");
            }
            if args.endpoints.is_empty() {
                return Err(Error::failed(
                    "no member advertises an https:// URL; list the members in --endpoints",
                ));
            }
        }
        client.endpoints = Endpoint::parse_leniently(&args).map_err(Error::usage)?;
    }
    args.endpoints.retain(|endpoint| !endpoint.is_empty() || ctx.is_etcdctl());
    if args.endpoints.is_empty() {
        args.endpoints = client.endpoints.iter().map(Endpoint::to_string).collect();
    }
    Ok(args.endpoints.into_iter().zip(client.split()).collect())
}

/// Returns the successful responses and the last error. Reports each error on standard error.
async fn query_each<T>(
    clients: Vec<(String, Client)>,
    subject: &str,
    query: impl AsyncFn(&Client) -> Result<T>,
) -> (Vec<(String, T)>, Result) {
    let mut responses = Vec::new();
    let mut outcome = Ok(());
    let results = join_all(clients.iter().map(|(_, client)| query(client))).await;
    for ((endpoint, _), result) in clients.into_iter().zip(results) {
        match result.map_err(Error::report_cause) {
            Ok(response) => responses.push((endpoint, response)),
            Err(error) => {
                eprintln!("Failed to get the {subject} of endpoint {endpoint} ({error})");
                outcome = Err(error);
            }
        }
    }
    (responses, outcome)
}

/// Checks the endpoints concurrently, because liveness probes have short timeouts.
async fn health(ctx: &Context, scope: ScopeArgs) -> Result {
    let mut clients = clients(ctx, scope).await?;
    clients.iter_mut().for_each(|(_, client)| client.policy.check_leader = ctx.policy.check_leader);

    let tasks = LocalSet::new();
    let checks: Vec<_> = clients
        .into_iter()
        .map(|(endpoint, client)| tasks.spawn_local(check_health(endpoint, client)))
        .collect();
    let mut results = Vec::new();
    for check in checks {
        results.push(tasks.run_until(check).await.map_err(Error::failed)?);
    }
    ctx.printer.health(&results)?;
    if results.iter().all(Health::is_healthy) {
        Ok(())
    } else {
        Err(Error::failed("unhealthy cluster"))
    }
}

async fn check_health(endpoint: String, client: Client) -> Health {
    let start = Instant::now();
    let read = client
        .read(async |rpc| {
            rpc.kv().range(RangeRequest { key: "health".into(), ..Default::default() }).await
        })
        .await;
    let took = start.elapsed();
    let error = match read {
        // A permission error also proves that the member reached a quorum.
        Err(error) if !error.message.contains("permission denied") => error.report_cause().message,
        _ => match maintenance::list_alarms(&client).await {
            Ok(response) if response.alarms.is_empty() => String::new(),
            Ok(response) => {
                let names: Vec<_> =
                    response.alarms.iter().map(|alarm| alarm.alarm().as_str_name()).collect();
                format!("Active Alarm(s): {} ", names.join(" "))
            }
            Err(_) => "Unable to fetch the alarm list".to_owned(),
        },
    };
    Health { endpoint, took, error }
}
