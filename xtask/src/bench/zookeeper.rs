//! Workloads and metrics for the comparison with Java ZooKeeper.

use super::page::Page;
use super::{Baseline, Better, Metric, Workload, workload};

const METRICS: [Metric; 5] = [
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
];

const BULK_LOAD: [Metric; 5] = [
    Metric {
        label: "p50 of the writer, ms",
        pointer: "/writer/latency_ms/p50",
        better: Better::Lower,
    },
    Metric {
        label: "p99 of the writer, ms",
        pointer: "/writer/latency_ms/p99",
        better: Better::Lower,
    },
    Metric {
        label: "maximum latency of the writer, ms",
        pointer: "/writer/latency_ms/max",
        better: Better::Lower,
    },
    Metric { label: "creates per second", pointer: "/requests_per_second", better: Better::Higher },
    Metric { label: "max server memory, MB", pointer: "/server_memory", better: Better::Lower },
];

/// By default, 100 clients with ten requests in flight each, as is usual in ZooKeeper benchmarks.
/// The totals keep this page to about six minutes on two cores, much of which is the JVM's warm-up.
const WORKLOADS: [Workload; 3] = [
    workload(
        "setData, one client",
        "set --connections 1 --window 1 --warm-up 200000 --total 2000",
        &METRICS,
    ),
    workload("setData, 100 clients", "set --warm-up 200000 --total 80000", &METRICS),
    workload(
        "setData, one client, while three others create 150,000 nodes",
        "create --connections 3 --window 200 --value-size 16 --total 150000 --writer",
        &BULK_LOAD,
    ),
];

/// Index into `METRICS`.
const CPU: usize = 3;
/// Index into `BULK_LOAD`.
const MEMORY: usize = 4;

pub(super) const PAGE: Page = Page {
    name: "zookeeper",
    baseline: || {
        Ok(Baseline {
            name: "Java 3.9.3".to_owned(),
            args: vec!["--peer".to_owned(), "java".to_owned()],
        })
    },
    extra_args: &["--keep"],
    workloads: &WORKLOADS,
    intro: "# ZooKeeper benchmarks\n\nJava ZooKeeper 3.9.3 and Quorate run alternately, each with \
         three servers on loopback and the load generator on the same\nmachine.\n\nBy default, \
         nodes hold 256 bytes, and 100 clients each have ten requests in flight. A single client \
         has one. It connects to a\nfollower, which adds a third round trip to each write. The \
         `--warm-up` requests are not measured, and let the JVM compile\nits code. The `create` \
         workload has none, so Java's results there include compilation.\n\n`cargo xtask bench \
         zookeeper` regenerates this page. To run one workload, pass the arguments below its \
         heading to\n`quorate bench zookeeper --keep`, with `--threads 4` or `--peer java`.\n\n\
         ![CPU time and memory of Java ZooKeeper and Quorate with four \
         threads](zookeeper.svg)\n",
    bars: &[(0, CPU), (1, CPU), (2, MEMORY)],
};
