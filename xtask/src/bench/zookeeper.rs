//! Workloads and metrics for the comparison with Java ZooKeeper.

use super::page::Page;
use super::{Better, Metric, ROUNDS, Workload, workload};

const METRICS: [Metric; 5] = [
    Metric { label: "requests per second", pointer: "/requests_per_second", better: Better::Higher },
    Metric { label: "p50, ms", pointer: "/latency_ms/p50", better: Better::Lower },
    Metric { label: "p99, ms", pointer: "/latency_ms/p99", better: Better::Lower },
    Metric { label: "server CPU per request, µs", pointer: "/server_cpu_us_per_request", better: Better::Lower },
    Metric { label: "max server memory, MB", pointer: "/server_memory", better: Better::Lower },
];

/// Unless the title says otherwise, 100 clients with ten requests in flight each, as is usual in ZooKeeper benchmarks.
const WORKLOADS: [Workload; 9] = [
    workload("setData, 100 clients", "set --total 500000", &METRICS, ROUNDS),
    workload("getData, 100 clients", "get --total 1500000", &METRICS, ROUNDS),
    workload("setData, one client", "set --connections 1 --window 1 --total 20000", &METRICS, 1),
    workload("create, 320,000 nodes", "create --total 320000", &METRICS, ROUNDS),
    workload("create, one request in flight per client", "create --window 1 --total 100000", &METRICS, ROUNDS),
    workload("setData, 100 clients, TLS", "set --total 300000 --tls", &METRICS, ROUNDS),
    workload("getData, 100 clients, TLS", "get --total 600000 --tls", &METRICS, ROUNDS),
    workload("create, 200,000 nodes, TLS", "create --total 200000 --tls", &METRICS, ROUNDS),
    workload("create, one request in flight per client, TLS", "create --window 1 --total 100000 --tls", &METRICS, ROUNDS),
];

/// Indexes into `METRICS`.
const CPU: usize = 3;
const MEMORY: usize = 4;
const CPU_UNIT: &str = "µs of CPU per request";

pub(super) const PAGE: Page = Page {
    name: "zookeeper",
    peer: "java",
    original: "Java 3.9.3",
    extra_args: &["--keep"],
    workloads: &WORKLOADS,
    intro: "# ZooKeeper benchmarks\n\n\
        Java ZooKeeper 3.9.3 and Quorate run alternately, each with three servers on loopback and the load generator on the same\n\
        machine. Quorate uses its default thread count, which is one on two cores.\n\n\
        Nodes hold 256 bytes. Unless a heading says otherwise, 100 clients each have ten requests in flight. The single-client\n\
        workload has one.\n\n\
        `cargo xtask bench zookeeper` regenerates this page. To run one workload, see `quorate bench zookeeper --help`.\n\n\
        ![CPU time and memory of Java ZooKeeper and Quorate](bench-zookeeper.svg)\n",
    bars: &[(0, CPU, CPU_UNIT), (1, CPU, CPU_UNIT), (2, CPU, CPU_UNIT), (3, CPU, CPU_UNIT), (3, MEMORY, "MB of memory")],
};
