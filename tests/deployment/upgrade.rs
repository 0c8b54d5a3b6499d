//! A rolling restart, as in a package upgrade, must not disrupt clients of the other members.
//!
//! The test clients never retry, so every avoidable failure is counted.

mod backup;

use crate::support::zookeeper::{Ensemble, Kind as Server, Setup};
use crate::support::{Addresses, Cluster, Kind, free_ports, run_as, signal, wait};
use crate::zookeeper::elections::LONG_HOLD;
use etcd_wire::pb::etcdserverpb::PutRequest;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use rustix::process::Signal;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::Duration;
use tonic::transport::Channel;

/// A connection to one member.
trait Connection: Send + Sized + 'static {
    fn open(address: &str) -> Self;
    /// Performs one write, without retrying.
    fn write(&mut self) -> Result<(), String>;
}

/// Writes continuously to one member, except while that member restarts.
struct Client<C> {
    connection: Arc<Mutex<Option<C>>>,
    failures: Arc<Mutex<Vec<String>>>,
    stop: Arc<AtomicBool>,
    /// Returns the number of acknowledged writes.
    thread: JoinHandle<u32>,
}

impl<C: Connection> Client<C> {
    fn start(address: String) -> Client<C> {
        let connection = Arc::new(Mutex::new(None));
        let stop = Arc::new(AtomicBool::new(false));
        let failures: Arc<Mutex<Vec<String>>> = Arc::default();
        let shared_connection = connection.clone();
        let should_stop = stop.clone();
        let shared_failures = failures.clone();
        let thread = std::thread::spawn(move || {
            let mut written = 0;
            while !should_stop.load(Ordering::Relaxed) {
                {
                    let mut connection: MutexGuard<'_, Option<C>> =
                        shared_connection.lock().expect("lock is not poisoned");
                    match connection.get_or_insert_with(|| C::open(&address)).write() {
                        Ok(()) => written += 1,
                        Err(error) => {
                            shared_failures
                                .lock()
                                .expect("lock is not poisoned")
                                .push(format!("write {written}: {error}"));
                            *connection = None;
                        }
                    }
                }
                // Let `pause` acquire the lock.
                std::thread::sleep(Duration::from_millis(1));
            }
            written
        });
        Client { connection, failures, stop, thread }
    }

    fn failures(&self) -> Vec<String> {
        self.failures.lock().expect("lock is not poisoned").clone()
    }

    /// Closes the connection once the in-flight write completes. The client resumes when the guard
    /// is dropped.
    fn pause(&self) -> MutexGuard<'_, Option<C>> {
        let mut connection = self.connection.lock().expect("lock is not poisoned");
        *connection = None;
        connection
    }

    /// Stops the client and asserts that it made progress without a failure.
    fn finish(self) {
        self.stop.store(true, Ordering::Relaxed);
        let written = self.thread.join().expect("join client thread");
        let failures = self.failures.lock().expect("lock is not poisoned");
        assert!(failures.is_empty(), "{written} writes succeeded; failures: {failures:#?}");
        assert!(written > 10, "only {written} writes succeeded");
    }
}

struct EtcdClient {
    runtime: tokio::runtime::Runtime,
    kv: KvClient<Channel>,
}

impl Connection for EtcdClient {
    fn open(address: &str) -> EtcdClient {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("build runtime");
        let endpoint = Channel::from_shared(address.to_owned()).expect("valid URL");
        let channel = runtime.block_on(endpoint.connect()).expect("connect to member");
        EtcdClient { runtime, kv: KvClient::new(channel) }
    }

    fn write(&mut self) -> Result<(), String> {
        let put = PutRequest {
            key: b"key".to_vec().into(),
            value: b"value".to_vec().into(),
            ..PutRequest::default()
        };
        self.runtime.block_on(self.kv.put(put)).map(|_| ()).map_err(|status| status.to_string())
    }
}

struct ZookeeperClient(TcpStream);

impl ZookeeperClient {
    fn request(&mut self, packet: &[u8]) -> std::io::Result<Vec<u8>> {
        let length = u32::try_from(packet.len()).expect("packet length fits in u32");
        self.0.write_all(&[&length.to_be_bytes()[..], packet].concat())?;
        let mut length = [0; 4];
        self.0.read_exact(&mut length)?;
        let mut reply = vec![0; u32::from_be_bytes(length) as usize];
        self.0.read_exact(&mut reply)?;
        Ok(reply)
    }
}

impl Connection for ZookeeperClient {
    fn open(address: &str) -> ZookeeperClient {
        // Protocol version, last zxid seen, timeout, session id, password.
        let connect_request =
            [&[0; 12][..], &30_000_u32.to_be_bytes(), &[0; 8], &[0, 0, 0, 16], &[0; 16]].concat();
        let mut opened = None;
        wait("a session", || {
            opened = TcpStream::connect(address).ok().and_then(|stream| {
                stream.set_read_timeout(Some(Duration::from_secs(30))).ok()?;
                let mut client = ZookeeperClient(stream);
                client.request(&connect_request).is_ok().then_some(client)
            });
            opened.is_some()
        });
        opened.expect("session is established")
    }

