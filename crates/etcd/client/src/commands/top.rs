//! `quorate top`, and the names of a noisy client and a huge prefix for `quorate status`.

use super::Context;
use crate::connection::Session;
use crate::connection::endpoint::Endpoint;
use crate::error::{Error, Result};
use crate::output::Format;
use anyhow::anyhow;
use etcd_wire::pb::etcdserverpb::{self as pb, MemberListRequest, StatusResponse};
use futures_util::future::join_all;
use health::ClusterFacts;
use std::time::Duration;
use usage::{ClusterReport, KeySyntax, Query, TopArgs};

/// Default timeout for each step of connecting to a member, and for a name in the verdict.
pub(super) const STEP_TIMEOUT: Duration = Duration::from_secs(2);

/// A given endpoint that has responded.
pub(super) type Seed<'a> = (&'a Endpoint, &'a Session, &'a StatusResponse);

pub(crate) async fn run(ctx: &Context, args: &TopArgs) -> Result {
    let format = ctx.printer.format;
    if matches!(format, Format::Fields | Format::Protobuf) {
        return Err(format.unsupported());
    }
    let mut report = ClusterReport::new(args, KeySyntax::Bytes).map_err(Error::usage)?;
    let client = ctx.client()?;
    let timeout = ctx.policy.query_timeout.unwrap_or(STEP_TIMEOUT);
    let probes =
        join_all(client.endpoints.iter().map(|endpoint| client.probe(endpoint, timeout))).await;
    let seeds = client.endpoints.iter().zip(&probes);
    let seeds: Vec<_> = seeds
        .filter_map(|(endpoint, probe)| {
            probe.as_ref().ok().map(|(session, status)| (endpoint, session, status))
        })
        .collect();
    if seeds.is_empty() {
        // This explains missing or wrong credentials.
        client.connect().await?;
        let failures: Vec<_> =
            probes.into_iter().filter_map(Result::err).map(|error| format!("{error:#}")).collect();
        return Err(ctx.policy.unavailable(&failures));
    }
    let members = members(&seeds, timeout).await;
    if members.iter().all(|member| member.peer_ur_ls.is_empty()) {
        eprintln!(
            "Warning: no endpoint serves the member list; add a voting member to --endpoints to \
             cover all members"
        );
        for (endpoint, probe) in client.endpoints.iter().zip(&probes) {
            if let Err(error) = probe {
                report.add_failure(endpoint.to_string(), error);
            }
        }
    }
    for (member, session) in members
        .iter()
        .zip(join_all(members.iter().map(|member| connect(&seeds, member, timeout))).await)
    {
        let name =
            if member.name.is_empty() { format!("{:x}", member.id) } else { member.name.clone() };
        match session {
            Ok(session) => {
                report
                    .add(name, ctx.policy.timeout, async |query: &Query| session.usage(query).await)
                    .await
            }
            Err(error) => report.add_failure(name, error),
        }
    }
    report.print(format == Format::Json).map_err(Error::failed)
}

/// Adds the names that the caller may see. On any failure, the facts stay anonymous.
pub(super) async fn name_dominants(ctx: &Context, seeds: &[Seed<'_>], cluster: &mut ClusterFacts) {
    if !cluster
        .members
        .iter()
        .filter_map(|member| member.facts.as_ref())
        .any(|facts| usage::needs_names(facts, true))
    {
        return;
    }
    let timeout = ctx.policy.query_timeout.unwrap_or(STEP_TIMEOUT);
    let mut needs_prefix = true;
    for listed in members(seeds, timeout).await {
        let member =
            cluster.members.iter_mut().find(|member| member.id == format!("{:x}", listed.id));
        if let Some(facts) = member
            .and_then(|member| member.facts.as_mut())
            .filter(|facts| usage::needs_names(facts, needs_prefix))
            && let Ok(session) = connect(seeds, &listed, timeout).await
        {
            usage::name_dominants(facts, &mut needs_prefix, timeout, async |query: &Query| {
                session.usage(query).await
            })
            .await;
        }
    }
}

/// Lists the members without a quorum, the seeds first. Learners do not serve the list, so it may
/// hold only the seeds.
pub(super) async fn members(seeds: &[Seed<'_>], timeout: Duration) -> Vec<pb::Member> {
    for (_, session, _) in seeds {
        let request = MemberListRequest { linearizable: false };
        if let Ok(Ok(response)) =
            tokio::time::timeout(timeout, session.cluster().member_list(request)).await
        {
            let mut members = response.into_inner().members;
            members.sort_by_key(|member| {
                (seeds.iter().all(|seed| member_id(seed.2) != member.id), member.name.clone())
            });
            return members;
        }
    }
    seeds.iter().map(|seed| pb::Member { id: member_id(seed.2), ..pb::Member::default() }).collect()
}

pub(super) async fn connect(
    seeds: &[Seed<'_>],
    member: &pb::Member,
    timeout: Duration,
) -> anyhow::Result<Session> {
    if let Some(&(_, session, _)) = seeds.iter().find(|seed| member_id(seed.2) == member.id) {
        return Ok(session.clone());
    }
    let (given, session, _) = seeds[0];
    let mut reason = "it advertises no usable client URL; add it to --endpoints".to_owned();
    for endpoint in member.client_ur_ls.iter().filter_map(|url| given.sibling(url)) {
        reason = match session.redial(&endpoint, timeout).await {
            Ok((session, status)) if member_id(&status) == member.id => return Ok(session),
            Ok(_) => format!("{endpoint} leads to another member; add this one to --endpoints"),
            Err(error) => format!("{endpoint}: {error:#}"),
        };
    }
    Err(anyhow!(reason))
}

fn member_id(status: &StatusResponse) -> u64 {
    status.header.as_ref().map_or(0, |header| header.member_id)
}
