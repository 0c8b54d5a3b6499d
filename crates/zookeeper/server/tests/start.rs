//! Neither peers nor clients wait for a server that is still loading its data.

use crate::support::{block_on, free_port};
use consensus::NodeId;
use std::fs::File;
use std::io::{ErrorKind, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::{Duration, Instant};
use tempfile::tempdir;
use zookeeper_server::Config;
use zookeeper_wire::config::{QuorumAndElectionAddress, Server};

const LENGTH: i32 = 2_000_000_000;

#[test]
fn election_port_refuses_connections_while_loading() {
    let dir = tempdir().expect("create temp dir");
    let [quorum_port, election_port, client_port] = [(); 3].map(|()| free_port());
    let mut config = Config::new(dir.path());
    config.client_address = Some((Ipv4Addr::LOCALHOST, client_port).into());
    for id in 1..=3 {
        let (quorum_port, election_port) =
            if id == 1 { (quorum_port, election_port) } else { (free_port(), free_port()) };
        let addresses = vec![QuorumAndElectionAddress {
            host: "127.0.0.1".to_owned(),
            quorum_port,
            election_port,
        }];
        config.ensemble.servers.insert(
            NodeId(id),
            Server { addresses, observer: false, client: None, secure_client: None },
        );
    }
    // Invalid snapshots that are slow to read: sparse files in which one node has 2 GB of zeros.
    let data = dir.path().join("version-2");
    std::fs::create_dir(&data).expect("create directory");
    let mut snapshot = File::create(data.join("snapshot.100000001")).expect("create snapshot");
    snapshot
        .write_all(&[&b"ZKSN\0\0\0\x02"[..], &[0xff; 8], &[0; 12], &LENGTH.to_be_bytes()].concat())
        .expect("write snapshot header");
    snapshot.set_len(LENGTH as u64).expect("extend sparse file");
    for number in 2..=9 {
        std::fs::hard_link(
            data.join("snapshot.100000001"),
            data.join(format!("snapshot.10000000{number}")),
        )
        .expect("create hard link");
    }

    let thread = std::thread::spawn(move || block_on(zookeeper_server::Server::start(config)));
    let deadline = Instant::now() + Duration::from_secs(20);
    while TcpStream::connect((Ipv4Addr::LOCALHOST, quorum_port)).is_err() {
        assert!(Instant::now() < deadline, "timed out waiting for the quorum port");
        std::thread::sleep(Duration::from_millis(10));
    }
    let refused =
        TcpStream::connect((Ipv4Addr::LOCALHOST, election_port)).map_err(|error| error.kind());
    assert_eq!(refused.err(), Some(ErrorKind::ConnectionRefused));

    snapshot.set_len(0).expect("truncate snapshot");
    assert!(thread.join().expect("the server did not panic").is_err());
}
