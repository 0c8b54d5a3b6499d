//! `quorate connections`.

use super::Context;
use super::top::{STEP_TIMEOUT, connect, members};
use crate::args::connections::ConnectionsCommand;
use crate::error::{Error, Result};
use crate::output::Format;
use futures_util::future::join_all;
use usage::connections::{ConnectionsArgs, ConnectionsReport};

pub(crate) async fn run(ctx: &Context, args: &ConnectionsArgs<ConnectionsCommand>) -> Result {
    let format = ctx.printer.format;
    if matches!(format, Format::Fields | Format::Protobuf) {
        return Err(format.unsupported());
    }
    let mut report = ConnectionsReport::new(args).map_err(Error::usage)?;

    let client = ctx.client()?;
    let timeout = ctx.policy.query_timeout.unwrap_or(STEP_TIMEOUT);
    let probes =
        join_all(client.endpoints.iter().map(|endpoint| client.probe(endpoint, timeout))).await;
    let mut seeds = Vec::new();
    let mut failures = Vec::new();
    for (endpoint, probe) in client.endpoints.iter().zip(&probes) {
        match probe {
            Ok((session, status)) => seeds.push((endpoint, session, status)),
            Err(error) => failures.push((endpoint.to_string(), format!("{error:#}"))),
        }
    }
    if seeds.is_empty() {
        // This explains missing or wrong credentials.
        client.connect().await?;
        let reasons: Vec<_> = failures.into_iter().map(|(_, reason)| reason).collect();
        return Err(ctx.policy.unavailable(&reasons));
    }

    let members = members(&seeds, timeout).await;
    if members.iter().all(|member| member.peer_ur_ls.is_empty()) {
        let reason = "no endpoint serves the member list; add a voting member to --endpoints";
        report.add_failure("other members".to_owned(), reason);
        failures.into_iter().for_each(|(endpoint, reason)| report.add_failure(endpoint, reason));
    }
    let sessions = join_all(members.iter().map(|member| connect(&seeds, member, timeout))).await;
    for (member, session) in members.iter().zip(sessions) {
        let name =
            if member.name.is_empty() { format!("{:x}", member.id) } else { member.name.clone() };
        match session {
            Ok(session) => {
                let send = async |request| session.connections(request).await;
                report.add(name, ctx.policy.timeout, send).await;
            }
            Err(error) => report.add_failure(name, error),
        }
        if report.is_finished() {
            break;
        }
    }
    report.print(format == Format::Json).map_err(Error::failed)
}
