//! Workloads and metrics for the comparison with Go etcd.

use super::page::{CPU, Page};
use super::{Better, Metric, ROUNDS, Workload, workload};
use crate::shell::read;
use std::process::Command;

const GO_VERSION: &str = "3.7.1";

const METRICS: [Metric; 6] = [
    Metric { label: "requests per second", pointer: "/requests_per_second", better: Better::Higher },
    Metric { label: "p50, ms", pointer: "/latency_ms/p50", better: Better::Lower },
    Metric { label: "p99, ms", pointer: "/latency_ms/p99", better: Better::Lower },
    Metric { label: "server CPU per request, µs", pointer: "/server_cpu_us_per_request", better: Better::Lower },
    Metric { label: "max server memory, MB", pointer: "/server_memory", better: Better::Lower },
    // The load generator competes with the servers for CPU, which limits throughput.
    Metric { label: "load generator CPU per request, µs", pointer: "/client_cpu_us_per_request", better: Better::Lower },
];

const EVENTS: [Metric; 5] = [
    Metric { label: "events per second", pointer: "/events/requests_per_second", better: Better::Higher },
    Metric { label: "p50 from put to watcher, ms", pointer: "/events/latency_ms/p50", better: Better::Lower },
    Metric { label: "p99 from put to watcher, ms", pointer: "/events/latency_ms/p99", better: Better::Lower },
    Metric { label: "server CPU per event, µs", pointer: "/events/server_cpu_us_per_request", better: Better::Lower },
    Metric { label: "puts per second", pointer: "/puts/requests_per_second", better: Better::Higher },
];

const UNREAD: [Metric; 3] = [
    Metric { label: "p99 put latency, baseline, ms", pointer: "/without/latency_ms/p99", better: Better::Lower },
    Metric { label: "p99 put latency, contended, ms", pointer: "/beside/latency_ms/p99", better: Better::Lower },
    Metric { label: "max server memory, MB", pointer: "/beside/server_memory", better: Better::Lower },
];

const LISTS: [Metric; 7] = [
    Metric { label: "p50 put latency, baseline, ms", pointer: "/without/latency_ms/p50", better: Better::Lower },
    Metric { label: "p50 put latency, contended, ms", pointer: "/beside/latency_ms/p50", better: Better::Lower },
    Metric { label: "p99 put latency, baseline, ms", pointer: "/without/latency_ms/p99", better: Better::Lower },
    Metric { label: "p99 put latency, contended, ms", pointer: "/beside/latency_ms/p99", better: Better::Lower },
    Metric { label: "puts per second, contended", pointer: "/beside/requests_per_second", better: Better::Higher },
    Metric { label: "listed, MB per second", pointer: "/listed_mb_per_second", better: Better::Higher },
    Metric { label: "max server memory, MB", pointer: "/beside/server_memory", better: Better::Lower },
];

const LEASES: [Metric; 6] = [
    Metric { label: "keep-alives per second", pointer: "/keep_alives/requests_per_second", better: Better::Higher },
    Metric { label: "p50, ms", pointer: "/keep_alives/latency_ms/p50", better: Better::Lower },
    Metric { label: "p99, ms", pointer: "/keep_alives/latency_ms/p99", better: Better::Lower },
    Metric { label: "server CPU per keep-alive, µs", pointer: "/keep_alives/server_cpu_us_per_request", better: Better::Lower },
    Metric { label: "grants per second", pointer: "/grants/requests_per_second", better: Better::Higher },
    Metric { label: "server CPU per grant, µs", pointer: "/grants/server_cpu_us_per_request", better: Better::Lower },
];

const STALLS: [Metric; 3] = [
    Metric { label: "p50, ms", pointer: "/latency_ms/p50", better: Better::Lower },
    Metric { label: "p99.9, ms", pointer: "/latency_ms/p99.9", better: Better::Lower },
    Metric { label: "maximum latency, ms", pointer: "/latency_ms/max", better: Better::Lower },
];

const IDLE: [Metric; 4] = [
    Metric { label: "max server memory, MB", pointer: "/server_memory", better: Better::Lower },
    Metric { label: "total CPU, ms per second", pointer: "/server_cpu_ms_per_second", better: Better::Lower },
    Metric { label: "with 10,000 watchers: max server memory, MB", pointer: "/server_memory_watched", better: Better::Lower },
    Metric { label: "cluster memory per watcher, bytes", pointer: "/bytes_per_watcher", better: Better::Lower },
];

const START: [Metric; 3] = [
    Metric { label: "startup after a kill, s", pointer: "/starts/0/serves_s", better: Better::Lower },
    Metric { label: "startup after a clean shutdown, s", pointer: "/starts/1/serves_s", better: Better::Lower },
    Metric { label: "memory after startup, MB", pointer: "/server_memory", better: Better::Lower },
];

const REPLACEMENT: [Metric; 1] =
    [Metric { label: "until the new member serves, s", pointer: "/serves_s", better: Better::Lower }];

