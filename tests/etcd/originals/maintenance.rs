//! Manual and automatic store maintenance: compaction, quotas, alarms and hashes.

use crate::support::compare::{CommandOutput, etcdctl};
use crate::support::{Cluster, Kind, http_get, peer, wait};
use etcd_wire::pb::etcdserverpb::HashRequest;
use etcd_wire::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use tonic::transport::Channel;

/// Returns the value of an unlabeled metric.
fn metric(url: &str, name: &str) -> f64 {
    let text = http_get(url, "/metrics").expect("fetch metrics");
    let line = text
        .lines()
        .find(|line| line.starts_with(&format!("{name} ")))
        .unwrap_or_else(|| panic!("no {name} in\n{text}"));
    line.rsplit(' ').next().and_then(|value| value.parse().ok()).unwrap_or_else(|| panic!("{line}"))
}

fn assert_success(output: &CommandOutput) {
    assert_eq!(output.code, Some(0), "{output}");
}

fn revision(cluster: &Cluster, member: usize) -> i64 {
    cluster.members[member].status().expect("member reports status").revision
}

fn overwrite(ctl: &Path, url: &str, times: usize, value: &str) {
    for _ in 0..times {
        assert_success(&etcdctl(ctl, url, &["put", "key", value], ""));
    }
}

#[test]
fn physical_compaction_returns_after_freeing_space() {
    let Some(ctl) = peer("etcdctl-3.5.16/etcdctl") else { return };
    let cluster = Cluster::start(&[Kind::Quorate]);
    let url = cluster.members[0].client.clone();
    let size = || metric(&url, "etcd_mvcc_db_total_size_in_use_in_bytes");
    overwrite(&ctl, &url, 50, &"x".repeat(10_000));
    assert!(size() > 500_000.0);
    let current = revision(&cluster, 0).to_string();
    assert_success(&etcdctl(&ctl, &url, &["compaction", &current, "--physical"], ""));
    assert!(size() < 50_000.0, "{} bytes still in use", size());
    // Repeating the compaction fails instead of waiting.
    let again = etcdctl(&ctl, &url, &["compaction", &current, "--physical"], "");
    assert!(again.stderr.contains("mvcc: required revision has been compacted"), "{again}");
}

#[test]
fn quota_rejects_puts_until_compaction() {
    let Some(ctl) = peer("etcdctl-3.5.16/etcdctl") else { return };
    let cluster = Cluster::start_with(&[Kind::Quorate; 3], &["--quota-backend-bytes=300000"], &[]);
    let url = &cluster.members[0].client;
    let other = &cluster.members[1].client;
    let put = |url: &str| etcdctl(&ctl, url, &["put", "key", &"x".repeat(20_000)], "");
    let rejected = (0..100)
        .map(|_| put(url))
        .find(|output| output.code != Some(0))
        .expect("a put exceeds the quota");
    assert!(rejected.stderr.contains("etcdserver: mvcc: database space exceeded"), "{rejected}");
    let listed = etcdctl(&ctl, url, &["alarm", "list"], "");
    assert!(listed.stdout.contains("alarm:NOSPACE"), "{listed}");
    assert!(
        put(other).stderr.contains("etcdserver: mvcc: database space exceeded"),
        "every member must reject puts"
    );
    // Deletes free space, so they are still allowed.
    assert_success(&etcdctl(&ctl, other, &["del", "key"], ""));
    assert_success(&etcdctl(&ctl, url, &["get", "key"], ""));

    let current = revision(&cluster, 0).to_string();
    assert_success(&etcdctl(&ctl, url, &["compaction", &current], ""));
    for member in &cluster.members {
        assert_success(&etcdctl(&ctl, &member.client, &["defrag"], ""));
    }
    let disarmed = etcdctl(&ctl, url, &["alarm", "disarm"], "");
    assert!(
        disarmed.stdout.contains("alarm:NOSPACE"),
        "disarm must list the alarm, as in etcd's guide: {disarmed}"
    );
    wait("the alarm to be cleared", || {
        etcdctl(&ctl, url, &["alarm", "list"], "").stdout.is_empty()
    });
    assert_success(&put(url));
    assert_success(&put(other));
}

#[test]
fn alarm_and_defrag_output_matches_go_etcd() {
    let (Some(ctl), Some(_)) = (peer("etcdctl-3.5.16/etcdctl"), peer("etcd-3.5.16/etcd")) else {
        return;
    };
    for command in [vec!["alarm", "list"], vec!["alarm", "disarm"], vec!["defrag"]] {
        let output = [Kind::Go, Kind::Quorate].map(|kind| {
            let cluster = Cluster::start(&[kind]);
            let url = &cluster.members[0].client;
            let mut output = etcdctl(&ctl, url, &command, "");
            output.stdout = output.stdout.replace(url.as_str(), "URL");
            output
        });
        assert!(
            output[0] == output[1],
            "{command:?}\n=== Go etcd: {}\n=== Quorate: {}",
            output[0],
            output[1]
        );
        assert_success(&output[0]);
    }
}

