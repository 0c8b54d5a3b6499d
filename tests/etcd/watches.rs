//! Watches, from outside: what they cost the member, and what clients are told when something goes wrong.

use crate::support::watching::{Watching, connect, put};
use crate::support::{Cluster, Kind, Member, http_get};
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use std::time::{Duration, Instant};
use tonic::Status;

fn metric(member: &Member, name: &str) -> f64 {
    let text = http_get(&member.client, "/metrics").expect("metrics");
    let line =
        text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')).unwrap_or_else(|| panic!("no {name}:\n{text}"));
    line.trim().parse().expect("a number")
}

fn memory(member: &Member) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{}/status", member.pid())).expect("a process");
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).expect("its memory");
    line.trim().trim_end_matches(" kB").trim().parse::<usize>().expect("kilobytes") << 10
}

/// Waits until a metric has this value, while connections live on.
async fn reaches(member: &Member, name: &str, value: f64) {
    let begin = Instant::now();
    while metric(member, name) != value {
        assert!(begin.elapsed() < Duration::from_secs(60), "waited a minute for {name} to be {value}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Adds the revisions that a stream tells to `told`, until `last`.
async fn hear(watching: &mut Watching, told: &mut Vec<i64>, last: i64) -> Result<(), Status> {
    while told.last() != Some(&last) {
        let response = watching.next().await?;
        told.extend(response.events.iter().map(|event| event.kv.as_ref().expect("a pair").mod_revision));
    }
    Ok(())
}

async fn revisions(watching: &mut Watching, last: i64) -> Vec<i64> {
    let mut told = Vec::new();
    hear(watching, &mut told, last).await.expect("a stream that goes on");
    told
}

#[tokio::test]
async fn a_client_that_does_not_read_is_left_behind_and_hears_everything_when_it_does() {
    const PUTS: i64 = 500;
    let cluster = Cluster::start(&[Kind::Quorate]);
    let member = &cluster.members[0];
    let mut slow = Watching::open(connect(member).await, false, ("a", "", 0)).await.expect("a stream");
    let mut quick = Watching::open(connect(member).await, false, ("a", "", 0)).await.expect("a stream");
    let mut kv = KvClient::new(connect(member).await);
    let mut last = 0;
    for _ in 0..PUTS {
        last = put(&mut kv, "a", vec![b'x'; 100_000]).await.expect("nobody waits for who does not read");
    }
    let all: Vec<i64> = (last - PUTS + 1..=last).collect();
    assert_eq!(revisions(&mut quick, last).await, all);

    // 50 MB were written: more than stay in memory. The member holds the stream's room of it, HTTP/2 another half megabyte.
    assert_eq!(metric(member, "etcd_debugging_mvcc_slow_watcher_total"), 1.0);
    let pending = metric(member, "etcd_debugging_mvcc_pending_events_total");
    assert!((1.0..=12.0).contains(&pending), "a mebibyte and one response more: {pending} events");

    assert_eq!(revisions(&mut slow, last).await, all);
    reaches(member, "etcd_debugging_mvcc_slow_watcher_total", 0.0).await;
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
        streams.push(Watching::open(channel.clone(), false, ("first", "", 0)).await.expect("a stream"));
    }
    let before = memory(member);
    for (number, watching) in streams.iter_mut().enumerate() {
        for watcher in 0..WATCHERS / STREAMS {
            // Keys and ranges by turns, all different.
            let key = format!("/registry/things/{number}/{watcher}");
            let end = format!("{key}0");
            watching.create((&key, if watcher % 2 == 0 { "" } else { &end }, 0));
            if watcher % 100 == 99 {
                for _ in 0..100 {
                    assert!(watching.next().await.expect("an answer").created);
                }
            }
        }
    }
    assert_eq!(metric(member, "etcd_debugging_mvcc_watcher_total"), (WATCHERS + STREAMS) as f64);
    let took = memory(member).saturating_sub(before);
    eprintln!("{WATCHERS} watchers take {} KiB", took >> 10);
    assert!(took < 100 << 20, "{took} bytes");

    // They are no burden, and the one that is concerned is told.
    let mut kv = KvClient::new(connect(member).await);
    let revision = put(&mut kv, "/registry/things/2/1234", b"x".to_vec()).await.expect("a put");
    assert_eq!(revisions(&mut streams[2], revision).await, [revision]);
    drop(streams);
    reaches(member, "etcd_debugging_mvcc_watcher_total", 0.0).await;
}

#[tokio::test]
async fn a_client_that_moves_on_when_a_leader_dies_misses_nothing() {
    const PUTS: i64 = 200;
    let mut cluster = Cluster::start(&[Kind::Quorate; 3]);
    let leader = cluster.leader();
    let others: Vec<usize> = (0..3).filter(|&index| index != leader).collect();
    let mut writer = KvClient::new(connect(&cluster.members[others[0]]).await);
    let mut watching = Watching::open(connect(&cluster.members[leader]).await, true, ("k", "l", 0)).await.expect("a stream");

    let mut last = 0;
    let mut told: Vec<i64> = Vec::new();
    for number in 0..PUTS {
        if number == PUTS / 2 {
            cluster.members[leader].kill();
        }
        let begin = Instant::now();
        // What was refused may have been written all the same; then it is told, too.
        loop {
            match put(&mut writer, &format!("k{}", number % 7), vec![b'x'; 100]).await {
                Ok(revision) => break last = revision,
                Err(status) => assert!(begin.elapsed() < Duration::from_secs(60), "{status}"),
            }
        }
    }
    // The stream to the dead member ends. The next member goes on where it ended.
    let died = hear(&mut watching, &mut told, last).await.expect_err("the leader is dead");
    eprintln!("{} revisions were told before the stream ended: {died}", told.len());
    let next = told.last().map_or(2, |revision| revision + 1);
    watching = Watching::open(connect(&cluster.members[others[1]]).await, true, ("k", "l", next)).await.expect("a stream");
    hear(&mut watching, &mut told, last).await.expect("a stream that goes on");
    let all: Vec<i64> = (2..=last).collect();
    assert_eq!(told, all, "each revision once, in order");
    assert!(told.len() >= PUTS as usize);
}
