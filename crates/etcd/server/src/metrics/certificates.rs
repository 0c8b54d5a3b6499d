//! The expiry of the member's own certificates. A port without TLS has no metric.

use health::{Certificate, Lockout, ReloadFailure};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use runtime::lockouts;
use std::fmt;
use std::sync::{Arc, OnceLock};
use tls::ExpiryMonitor;

/// The monitors of the client port and of the peer port.
#[derive(Clone, Debug, Default)]
pub(crate) struct CertificateExpiry(Arc<OnceLock<[Option<ExpiryMonitor>; 2]>>);

impl CertificateExpiry {
    pub(crate) fn set_monitors(&self, monitors: [Option<ExpiryMonitor>; 2]) {
        self.0.get_or_init(|| monitors);
    }

    /// Rereads the certificates and CAs of both ports, which blocks.
    pub(crate) fn current(&self) -> Vec<Certificate> {
        self.monitors()
            .flat_map(|(port, monitor)| Certificate::of_port(port, monitor.current()))
            .collect()
    }

    /// The files that the last reload could not use.
    pub(crate) fn reload_failures(&self) -> Vec<ReloadFailure> {
        self.monitors()
            .flat_map(|(port, monitor)| ReloadFailure::of_port(port, monitor.unusable_files()))
            .collect()
    }

    /// The result names clients.
    pub(crate) fn lockouts(&self) -> Vec<Lockout> {
        self.monitors()
            .flat_map(|(port, monitor)| lockouts::of_port(port, port == "peer", monitor.lockouts()))
            .collect()
    }

    pub(crate) fn peer_issuer_ids(&self) -> Vec<String> {
        let peer = self.monitors().find(|(port, _)| *port == "peer");
        peer.map(|(_, monitor)| monitor.issuer_ids()).unwrap_or_default()
    }

    fn monitors(&self) -> impl Iterator<Item = (&'static str, &ExpiryMonitor)> {
        let monitors = ["client", "peer"].into_iter().zip(self.0.get().into_iter().flatten());
        monitors.filter_map(|(port, monitor)| Some((port, monitor.as_ref()?)))
    }
}

impl Collector for CertificateExpiry {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        for (port, monitor) in self.monitors() {
            let name = format!("quorate_{port}_certificate_expiry_timestamp_seconds");
            let help = "When the member's own certificate chain expires";
            ConstGauge::new(monitor.expires_at()).encode(encoder.encode_descriptor(
                &name,
                help,
                None,
                MetricType::Gauge,
            )?)?;
        }
        Ok(())
    }
}
