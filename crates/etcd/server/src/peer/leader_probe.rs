//! Probes a silent leader to find out whether its process is dead, hung or unreachable.
//!
//! The result is diagnostic only. It is recorded for operators, who may not have the leader's journal.

use super::Transport;
use super::inbox::PeerEvent;
use crate::net::address::resolve;
use consensus::NodeId;
use etcd_wire::peer::http::PROBING;
use etcd_wire::url::Url;
use runtime::leader_probe::SilentLeaderDiagnosis;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::timeout;

/// Timeout for connecting, and separately for the response.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Probes `peer` and reports the result to `events`.
pub(crate) async fn probe_leader(transport: Arc<Transport>, peer: NodeId, events: UnboundedSender<PeerEvent>) {
    let Some(urls) = transport.peer(peer).map(|peer| peer.urls.all()) else { return };
    let mut diagnosis = None;
    for url in &urls {
        let result = probe_url(&transport, url).await;
        // A URL that responds is more informative than one that does not.
        let supersedes = |previous: SilentLeaderDiagnosis| {
            matches!(result, SilentLeaderDiagnosis::Responded(_)) || previous == SilentLeaderDiagnosis::Refused
        };
        if diagnosis.is_none_or(supersedes) {
            diagnosis = Some(result);
        }
    }
    if let Some(diagnosis) = diagnosis {
        // The send fails only if the protocol loop has exited.
        let _ = events.send(PeerEvent::Probed { peer, result: diagnosis });
    }
}

async fn probe_url(transport: &Transport, url: &Url) -> SilentLeaderDiagnosis {
    let started = Instant::now();
    let Ok(Ok(endpoints)) = timeout(PROBE_TIMEOUT, resolve(url)).await else { return SilentLeaderDiagnosis::Unreachable };
    let mut diagnosis = SilentLeaderDiagnosis::Refused;
    for endpoint in endpoints {
        match timeout(PROBE_TIMEOUT, endpoint.connect()).await {
            Ok(Ok(_)) => {
                let response = transport.shared.client.get(url, PROBING, PROBE_TIMEOUT).await;
                return if response.is_ok() {
                    SilentLeaderDiagnosis::Responded(started.elapsed())
                } else {
                    SilentLeaderDiagnosis::Unresponsive
                };
            }
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {}
            _ => diagnosis = SilentLeaderDiagnosis::Unreachable,
        }
    }
    diagnosis
}
