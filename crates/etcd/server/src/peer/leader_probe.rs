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
const PATIENCE: Duration = Duration::from_secs(1);

/// Probes `peer` and reports the result to `events`.
pub(crate) async fn look(transport: Arc<Transport>, peer: NodeId, events: UnboundedSender<PeerEvent>) {
    let Some(urls) = transport.peer(peer).map(|peer| peer.urls.all()) else { return };
    let mut sight = None;
    for url in &urls {
        let found = look_at(&transport, url).await;
        // A URL that responds is more informative than one that does not.
        let is_more = |known: SilentLeaderDiagnosis| {
            matches!(found, SilentLeaderDiagnosis::Answers(_)) || known == SilentLeaderDiagnosis::Gone
        };
        if sight.is_none_or(is_more) {
            sight = Some(found);
        }
    }
    if let Some(sight) = sight {
        // The send fails only if the protocol loop has exited.
        let _ = events.send(PeerEvent::Seen { peer, sight });
    }
}

async fn look_at(transport: &Transport, url: &Url) -> SilentLeaderDiagnosis {
    let begun = Instant::now();
    let Ok(Ok(endpoints)) = timeout(PATIENCE, resolve(url)).await else { return SilentLeaderDiagnosis::Unreachable };
    let mut sight = SilentLeaderDiagnosis::Gone;
    for endpoint in endpoints {
        match timeout(PATIENCE, endpoint.connect()).await {
            Ok(Ok(_)) => {
                let answer = transport.shared.client.get(url, PROBING, PATIENCE).await;
                return if answer.is_ok() {
                    SilentLeaderDiagnosis::Answers(begun.elapsed())
                } else {
                    SilentLeaderDiagnosis::StandsStill
                };
            }
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {}
            _ => sight = SilentLeaderDiagnosis::Unreachable,
        }
    }
    sight
}
