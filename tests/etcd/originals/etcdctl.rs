//! Differential tests: unmodified etcdctl must print the same output against Quorate and Go etcd.

pub mod auth;
pub mod leases;
pub mod maintenance;
pub mod members;
pub mod raw;
pub mod side;
pub mod streams;

use self::side::{
    Side, Step, compare_clusters, compare_clusters_with, grant, sorted, step, with_stdin,
};
use self::streams::{Stream, Watch};
use crate::support::compare::{CommandOutput, etcdctl, mask};
use crate::support::{Cluster, Kind, etcdctls, peer};
use std::fmt::Write;
use std::path::Path;

fn puts_and_gets() -> Vec<Step> {
    let mut steps = vec![
        step("get nothing"),
        step("put foo bar"),
        step("put foo bar2 --prev-kv"),
        step("put fresh value --prev-kv -w json"),
        step("get foo"),
        step("get foo -w json"),
        step("get foo -w fields"),
        step("get foo --print-value-only"),
        step("get foo --hex"),
        step("get foo --keys-only"),
        step("get foo --rev=2"),
        step("get foo --rev=3"),
        step("get foo --rev=99"),
        step("get foo --rev=99 -w json"),
        step("get foo --rev=-1"),
        step("get foo --consistency=s"),
        step("get foo --consistency=l"),
        step("get foo --consistency=x"),
        with_stdin("put typed", "from standard input"),
        with_stdin("put typed/lines", "one\ntwo\n"),
        step("get typed --prefix"),
        step("put ''"),
        step("put '' x"),
        step("get ''"),
        step("put foo --ignore-value"),
        step("put foo x --ignore-value"),
        step("put missing --ignore-value"),
        step("put foo x --ignore-lease"),
        step("put missing x --ignore-lease"),
        step("put foo x --lease=1234"),
        step("put foo x --lease=zz"),
        step("put"),
        with_stdin("put large", "x".repeat(1_500_000)),
        with_stdin("put larger", "x".repeat(1_600_000)),
        with_stdin("put largest", "x".repeat(2_500_000)),
        step("get large --keys-only"),
    ];
    for i in 1..=9 {
        steps.push(step(&format!("put k{i} v{}", 10 - i)));
    }
    steps.push(step("put k5 again"));
    steps.push(step("put k3 again"));
    for flags in [
        "",
        "-w json",
        "--keys-only",
        "--count-only -w fields",
        "--limit=3",
        "--limit=3 -w json",
        "--limit=3 --order=DESCEND",
        "--order=DESCEND",
        "--order=ASCEND --sort-by=CREATE",
        "--order=DESCEND --sort-by=MODIFY",
        "--order=DESCEND --sort-by=VERSION",
        "--order=ASCEND --sort-by=VALUE",
        "--sort-by=VALUE",
        "--sort-by=MODIFY --limit=2",
        "--order=SIDEWAYS",
        "--sort-by=COLOUR",
        "--rev=12",
        "--rev=12 --limit=4 -w json",
        "--print-value-only",
        "--consistency=s -w json",
    ] {
        steps.push(step(&format!("get k --prefix {flags}")));
    }
    steps.extend([
        step("get k3 k6"),
        step("get k6 k3"),
        step("get k7 --from-key"),
        step("get '' --from-key --keys-only --limit=5"),
        step("get '' --prefix --keys-only"),
        step("get k3 k6 --prefix"),
        step("get k3 k6 --from-key"),
        step("del nothing"),
        step("del foo"),
        step("del foo --prev-kv"),
        step("del k1 --prev-kv"),
        step("del k2 k4 --prev-kv -w json"),
        step("del k8 --from-key"),
        step("del k --prefix -w fields"),
        step("get k --prefix --rev=14 --keys-only"),
        step("del ''"),
        step("put foo reborn"),
        step("get foo -w json"),
        step("--command-timeout=x get foo"),
    ]);
    steps
}

