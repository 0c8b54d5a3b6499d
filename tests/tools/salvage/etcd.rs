//! Salvage of an etcd member.

use super::{assert_rejected_while_running, output_of, overwrite, run, salvage};
use crate::support::{Cluster, Kind, Member, quorate_binary, signal, stderr_text, wait};
use rustix::process::Signal;
use serde_json::json;
use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// Returns the output of a client command, including its errors.
fn client(member: &Member, arguments: &[&str], input: &str) -> String {
    let mut command = Command::new(quorate_binary());
    command.args(arguments).args(["--endpoints", &member.client]);
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    String::from_utf8_lossy(&output.stdout).into_owned() + &stderr_text(&output)
}

/// Each value is padded, so that damage to a block does not reach all of them.
fn put(member: &Member, key: &str, value: &str) {
    assert_eq!(client(member, &["put", key, &format!("{value:3000}")], ""), "OK\n");
}

fn values(member: &Member, flags: &[&str]) -> String {
    let output =
        client(member, &[&["get", "", "--prefix", "--print-value-only"], flags].concat(), "");
    output.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn stop(member: &mut Member) -> PathBuf {
    signal(member.pid(), Signal::TERM);
    wait("the member to stop", || member.has_exited());
    member.data_dir()
}

fn start_salvaged(member: &mut Member) {
    let dir = member
        .data_dir()
        .with_extension("")
        .with_file_name(format!("copy-{}", member.log_text().len()));
    fs::rename(output_of(&member.data_dir()), &dir).unwrap();
    member.set_flag("--data-dir", Some(&dir));
    member.spawn();
    member.wait_healthy();
}

/// A running member whose first values are no longer in its WAL.
fn compacted_member() -> Cluster {
    let mut cluster = Cluster::start(&[Kind::Quorate]);
    let member = &mut cluster.members[0];
    for (key, value) in [("a", "first-a"), ("b", "first-b"), ("a", "second-a"), ("c", "first-c")] {
        put(member, key, value);
    }
    let id = member.status().unwrap().id;
    assert_rejected_while_running(&member.data_dir());
    // The complete WAL replaces the data file.
    fs::remove_dir_all(stop(member).join("member/snap/db")).unwrap();
    salvage(&member.data_dir(), &[], 0);
    start_salvaged(member);
    assert_ne!(member.status().unwrap().id, id);
    assert!(
        values(member, &["--rev=6"]).contains("compacted"),
        "the next revisions must be skipped"
    );
    cluster
}

/// Runs `write` and stops the member, with the new writes only in its WAL.
fn write_unflushed(member: &mut Member, write: impl FnOnce(&Member)) -> PathBuf {
    let file = stop(member).join("member/snap/db/manifest");
    let flushed = fs::read(&file).unwrap();
    member.spawn();
    member.wait_healthy();
    write(member);
    member.kill();
    fs::write(file, flushed).unwrap();
    member.data_dir()
}

#[test]
fn lost_value_is_listed_and_not_replaced_by_an_earlier_one() {
    let mut cluster = compacted_member();
    let member = &mut cluster.members[0];
    let dir = write_unflushed(member, |member| {
        put(member, "d", "first-d");
        assert!(
            client(member, &["txn"], "value(\"a\") > \"second\"\n\nput c then\n\nput c else\n\n")
                .contains("SUCCESS")
        );
    });
    overwrite(&dir, "second-a", "garbage!");
    assert_eq!(run("verify", &dir, &[]).1["damage"][0]["component"], "data_file");
    let mut restore = Command::new(quorate_binary());
    let refusal =
        restore.arg("restore").arg(&dir).arg("--data-dir").arg(output_of(&dir)).output().unwrap();
    assert!(stderr_text(&refusal).contains("quorate salvage"), "{refusal:?}");
    let losses = salvage(&dir, &[], 1);
    assert_eq!(losses["lost_revisions"], json!([{"revision": 4, "key": "a"}]));
    assert_eq!([&losses["lost_keys"], &losses["uncertain_keys"]], [&json!(["a"]), &json!(["c"])]);
    start_salvaged(member);
    assert_eq!(values(member, &[]), "first-b first-c first-d");
    assert!(member.status().unwrap().revision > 7);
}

#[test]
fn redundant_data_is_recovered_and_lost_history_is_compacted() {
    let mut cluster = compacted_member();
    let member = &mut cluster.members[0];
    put(member, "d", "first-d");
    let dir = stop(member);
    assert_eq!(run("verify", &dir, &[]).0, 0);
    // The manifest's header, and its last commit, which the WAL repeats.
    let file = dir.join("member/snap/db/manifest");
    let intact = fs::read(&file).unwrap();
    for lost in [0..512, intact.len() - 20..intact.len()] {
        let mut corrupt = intact.clone();
        corrupt[lost].fill(0);
        fs::write(&file, corrupt).unwrap();
        assert_eq!(run("verify", &dir, &[]).0, 1);
        assert_eq!(salvage(&dir, &[], 0)["keys"], 4);
    }
    fs::write(file, intact).unwrap();
    fs::remove_file(dir.join("member/quorate")).unwrap();
    // A flipped bit, a value that is also in the WAL, and an overwritten value.
    for (from, to) in [("first-b", "First-b"), ("first-d", "garbage"), ("first-a", "garbage")] {
        overwrite(&dir.join("member/snap"), from, to);
    }
    assert_eq!(salvage(&dir, &[], 1)["lost_revisions"], json!([{"revision": 2, "key": "a"}]));
    start_salvaged(member);
    assert_eq!(values(member, &[]), "second-a first-b first-c first-d");
    assert_eq!(values(member, &["--rev=4"]), "second-a first-b");
    assert!(values(member, &["--rev=3"]).contains("compacted"));
}

#[test]
fn wal_names_a_key_that_is_lost_together_with_its_index_row() {
    let mut cluster = compacted_member();
    put(&cluster.members[0], "unique-key", "value");
    let dir = stop(&mut cluster.members[0]);
    overwrite(&dir.join("member/snap"), "unique-key", "0123456789");
    let losses = salvage(&dir, &[], 1);
    assert_eq!(
        [&losses["lost_keys"], &losses["lost_writes"][0]["unit"]],
        [&json!(["unique-key"]), &json!("revision")]
    );
}

#[test]
fn gap_in_separate_wal_makes_earlier_keys_and_auth_uncertain() {
    let mut cluster = compacted_member();
    let member = &mut cluster.members[0];
    let wal = member.data_dir().with_file_name("wal");
    member.set_flag("--wal-dir", Some(&wal));
    let dir = write_unflushed(member, |member| {
        put(member, "a", "third-a");
        put(member, "b", "second-b");
        for command in ["user add root:secret", "user grant-role root root", "auth enable"] {
            client(member, &command.split(' ').collect::<Vec<_>>(), "");
        }
    });
    let flag = &format!("--wal-dir={}", wal.display());
    assert!(salvage(&dir, &[], 2).to_string().contains("--wal-dir"));
    salvage(&dir, &[flag], 0);
    overwrite(&wal, "third-a", "garbage");
    assert!(salvage(&dir, &[flag], 2).to_string().contains("--allow-auth-loss"));
    let losses = salvage(&dir, &[flag, "--allow-auth-loss"], 1);
    assert_eq!(losses["uncertain_keys"], json!(["a", "c"]));
    member.set_flag("--wal-dir", None);
    start_salvaged(member);
    assert!(!values(member, &[]).contains("first-c"));
    assert_eq!(values(member, &["--user=root:secret"]), "second-a second-b first-c");
}
