//! Snapshot compatibility between Quorate and Go etcd, in both directions.

use crate::support::compare::{CommandOutput, etcdctl};
use crate::support::{
    Addresses, Cluster, Kind, Member, copy_dir, free_ports, peer, quorate_binary, stderr_text, wait,
};
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// Member flags that `snapshot restore` also accepts.
const RESTORE_FLAGS: [&str; 5] = [
    "--name=",
    "--data-dir=",
    "--initial-cluster=",
    "--initial-cluster-token=",
    "--initial-advertise-peer-urls=",
];

struct GoTools {
    etcdctl: PathBuf,
    etcdutl: PathBuf,
}

impl GoTools {
    fn find() -> Option<GoTools> {
        peer("etcd-3.5.16/etcd")?;
        Some(GoTools {
            etcdctl: peer("etcdctl-3.5.16/etcdctl")?,
            etcdutl: peer("etcd-3.5.16/usr/bin/etcdutl")?,
        })
    }

    fn ctl(&self, member: &Member, line: &str) -> String {
        let CommandOutput { code, stdout, stderr } =
            etcdctl(&self.etcdctl, &member.client, &line.split(' ').collect::<Vec<_>>(), "");
        assert_eq!(code, Some(0), "{line}: {stderr}");
        stdout
    }

    fn json(&self, member: &Member, line: &str) -> Value {
        serde_json::from_str(&self.ctl(member, &format!("{line} -w json"))).expect("valid JSON")
    }

    /// Returns the keys and leases, without cluster-specific fields.
    fn visible_state(&self, member: &Member) -> Vec<Value> {
        let mut state = vec![self.json(member, "get --from-key a")["kvs"].clone()];
        let leases = self.json(member, "lease list");
        // Go followers list leases in arbitrary order.
        let mut ids: Vec<i64> = leases["leases"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|lease| lease["id"].as_i64())
            .collect();
        ids.sort_unstable();
        for id in ids {
            let id = format!("{id:x}");
            let lease_info = self.json(member, &format!("lease timetolive {id} --keys"));
            state.push(Value::from(vec![
                lease_info["id"].clone(),
                lease_info["granted-ttl"].clone(),
                lease_info["keys"].clone(),
            ]));
        }
        state
    }

    fn revision(&self, member: &Member) -> i64 {
        self.json(member, "get key")["header"]["revision"].as_i64().expect("numeric revision")
    }

    fn hash_kv(&self, member: &Member) -> Value {
        self.json(member, "endpoint hashkv")[0]["HashKV"]["hash"].clone()
    }
}

fn run(program: &Path, args: &[&str], extra_args: &[String]) -> Output {
    let output = Command::new(program).args(args).args(extra_args).output().expect("run program");
    assert!(
        output.status.success(),
        "{args:?}: {}{}",
        stderr_text(&output),
        String::from_utf8_lossy(&output.stdout)
    );
    output
}

/// Prepares an unstarted single-member cluster on new ports.
fn restore_target(kind: Kind) -> Cluster {
    Cluster::assemble(&[kind], &Addresses::loopback(&free_ports(2)), &[], &[])
}

fn restore_flags(member: &Member) -> Vec<String> {
    member
        .flags()
        .iter()
        .filter(|flag| RESTORE_FLAGS.iter().any(|name| flag.starts_with(name)))
        .cloned()
        .collect()
}

/// Adds a member through `leader`, starts it, and returns its index.
fn join(go: &GoTools, cluster: &mut Cluster, leader: usize, kind: Kind) -> usize {
    let joiner = cluster.joiner(kind);
    let name = cluster.members[joiner].name.clone();
    let peer = cluster.members[joiner].peer.clone();
    let mut stdout = String::new();
    wait("`member add` to succeed", || {
        let line = ["member", "add", &name, &format!("--peer-urls={peer}")];
        let added = etcdctl(&go.etcdctl, &cluster.members[leader].client, &line, "");
        stdout = added.stdout;
        added.code == Some(0)
    });
    let initial = stdout
        .lines()
        .find_map(|line| line.strip_prefix("ETCD_INITIAL_CLUSTER="))
        .expect("output has ETCD_INITIAL_CLUSTER");
    cluster.members[joiner]
        .set_flag("--initial-cluster", Some(Path::new(initial.trim_matches('"'))));
    cluster.members[joiner].spawn();
    cluster.members[joiner].wait_healthy();
    joiner
}

