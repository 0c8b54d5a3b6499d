//! Process metrics, under the names that Prometheus's client libraries use, and etcd's `os_fd_*`.

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use runtime::open_files::{open_files, open_files_max};
use runtime::process_usage::ProcessUsage;
use std::fmt;

#[derive(Debug)]
pub(super) struct ProcessCollector;

impl Collector for ProcessCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        if let Some(usage) = ProcessUsage::read() {
            let cpu = ConstCounter::new(usage.cpu_seconds);
            let help = "Total user and system CPU time, in seconds";
            cpu.encode(encoder.encode_descriptor(
                "process_cpu_seconds",
                help,
                None,
                MetricType::Counter,
            )?)?;
            gauge(
                &mut encoder,
                "process_resident_memory_bytes",
                "Resident memory size, in bytes",
                usage.resident_bytes,
            )?;
            gauge(
                &mut encoder,
                "process_virtual_memory_bytes",
                "Virtual memory size, in bytes",
                usage.virtual_bytes,
            )?;
            if let Some(started) = usage.started {
                gauge(
                    &mut encoder,
                    "process_start_time_seconds",
                    "Process start time, in seconds since the Unix epoch",
                    started,
                )?;
            }
        }

        if let Some(open) = open_files() {
            gauge(&mut encoder, "process_open_fds", "Open file descriptors", open as f64)?;
            gauge(&mut encoder, "os_fd_used", "Open file descriptors", open as f64)?;
        }
        if let Some(max) = open_files_max() {
            gauge(
                &mut encoder,
                "process_max_fds",
                "Maximum number of open file descriptors",
                max as f64,
            )?;
            gauge(
                &mut encoder,
                "os_fd_limit",
                "Maximum number of open file descriptors",
                max as f64,
            )?;
        }
        Ok(())
    }
}

fn gauge(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    value: f64,
) -> Result<(), fmt::Error> {
    ConstGauge::new(value).encode(encoder.encode_descriptor(name, help, None, MetricType::Gauge)?)
}
