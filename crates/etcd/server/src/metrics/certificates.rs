//! The expiry of the member's own certificates. A port without TLS has no metric.

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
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
}

impl Collector for CertificateExpiry {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        for (port, monitor) in ["client", "peer"].into_iter().zip(self.0.get().into_iter().flatten()) {
            let Some(monitor) = monitor else { continue };
            let name = format!("quorate_{port}_certificate_expiry_timestamp_seconds");
            let help = "When the member's own certificate chain expires";
            ConstGauge::new(monitor.expires_at()).encode(encoder.encode_descriptor(&name, help, None, MetricType::Gauge)?)?;
        }
        Ok(())
    }
}
