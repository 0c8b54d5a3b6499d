//! Metrics that public alert rules use. The expected values are those of Java 3.9.3.

use crate::support::zookeeper::client::{Client, PERSISTENT, create, get, set};
use crate::support::zookeeper::{Ensemble, Kind, Setup};
use crate::support::{free_ports, http_get};
use znodes::{QueryOp, WriteOp};
use zookeeper_wire::client::RequestWithHeader;

#[test]
fn reads_and_writes_are_counted_by_namespace() {
    for threads in ["threads=1", "threads=2"] {
        let port = free_ports(1)[0];
        let prometheus = format!(
            "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n\
             metricsProvider.httpHost=127.0.0.1\nmetricsProvider.httpPort={port}"
        );
        let ensemble = Ensemble::start_with(
            &[Kind::Quorate],
            &Setup { settings: &[threads, &prometheus], ..Setup::default() },
        );
        let _client = check_namespaces(&ensemble);

        let text = http_get(&format!("http://127.0.0.1:{port}"), "/metrics").expect("GET /metrics");
        for line in [
            "\n# TYPE write_per_namespace summary\n\
             write_per_namespace{key=\"app\",quantile=\"0.5\"} 10\n",
            "\nwrite_per_namespace_count{key=\"app\"} 4\nwrite_per_namespace_sum{key=\"app\"} \
             139\n",
            "\nread_per_namespace_count{key=\"app\"} 61\n",
        ] {
            assert!(text.contains(line), "{line:?} is not in {text}");
        }
    }
}

#[test]
fn only_the_new_leader_reports_leader_unavailable_time() {
    let mut ensemble = Ensemble::start(&[Kind::Quorate; 3]);
    let count = |ensemble: &Ensemble, index: usize, name: &str| -> u64 {
        ensemble.servers[index]
            .metric(&format!("zk_cnt_{name}"))
            .expect("metric exists")
            .parse()
            .unwrap()
    };
    let old_leader = ensemble.leader();
    assert!(
        count(&ensemble, old_leader, "leader_unavailable_time") > 0,
        "the first election counts too"
    );

    ensemble.servers[old_leader].kill();
    let leader = ensemble.leader();
    ensemble.respawn_all();
    assert!(count(&ensemble, leader, "leader_unavailable_time") > 0);
    assert!(
        count(&ensemble, old_leader, "unavailable_time")
            > count(&ensemble, old_leader, "leader_unavailable_time")
    );
}

/// Runs a workload, and checks its metrics in `mntr`. Returns the client, which is still connected.
pub fn check_namespaces(ensemble: &Ensemble) -> Client {
    let server = &ensemble.servers[0];
    let mut client = Client::new(server);
    client.write(create("/app", 100, PERSISTENT));
    client.write(create("/app/child", 5, PERSISTENT));
    client.write(set("/app/child"));
    client.write(set("/"));

    // A socket thread serves repeated reads itself.
    let path = || "/app".to_owned();
    let read = |op| RequestWithHeader::read(1, op, false);
    for _ in 0..20 {
        for request in [
            get(1, "/app"),
            read(QueryOp::Exists { path: path() }),
            read(QueryOp::GetChildren { path: path() }),
        ] {
            client.request(request).unwrap().unwrap();
        }
    }
    client
        .request(read(QueryOp::MultiRead(vec![QueryOp::GetData { path: path() }])))
        .unwrap()
        .unwrap();
    client.request(get(1, "/missing")).unwrap().unwrap_err();
    client.request(get(1, "/")).unwrap().unwrap();
    client.write(WriteOp::Delete { path: "/app/child".to_owned(), version: -1 });

    let mntr = server.four_letter_word("mntr").expect("mntr response");
    let mut lines: Vec<&str> = mntr
        .lines()
        .filter(|line| line.contains("_per_namespace") && !line.contains("zookeeper"))
        .collect();
    lines.sort_unstable();
    let expected = [
        "zk_avg_app_read_per_namespace\t108.0656",
        "zk_avg_app_write_per_namespace\t34.75",
        "zk_cnt_app_read_per_namespace\t61",
        "zk_cnt_app_write_per_namespace\t4",
        "zk_max_app_read_per_namespace\t172",
        "zk_max_app_write_per_namespace\t104",
        "zk_min_app_read_per_namespace\t72",
        "zk_min_app_write_per_namespace\t10",
        "zk_sum_app_read_per_namespace\t6592",
        "zk_sum_app_write_per_namespace\t139",
    ];
    assert_eq!(lines, expected);
    client
}
