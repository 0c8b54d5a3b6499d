//! Fetches the journals of running members, falling back to the recent decisions in their status.

use super::entry::Entry;
use super::journals::parse;
use anyhow::{Context, Result};
use etcd_client::http_connector;
use futures_util::future::join_all;
use jiff::Timestamp;
use journal::{Event, Source};
use runtime::status_client::{MemberReport, StatusClient};
use std::time::Duration;

/// The entries of one member, or the reason why it provided none.
type FetchResult = Result<Vec<Entry>>;

enum MemberResponse {
    Journal(Vec<Entry>),
    Status(Box<MemberReport>),
}

/// Queries all URLs concurrently, and returns a result for each.
pub(super) fn fetch(
    urls: &[&str],
    tls: &etcd_client::TlsArgs,
    timeout: Duration,
) -> Result<Vec<FetchResult>> {
    let client = StatusClient::new(http_connector(tls)?);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the async runtime")?;
    let responses = runtime.block_on(join_all(
        urls.iter().map(|url| query(&client, url.trim_end_matches('/'), timeout)),
    ));
    // Dropping the runtime would wait for a name lookup that hangs.
    runtime.shutdown_background();

    let reports = Vec::from_iter(responses.iter().filter_map(|response| match response {
        Ok(MemberResponse::Status(report)) => Some(MemberReport::clone(report)),
        _ => None,
    }));
    let into_entries = |response| match response {
        MemberResponse::Journal(journal) => journal,
        MemberResponse::Status(report) => entries(&report, &reports),
    };
    Ok(responses.into_iter().map(|response| response.map(into_entries)).collect())
}

async fn query(client: &StatusClient, url: &str, timeout: Duration) -> Result<MemberResponse> {
    let (journal, status) =
        tokio::join!(client.journal(url, timeout), client.try_status(url, timeout));
    match journal.map(|journal| parse(&journal)).filter(|journal| !journal.is_empty()) {
        Some(journal) => Ok(MemberResponse::Journal(journal)),
        None => Ok(MemberResponse::Status(Box::new(status?))),
    }
}

pub(super) fn entries(report: &MemberReport, all: &[MemberReport]) -> Vec<Entry> {
    // ZooKeeper servers have ids but no names.
    let source = if report.name.is_empty() {
        Source::Server(report.id.clone())
    } else {
        Source::Member(report.name.clone())
    };
    let named = |text: &str| {
        let named = all.iter().filter(|other| !other.name.is_empty());
        named.fold(text.to_owned(), |text, other| text.replace(&other.id, &other.name))
    };
    let mut entries = Vec::new();
    for decision in &report.decisions {
        let Ok(at) = Timestamp::from_millisecond(decision.wall_ms.cast_signed()) else { continue };
        // The status holds only the latest events, so its first one need not be a start.
        let is_first = matches!(decision.event, Event::Started { .. });
        Entry::push(
            &mut entries,
            at,
            &source,
            decision.event.map_members(&named),
            named(&decision.text),
            is_first,
        );
    }
    entries
}
