//! In-place migration: Quorate takes over a stopped Go member's data directory, member id and
//! cluster.

use crate::support::compare::{CommandOutput, etcdctl};
use crate::support::load::{BackgroundEtcdctl, Writer};
use crate::support::{Cluster, Kind, Member, peer, quorate_binary, stderr_text, wait};
use serde_json::Value;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

struct Client(PathBuf);

impl Client {
    fn find() -> Option<Client> {
        peer("etcd-3.5.16/etcd").and(peer("etcd-3.4.23/etcd"))?;
        peer("etcdctl-3.5.16/etcdctl").map(Client)
    }

    fn try_run(&self, member: &Member, line: &str) -> CommandOutput {
        etcdctl(&self.0, &member.client, &line.split(' ').collect::<Vec<_>>(), "")
    }

    fn run(&self, member: &Member, line: &str) -> String {
        let output = self.try_run(member, line);
        assert_eq!(output.code, Some(0), "{line}: {output}");
        output.stdout
    }

    fn json(&self, member: &Member, line: &str) -> Value {
        serde_json::from_str(&self.run(member, &format!("{line} -w json"))).expect("valid JSON")
    }

    /// Returns the state that a migration must preserve: keys with metadata, revision, leases,
    /// members, cluster id, auth data and KV hash.
    fn visible_state(&self, member: &Member) -> Vec<Value> {
        let mut leases = self.json(member, "lease list")["leases"].clone();
        leases.as_array_mut().into_iter().for_each(|leases| leases.sort_by_key(Value::to_string));
        let keys = self.json(member, "get --from-key a");
        let members = self.json(member, "member list");
        let hash = self.json(member, "endpoint hashkv")[0]["HashKV"]["hash"].clone();
        let cluster = members["header"]["cluster_id"].clone();
        let auth =
            [("user get alice", "roles"), ("role get reader", "perm")].map(|(line, field)| {
                let response: Value =
                    serde_json::from_str(&self.try_run(member, &format!("{line} -w json")).stdout)
                        .unwrap_or_default();
                response[field].clone()
            });
        let revision = keys["header"]["revision"].clone();
        vec![
            keys["kvs"].clone(),
            revision,
            leases,
            members["members"].clone(),
            cluster,
            auth.to_vec().into(),
            hash,
        ]
    }
}

fn populate(client: &Client, member: &Member) {
    client.run(member, "role add reader");
    client.run(member, "role grant-permission reader read key");
    client.run(member, "user add alice:secret");
    client.run(member, "user grant-role alice reader");
    (0..30).for_each(|n| drop(client.run(member, &format!("put key {n}"))));
    let granted = client.run(member, "lease grant 6000");
    let lease = granted.split(' ').nth(1).expect("output has a lease id").to_owned();
    client.run(member, &format!("put leased x --lease={lease}"));
    client.run(member, "put gone x");
    client.run(member, "del gone");
    client.run(member, "compaction 9");
    client.run(member, "put last x");
}

/// Starts members with a low snapshot count, so that each takes several snapshots.
fn start(kind: Kind, members: usize) -> Cluster {
    Cluster::start_with(&vec![kind; members], &["--snapshot-count=10"], &[])
}

#[test]
fn takeover_preserves_go_member_state() {
    let Some(client) = Client::find() else { return };
    // After an immediate kill, the backend lags the WAL. With a delay, it has caught up.
    for (kind, delay_ms) in [(Kind::Go, 0), (Kind::Go, 300), (Kind::OldGo, 0), (Kind::OldGo, 300)] {
        let mut cluster = start(kind, 1);
        populate(&client, &cluster.members[0]);
        let expected = client.visible_state(&cluster.members[0]);
        std::thread::sleep(std::time::Duration::from_millis(delay_ms));
        cluster.kill_all();
        let member = &mut cluster.members[0];
        member.kind = Kind::Quorate;
        member.spawn();
        member.wait_healthy();
        assert_eq!(client.visible_state(member), expected);
        client.run(member, "put after x");
        let dir = member.data_dir();
        assert!(
            dir.join("member.go-etcd/snap/db").exists()
                && dir.join("member/quorate").is_file()
                && !dir.join(".importing").exists()
        );
        // The next start uses the imported data.
        member.kill();
        member.spawn();
        member.wait_healthy();
        assert!(client.run(member, "get after").contains('x'));
        // Go etcd must fail to start in this directory, where it would otherwise find no data and
        // bootstrap an empty member.
        member.kill();
        member.kind = kind;
        member.spawn();
        wait("Go etcd to reject the data directory", || member.has_exited());
        member.kind = Kind::Quorate;
        member.spawn();
        member.wait_healthy();
        assert!(client.run(member, "get after").contains('x'));
    }
}

