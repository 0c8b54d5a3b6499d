//! The cluster version: its limits, upgrades and downgrades.

use crate::support::Cluster;
use etcd_migrate::bolt::Writer;
use etcd_server::{ClusterState, Config, Server, StartError, check_versions};
use etcd_wire::pb::etcdserverpb::DowngradeRequest;
use etcd_wire::pb::etcdserverpb::downgrade_request::DowngradeAction::{Cancel, Enable, Validate};
use etcd_wire::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use etcd_wire::version::{UPGRADE_ACTION, Version};
use std::fs::{self, File};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

async fn serve_version(listener: TcpListener, body: &str) {
    loop {
        let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
        while lines.next_line().await.unwrap().is_some_and(|line| !line.is_empty()) {}
        let response = format!(
            "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        lines.into_inner().write_all(response.as_bytes()).await.unwrap();
    }
}

#[tokio::test]
async fn join_bootstrap_and_check_fail_before_writing_with_etcd_3_8_peer() {
    for (state, body) in [
        (
            ClusterState::Existing,
            r#"{"etcdserver":"3.8.1","etcdcluster":"3.8.0","storage":"3.8.0"}"#,
        ),
        (
            ClusterState::New,
            r#"{"etcdserver":"3.8.1","etcdcluster":"not_decided","storage":"unknown"}"#,
        ),
    ] {
        let cluster = Cluster::unstarted(3, |config| config.initial_cluster_state = state);
        let address = cluster.configs[2].listen_peer_urls[0].as_str().trim_start_matches("http://");
        tokio::spawn(serve_version(TcpListener::bind(address).await.unwrap(), body));
        let config = cluster.configs[0].clone();
        let started = Server::start(config.clone()).await.map(drop);
        for result in
            [started, tokio::task::spawn_blocking(move || check_versions(&config)).await.unwrap()]
        {
            assert!(matches!(result, Err(StartError::Version(_))), "{result:?}");
        }
        assert!(!cluster.configs[0].data_dir.exists());
    }
}

#[test]
fn check_rejects_etcd_3_8_data_dir() {
    let data_dir = tempfile::tempdir().unwrap();
    let snap = data_dir.path().join("member/snap");
    fs::create_dir_all(&snap).unwrap();
    let mut db = Writer::new(File::create(snap.join("db")).unwrap()).unwrap();
    db.bucket(b"key").unwrap();
    db.bucket(b"meta").unwrap();
    db.put(b"storageVersion", b"3.8.0").unwrap();
    db.finish().unwrap();
    let error = check_versions(&Config::standalone(data_dir.path())).unwrap_err();
    assert!(error.is_permanent() && error.to_string().contains("version 3.8.0"), "{error}");
}

/// Sends a Downgrade request, and returns the response's version or the error message.
async fn request(cluster: &Cluster, index: usize, action: impl Into<i32>, version: &str) -> String {
    let request = DowngradeRequest { action: action.into(), version: version.to_owned() };
    let response = MaintenanceClient::new(cluster.client(index).channel).downgrade(request).await;
    response
        .map_or_else(|status| status.message().to_owned(), |response| response.into_inner().version)
}

/// Waits until all members report this cluster version and downgrade target.
async fn wait_for_state(cluster: &Cluster, version: &str, target: &str) {
    let all_members = async {
        for index in 0..cluster.members.len() {
            while !cluster
                .http(index, "/version")
                .await
                .1
                .contains(&format!(r#""etcdcluster":"{version}""#))
                || !cluster.client(index).status().await.is_ok_and(|status| {
                    status.storage_version == version
                        && status.downgrade_info.unwrap().target_version == target
                })
            {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(60), all_members)
        .await
        .unwrap_or_else(|_| panic!("expected {version}, {target:?}"));
}

#[tokio::test]
async fn operator_upgrades_downgrades_and_cancels_through_a_follower() {
    let mut cluster =
        Cluster::start(3, |config| config.downgrade_check_time = Duration::from_millis(50)).await;
    wait_for_state(&cluster, "3.6.0", "").await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    for (action, version, expected) in [
        (Validate.into(), "3.5.33", "3.6"),
        (Validate.into(), "v3.5", "wrong downgrade target version format"),
        (Enable.into(), "3.6", "invalid downgrade target version"),
        (Cancel.into(), "", "no inflight downgrade job"),
        (3, "3.5", "unknown method"),
        (UPGRADE_ACTION, "3.5", "request a downgrade instead"),
        (UPGRADE_ACTION, "3.8", "supports cluster versions 3.5 to 3.7"),
        (UPGRADE_ACTION, "3.7", "3.7"),
    ] {
        let response = request(&cluster, follower, action, version).await;
        assert!(response.ends_with(expected), "{action} {version}: {response}");
    }
    wait_for_state(&cluster, "3.7.0", "").await;
    assert_eq!(request(&cluster, follower, Enable, "3.6").await, "3.7");
    wait_for_state(&cluster, "3.6.0", "").await;

    assert_eq!(request(&cluster, follower, Enable, "3.5").await, "3.6");
    cluster.kill(other).await;
    cluster.run(other).await;
    wait_for_state(&cluster, "3.5.0", "3.5.0").await;
    assert!(
        request(&cluster, follower, UPGRADE_ACTION, "3.6")
            .await
            .contains("a downgrade is in progress")
    );
    assert_eq!(request(&cluster, other, Cancel, "").await, "3.5");
    wait_for_state(&cluster, "3.6.0", "").await;

    cluster.stop(other).await;
    assert!(request(&cluster, follower, UPGRADE_ACTION, "3.7").await.contains("does not respond"));
}

#[tokio::test]
async fn target_version_applies_to_new_and_older_clusters() {
    let mut cluster =
        Cluster::start(1, |config| config.target_cluster_version = Some(Version::V3_5)).await;
    wait_for_state(&cluster, "3.5.0", "").await;
    assert_eq!(
        request(&cluster, 0, Enable, "3.4").await,
        "etcdserver: invalid downgrade target version"
    );
    cluster.stop(0).await;
    cluster.configs[0].target_cluster_version = Some(Version::V3_6);
    cluster.run(0).await;
    wait_for_state(&cluster, "3.6.0", "").await;
}
