//! The built-in client must work against both Go etcd and Quorate, and match etcdctl's output.

use crate::support::{Cluster, Kind, peer, said, wait};
use serde_json::Value;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};

const WHOSE: [Kind; 2] = [Kind::Go, Kind::Quorate];

struct Client {
    endpoints: String,
}

impl Client {
    fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
        command.args(arguments.split(' ')).args(["--endpoints", &self.endpoints]);
        command
    }

    /// Runs a command that must succeed, and returns its stdout.
    fn prints(&self, arguments: &str) -> String {
        let output = self.command(arguments).output().expect("run quorate");
        assert!(output.status.success(), "{arguments}: {}", said(&output));
        String::from_utf8(output.stdout).expect("UTF-8 output")
    }

    fn json(&self, arguments: &str) -> Value {
        serde_json::from_str(&self.prints(&format!("{arguments} -w json"))).expect("valid JSON")
    }

    /// Runs a command that must fail, and returns its error output.
    fn fails(&self, arguments: &str) -> String {
        let output = self.command(arguments).output().expect("run quorate");
        assert_eq!(output.status.code(), Some(1), "{arguments}: {}", said(&output));
        said(&output)
    }

    /// Runs upstream etcdctl and returns its JSON output.
    fn etcdctl(&self, arguments: &str) -> Value {
        let program = peer("etcdctl-3.5.16/etcdctl").expect("etcdctl is installed");
        let output = Command::new(program)
            .args(arguments.split(' '))
            .args(["--endpoints", &self.endpoints, "-w", "json"])
            .output()
            .expect("run etcdctl");
        serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{arguments}: {error}: {}", said(&output)))
    }
}

/// A long-running command and its output lines. Killed on drop.
struct Going {
    child: Child,
    lines: std::sync::mpsc::Receiver<String>,
}

impl Going {
    fn start(mut command: Command) -> Going {
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("spawn command");
        let output = BufReader::new(child.stdout.take().expect("piped"));
        let (tell, lines) = std::sync::mpsc::channel();
        std::thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| tell.send(line)));
        Going { child, lines }
    }

    fn line(&self) -> String {
        self.lines.recv_timeout(std::time::Duration::from_secs(60)).expect("output arrives within 60 s")
    }
}

