//! `quorate pod`, with a network namespace for each pod. `cargo xtask prove chart` runs it under
//! Kubernetes.

mod identity;
mod stateful_set;

use crate::support::{network, quorate_binary, stderr_text, wait};
use stateful_set::{HOSTS, Product, StatefulSet};
use std::fs;
use std::net::TcpStream;
use std::process::Command;

fn membership_follows_the_pods(product: Product, is_secure: bool) {
    let mut set = StatefulSet::new(product, is_secure);
    set.set_size(3);
    set.start(0);
    set.start(1);
    set.wait_for_status("waiting for a response from pod-2");
    // Idle connections do not keep the port from responding.
    let _idle: Vec<_> = (0..300).map(|_| TcpStream::connect((HOSTS[0], 2390)).unwrap()).collect();
    let status = String::from_utf8(set.command(0, &["status"]).stdout).unwrap();
    assert!(status.starts_with("pod-0  not ready"), "{status}");
    set.start(2);
    set.wait_ready(3);
    set.write(0, "first");

    // An empty pod 0 joins, and does not bootstrap.
    set.lose_volume(0);
    set.start(0);
    set.wait_ready(3);
    set.write(1, "second");

    set.set_size(1);
    assert!(set.command(0, &["wait", "--timeout", "60s"]).status.success());
    set.stop(1);
    set.stop(2);
    set.write(0, "alone");

    // The retained volumes have the data of removed members.
    set.set_size(3);
    set.start(1);
    set.start(2);
    set.wait_ready(3);
    set.assert_has(&["first", "second", "alone"]);
    let refused = set.command(2, &["recover", "--yes"]);
    assert!(
        !refused.status.success() && stderr_text(&refused).contains("has a quorum"),
        "{}",
        stderr_text(&refused)
    );

    set.lose_volume(0);
    set.lose_volume(1);
    set.start(0);
    set.wait_for_status("pod-2  not ready: waiting for a leader; no response from pod-1");
    assert!(
        stderr_text(&set.command(2, &["recover", "--yes"]))
            .contains("pod-1 does not report its data")
    );
    let plan = set.command(2, &["recover", "--lost", "pod-1"]);
    assert!(plan.status.success(), "{}", stderr_text(&plan));
    set.start(1);
    set.wait_for_status("run `quorate pod recover` in pod-2");
    let recovered = set.command(2, &["recover", "--yes"]);
    assert!(recovered.status.success(), "{}", stderr_text(&recovered));
    set.wait_ready(3);
    set.assert_has(&["first", "second", "alone"]);
}

#[test]
fn etcd_membership_follows_the_pods() {
    network::run(&HOSTS, || membership_follows_the_pods(Product::Etcd, true));
}

#[test]
fn zookeeper_membership_follows_the_pods() {
    network::run(&HOSTS, || membership_follows_the_pods(Product::ZooKeeper, false));
}

fn surplus_pod_turns_unready_while_it_serves(product: Product) {
    let set = StatefulSet::ready(product, 2);
    set.set_size(1);
    set.wait_for_status("pod-1  not ready: leaving the Service");
    set.write(1, "draining");
    assert!(set.status().contains("leader of 2 voters"));
    if product == Product::Etcd {
        // An open connection would outlast the Service's endpoint, and get errors from the removed
        // member.
        wait("the client port to close", || TcpStream::connect((HOSTS[1], 2379)).is_err());
        assert!(!fs::read_to_string(set.path("1.log")).unwrap().contains("permanently removed"));
    }
    assert!(set.command(0, &["wait", "--timeout", "60s"]).status.success());
}

#[test]
fn surplus_etcd_pod_turns_unready_while_it_serves() {
    network::run(&HOSTS, || surplus_pod_turns_unready_while_it_serves(Product::Etcd));
}

#[test]
fn surplus_zookeeper_pod_turns_unready_while_it_serves() {
    network::run(&HOSTS, || surplus_pod_turns_unready_while_it_serves(Product::ZooKeeper));
}