    fn write(&mut self) -> Result<(), String> {
        // xid, setData opcode, path, data, version -1.
        let path = b"/zookeeper/quota";
        let set =
            [&[0, 0, 0, 1, 0, 0, 0, 5, 0, 0, 0, 16][..], path, &[0, 0, 0, 1, b'x'], &[255; 4]]
                .concat();
        let reply = self.request(&set).map_err(|error| error.to_string())?;
        if reply[12..16] == [0; 4] { Ok(()) } else { Err(format!("error {:?}", &reply[12..16])) }
    }
}

#[test]
fn etcd_rolling_restart_fails_no_writes() {
    ["--threads=4", "--threads=1"].into_iter().for_each(restart_etcd_members);
}

fn restart_etcd_members(threads: &str) {
    let mut cluster = Cluster::start_with(&[Kind::Quorate; 3], &[threads], &[]);
    let clients: Vec<Client<EtcdClient>> =
        cluster.endpoints().into_iter().map(Client::start).collect();
    let leader = cluster.leader();
    for index in [(leader + 1) % 3, (leader + 2) % 3, leader] {
        assert_eq!(cluster.leader(), leader, "a follower restart must not cause an election");
        let paused = clients[index].pause();
        signal(cluster.members[index].pid(), Signal::TERM);
        wait("the member to stop", || cluster.members[index].has_exited());
        cluster.members[index].spawn();
        cluster.members[index].wait_healthy();
        drop(paused);
    }
    assert!(cluster.members[leader].log_contains(&["transferred leadership"]));
    clients.into_iter().for_each(Client::finish);
}

#[test]
fn zookeeper_rolling_restart_disconnects_no_client_of_another_server() {
    ["threads=4", "threads=1"].into_iter().for_each(restart_zookeeper_servers);
}

fn restart_zookeeper_servers(threads: &str) {
    let mut ensemble = Ensemble::start_with(
        &[Server::Quorate; 3],
        &Setup { settings: &[threads, LONG_HOLD], ..Setup::default() },
    );
    let addresses = ensemble.servers.iter().map(|server| server.address());
    let clients: Vec<Client<ZookeeperClient>> = addresses.map(Client::start).collect();
    let leader = ensemble.leader();
    for index in [(leader + 1) % 3, (leader + 2) % 3, leader] {
        assert_eq!(ensemble.leader(), leader, "a follower restart must not cause an election");
        clients
            .iter()
            .for_each(|client| assert!(client.failures().is_empty(), "{:?}", client.failures()));
        let paused = clients[index].pause();
        ensemble.servers[index].restart_as(Server::Quorate);
        ensemble.wait_serving();
        drop(paused);
    }
    assert!(ensemble.servers[leader].log().contains("leadership transfer finished"));
    clients.into_iter().for_each(Client::finish);
}

/// Extracts a directory that an earlier release has written.
fn unpack(archive_name: &str, dir: &Path) {
    let archive =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/releases").join(archive_name);
    std::fs::create_dir_all(dir).expect("create directory");
    let mut tar = Command::new("tar");
    let status = tar
        .args(["-xz", "--strip-components=1", "-C"])
        .arg(dir)
        .arg("-f")
        .arg(archive)
        .status()
        .expect("run tar");
    assert!(status.success(), "{archive_name}: {status}");
}

#[test]
fn etcd_data_survives_upgrade() {
    let ports = free_ports(2);
    let [client, peer] = [0, 1].map(|i| format!("http://127.0.0.1:{}", ports[i]));
    let mut cluster =
        Cluster::assemble(&[Kind::Quorate], &[Addresses::plain(client.clone(), peer)], &[], &[]);
    unpack("etcd.tar.gz", &cluster.members[0].data_dir());
    cluster.members[0].spawn();
    cluster.wait_healthy();
    // The hash that the old release computed over all revisions since the compaction.
    assert!(
        run_as("etcdctl", &["--endpoints", &client, "endpoint", "hashkv"], "")
            .contains(", 2614499211, ")
    );
    assert_eq!(
        run_as("etcdctl", &["--endpoints", &client, "get", "greeting", "--rev=3"], ""),
        "greeting\nhello again\n"
    );
    assert_eq!(
        run_as("etcdctl", &["--endpoints", &client, "get", "last"], ""),
        "last\nbefore the power went\n"
    );
    let leases = run_as("etcdctl", &["--endpoints", &client, "lease", "list"], "");
    let lease = leases.lines().last().expect("a lease is listed");
    assert!(
        run_as("etcdctl", &["--endpoints", &client, "lease", "timetolive", lease, "--keys"], "")
            .contains("leased"),
        "{leases}"
    );
}

#[test]
fn zookeeper_data_survives_upgrade() {
    let mut ensemble = Ensemble::prepare(&[Server::Quorate], &Setup::default());
    unpack("zookeeper.tar.gz", &ensemble.servers[0].dir);
    ensemble.servers[0].spawn();
    ensemble.wait_serving();
    let servers = ensemble.hosts();
    let zk =
        |args: &[&str]| run_as("quorate", &[&["zk", "--servers", &servers], args].concat(), "");
    assert_eq!(zk(&["ls", "/"]), "closed\ngreeting\nlast\nqueue\nzookeeper\n");
    assert_eq!(zk(&["get", "/greeting"]), "hello again\n");
    assert_eq!(zk(&["get", "/last"]), "before the power went\n");
    assert_eq!(zk(&["ls", "/queue"]), "n-0000000000\nn-0000000001\n");
    assert_eq!(zk(&["--digest", "u:p", "get", "/closed"]), "\n");
}
