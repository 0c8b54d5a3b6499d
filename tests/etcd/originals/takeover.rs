//! In-place migration: Quorate takes over a stopped Go member's data directory, member id and cluster.

use crate::support::compare::{Printed, etcdctl};
use crate::support::load::{Ongoing, Writer};
use crate::support::{Cluster, Kind, Member, peer, said, wait};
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

    fn ask(&self, member: &Member, line: &str) -> Printed {
        etcdctl(&self.0, &member.client, &line.split(' ').collect::<Vec<_>>(), "")
    }

    fn tell(&self, member: &Member, line: &str) -> String {
        let printed = self.ask(member, line);
        assert_eq!(printed.code, Some(0), "{line}: {printed}");
        printed.stdout
    }

    fn json(&self, member: &Member, line: &str) -> Value {
        serde_json::from_str(&self.tell(member, &format!("{line} -w json"))).expect("valid JSON")
    }

    /// Returns the state that a migration must preserve: keys with metadata, revision, leases, members, cluster id, auth data and
    /// KV hash.
    fn everything(&self, member: &Member) -> Vec<Value> {
        let mut leases = self.json(member, "lease list")["leases"].clone();
        leases.as_array_mut().into_iter().for_each(|leases| leases.sort_by_key(Value::to_string));
        let (keys, members) = (self.json(member, "get --from-key a"), self.json(member, "member list"));
        let hash = self.json(member, "endpoint hashkv")[0]["HashKV"]["hash"].clone();
        let cluster = members["header"]["cluster_id"].clone();
        let access = [("user get alice", "roles"), ("role get reader", "perm")].map(|(line, what)| {
            let told: Value = serde_json::from_str(&self.ask(member, &format!("{line} -w json")).stdout).unwrap_or_default();
            told[what].clone()
        });
        let revision = keys["header"]["revision"].clone();
        vec![keys["kvs"].clone(), revision, leases, members["members"].clone(), cluster, access.to_vec().into(), hash]
    }
}

fn write(client: &Client, member: &Member) {
    client.tell(member, "role add reader");
    client.tell(member, "role grant-permission reader read key");
    client.tell(member, "user add alice:secret");
    client.tell(member, "user grant-role alice reader");
    (0..30).for_each(|n| drop(client.tell(member, &format!("put key {n}"))));
    let granted = client.tell(member, "lease grant 6000");
    let lease = granted.split(' ').nth(1).expect("output has a lease id").to_owned();
    client.tell(member, &format!("put leased x --lease={lease}"));
    client.tell(member, "put gone x");
    client.tell(member, "del gone");
    client.tell(member, "compaction 9");
    client.tell(member, "put last x");
}

/// Starts members with a low snapshot count, so that each takes several snapshots.
fn start(kind: Kind, members: usize) -> Cluster {
    Cluster::start_with(&vec![kind; members], &["--snapshot-count=10"], &[])
}

#[test]
fn a_member_goes_on_where_go_etcd_stopped() {
    let Some(client) = Client::find() else { return };
    // After an immediate kill, the backend lags the WAL. With a delay, it has caught up.
    for (kind, patience) in [(Kind::Go, 0), (Kind::Go, 300), (Kind::OldGo, 0), (Kind::OldGo, 300)] {
        let mut cluster = start(kind, 1);
        write(&client, &cluster.members[0]);
        let expected = client.everything(&cluster.members[0]);
        std::thread::sleep(std::time::Duration::from_millis(patience));
        cluster.kill_all();
        let member = &mut cluster.members[0];
        member.kind = Kind::Quorate;
        member.spawn();
        member.wait_healthy();
        assert_eq!(client.everything(member), expected);
        client.tell(member, "put after x");
        let folder = member.data_dir();
        assert!(
            folder.join("member.go-etcd/snap/db").exists()
                && folder.join("member/quorate").is_file()
                && !folder.join(".importing").exists()
        );
        // The next start uses the imported data.
        member.kill();
        member.spawn();
        member.wait_healthy();
        assert!(client.tell(member, "get after").contains('x'));
        // Go etcd must fail to start in this directory, where it would otherwise find no data and bootstrap an empty member.
        member.kill();
        member.kind = kind;
        member.spawn();
        wait("Go etcd to reject the data directory", || member.has_ended());
        member.kind = Kind::Quorate;
        member.spawn();
        member.wait_healthy();
        assert!(client.tell(member, "get after").contains('x'));
    }
}

