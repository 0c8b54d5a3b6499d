//! A member does not join a cluster whose version is newer than it supports.

use crate::support::Cluster;
use etcd_migrate::bolt::Writer;
use etcd_server::{ClusterState, Config, Server, StartError, check_versions};
use std::fs::{self, File};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

async fn serve_version(listener: TcpListener, body: &str) {
    loop {
        let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
        while lines.next_line().await.unwrap().is_some_and(|line| !line.is_empty()) {}
        let response = format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        lines.into_inner().write_all(response.as_bytes()).await.unwrap();
    }
}

#[tokio::test]
async fn join_bootstrap_and_check_fail_before_writing_with_etcd_3_7_peer() {
    for (state, body) in [
        (ClusterState::Existing, r#"{"etcdserver":"3.7.1","etcdcluster":"3.7.0","storage":"3.7.0"}"#),
        (ClusterState::New, r#"{"etcdserver":"3.7.1","etcdcluster":"not_decided","storage":"unknown"}"#),
    ] {
        let cluster = Cluster::unstarted(3, |config| config.initial_cluster_state = state);
        let address = cluster.configs[2].listen_peer_urls[0].as_str().trim_start_matches("http://");
        tokio::spawn(serve_version(TcpListener::bind(address).await.unwrap(), body));
        let config = cluster.configs[0].clone();
        let started = Server::start(config.clone()).await.map(drop);
        for result in [started, tokio::task::spawn_blocking(move || check_versions(&config)).await.unwrap()] {
            assert!(matches!(result, Err(StartError::Version(_))), "{result:?}");
        }
        assert!(!cluster.configs[0].data_dir.exists());
    }
}

#[test]
fn check_rejects_etcd_3_7_data_dir() {
    let data_dir = tempfile::tempdir().unwrap();
    let snap = data_dir.path().join("member/snap");
    fs::create_dir_all(&snap).unwrap();
    let mut db = Writer::new(File::create(snap.join("db")).unwrap()).unwrap();
    db.bucket(b"key").unwrap();
    db.bucket(b"meta").unwrap();
    db.put(b"storageVersion", b"3.7.0").unwrap();
    db.finish().unwrap();
    let error = check_versions(&Config::standalone(data_dir.path())).unwrap_err();
    assert!(error.is_permanent() && error.to_string().contains("is at etcd version 3.7.0"), "{error}");
}
