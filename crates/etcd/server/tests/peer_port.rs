//! Responses of the peer port. Go members match on the status and text of rejections.

use crate::support::Cluster;
use http_body_util::{BodyExt, Full};
use hyper::body::Bytes;
use hyper::{Method, Request};
use hyper_util::client::legacy::Client as HttpClient;
use hyper_util::rt::TokioExecutor;

struct PeerRequest<'a> {
    method: Method,
    path: &'a str,
    headers: &'a [(&'a str, &'a str)],
    body: &'static [u8],
}

async fn send(cluster: &Cluster, spec: PeerRequest<'_>) -> (u16, String) {
    let client: HttpClient<_, Full<Bytes>> = HttpClient::builder(TokioExecutor::new()).build_http();
    let url = cluster.configs[0].listen_peer_urls[0].as_str();
    let mut request = Request::builder().method(spec.method).uri(format!("{url}{}", spec.path));
    for (name, value) in spec.headers {
        request = request.header(*name, *value);
    }
    let response = client.request(request.body(Full::from(spec.body)).unwrap()).await.unwrap();
    let status = response.status().as_u16();
    let body = response.into_body().collect().await.unwrap().to_bytes();
    (status, String::from_utf8(body.to_vec()).unwrap())
}

#[tokio::test]
async fn peer_rejections_match_etcd() {
    let cluster = Cluster::start(1, |_| {}).await;
    let member = cluster.members[0].as_ref().unwrap();
    let member_id = format!("{:x}", member.id());
    let id = format!("{:x}", member.cluster_id());
    let version_headers = [("x-server-version", "3.5.16"), ("x-min-cluster-version", "3.0.0")];
    let cluster_headers = [
        version_headers[0],
        version_headers[1],
        ("x-etcd-cluster-id", id.as_str()),
        ("x-raft-to", member_id.as_str()),
    ];
    let get = |path, headers| {
        send(&cluster, PeerRequest { method: Method::GET, path, headers, body: b"" })
    };
    let post = |path, headers, body| {
        send(&cluster, PeerRequest { method: Method::POST, path, headers, body })
    };
    let rejection = |status: u16, text: &str| (status, format!("{text}\n"));

    let non_member = [("x-server-from", "abc"), ("x-quorate-index-min", "0")];
    let non_member = [&cluster_headers[..], &non_member].concat();
    let request_snapshot = |headers| {
        send(
            &cluster,
            PeerRequest {
                method: Method::POST,
                path: "/raft/snapshot/request",
                headers,
                body: b"",
            },
        )
    };
    assert_eq!(
        request_snapshot(&non_member[..]).await,
        rejection(412, "abc is not a connected member")
    );
    assert_eq!(request_snapshot(&version_headers[..]).await, rejection(412, "cluster ID mismatch"));
    assert_eq!(request_snapshot(&cluster_headers[..]).await.0, 400);
    assert_eq!(cluster.http(0, "/raft/snapshot/request").await.0, 404);

    assert_eq!(get("/raft/stream/msgapp/1", &[]).await, rejection(412, "incompatible version"));
    assert_eq!(
        get("/raft/stream/msgapp/1", &version_headers).await,
        rejection(412, "cluster ID mismatch")
    );
    assert_eq!(
        get("/raft/stream/nonsense/1", &cluster_headers).await,
        rejection(404, "invalid path")
    );
    assert_eq!(
        get("/raft/stream/msgapp/x", &cluster_headers).await,
        rejection(404, "invalid from")
    );
    assert_eq!(
        get("/raft/stream/msgapp/1", &cluster_headers).await,
        rejection(404, "error sender not found")
    );
    assert_eq!(
        post("/raft/stream/msgapp/1", &cluster_headers, b"").await,
        rejection(405, "Method Not Allowed")
    );
    assert_eq!(get("/raft", &cluster_headers).await, rejection(405, "Method Not Allowed"));
    assert_eq!(
        post("/raft", &cluster_headers, b"nonsense").await,
        rejection(400, "error unmarshalling raft message")
    );
    // A heartbeat from an unknown peer: type 8, to 1, from 2, term 3.
    let heartbeat = &[0x08, 8, 0x10, 1, 0x18, 2, 0x20, 3];
    assert_eq!(
        post("/raft", &cluster_headers, heartbeat).await,
        rejection(500, "error processing raft message")
    );
    assert_eq!(get("/nonsense", &[]).await, rejection(404, "404 page not found"));
}

#[tokio::test]
async fn peer_port_serves_members_and_version() {
    let cluster = Cluster::start(1, |_| {}).await;
    let get =
        |path| send(&cluster, PeerRequest { method: Method::GET, path, headers: &[], body: b"" });
    let id = cluster.members[0].as_ref().unwrap().id();
    let peer = cluster.configs[0].listen_peer_urls[0].as_str();
    let client = cluster.address(0);
    let members = format!(
        "[{{\"id\":{id},\"peerURLs\":[\"{peer}\"],\"name\":\"m1\",\"clientURLs\":[\"http://{client}\"]}}]\n"
    );
    assert_eq!(get("/members").await, (200, members));
    assert!(get("/version").await.1.starts_with(r#"{"etcdserver":"3.6.18","etcdcluster":""#));
    assert!(get("/raft/probing").await.1.starts_with(r#"{"OK":true,"Now":"20"#));
}

#[tokio::test]
async fn lease_queries_are_limited() {
    let cluster = Cluster::start(1, |_| {}).await;
    static ZEROS: [u8; (64 << 10) + 1] = [0; _];
    for (body, error) in [(&ZEROS[1..], "unmarshalling request"), (&ZEROS, "reading body")] {
        let request = PeerRequest { method: Method::POST, path: "/leases", headers: &[], body };
        assert_eq!(send(&cluster, request).await, (400, format!("error {error}\n")));
    }
}