#[test]
fn rolling_migration_and_rollback_lose_no_writes() {
    let Some(client) = Client::find() else { return };
    let mut cluster = start(Kind::Go, 3);
    populate(&client, &cluster.members[0]);
    let all = cluster.endpoints().join(",");
    let next =
        (cluster.members[0].status().expect("member reports status").revision + 1).to_string();
    let watch =
        BackgroundEtcdctl::start(&client.0, &all, &["watch", "load/", "--prefix", "--rev", &next]);
    let granted = client.run(&cluster.members[0], "lease grant 12");
    let lease = granted.split(' ').nth(1).expect("output has a lease id").to_owned();
    let _keep_alive = BackgroundEtcdctl::start(&client.0, &all, &["lease", "keep-alive", &lease]);
    let writer = Writer::start(client.0.clone(), all);
    // The first member makes one extra round trip.
    let quorate = Kind::Quorate;
    let go = Kind::Go;
    let migrations = [
        (quorate, 0),
        (quorate, 1),
        (quorate, 2),
        (go, 0),
        (quorate, 0),
        (go, 0),
        (go, 1),
        (go, 2),
    ];
    for (kind, index) in migrations {
        let expected = client.visible_state(&cluster.members[index]);
        cluster.members[index].kill();
        // Retry, because Go members do not resend a write that they forwarded to a dead leader.
        let put = format!("put during-{index} {kind:?}");
        wait("a write", || client.try_run(&cluster.members[(index + 1) % 3], &put).code == Some(0));
        let dir = cluster.members[index].data_dir();
        if kind == Kind::Go {
            let output = Command::new(quorate_binary())
                .arg("to-etcd")
                .arg(&dir)
                .output()
                .expect("run quorate");
            assert!(output.status.success(), "{}", stderr_text(&output));
        }
        cluster.members[index].kind = kind;
        cluster.members[index].spawn();
        cluster.wait_healthy();
        let member = &cluster.members[index];
        let actual = client.visible_state(member);
        assert_eq!(
            actual[2..6],
            expected[2..6],
            "leases, members, cluster id, users and roles must be preserved"
        );
        assert!(actual[1].as_i64() > expected[1].as_i64(), "member must catch up on missed writes");
        wait("matching KV hashes", || {
            let revision =
                client.json(member, "endpoint hashkv")[0]["HashKV"]["header"]["revision"]
                    .to_string();
            let hashes =
                client.json(member, &format!("endpoint hashkv --cluster --rev {revision}"));
            hashes.as_array().is_some_and(|hashes| {
                hashes.iter().all(|hash| hash["HashKV"]["hash"] == hashes[0]["HashKV"]["hash"])
            })
        });
    }
    let written = writer.finish(migrations.len());
    let keys = client.run(&cluster.members[0], "get load/ --prefix --keys-only");
    assert_eq!(written.lost(&keys), Vec::<&String>::new());
    let event_count = |key: &str| watch.output().iter().filter(|line| *line == key).count();
    wait("the watch to report each write exactly once", || {
        written.acknowledged.iter().all(|(key, &acknowledged)| {
            event_count(key) == usize::from(acknowledged || keys.contains(key))
        })
    });
    assert!(
        client.run(&cluster.members[0], &format!("lease timetolive {lease}")).contains("remaining")
    );
    client.run(&cluster.members[0], "put last x");
    cluster.kill_all();
    cluster.respawn_all();
    assert!(client.run(&cluster.members[1], "get during-2").contains("Go"));
}