#[test]
fn a_clusters_members_become_ours_one_after_the_other_and_gos_again() {
    let Some(client) = Client::find() else { return };
    let mut cluster = start(Kind::Go, 3);
    write(&client, &cluster.members[0]);
    let all = cluster.endpoints().join(",");
    let next = (cluster.members[0].status().expect("member reports status").revision + 1).to_string();
    let watch = Ongoing::start(&client.0, &all, &["watch", "load/", "--prefix", "--rev", &next]);
    let granted = client.tell(&cluster.members[0], "lease grant 12");
    let lease = granted.split(' ').nth(1).expect("output has a lease id").to_owned();
    let _alive = Ongoing::start(&client.0, &all, &["lease", "keep-alive", &lease]);
    let writer = Writer::start(client.0.clone(), all);
    // The first member makes one extra round trip.
    let (ours, gos) = (Kind::Quorate, Kind::Go);
    let turns = [(ours, 0), (ours, 1), (ours, 2), (gos, 0), (ours, 0), (gos, 0), (gos, 1), (gos, 2)];
    for (kind, number) in turns {
        let expected = client.everything(&cluster.members[number]);
        cluster.members[number].kill();
        // Retry, because Go members do not resend a write that they forwarded to a dead leader.
        let put = format!("put during-{number} {kind:?}");
        wait("a write", || client.ask(&cluster.members[(number + 1) % 3], &put).code == Some(0));
        let folder = cluster.members[number].data_dir();
        if kind == Kind::Go {
            let given =
                Command::new(env!("CARGO_BIN_EXE_quorate")).arg("to-etcd").arg(&folder).output().expect("run quorate");
            assert!(given.status.success(), "{}", said(&given));
        }
        cluster.members[number].kind = kind;
        cluster.members[number].spawn();
        cluster.wait_healthy();
        let member = &cluster.members[number];
        let now = client.everything(member);
        assert_eq!(now[2..6], expected[2..6], "leases, members, cluster id, users and roles must be preserved");
        assert!(now[1].as_i64() > expected[1].as_i64(), "member must catch up on missed writes");
        wait("matching KV hashes", || {
            let at = client.json(member, "endpoint hashkv")[0]["HashKV"]["header"]["revision"].to_string();
            let hashes = client.json(member, &format!("endpoint hashkv --cluster --rev {at}"));
            hashes
                .as_array()
                .is_some_and(|hashes| hashes.iter().all(|hash| hash["HashKV"]["hash"] == hashes[0]["HashKV"]["hash"]))
        });
    }
    let written = writer.end(turns.len());
    let keys = client.tell(&cluster.members[0], "get load/ --prefix --keys-only");
    assert_eq!(written.lost(&keys), Vec::<&String>::new());
    let told = |key: &str| watch.printed().iter().filter(|line| *line == key).count();
    wait("the watch to report each write exactly once", || {
        written.acknowledged.iter().all(|(key, &acknowledged)| told(key) == usize::from(acknowledged || keys.contains(key)))
    });
    assert!(client.tell(&cluster.members[0], &format!("lease timetolive {lease}")).contains("remaining"));
    client.tell(&cluster.members[0], "put last x");
    cluster.kill_all();
    cluster.respawn_all();
    assert!(client.tell(&cluster.members[1], "get during-2").contains("Go"));
}

