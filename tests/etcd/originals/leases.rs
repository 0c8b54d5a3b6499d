//! Leases survive leader changes and keys expire with their lease, in Quorate, Go and mixed
//! clusters.

use crate::support::compare::{etcdctl, mask};
use crate::support::{Cluster, Kind, etcdctls, peer, quorate_binary, wait};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

struct Fixture {
    cluster: Cluster,
    etcdctl: PathBuf,
}

impl Fixture {
    fn start(kinds: &[Kind]) -> Option<Fixture> {
        let (Some(_), Some(etcdctl)) = (peer("etcd-3.5.16/etcd"), peer("etcdctl-3.5.16/etcdctl"))
        else {
            return None;
        };
        Some(Fixture { cluster: Cluster::start(kinds), etcdctl })
    }

    /// Runs a space-separated etcdctl command against `member` and returns its stdout.
    fn run(&self, member: usize, line: &str) -> String {
        let args: Vec<&str> = line.split(' ').collect();
        let output = etcdctl(&self.etcdctl, &self.cluster.members[member].client, &args, "");
        assert_eq!(output.code, Some(0), "{line}: {output}");
        output.stdout
    }

    /// Grants a lease and attaches a key named after the lease id.
    fn grant(&self, member: usize, ttl: u64) -> String {
        let stdout = self.run(member, &format!("lease grant {ttl}"));
        let id = stdout.split(' ').nth(1).expect("output has a lease id").to_owned();
        self.run(member, &format!("put --lease={id} {id} held"));
        id
    }

    fn renew(&self, member: usize, id: &str) {
        let stdout = self.run(member, &format!("lease keep-alive --once {id}"));
        assert!(stdout.contains("keepalived with TTL("), "{stdout}");
    }

    /// Remaining TTL in seconds, queried through `member`.
    fn remaining_ttl(&self, member: usize, id: &str) -> i64 {
        let stdout = self.run(member, &format!("lease timetolive {id} -w json"));
        let response: serde_json::Value = serde_json::from_str(&stdout).expect("valid JSON");
        response["ttl"].as_i64().unwrap_or(0)
    }

    /// Checks for the lease's key with a serializable read on `member`.
    fn has_key(&self, member: usize, id: &str) -> bool {
        self.run(member, &format!("get --consistency=s {id}")).contains("held")
    }

    fn move_leader(&self, target: usize) {
        let leader = self.cluster.leader();
        if leader != target {
            let id = format!(
                "{:x}",
                self.cluster.members[target].status().expect("member reports status").id
            );
            self.run(leader, &format!("move-leader {id}"));
        }
        assert_eq!(self.cluster.leader(), target);
    }

    /// Waits until the key is deleted on all running members. Returns the time since `started`.
    fn wait_deleted(&self, id: &str, started: Instant) -> Duration {
        for (i, member) in self.cluster.members.iter().enumerate() {
            if member.is_running() {
                wait("the leased key to be deleted", || !self.has_key(i, id));
            }
        }
        started.elapsed()
    }

    fn signal(&self, member: usize, name: &str) {
        let sent = Command::new("kill")
            .arg(name)
            .arg(self.cluster.members[member].pid().to_string())
            .status();
        assert!(sent.expect("run kill").success());
    }
}