fn transactions() -> Vec<Step> {
    let many = |count: usize| {
        (0..count).fold(String::from("\n"), |mut text, i| {
            writeln!(text, "put many{i:04} x").expect("write to String");
            text
        }) + "\n\n"
    };
    vec![
        with_stdin("txn", "value(\"tk\") = \"x\"\n\nput tk success\n\nput tk failure\n\n"),
        with_stdin(
            "txn",
            "value(\"tk\") = \"failure\"\n\nput tk success\nget tk\n\nput tk failure\n\n",
        ),
        with_stdin(
            "txn -w json",
            "version(\"tk\") = \"2\"\n\nget tk\nput other 1\nget other\n\nget tk\n\n",
        ),
        with_stdin("txn -w json", "version(\"tk\") > \"2\"\n\nget tk\n\nget other\n\n"),
        with_stdin(
            "txn",
            "create(\"tk\") < \"9999\"\nmod(\"tk\") > \"0\"\n\ndel other\nget other\n\n\n",
        ),
        with_stdin("txn", "create(\"none\") = \"0\"\n\nput none 1\n\nput none 2\n\n"),
        with_stdin("txn", "create(\"none\") = \"0\"\n\nput none 1\n\nput none 2\n\n"),
        with_stdin("txn", "value(\"absent\") = \"\"\n\nput absent 1\n\nput absent 2\n\n"),
        with_stdin("txn", "lease(\"tk\") = \"0\"\n\nget tk\n\n\n"),
        with_stdin("txn", "value(\"tk\") != \"zz\"\n\nget tk --limit=1\n\n\n"),
        with_stdin("txn", "\nput dup 1\nput dup 2\n\n\n"),
        with_stdin("txn", "\nput dup 1\ndel dup\n\n\n"),
        with_stdin("txn", "\ndel dup --prefix\nput duplicate 1\n\n\n"),
        with_stdin("txn", "\nput left 1\n\nput left 2\n\n"),
        with_stdin("txn", "\nget tk --rev=999\n\n\n"),
        with_stdin("txn", "\nput '' x\n\n\n"),
        with_stdin("txn", "nonsense\n\n\n\n"),
        with_stdin("txn", many(128)),
        with_stdin("txn", many(129)),
        step("get many --prefix --count-only -w fields"),
        step("del many --prefix"),
        with_stdin("txn", "\n\n\n"),
        step("get tk -w json"),
    ]
}

fn compactions() -> Vec<Step> {
    vec![
        step("compaction 5"),
        step("compaction 5"),
        step("compaction 99999"),
        step("compaction 7 --physical"),
        step("get foo --rev=3"),
        step("get foo --rev=7"),
        step("get foo --rev=3 -w json"),
        with_stdin("txn", "\nget foo --rev=3\n\n\n"),
    ]
}

fn cluster() -> Vec<Step> {
    vec![
        step("--endpoints={all} endpoint health"),
        step("--endpoints={1} endpoint health -w json"),
        step("endpoint health --cluster"),
        step("endpoint status"),
        step("endpoint status -w table"),
        step("endpoint status -w json"),
        step("endpoint status -w fields"),
        step("endpoint status --cluster"),
        step("move-leader zz"),
        step("move-leader 1234567890abcdef"),
        step("move-leader"),
        step("--endpoints={1} get foo"),
        step("--endpoints={2} get foo"),
        step("--endpoints={3} get foo -w json"),
        step("--endpoints={2} put through follower"),
        step("--endpoints={all} get through"),
        step("get foo --dial-timeout=x"),
        step("--user=a:b get foo"),
    ]
}

/// Creates the history that watches from a past revision replay.
fn watch_history() -> Vec<Step> {
    vec![
        step("put past/a 1"),
        step("put past/a 2"),
        with_stdin("txn", "\nput past/b 1\ndel past/a\nput past/c 1\n\n\n"),
        step("del past/ --prefix"),
        step("put past/z END"),
    ]
}