#[test]
fn what_cannot_be_taken_over_is_left_alone() {
    let Some(client) = Client::find() else { return };
    let mut cluster = start(Kind::Go, 1);
    write(&client, &cluster.members[0]);
    let folder = cluster.members[0].data_dir();
    let refused = |cluster: &mut Cluster, sentence: &str| {
        let names = || fs::read_dir(&folder).expect("list directory").flatten().map(|entry| entry.file_name()).collect::<Vec<_>>();
        cluster.members[0].kind = Kind::Quorate;
        cluster.members[0].spawn();
        wait(&format!("the member to log {sentence:?}"), || cluster.members[0].log_contains(&[sentence]));
        cluster.members[0].kill();
        assert_eq!(names(), ["member"], "data directory must be unchanged");
    };
    // Go etcd commits its backend every 100 ms.
    std::thread::sleep(std::time::Duration::from_millis(300));
    cluster.kill_all();

    // Flip a bit in the WAL.
    let wal = fs::read_dir(folder.join("member/wal")).expect("list directory").flatten().map(|entry| entry.path());
    let wal = wal.filter(|path| path.extension().is_some_and(|extension| extension == "wal")).min().expect("WAL has a segment");
    let whole = fs::read(&wal).expect("read segment");
    let mut damaged = whole.clone();
    damaged[3000] ^= 1;
    fs::write(&wal, damaged).expect("corrupt segment");
    refused(&mut cluster, "is damaged at byte");
    fs::write(&wal, whole).expect("restore segment");
    cluster.members[0].spawn();
    cluster.wait_healthy();
    assert!(client.tell(&cluster.members[0], "get last").contains('x'));
}

#[test]
fn a_takeover_that_was_interrupted_is_completed() {
    let Some(client) = Client::find() else { return };
    let mut cluster = start(Kind::Go, 1);
    write(&client, &cluster.members[0]);
    let expected = client.everything(&cluster.members[0]);
    cluster.kill_all();
    let member = &mut cluster.members[0];
    member.kind = Kind::Quorate;
    member.spawn();
    member.wait_healthy();
    member.kill();
    let folder = member.data_dir();
    let [go, aside, new] = ["member", "member.go-etcd", ".importing"].map(|name| folder.join(name));

    // Simulate a crash before the last rename.
    fs::create_dir_all(&new).expect("create directory");
    fs::rename(&go, new.join("complete")).expect("rename directory");
    member.spawn();
    member.wait_healthy();
    assert_eq!(client.everything(member), expected);
    member.kill();
    assert!(!new.exists());

    // Simulate a crash before Go etcd's files were moved aside. The import may be incomplete, so it is redone.
    fs::create_dir_all(&new).expect("create directory");
    fs::remove_dir_all(go.join("wal")).expect("remove WAL");
    fs::rename(&go, new.join("member")).expect("rename directory");
    fs::rename(&aside, &go).expect("rename directory");
    member.spawn();
    member.wait_healthy();
    assert_eq!(client.everything(member), expected);
    assert!(aside.exists() && go.join("quorate").is_file() && !new.exists());
}

#[test]
fn a_member_that_holds_no_keys_goes_on_too() {
    let Some(client) = Client::find() else { return };
    for kind in [Kind::Go, Kind::OldGo] {
        let mut cluster = start(kind, 1);
        client.tell(&cluster.members[0], "lease grant 6000");
        let expected = client.everything(&cluster.members[0]);
        cluster.kill_all();
        cluster.members[0].kind = Kind::Quorate;
        cluster.respawn_all();
        assert_eq!(client.everything(&cluster.members[0]), expected);
    }
}

#[test]
fn members_of_etcd_3_4_survive_the_announcement_of_a_quorate_member() {
    let Some(client) = Client::find() else { return };
    let mut cluster = Cluster::start(&[Kind::OldGo; 3]);
    let follower = (cluster.leader() + 1) % 3;
    client.tell(&cluster.members[follower], "put key value");
    cluster.members[follower].kill();
    cluster.members[follower].kind = Kind::Quorate;
    cluster.respawn_all();
    for member in &cluster.members {
        client.tell(member, "put after x");
    }
}