#[test]
fn keep_alives_are_forwarded_in_mixed_cluster() {
    let Some(fixture) = Fixture::start(&[Kind::Go, Kind::Quorate, Kind::Quorate]) else { return };
    for (leader, follower) in [(0, 1), (1, 0), (1, 2)] {
        fixture.move_leader(leader);
        // Concurrent keep-alives form batches. A Go leader's 404 for a batch must not be taken for
        // an unknown lease.
        let mut bench = Command::new(quorate_binary());
        bench.args(
            "bench etcd lease --leases=8 --clients=8 --total=200 --json --endpoints".split(' '),
        );
        let output =
            bench.arg(&fixture.cluster.members[follower].client).output().expect("run quorate");
        let report: serde_json::Value = serde_json::from_slice(&output.stdout).expect("valid JSON");
        assert_eq!(report["keep_alives"]["requests"], 200, "{report}");
        let id = fixture.grant(follower, 4);
        let started = Instant::now();
        while started.elapsed() < Duration::from_secs(6) {
            fixture.renew(follower, &id);
            let remaining_ttl = fixture.remaining_ttl(follower, &id);
            assert!(
                (2..=4).contains(&remaining_ttl),
                "member {follower} reports a TTL of {remaining_ttl} s under leader {leader}"
            );
            std::thread::sleep(Duration::from_millis(700));
        }
        assert!(
            fixture.has_key(follower, &id),
            "lease expired despite keep-alives via member {follower} under leader {leader}"
        );
        assert_eq!(fixture.remaining_ttl(follower, "12345"), -1, "TTL of an unknown lease");
        fixture.run(follower, &format!("lease revoke {id}"));
        fixture.wait_deleted(&id, started);
    }
    // Without keep-alives, a lease expires under either kind of leader.
    for leader in [0, 1] {
        fixture.move_leader(leader);
        let started = Instant::now();
        let id = fixture.grant(2, 2);
        assert!(fixture.remaining_ttl(2, &id) <= 2);
        let elapsed = fixture.wait_deleted(&id, started);
        assert!(elapsed >= Duration::from_secs(2), "expired after {elapsed:?}");
    }
}

#[test]
fn lease_expires_on_time_despite_leader_crash() {
    let Some(mut fixture) = Fixture::start(&[Kind::Quorate; 3]) else { return };
    let started = Instant::now();
    let id = fixture.grant(0, 3);
    assert!(fixture.remaining_ttl(0, &id) <= 3);
    let elapsed = fixture.wait_deleted(&id, started);
    assert!(elapsed >= Duration::from_secs(3), "expired after {elapsed:?}");

    // The new leader grants the full TTL, plus an election timeout for clients that could not renew
    // during the election.
    let leader = fixture.cluster.leader();
    let started = Instant::now();
    let id = fixture.grant(leader, 3);
    fixture.cluster.members[leader].kill();
    let survivor = fixture.cluster.leader();
    let remaining_ttl = fixture.remaining_ttl(survivor, &id);
    assert!(remaining_ttl <= 3 + 1, "the new leader reports a TTL of {remaining_ttl} s");
    assert!(fixture.wait_deleted(&id, started) >= Duration::from_secs(3));
    assert!(!fixture.run(survivor, "lease list").contains(&id));
}

#[test]
fn remaining_ttl_survives_leader_changes() {
    let Some(mut fixture) = Fixture::start(&[Kind::Quorate; 3]) else { return };
    let leader = fixture.cluster.leader();
    let started = Instant::now();
    let id = fixture.grant(leader, 20);
    let renewed = fixture.grant(leader, 20);
    let applied_index =
        || fixture.cluster.members[leader].status().expect("the leader responds").applied_index;
    wait("a quarter of the TTL to elapse", || fixture.remaining_ttl(leader, &id) < 15);
    let before_checkpoint = applied_index();
    wait("the checkpoint at half of the TTL", || {
        fixture.remaining_ttl(leader, &id) < 10 && applied_index() > before_checkpoint
    });
    fixture.renew(leader, &renewed);
    fixture.cluster.members[leader].kill();
    let survivor = fixture.cluster.leader();
    let remaining_ttl = fixture.remaining_ttl(survivor, &id);
    assert!((8..=11).contains(&remaining_ttl), "remaining TTL is {remaining_ttl} s of 20 s");
    let remaining_ttl = fixture.remaining_ttl(survivor, &renewed);
    assert!(
        (18..=21).contains(&remaining_ttl),
        "remaining TTL of the renewed lease is {remaining_ttl} s"
    );

    // Repeat with a leadership transfer.
    fixture.cluster.members[leader].spawn();
    fixture.cluster.wait_healthy();
    let next = (survivor + 1) % 3;
    fixture.move_leader(next);
    let remaining_ttl = fixture.remaining_ttl(survivor, &id);
    assert!(remaining_ttl <= 11, "remaining TTL is {remaining_ttl} s");
    let elapsed = fixture.wait_deleted(&id, started);
    assert!(elapsed >= Duration::from_secs(20), "expired after {elapsed:?}");
    assert!(fixture.has_key(survivor, &renewed));
}

