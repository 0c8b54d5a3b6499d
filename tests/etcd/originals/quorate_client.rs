//! The built-in client must work against both Go etcd and Quorate, and match etcdctl's output.

use crate::support::{Cluster, Kind, peer, quorate_binary, stderr_text, wait};
use serde_json::Value;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};

const SERVER_KINDS: [Kind; 2] = [Kind::Go, Kind::Quorate];

struct Client {
    endpoints: String,
}

impl Client {
    fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(quorate_binary());
        command.args(arguments.split(' ')).args(["--endpoints", &self.endpoints]);
        command
    }

    /// Runs a command that must succeed, and returns its stdout.
    fn run(&self, arguments: &str) -> String {
        let output = self.command(arguments).output().expect("run quorate");
        assert!(output.status.success(), "{arguments}: {}", stderr_text(&output));
        String::from_utf8(output.stdout).expect("UTF-8 output")
    }

    fn json(&self, arguments: &str) -> Value {
        serde_json::from_str(&self.run(&format!("{arguments} -w json"))).expect("valid JSON")
    }

    /// Runs a command that must fail, and returns its error output.
    fn run_failing(&self, arguments: &str) -> String {
        let output = self.command(arguments).output().expect("run quorate");
        assert_eq!(output.status.code(), Some(1), "{arguments}: {}", stderr_text(&output));
        stderr_text(&output)
    }

    /// Runs upstream etcdctl and returns its JSON output.
    fn etcdctl(&self, arguments: &str) -> Value {
        let program = peer("etcdctl-3.5.16/etcdctl").expect("etcdctl is installed");
        let output = Command::new(program)
            .args(arguments.split(' '))
            .args(["--endpoints", &self.endpoints, "-w", "json"])
            .output()
            .expect("run etcdctl");
        serde_json::from_slice(&output.stdout)
            .unwrap_or_else(|error| panic!("{arguments}: {error}: {}", stderr_text(&output)))
    }
}

/// A long-running command and its output lines. Killed on drop.
struct BackgroundCommand {
    child: Child,
    lines: std::sync::mpsc::Receiver<String>,
}

impl BackgroundCommand {
    fn start(mut command: Command) -> BackgroundCommand {
        let mut child =
            command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("spawn command");
        let output = BufReader::new(child.stdout.take().expect("piped"));
        let (sender, lines) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        BackgroundCommand { child, lines }
    }

    fn line(&self) -> String {
        self.lines
            .recv_timeout(std::time::Duration::from_secs(60))
            .expect("output arrives within 60 s")
    }
}