#[test]
fn failed_takeover_leaves_data_dir_unchanged() {
    let Some(client) = Client::find() else { return };
    let mut cluster = start(Kind::Go, 1);
    populate(&client, &cluster.members[0]);
    let dir = cluster.members[0].data_dir();
    let assert_rejected = |cluster: &mut Cluster, message: &str| {
        let names = || {
            fs::read_dir(&dir)
                .expect("list directory")
                .flatten()
                .map(|entry| entry.file_name())
                .collect::<Vec<_>>()
        };
        cluster.members[0].kind = Kind::Quorate;
        cluster.members[0].spawn();
        wait(&format!("the member to log {message:?}"), || {
            cluster.members[0].log_contains(&[message])
        });
        cluster.members[0].kill();
        assert_eq!(names(), ["member"], "data directory must be unchanged");
    };
    // Go etcd commits its backend every 100 ms.
    std::thread::sleep(std::time::Duration::from_millis(300));
    cluster.kill_all();

    // Flip a bit in the WAL.
    let wal = fs::read_dir(dir.join("member/wal"))
        .expect("list directory")
        .flatten()
        .map(|entry| entry.path());
    let wal = wal
        .filter(|path| path.extension().is_some_and(|extension| extension == "wal"))
        .min()
        .expect("WAL has a segment");
    let intact = fs::read(&wal).expect("read segment");
    let mut corrupt = intact.clone();
    corrupt[3000] ^= 1;
    fs::write(&wal, corrupt).expect("corrupt segment");
    assert_rejected(&mut cluster, "is corrupt at byte");
    fs::write(&wal, intact).expect("restore segment");
    cluster.members[0].spawn();
    cluster.wait_healthy();
    assert!(client.run(&cluster.members[0], "get last").contains('x'));
}

#[test]
fn interrupted_takeover_resumes() {
    let Some(client) = Client::find() else { return };
    let mut cluster = start(Kind::Go, 1);
    populate(&client, &cluster.members[0]);
    let expected = client.visible_state(&cluster.members[0]);
    cluster.kill_all();
    let member = &mut cluster.members[0];
    member.kind = Kind::Quorate;
    member.spawn();
    member.wait_healthy();
    member.kill();
    let dir = member.data_dir();
    let [go, backup, staging] =
        ["member", "member.go-etcd", ".importing"].map(|name| dir.join(name));

    // Simulate a crash before the last rename.
    fs::create_dir_all(&staging).expect("create directory");
    fs::rename(&go, staging.join("complete")).expect("rename directory");
    member.spawn();
    member.wait_healthy();
    assert_eq!(client.visible_state(member), expected);
    member.kill();
    assert!(!staging.exists());

    // Simulate a crash before Go etcd's files were moved aside. The import may be incomplete, so it
    // is redone.
    fs::create_dir_all(&staging).expect("create directory");
    fs::remove_dir_all(go.join("wal")).expect("remove WAL");
    fs::rename(&go, staging.join("member")).expect("rename directory");
    fs::rename(&backup, &go).expect("rename directory");
    member.spawn();
    member.wait_healthy();
    assert_eq!(client.visible_state(member), expected);
    assert!(backup.exists() && go.join("quorate").is_file() && !staging.exists());
}

#[test]
fn takeover_works_with_empty_keyspace() {
    let Some(client) = Client::find() else { return };
    for kind in [Kind::Go, Kind::OldGo] {
        let mut cluster = start(kind, 1);
        client.run(&cluster.members[0], "lease grant 6000");
        let expected = client.visible_state(&cluster.members[0]);
        cluster.kill_all();
        cluster.members[0].kind = Kind::Quorate;
        cluster.respawn_all();
        assert_eq!(client.visible_state(&cluster.members[0]), expected);
    }
}

#[test]
fn etcd_3_4_tolerates_quorate_member_announcement() {
    let Some(client) = Client::find() else { return };
    let mut cluster = Cluster::start(&[Kind::OldGo; 3]);
    let follower = (cluster.leader() + 1) % 3;
    client.run(&cluster.members[follower], "put key value");
    cluster.members[follower].kill();
    cluster.members[follower].kind = Kind::Quorate;
    cluster.respawn_all();
    for member in &cluster.members {
        client.run(member, "put after x");
    }
}
