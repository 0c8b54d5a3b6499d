//! Every acknowledged put must survive a simultaneous crash of all members. Runs on the real disk, where the page cache outlives
//! the process, and on a test disk that buffers unsynced writes in process memory, so that SIGKILL simulates a power failure.

use crate::support::{Cluster, Kind, count};
use etcd_wire::pb::etcdserverpb::{PutRequest, RangeRequest, kv_client::KvClient};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tonic::transport::Channel;

const CLIENTS: usize = 8;

/// The last acknowledged and the last attempted value of each key.
#[derive(Default)]
struct WriteHistory {
    acknowledged: BTreeMap<String, u64>,
    attempted: BTreeMap<String, u64>,
    puts: u64,
}

async fn connect(endpoint: String) -> Option<KvClient<Channel>> {
    let channel = Channel::from_shared(endpoint).expect("valid URL").connect().await.ok()?;
    Some(KvClient::new(channel))
}

/// Writes increasing numbers to per-client keys until the servers are killed.
async fn client(client_id: usize, round: u32, endpoint: String, history: Arc<Mutex<WriteHistory>>) {
    let Some(mut kv) = connect(endpoint).await else { return };
    for n in 0.. {
        let key = format!("round-{round}/client-{client_id}/{}", n % 5);
        history.lock().expect("not poisoned").attempted.insert(key.clone(), n);
        let put = PutRequest { key: key.clone().into(), value: n.to_string().into(), ..Default::default() };
        if kv.put(put).await.is_err() {
            return;
        }
        let mut history = history.lock().expect("not poisoned");
        history.acknowledged.insert(key, n);
        history.puts += 1;
    }
}

async fn check(endpoint: String, history: &WriteHistory) {
    let mut kv = connect(endpoint).await.expect("connect to member");
    for (key, &acknowledged) in &history.acknowledged {
        let range = RangeRequest { key: key.clone().into(), ..Default::default() };
        let response = kv.range(range).await.expect("range succeeds").into_inner();
        let actual = response.kvs.first().unwrap_or_else(|| panic!("acknowledged write {key} = {acknowledged} was lost"));
        let actual: u64 = std::str::from_utf8(&actual.value).expect("UTF-8 value").parse().expect("numeric value");
        let attempted = history.attempted[key];
        assert!(
            (acknowledged..=attempted).contains(&actual),
            "{key} is {actual}; last acknowledged {acknowledged}, last attempted {attempted}"
        );
    }
}

fn acknowledged_puts_survive(flags: &[&str], environment: &[(&str, &str)]) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("build runtime");
    let mut cluster = Cluster::start_with(&[Kind::Quorate; 3], flags, environment);
    let history = Arc::new(Mutex::new(WriteHistory::default()));
    for round in 0..count("QUORATE_KILLS", 5) {
        let puts = || history.lock().expect("not poisoned").puts;
        let before = puts();
        runtime.block_on(async {
            let tasks: Vec<_> = (0..CLIENTS)
                .map(|client_id| {
                    let endpoint = cluster.members[client_id % 3].client.clone();
                    tokio::spawn(client(client_id, round, endpoint, history.clone()))
                })
                .collect();
            let started = Instant::now();
            while puts() == before {
                assert!(started.elapsed() < Duration::from_secs(60), "no put was acknowledged in round {round}");
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            // Vary the time of the crash between rounds.
            tokio::time::sleep(Duration::from_millis(u64::from(round) * 137 % 700)).await;
            cluster.kill_all();
            for task in tasks {
                task.await.expect("join client task");
            }
        });
        cluster.respawn_all();
        for member in &cluster.members {
            runtime.block_on(check(member.client.clone(), &history.lock().expect("not poisoned")));
        }
    }
}

#[test]
fn acknowledged_puts_survive_cluster_crash() {
    acknowledged_puts_survive(&[], &[]);
}

#[test]
fn acknowledged_puts_survive_cluster_power_failure() {
    acknowledged_puts_survive(&[], &[("QUORATE_TEST_DISK", "lossy")]);
}

/// Flushes the data file every few entries, so that the power failure interrupts a flush.
#[test]
fn acknowledged_puts_survive_power_failure_during_flush() {
    let flags = ["--snapshot-count=20", "--experimental-snapshot-catchup-entries=10"];
    acknowledged_puts_survive(&flags, &[("QUORATE_TEST_DISK", "lossy")]);
}
