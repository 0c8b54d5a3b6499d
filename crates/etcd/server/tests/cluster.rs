//! Fault tolerance of an in-process cluster, with real sockets and a real disk.

use crate::membership::until;
use crate::support::{Client, Cluster, local};
use etcd_server::{Config, FatalError};
use etcd_wire::pb::etcdserverpb::alarm_request::AlarmAction;
use etcd_wire::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use etcd_wire::pb::etcdserverpb::{AlarmRequest, AlarmType, HashKvRequest};
use std::time::Duration;
use tokio::sync::watch;

#[tokio::test]
async fn single_member_serves_requests() {
    let cluster = Cluster::start(1, |_| {}).await;
    let client = cluster.client(0);
    assert_eq!(client.put("a", "1").await.unwrap().header.unwrap().revision, 2);
    assert_eq!(client.value("a").await, "1");
}

#[tokio::test]
async fn all_three_members_serve_requests() {
    let cluster = Cluster::start(3, |_| {}).await;
    for index in 0..3 {
        cluster.client(index).put(&format!("from {index}"), "x").await.unwrap();
    }
    for index in 0..3 {
        for from in 0..3 {
            assert_eq!(cluster.client(index).value(&format!("from {from}")).await, "x");
        }
    }
}

#[tokio::test]
async fn killed_leader_is_replaced_immediately() {
    const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);
    // The first member keeps the default timeout, so that the first election is quick.
    let mut cluster = Cluster::start(3, |config| {
        if config.name != "m1" {
            config.election_timeout = ELECTION_TIMEOUT;
        }
    })
    .await;
    let leader = cluster.leader().await;
    let survivor = cluster.client((leader + 1) % 3);
    survivor.put("before", "1").await.unwrap();

    cluster.kill(leader).await;
    while survivor.put("after", "2").await.is_err() {}
    // Without the evidence of the closed port, the survivors would campaign only after an election
    // timeout of silence.
    let mut journals = String::new();
    for index in [(leader + 1) % 3, (leader + 2) % 3] {
        journals += &cluster.http(index, "/quorate/journal").await.1;
    }
    assert!(journals.contains(r#""pre_vote":true,"reason":{"code":"leader_down""#), "{journals}");
    assert_eq!(survivor.value("before").await, "1");

    cluster.run(leader).await;
    assert!(cluster.members[leader].as_ref().unwrap().ready().await);
    assert_eq!(cluster.client(leader).value("after").await, "2");
    // Journal lines must be readable by an operator: 2026-12-18T16:49:07Z m2 …
    for config in &cluster.configs {
        let journal =
            std::fs::read_to_string(config.data_dir.join("member/journal")).expect("read journal");
        assert!(journal.lines().count() > 1, "{journal}");
        for line in journal.lines().filter(|line| !line.is_empty()) {
            let (sentence, _) = line.split_once('\t').expect("line has an event");
            let (time, rest) = sentence.split_once(' ').expect("line has a timestamp");
            assert!(
                time.contains('T')
                    && time.ends_with('Z')
                    && rest.starts_with(&format!("{} ", config.name)),
                "{line}"
            );
            // Apart from the cluster id, ids may appear only in parentheses after a name.
            let rest = rest
                .split_once("in cluster ")
                .map_or(rest, |(_, cluster)| cluster.split_once(' ').unwrap_or_default().1);
            let plain: String = rest
                .split('(')
                .map(|part| part.split_once(')').map_or(part, |(_, after)| after))
                .collect();
            let is_id = |word: &str| word.len() > 12 && word.bytes().all(|c| c.is_ascii_hexdigit());
            assert!(!plain.split(|c: char| !c.is_alphanumeric()).any(is_id), "{line}");
        }
    }
}

#[tokio::test]
async fn leader_transfers_leadership_on_shutdown() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    let leader = cluster.leader().await;
    let survivor = cluster.client((leader + 1) % 3);
    survivor.put("a", "1").await.unwrap();
    let term = survivor.status().await.unwrap().raft_term;
    cluster.stop(leader).await;
    survivor.put("a", "2").await.expect("a new leader is already elected");
    assert_eq!(
        survivor.status().await.unwrap().raft_term,
        term + 1,
        "expected exactly one election"
    );
}

/// Writes increasing numbers to `key` until stopped, failing over between members. Returns the last
/// acknowledged and the last attempted number.
async fn count_up(key: String, clients: Vec<Client>, stop: watch::Receiver<bool>) -> (u64, u64) {
    let mut acknowledged = 0;
    let mut number = 0;
    let mut member = key.len();
    while !*stop.borrow() {
        number += 1;
        match clients[member % clients.len()].put(&key, &number.to_string()).await {
            Ok(_) => acknowledged = number,
            Err(_) => member += 1,
        }
    }
    (acknowledged, number)
}