/// Each client has one request in flight. The totals keep this page to about ten minutes on two cores.
const WORKLOADS: [Workload; 23] = [
    workload("put, one client", "put --clients 1 --total 3000", &METRICS, ROUNDS),
    workload("lease keep-alive, 100 clients on all members", "lease --leases 8000 --total 50000", &LEASES, ROUNDS),
    workload(
        "1000 watchers of one key, up to 500 puts per second",
        "watch --watchers 1000 --streams 10 --keys 1 --clients 1 --value-size 32 --rate 500 --total 1500",
        &EVENTS,
        ROUNDS,
    ),
    workload("linearizable range, 100 clients", "range --clients 100 --total 60000 --keys 10000", &METRICS, ROUNDS),
    workload("put, 100 clients, 50,000 keys", "put --clients 100 --total 50000", &METRICS, ROUNDS),
    workload("put, 1000 clients", "put --clients 1000 --total 60000", &METRICS, ROUNDS),
    workload("put, one client, immediately after writing 500,000 keys", "put --clients 1 --fill 500000 --total 6000", &STALLS, 1),
    workload("idle", "idle --seconds 5 --watchers 10000 --streams 100", &IDLE, 1),
    workload("linearizable range, one client", "range --clients 1 --total 5000 --keys 10000", &METRICS, 1),
    workload("linearizable range, 1000 clients", "range --clients 1000 --total 80000 --keys 10000", &METRICS, 1),
    workload("compare-and-set transaction, 100 clients", "txn --clients 100 --total 30000", &METRICS, 1),
    workload("Kubernetes workload, three apiservers", "kubernetes --total 12000 --compact-every 3000", &METRICS, 1),
    workload(
        "1000 watchers on 10 streams, ten per key",
        "watch --watchers 1000 --streams 10 --clients 10 --total 10000",
        &EVENTS,
        1,
    ),
    workload(
        "put, 100 clients, with watchers that never read",
        "watch --never-read --clients 100 --total 40000 --keys 10000",
        &UNREAD,
        1,
    ),
    workload(
        "200 puts per second, with one concurrent 100 MB list",
        "lists --clients 10 --lists 1 --total 400 --rate 200",
        &LISTS,
        1,
    ),
    workload("200 puts per second, with four concurrent 100 MB lists", "lists --clients 10 --total 400 --rate 200", &LISTS, 1),
    workload("put, 10 clients, with four concurrent 100 MB lists", "lists --clients 10 --total 2000", &LISTS, 1),
    workload("startup of one member with 1,000,000 keys", "startup --keys 1000000", &START, 1),
    workload(
        "replacement of a member with 1 GB",
        "replace --keys 130000 --value-size 512 --value-size-max 32768 --batch 20",
        &REPLACEMENT,
        1,
    ),
    workload("put, 100 clients, 50,000 keys, TLS", "put --clients 100 --total 50000 --tls", &METRICS, 1),
    workload("linearizable range, 100 clients, TLS", "range --clients 100 --total 60000 --keys 10000 --tls", &METRICS, 1),
    workload("Kubernetes workload, three apiservers, TLS", "kubernetes --total 12000 --compact-every 3000 --tls", &METRICS, 1),
    workload(
        "200 puts per second, with four concurrent 100 MB lists, TLS",
        "lists --clients 10 --total 400 --rate 200 --tls",
        &LISTS,
        1,
    ),
];

/// Index into `METRICS`.
const MEMORY: usize = 4;

pub(super) const PAGE: Page = Page {
    name: "etcd",
    original_args: go_args,
    original: "Go 3.7.1",
    extra_args: &[],
    workloads: &WORKLOADS,
    intro: "# etcd benchmarks\n\n\
        Go etcd 3.7.1 and Quorate run alternately, each with three members on loopback and the load generator on the same machine.\n\
        Quorate runs with `--threads 4`.\n\n\
        Values are 256 bytes by default. Each client has one request in flight, sent in a single write as Go's client does. Clients\n\
        have their own connections, except that 1000 clients share 100. A single client connects to the leader. Keep-alives use one\n\
        stream per client, whereas etcd's `benchmark` tool opens a stream for each keep-alive.\n\n\
        `QUORATE_GO_ETCD=FILE cargo xtask bench etcd` regenerates this page. To run one workload, pass the arguments below its heading to\n\
        `quorate bench etcd`, with `--threads 4`, `--peer go --binary FILE`, or the `--endpoints` of an existing cluster.\n\n\
        ![CPU time and memory of Go etcd and Quorate](bench-etcd.svg)\n",
    bars: &[
        (0, CPU, "µs of CPU per put"),
        (4, CPU, "µs of CPU per put"),
        (3, CPU, "µs of CPU per range"),
        (2, CPU, "µs of CPU per event"),
        (7, 0, "MB of memory"),
        (4, MEMORY, "MB of memory afterwards"),
    ],
};

/// Selects the baseline. No distribution packages it, so `cargo xtask peers` cannot install it.
fn go_args() -> Result<Vec<String>, String> {
    let advice = format!("set QUORATE_GO_ETCD to the `etcd` binary of Go etcd's release v{GO_VERSION}");
    let binary = std::env::var("QUORATE_GO_ETCD").map_err(|_| format!("the etcd benchmarks need their baseline: {advice}"))?;
    let binary = std::fs::canonicalize(&binary).map_err(|error| format!("cannot use {binary}: {error}; {advice}"))?;
    let version = read(Command::new(&binary).arg("--version"))?;
    match version.lines().next().unwrap_or_default() {
        line if line.strip_prefix("etcd Version: ") == Some(GO_VERSION) => {
            Ok(["--peer", "go", "--binary", &binary.display().to_string()].map(str::to_owned).into())
        }
        line => Err(format!("{} reports {line:?}; {advice}", binary.display())),
    }
}