#[test]
fn vanished_etcd_learner_does_not_block_another_pod() {
    network::run(&HOSTS, || {
        let mut set = StatefulSet::ready(Product::Etcd, 1);
        // The learner must not catch up before it is killed.
        network::block_port(HOSTS[1], 2380);
        set.set_size(3);
        set.start(1);
        wait("the learner's addition", || {
            fs::read_to_string(set.path("0.log")).unwrap().contains("membership change: add")
        });
        set.kill(1);

        set.start(2);
        set.wait_for_status("to add it; pod-1.members must catch up first");
        set.wait_for_status("pod-2  ready");
        set.write(2, "joined");
    });
}

fn new_cluster_restores_a_backup(product: Product) {
    let mut set = StatefulSet::new(product, false);
    let archive = set.path("archive");
    set.set_size(2);
    set.backup = Some(archive.clone());
    set.start(0);
    set.start(1);
    set.wait_ready(2);
    set.write(0, "saved");
    let verify = || {
        Command::new(quorate_binary())
            .args(["backup", "verify"])
            .arg(&archive)
            .output()
            .unwrap()
            .status
    };
    wait("a base snapshot", || verify().success());
    // A stopping member uploads its last writes.
    for ordinal in [0, 1] {
        set.stop(ordinal);
        set.lose_volume(ordinal);
    }
    set.backup = None;
    set.restore = Some(archive);
    set.start(0);
    set.start(1);
    set.wait_ready(2);
    set.write(0, "later");
    // The setting stays in the chart's values.
    set.stop(0);
    set.start(0);
    set.wait_ready(2);
    set.assert_has(&["saved", "later"]);
    if product == Product::ZooKeeper {
        let epoch = fs::read_to_string(set.path("1/data/version-2/currentEpoch")).unwrap();
        assert!(epoch.parse::<u64>().unwrap() > 1000, "epoch {epoch} may have been used");
    }
}

#[test]
fn etcd_pods_restore_a_backup() {
    network::run(&HOSTS[..2], || new_cluster_restores_a_backup(Product::Etcd));
}

#[test]
fn zookeeper_pods_restore_a_backup() {
    network::run(&HOSTS[..2], || new_cluster_restores_a_backup(Product::ZooKeeper));
}

#[test]
fn pod_restores_the_given_point_and_timeline() {
    network::run(&HOSTS[..1], || {
        let mut set = StatefulSet::new(Product::Etcd, false);
        let archive = set.path("archive");
        set.set_size(1);
        set.backup = Some(archive.clone());
        set.start(0);
        set.wait_ready(1);
        set.write(0, "revision-2");
        let verify = || {
            Command::new(quorate_binary())
                .args(["backup", "verify"])
                .arg(&archive)
                .output()
                .unwrap()
                .status
        };
        wait("a base snapshot", || verify().success());
        set.write(0, "revision-3");
        set.write(0, "revision-4");
        set.stop(0);
        set.lose_volume(0);

        set.backup = None;
        set.restore = Some(archive);
        set.variables = vec![("QUORATE_POD_RESTORE_TIMELINE", "7")];
        set.start(0);
        wait("the rejection", || {
            fs::read_to_string(set.path("0.log")).unwrap().contains("the archive has no timeline 7")
        });
        set.kill(0);

        set.variables =
            vec![("QUORATE_POD_RESTORE_TIMELINE", "1"), ("QUORATE_POD_RESTORE_TO_POINT", "3")];
        set.start(0);
        set.wait_ready(1);
        let keys =
            String::from_utf8(set.client(0, true, &["get", "--prefix", "/"]).stdout).unwrap();
        assert!(keys.contains("revision-3") && !keys.contains("revision-4"), "{keys}");

        // Revision 4 is not used again.
        let lost = set.client(0, true, &["get", "/", "--rev", "4"]);
        assert!(stderr_text(&lost).contains("compacted"), "{}", stderr_text(&lost));
        let log = fs::read_to_string(set.path("0.log")).unwrap();
        assert!(
            log.lines()
                .any(|line| line.contains("restored revision 3 at")
                    && line.contains("on timeline 1")),
            "{log}"
        );
    });
}

