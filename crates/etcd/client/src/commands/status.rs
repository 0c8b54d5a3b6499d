//! `quorate status`: the status of each endpoint, and the verdict on the whole cluster.
//!
//! A Quorate member supplies the facts of all its peers. The client ports fill the gaps: members
//! that run Go etcd, and those beyond a partition.

mod probe;

use super::Context;
use crate::connection::Client;
use crate::connection::endpoint::Endpoint;
use crate::error::{Error, ErrorKind, Result};
use crate::output::Format;
use etcd_wire::pb::etcdserverpb::{self as pb, MemberListRequest};
use futures_util::future::join_all;
use health::{ClusterFacts, Contact, EXIT_UNKNOWN, Member, MemberState, Product, judge};
use probe::Probe;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// Default timeout for each step on a given endpoint.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for each step on a client URL from the member list, which may be unreachable by design.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(1);
/// Default timeout for the facts of the cluster. The member may wait a second for its peers, twice.
const FACTS_TIMEOUT: Duration = Duration::from_millis(2500);
/// Maximum time between two reports whose progress is compared.
const SKEW_MAX: Duration = Duration::from_secs(1);

/// The options of a `quorate status` whose endpoints did not respond as etcd.
pub struct StatusOptions {
    pub endpoints: Vec<String>,
    /// The CA bundle, the client certificate and its key.
    pub tls_files: [Option<String>; 3],
    pub timeout: Option<Duration>,
    pub json: bool,
    pub is_simple: bool,
    pub check: bool,
}

/// Prints the status of another product and returns the exit code, or returns `None` if the
/// endpoints do not run it either.
pub type StatusFallback = fn(StatusOptions) -> Option<ExitCode>;

pub(crate) fn run(ctx: &Context, check: bool, fallback: StatusFallback) -> Result<ExitCode> {
    let mut code: Option<u8> = None;
    let outcome = super::block_on(async {
        let outcome;
        (code, outcome) = report(ctx, check).await?;
        outcome
    });
    if code.is_none() {
        let endpoints = ctx.connection.endpoints.clone();
        let tls = ctx.connection.tls.clone();
        let tls_files = [tls.cacert, tls.cert, tls.key];
        let json = matches!(ctx.printer.format, Format::Json);
        if let Some(code) = fallback(StatusOptions {
            endpoints,
            tls_files,
            timeout: ctx.policy.query_timeout,
            json,
            is_simple: matches!(ctx.printer.format, Format::Simple),
            check,
        }) {
            return Ok(code);
        }
    }
    let code = code.unwrap_or(EXIT_UNKNOWN);
    if !check || (code == 0 && outcome.is_ok()) {
        return outcome.map(|()| ExitCode::SUCCESS);
    }
    Err(Error { kind: ErrorKind::Verdict(code), ..outcome.err().unwrap_or_else(Error::reported) })
}

/// Prints the report. Returns the exit code for `--check` if an endpoint is an etcd member, and the
/// failures of the endpoints.
async fn report(ctx: &Context, check: bool) -> Result<(Option<u8>, Result)> {
    let client = ctx.client()?;
    let timeout = ctx.policy.query_timeout.unwrap_or(PROBE_TIMEOUT);
    let started = Instant::now();
    let needs_verdict = check || matches!(ctx.printer.format, Format::Columns | Format::Json);
    let view = async |endpoint: &Endpoint| {
        let json = endpoint
            .get_json("/quorate/facts", ctx.policy.query_timeout.unwrap_or(FACTS_TIMEOUT))
            .await?;
        serde_json::from_value::<ClusterFacts>(json)
            .ok()
            .filter(|cluster| !cluster.members.is_empty())
    };
    let view_endpoints: &[Endpoint] = if needs_verdict { &client.endpoints } else { &[] };
    let (probes, views) = tokio::join!(
        join_all(
            client.endpoints.iter().map(|endpoint| Probe::run(ctx, &client, endpoint, timeout))
        ),
        join_all(view_endpoints.iter().map(view)),
    );
    let failures: Vec<_> = probes
        .iter()
        .filter_map(|probe| probe.status.as_ref().err())
        .map(|error| format!("{error:#}"))
        .collect();
    let outcome = match (failures.len(), probes.len()) {
        (0, _) => Ok(()),
        (down, total) if down == total => Err(ctx.policy.unavailable(&failures)),
        (down, total) => Err(Error::failed(format!(
            "{down} of {total} members did not respond\n  {}",
            failures.join("\n  ")
        ))),
    };
    if !probes.iter().any(Probe::is_usable) {
        return Ok((
            probes.iter().any(|probe| probe.member(&[]).is_some()).then_some(EXIT_UNKNOWN),
            outcome,
        ));
    }
    let mut verdict = None;
    if needs_verdict {
        let reporters = |cluster: &ClusterFacts| {
            cluster.members.iter().filter(|member| member.facts.is_some()).count()
        };
        let view = views.into_iter().flatten().max_by_key(reporters);
        let mut cluster = complete(ctx, &client, view, &probes, started).await;
        let seeds = probes.iter().filter_map(|probe| {
            Some((&probe.endpoint, probe.session.as_ref()?, probe.status.as_ref().ok()?))
        });
        super::top::name_dominants(ctx, &seeds.collect::<Vec<_>>(), &mut cluster).await;
        verdict = Some(judge(&cluster));
    }
    ctx.printer.overview(&probes.iter().map(Probe::row).collect::<Vec<_>>(), verdict.as_ref())?;
    let has_failure = !probes.iter().all(Probe::is_usable);
    Ok((Some(verdict.map_or(0, |verdict| verdict.exit_code()).max(has_failure.into())), outcome))
}