/// Watch commands and the writes that trigger them. The last write is always a put of END.
fn watches() -> Vec<Watch> {
    let changes = |key: &str| {
        vec![
            step(&format!("put {key} a")),
            step(&format!("put {key} b")),
            step(&format!("del {key}")),
            step(&format!("put {key} END")),
        ]
    };
    let plain = |line: &str, writes: Vec<Step>| Watch::new(step(line), writes, "END");
    // JSON output encodes "END" in base64.
    let json = |line: &str, writes: Vec<Step>| Watch::new(step(line), writes, "RU5E");
    let multi_key_txn = "\nput wa 1\nput wb 2\ndel wc\nput w9 END\n\n\n";
    vec![
        plain("watch w1", changes("w1")),
        plain("watch w1 --prev-kv", changes("w1")),
        json("watch w1 -w json", changes("w1")),
        json("watch w1 --prev-kv -w json", changes("w1")),
        // This format prints the lease after the value.
        Watch::new(step("watch w1 -w fields"), changes("w1"), "\"END\"\n\"Lease\""),
        plain("watch w --prefix", changes("w2")),
        plain("watch w1 w3", [changes("w3"), changes("w2")].concat()),
        plain("watch w1 w3 --prev-kv", changes("w2")),
        plain("watch '' --prefix", changes("elsewhere")),
        plain("watch w --prefix", vec![step("put wc c"), with_stdin("txn", multi_key_txn)]),
        json("watch w --prefix -w json", vec![with_stdin("txn", multi_key_txn)]),
        plain(
            "watch w --prefix --prev-kv",
            vec![step("put wc c"), with_stdin("txn", multi_key_txn)],
        ),
        plain("watch w1 --progress-notify", changes("w1")),
        plain("--endpoints={2} watch w1", changes("w1")),
        // Past, future and compacted start revisions.
        plain("watch past/ --prefix --rev=36", Vec::new()),
        plain("watch past/ --prefix --rev=36 --prev-kv", Vec::new()),
        json("watch past/ --prefix --rev=36 -w json", Vec::new()),
        json("watch past/b past/c --rev=36 -w json", Vec::new()).silent(),
        plain("watch w --prefix --rev=1000", Vec::new()).silent(),
        plain("watch w1 --rev=3", Vec::new()),
        json("watch w1 --rev=3 -w json", Vec::new()),
        // Interactive mode: multiple watches per stream, and progress requests.
        Watch::new(with_stdin("watch -i", "watch w1\n"), changes("w1"), "END"),
        // The output of two watchers interleaves in any order.
        Watch::new(with_stdin("watch -i", "watch --prefix w\nwatch w5\n"), changes("w5"), "END")
            .two_watchers()
            .only(""),
        Watch::new(with_stdin("watch -i", "watch w1\nprogress\n"), Vec::new(), "progress notify"),
        Watch::new(with_stdin("watch -i", "nonsense\nwatch w1\n"), changes("w1"), "END"),
        Watch::new(with_stdin("watch -i", "watch --rev=x w\nwatch w1\n"), changes("w1"), "END"),
        // Execute a command for each event.
        Watch::new(
            step("watch w1 -- echo heard"),
            vec![step("put w1 a"), step("put w1 END")],
            "heard",
        )
        .twice(),
        Watch::new(step("watch w1 --prefix -- env"), vec![step("put w1 END")], "ETCD_WATCH_VALUE")
            .only("ETCD_WATCH_"),
        // Rejected by etcdctl itself.
        plain("watch", Vec::new()),
        plain("watch --rev=x w", Vec::new()),
        plain("watch w1 -w table", Vec::new()).silent(),
    ]
}

#[test]
fn etcdctl_output_matches_go_etcd() {
    compare_output("3.5.16");
}

#[test]
#[ignore = "spawns a thousand processes: `cargo xtask prove` runs it"]
fn output_of_an_older_etcdctl_matches_go_etcd() {
    compare_output("3.4.23");
}

