//! Members that have lost their disks start no empty cluster while the archive has their data.

use super::with_directory;
use crate::harness::checkers::backup;
use crate::harness::{Cluster, Product, for_both_products};
use crate::support::wait;
use std::fs;

for_both_products! {
    only_member_does_not_start_empty,
}

fn only_member_does_not_start_empty(product: Product) {
    let mut cluster = Cluster::start(with_directory(product, 1));
    backup::write(&cluster, 1);
    wipe(&mut cluster, &[0]);

    cluster.spawn(&[0]);
    cluster.wait_for_exit(&[0]);
    assert!(cluster.log(0).contains("quorate backup restore"), "{}", cluster.log(0));

    let other = tempfile::tempdir().unwrap();
    cluster.members.configure(
        0,
        product.select("--backup-url", "quorate.backup.url"),
        other.path().to_str().unwrap(),
    );
    cluster.start_all();
}

#[test]
fn wiped_zookeeper_majority_elects_only_a_server_with_data() {
    let mut cluster = Cluster::start(with_directory(Product::ZooKeeper, 3));
    backup::write(&cluster, 1);
    let survivor = cluster.leader();
    let wiped = cluster.all_but(&[survivor]);
    cluster.kill(&[survivor]);
    wipe(&mut cluster, &wiped);

    cluster.spawn(&wiped);
    for &member in &wiped {
        wait("the warning", || {
            cluster.log(member).contains("votes only for a server that has data")
        });
    }
    wait("the verdict", || {
        let status = cluster.status(&wiped);
        ["no_leader", "the backup archive", "quorate backup restore", "quorate.accept-loss"]
            .iter()
            .all(|it| status.contains(it))
    });

    cluster.start_all();
    backup::write(&cluster, 1);
    backup::latest(&cluster).unwrap();
}

#[test]
fn wiped_zookeeper_ensemble_starts_empty_if_the_loss_is_accepted() {
    let mut cluster = Cluster::start(with_directory(Product::ZooKeeper, 3));
    backup::write(&cluster, 1);
    wipe(&mut cluster, &[0, 1, 2]);

    for member in 0..3 {
        fs::write(cluster.members.dir(member).join("quorate.accept-loss"), "").unwrap();
    }
    cluster.start_all();
}

fn wipe(cluster: &mut Cluster, members: &[usize]) {
    cluster.kill(members);
    for &member in members {
        let dir = cluster.members.dir(member);
        fs::remove_dir_all(&dir).unwrap();
        if cluster.product == Product::ZooKeeper {
            fs::create_dir(&dir).unwrap();
            fs::write(dir.join("myid"), (member + 1).to_string()).unwrap();
        }
    }
}
