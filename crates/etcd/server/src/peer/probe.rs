//! Measures the round-trip time to peers with a probe every few seconds (etcd: rafthttp's prober).
//!
//! Like every peer request, a probe exchanges the known data directory ids. A member that learns a
//! new id probes immediately, so ids spread quickly after a bootstrap.

use super::TransportState;
use super::http::{HttpError, empty, read_response, request};
use super::link::Link;
use super::urls::UrlPicker;
use etcd_wire::peer::http::PROBING;
use etcd_wire::url::Url;
use hyper::Method;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Interval between probes of a peer, as in etcd.
const INTERVAL: Duration = Duration::from_secs(4);
/// Number of consecutive slow probes before high latency is reported. A single one may just mean
/// that a process was busy.
const SLOW_PROBES_THRESHOLD: u32 = 3;
const RECHECK_INTERVAL: Duration = Duration::from_millis(300);

/// Probes a peer indefinitely, using the first URL that responds.
pub(super) async fn probe_loop(shared: Arc<TransportState>, link: Arc<Link>, urls: Arc<UrlPicker>) {
    let mut dir_id_updates = shared.known_members.subscribe();
    let mut priority_updates = shared.priority.subscribe();
    let mut condition_updates = shared.condition.subscribe();

    let mut slow_probes = 0;
    let mut min_rtt = Duration::MAX;
    // Consecutive probes above the verdict's limit. They are also rechecked early.
    let mut late_probes = 0;

    loop {
        for url in &urls.all() {
            let started = Instant::now();
            if let Ok(Ok(())) =
                timeout(shared.client.scaled(INTERVAL), probe(&shared, &link, url)).await
            {
                let rtt = started.elapsed();
                shared.metrics.round_trip(link.peer(), rtt);
                late_probes = if rtt > health::round_trip_limit(shared.election_timeout) {
                    late_probes + 1
                } else {
                    0
                };
                // Elections need a round-trip time of at most half the election timeout.
                (slow_probes, min_rtt) = if rtt * 2 > shared.election_timeout {
                    (slow_probes + 1, min_rtt.min(rtt))
                } else {
                    (0, Duration::MAX)
                };
                break;
            }
        }

        if slow_probes == SLOW_PROBES_THRESHOLD {
            link.report_high_latency(min_rtt);
        }

        let needs_recheck = [slow_probes, late_probes]
            .iter()
            .any(|count| (1..SLOW_PROBES_THRESHOLD).contains(count));
        let pause = if needs_recheck { RECHECK_INTERVAL } else { INTERVAL };
        tokio::select! {
            _ = timeout(pause, dir_id_updates.changed()) => {}
            _ = priority_updates.changed() => {}
            _ = condition_updates.changed() => {}
        }
    }
}

async fn probe(shared: &TransportState, link: &Link, url: &Url) -> Result<(), HttpError> {
    let mut request = request(Method::GET, url, PROBING, empty())?;
    shared.add_request_headers(request.headers_mut());
    let (head, _) = read_response(shared.client.send(request).await?).await?;
    shared
        .verify_link(link, head.headers())
        .await
        .map_err(|error| HttpError::Failed(error.to_string()))
}