/// Returns the status line and body of `/members/hashkv`.
fn hash_kv(url: &str, revision: i64) -> String {
    let address = url.strip_prefix("http://").expect("HTTP URL");
    let mut stream = TcpStream::connect(address).expect("connect to peer port");
    let request = format!("{{\"revision\":{revision}}}");
    write!(
        stream,
        "GET /members/hashkv HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\nContent-Length: \
         {}\r\n\r\n{request}",
        request.len()
    )
    .expect("send request");
    // Go etcd takes 5 s to close a peer connection, so use Content-Length instead of reading to
    // EOF.
    let mut reader = BufReader::new(stream);
    let mut status = String::new();
    let mut line = String::new();
    let mut length = 0;
    reader.read_line(&mut status).expect("read status line");
    while reader.read_line(&mut line).expect("read header") > 2 {
        if let Some(value) = line.to_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().expect("numeric Content-Length");
        }
        line.clear();
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body).expect("read body");
    format!("{}: {}", status.trim_end(), String::from_utf8_lossy(&body))
}

#[test]
fn mixed_cluster_agrees_on_hashes_and_passes_corruption_checks() {
    let (Some(_), Some(ctl)) = (peer("etcd-3.5.16/etcd"), peer("etcdctl-3.5.16/etcdctl")) else {
        return;
    };
    let flags = [
        "--experimental-initial-corrupt-check=true",
        "--experimental-corrupt-check-time=1s",
        "--experimental-compact-hash-check-enabled=true",
        "--experimental-compact-hash-check-time=1s",
    ];
    let mut cluster = Cluster::start_with(&[Kind::Quorate, Kind::Go, Kind::Quorate], &flags, &[]);
    let url = cluster.members[0].client.clone();
    overwrite(&ctl, &url, 10, "one");
    assert_success(&etcdctl(&ctl, &url, &["del", "key"], ""));
    overwrite(&ctl, &url, 5, "two");
    assert_success(&etcdctl(&ctl, &url, &["put", "other", "value"], ""));
    let assert_equal = |cluster: &Cluster, revision: i64| {
        wait(&format!("matching hashes at revision {revision}"), || {
            let hashes: Vec<String> =
                cluster.members.iter().map(|member| hash_kv(&member.peer, revision)).collect();
            hashes.iter().all(|hash| *hash == hashes[0])
        });
        hash_kv(&cluster.members[0].peer, revision)
    };
    let last = revision(&cluster, 0);
    for rev in 0..=last + 1 {
        assert_equal(&cluster, rev);
    }
    // Both implementations cache a compaction's hash with the previous compact revision.
    for rev in [5, 12, last] {
        assert_success(&etcdctl(&ctl, &url, &["compaction", &rev.to_string(), "--physical"], ""));
        wait("the compaction hash", || {
            cluster
                .members
                .iter()
                .all(|m| !hash_kv(&m.peer, rev).contains(&format!("\"compact_revision\":{rev}")))
        });
        for hash_revision in 0..=last {
            assert_equal(&cluster, hash_revision);
        }
    }
    assert!(hash_kv(&cluster.members[0].peer, last).contains("\"compact_revision\":12"));

    // As leader, each implementation runs the periodic check and finds no corruption.
    for leader in 0..3 {
        let id =
            format!("{:x}", cluster.members[leader].status().expect("member reports status").id);
        let current = cluster.leader();
        if current != leader {
            assert_success(&etcdctl(
                &ctl,
                &cluster.members[current].client,
                &["move-leader", &id],
                "",
            ));
        }
        overwrite(&ctl, &url, 3, "three");
        let checked = |cluster: &Cluster| {
            cluster.members[leader].log_contains(&[
                "finished peer corruption check",
                "periodic corruption check passed",
            ])
        };
        wait("a corruption check", || checked(&cluster));
        let alarms = etcdctl(&ctl, &url, &["alarm", "list"], "");
        assert_eq!(alarms.stdout, "", "{alarms}");
    }

    // A consistent member passes the initial corruption check.
    cluster.members[0].kill();
    cluster.members[0].spawn();
    cluster.members[0].wait_healthy();
    assert!(cluster.members[0].log_contains(&["starting initial corruption check"]));
}

