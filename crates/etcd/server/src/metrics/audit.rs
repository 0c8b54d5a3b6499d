//! The audit log's counters. They are exported only if it is enabled.

use crate::request_log::audit::AuditLog;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct AuditCollector(pub(super) Arc<AuditLog>);

impl Collector for AuditCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let counts = self.0.counts();
        for (name, help, count) in [
            ("quorate_audit_records_written", "Audit records written", counts.written),
            (
                "quorate_audit_records_dropped",
                "Audit records dropped because the queue was full",
                counts.dropped,
            ),
            ("quorate_audit_records_failed", "Audit records lost to write errors", counts.failed),
        ] {
            ConstCounter::new(count).encode(encoder.encode_descriptor(
                name,
                help,
                None,
                MetricType::Counter,
            )?)?;
        }
        Ok(())
    }
}
