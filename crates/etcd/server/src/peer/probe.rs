//! Measures the round-trip time to peers with a probe every few seconds (etcd: rafthttp's prober).
//!
//! As in every request, both sides send the births that they know. A member that learns a new birth probes at once, so that all
//! members of a founding soon know each other.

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

/// How often each member is asked, as in etcd.
const INTERVAL: Duration = Duration::from_secs(4);
/// An answer that took too long is no proof, for a process may be busy. So many of them are, one soon after the other.
const PROOFS: u32 = 3;
const SOON: Duration = Duration::from_millis(300);

/// Asks a member for ever, at the first of its URLs that answers.
pub(super) async fn keep_probing(shared: Arc<TransportState>, link: Arc<Link>, urls: Arc<UrlPicker>) {
    let mut growth = shared.known_members.growth();
    let (mut late, mut least) = (0, Duration::MAX);
    loop {
        for url in &urls.all() {
            let began = Instant::now();
            if let Ok(Ok(())) = timeout(INTERVAL, probe(&shared, &link, url)).await {
                let took = began.elapsed();
                shared.metrics.round_trip(link.peer(), took);
                // Elections work while a word and its answer take half an election timeout.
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
