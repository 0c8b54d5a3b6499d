//! Measures the round-trip time to peers with a probe every few seconds (etcd: rafthttp's prober).
//!
//! Like every peer request, a probe exchanges the known data directory ids. A member that learns a new id probes immediately, so
//! ids spread quickly after a bootstrap.

use super::TransportState;
use super::http::{HttpError, empty, request, whole};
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
/// Number of consecutive slow probes before high latency is reported. A single one may just mean that a process was busy.
const PROOFS: u32 = 3;
const SOON: Duration = Duration::from_millis(300);

/// Probes a peer indefinitely, using the first URL that responds.
pub(super) async fn keep_probing(shared: Arc<TransportState>, link: Arc<Link>, urls: Arc<UrlPicker>) {
    let mut growth = shared.known_members.growth();
    let (mut late, mut least) = (0, Duration::MAX);
    loop {
        for url in &urls.all() {
            let began = Instant::now();
            if let Ok(Ok(())) = timeout(INTERVAL, probe(&shared, &link, url)).await {
                let took = began.elapsed();
                shared.metrics.round_trip(link.peer(), took);
                // Elections need a round-trip time of at most half the election timeout.
                (late, least) = if took * 2 > shared.election_timeout { (late + 1, least.min(took)) } else { (0, Duration::MAX) };
                break;
            }
        }
        if late == PROOFS {
            link.is_far(least);
        }
        let pause = if (1..PROOFS).contains(&late) { SOON } else { INTERVAL };
        let _ = timeout(pause, growth.changed()).await;
    }
}

async fn probe(shared: &TransportState, link: &Link, url: &Url) -> Result<(), HttpError> {
    let mut request = request(Method::GET, url, PROBING, empty())?;
    shared.introduce(request.headers_mut());
    let (head, _) = whole(shared.client.ask(request).await?).await?;
    shared.meet(link, head.headers()).await.map_err(|stranger| HttpError::Failed(stranger.to_string()))
}
