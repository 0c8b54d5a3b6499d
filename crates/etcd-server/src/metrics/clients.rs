//! Metrics of client requests, by kind and by the API version that the client reports.

use super::{Metrics, ShardedCounter, metric};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use std::sync::OnceLock;

/// What clients say of themselves, most of them: clientv3 its version, others nothing.
const USUAL_VERSIONS: [&str; 5] = ["unknown", "3.4", "3.5", "3.6", "3.7"];

/// Counters of client requests.
pub(super) struct ClientRequestCounters {
    requests: Family<ClientRequestLabels, ShardedCounter>,
    /// Of those, the unary ones of usual clients, found without a search.
    usual: [OnceLock<ShardedCounter>; USUAL_VERSIONS.len()],
}

impl ClientRequestCounters {
    pub(super) fn new(r: &mut Registry) -> ClientRequestCounters {
        ClientRequestCounters {
            requests: metric(r, "etcd_server_client_requests", "Client requests by kind and client version"),
            usual: std::array::from_fn(|_| OnceLock::new()),
        }
    }
}

impl Metrics {
    pub(crate) fn client_request(&self, kind: &'static str, client_api_version: &str) {
        let usual = USUAL_VERSIONS.iter().position(|&usual| kind == "unary" && usual == client_api_version);
        if let Some(counter) = usual.and_then(|at| self.clients.usual[at].get()) {
            counter.inc();
            return;
        }
        // Clients may send anything; only what could be a version gets a line of its own.
        let short = client_api_version.len() <= 5 && client_api_version.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
        let client_api_version = if short { client_api_version } else { "unknown" }.to_owned();
        let counter = self.clients.requests.get_or_create(&ClientRequestLabels { r#type: kind, client_api_version }).clone();
        counter.inc();
        if let Some(at) = usual {
            // If another thread set it first, it set the same counter.
            let _ = self.clients.usual[at].set(counter);
        }
    }
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
struct ClientRequestLabels {
    r#type: &'static str,
    client_api_version: String,
}