/// Adds the facts that a member's `view` lacks, from the given endpoints and then from the
/// advertised client URLs.
async fn complete(
    ctx: &Context,
    client: &Client,
    view: Option<ClusterFacts>,
    probes: &[Probe],
    started: Instant,
) -> ClusterFacts {
    let timeout = ctx.policy.timeout.min(DISCOVERY_TIMEOUT);
    let is_complete = view.as_ref().is_some_and(|view| gaps(view).is_empty());
    let listed = if is_complete { Vec::new() } else { member_list(probes, timeout).await };
    let mut cluster = view.unwrap_or_else(|| {
        let members = listed.iter().map(|member| Member {
            id: format!("{:x}", member.id),
            name: member.name.clone(),
            is_voter: !member.is_learner,
            ..Member::default()
        });
        ClusterFacts {
            is_partial: listed.is_empty(),
            ..ClusterFacts::new(Product::Etcd, members.collect())
        }
    });
    probes.iter().for_each(|probe| merge(&mut cluster, probe, started));

    let gaps = gaps(&cluster);
    let urls = listed
        .iter()
        .filter(|member| gaps.contains(&format!("{:x}", member.id)))
        .flat_map(|member| &member.client_ur_ls);
    let urls = urls.filter(|url| probes.iter().all(|probe| probe.endpoint.url != **url));
    let given = probes.iter().find(|probe| probe.session.is_some());
    let endpoints: Vec<_> = urls.filter_map(|url| given?.endpoint.sibling(url)).collect();
    for probe in
        join_all(endpoints.iter().map(|endpoint| Probe::run(ctx, client, endpoint, timeout))).await
    {
        merge(&mut cluster, &probe, started);
    }
    cluster.members.sort_by(|one, other| one.name.cmp(&other.name));
    cluster
}

/// The ids of the members without facts, except those that a leader knows to be down.
fn gaps(cluster: &ClusterFacts) -> Vec<String> {
    let members = cluster.members.iter().zip(judge(cluster).members);
    let leader = members
        .clone()
        .find(|(_, verdict)| verdict.is_leader)
        .and_then(|(member, _)| member.facts.as_ref());
    let is_lost = |id: &str| {
        leader.is_some_and(|facts| facts.links.iter().any(|link| link.peer == id && !link.is_up))
    };
    let gaps = members.filter(|(member, verdict)| {
        member.facts.is_none() && !(verdict.state == MemberState::Down && is_lost(&member.id))
    });
    gaps.map(|(_, verdict)| verdict.id).collect()
}

/// Reads the member list without a quorum. Empty if no endpoint serves it.
async fn member_list(probes: &[Probe], timeout: Duration) -> Vec<pb::Member> {
    for session in probes.iter().filter_map(|probe| probe.session.as_ref()) {
        let request = MemberListRequest { linearizable: false };
        if let Ok(Ok(response)) =
            tokio::time::timeout(timeout, session.cluster().member_list(request)).await
        {
            return response.into_inner().members;
        }
    }
    Vec::new()
}

fn merge(cluster: &mut ClusterFacts, probe: &Probe, started: Instant) {
    let Some(mut report) = probe.member(&cluster.members) else { return };
    if let Some(facts) = &mut report.facts
        && probe.started - started > SKEW_MAX
    {
        facts.committed_earlier = None;
    }
    match cluster.members.iter_mut().find(|member| member.id == report.id) {
        Some(member) if member.facts.is_none() => {
            member.contact = Contact::Responded;
            member.facts = report.facts;
            member.version = member.version.take().or(report.version);
        }
        None if cluster.is_partial => cluster.members.push(report),
        _ => {}
    }
}
