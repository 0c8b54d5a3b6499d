//! Fetches the journals of running members, falling back to the recent decisions in their status.

use super::entry::Entry;
use super::journals::parse;
use etcd_client::http_connector;
use jiff::Timestamp;
use journal::{Event, Source};
use runtime::status_client::{MemberReport, StatusClient};
use std::time::Duration;

/// Returns the entries fetched from each URL.
pub(super) fn fetch(urls: &[&str], tls: &etcd_client::TlsArgs, timeout: Duration) -> Result<Vec<(String, Vec<Entry>)>, String> {
    let client = StatusClient::new(http_connector(tls)?);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| format!("cannot start the async runtime: {error}"))?;
    let (mut journals, mut reports) = (Vec::new(), Vec::new());
    for &url in urls {
        let base = url.trim_end_matches('/');
        let journal = runtime.block_on(client.journal(base, timeout)).map(|journal| parse(&journal));
        if let Some(journal) = journal.filter(|journal| !journal.is_empty()) {
            journals.push((url.to_owned(), journal));
            continue;
        }
        let report = runtime.block_on(client.try_status(base, timeout)).map_err(|reason| {
            format!(
                "cannot get the status of {url}: {reason}; use an etcd client URL or a ZooKeeper AdminServer URL, or the data \
                 directory if the member is down. For a port with TLS, use https:// and --cacert, and add --cert and --key if it \
                 requires a client certificate"
            )
        })?;
        reports.push((url.to_owned(), report));
    }
    journals.extend(reports.iter().map(|(url, report)| (url.clone(), entries(report, &reports))));
    Ok(journals)
}

pub(super) fn entries(report: &MemberReport, all: &[(String, MemberReport)]) -> Vec<Entry> {
    // ZooKeeper servers have ids but no names.
    let source = if report.name.is_empty() { Source::Server(report.id.clone()) } else { Source::Member(report.name.clone()) };
    let named = |text: &str| {
        let named = all.iter().map(|(_, other)| other).filter(|other| !other.name.is_empty());
        named.fold(text.to_owned(), |text, other| text.replace(&other.id, &other.name))
    };
    let mut entries = Vec::new();
    for decision in &report.decisions {
        let Ok(at) = Timestamp::from_millisecond(decision.wall_ms.cast_signed()) else { continue };
        // The status holds only the latest events, so its first one need not be a start.
        let is_first = matches!(decision.event, Event::Started { .. });
        Entry::push(&mut entries, at, &source, decision.event.map_members(&named), named(&decision.text), is_first);
    }
    entries
}