fn compare_output(version: &str) {
    compare_clusters_with(&[version], &[], |program, go, ours, diffs| {
        for step in
            [puts_and_gets(), transactions(), compactions(), cluster(), maintenance::hashes()]
                .iter()
                .flatten()
        {
            diffs.compare(&step.to_string(), &go.run(program, step), &ours.run(program, step));
        }
        for step in watch_history() {
            diffs.compare(&step.to_string(), &go.run(program, &step), &ours.run(program, &step));
        }
        for watch in watches() {
            // Delete leftover keys so that END is printed only once.
            for side in [go, ours] {
                side.run(program, &step("del w --prefix"));
                side.run(program, &step("del elsewhere"));
            }
            diffs.compare(
                &watch.step.to_string(),
                &watch.run(program, go),
                &watch.run(program, ours),
            );
        }
        for step in [leases::leases(), maintenance::steps()].iter().flatten() {
            diffs.compare(&step.to_string(), &go.run(program, step), &ours.run(program, step));
        }
    });
}

#[test]
fn streaming_commands_match_go_etcd() {
    compare_clusters(|program, go, ours, diffs| {
        diffs.compare("lease keep-alive", &keep_alive(program, go), &keep_alive(program, ours));
        diffs.compare("expiry", &expiry(program, go), &expiry(program, ours));
        diffs.compare("lock", &locks(program, go), &locks(program, ours));
        diffs.compare("elect", &elections(program, go), &elections(program, ours));
    });
}

/// `lease keep-alive` renews at a third of the TTL until the lease is revoked.
fn keep_alive(program: &Path, side: &Side) -> CommandOutput {
    side.run(program, &grant("kept", "lease grant 6"));
    let mut stream = Stream::start(program, side, &step("lease keep-alive {kept}"));
    let renewed = stream.wait_for("keepalived with TTL(6)", 2);
    side.run(program, &step("lease revoke {kept}"));
    let mut output = stream.join(side);
    // The number of renewals depends on timing.
    let mut lines: Vec<&str> = output.stdout.lines().collect();
    lines.dedup();
    output.stdout = format!("renewed twice: {renewed}\n{}", lines.join("\n"));
    output
}

/// A watcher receives the deletions when a lease expires.
fn expiry(program: &Path, side: &Side) -> CommandOutput {
    // The lease must outlive both puts on a busy machine.
    side.run(program, &grant("short", "lease grant 5"));
    let puts = [step("put short/1 x --lease={short}"), step("put short/2 y --lease={short}")];
    let mut stream = Stream::start(program, side, &step("watch short/ --prefix --rev=1"));
    puts.iter().for_each(|put| drop(side.run(program, put)));
    let last_event = "DELETE\nshort/2\n\n";
    assert!(stream.wait_for(last_event, 1), "keys were not deleted: {}", stream.stop(side));
    stream.stop_at(last_event, side)
}

/// Two clients contend for a lock.
fn locks(program: &Path, side: &Side) -> CommandOutput {
    let once = side.run(program, &step("lock door echo held once"));
    let mut first = Stream::start(program, side, &step("lock door"));
    let acquired = first.wait_for("door/", 1);
    let waiter = Stream::start(program, side, &step("--endpoints={2} lock door echo held in time"));
    crate::support::wait("the second client to queue", || {
        side.run(program, &step("get door/ --prefix --keys-only")).stdout.matches("door/").count()
            == 2
    });
    let first = first.stop(side);
    let second = waiter.join(side);
    let remaining = side.run(program, &step("get door/ --prefix --keys-only"));
    let lease = side.run(program, &step("lock door --ttl=0 echo x"));
    CommandOutput {
        code: second.code,
        stdout: format!("{once}\n{acquired}\n{first}\n{second}\n{remaining}\n{lease}"),
        stderr: String::new(),
    }
}

