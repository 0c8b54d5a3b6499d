//! The lifecycle of an embedded server.

use std::io::ErrorKind;
use std::net::TcpListener;
use std::time::Duration;
use tempfile::tempdir;
use tokio::time::timeout;
use zookeeper_server::{Config, Server, StartError};

#[tokio::test]
async fn the_data_directory_is_locked_until_the_handle_is_dropped() {
    let directory = tempdir().expect("create temp dir");
    let start = || Server::start(Config::standalone(directory.path()));
    let first = start().await.expect("start the first server");
    assert!(matches!(start().await, Err(StartError::InUse(_))));
    drop(first);
    assert!(start().await.expect("the directory is unlocked").ready().await);
}

#[tokio::test]
async fn start_reports_a_port_in_use() {
    let directory = tempdir().expect("create temp dir");
    let listener = TcpListener::bind("127.0.0.1:0").expect("bind a free port");
    let config = Config {
        client_address: listener.local_addr().ok(),
        ..Config::standalone(directory.path())
    };
    let result = Server::start(config).await;
    assert!(
        matches!(result, Err(StartError::Listen { source, .. }) if source.kind() == ErrorKind::AddrInUse)
    );
}

#[tokio::test]
async fn cancelling_stopped_leaves_the_server_running() {
    let directory = tempdir().expect("create temp dir");
    let mut server =
        Server::start(Config::standalone(directory.path())).await.expect("start the server");
    for _ in 0..2 {
        assert!(timeout(Duration::from_millis(50), server.stopped()).await.is_err());
    }
    server.stop().await.expect("stop the server");
}
