//! Workloads and metrics for the comparison with Go etcd.

use super::page::Page;
use super::{Baseline, Better, Metric, Workload, workload};
use crate::peers::peer_dir;
use crate::shell::read;
use anyhow::{Context, Result, anyhow};
use std::path::{Path, PathBuf};
use std::process::Command;

const METRICS: [Metric; 6] = [
    Metric {
        label: "requests per second",
        pointer: "/requests_per_second",
        better: Better::Higher,
    },
    Metric { label: "p50, ms", pointer: "/latency_ms/p50", better: Better::Lower },
    Metric { label: "p99, ms", pointer: "/latency_ms/p99", better: Better::Lower },
    Metric {
        label: "server CPU per request, µs",
        pointer: "/server_cpu_us_per_request",
        better: Better::Lower,
    },
    Metric { label: "max server memory, MB", pointer: "/server_memory", better: Better::Lower },
    // The load generator competes with the servers for CPU, which limits throughput.
    Metric {
        label: "load generator CPU per request, µs",
        pointer: "/client_cpu_us_per_request",
        better: Better::Lower,
    },
];

const LISTS: [Metric; 7] = [
    Metric {
        label: "p50 put latency, baseline, ms",
        pointer: "/without/latency_ms/p50",
        better: Better::Lower,
    },
    Metric {
        label: "p50 put latency, contended, ms",
        pointer: "/beside/latency_ms/p50",
        better: Better::Lower,
    },
    Metric {
        label: "p99 put latency, baseline, ms",
        pointer: "/without/latency_ms/p99",
        better: Better::Lower,
    },
    Metric {
        label: "p99 put latency, contended, ms",
        pointer: "/beside/latency_ms/p99",
        better: Better::Lower,
    },
    Metric {
        label: "puts per second, contended",
        pointer: "/beside/requests_per_second",
        better: Better::Higher,
    },
    Metric {
        label: "listed, MB per second",
        pointer: "/listed_mb_per_second",
        better: Better::Higher,
    },
    Metric {
        label: "max server memory, MB",
        pointer: "/beside/server_memory",
        better: Better::Lower,
    },
];

const START: [Metric; 3] = [
    Metric {
        label: "startup after a kill, s",
        pointer: "/starts/0/serves_s",
        better: Better::Lower,
    },
    Metric {
        label: "startup after a clean shutdown, s",
        pointer: "/starts/1/serves_s",
        better: Better::Lower,
    },
    Metric { label: "memory after startup, MB", pointer: "/server_memory", better: Better::Lower },
];

const REPLACEMENT: [Metric; 1] = [Metric {
    label: "until the new member serves, s",
    pointer: "/serves_s",
    better: Better::Lower,
}];

/// The totals keep this page to about seven minutes on two cores.
const WORKLOADS: [Workload; 8] = [
    workload("put, one client", "put --clients 1 --total 2000", &METRICS),
    workload("put, 1000 clients", "put --clients 1000 --total 60000", &METRICS),
    workload("put, 100 clients, TLS", "put --clients 100 --total 15000 --tls", &METRICS),
    workload(
        "linearizable range, 100 clients",
        "range --clients 100 --total 40000 --keys 10000",
        &METRICS,
    ),
    workload(
        "Kubernetes workload, three apiservers",
        "kubernetes --total 8000 --compact-every 3000",
        &METRICS,
    ),
    workload(
        "put, 10 clients, with four concurrent 100 MB lists",
        "lists --clients 10 --total 1000",
        &LISTS,
    ),
    workload("startup of one member with 500,000 keys", "startup --keys 500000", &START),
    workload(
        "replacement of a member with 250 MB",
        "replace --keys 32500 --value-size 512 --value-size-max 32768 --batch 5",
        &REPLACEMENT,
    ),
];

/// Index into `METRICS`.
const CPU: usize = 3;
/// Index into `START`.
const MEMORY: usize = 2;

pub(super) const PAGE: Page = Page {
    name: "etcd",
    baseline,
    extra_args: &[],
    workloads: &WORKLOADS,
    intro: "# etcd benchmarks\n\nGo etcd and Quorate run alternately, each with three members on \
         loopback and the load generator on the same machine.\n\nValues are 256 bytes by default. \
         Each client has one request in flight, sent in a single write as Go's client does. \
         Clients\nhave their own connections, except that 1000 clients share 100. A single client \
         connects to the leader.\nThe replacement lasts until the new member serves. In Go, that \
         can include a timeout of 7 s, so it is no transfer rate.\n\n`cargo xtask bench etcd` \
         regenerates this page, with the Go etcd of `cargo xtask peers` or the binary that \
         `QUORATE_GO_ETCD`\nnames. To run one workload, pass the arguments below its heading to \
         `quorate bench etcd`, with `--threads 4`, `--peer go`,\nor the `--endpoints` of an \
         existing cluster.\n\n![CPU time and memory of Go etcd and Quorate with four \
         threads](etcd.svg)\n",
    bars: &[(0, CPU), (1, CPU), (3, CPU), (4, CPU), (6, MEMORY)],
};

/// Returns the Go etcd that `QUORATE_GO_ETCD` names, or else the packaged one.
pub(super) fn baseline() -> Result<Baseline> {
    let binary = std::env::var_os("QUORATE_GO_ETCD")
        .map_or_else(|| peer_dir("etcd-3.5.16").join("etcd"), PathBuf::from);
    identify(&binary).map_err(|error| {
        anyhow!(
            "cannot use {} as the baseline: {error:#}; set QUORATE_GO_ETCD to a Go etcd binary",
            binary.display()
        )
    })
}

fn identify(binary: &Path) -> Result<Baseline> {
    let binary = std::fs::canonicalize(binary)?;
    let output = read(Command::new(&binary).arg("--version"))?;
    let name = display_name(&output).context("its --version reports no etcd version")?;
    Ok(Baseline {
        name,
        args: ["--peer", "go", "--binary", &binary.display().to_string()].map(str::to_owned).into(),
    })
}

fn display_name(version_output: &str) -> Option<String> {
    let version = version_output.lines().next()?.strip_prefix("etcd Version: ")?;
    Some(format!("Go {version}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn baseline_is_named_after_the_reported_version() {
        assert_eq!(
            display_name("etcd Version: 3.6.4\nGo Version: go1.23.11\n").as_deref(),
            Some("Go 3.6.4")
        );
        assert_eq!(display_name("etcdctl version: 3.6.4\n"), None);
    }
}
