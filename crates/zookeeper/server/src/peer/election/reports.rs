//! Exchanges health reports over the election connections, which link every server to every voter.
//!
//! ```text
//!   request    │ length: int │ "rep?" │
//!   response   │ length: int │ "rep!" │ JSON │
//! ```
//!
//! The tags take the place of a notification's state. A request is sent only to a peer that has
//! announced its support on the same connection, and only after the previous response. Requests
//! never open a connection, and votes are sent first.

use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use tokio::sync::{Notify, watch};

const REQUEST: &[u8] = b"rep?";
const RESPONSE: &[u8] = b"rep!";

/// Connects the replica's thread, which makes and reads the reports, to the election connections.
#[derive(Default)]
pub(crate) struct ReportExchange {
    channels: Mutex<BTreeMap<u64, Weak<ReportChannel>>>,
    requested: Notify,
}

/// The exchange on one connection.
#[derive(Default)]
pub(super) struct ReportChannel {
    state: Mutex<ChannelState>,
    pub(super) has_output: Notify,
    responses: watch::Sender<Bytes>,
}

#[derive(Default)]
struct ChannelState {
    is_supported: bool,
    awaits_response: bool,
    owes_response: bool,
    unsent_request: Option<Bytes>,
    unsent_response: Option<Bytes>,
}

impl ReportExchange {
    /// Requests a peer's report, if it is connected and supports that. The receiver changes when
    /// the report arrives.
    pub(crate) fn request(&self, peer: u64) -> Option<watch::Receiver<Bytes>> {
        let channel = lock(&self.channels).get(&peer)?.upgrade()?;
        let mut state = Some(lock(&channel.state)).filter(|state| state.is_supported)?;
        if !std::mem::replace(&mut state.awaits_response, true) {
            state.unsent_request = Some(frame(REQUEST, &[]));
            channel.has_output.notify_one();
        }
        Some(channel.responses.subscribe())
    }

    /// Waits until a peer requests this server's report.
    pub(crate) async fn requested(&self) {
        self.requested.notified().await;
    }

    /// Sends a report to all peers that wait for one.
    pub(crate) fn respond(&self, report: &[u8]) {
        for channel in lock(&self.channels).values().filter_map(Weak::upgrade) {
            let mut state = lock(&channel.state);
            if std::mem::take(&mut state.owes_response) {
                state.unsent_response = Some(frame(RESPONSE, report));
                channel.has_output.notify_one();
            }
        }
    }

    /// Opens the channel of a connection. `peer` is `None` for a server outside the membership,
    /// which gets no reports.
    pub(super) fn open(&self, peer: Option<u64>) -> Arc<ReportChannel> {
        let channel = Arc::default();
        lock(&self.channels).extend(peer.map(|peer| (peer, Arc::downgrade(&channel))));
        channel
    }

    /// Returns whether `frame` belongs to the exchange.
    pub(super) fn receive(&self, channel: &ReportChannel, frame: &Bytes) -> bool {
        let mut state = lock(&channel.state);
        if frame.starts_with(REQUEST) {
            if !std::mem::replace(&mut state.owes_response, true) {
                self.requested.notify_one();
            }
        } else if frame.starts_with(RESPONSE) {
            state.awaits_response = false;
            channel.responses.send_replace(frame.slice(RESPONSE.len()..));
        } else {
            return false;
        }
        true
    }
}

impl ReportChannel {
    pub(super) fn set_supported(&self, is_supported: bool) {
        lock(&self.state).is_supported = is_supported;
    }

    pub(super) fn take_output(&self) -> Option<Bytes> {
        let mut state = lock(&self.state);
        state.unsent_request.take().or_else(|| state.unsent_response.take())
    }
}

/// Whether `frame` is the report of a release older than 0.4.0. Nothing else on the wire
/// distinguishes 0.3.0 from 0.4.0.
pub(super) fn is_outdated(frame: &[u8]) -> bool {
    let report = frame
        .strip_prefix(RESPONSE)
        .and_then(|json| serde_json::from_slice::<serde_json::Value>(json).ok());
    let version = report.as_ref().and_then(|report| report["version"].as_str()).unwrap_or_default();
    ["Quorate 0.1.", "Quorate 0.2.", "Quorate 0.3."]
        .into_iter()
        .any(|prefix| version.starts_with(prefix))
}

pub(super) fn frame(tag: &[u8], body: &[u8]) -> Bytes {
    [&((tag.len() + body.len()) as u32).to_be_bytes()[..], tag, body].concat().into()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_report_from_before_0_4_0_is_outdated() {
        for (version, expected) in
            [("0.1.0", true), ("0.2.0", true), ("0.3.0", true), ("0.4.0", false), ("0.10.0", false)]
        {
            let response = format!(r#"rep!{{"version":"Quorate {version}","ports":{{}}}}"#);
            assert_eq!(is_outdated(response.as_bytes()), expected, "{version}");
        }
        for other in ["rep?", "rep!", "rep!{}", "rep![]"] {
            assert!(!is_outdated(other.as_bytes()), "{other}");
        }
    }

    #[test]
    fn peer_gets_one_request_at_a_time_and_only_if_it_supports_them() {
        let exchange = ReportExchange::default();
        let channel = exchange.open(Some(2));
        exchange.respond(b"{}");
        assert!(exchange.request(2).is_none() && channel.take_output().is_none());

        channel.set_supported(true);
        let response = exchange.request(2).unwrap();
        assert!(channel.take_output().is_some());
        assert!(exchange.request(2).is_some() && channel.take_output().is_none());
        assert!(exchange.receive(&channel, &Bytes::from("rep!{}")));
        assert_eq!(*response.borrow(), "{}");

        let _replacement = exchange.open(Some(2));
        assert!(exchange.request(2).is_none(), "the peer may have been rolled back");
    }
}