#[tokio::test]
async fn acknowledged_writes_survive_leader_kills_under_load() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    let clients: Vec<Client> = (0..3).map(|index| cluster.client(index)).collect();
    let (stop, stopping) = watch::channel(false);
    let counters: Vec<_> = (0..8)
        .map(|number| {
            let key = format!("counter {number}");
            (key.clone(), tokio::spawn(count_up(key, clients.clone(), stopping.clone())))
        })
        .collect();
    for _ in 0..4 {
        let leader = cluster.leader().await;
        cluster.kill(leader).await;
        cluster.run(leader).await;
        assert!(cluster.members[leader].as_ref().unwrap().ready().await);
    }
    stop.send_replace(true);
    for (key, counter) in counters {
        let (acknowledged, tried) = counter.await.unwrap();
        let found: u64 = clients[0].value(&key).await.parse().unwrap();
        assert!(acknowledged > 0, "no write to {key} was acknowledged");
        assert!(
            (acknowledged..=tried).contains(&found),
            "{key}: acknowledged {acknowledged}, found {found}, tried {tried}"
        );
    }
    let mut hashes = Vec::new();
    for client in clients {
        client.get("any").await.expect("linearizable read succeeds");
        let hash = MaintenanceClient::new(client.channel)
            .hash_kv(HashKvRequest { revision: 0 })
            .await
            .unwrap()
            .into_inner();
        hashes.push((hash.header.unwrap().revision, hash.hash));
    }
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "member hashes diverge: {hashes:?}");
}

#[tokio::test]
async fn acknowledged_writes_survive_full_cluster_crash() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    let client = cluster.client(0);
    for number in 0..50 {
        client.put(&format!("key {number}"), &number.to_string()).await.unwrap();
    }
    for index in 0..3 {
        cluster.kill(index).await;
    }
    for index in 0..3 {
        cluster.run(index).await;
    }
    for index in 0..3 {
        assert!(cluster.members[index].as_ref().unwrap().ready().await);
        for number in 0..50 {
            assert_eq!(
                cluster.client(index).value(&format!("key {number}")).await,
                number.to_string()
            );
        }
    }
}

#[tokio::test]
async fn acknowledged_writes_survive_power_failure() {
    let mut cluster =
        Cluster::start(1, |config| config.test_disk = Some(storage::Disk::lossy)).await;
    for round in 0..5 {
        let client = cluster.client(0);
        for number in 0..20 {
            client.put(&format!("{round} {number}"), "x").await.unwrap();
        }
        cluster.kill(0).await;
        cluster.run(0).await;
        assert!(cluster.members[0].as_ref().unwrap().ready().await);
        let client = cluster.client(0);
        for number in 0..20 {
            assert_eq!(client.value(&format!("{round} {number}")).await, "x");
        }
    }
}

/// Starts a cluster and makes one member catch up from a snapshot. Returns the cluster and that
/// member's index.
async fn catch_up_by_snapshot(adjust: impl Fn(&mut Config)) -> (Cluster, usize) {
    let mut cluster = Cluster::start(3, |config| {
        config.snapshot_count = 20;
        config.snapshot_catchup_entries = 5;
        adjust(config);
    })
    .await;
    let lagging = (cluster.leader().await + 1) % 3;
    let client = cluster.client((lagging + 1) % 3);
    cluster.kill(lagging).await;
    for number in 0..100 {
        client.put("counter", &number.to_string()).await.unwrap();
    }
    cluster.run(lagging).await;
    assert!(cluster.members[lagging].as_ref().unwrap().ready().await);
    assert_eq!(cluster.client(lagging).value("counter").await, "99");
    let (_, metrics) = cluster.http(cluster.leader().await, "/metrics").await;
    assert!(
        metrics.contains("etcd_network_snapshot_send_success{"),
        "member caught up without a snapshot"
    );
    (cluster, lagging)
}

#[tokio::test]
async fn lagging_member_receives_snapshot() {
    let (mut cluster, lagging) = catch_up_by_snapshot(|_| {}).await;

    // Replication continues after the snapshot, even across a restart.
    cluster.client((lagging + 1) % 3).put("counter", "100").await.unwrap();
    cluster.kill(lagging).await;
    cluster.run(lagging).await;
    assert!(cluster.members[lagging].as_ref().unwrap().ready().await);
    assert_eq!(cluster.client(lagging).value("counter").await, "100");
}

#[tokio::test]
async fn snapshot_transfer_skips_unreachable_peer_url() {
    catch_up_by_snapshot(|config| {
        // Each member's first peer URL is unreachable. These ports come first in any sort order.
        for (spec, port) in config.initial_cluster.iter_mut().zip([1, 10, 100]) {
            spec.peer_urls.insert(0, local(port));
            if spec.name == config.name {
                config.initial_advertise_peer_urls.clone_from(&spec.peer_urls);
            }
        }
    })
    .await;
}