#[test]
fn leftover_restore_point_discards_no_later_write() {
    network::run(&HOSTS[..1], || {
        let mut set = StatefulSet::new(Product::Etcd, false);
        let archive = set.path("archive");
        let backup = |args: &[&str]| {
            Command::new(quorate_binary()).arg("backup").args(args).arg(&archive).output().unwrap()
        };
        let wait_for_ranges = |count| {
            wait("a base snapshot", || {
                let listing = serde_json::from_slice::<serde_json::Value>(
                    &backup(&["list", "--json"]).stdout,
                );
                listing.is_ok_and(|listing| {
                    listing["ranges"].as_array().is_some_and(|ranges| ranges.len() == count)
                })
            });
        };
        set.set_size(1);
        set.backup = Some(archive.clone());
        set.variables = vec![("ETCD_BACKUP_INTERVAL", "1s")];

        for (ranges, key) in [(1, "original"), (2, "restored")] {
            set.start(0);
            set.wait_ready(1);
            set.write(0, key);
            wait_for_ranges(ranges);
            set.write(0, &format!("after-{key}"));
            // A stopping member uploads its last writes.
            set.stop(0);
            set.lose_volume(0);

            set.restore = Some(archive.clone());
            set.variables =
                vec![("ETCD_BACKUP_INTERVAL", "1s"), ("QUORATE_POD_RESTORE_TO_POINT", "3")];
        }

        set.start(0);
        set.wait_ready(1);
        set.assert_has(&["original", "after-original", "restored", "after-restored"]);
    });
}

#[test]
fn zookeeper_pod_rejects_a_membership_that_java_may_have_changed() {
    network::run(&HOSTS[..1], || {
        let mut set = StatefulSet::new(Product::ZooKeeper, false);
        set.set_size(1);
        set.start(0);
        set.wait_ready(1);
        set.stop(0);
        for file in ["acceptedEpoch", "currentEpoch"] {
            fs::write(set.path("0/data/version-2").join(file), "9").unwrap();
        }
        set.set_size(3);
        set.start(0);
        wait("the rejection", || {
            fs::read_to_string(set.path("0.log")).unwrap().contains("scale to the earlier size")
        });
    });
}

#[test]
fn conflicting_settings_are_rejected() {
    let root = tempfile::tempdir().unwrap();
    fs::write(root.path().join("servers.cfg"), "dataDir=data\nserver.1=a:1:2\n").unwrap();
    fs::write(
        root.path().join("log.cfg"),
        "dataDir=data\ndataLogDir=log\ninitLimit=5\nsyncLimit=2\n",
    )
    .unwrap();
    fs::write(root.path().join("size"), "\u{feff}12\r\n").unwrap();
    for (arguments, expected) in [
        (
            "etcd --size 3 --dir pod -- --initial-cluster-state=new",
            "--initial-cluster-state is not supported",
        ),
        ("etcd --size 3 --dir pod -- --force-new-cluster", "--force-new-cluster is not supported"),
        ("etcd --size 3 --dir e/pod -- --data-dir=e", "outside that directory"),
        ("etcd --size 3 --dir pod --root-password-file absent", "cannot read the root password"),
        ("etcd --size 3 --dir pod --restore-to-point 0x1f", "--restore-from"),
        ("etcd --size 3 --dir pod --restore-timeline 1", "--restore-from"),
        (
            "etcd --size 3 --dir pod --restore-from a --restore-to-point 1e+06",
            "expected a revision",
        ),
        (
            "etcd --size 3 --dir pod --restore-from a --restore-to-point 1 --restore-to-time now",
            "cannot be used with",
        ),
        ("etcd --size-file size --dir pod", "invalid size \"12\""),
        ("etcd --size-file absent --dir pod", "write the desired size into it"),
        ("zookeeper --size 3 --dir pod servers.cfg", "server.1 is not supported"),
        ("zookeeper --size 3 --dir pod log.cfg", "dataLogDir is not supported"),
    ] {
        let mut command = Command::new(quorate_binary());
        command
            .arg("pod")
            .args(arguments.split(' '))
            .envs([("QUORATE_POD_NAME", "pod-0"), ("QUORATE_POD_SERVICE", "localhost")]);
        let output = command.current_dir(root.path()).output().unwrap();
        assert!(
            !output.status.success() && stderr_text(&output).contains(expected),
            "{arguments}: {}",
            stderr_text(&output)
        );
    }
}
