//! Recovery from quorum loss with one surviving member: `quorate recover` and
//! `--force-new-cluster`.

use crate::support::{
    Addresses, Cluster, Kind, Member, free_ports, quorate_binary, signal, stderr_text, wait,
};
use rustix::process::Signal;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::SystemTime;

fn quorate(args: &[&str]) -> Output {
    Command::new(quorate_binary()).args(args).output().expect("run quorate")
}

/// Runs a client command that must succeed, and returns its stdout.
fn client(member: &Member, line: &str) -> String {
    let output = quorate(
        &[&line.split(' ').collect::<Vec<_>>()[..], &["--endpoints", &member.client]].concat(),
    );
    assert!(output.status.success(), "{line}: {}", stderr_text(&output));
    String::from_utf8(output.stdout).expect("UTF-8 output")
}

fn recover(member: &Member, extra_args: &[&str]) -> String {
    let dir = member.data_dir().display().to_string();
    let output = quorate(&[&["recover", &dir], extra_args].concat());
    assert!(output.status.success(), "{}", stderr_text(&output));
    String::from_utf8(output.stdout).expect("UTF-8 output")
}

fn member_names(member: &Member) -> Vec<String> {
    let response: Value =
        serde_json::from_str(&client(member, "member list -w json")).expect("valid JSON");
    let names = response["members"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|member| member["name"].as_str().unwrap_or("").to_owned());
    names.collect()
}

/// The modification time and contents of everything under `path`.
fn files(path: &Path) -> Vec<(PathBuf, SystemTime, Vec<u8>)> {
    let modified = path.metadata().and_then(|metadata| metadata.modified()).expect("read metadata");
    let children = path
        .read_dir()
        .into_iter()
        .flatten()
        .flat_map(|entry| files(&entry.expect("list directory").path()));
    children.chain([(path.to_owned(), modified, std::fs::read(path).unwrap_or_default())]).collect()
}

#[test]
fn single_survivor_recovers_from_quorum_loss() {
    let mut cluster = Cluster::start(&[Kind::Quorate; 3]);
    client(&cluster.members[0], "put key value");
    // Wait until each member has applied the put locally.
    for member in &cluster.members {
        wait("the put to be applied", || {
            member.status().is_some_and(|status| status.revision == 2)
        });
    }
    let id = cluster.members[0].status().expect("member reports status").id;
    cluster.kill_all();

    // An incorrect `--wal-dir` is rejected and left empty.
    let empty_dir = tempfile::tempdir().expect("create temp dir");
    let dir = cluster.members[0].data_dir().display().to_string();
    for command in ["recover", "to-etcd"] {
        let output =
            quorate(&[command, &dir, &format!("--wal-dir={}", empty_dir.path().display())]);
        assert!(
            !output.status.success() && stderr_text(&output).contains("omit --wal-dir"),
            "{}",
            stderr_text(&output)
        );
        assert!(std::fs::read_dir(&empty_dir).expect("list directory").next().is_none());
    }
    let before = files(Path::new(&dir));
    let stdout = recover(&cluster.members[0], &[]);
    assert!(files(Path::new(&dir)) == before, "a preview modified the directory");
    for expected in [
        "m1 is member",
        "m2 (",
        "m3 (",
        "Recovery loses any writes",
        "Nothing was changed",
        "--yes",
    ] {
        assert!(stdout.contains(expected), "{stdout}");
    }
    let stdout = recover(&cluster.members[0], &["--yes"]);
    assert!(stdout.contains("m1 is now the only member"), "{stdout}");
    assert!(recover(&cluster.members[0], &[]).contains("already"));
    cluster.members[0].spawn();
    cluster.members[0].wait_healthy();
    let first = &cluster.members[0];
    assert!(client(first, "get key").contains("value"));
    assert_eq!(
        (member_names(first), first.status().expect("member reports status").id),
        (vec!["m1".to_owned()], id)
    );
    assert!(
        first.status().expect("member reports status").revision > 1000,
        "the revisions of lost writes must be skipped"
    );
    assert!(client(first, "get key --rev 2").contains("value"));
    client(first, "put after x");
    let seen = first.status().expect("member reports status").revision;

    // Recover m3 with the flag instead. A returning member of the old cluster must not affect
    // either new cluster.
    cluster.members[2].set_flag("--force-new-cluster", Some(Path::new("true")));
    cluster.members[0].kill();
    cluster.members[2].spawn();
    cluster.members[2].wait_healthy();
    for index in [0, 1] {
        cluster.members[index].spawn();
    }
    assert_eq!(member_names(&cluster.members[2]), ["m3"]);
    assert!(client(&cluster.members[2], "get key").contains("value"));
    assert!(cluster.members[2].status().expect("member reports status").revision > seen);
    wait("m2 to detect the history mismatch", || {
        cluster.members[1].log_contains(&["has a different history of this cluster"])
    });
    assert!(client(&cluster.members[0], "get after").contains('x'));
    cluster.members[1].kill();

    // A new member catches up from the recovered one.
    let joiner = cluster.joiner(Kind::Quorate);
    let name = cluster.members[joiner].name.clone();
    let peer = cluster.members[joiner].peer.clone();
    client(&cluster.members[0], &format!("member add {name} --peer-urls {peer}"));
    let initial = format!("m1={},{name}={peer}", cluster.members[0].peer);
    cluster.members[joiner].set_flag("--initial-cluster", Some(Path::new(&initial)));
    cluster.members[joiner].spawn();
    let joined = &cluster.members[joiner];
    wait("the new member to become a voter", || {
        quorate(&["get", "after", "--endpoints", &joined.client]).stdout.starts_with(b"after")
    });
}

