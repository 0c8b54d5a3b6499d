//! A restore names its timeline, starts above everything that the archive has had, and warns if it
//! misses the end.

use super::{archive_dir, with_directory};
use crate::harness::checkers::backup;
use crate::harness::{Cluster, Load, Product, Writer, damage, for_both_products};
use crate::support::zookeeper::succeeded;
use crate::support::{quorate_binary, stderr_text};
use serde_json::Value;
use std::fs;
use std::process::Command;

for_both_products! {
    second_restore_to_an_earlier_point_reuses_no_version,
    latest_warns_if_the_last_segments_are_missing,
}

fn second_restore_to_an_earlier_point_reuses_no_version(product: Product) {
    let mut cluster = Cluster::start(with_directory(product, 1));
    let early = backup::write(&cluster, 2);
    let early_ledger = cluster.ledger.fork();
    let late = backup::write(&cluster, 5);

    restore_as_printed(&mut cluster, late);
    let seen = backup::write(&cluster, 5);
    let between = backup::read(&cluster, &backup::to_version(product, late + 1000), false)
        .unwrap_err()
        .subject;
    assert!(
        between.contains("on timeline 1 and ") && between.ends_with("on timeline 2\n"),
        "{between}"
    );
    for (year, timeline) in [(2020, 1), (2999, 2)] {
        let outside = backup::read(&cluster, &format!("--to-time {year}-01-01T00:00:00Z"), false)
            .unwrap_err()
            .subject;
        assert!(outside.ends_with(&format!("on timeline {timeline}\n")), "{outside}");
    }

    cluster.ledger = early_ledger;
    restore_as_printed(&mut cluster, early);
    Writer::new(&cluster, 0, Load::LIGHT).write(1);
    assert!(
        cluster.ledger.last_version() > seen,
        "{} is not above {seen}",
        cluster.ledger.last_version()
    );
}

/// Replaces the only member's data, with the command that `quorate backup restore` prints.
fn restore_as_printed(cluster: &mut Cluster, version: u64) {
    cluster.stop(&[0]);
    let product = cluster.product;
    let data_dir = cluster.members.dir(0);
    fs::remove_dir_all(&data_dir).unwrap();

    let dir = tempfile::tempdir().unwrap();
    let target = backup::to_version(product, version);
    let mut restore = Command::new(quorate_binary());
    restore
        .args(["backup", "restore"])
        .arg(archive_dir(cluster))
        .args(target.split(' '))
        .current_dir(&dir);
    let text = succeeded("restore", &restore.output().unwrap());
    assert!(text.contains("on timeline 1 to snapshot"), "{text}");
    let printed = text.lines().find_map(|line| line.strip_prefix("  quorate ")).expect("a command");

    let json = backup::query(
        cluster,
        &format!("restore {target} --output {}", dir.path().join("second").display()),
    );
    assert!(json[product.select("bump_revision", "accepted_epoch")].is_u64(), "{json}");

    let arguments = if product == Product::Etcd {
        let member = &cluster.members.etcd().members[0];
        let rest = format!(
            "{}={1} --initial-advertise-peer-urls {1} --data-dir DIR",
            member.name, member.peer
        );
        printed.replace("NAME", &member.name).replace("...", &rest)
    } else {
        format!("{printed} && echo 1 > DIR/myid")
    };
    let script = format!("\"$0\" {}", arguments.replace("DIR", "\"$1\""));
    let mut shell = Command::new("sh");
    succeeded(
        &script,
        &shell
            .args(["-c", &script])
            .args([quorate_binary(), data_dir])
            .current_dir(&dir)
            .output()
            .unwrap(),
    );
    cluster.start_all();
}

fn latest_warns_if_the_last_segments_are_missing(product: Product) {
    let mut cluster = Cluster::start(with_directory(product, 1));
    let segments = archive_dir(&cluster).join("segments");
    let copied_end = backup::write(&cluster, 2);
    let copied = damage::files(&segments);
    backup::write(&cluster, 5);
    cluster.stop(&[0]);
    let lost_end = backup::wait_until_archived(&cluster);
    damage::files(&segments)
        .iter()
        .filter(|path| !copied.contains(path))
        .try_for_each(fs::remove_file)
        .unwrap();

    let dir = tempfile::tempdir().unwrap();
    let output = backup::run(
        &cluster,
        &format!("restore --latest --output {}", dir.path().join("snapshot").display()),
    );
    let json: Value = serde_json::from_str(&succeeded("restore", &output)).unwrap();
    let restored = backup::version_of(&json);
    assert!((copied_end..lost_end).contains(&restored), "{json}");

    let warning = json["warnings"][0].as_str().expect("a warning");
    assert!(stderr_text(&output).contains(warning));
    for version in [restored, lost_end] {
        assert!(
            warning.contains(
                &product.select(format!("revision {version} at"), format!("zxid {version:#x} at"))
            ),
            "{warning}"
        );
    }
}
