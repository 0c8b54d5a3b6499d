//! The HTTP endpoints used by load balancers, probes and metrics collectors.

use crate::support::stalled_disk::{SyncStall, stallable_disk};
use crate::support::{Cluster, free_port, local};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Sends a request without a body, and returns the raw response.
async fn send(address: &str, method: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(address).await.expect("connect to member");
    let request = format!("{method} {path} HTTP/1.0\r\nhost: {address}\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    response
}

fn status(response: &str) -> &str {
    response.split(' ').nth(1).unwrap_or(response)
}

#[tokio::test]
async fn options_and_head_probes_succeed() {
    let cluster = Cluster::start(1, |_| {}).await;
    let address = cluster.address(0);
    for path in ["/", "/health", "/version", "/anything", "/v3/kv/range"] {
        assert_eq!(status(&send(address, "OPTIONS", path).await), "200", "{path}");
    }
    for path in ["/health", "/readyz", "/livez", "/version", "/metrics", "/quorate/status"] {
        let get = send(address, "GET", path).await;
        let head = send(address, "HEAD", path).await;
        assert_eq!((status(&get), status(&head)), ("200", "200"), "{path}");
        assert!(
            get.split_once("\r\n\r\n").unwrap().1.len() > 1 && head.ends_with("\r\n\r\n"),
            "{path}: {head}"
        );
    }
    assert_eq!(status(&send(address, "POST", "/health").await), "405");
    assert_eq!(status(&send(address, "HEAD", "/nothing").await), "404");
    let ready = send(address, "GET", "/readyz?verbose").await;
    assert!(ready.contains("[+]non_learner ok\n"), "{ready}");
    let metrics = send(address, "GET", "/metrics").await;
    assert!(metrics.contains("etcd_cluster_version{cluster_version=\"3.6\"} 1\n"), "{metrics}");
}

#[tokio::test]
async fn member_whose_writes_time_out_is_live_but_not_ready() {
    let cluster = Cluster::start(1, |config| config.test_disk = Some(stallable_disk)).await;
    cluster.client(0).put("a", "1").await.unwrap();
    let stall = SyncStall::begin(&cluster.configs[0].data_dir);
    cluster.client(0).put("a", "2").await.unwrap_err();
    assert_eq!(cluster.client(0).value("a").await, "1", "reads must still work");

    let (health, ready) = tokio::join!(cluster.http(0, "/health"), cluster.http(0, "/readyz"));
    for (status, body) in [health, ready] {
        assert!(status == 503 && body.contains("writes time out"), "{status}: {body}");
    }
    let (_, facts) = cluster.http(0, "/quorate/facts").await;
    assert!(facts.contains("\"has_stalled_writes\":true"), "{facts}");
    for path in ["/livez", "/health?serializable=true"] {
        assert_eq!(cluster.http(0, path).await.0, 200, "{path}");
    }

    // A load balancer sends no more writes, so the checks must recover by themselves.
    drop(stall);
    for path in ["/readyz", "/health"] {
        assert_eq!(cluster.http(0, path).await.0, 200, "{path}");
    }
}

#[tokio::test]
async fn grpc_message_counters_are_exported() {
    let cluster = Cluster::start(1, |_| {}).await;
    cluster.client(0).put("a", "1").await.unwrap();
    let metrics = send(cluster.address(0), "GET", "/metrics").await;
    for name in ["received", "sent"] {
        let labels = "grpc_method=\"Put\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"";
        assert!(
            metrics.contains(&format!("grpc_server_msg_{name}_total{{{labels}}} 1\n")),
            "{name}: {metrics}"
        );
    }
}

#[tokio::test]
async fn member_waiting_for_peers_is_live_but_not_ready() {
    let port = free_port();
    // The peers never start, so this member stays in startup.
    let mut cluster =
        Cluster::unstarted(3, |config| config.listen_metrics_urls = vec![local(port)]);
    let address = format!("127.0.0.1:{port}");
    let starting = tokio::spawn({
        let config = cluster.configs.remove(0);
        etcd_server::Server::start(config)
    });
    while TcpStream::connect(&address).await.is_err() {
        tokio::task::yield_now().await;
    }
    for (path, expected, text) in [
        ("/livez", "200", "ok\n"),
        ("/readyz", "503", "[-]linearizable_read failed: member is starting"),
        ("/health", "503", "waiting for peers"),
        ("/metrics", "200", "etcd_server_has_leader 0\n"),
    ] {
        let response = send(&address, "GET", path).await;
        assert_eq!(status(&response), expected, "{path}");
        assert!(response.contains(text), "{path}: {response}");
    }
    for method in ["HEAD", "OPTIONS"] {
        assert_eq!(status(&send(&address, method, "/livez").await), "200", "{method}");
    }
    starting.abort();
}
