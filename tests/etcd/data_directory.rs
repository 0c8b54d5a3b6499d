//! Runbooks that treat `<data-dir>/member` as all of the data, and the data directories of earlier
//! releases.

use crate::support::{Cluster, Kind, Member, quorate_binary, signal, stderr_text, wait};
use rustix::process::Signal;
use std::process::{Command, Output};

/// Runs a shell script in the parent of the data directory `m1`.
fn try_shell(member: &Member, script: &str) -> Output {
    Command::new("sh")
        .args(["-ec", &format!("quorate() {{ \"$Q\" \"$@\"; }}\n{script}")])
        .current_dir(member.data_dir().parent().unwrap())
        .env("Q", quorate_binary())
        .env("RELEASES", concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/releases"))
        .env("ETCDCTL_ENDPOINTS", &member.client)
        .output()
        .unwrap()
}

fn shell(member: &Member, script: &str) -> String {
    let output = try_shell(member, script);
    assert!(output.status.success(), "{script}: {}", stderr_text(&output));
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

const UNPACK_FORMAT_3: &str =
    "rm -r m1; tar --no-same-owner -xf \"$RELEASES/etcd-b7e96573.tar.gz\"";

/// Stops the member, runs a script, and starts the member.
fn offline(member: &mut Member, script: &str) {
    signal(member.pid(), Signal::TERM);
    wait("the member to stop", || member.has_exited());
    shell(member, script);
    member.spawn();
    member.wait_healthy();
}

#[test]
fn member_dir_holds_all_data() {
    let mut cluster = Cluster::start(&[Kind::Quorate]);
    let member = &mut cluster.members[0];
    shell(
        member,
        "test -d m1/member/wal -a -d m1/member/snap; quorate put key saved; quorate snapshot save \
         backup.db; quorate put key cold",
    );
    for (runbook, value) in [
        (
            "cp -a m1/member copy; ! cp m1/member/snap/db db && cp -r m1/member/snap/db db; rm -r m1/member",
            "",
        ),
        ("rm -r m1; mkdir m1; cp -a copy m1/member", "cold"),
        (
            "quorate snapshot restore backup.db --data-dir new; rm -r m1/member; mv new/member m1",
            "saved",
        ),
        ("rm -r m1/member; quorate snapshot restore db --skip-hash-check --data-dir m1", "cold"),
        ("rm -r m1/member/*; mkdir m1/member/wal m1/member/snap", ""),
        ("rm -r m1/member; quorate restore copy --data-dir m1", "cold"),
    ] {
        offline(member, runbook);
        assert_eq!(shell(member, "quorate get key --print-value-only"), value, "{runbook}");
    }
}

fn revision(member: &Member) -> i64 {
    member.status().expect("member reports status").revision
}

#[test]
fn sole_member_on_a_copy_reuses_no_revision() {
    let mut cluster = Cluster::start(&[Kind::Quorate]);
    let member = &mut cluster.members[0];
    // After a crash, the write may be only in the WAL.
    shell(member, "quorate put key saved");
    member.kill();
    shell(member, "cp -a m1 copy; tar -cf copy.tar m1");
    member.spawn();
    member.wait_healthy();

    for runbook in [
        "rm -r m1; cp -a copy m1",
        "rm -r m1; tar -xf copy.tar",
        "rm m1/member/wal/*; cp -a copy/. m1",
    ] {
        shell(member, "quorate put key lost");
        let seen = revision(member);
        offline(member, runbook);

        assert!(revision(member) > seen, "{runbook}");
        assert_eq!(shell(member, "quorate get key --print-value-only"), "saved", "{runbook}");
        assert_eq!(
            shell(member, "quorate get key --rev 2 --print-value-only"),
            "saved",
            "{runbook}"
        );
        let lost = stderr_text(&try_shell(member, &format!("quorate get key --rev {seen}")));
        assert!(lost.contains("compacted"), "{runbook}: {lost}");
    }

    let before = revision(member);
    offline(member, "mv m1 old; mkdir m1; mv old/member m1");
    assert_eq!(revision(member), before, "a renamed directory is not a copy");
}

#[test]
fn one_of_several_members_skips_nothing_on_a_copy() {
    let mut cluster = Cluster::start(&[Kind::Quorate; 3]);
    let member = &mut cluster.members[0];
    offline(member, "mv m1 old; cp -a old m1");
    assert!(member.log_contains(&["only a sole member can skip revisions"]));
    assert_eq!(revision(member), 1);
}

#[test]
fn a_partial_backup_does_not_start_as_an_empty_member() {
    let mut cluster = Cluster::start(&[Kind::Quorate]);
    let member = &mut cluster.members[0];
    shell(member, "quorate snapshot save backup.db");
    member.kill();
    shell(member, "mv m1/member copy");
    for (runbook, error) in [
        ("echo placeholder > m1/member", "member is a file and holds no data"),
        ("mkdir m1/member; cp -a copy/snap m1/member", "but the rest is missing"),
        ("cp -a copy/* m1", "is a `member` directory"),
        ("cp -a copy m1/member; cp backup.db m1/member/snap/db", "member/snap/db/backup.db, which"),
        ("cp -a copy m1/member; cp -r copy/snap/db m1/member/snap/db", "member/snap/db/db, which"),
        (
            "cp -a copy m1/member; rm -r m1/member/snap/db; cp backup.db m1/member/snap/db",
            "member/snap/db, which does not match",
        ),
        (
            "tar -xf \"$RELEASES/etcd-25df464.tar.gz\"; cp -a copy m1/member",
            "contains data of two members",
        ),
    ] {
        shell(member, &format!("rm -r m1; mkdir m1; {runbook}"));
        member.spawn();
        wait(error, || member.has_exited());
        assert!(member.log_contains(&[error]), "{runbook}");
    }
}

/// tests/releases/README.md lists what the archives hold.
#[test]
fn old_data_dirs_are_migrated() {
    // A past rollback to 0.1.0 has left the old layout, with files of a later release.
    let rollback = "rm -rf member/quorate.reserve && mv member/snap/db member/snap/keyspace.data && mv \
         member/snap data && mv member/wal log && mv member/* . && rmdir member";
    let mut cluster = Cluster::start(&[Kind::Quorate]);
    let member = &mut cluster.members[0];
    let assert_complete = |member: &Member| {
        let read =
            |arguments: &str| shell(member, &format!("quorate get {arguments} --print-value-only"));
        assert_eq!(
            ["key", "key --rev 2", "leased", "unflushed"].map(read),
            ["second", "first", "x", "y"]
        );
        assert!(shell(member, "quorate lease list").contains("found 1 leases"));
    };
    for release in ["25df464", "4d11ca59", "4d11ca59-wal-dir", "b7e96573"] {
        let unpack = format!(
            "rm -rf m1 wal old; tar --no-same-owner -xf \"$RELEASES/etcd-{release}.tar.gz\""
        );
        let wal_dir = release.ends_with("wal-dir").then(|| member.data_dir().with_file_name("wal"));
        let copies = if wal_dir.is_some() { "old wal" } else { "old" };
        offline(member, &format!("{unpack}; mv m1 old; quorate restore {copies} --data-dir m1"));
        assert_complete(member);
        member.set_flag("--wal-dir", wal_dir.as_deref());
        for script in
            [unpack, format!("cd m1; {rollback}; test -d data/keyspace.data -a -f quorate")]
        {
            offline(member, &script);
            assert_complete(member);
            assert_eq!(shell(member, "ls -A m1"), "member");
        }
    }

    offline(member, &format!("{UNPACK_FORMAT_3}; cd m1; {rollback}; test -f data/keyspace.data"));
    assert_complete(member);
}

#[test]
fn leftover_force_new_cluster_is_ignored_on_upgrade() {
    let mut cluster = Cluster::start_with(&[Kind::Quorate], &["--force-new-cluster"], &[]);
    offline(
        &mut cluster.members[0],
        "rm -r m1; tar --no-same-owner -xf \"$RELEASES/etcd-4d11ca59.tar.gz\"",
    );
    assert!(cluster.members[0].log_contains(&["--force-new-cluster is ignored"]));
}
