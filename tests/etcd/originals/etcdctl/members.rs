//! Membership and snapshot commands.

use crate::etcd::originals::etcdctl::side::{Side, Step, compare_clusters_with, grant, step};
use std::path::Path;
use std::time::Duration;

/// Delay before the first membership change: etcd requires all members to have been connected for 5
/// s.
const RECONFIG_DELAY: Duration = Duration::from_secs(6);

/// `{L}`, `{A}` and `{B}` are the ids of the members.
fn members() -> Vec<Step> {
    vec![
        step("member"),
        step("member list"),
        step("member list -w table"),
        step("member list -w json"),
        step("member list -w fields"),
        step("member list --hex -w json"),
        step("--endpoints={2} member list"),
        step("member list x"),
        step("member add"),
        step("member add new"),
        step("member add new --peer-urls=nonsense"),
        step("member add new --peer-urls=http://127.0.0.1"),
        step("member add new more --peer-urls=http://127.0.0.1:1"),
        step("member add taken --peer-urls={peer}"),
        step("member add taken --peer-urls={peer} --learner"),
        grant("new", "member add new --peer-urls=http://127.0.0.1:1"),
        step("member list"),
        step("member promote {new}"),
        step("member update {new} --peer-urls=http://127.0.0.1:4"),
        step("member update {new} --peer-urls=http://127.0.0.1:5 -w json"),
        step("member list"),
        step("member remove {new}"),
        step("member remove {new}"),
        step("member list -w table"),
        grant(
            "learner",
            "member add learner --peer-urls=http://127.0.0.1:1,http://127.0.0.1:2 --learner",
        ),
        step("member list"),
        step("member list -w json"),
        step("member add second --peer-urls=http://127.0.0.1:3 --learner"),
        step("member promote {learner}"),
        step("member promote {learner} -w json"),
        step("member promote {A}"),
        step("member promote 1234"),
        step("member promote 0"),
        step("member promote zz"),
        step("member promote"),
        step("member update"),
        step("member update {learner}"),
        step("member update {learner} --peer-urls={peer}"),
        step("member update {learner} --peer-urls=nonsense"),
        step("member update 1234 --peer-urls=http://127.0.0.1:5"),
        step("member update 0 --peer-urls=http://127.0.0.1:5"),
        step("member update zz --peer-urls=http://127.0.0.1:5"),
        step("member list"),
        step("--endpoints={2} member remove {learner} -w json"),
        step("member remove 1234"),
        step("member remove 0"),
        step("member remove zz"),
        step("member remove"),
        step("member remove {A} {B}"),
        step("member list"),
        step("move-leader {L}"),
        step("move-leader {A} {B}"),
        step("--endpoints={2} move-leader {A}"),
        step("--endpoints={all} move-leader {A}"),
        step("--endpoints={2} endpoint status"),
    ]
}

fn snapshots(file: &str, dir: &str) -> Vec<Step> {
    let lines = [
        "snapshot",
        "snapshot save",
        "snapshot save FILE extra",
        "--endpoints={1},{2} snapshot save FILE",
        "snapshot save FILE",
        "snapshot status",
        "snapshot status FILE.not",
        "snapshot restore FILE.not",
        "snapshot restore FILE --data-dir=DIRECTORY",
        "snapshot restore FILE --data-dir=DIRECTORY",
        "snapshot restore FILE --data-dir=DIRECTORY/other --name=x",
        "snapshot save /nowhere/at/all.db",
    ];
    lines.iter().map(|line| step(&line.replace("FILE", file).replace("DIRECTORY", dir))).collect()
}

/// Defines the placeholders for the member ids.
fn define_member_ids(program: &Path, side: &Side) {
    let listed = side.run_unmasked(program, "member list");
    for (offset, name) in ["L", "A", "B"].into_iter().enumerate() {
        let has_endpoint = |line: &&str| line.contains(side.endpoint(offset));
        let line = listed.lines().find(has_endpoint).expect("member is listed");
        side.define(name, line.split(',').next().expect("line starts with an id"));
    }
    side.define("peer", &side.cluster.members[0].peer);
}

#[test]
fn member_and_snapshot_commands_match_go_etcd() {
    compare_clusters_with(&["3.5.16"], &[], |program, go, ours, diffs| {
        std::thread::sleep(RECONFIG_DELAY);
        let dir = tempfile::tempdir().expect("create temp dir");
        let run_snapshots = |side: &Side| {
            let temp_path = |name: &str| dir.path().join(name).display().to_string();
            let steps = snapshots(&temp_path("saved"), &temp_path("restored"));
            let outputs: Vec<_> = steps.iter().map(|step| side.run(program, step)).collect();
            for name in ["saved", "restored"] {
                let path = dir.path().join(name);
                let _ = std::fs::remove_file(&path).or_else(|_| std::fs::remove_dir_all(&path));
            }
            steps.into_iter().zip(outputs).collect::<Vec<_>>()
        };
        for ((step, expected), (_, got)) in run_snapshots(go).into_iter().zip(run_snapshots(ours)) {
            diffs.compare(&step.to_string(), &expected, &got);
        }
        define_member_ids(program, go);
        define_member_ids(program, ours);
        for step in members() {
            diffs.compare(&step.to_string(), &go.run(program, &step), &ours.run(program, &step));
        }
    });
}
