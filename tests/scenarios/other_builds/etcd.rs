//! An etcd cluster with keys, history, a compaction and leases.

use crate::support::run_as;
use serde_json::Value;

fn etcdctl(address: &str, args: &[&str], input: &str) -> String {
    let options = ["--endpoints", address, "--command-timeout=30s", "--dial-timeout=30s"];
    run_as("etcdctl", &[&options, args].concat(), input)
}

fn json(address: &str, args: &[&str]) -> Value {
    serde_json::from_str(&etcdctl(address, &[args, &["-w", "json"]].concat(), ""))
        .expect("valid JSON")
}

pub fn write(address: &str, round: usize) {
    let run = |args: &[&str]| etcdctl(address, args, "");
    let puts: String =
        (0..100).map(|key| format!("put {round}/{key} {}\n", "ü".repeat(key * 3 + 1))).collect();
    etcdctl(address, &["txn"], &format!("\n{puts}\n\n"));
    etcdctl(address, &["put", &format!("{round}/large")], &"0123456789".repeat(30_000));
    let lease = json(address, &["lease", "grant", "3600"])["ID"].as_i64().expect("a lease id");
    run(&["put", &format!("{round}/leased"), "x", &format!("--lease={lease:x}")]);
    for version in 0..60 {
        let revision =
            json(address, &["put", "versions", &version.to_string()])["header"]["revision"]
                .to_string();
        if version == 5 {
            run(&["compaction", &revision, "--physical"]);
        }
    }
    run(&["del", "--prefix", &format!("{round}/7")]);
}

pub fn dump(address: &str) -> String {
    let all = json(address, &["get", "", "--from-key"]);
    let revision = all["header"]["revision"].as_i64().expect("a revision");
    let past = json(address, &["get", "", "--from-key", &format!("--rev={}", revision - 40)]);
    assert!(
        all["count"].as_i64() > Some(90) && past["count"].as_i64() > all["count"].as_i64(),
        "{all}"
    );
    let mut leases: Vec<String> =
        etcdctl(address, &["lease", "list"], "").lines().map(str::to_owned).collect();
    leases.sort();
    let hashes = &json(address, &["endpoint", "hashkv"])[0]["HashKV"];
    assert!(hashes["hash"].is_number() && leases.len() > 1, "{hashes} {leases:?}");
    format!(
        "{revision} {} {} {leases:?}\n{}\n{}",
        hashes["hash"], hashes["compact_revision"], all["kvs"], past["kvs"]
    )
}