#[tokio::test]
async fn wiped_member_cannot_rejoin_with_same_id() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    cluster.kill(2).await;
    std::fs::remove_dir_all(&cluster.configs[2].data_dir).unwrap();
    let error = etcd_server::Server::start(cluster.configs[2].clone())
        .await
        .expect_err("startup must fail");
    assert!(error.to_string().contains("has already been bootstrapped"), "{error}");
}

/// While its peers are down, a member cannot check whether it was already bootstrapped, so it must
/// not participate.
#[tokio::test]
async fn wiped_member_waits_for_peers_before_bootstrapping() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    for index in 0..3 {
        cluster.kill(index).await;
    }
    std::fs::remove_dir_all(&cluster.configs[2].data_dir).unwrap();
    let wiped = tokio::spawn(etcd_server::Server::start(cluster.configs[2].clone()));
    // One former peer is not enough, since its state may be incomplete. Two that agree are.
    cluster.run(0).await;
    cluster.run(1).await;
    let error = wiped.await.unwrap().expect_err("startup must fail");
    assert!(error.to_string().contains("has already been bootstrapped"), "{error}");
}

#[tokio::test]
async fn bind_error_names_the_address() {
    let cluster = Cluster::start(1, |_| {}).await;
    let mut other = Cluster::unstarted(1, |_| {});
    other.configs[0].listen_client_urls = cluster.configs[0].listen_client_urls.clone();
    let error =
        etcd_server::Server::start(other.configs[0].clone()).await.expect_err("startup must fail");
    let expected = format!("cannot listen on http://{}: ", cluster.address(0));
    assert!(error.to_string().starts_with(&expected), "{error}");
}

/// etcd's guide says to free space and then disarm the alarm, so the alarm must persist until then.
#[tokio::test]
async fn nospace_alarm_clears_after_delay() {
    for (delay, clears) in [(Duration::ZERO, true), (Duration::from_secs(60), false)] {
        let adjust = |config: &mut Config| {
            (config.quota_backend_bytes, config.alarm_clear_delay) = (Some(1 << 30), delay)
        };
        let cluster = Cluster::start(1, adjust).await;
        let client = cluster.client(0);
        let member_id = client.put("a", "1").await.unwrap().header.unwrap().member_id;

        // Without a delay, the member can clear the alarm before the put arrives.
        until("the alarm did not reject a put", async || {
            let request = AlarmRequest {
                action: AlarmAction::Activate.into(),
                member_id,
                alarm: AlarmType::Nospace.into(),
            };
            MaintenanceClient::new(client.channel.clone()).alarm(request).await.unwrap();
            client
                .put("a", "2")
                .await
                .is_err_and(|error| error.message() == "etcdserver: mvcc: database space exceeded")
        })
        .await;

        if clears {
            until("the alarm was not cleared", async || client.put("a", "3").await.is_ok()).await;
        } else {
            // The member rechecks its alarm every second.
            tokio::time::sleep(Duration::from_millis(2500)).await;
            client.put("a", "3").await.expect_err("the alarm must persist during the delay");
        }
    }
}

/// In etcd 3.5, disarming NOSPACE also lifts the CORRUPT restrictions, but there it is always an
/// operator's decision.
#[tokio::test]
async fn clearing_nospace_does_not_lift_corrupt_alarm() {
    let cluster = Cluster::start(1, |config| {
        config.target_cluster_version = Some(etcd_wire::version::Version::V3_5);
        config.quota_backend_bytes = Some(1 << 20);
        config.alarm_clear_delay = Duration::ZERO;
    })
    .await;
    let client = cluster.client(0);
    let own_id = client.put("a", "1").await.unwrap().header.unwrap().member_id;
    let change = async |action: AlarmAction, member_id, alarm: AlarmType| {
        let request = AlarmRequest { action: action.into(), member_id, alarm: alarm.into() };
        MaintenanceClient::new(client.channel.clone()).alarm(request).await.unwrap();
    };
    change(AlarmAction::Activate, own_id, AlarmType::Nospace).await;
    change(AlarmAction::Activate, 1, AlarmType::Corrupt).await;
    // The member rechecks its alarm every second.
    tokio::time::sleep(Duration::from_millis(2500)).await;
    let error = client.put("a", "2").await.unwrap_err();
    assert_eq!(error.message(), "etcdserver: corrupt cluster");
    change(AlarmAction::Deactivate, 1, AlarmType::Corrupt).await;
    client.put("a", "3").await.unwrap();
}

#[tokio::test]
async fn background_task_panic_stops_member() {
    // This interval overflows the clock, so the hash check task panics on its first poll.
    let mut cluster =
        Cluster::unstarted(1, |config| config.compact_hash_check_time = Duration::MAX);
    cluster.run(0).await;
    let result = tokio::time::timeout(
        Duration::from_secs(30),
        cluster.members[0].as_mut().unwrap().stopped(),
    )
    .await
    .expect("member stops");
    assert!(matches!(result, Err(FatalError::Panicked)), "{result:?}");
}