/// Returns each member's `Maintenance.Hash` result.
fn backend_hashes(cluster: &Cluster) -> Vec<u32> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("build runtime");
    runtime.block_on(async {
        let mut hashes = Vec::new();
        for url in cluster.endpoints() {
            let channel = Channel::from_shared(url)
                .expect("valid URL")
                .connect()
                .await
                .expect("connect to member");
            let response =
                MaintenanceClient::new(channel).hash(HashRequest {}).await.expect("Hash succeeds");
            hashes.push(response.into_inner().hash);
        }
        hashes
    })
}

#[test]
fn backend_hash_matches_go_etcd() {
    let (Some(_), Some(ctl)) = (peer("etcd-3.5.16/etcd"), peer("etcdctl-3.5.16/etcdctl")) else {
        return;
    };
    let cluster = Cluster::start(&[Kind::Quorate, Kind::Go, Kind::Quorate]);
    let url = &cluster.members[0].client;
    let assert_equal = |stage: &str| {
        wait(&format!("matching hashes {stage}"), || {
            let hashes = backend_hashes(&cluster);
            hashes.iter().all(|&hash| hash == hashes[0])
        });
    };
    assert_equal("of an empty store");
    overwrite(&ctl, url, 5, "value");
    assert_success(&etcdctl(&ctl, url, &["del", "key"], ""));
    let granted = etcdctl(&ctl, url, &["lease", "grant", "600"], "");
    let lease = granted.stdout.split(' ').nth(1).expect("output has a lease id").to_owned();
    assert_success(&etcdctl(
        &ctl,
        url,
        &["put", "leased", "value", &format!("--lease={lease}")],
        "",
    ));
    assert_equal("with a deletion and a lease");
    for rev in ["4", "7"] {
        assert_success(&etcdctl(&ctl, url, &["compaction", rev, "--physical"], ""));
        assert_equal("after a compaction");
    }
    assert_success(&etcdctl(&ctl, url, &["lease", "revoke", &lease], ""));
    assert_equal("without the lease");
    for line in [
        "role add r",
        "role grant-permission r read a z",
        "user add u:secret",
        "user add n --no-password",
        "user grant-role u r",
    ] {
        assert_success(&etcdctl(&ctl, url, &line.split(' ').collect::<Vec<_>>(), ""));
    }
    assert_equal("with users and roles");
}

/// Simulates a corrupt member by returning a wrong hash for every HashKV request.
fn serve_wrong_hashes(listener: &TcpListener) {
    for stream in listener.incoming().flatten() {
        let mut reader = BufReader::new(stream);
        let mut request_line = String::new();
        let mut length = 0;
        if reader.read_line(&mut request_line).is_err() {
            continue;
        }
        let mut line = String::new();
        while reader.read_line(&mut line).is_ok_and(|bytes| bytes > 2) {
            if let Some(value) = line.to_lowercase().strip_prefix("content-length:") {
                length = value.trim().parse().unwrap_or(0);
            }
            line.clear();
        }
        let mut body = vec![0; length];
        if !request_line.starts_with("GET /members/hashkv") || reader.read_exact(&mut body).is_err()
        {
            continue;
        }
        let request: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
        let response = format!(
            "{{\"header\":{{\"revision\":{}}},\"hash\":1,\"compact_revision\":-1}}",
            request["revision"].as_i64().unwrap_or(1)
        );
        let _ = write!(
            reader.get_mut(),
            "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nConnection: close\r\n\
             Content-Length: {}\r\n\r\n{response}",
            response.len()
        );
    }
}

#[test]
fn hash_mismatch_with_majority_raises_corrupt_alarm() {
    let Some(ctl) = peer("etcdctl-3.5.16/etcdctl") else { return };
    let mut cluster =
        Cluster::start_with(&[Kind::Quorate; 3], &["--experimental-corrupt-check-time=1s"], &[]);
    let url = cluster.members[0].client.clone();
    overwrite(&ctl, &url, 3, "value");
    let id = cluster.members[2].status().expect("member reports status").id;
    cluster.members[2].kill();
    let address = cluster.members[2].peer.replace("http://", "");
    let listener = TcpListener::bind(address).expect("bind the killed member's peer port");
    std::thread::spawn(move || serve_wrong_hashes(&listener));
    wait("the alarm", || {
        etcdctl(&ctl, &url, &["alarm", "list"], "").stdout.contains("alarm:CORRUPT")
    });
    let alarms = etcdctl(&ctl, &url, &["alarm", "list"], "");
    assert_eq!(alarms.stdout, format!("memberID:{id} alarm:CORRUPT \n"));
    let put = etcdctl(&ctl, &url, &["put", "key", "value"], "");
    assert!(put.stderr.contains("etcdserver: corrupt cluster"), "{put}");
    assert_success(&etcdctl(&ctl, &url, &["alarm", "disarm"], ""));
}