#[test]
fn member_that_may_be_partitioned_sends_a_snapshot_only_on_request() {
    let mut cluster = Cluster::start_with(&[Kind::Quorate; 3], &["--election-timeout=500"], &[]);
    cluster.members[1..].iter().for_each(|member| signal(member.pid(), Signal::STOP));
    wait("the quorum loss", || {
        cluster.members[0].status().is_some_and(|status| status.leader == 0)
    });

    let file = cluster.members[0].data_dir().with_extension("db");
    let endpoint = cluster.members[0].client.clone();
    let save = |consistency| {
        let output = quorate(&[
            "snapshot",
            "save",
            file.to_str().expect("UTF-8 path"),
            "--endpoints",
            &endpoint,
            consistency,
        ]);
        (output.status.success(), stderr_text(&output))
    };
    let (is_saved, message) = save("--consistency=l");
    assert!(!is_saved && !file.exists() && message.contains("--consistency s"), "{message}");
    let (is_saved, message) = save("--consistency=s");
    assert!(is_saved && message.contains("may lack writes"), "{message}");

    // Members that refuse connections have no quorum either.
    cluster.members[1..].iter_mut().for_each(Member::kill);
    wait("the survivor's snapshot", || save("--consistency=l").0);
}

/// The cluster was rebuilt under the same names. A host of the old cluster returns at another
/// address, and dials its former peer.
#[test]
fn host_of_an_abandoned_cluster_does_not_disconnect_its_successor() {
    let mut old = Cluster::start(&[Kind::Quorate; 2]);
    let urls: Vec<String> =
        free_ports(2).iter().map(|port| format!("http://127.0.0.1:{port}")).collect();
    // Give the move a higher log index than the new cluster reaches.
    for _ in 0..10 {
        client(&old.members[1], "put key old");
    }
    let id = old.members[1].status().expect("member reports status").id;
    client(&old.members[1], &format!("member update {id:x} --peer-urls {}", urls[1]));
    client(&old.members[1], "put key moved");
    old.kill_all();
    let addresses: Vec<_> =
        old.members.iter().map(|it| Addresses::plain(it.client.clone(), it.peer.clone())).collect();
    let mut new = Cluster::assemble(&[Kind::Quorate; 2], &addresses, &[], &[]);
    new.members.iter_mut().for_each(Member::spawn);
    new.wait_healthy();
    let disconnections = || new.members[0].log_text().matches("peer became inactive").count();
    let before = disconnections();

    old.members[1].set_flag("--listen-client-urls", Some(Path::new(&urls[0])));
    old.members[1].set_flag("--listen-peer-urls", Some(Path::new(&urls[1])));
    old.members[1].spawn();
    for member in [&new.members[0], &old.members[1]] {
        wait("the history mismatch", || {
            member.log_contains(&["has a different history of this cluster"])
        });
    }
    client(&new.members[1], "put key value");
    assert_eq!(disconnections(), before, "{}", new.members[0].log_text());

    // m1 must still have the successor's address.
    new.members[1].kill();
    new.members[1].spawn();
    new.wait_healthy();
    assert!(!new.members[0].log_contains(&[&urls[1]]), "{}", new.members[0].log_text());
}

#[test]
fn recover_rejects_dir_without_member() {
    let dir = tempfile::tempdir().expect("create temp dir");
    for path in [dir.path().to_owned(), dir.path().join("m1")] {
        let output = quorate(&["recover", path.to_str().expect("UTF-8 path")]);
        assert!(
            !output.status.success()
                && stderr_text(&output).contains("contains no Quorate member data"),
            "{}",
            stderr_text(&output)
        );
    }
    assert!(!dir.path().join("m1").exists());
}
