//! Workloads and metrics for the comparison with Go etcd.

use super::page::Page;
use super::{Better, Metric, ROUNDS, Workload, workload};

const METRICS: [Metric; 6] = [
    Metric { label: "requests per second", pointer: "/requests_per_second", better: Better::Higher },
    Metric { label: "p50, ms", pointer: "/latency_ms/p50", better: Better::Lower },
    Metric { label: "p99, ms", pointer: "/latency_ms/p99", better: Better::Lower },
    Metric { label: "server CPU per request, µs", pointer: "/server_cpu_us_per_request", better: Better::Lower },
    Metric { label: "max server memory, MB", pointer: "/server_memory", better: Better::Lower },
    // The load generator competes with the servers for CPU, which limits throughput.
    Metric { label: "load generator CPU per request, µs", pointer: "/client_cpu_us_per_request", better: Better::Lower },
];

const EVENTS: [Metric; 4] = [
    Metric { label: "events per second", pointer: "/events/requests_per_second", better: Better::Higher },
    Metric { label: "p50 from put to watcher, ms", pointer: "/events/latency_ms/p50", better: Better::Lower },
    Metric { label: "p99 from put to watcher, ms", pointer: "/events/latency_ms/p99", better: Better::Lower },
    Metric { label: "server CPU per event, µs", pointer: "/events/server_cpu_us_per_request", better: Better::Lower },
];

const UNREAD: [Metric; 3] = [
    Metric { label: "p99 put latency, baseline, ms", pointer: "/without/latency_ms/p99", better: Better::Lower },
    Metric { label: "p99 put latency, contended, ms", pointer: "/beside/latency_ms/p99", better: Better::Lower },
    Metric { label: "max server memory, MB", pointer: "/beside/server_memory", better: Better::Lower },
];

const LISTS: [Metric; 6] = [
    Metric { label: "p50 put latency, baseline, ms", pointer: "/without/latency_ms/p50", better: Better::Lower },
    Metric { label: "p50 put latency, contended, ms", pointer: "/beside/latency_ms/p50", better: Better::Lower },
    Metric { label: "p99 put latency, baseline, ms", pointer: "/without/latency_ms/p99", better: Better::Lower },
    Metric { label: "p99 put latency, contended, ms", pointer: "/beside/latency_ms/p99", better: Better::Lower },
    Metric { label: "listed, MB per second", pointer: "/listed_mb_per_second", better: Better::Higher },
    Metric { label: "max server memory, MB", pointer: "/beside/server_memory", better: Better::Lower },
];

const LEASES: [Metric; 5] = [
    Metric { label: "grants per second", pointer: "/grants/requests_per_second", better: Better::Higher },
    Metric { label: "server CPU per grant, µs", pointer: "/grants/server_cpu_us_per_request", better: Better::Lower },
    Metric { label: "keep-alives per second", pointer: "/keep_alives/requests_per_second", better: Better::Higher },
    Metric { label: "p99 keep-alive latency, ms", pointer: "/keep_alives/latency_ms/p99", better: Better::Lower },
    Metric { label: "server CPU per keep-alive, µs", pointer: "/keep_alives/server_cpu_us_per_request", better: Better::Lower },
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

/// Each client has one request in flight. The 100-client put comes first, because the chart and the table report memory use after
/// it.
const WORKLOADS: [Workload; 21] = [
    workload("put, 100 clients, 100,000 keys", "put --clients 100 --total 100000", &METRICS, ROUNDS),
    workload("put, 1000 clients", "put --clients 1000 --total 60000", &METRICS, ROUNDS),
    workload("linearizable range, 100 clients", "range --clients 100 --total 80000 --keys 10000", &METRICS, ROUNDS),
    workload("linearizable range, 1000 clients", "range --clients 1000 --total 80000 --keys 10000", &METRICS, ROUNDS),
    workload("Kubernetes workload, three apiservers", "kubernetes --total 12000 --compact-every 3000", &METRICS, ROUNDS),
    workload("put, 10 clients, with four concurrent 100 MB lists", "lists --clients 10 --total 2000", &LISTS, ROUNDS),
    workload("put, 100 clients, 100,000 keys, TLS", "put --clients 100 --total 100000 --tls", &METRICS, ROUNDS),
    workload("put, 1000 clients, TLS", "put --clients 1000 --total 60000 --tls", &METRICS, ROUNDS),
    workload("linearizable range, 100 clients, TLS", "range --clients 100 --total 80000 --keys 10000 --tls", &METRICS, ROUNDS),
    workload("linearizable range, 1000 clients, TLS", "range --clients 1000 --total 80000 --keys 10000 --tls", &METRICS, ROUNDS),
    workload(
        "Kubernetes workload, three apiservers, TLS",
        "kubernetes --total 12000 --compact-every 3000 --tls",
        &METRICS,
        ROUNDS,
    ),
    workload("put, 10 clients, with four concurrent 100 MB lists, TLS", "lists --clients 10 --total 2000 --tls", &LISTS, ROUNDS),
    workload("put, one client", "put --clients 1 --total 3000", &METRICS, 3),
    workload("linearizable range, one client", "range --clients 1 --total 10000 --keys 10000", &METRICS, 3),
    workload("compare-and-set transaction, 100 clients", "txn --clients 100 --total 30000", &METRICS, 3),
    workload(
        "1000 watchers on 10 streams, ten per key",
        "watch --watchers 1000 --streams 10 --clients 10 --total 10000",
        &EVENTS,
        3,
    ),
    workload(
        "put, 100 clients, with watchers that never read",
        "watch --never-read --clients 100 --total 80000 --keys 10000",
        &UNREAD,
        1,
    ),
    workload("leases, 100 clients", "lease --leases 20000 --total 100000", &LEASES, 1),
    workload("idle", "idle --seconds 5 --watchers 10000 --streams 100", &IDLE, ROUNDS),
    workload("startup of one member with 1,000,000 keys", "startup --keys 1000000", &START, 1),
    workload("put, one client, with one concurrent 100 MB list", "lists --clients 1 --lists 1 --total 4000", &LISTS, ROUNDS),
];

/// Indexes into `METRICS`.
const CPU: usize = 3;
const MEMORY: usize = 4;

pub(super) const PAGE: Page = Page {
    name: "etcd",
    peer: "go",
    original: "Go 3.5.16",
    extra_args: &[],
    workloads: &WORKLOADS,
    intro: "# etcd benchmarks\n\n\
        Go etcd 3.5.16 and Quorate run alternately, each with three members on loopback and the load generator on the same machine.\n\
        Quorate uses its default thread count, which is one on two cores.\n\n\
        Values are 256 bytes. Each client has one request in flight, sent in a single write as Go's client does. Clients have\n\
        their own connections, except that 1000 clients share 100. The Kubernetes workload compacts every 3000 requests.\n\n\
        `cargo xtask bench etcd` regenerates this page. To run one workload, optionally against an existing cluster\n\
        (`--endpoints`), see `quorate bench etcd --help`.\n\n\
        ![CPU time and memory of Go etcd and Quorate](bench-etcd.svg)\n",
    bars: &[
        (0, CPU, "µs of CPU per put"),
        (2, CPU, "µs of CPU per range"),
        (15, 3, "µs of CPU per event"),
        (18, 0, "MB of memory"),
        (0, MEMORY, "MB of memory afterwards"),
    ],
};