#[test]
fn paused_leader_does_not_expire_renewed_lease() {
    let Some(fixture) = Fixture::start(&[Kind::Quorate; 3]) else { return };
    let leader = fixture.cluster.leader();
    let other = (leader + 1) % 3;
    let id = fixture.grant(leader, 3);
    fixture.signal(leader, "-STOP");
    let started = Instant::now();
    wait("a new leader", || {
        fixture.cluster.members[other].status().is_some_and(|status| status.leader != 0) && {
            let args = ["--command-timeout=1s", "lease", "keep-alive", "--once", &id];
            etcdctl(&fixture.etcdctl, &fixture.cluster.members[other].client, &args, "").code
                == Some(0)
        }
    });
    while started.elapsed() < Duration::from_secs(5) {
        fixture.renew(other, &id);
        std::thread::sleep(Duration::from_millis(500));
    }
    // By the paused leader's clock, the lease expired long ago.
    fixture.signal(leader, "-CONT");
    let resumed = Instant::now();
    while resumed.elapsed() < Duration::from_secs(3) {
        fixture.renew(other, &id);
        std::thread::sleep(Duration::from_millis(500));
    }
    for member in 0..3 {
        assert!(fixture.has_key(member, &id), "member {member} lost the key");
    }
}

#[test]
fn etcdctl_lease_output_matches_go_etcd() {
    let Some(programs) = etcdctls() else { return };
    let (Some(ours), Some(theirs)) =
        (Fixture::start(&[Kind::Quorate]), Fixture::start(&[Kind::Go]))
    else {
        return;
    };
    for (version, program) in programs {
        let [ours, theirs] = [&ours, &theirs].map(|fixture| lease_transcript(fixture, &program));
        for (ours, theirs) in ours.iter().zip(&theirs) {
            assert_eq!(ours, theirs, "etcdctl {version}");
        }
    }
}

/// Returns the masked output of each command. `{lease}` expands to the last lease granted.
fn lease_transcript(fixture: &Fixture, program: &Path) -> Vec<String> {
    let lines = [
        "lease list",
        "lease list -w json",
        "lease grant 600",
        "lease list",
        "lease list -w json",
        "lease list -w fields",
        "lease timetolive {lease}",
        "lease timetolive {lease} --keys",
        "put --lease={lease} a 2 --prev-kv",
        "get a -w fields",
        // Attach only one key, because Go etcd lists them in random order.
        "lease timetolive {lease} --keys -w fields",
        "lease keep-alive --once {lease}",
        "lease keep-alive --once {lease} -w json",
        "lease revoke {lease}",
        "get a",
        "lease revoke {lease}",
        "lease timetolive {lease}",
        "lease timetolive {lease} -w json",
        "lease keep-alive --once {lease}",
        "lease grant 1",
        // Revoke the short lease, which would expire at different times in the two clusters.
        "lease revoke {lease}",
        "lease grant -5 -w json",
        "lease grant 9000000000",
        "lease revoke {lease} -w json",
        "lease grant 9000000001",
        "lease grant ten",
        "lease grant",
        "lease revoke zz",
        "lease keep-alive zz",
        "lease timetolive zz",
        "put --lease=1234 a 1",
        "lease revoke 0",
    ];
    let endpoint = &fixture.cluster.members[0].client;
    let mut lease = "none yet".to_owned();
    let mut transcript = Vec::new();
    for line in lines {
        let line = line.replace("{lease}", &lease);
        let args: Vec<&str> = line.split(' ').collect();
        let output = etcdctl(program, endpoint, &args, "");
        if let Some(id) =
            output.stdout.strip_prefix("lease ").and_then(|rest| rest.split_once(" granted"))
        {
            lease = id.0.to_owned();
        }
        // Mask TTLs, which can differ by a second.
        let output = mask(
            &output,
            &[
                (endpoint.replace("http://", ""), "ENDPOINT".into()),
                (lease.clone(), "LEASE".into()),
            ],
        );
        let mut text = format!("{line}\n{output}").replace(&lease, "LEASE");
        for (pattern, replacement) in
            [(r#"("ttl":|"TTL" : )\d\d+"#, "${1}N"), (r"\b\d{15,}\b", "ID")]
        {
            text = regex::Regex::new(pattern)
                .expect("valid regex")
                .replace_all(&text, replacement)
                .into_owned();
        }
        transcript.push(text);
    }
    transcript
}
