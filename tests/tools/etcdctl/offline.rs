//! `etcdutl` on the data directories of Quorate and Go etcd.

use super::Shell;
use crate::support::{Cluster, Kind, signal, skip, wait};
use rustix::process::Signal;
use std::process::Command;

#[test]
fn offline_commands_preserve_the_data_of_both_formats() {
    let mut cluster = Cluster::start(&[Kind::Quorate]);
    let shell = Shell::new(&cluster.endpoints());
    let member = &mut cluster.members[0];
    std::os::unix::fs::symlink(member.data_dir(), shell.dir.path().join("d"))
        .expect("create symlink");
    shell.run(
        "for key in a b a c; do etcdctl put $key 1; done; etcdctl del b; etcdctl compaction 4",
    );
    let online = || shell.run("etcdctl endpoint hashkv | cut -d ' ' -f 2");
    let offline = || shell.run("etcdutl hashkv d/member/snap/db | cut -d ' ' -f 1");
    let hash = online();
    for command in ["defrag --data-dir d", "hashkv d/member/snap/db"] {
        shell.assert_fails(
            &format!("etcdutl --timeout 1ms {command}"),
            "in use by a running member",
        );
    }
    signal(member.pid(), Signal::TERM);
    wait("the member to exit", || member.has_exited());

    assert!(shell.run("etcdutl defrag --data-dir d 2>&1").contains("was not changed"));
    shell.assert_fails(
        "etcdutl migrate --data-dir d --target-version 3.5 --force",
        "quorate to-etcd",
    );
    assert_eq!(offline(), hash);

    shell.run("quorate to-etcd d && chmod 640 d/member/snap/db");
    let files = || shell.run("stat -c '%n %a %s' d/member/snap/*");
    let dense = files();
    shell
        .assert_fails("flock d/member/snap/db etcdutl --timeout 1ms defrag --data-dir d", "in use");
    shell.run("truncate -s +1M d/member/snap/db && etcdutl defrag --data-dir d");
    assert_eq!(files(), dense);
    shell.assert_fails(
        "etcdutl migrate --data-dir d --target-version 3.9",
        r#"version "3.9.0" is not supported"#,
    );
    for (target, version) in [("3.5", ""), ("3.7", "3.7.0"), ("3.6", "3.6.0")] {
        shell.run(&format!("etcdutl migrate --data-dir d --target-version {target}"));
        assert_eq!(
            shell.run("etcdutl snapshot status d/member/snap/db | cut -d , -f 2,3,5"),
            format!(" 6, 2, {version}\n")
        );
    }
    assert_eq!(offline(), hash);
    member.spawn();
    member.wait_healthy();
    assert_eq!(online(), hash);
}

#[test]
fn defrag_preserves_the_group_of_the_file() {
    if !rustix::process::geteuid().is_root() {
        return skip("changing a file's group needs root");
    }
    let mut cluster = Cluster::start(&[Kind::Quorate]);
    let shell = Shell::new(&cluster.endpoints());
    let member = &mut cluster.members[0];
    std::os::unix::fs::symlink(member.data_dir(), shell.dir.path().join("d"))
        .expect("create symlink");
    shell.run("etcdctl put a 1");
    signal(member.pid(), Signal::TERM);
    wait("the member to exit", || member.has_exited());

    shell.run("quorate to-etcd d && chgrp 1 d/member/snap/db");
    let group_and_size = || shell.run("stat -c '%g %s' d/member/snap/db");
    let dense = group_and_size();
    shell.run("truncate -s +1M d/member/snap/db && etcdutl defrag --data-dir d");
    assert_eq!(group_and_size(), dense);
}

/// In the shared directory, the commands attempt a chmod for each file.
#[test]
fn outputs_are_private_on_a_volume_that_refuses_chmod() {
    if !Command::new("strace").arg("true").output().is_ok_and(|output| output.status.success()) {
        return skip("strace is not installed, or may not trace");
    }
    let cluster = Cluster::start(&[Kind::Quorate]);
    let shell = Shell::new(&cluster.endpoints());
    shell.run("mkdir -m 755 private && mkdir -m 2777 shared");

    let strace = "umask 022 && strace -f --seccomp-bpf -qq -o /dev/null -e trace=/chmod -e \
         inject=/chmod:error=EPERM";
    for (volume, excluded) in [("private", "077"), ("shared", "007")] {
        shell.run(&format!(
            "touch {volume}/saved.part && {strace} etcdctl snapshot save {volume}/saved"
        ));
        shell.run(&format!(
            "{strace} etcdutl snapshot restore {volume}/saved --data-dir {volume}/d"
        ));
        shell.run(&format!("{strace} quorate to-etcd {volume}/d"));
        shell.run(&format!("{strace} etcdutl defrag --data-dir {volume}/d"));
        assert_eq!(shell.run(&format!("find {volume} -mindepth 1 -perm /{excluded}")), "");
    }
}