impl Drop for Going {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn clusters(members: usize) -> Vec<(Kind, Cluster)> {
    if peer("etcd-3.5.16/etcd").is_none() || peer("etcdctl-3.5.16/etcdctl").is_none() {
        return Vec::new();
    }
    WHOSE.map(|kind| (kind, Cluster::start(&vec![kind; members]))).into()
}

#[test]
fn leases_and_watches_are_told_as_etcdctl_tells_them() {
    for (kind, cluster) in clusters(1) {
        let client = Client { endpoints: cluster.endpoints().join(",") };
        let granted = client.prints("lease grant 600");
        let id = granted.split(' ').nth(1).expect("output has a lease id").to_owned();
        assert_eq!(granted, format!("lease {id} granted with TTL(600s)\n"), "{kind:?}");
        assert_eq!(client.json("lease grant 500")["TTL"], 500, "{kind:?}");
        client.prints(&format!("put leased v --lease {id}"));
        client.prints("put k 1");
        client.prints("put k 2");
        client.prints("del k");
        for command in [
            "lease list".to_owned(),
            format!("lease keep-alive {id} --once"),
            "lease timetolive 77".to_owned(),
            "get leased".to_owned(),
        ] {
            assert_eq!(client.json(&command), client.etcdctl(&command), "{kind:?}: {command}");
        }
        // The TTL may decrease between the two calls.
        let (mut ours, theirs) =
            (client.json(&format!("lease ttl {id} --keys")), client.etcdctl(&format!("lease timetolive {id} --keys")));
        assert!(ours["ttl"].as_i64() > Some(590), "{kind:?}: {ours}");
        ours["ttl"] = theirs["ttl"].clone();
        assert_eq!(ours, theirs, "{kind:?}");

        let mut theirs = Command::new(peer("etcdctl-3.5.16/etcdctl").expect("etcdctl is installed"));
        theirs.args(["watch", "k", "--rev", "1", "--prev-kv", "-w", "json", "--endpoints", &client.endpoints]);
        let ours = client.json("watch k --rev 1 --prev-kv --limit 3");
        assert_eq!(ours, serde_json::from_str::<Value>(&Going::start(theirs).line()).expect("valid JSON"), "{kind:?}");
        assert_eq!(client.prints("watch k --rev 1 --deletes-only --limit 1"), "DELETE\nk\n\n", "{kind:?}");
        assert_eq!(client.prints("watch k --rev 1 --puts-only --limit 2 --prev-kv"), "PUT\nk\n1\nPUT\nk\n1\nk\n2\n", "{kind:?}");

        assert_eq!(client.prints(&format!("lease revoke {id}")), format!("lease {id} revoked\n"), "{kind:?}");
        assert_eq!(client.prints("get leased --count-only"), "0\n", "{kind:?}");
        assert_eq!(client.fails(&format!("lease revoke {id}")), "quorate: etcdserver: requested lease not found\n", "{kind:?}");
        assert_eq!(client.fails(&format!("lease keep-alive {id} --once")), "quorate: etcdserver: requested lease not found\n");
        assert_eq!(client.prints(&format!("lease keep-alive {id}")), format!("lease {id} expired or revoked.\n"), "{kind:?}");
        assert_eq!(client.prints(&format!("lease ttl {id}")), format!("lease {id} already expired\n"), "{kind:?}");
    }
}

#[test]
fn a_transaction_is_typed_and_told_as_etcdctls() {
    for (kind, cluster) in clusters(1) {
        let client = Client { endpoints: cluster.endpoints().join(",") };
        let first = "mod(\"k\") = \"0\"\n\nput k \"a value\"\nput other x\n\nget k\n\n";
        assert_eq!(typed(client.command("txn"), first), "SUCCESS\n\nOK\n\nOK\n", "{kind:?}");
        assert_eq!(typed(client.command("txn"), first), "FAILURE\n\nk\na value\n", "{kind:?}");
        // Use a read-only transaction so that both clients see the same state.
        let reading = "value(\"k\") = \"a value\"\nversion(\"other\") > \"0\"\n\nget --prefix k\nget nothing\n\nget k\n\n";
        let mut theirs = Command::new(peer("etcdctl-3.5.16/etcdctl").expect("etcdctl is installed"));
        theirs.args(["txn", "-w", "json", "--endpoints", &client.endpoints]);
        let [ours, theirs] = [client.command("txn -w json"), theirs].map(|command| typed(command, reading));
        let json = |text: &str| serde_json::from_str::<Value>(text).expect("valid JSON");
        assert_eq!(json(&ours), json(&theirs), "{kind:?}");
        assert_eq!(json(&ours)["responses"].as_array().map(Vec::len), Some(2), "{kind:?}: {ours}");
    }
}

fn typed(mut command: Command, input: &str) -> String {
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("spawn command");
    child.stdin.take().expect("piped").write_all(input.as_bytes()).expect("write to stdin");
    let output = child.wait_with_output().expect("wait for command");
    assert!(output.status.success(), "{input}");
    String::from_utf8(output.stdout).expect("UTF-8 output")
}

#[test]
fn a_watch_that_begins_behind_a_compaction_is_told_where_it_could() {
    for (kind, cluster) in clusters(1) {
        let client = Client { endpoints: cluster.endpoints().join(",") };
        for value in 0..4 {
            client.prints(&format!("put k {value}"));
        }
        assert_eq!(client.prints("compact 4"), "compacted revision 4\n", "{kind:?}");
        let refused = client.fails("watch k --rev 2");
        assert!(refused.contains("revision 2 has been compacted; the oldest available is --rev 4"), "{kind:?}: {refused}");
        let told = client.command("watch k --rev 2 -w json").output().expect("run quorate");
        let told: Value = serde_json::from_slice(&told.stdout).expect("valid JSON");
        assert_eq!((&told["Canceled"], &told["CompactRevision"]), (&true.into(), &4.into()), "{kind:?}");
        assert_eq!(client.prints("watch k --rev 4 --limit 2"), "PUT\nk\n2\nPUT\nk\n3\n", "{kind:?}");
    }
}

#[test]
fn a_watch_outlives_its_member_and_neither_loses_nor_repeats_an_event() {
    for (kind, mut cluster) in clusters(3) {
        let endpoints = cluster.endpoints();
        let watching = Client { endpoints: endpoints.join(",") };
        // The watcher connects to the first member, which will be killed. The writer uses the other two.
        let writing = Client { endpoints: endpoints[1..].join(",") };
        writing.prints("put k/first x");
        let going = Going::start(watching.command("watch --prefix k/ --rev 1 -w json"));
        let mut told: Vec<String> = Vec::new();
        let mut take = |count: usize| -> Vec<String> {
            while told.len() < count {
                let line: Value = serde_json::from_str(&going.line()).expect("valid JSON");
                let events = line["Events"].as_array().expect("`Events` is an array");
                told.extend(events.iter().map(|event| event["kv"]["key"].as_str().expect("event has a key").to_owned()));
            }
            told.clone()
        };
        assert_eq!(take(1).len(), 1);
        let write = |round: usize| (0..20).for_each(|number| drop(writing.prints(&format!("put k/{round}-{number} x"))));
        write(1);
        cluster.members[0].kill();
        // Wait for a leader: a put in flight during the failover has an unknown outcome.
        cluster.leader();
        write(2);
        take(41);
        // Restart the first member, and repeat with the second.
        cluster.members[0].spawn();
        wait("the first member to rejoin", || cluster.members[0].status().is_some_and(|status| status.leader != 0));
        let back = Client { endpoints: [&endpoints[0], &endpoints[2]].map(String::as_str).join(",") };
        cluster.members[1].kill();
        cluster.leader();
        back.prints("put k/last x");
        let keys = take(42);
        let mut distinct = keys.clone();
        distinct.sort();
        distinct.dedup();
        assert_eq!((keys.len(), distinct.len()), (42, 42), "{kind:?}: {keys:?}");
    }
}

#[test]
fn members_that_run_are_measured_and_left_as_they_were() {
    for (kind, cluster) in clusters(1) {
        let client = Client { endpoints: cluster.endpoints().join(",") };
        client.prints("put mine v");
        let measure = |load: &str| -> Value {
            let printed = client.prints(&format!("bench etcd {load} --json"));
            serde_json::from_str(&printed).unwrap_or_else(|error| panic!("{load}: {error}: {printed}"))
        };
        for load in ["put", "range --keys 50", "range --consistency serializable --keys 50", "txn"] {
            let measured = measure(&format!("{load} --clients 4 --connections 2 --total 200 --value-size 10"));
            assert_eq!((&measured["requests"], &measured["failed"]), (&200.into(), &0.into()), "{kind:?}: {load}: {measured}");
            let latency = |name: &str| measured["latency_ms"][name].as_f64().expect("latency is reported");
            assert!(0.0 < latency("p50") && latency("p50") <= latency("p99") && latency("p99") <= latency("max"), "{measured}");
            // The member is local, so its memory usage is reported.
            assert!(measured["server_memory"][0]["bytes"].as_u64() > Some(1_000_000), "{kind:?}: {measured}");
        }
        let watched = measure("watch --watchers 30 --streams 3 --keys 10 --clients 4 --total 200");
        assert_eq!((&watched["events"]["requests"], &watched["missing"]), (&600.into(), &0.into()), "{kind:?}: {watched}");
        let unread = measure("watch --never-read --clients 4 --total 160 --keys 10");
        assert_eq!(
            (&unread["without"]["requests"], &unread["beside"]["requests"]),
            (&80.into(), &80.into()),
            "{kind:?}: {unread}"
        );
        let lists = measure("lists --megabytes 1 --lists 2 --clients 4 --total 100");
        // The puts repeat for 8 s, concurrently with the lists.
        let (puts, seconds) = (lists["beside"]["requests"].as_u64().expect("request count is reported"), lists["beside"]["seconds"].as_f64());
        assert!(lists["without"]["requests"] == 100 && puts % 100 == 0 && seconds >= Some(8.0), "{kind:?}: {lists}");
        assert!(lists["beside"]["failed"] == 0 && lists["listed_mb_per_second"].as_f64() > Some(0.0), "{kind:?}: {lists}");
        let leases = measure("lease --leases 20 --total 100 --clients 4");
        assert_eq!(
            (&leases["grants"]["requests"], &leases["keep_alives"]["failed"]),
            (&20.into(), &0.into()),
            "{kind:?}: {leases}"
        );
        let kubernetes = measure("kubernetes --clients 4 --objects 40 --total 1000");
        assert_eq!((&kubernetes["requests"], &kubernetes["failed"]), (&1000.into(), &0.into()), "{kind:?}: {kubernetes}");
        let idle = measure("idle --seconds 1 --watchers 50 --streams 5");
        assert!(idle["server_memory_watched"][0]["bytes"].as_u64() > Some(1_000_000), "{kind:?}: {idle}");
        assert_eq!(
            (client.prints("get --prefix quorate-bench --count-only"), client.prints("lease list").as_str()),
            ("0\n".into(), "found 0 leases\n")
        );
        assert_eq!(client.prints("get mine"), "mine\nv\n", "{kind:?}");
    }
}

#[test]
fn what_many_keys_cost_is_measured_with_members_of_ones_own() {
    for (kind, cluster) in clusters(1) {
        let whose = if kind == Kind::Go { "go" } else { "quorate" };
        for load in ["memory", "startup"] {
            let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
            command.args(["bench", "etcd", load, "--keys", "2500", "--peer", whose, "--json"]);
            if kind == Kind::Go {
                command.arg("--binary").arg(peer("etcd-3.5.16/etcd").expect("Go etcd is installed"));
            }
            let output = command.output().expect("run quorate");
            let measured: Value =
                serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {}", said(&output)));
            assert_eq!(measured["keyspace_bytes"], 2500 * 280, "{kind:?}: {measured}");
            assert!(measured["server_memory"][0]["bytes"].as_u64() > Some(1_000_000), "{kind:?}: {measured}");
        }
        let client = Client { endpoints: cluster.endpoints().join(",") };
        assert!(client.fails("bench etcd memory --keys 10").contains("only with members that are started for it"), "{kind:?}");
    }
}