/// Writes overwritten, leased, deleted and large keys, then compacts.
fn populate(go: &GoTools, member: &Member) {
    (0..5).for_each(|n| drop(go.ctl(member, &format!("put key {n}"))));
    let granted = go.ctl(member, "lease grant 6000");
    let lease = granted.split(' ').nth(1).expect("output has a lease id");
    go.ctl(member, &format!("put leased x --lease={lease}"));
    go.ctl(member, "lease grant 7000");
    go.ctl(member, "put gone x");
    go.ctl(member, "del gone");
    go.ctl(member, &format!("put large {}", "x".repeat(100_000)));
    go.ctl(member, "compaction 4");
    go.ctl(member, "put last x");
}

#[test]
fn go_etcd_restores_quorate_snapshot() {
    let Some(go) = GoTools::find() else { return };
    let old = Cluster::start(&[Kind::Quorate; 3]);
    let member = &old.members[1];
    populate(&go, member);
    let expected = go.visible_state(member);
    let hash = go.hash_kv(member);
    let dir = tempfile::tempdir().expect("create temp dir");
    let file = dir.path().join("backup.db");
    let file = file.to_str().expect("UTF-8 path");
    go.ctl(member, &format!("snapshot save {file}"));
    assert_eq!(
        fs::metadata(file).expect("snapshot exists").len() % 4096,
        32,
        "expected whole pages plus a checksum"
    );
    // No temporary file remains in the data directory.
    wait("the temporary snapshot to be removed", || {
        fs::read_dir(member.data_dir().join("member/snap")).expect("list directory").count() == 1
    });

    let status = run(&go.etcdutl, &["snapshot", "status", file, "-w", "json"], &[]);
    let status: Value = serde_json::from_slice(&status.stdout).expect("valid JSON");
    assert_eq!(status["revision"], 11, "{status}");

    let mut new = restore_target(Kind::Go);
    run(&go.etcdutl, &["snapshot", "restore", file], &restore_flags(&new.members[0]));
    new.members[0].spawn();
    new.wait_healthy();
    let member = &new.members[0];
    assert_eq!(go.visible_state(member), expected);
    assert_eq!(go.hash_kv(member), hash);
    // Go etcd can write to, compact and defragment the restored database.
    let written = go.json(member, "put another x");
    assert_eq!(written["header"]["revision"], 12);
    go.ctl(member, "del --from-key a");
    go.ctl(member, "compaction 13 --physical");
    go.ctl(member, "defrag");
}

#[test]
fn go_leader_repairs_a_corrupt_data_file() {
    let Some(go) = GoTools::find() else { return };
    let mut cluster = Cluster::start(&[Kind::Quorate, Kind::Go, Kind::Go]);
    populate(&go, &cluster.members[0]);
    let expected = go.visible_state(&cluster.members[0]);
    let dir = tempfile::tempdir().expect("create temp dir");
    let file = dir.path().join("backup.db").display().to_string();
    go.ctl(&cluster.members[0], &format!("snapshot save {file}"));
    // After a restore, the keys are in no WAL.
    cluster.kill_all();
    for member in &mut cluster.members {
        fs::remove_dir_all(member.data_dir()).expect("remove data directory");
        run(&go.etcdutl, &["snapshot", "restore", &file], &restore_flags(member));
        member.spawn();
    }
    cluster.wait_healthy();
    // The Go members cannot skip revisions, so no member does.
    assert_eq!(
        cluster.members.iter().map(|member| go.revision(member)).collect::<Vec<_>>(),
        [11; 3]
    );

    let member = &mut cluster.members[0];
    member.kill();
    fs::write(member.data_dir().join("member/snap/db/manifest"), "garbage")
        .expect("corrupt data file");
    member.spawn();
    member.wait_healthy();
    assert_eq!(go.visible_state(member), expected);
}

