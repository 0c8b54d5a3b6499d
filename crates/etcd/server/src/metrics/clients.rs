//! Metrics of client requests, by kind and by the API version that the client reports.

use super::{Metrics, ShardedCounter, metric};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The kinds of request.
const KINDS: [&str; 2] = ["unary", "stream"];

/// Commonly reported API versions. clientv3 sends its version; other clients send none.
const COMMON_VERSIONS: [&str; 5] = ["unknown", "3.4", "3.5", "3.6", "3.7"];

/// Approximate limit on the number of counters for other versions. Further versions count as
/// unknown.
const OTHER_COUNTERS_MAX: usize = 64;

pub(super) struct ClientRequestCounters {
    requests: Family<ClientRequestLabels, ShardedCounter>,
    /// Cached counters by kind and common version, to avoid a label lookup.
    common: [[OnceLock<ShardedCounter>; COMMON_VERSIONS.len()]; KINDS.len()],
    /// Number of counters allocated for other versions.
    other_counters: AtomicUsize,
}

impl ClientRequestCounters {
    pub(super) fn new(r: &mut Registry) -> ClientRequestCounters {
        ClientRequestCounters {
            requests: metric(
                r,
                "etcd_server_client_requests",
                "Client requests by kind and client version",
            ),
            common: Default::default(),
            other_counters: AtomicUsize::new(0),
        }
    }

    fn cache_slot(&self, kind: &str, version: &str) -> Option<&OnceLock<ShardedCounter>> {
        let kind = KINDS.iter().position(|&known| known == kind)?;
        let version = COMMON_VERSIONS.iter().position(|&common| common == version)?;
        Some(&self.common[kind][version])
    }

    /// Returns whether the version has a counter or may get one. The value is client-controlled,
    /// and each counter permanently uses 4 KiB.
    fn admits(&self, labels: &ClientRequestLabels) -> bool {
        let version = labels.client_api_version.as_str();
        let is_version =
            version.len() <= 5 && version.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
        let is_known = COMMON_VERSIONS.contains(&version) || self.requests.get(labels).is_some();
        is_known
            || (is_version
                && self.other_counters.fetch_add(1, Ordering::Relaxed) < OTHER_COUNTERS_MAX)
    }
}

impl Metrics {
    pub(crate) fn client_request(&self, kind: &'static str, client_api_version: &str) {
        let slot = self.clients.cache_slot(kind, client_api_version);
        if let Some(counter) = slot.and_then(OnceLock::get) {
            counter.inc();
            return;
        }
        let mut labels =
            ClientRequestLabels { r#type: kind, client_api_version: client_api_version.to_owned() };
        if !self.clients.admits(&labels) {
            labels.client_api_version = "unknown".to_owned();
        }
        let counter = self.clients.requests.get_or_create(&labels).clone();
        counter.inc();
        if let Some(slot) = slot {
            // If another thread set it first, it set the same counter.
            let _ = slot.set(counter);
        }
    }
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
struct ClientRequestLabels {
    r#type: &'static str,
    client_api_version: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cached_counters_keep_kinds_apart() {
        let metrics = Metrics::new(consensus::NodeId(1));
        for kind in ["unary", "stream", "stream", "unary", "stream"] {
            metrics.client_request(kind, "3.6");
        }
        let count = |kind: &'static str| {
            let labels = ClientRequestLabels { r#type: kind, client_api_version: "3.6".to_owned() };
            metrics.clients.requests.get(&labels).map(|counter| counter.get())
        };
        assert_eq!(KINDS.map(count), [Some(2), Some(3)]);
    }

    #[test]
    fn version_label_cardinality_is_bounded() {
        let metrics = Metrics::new(consensus::NodeId(1));
        for version in
            (0..1000).map(|number| number.to_string()).chain(["0", "3.5", "<b>"].map(str::to_owned))
        {
            metrics.client_request("unary", &version);
        }
        let count = |version: &str| {
            let labels =
                ClientRequestLabels { r#type: "unary", client_api_version: version.to_owned() };
            metrics.clients.requests.get(&labels).map(|counter| counter.get())
        };
        assert_eq!(
            ["0", "63", "64", "3.5", "unknown"].map(count),
            [Some(2), Some(1), None, Some(1), Some(937)]
        );
    }
}