/// Two candidates campaign while a third client observes.
fn elections(program: &Path, side: &Side) -> CommandOutput {
    let mut first = Stream::start(program, side, &step("elect throne one"));
    // Match the whole line, because the key also contains "one".
    assert!(first.wait_for("\none\n", 1), "first candidate was not elected");
    let mut observer = Stream::start(program, side, &step("--endpoints={3} elect throne -l"));
    assert!(observer.wait_for("\none\n", 1), "observer missed the first leader");
    let mut second = Stream::start(program, side, &step("--endpoints={2} elect throne two"));
    crate::support::wait("the second candidate to queue", || {
        side.run(program, &step("get throne/ --prefix --keys-only"))
            .stdout
            .matches("throne/")
            .count()
            == 2
    });
    let first = first.stop(side);
    assert!(second.wait_for("two", 1), "second candidate was not elected");
    assert!(observer.wait_for("two", 1), "observer missed the second leader");
    let second = second.stop(side);
    let observer = observer.stop(side);
    CommandOutput {
        code: None,
        stdout: format!("{first}\n{second}\n{observer}"),
        stderr: String::new(),
    }
}

#[test]
fn raw_grpc_responses_match_go_etcd() {
    compare_clusters(|program, go, ours, diffs| {
        for side in [go, ours] {
            (0..5).for_each(|i| drop(side.run(program, &step(&format!("put before {i}")))));
            side.run(program, &step("compaction 4"));
        }
        raw::compare(go, ours, diffs);
    });
}

/// `member list` sorts by id, and ids differ between the clusters, so the comparison ignores order.
#[test]
fn member_list_matches_in_every_format() {
    let (Some(etcdctls), Some(_)) = (etcdctls(), peer("etcd-3.5.16/etcd")) else { return };
    let go = Cluster::start(&[Kind::Go; 3]);
    let ours = Cluster::start(&[Kind::Quorate; 3]);
    for (version, program) in &etcdctls {
        for format in ["simple", "table", "fields", "json"] {
            let list = |cluster: &Cluster| {
                let names: Vec<(String, String)> = cluster
                    .members
                    .iter()
                    .flat_map(|member| {
                        [
                            (member.client.clone(), format!("client-{}", member.name)),
                            (member.peer.clone(), format!("peer-{}", member.name)),
                        ]
                    })
                    .collect();
                sorted(&mask(
                    &etcdctl(
                        program,
                        &cluster.members[0].client,
                        &["member", "list", "-w", format],
                        "",
                    ),
                    &names,
                ))
            };
            let expected = list(&go);
            let got = list(&ours);
            assert!(
                expected == got,
                "etcdctl {version} member list -w {format}\n=== Go etcd: {expected}\n=== Quorate: \
                 {got}"
            );
        }
    }
}

#[test]
fn move_leader_transfers_leadership() {
    let Some(etcdctls) = etcdctls() else { return };
    for kind in [Kind::Go, Kind::Quorate] {
        if kind == Kind::Go && peer("etcd-3.5.16/etcd").is_none() {
            continue;
        }
        let cluster = Cluster::start(&[kind; 3]);
        for (version, program) in &etcdctls {
            let leader = cluster.leader();
            let target = (leader + 1) % 3;
            let id = format!(
                "{:x}",
                cluster.members[target].status().expect("member reports status").id
            );
            let moved =
                etcdctl(program, &cluster.members[leader].client, &["move-leader", &id], "");
            assert_eq!(moved.code, Some(0), "{kind:?}, etcdctl {version}: {moved}");
            assert!(moved.stdout.starts_with("Leadership transferred from "), "{kind:?}: {moved}");
            assert_eq!(cluster.leader(), target, "{kind:?}, etcdctl {version}");
            // On a follower, the command fails with the same error for both implementations.
            let rejected =
                etcdctl(program, &cluster.members[leader].client, &["move-leader", &id], "");
            assert_ne!(rejected.code, Some(0));
            assert!(
                rejected.stderr.contains("no leader endpoint given at"),
                "{kind:?}: {rejected}"
            );
        }
    }
}