#[test]
fn quorate_restores_go_snapshot() {
    let Some(go) = GoTools::find() else { return };
    let quorate = &quorate_binary();
    let mut old = Cluster::start(&[Kind::Go]);
    let member = &old.members[0];
    populate(&go, member);
    let expected = go.visible_state(member);
    let hash = go.hash_kv(member);
    let dir = tempfile::tempdir().expect("create temp dir");
    let file = dir.path().join("backup.db");
    let file = file.to_str().expect("UTF-8 path");
    let saved = run(quorate, &["snapshot", "save", file, "--endpoints", &member.client], &[]);
    assert_eq!(String::from_utf8_lossy(&saved.stdout), format!("Snapshot saved at {file}\n"));
    for format in ["simple", "json"] {
        let [ours, theirs] = [quorate, &go.etcdutl]
            .map(|program| run(program, &["snapshot", "status", file, "-w", format], &[]).stdout);
        assert_eq!(String::from_utf8_lossy(&ours), String::from_utf8_lossy(&theirs));
    }

    // A killed member's database file can be restored too, but has no checksum.
    let db = member.data_dir().join("member/snap/db");
    old.kill_all();
    let db = db.to_str().expect("UTF-8 path");
    for (file, extra_args) in [(file, &[][..]), (db, &["--skip-hash-check".to_owned()])] {
        let mut new = restore_target(Kind::Quorate);
        run(
            quorate,
            &["snapshot", "restore", file],
            &[&restore_flags(&new.members[0]), extra_args].concat(),
        );
        new.members[0].spawn();
        new.wait_healthy();
        let member = &new.members[0];
        assert_eq!(go.visible_state(member), expected);
        assert_eq!(go.json(member, "endpoint hashkv --rev=11")[0]["HashKV"]["hash"], hash);
        assert!(go.revision(member) > 1 << 40);
    }
}

#[test]
fn data_dir_restored_by_an_older_etcdctl_is_imported() {
    let (Some(go), Some(older)) = (GoTools::find(), peer("etcdctl-3.4.23/etcdctl")) else { return };
    let old = Cluster::start(&[Kind::Go]);
    populate(&go, &old.members[0]);
    let expected = go.visible_state(&old.members[0]);
    let dir = tempfile::tempdir().expect("create temp dir");
    let file = dir.path().join("backup.db");
    let file = file.to_str().expect("UTF-8 path");
    go.ctl(&old.members[0], &format!("snapshot save {file}"));
    let mut new = restore_target(Kind::Quorate);
    run(&older, &["snapshot", "restore", file], &restore_flags(&new.members[0]));
    new.members[0].spawn();
    new.wait_healthy();
    assert_eq!(go.visible_state(&new.members[0]), expected);
    assert!(go.revision(&new.members[0]) > 1 << 40);
}

#[test]
fn go_member_joins_after_revisions_were_skipped() {
    let Some(go) = GoTools::find() else { return };
    let mut cluster = Cluster::start(&[Kind::Go; 2]);
    populate(&go, &cluster.members[0]);
    let dir = tempfile::tempdir().expect("create temp dir");
    let file = dir.path().join("backup.db").display().to_string();
    go.ctl(&cluster.members[0], &format!("snapshot save {file}"));
    cluster.kill_all();

    for member in &mut cluster.members {
        fs::remove_dir_all(member.data_dir()).expect("remove data directory");
        run(&go.etcdutl, &["snapshot", "restore", &file], &restore_flags(member));
        member.kind = Kind::Quorate;
    }
    cluster.respawn_all();
    let restored = go.revision(&cluster.members[0]);
    assert!(restored > 1 << 40 && go.revision(&cluster.members[1]) == restored);

    cluster.kill_all();
    run(
        &quorate_binary(),
        &["recover", "--yes"],
        &[cluster.members[0].data_dir().display().to_string()],
    );
    cluster.members[0].spawn();
    cluster.members[0].wait_healthy();
    let recovered = go.revision(&cluster.members[0]);
    assert!(recovered > restored);

    let joiner = join(&go, &mut cluster, 0, Kind::Go);
    let [first, joined] = [0, joiner].map(|index| &cluster.members[index]);
    assert_eq!((go.revision(joined), go.hash_kv(joined)), (recovered, go.hash_kv(first)));
    assert_eq!(go.ctl(joined, "get key --rev=4 --print-value-only"), "2\n");
    go.ctl(joined, "put key together");
    go.ctl(joined, &format!("compaction {} --physical", restored + 1));
    wait("matching KV hashes", || go.hash_kv(joined) == go.hash_kv(first));
}

