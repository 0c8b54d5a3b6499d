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
struct Known {
    acknowledged: BTreeMap<String, u64>,
    attempted: BTreeMap<String, u64>,
    puts: u64,
}

async fn connect(endpoint: String) -> Option<KvClient<Channel>> {
    let channel = Channel::from_shared(endpoint).expect("valid URL").connect().await.ok()?;
    Some(KvClient::new(channel))
}

/// Writes increasing numbers to per-client keys until the servers are killed.
async fn client(number: usize, round: u32, endpoint: String, known: Arc<Mutex<Known>>) {
    let Some(mut kv) = connect(endpoint).await else { return };
    for n in 0.. {
        let key = format!("round-{round}/client-{number}/{}", n % 5);
        known.lock().expect("not poisoned").attempted.insert(key.clone(), n);
        let put = PutRequest { key: key.clone().into(), value: n.to_string().into(), ..Default::default() };
        if kv.put(put).await.is_err() {
            return;
        }
        let mut known = known.lock().expect("not poisoned");
        known.acknowledged.insert(key, n);
        known.puts += 1;
    }
}

async fn check(endpoint: String, known: &Known) {
    let mut kv = connect(endpoint).await.expect("connect to member");
    for (key, &acknowledged) in &known.acknowledged {
        let range = RangeRequest { key: key.clone().into(), ..Default::default() };
        let answer = kv.range(range).await.expect("range succeeds").into_inner();
        let found = answer.kvs.first().unwrap_or_else(|| panic!("acknowledged write {key} = {acknowledged} was lost"));
        let found: u64 = std::str::from_utf8(&found.value).expect("UTF-8 value").parse().expect("numeric value");
        let attempted = known.attempted[key];
        assert!(
            (acknowledged..=attempted).contains(&found),
            "{key} is {found}; last acknowledged {acknowledged}, last attempted {attempted}"
        );
    }
}

fn acknowledged_puts_survive(flags: &[&str], environment: &[(&str, &str)]) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("build runtime");
    let mut cluster = Cluster::start_with(&[Kind::Quorate; 3], flags, environment);
    let known = Arc::new(Mutex::new(Known::default()));
    for round in 0..count("QUORATE_KILLS", 5) {
        let puts = || known.lock().expect("not poisoned").puts;
        let before = puts();
        runtime.block_on(async {
            let load: Vec<_> = (0..CLIENTS)
                .map(|number| {
                    let endpoint = cluster.members[number % 3].client.clone();
                    tokio::spawn(client(number, round, endpoint, known.clone()))
                })
                .collect();
            let begun = Instant::now();
            while puts() == before {
                assert!(begun.elapsed() < Duration::from_secs(60), "no put was acknowledged in round {round}");
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            // Vary the time of the crash between rounds.
            tokio::time::sleep(Duration::from_millis(u64::from(round) * 137 % 700)).await;
            cluster.kill_all();
            for task in load {
                task.await.expect("join client task");
            }
        });
        cluster.respawn_all();
        for member in &cluster.members {
            runtime.block_on(check(member.client.clone(), &known.lock().expect("not poisoned")));
        }
    }
}

#[test]
fn acknowledged_puts_survive_the_death_of_all() {
    acknowledged_puts_survive(&[], &[]);
}

#[test]
fn acknowledged_puts_survive_a_power_failure_of_all() {
    acknowledged_puts_survive(&[], &[("QUORATE_TEST_DISK", "lossy")]);
}

/// Flushes the data file every few entries, so that the power failure interrupts a flush.
#[test]
fn acknowledged_puts_survive_a_power_failure_in_the_data_file() {
    let flags = ["--snapshot-count=20", "--experimental-snapshot-catchup-entries=10"];
    acknowledged_puts_survive(&flags, &[("QUORATE_TEST_DISK", "lossy")]);
}
