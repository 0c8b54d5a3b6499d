//! Admission checks and deadlines of the client port, on each transport.

use crate::support::transports::{LOCK, Outcome, PUT, TRANSPORTS, Transport, WATCH};
use crate::support::{Cluster, free_port, local};
use http_body_util::BodyExt;
use tonic::Code;

/// A valid request for both `PUT` and `WATCH`.
const REQUEST: &str = r#"{"key":"YQ==","create_request":{"key":"YQ=="}}"#;

/// Checks a unary and a streaming call on every transport.
async fn expect(address: &str, headers: &[(&str, &str)], outcome: impl Fn(Transport) -> Outcome) {
    for transport in TRANSPORTS {
        for rpc in [PUT, WATCH] {
            assert_eq!(
                transport.call(address, rpc, REQUEST, headers).await,
                outcome(transport),
                "{transport:?} {rpc:?} {headers:?}"
            );
        }
    }
}

fn only_grpc(otherwise: u16) -> impl Fn(Transport) -> Outcome {
    move |transport| if transport.is_grpc() { Outcome::Served } else { Outcome::Http(otherwise) }
}

#[tokio::test]
async fn browser_transports_reject_unlisted_hosts_and_origins() {
    let cluster = Cluster::start(1, |config| {
        config.host_whitelist = vec!["localhost".into()];
        config.cors = vec!["http://ours".into()];
    })
    .await;
    let address = cluster.address(0);
    let foreign = [("host", "other.example")];
    assert_eq!(
        Transport::GrpcHttp1.call(address, PUT, REQUEST, &foreign).await,
        Outcome::Http(421)
    );
    assert_eq!(Transport::GrpcHttp1.call(address, PUT, REQUEST, &[]).await, Outcome::Http(404));
    let [mut absolute, mut repeated] =
        [(); 2].map(|()| Transport::JsonHttp1.request(PUT, REQUEST, &[]));
    *absolute.uri_mut() = "http://other.example/v3/kv/put".parse().unwrap();
    repeated.headers_mut().append("host", "other.example".parse().unwrap());
    for request in [absolute, repeated] {
        assert_eq!(Transport::JsonHttp1.send(address, request).await.unwrap().status(), 421);
    }
    assert_eq!(cluster.client(0).get("a").await.unwrap().count, 0);

    expect(address, &foreign, only_grpc(421)).await;
    expect(address, &[("origin", "http://ours")], |_| Outcome::Served).await;
    expect(address, &[("origin", "http://theirs")], only_grpc(403)).await;
}

#[tokio::test]
async fn web_pages_are_rejected_by_default() {
    let cluster = Cluster::start(1, |_| {}).await;
    let address = cluster.address(0);
    expect(address, &[("origin", "http://page.example")], only_grpc(403)).await;
    // DNS rebinding.
    expect(
        address,
        &[("host", "page.example:2379"), ("origin", "http://page.example:2379")],
        only_grpc(403),
    )
    .await;

    // Other clients send no origin, or the member's own.
    expect(address, &[("host", "service.example")], |_| Outcome::Served).await;
    expect(address, &[("host", address), ("origin", &format!("http://{address}"))], |_| {
        Outcome::Served
    })
    .await;

    let peer_address =
        cluster.configs[0].listen_peer_urls[0].as_str().trim_start_matches("http://");
    let outcome = Transport::JsonHttp1
        .call(peer_address, ("", "raft"), "", &[("origin", "http://page.example")])
        .await;
    assert_eq!(outcome, Outcome::Http(403));
}

#[tokio::test]
async fn a_port_serves_only_its_own_apis() {
    let [http, metrics] = [free_port(), free_port()];
    let cluster = Cluster::start(1, |config| {
        config.listen_client_http_urls = vec![local(http)];
        config.listen_metrics_urls = vec![local(metrics)];
    })
    .await;
    expect(cluster.address(0), &[], only_grpc(404)).await;
    let no_grpc = |transport: Transport| {
        if transport.is_grpc() { Outcome::Http(404) } else { Outcome::Served }
    };
    expect(&format!("127.0.0.1:{http}"), &[], no_grpc).await;
    expect(&format!("127.0.0.1:{metrics}"), &[], |_| Outcome::Http(404)).await;

    let without_gateway = Cluster::start(1, |config| config.json_gateway = false).await;
    expect(without_gateway.address(0), &[], only_grpc(404)).await;
}

#[tokio::test]
async fn a_call_ends_when_its_timeout_expires() {
    let cluster = Cluster::start(1, |_| {}).await;
    let address = cluster.address(0);
    let lock = r#"{"name":"bA=="}"#;
    let short = [("grpc-timeout", "50m")];
    assert_eq!(Transport::Grpc.call(address, LOCK, lock, &[]).await, Outcome::Served);
    for transport in TRANSPORTS.into_iter().filter(|&transport| transport != Transport::WebSocket) {
        assert_eq!(
            transport.call(address, LOCK, lock, &short).await,
            Outcome::Failed(Code::DeadlineExceeded),
            "{transport:?}"
        );
        let start = std::time::Instant::now();
        let (head, body) = transport
            .send(address, transport.request(WATCH, REQUEST, &short))
            .await
            .unwrap()
            .into_parts();
        let body = body.collect().await.unwrap();
        if transport.is_grpc() {
            assert_eq!(body.trailers().unwrap_or(&head.headers)["grpc-status"], "4");
            // A response that has begun must not race the client's own timer.
            assert!(body.trailers().is_none() || start.elapsed().as_millis() >= 500);
        } else {
            assert!(
                String::from_utf8_lossy(&body.to_bytes()).contains("context deadline exceeded")
            );
        }
    }
    expect(address, &[("grpc-timeout", "99999999H")], |_| Outcome::Served).await;
    let invalid = |transport: Transport| {
        Outcome::Failed(if transport.is_grpc() { Code::Internal } else { Code::InvalidArgument })
    };
    for timeout in ["1", "S", "1s", "-1S"] {
        expect(address, &[("grpc-timeout", timeout)], invalid).await;
    }
}
