//! Black-box watch tests: resource usage, slow clients and failover.

use crate::support::watching::{WatchStream, connect, put};
use crate::support::{Cluster, Kind, Member, http_get};
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use std::time::{Duration, Instant};
use tonic::Status;

fn metric(member: &Member, name: &str) -> f64 {
    let text = http_get(&member.client, "/metrics").expect("fetch metrics");
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))
        .unwrap_or_else(|| panic!("no {name}:\n{text}"));
    line.trim().parse().expect("numeric sample")
}

fn rss_bytes(member: &Member) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{}/status", member.pid()))
        .expect("read process status");
    let line =
        status.lines().find_map(|line| line.strip_prefix("VmRSS:")).expect("status has VmRSS");
    line.trim().trim_end_matches(" kB").trim().parse::<usize>().expect("numeric VmRSS") << 10
}

/// Waits for a metric to reach `value`, yielding to the runtime so that connections keep running.
async fn wait_for_metric(member: &Member, name: &str, value: f64) {
    let started = Instant::now();
    while metric(member, name) != value {
        assert!(
            started.elapsed() < Duration::from_secs(60),
            "timed out waiting for {name} to be {value}"
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Appends event revisions to `received` until `last` arrives.
async fn receive_until(
    watch: &mut WatchStream,
    received: &mut Vec<i64>,
    last: i64,
) -> Result<(), Status> {
    while received.last() != Some(&last) {
        let response = watch.next().await?;
        received.extend(
            response
                .events
                .iter()
                .map(|event| event.kv.as_ref().expect("event has a key-value pair").mod_revision),
        );
    }
    Ok(())
}

async fn revisions(watch: &mut WatchStream, last: i64) -> Vec<i64> {
    let mut received = Vec::new();
    receive_until(watch, &mut received, last).await.expect("stream stays open");
    received
}

#[tokio::test]
async fn slow_watcher_lags_then_catches_up() {
    const PUTS: i64 = 500;
    let cluster = Cluster::start(&[Kind::Quorate]);
    let member = &cluster.members[0];
    let mut slow = WatchStream::open(connect(member).await, false, ("a", "", 0))
        .await
        .expect("open watch stream");
    let mut fast = WatchStream::open(connect(member).await, false, ("a", "", 0))
        .await
        .expect("open watch stream");
    let mut kv = KvClient::new(connect(member).await);
    let mut last = 0;
    for _ in 0..PUTS {
        last = put(&mut kv, "a", vec![b'x'; 100_000])
            .await
            .expect("a slow watcher does not block puts");
    }
    let all: Vec<i64> = (last - PUTS + 1..=last).collect();
    assert_eq!(revisions(&mut fast, last).await, all);

    // The 50 MB written exceed the in-memory history. The member holds only the stream's buffer,
    // plus 0.5 MB in HTTP/2.
    assert_eq!(metric(member, "etcd_debugging_mvcc_slow_watcher_total"), 1.0);
    let pending = metric(member, "etcd_debugging_mvcc_pending_events_total");
    assert!(
        (1.0..=12.0).contains(&pending),
        "expected at most 1 MiB plus one response, got {pending} pending events"
    );

    assert_eq!(revisions(&mut slow, last).await, all);
    wait_for_metric(member, "etcd_debugging_mvcc_slow_watcher_total", 0.0).await;
    assert_eq!(metric(member, "etcd_debugging_mvcc_pending_events_total"), 0.0);
}

#[tokio::test]
async fn ten_thousand_idle_watchers_are_cheap() {
    const STREAMS: usize = 4;
    const WATCHERS: usize = 10_000;
    let cluster = Cluster::start(&[Kind::Quorate]);
    let member = &cluster.members[0];
    let channel = connect(member).await;
    let mut streams = Vec::new();
    for _ in 0..STREAMS {
        streams.push(
            WatchStream::open(channel.clone(), false, ("first", "", 0))
                .await
                .expect("open watch stream"),
        );
    }
    let before = rss_bytes(member);
    for (number, watch) in streams.iter_mut().enumerate() {
        for watcher in 0..WATCHERS / STREAMS {
            // Alternate between distinct keys and ranges.
            let key = format!("/registry/things/{number}/{watcher}");
            let end = format!("{key}0");
            watch.create((&key, if watcher % 2 == 0 { "" } else { &end }, 0));
            if watcher % 100 == 99 {
                for _ in 0..100 {
                    assert!(watch.next().await.expect("receive create response").created);
                }
            }
        }
    }
    assert_eq!(metric(member, "etcd_debugging_mvcc_watcher_total"), (WATCHERS + STREAMS) as f64);
    let used_bytes = rss_bytes(member).saturating_sub(before);
    eprintln!("{WATCHERS} watchers use {} KiB", used_bytes >> 10);
    assert!(used_bytes < 100 << 20, "{used_bytes} bytes");

    // The matching watcher is still notified.
    let mut kv = KvClient::new(connect(member).await);
    let revision =
        put(&mut kv, "/registry/things/2/1234", b"x".to_vec()).await.expect("put succeeds");
    assert_eq!(revisions(&mut streams[2], revision).await, [revision]);
    drop(streams);
    wait_for_metric(member, "etcd_debugging_mvcc_watcher_total", 0.0).await;
}

#[tokio::test]
async fn watch_resumed_after_leader_crash_misses_nothing() {
    const PUTS: i64 = 200;
    let mut cluster = Cluster::start(&[Kind::Quorate; 3]);
    let leader = cluster.leader();
    let others: Vec<usize> = (0..3).filter(|&index| index != leader).collect();
    let mut writer = KvClient::new(connect(&cluster.members[others[0]]).await);
    let mut watch = WatchStream::open(connect(&cluster.members[leader]).await, true, ("k", "l", 0))
        .await
        .expect("open watch stream");

    let mut last = 0;
    let mut received: Vec<i64> = Vec::new();
    for number in 0..PUTS {
        if number == PUTS / 2 {
            cluster.members[leader].kill();
        }
        let started = Instant::now();
        // A failed put may still have been applied, in which case it also produces an event.
        loop {
            match put(&mut writer, &format!("k{}", number % 7), vec![b'x'; 100]).await {
                Ok(revision) => break last = revision,
                Err(status) => assert!(started.elapsed() < Duration::from_secs(60), "{status}"),
            }
        }
    }
    // The stream to the killed leader fails. Resume on another member from the next revision.
    let error =
        receive_until(&mut watch, &mut received, last).await.expect_err("leader was killed");
    eprintln!("received {} revisions before the stream failed: {error}", received.len());
    let next = received.last().map_or(2, |revision| revision + 1);
    watch = WatchStream::open(connect(&cluster.members[others[1]]).await, true, ("k", "l", next))
        .await
        .expect("open watch stream");
    receive_until(&mut watch, &mut received, last).await.expect("stream stays open");
    let all: Vec<i64> = (2..=last).collect();
    assert_eq!(received, all, "expected each revision once, in order");
    assert!(received.len() >= PUTS as usize);
}