#[test]
fn go_member_joins_a_sole_member_that_runs_on_a_copy() {
    let Some(go) = GoTools::find() else { return };
    // A migrated cluster keeps a version that Go etcd 3.5 can join.
    let mut cluster = Cluster::start(&[Kind::Go]);
    populate(&go, &cluster.members[0]);
    cluster.kill_all();
    cluster.members[0].kind = Kind::Quorate;
    cluster.respawn_all();
    cluster.kill_all();

    let data_dir = cluster.members[0].data_dir();
    let copy = data_dir.with_file_name("copy");
    copy_dir(&data_dir, &copy);
    copy_dir(&copy, &data_dir);
    cluster.respawn_all();
    let skipped = go.revision(&cluster.members[0]);
    assert!(skipped > 1 << 40);

    let joiner = join(&go, &mut cluster, 0, Kind::Go);
    let [first, joined] = [0, joiner].map(|index| &cluster.members[index]);
    assert_eq!((go.revision(joined), go.hash_kv(joined)), (skipped, go.hash_kv(first)));
}

#[test]
fn snapshots_preserve_users_and_roles_both_ways() {
    let Some(go) = GoTools::find() else { return };
    let old = Cluster::start_with(&[Kind::Go], &["--bcrypt-cost=4"], &[]);
    let member = &old.members[0];
    for line in [
        "put key x",
        "role add reader",
        "role grant-permission reader read key",
        "user add alice:secret",
        "user grant-role alice reader",
        "user add root:secret",
        "user grant-role root root",
        "auth enable",
    ] {
        go.ctl(member, line);
    }
    let dir = tempfile::tempdir().expect("create temp dir");
    let [go_snapshot, ours] =
        ["go.db", "ours.db"].map(|name| dir.path().join(name).display().to_string());
    go.ctl(member, &format!("--user=root:secret snapshot save {go_snapshot}"));
    let check = |member: &Member| {
        assert_eq!(go.ctl(member, "--user=alice:secret get key"), "key\nx\n");
        for (line, reason) in [
            ("get key", "user name is empty"),
            ("--user=alice:secret put key y", "permission denied"),
            ("--user=alice:Secret get key", "authentication failed"),
        ] {
            let rejected =
                etcdctl(&go.etcdctl, &member.client, &line.split(' ').collect::<Vec<_>>(), "");
            assert!(rejected.stderr.contains(reason), "{line}: {rejected}");
        }
    };
    let mut new = restore_target(Kind::Quorate);
    let binary = &quorate_binary();
    run(binary, &["snapshot", "restore", &go_snapshot], &restore_flags(&new.members[0]));
    new.members[0].spawn();
    new.members[0].wait_healthy();
    check(&new.members[0]);
    go.ctl(&new.members[0], &format!("--user=root:secret snapshot save {ours}"));
    let mut newest = restore_target(Kind::Go);
    run(&go.etcdutl, &["snapshot", "restore", &ours], &restore_flags(&newest.members[0]));
    newest.members[0].spawn();
    newest.members[0].wait_healthy();
    check(&newest.members[0]);
}

#[test]
fn each_implementation_catches_up_from_the_others_snapshot() {
    let Some(go) = GoTools::find() else { return };
    let old = Cluster::start(&[Kind::Go]);
    populate(&go, &old.members[0]);
    let dir = tempfile::tempdir().expect("create temp dir");
    let file = dir.path().join("backup.db").display().to_string();
    go.ctl(&old.members[0], &format!("snapshot save {file}"));

    // The restored log starts after the snapshot, so every new member needs a snapshot.
    let mut cluster = restore_target(Kind::Go);
    run(&go.etcdutl, &["snapshot", "restore", &file], &restore_flags(&cluster.members[0]));
    cluster.members[0].spawn();
    cluster.wait_healthy();
    let expected = go.visible_state(&cluster.members[0]);
    let hash = go.hash_kv(&cluster.members[0]);
    for (leader, kind) in [(0, Kind::Quorate), (1, Kind::Go)] {
        let joiner = join(&go, &mut cluster, leader, kind);
        let member = &cluster.members[joiner];
        assert_eq!(go.visible_state(member), expected);
        assert_eq!(go.hash_kv(member), hash);
        assert!(
            member.log_contains(&["received a snapshot", "applied snapshot"]),
            "{} did not receive a snapshot",
            member.name
        );
        if kind == Kind::Quorate {
            // Transfer leadership to the Quorate member, so that it sends the next snapshot.
            let id = format!("{:x}", member.status().expect("member reports status").id);
            wait("the new member to lead", || {
                etcdctl(&go.etcdctl, &cluster.members[0].client, &["move-leader", &id], "");
                cluster.leader() == joiner
            });
        }
    }
    go.ctl(&cluster.members[2], "put together x");
    wait("matching KV hashes", || {
        cluster.members.iter().all(|member| go.hash_kv(member) == go.hash_kv(&cluster.members[2]))
    });
}