impl Drop for BackgroundCommand {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn clusters(members: usize) -> Vec<(Kind, Cluster)> {
    if peer("etcd-3.5.16/etcd").is_none() || peer("etcdctl-3.5.16/etcdctl").is_none() {
        return Vec::new();
    }
    SERVER_KINDS.map(|kind| (kind, Cluster::start(&vec![kind; members]))).into()
}

#[test]
fn lease_and_watch_output_matches_etcdctl() {
    for (kind, cluster) in clusters(1) {
        let client = Client { endpoints: cluster.endpoints().join(",") };
        let granted = client.run("lease grant 600");
        let id = granted.split(' ').nth(1).expect("output has a lease id").to_owned();
        assert_eq!(granted, format!("lease {id} granted with TTL(600s)\n"), "{kind:?}");
        assert_eq!(client.json("lease grant 500")["TTL"], 500, "{kind:?}");
        client.run(&format!("put leased v --lease {id}"));
        client.run("put k 1");
        client.run("put k 2");
        client.run("del k");
        for command in [
            "lease list".to_owned(),
            format!("lease keep-alive {id} --once"),
            "lease timetolive 77".to_owned(),
            "get leased".to_owned(),
        ] {
            assert_eq!(client.json(&command), client.etcdctl(&command), "{kind:?}: {command}");
        }
        // The TTL may decrease between the two calls.
        let mut ours = client.json(&format!("lease ttl {id} --keys"));
        let theirs = client.etcdctl(&format!("lease timetolive {id} --keys"));
        assert!(ours["ttl"].as_i64() > Some(590), "{kind:?}: {ours}");
        ours["ttl"] = theirs["ttl"].clone();
        assert_eq!(ours, theirs, "{kind:?}");

        let mut theirs =
            Command::new(peer("etcdctl-3.5.16/etcdctl").expect("etcdctl is installed"));
        theirs.args([
            "watch",
            "k",
            "--rev",
            "1",
            "--prev-kv",
            "-w",
            "json",
            "--endpoints",
            &client.endpoints,
        ]);
        let ours = client.json("watch k --rev 1 --prev-kv --limit 3");
        assert_eq!(
            ours,
            serde_json::from_str::<Value>(&BackgroundCommand::start(theirs).line())
                .expect("valid JSON"),
            "{kind:?}"
        );
        assert_eq!(
            client.run("watch k --rev 1 --deletes-only --limit 1"),
            "DELETE\nk\n\n",
            "{kind:?}"
        );
        assert_eq!(
            client.run("watch k --rev 1 --puts-only --limit 2 --prev-kv"),
            "PUT\nk\n1\nPUT\nk\n1\nk\n2\n",
            "{kind:?}"
        );

        assert_eq!(
            client.run(&format!("lease revoke {id}")),
            format!("lease {id} revoked\n"),
            "{kind:?}"
        );
        assert_eq!(client.run("get leased --count-only"), "0\n", "{kind:?}");
        assert_eq!(
            client.run_failing(&format!("lease revoke {id}")),
            "quorate: etcdserver: requested lease not found\n",
            "{kind:?}"
        );
        assert_eq!(
            client.run_failing(&format!("lease keep-alive {id} --once")),
            "quorate: etcdserver: requested lease not found\n"
        );
        assert_eq!(
            client.run(&format!("lease keep-alive {id}")),
            format!("lease {id} expired or revoked.\n"),
            "{kind:?}"
        );
        assert_eq!(
            client.run(&format!("lease ttl {id}")),
            format!("lease {id} already expired\n"),
            "{kind:?}"
        );
    }
}

#[test]
fn txn_input_and_output_match_etcdctl() {
    for (kind, cluster) in clusters(1) {
        let client = Client { endpoints: cluster.endpoints().join(",") };
        let first = "mod(\"k\") = \"0\"\n\nput k \"a value\"\nput other x\n\nget k\n\n";
        assert_eq!(
            run_with_stdin(client.command("txn"), first),
            "SUCCESS\n\nOK\n\nOK\n",
            "{kind:?}"
        );
        assert_eq!(
            run_with_stdin(client.command("txn"), first),
            "FAILURE\n\nk\na value\n",
            "{kind:?}"
        );
        // Use a read-only transaction so that both clients see the same state.
        let read_only = "value(\"k\") = \"a value\"\nversion(\"other\") > \"0\"\n\nget --prefix k\nget \
             nothing\n\nget k\n\n";
        let mut theirs =
            Command::new(peer("etcdctl-3.5.16/etcdctl").expect("etcdctl is installed"));
        theirs.args(["txn", "-w", "json", "--endpoints", &client.endpoints]);
        let [ours, theirs] = [client.command("txn -w json"), theirs]
            .map(|command| run_with_stdin(command, read_only));
        let json = |text: &str| serde_json::from_str::<Value>(text).expect("valid JSON");
        assert_eq!(json(&ours), json(&theirs), "{kind:?}");
        assert_eq!(json(&ours)["responses"].as_array().map(Vec::len), Some(2), "{kind:?}: {ours}");
    }
}

fn run_with_stdin(mut command: Command, input: &str) -> String {
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("spawn command");
    child.stdin.take().expect("piped").write_all(input.as_bytes()).expect("write to stdin");
    let output = child.wait_with_output().expect("wait for command");
    assert!(output.status.success(), "{input}");
    String::from_utf8(output.stdout).expect("UTF-8 output")
}

#[test]
fn compacted_watch_reports_oldest_revision() {
    for (kind, cluster) in clusters(1) {
        let client = Client { endpoints: cluster.endpoints().join(",") };
        for value in 0..4 {
            client.run(&format!("put k {value}"));
        }
        assert_eq!(client.run("compact 4"), "compacted revision 4\n", "{kind:?}");
        let error = client.run_failing("watch k --rev 2");
        assert!(
            error.contains("revision 2 has been compacted; the oldest available is --rev 4"),
            "{kind:?}: {error}"
        );
        let output = client.command("watch k --rev 2 -w json").output().expect("run quorate");
        let output: Value = serde_json::from_slice(&output.stdout).expect("valid JSON");
        assert_eq!(
            (&output["Canceled"], &output["CompactRevision"]),
            (&true.into(), &4.into()),
            "{kind:?}"
        );
        assert_eq!(client.run("watch k --rev 4 --limit 2"), "PUT\nk\n2\nPUT\nk\n3\n", "{kind:?}");
    }
}

#[test]
fn watch_fails_over_without_losing_or_repeating_events() {
    for (kind, mut cluster) in clusters(3) {
        let endpoints = cluster.endpoints();
        let watcher = Client { endpoints: endpoints.join(",") };
        // The watcher connects to the first member, which will be killed. The writer uses the other
        // two.
        let writer = Client { endpoints: endpoints[1..].join(",") };
        writer.run("put k/first x");
        let watch = BackgroundCommand::start(watcher.command("watch --prefix k/ --rev 1 -w json"));
        let mut received: Vec<String> = Vec::new();
        let mut take =
            |count: usize| -> Vec<String> {
                while received.len() < count {
                    let line: Value = serde_json::from_str(&watch.line()).expect("valid JSON");
                    let events = line["Events"].as_array().expect("`Events` is an array");
                    received.extend(events.iter().map(|event| {
                        event["kv"]["key"].as_str().expect("event has a key").to_owned()
                    }));
                }
                received.clone()
            };
        assert_eq!(take(1).len(), 1);
        let write = |round: usize| {
            (0..20).for_each(|number| drop(writer.run(&format!("put k/{round}-{number} x"))))
        };
        write(1);
        cluster.members[0].kill();
        // Wait for a leader: a put in flight during the failover has an unknown outcome.
        cluster.leader();
        write(2);
        take(41);
        // Restart the first member, and repeat with the second.
        cluster.members[0].spawn();
        wait("the first member to rejoin", || {
            cluster.members[0].status().is_some_and(|status| status.leader != 0)
        });
        let last_writer =
            Client { endpoints: [&endpoints[0], &endpoints[2]].map(String::as_str).join(",") };
        cluster.members[1].kill();
        cluster.leader();
        last_writer.run("put k/last x");
        let keys = take(42);
        let mut distinct = keys.clone();
        distinct.sort();
        distinct.dedup();
        assert_eq!((keys.len(), distinct.len()), (42, 42), "{kind:?}: {keys:?}");
    }
}

#[test]
fn bench_measures_running_cluster_and_cleans_up() {
    for (kind, cluster) in clusters(1) {
        let client = Client { endpoints: cluster.endpoints().join(",") };
        client.run("put mine v");
        let measure = |workload: &str| -> Value {
            let stdout = client.run(&format!("bench etcd {workload} --json"));
            serde_json::from_str(&stdout)
                .unwrap_or_else(|error| panic!("{workload}: {error}: {stdout}"))
        };
        for workload in [
            "put --fill 150",
            "range --keys 50",
            "range --consistency serializable --keys 50",
            "txn",
        ] {
            let report = measure(&format!(
                "{workload} --clients 4 --connections 2 --total 200 --value-size 10"
            ));
            assert_eq!(
                (&report["requests"], &report["failed"]),
                (&200.into(), &0.into()),
                "{kind:?}: {workload}: {report}"
            );
            let latency =
                |name: &str| report["latency_ms"][name].as_f64().expect("latency is reported");
            assert!(
                0.0 < latency("p50")
                    && latency("p50") <= latency("p99")
                    && latency("p99") <= latency("max"),
                "{report}"
            );
            // The member is local, so its memory usage is reported.
            assert!(
                report["server_memory"][0]["bytes"].as_u64() > Some(1_000_000),
                "{kind:?}: {report}"
            );
        }
        let watched = measure(
            "watch --watchers 30 --streams 3 --keys 10 --clients 4 --total 200 --rate 1000",
        );
        assert_eq!(
            (&watched["events"]["requests"], &watched["missing"]),
            (&600.into(), &0.into()),
            "{kind:?}: {watched}"
        );
        let unread = measure("watch --never-read --clients 4 --total 160 --keys 10");
        assert_eq!(
            (&unread["without"]["requests"], &unread["beside"]["requests"]),
            (&80.into(), &80.into()),
            "{kind:?}: {unread}"
        );
        let lists = measure("lists --megabytes 1 --lists 2 --clients 4 --total 100");
        // The puts repeat for 8 s, concurrently with the lists.
        let puts = lists["beside"]["requests"].as_u64().expect("request count is reported");
        let seconds = lists["beside"]["seconds"].as_f64();
        assert!(
            lists["without"]["requests"] == 100 && puts % 100 == 0 && seconds >= Some(8.0),
            "{kind:?}: {lists}"
        );
        assert!(
            lists["beside"]["failed"] == 0 && lists["listed_mb_per_second"].as_f64() > Some(0.0),
            "{kind:?}: {lists}"
        );
        let leases = measure("lease --leases 20 --total 100 --clients 4");
        assert_eq!(
            (&leases["grants"]["requests"], &leases["keep_alives"]["failed"]),
            (&20.into(), &0.into()),
            "{kind:?}: {leases}"
        );
        let kubernetes = measure("kubernetes --clients 4 --objects 40 --total 1000");
        assert_eq!(
            (&kubernetes["requests"], &kubernetes["failed"]),
            (&1000.into(), &0.into()),
            "{kind:?}: {kubernetes}"
        );
        let idle = measure("idle --seconds 1 --watchers 50 --streams 5");
        assert!(
            idle["server_memory_watched"][0]["bytes"].as_u64() > Some(1_000_000),
            "{kind:?}: {idle}"
        );
        assert_eq!(
            (
                client.run("get --prefix quorate-bench --count-only"),
                client.run("lease list").as_str()
            ),
            ("0\n".into(), "found 0 leases\n")
        );
        assert_eq!(client.run("get mine"), "mine\nv\n", "{kind:?}");
    }
}

#[test]
fn memory_and_startup_benches_spawn_members() {
    for (kind, cluster) in clusters(1) {
        let server = if kind == Kind::Go { "go" } else { "quorate" };
        for workload in ["memory", "startup"] {
            let mut command = Command::new(quorate_binary());
            command.args(["bench", "etcd", workload, "--keys", "2500", "--peer", server, "--json"]);
            if kind == Kind::Go {
                command
                    .arg("--binary")
                    .arg(peer("etcd-3.5.16/etcd").expect("Go etcd is installed"));
            }
            let output = command.output().expect("run quorate");
            let report: Value = serde_json::from_slice(&output.stdout)
                .unwrap_or_else(|error| panic!("{error}: {}", stderr_text(&output)));
            assert_eq!(report["keyspace_bytes"], 2500 * 280, "{kind:?}: {report}");
            assert!(
                report["server_memory"][0]["bytes"].as_u64() > Some(1_000_000),
                "{kind:?}: {report}"
            );
        }
        let client = Client { endpoints: cluster.endpoints().join(",") };
        assert!(
            client
                .run_failing("bench etcd memory --keys 10")
                .contains("needs a newly started cluster"),
            "{kind:?}"
        );
    }
}

#[test]
fn space_bench_measures_the_data_file_and_the_snapshot() {
    let go = peer("etcd-3.5.16/etcd").map(|binary| ("go", binary));
    for (server, binary) in [("quorate", quorate_binary())].into_iter().chain(go) {
        let mut command = Command::new(quorate_binary());
        command.args("bench etcd space --value-size 6000 --keys 500 --batch 50 --json".split(' '));
        let output =
            command.args(["--peer", server, "--binary"]).arg(binary).output().expect("run quorate");
        let report: Value = serde_json::from_slice(&output.stdout)
            .unwrap_or_else(|error| panic!("{error}: {}", stderr_text(&output)));
        assert_eq!(report["value_bytes"], 3_000_000, "{report}");
        for size in ["data_file_bytes", "snapshot_bytes"] {
            assert!(matches!(report[size].as_u64(), Some(3_000_000..30_000_000)), "{report}");
        }
    }
}

#[test]
fn replace_bench_adds_a_member_that_serves_the_keys() {
    let output = Command::new(quorate_binary())
        .args(["bench", "etcd", "replace", "--keys", "2500", "--json"])
        .output()
        .unwrap();
    let report: Value = serde_json::from_slice(&output.stdout)
        .unwrap_or_else(|error| panic!("{error}: {}", stderr_text(&output)));
    assert!(report["serves_s"].as_f64() > Some(0.0), "{report}");
}
