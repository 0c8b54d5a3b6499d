//! Workloads and metrics for the comparison with Java ZooKeeper.

use super::page::{CPU, Page};
use super::{Better, Metric, ROUNDS, Workload, workload};

const METRICS: [Metric; 5] = [
    Metric { label: "requests per second", pointer: "/requests_per_second", better: Better::Higher },
    Metric { label: "p50, ms", pointer: "/latency_ms/p50", better: Better::Lower },
    Metric { label: "p99, ms", pointer: "/latency_ms/p99", better: Better::Lower },
    Metric { label: "server CPU per request, µs", pointer: "/server_cpu_us_per_request", better: Better::Lower },
    Metric { label: "max server memory, MB", pointer: "/server_memory", better: Better::Lower },
];

const STALLS: [Metric; 4] = [
    Metric { label: "p50 of the writer, ms", pointer: "/writer/latency_ms/p50", better: Better::Lower },
    Metric { label: "p99 of the writer, ms", pointer: "/writer/latency_ms/p99", better: Better::Lower },
    Metric { label: "maximum latency of the writer, ms", pointer: "/writer/latency_ms/max", better: Better::Lower },
    Metric { label: "creates per second", pointer: "/requests_per_second", better: Better::Higher },
];

/// By default, 100 clients with ten requests in flight each, as is usual in ZooKeeper benchmarks. The totals keep this page to about
/// ten minutes on two cores.
const WORKLOADS: [Workload; 8] = [
    workload("setData, one client", "set --connections 1 --window 1 --warm-up 200000 --total 5000", &METRICS, ROUNDS),
    workload("setData, 100 clients", "set --warm-up 200000 --total 150000", &METRICS, ROUNDS),
    workload("getData, 100 clients", "get --warm-up 500000 --total 700000", &METRICS, 1),
    workload("create, 320,000 nodes", "create --total 320000", &METRICS, 1),
    workload("create, one request in flight per client", "create --window 1 --total 100000", &METRICS, 1),
    workload(
        "setData, one client, while three others create 1,000,000 nodes",
        "create --connections 3 --window 200 --value-size 16 --total 1000000 --writer",
        &STALLS,
        1,
    ),
    workload("setData, 100 clients, TLS", "set --warm-up 150000 --total 100000 --tls", &METRICS, 1),
    workload("getData, 100 clients, TLS", "get --warm-up 300000 --total 300000 --tls", &METRICS, 1),
];

/// Index into `METRICS`.
const MEMORY: usize = 4;
const CPU_UNIT: &str = "µs of CPU per request";

pub(super) const PAGE: Page = Page {
    name: "zookeeper",
    original_args: || Ok(vec!["--peer".to_owned(), "java".to_owned()]),
    original: "Java 3.9.3",
    extra_args: &["--keep"],
    workloads: &WORKLOADS,
    intro: "# ZooKeeper benchmarks\n\n\
        Java ZooKeeper 3.9.3 and Quorate run alternately, each with three servers on loopback and the load generator on the same\n\
        machine. Quorate runs with `threads=4`.\n\n\
        By default, nodes hold 256 bytes, and 100 clients each have ten requests in flight. A single client has one. It connects to a\n\
        follower, which adds a third round trip to each write. The `--warm-up` requests are not measured, and let the JVM compile\n\
        its code. The `create` workloads have none, so Java's results there include compilation.\n\n\
        `cargo xtask bench zookeeper` regenerates this page. To run one workload, pass the arguments below its heading to\n\
        `quorate bench zookeeper --keep`, with `--threads 4` or `--peer java`.\n\n\
        ![CPU time and memory of Java ZooKeeper and Quorate](bench-zookeeper.svg)\n",
    bars: &[(0, CPU, CPU_UNIT), (1, CPU, CPU_UNIT), (2, CPU, CPU_UNIT), (3, CPU, CPU_UNIT), (3, MEMORY, "MB of memory")],
};
