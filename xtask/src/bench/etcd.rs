//! Workloads and metrics for the comparison with Go etcd.

use super::page::Page;
use super::{Better, Figure, Load, ROUNDS, load};

const FIGURES: [Figure; 6] = [
    Figure { what: "requests per second", pointer: "/requests_per_second", better: Better::Higher },
    Figure { what: "p50, ms", pointer: "/latency_ms/p50", better: Better::Lower },
    Figure { what: "p99, ms", pointer: "/latency_ms/p99", better: Better::Lower },
    Figure { what: "server CPU per request, µs", pointer: "/server_cpu_us_per_request", better: Better::Lower },
    Figure { what: "max server memory, MB", pointer: "/server_memory", better: Better::Lower },
    // The load generator competes with the servers for CPU, which limits throughput.
    Figure { what: "load generator CPU per request, µs", pointer: "/client_cpu_us_per_request", better: Better::Lower },
];

const EVENTS: [Figure; 4] = [
    Figure { what: "events per second", pointer: "/events/requests_per_second", better: Better::Higher },
    Figure { what: "p50 from put to watcher, ms", pointer: "/events/latency_ms/p50", better: Better::Lower },
    Figure { what: "p99 from put to watcher, ms", pointer: "/events/latency_ms/p99", better: Better::Lower },
    Figure { what: "server CPU per event, µs", pointer: "/events/server_cpu_us_per_request", better: Better::Lower },
];

const UNREAD: [Figure; 3] = [
    Figure { what: "p99 put latency, baseline, ms", pointer: "/without/latency_ms/p99", better: Better::Lower },
    Figure { what: "p99 put latency, contended, ms", pointer: "/beside/latency_ms/p99", better: Better::Lower },
    Figure { what: "max server memory, MB", pointer: "/beside/server_memory", better: Better::Lower },
];

const LISTS: [Figure; 6] = [
    Figure { what: "p50 put latency, baseline, ms", pointer: "/without/latency_ms/p50", better: Better::Lower },
    Figure { what: "p50 put latency, contended, ms", pointer: "/beside/latency_ms/p50", better: Better::Lower },
    Figure { what: "p99 put latency, baseline, ms", pointer: "/without/latency_ms/p99", better: Better::Lower },
    Figure { what: "p99 put latency, contended, ms", pointer: "/beside/latency_ms/p99", better: Better::Lower },
    Figure { what: "listed, MB per second", pointer: "/listed_mb_per_second", better: Better::Higher },
    Figure { what: "max server memory, MB", pointer: "/beside/server_memory", better: Better::Lower },
];

const LEASES: [Figure; 5] = [
    Figure { what: "grants per second", pointer: "/grants/requests_per_second", better: Better::Higher },
    Figure { what: "server CPU per grant, µs", pointer: "/grants/server_cpu_us_per_request", better: Better::Lower },
    Figure { what: "keep-alives per second", pointer: "/keep_alives/requests_per_second", better: Better::Higher },
    Figure { what: "p99 keep-alive latency, ms", pointer: "/keep_alives/latency_ms/p99", better: Better::Lower },
    Figure { what: "server CPU per keep-alive, µs", pointer: "/keep_alives/server_cpu_us_per_request", better: Better::Lower },
];

const IDLE: [Figure; 4] = [
    Figure { what: "max server memory, MB", pointer: "/server_memory", better: Better::Lower },
    Figure { what: "total CPU, ms per second", pointer: "/server_cpu_ms_per_second", better: Better::Lower },
    Figure { what: "with 10,000 watchers: max server memory, MB", pointer: "/server_memory_watched", better: Better::Lower },
    Figure { what: "cluster memory per watcher, bytes", pointer: "/bytes_per_watcher", better: Better::Lower },
];

const START: [Figure; 3] = [
    Figure { what: "startup after a kill, s", pointer: "/starts/0/serves_s", better: Better::Lower },
    Figure { what: "startup after a clean shutdown, s", pointer: "/starts/1/serves_s", better: Better::Lower },
    Figure { what: "memory after startup, MB", pointer: "/server_memory", better: Better::Lower },
];

/// Each client has one request in flight. The 100-client put comes first, because the chart and the table report memory use after
/// it.
const LOADS: [Load; 21] = [
    load("put, 100 clients, 100,000 keys", "put --clients 100 --total 100000", &FIGURES, ROUNDS),
    load("put, 1000 clients", "put --clients 1000 --total 60000", &FIGURES, ROUNDS),
    load("linearizable range, 100 clients", "range --clients 100 --total 80000 --keys 10000", &FIGURES, ROUNDS),
    load("linearizable range, 1000 clients", "range --clients 1000 --total 80000 --keys 10000", &FIGURES, ROUNDS),
    load("Kubernetes workload, three apiservers", "kubernetes --total 12000 --compact-every 3000", &FIGURES, ROUNDS),
    load("put, 10 clients, with four concurrent 100 MB lists", "lists --clients 10 --total 2000", &LISTS, ROUNDS),
    load("put, 100 clients, 100,000 keys, TLS", "put --clients 100 --total 100000 --tls", &FIGURES, ROUNDS),
    load("put, 1000 clients, TLS", "put --clients 1000 --total 60000 --tls", &FIGURES, ROUNDS),
    load("linearizable range, 100 clients, TLS", "range --clients 100 --total 80000 --keys 10000 --tls", &FIGURES, ROUNDS),
    load("linearizable range, 1000 clients, TLS", "range --clients 1000 --total 80000 --keys 10000 --tls", &FIGURES, ROUNDS),
    load("Kubernetes workload, three apiservers, TLS", "kubernetes --total 12000 --compact-every 3000 --tls", &FIGURES, ROUNDS),
    load("put, 10 clients, with four concurrent 100 MB lists, TLS", "lists --clients 10 --total 2000 --tls", &LISTS, ROUNDS),
    load("put, one client", "put --clients 1 --total 3000", &FIGURES, 3),
    load("linearizable range, one client", "range --clients 1 --total 10000 --keys 10000", &FIGURES, 3),
    load("compare-and-set transaction, 100 clients", "txn --clients 100 --total 30000", &FIGURES, 3),
    load("1000 watchers on 10 streams, ten per key", "watch --watchers 1000 --streams 10 --clients 10 --total 10000", &EVENTS, 3),
    load(
        "put, 100 clients, with watchers that never read",
        "watch --never-read --clients 100 --total 80000 --keys 10000",
        &UNREAD,
        1,
    ),
    load("leases, 100 clients", "lease --leases 20000 --total 100000", &LEASES, 1),
    load("idle", "idle --seconds 5 --watchers 10000 --streams 100", &IDLE, ROUNDS),
    load("startup of one member with 1,000,000 keys", "startup --keys 1000000", &START, 1),
    load("put, one client, with one concurrent 100 MB list", "lists --clients 1 --lists 1 --total 4000", &LISTS, ROUNDS),
];

/// Indexes into `METRICS`.
const CPU: usize = 3;
const MEMORY: usize = 4;

pub(super) const PAGE: Page = Page {
    name: "etcd",
    peer: "go",
    original: "Go 3.5.16",
    more: &[],
    loads: &LOADS,
    head: "# etcd benchmarks\n\n\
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
