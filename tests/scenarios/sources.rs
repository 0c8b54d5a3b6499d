//! Snapshots, data directories and archives are read without a server.

use crate::harness::checkers::backup;
use crate::harness::{ArchiveKind, Cluster, Product, Spec, for_both_products};
use crate::support::pages::{commands, page};
use crate::support::{quorate_binary, stderr_text, wait};
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);
/// Is not UTF-8, and ends with a newline of its own.
const OLD_VALUE: &[u8] = b"old\xff\x1b\n";

for_both_products! {
    manual_finds_reads_and_recovers_a_deleted_entry,
    every_point_is_the_same_in_directory_and_archive,
    directories_of_the_originals_are_read,
    directory_is_read_while_its_server_writes,
    corrupt_snapshot_is_rejected,
}

fn single(product: Product) -> Spec<'static> {
    Spec { size: 1, ..Spec::new(product) }
}

fn manual_finds_reads_and_recovers_a_deleted_entry(product: Product) {
    single(product).run(|cluster| {
        let dir = tempfile::tempdir().unwrap();
        let snapshot = product.select("snapshot.db", "snapshot.zk");
        let mut client = cluster.client(0, TIMEOUT);
        assert!(client.put("/app", Vec::new()) && client.put("/app/config", OLD_VALUE.to_vec()));
        cluster.run(0, &format!("snapshot save {}", dir.path().join(snapshot).display()));
        let author = delete_as_someone_else(&cluster);

        let text = page("inspect.md");
        let section = text.split("\n## ").nth(product.select(1, 2)).unwrap();
        let run = |line: &String| {
            let line = line
                .replace(
                    product.select("/var/lib/etcd", "/var/lib/zookeeper"),
                    &data_dir(&cluster, 0),
                )
                .replace(product.select("127.0.0.1:2379", "127.0.0.1:2181"), &address(&cluster, 0))
                .replacen("quorate", quorate_binary().to_str().unwrap(), 1);
            let mut shell = Command::new("sh");
            shell.args(["-c", &line]).current_dir(&dir).env("ETCDCTL_USER", "root:r");
            let output = shell.output().unwrap();
            (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
        };
        let lines = commands(section);
        let [changes, get, diff, recover] = [0, 1, 2, 3].map(|step| run(&lines[step]));

        let deletion = changes.1.lines().last().unwrap_or_default();
        for part in ["delete", &format!(" {author} "), r#"previous="old\xff\x1b\n""#] {
            assert!(deletion.contains(part), "{part}: {changes:?}");
        }
        assert_eq!(get.0, Some(0));
        assert_eq!(fs::read(dir.path().join("value.bin")).unwrap(), OLD_VALUE);
        assert_eq!(diff, (Some(1), "removed  /app/config\n".to_owned()));
        assert_eq!(recover.0, Some(0), "{recover:?}");
        assert_eq!(run(&lines[2]), (Some(0), String::new()));
    });
}

/// Returns the user or the session that has deleted `/app/config`.
fn delete_as_someone_else(cluster: &Cluster) -> String {
    if cluster.product == Product::ZooKeeper {
        let server = &cluster.members.zookeeper().servers[0];
        let mut client = crate::support::zookeeper::client::Client::new(server);
        let path = "/app/config".to_owned();
        client.write(znodes::WriteOp::Delete { path, version: -1 });
        return format!("{:#x}", client.session());
    }

    for line in ["root:r", "alice:a", "denied:d"].map(|user| format!("user add {user}")) {
        cluster.run(0, &line);
    }
    for line in ["user grant-role root root", "user grant-role alice root", "auth enable"] {
        cluster.run(0, line);
    }
    // Neither the denied attempt nor the repetition is the deletion.
    assert!(!cluster.try_run(&[0], "del /app/config --user denied:d").status.success());
    cluster.run(0, "del /app/config --user alice:a");
    cluster.run(0, "del /app/config --user root:r");
    "alice".to_owned()
}

fn every_point_is_the_same_in_directory_and_archive(product: Product) {
    Spec { archive: Some(ArchiveKind::Directory), ..single(product) }.run(|mut cluster| {
        wait("the first base snapshot", || {
            backup::query(&cluster, "list")["ranges"][0].is_object()
        });
        let points = write_history(&cluster, 0);
        let archive = cluster.archive.as_ref().unwrap().url.clone();
        wait("the history to be archived", || changes(&format!("{archive} /k")).len() == 3);
        cluster.stop(&[0]);

        let dir = data_dir(&cluster, 0);
        let files = contents(Path::new(&dir));
        for source in [&dir, &archive] {
            check_history(product, source, points);
        }
        assert!(quorate(&format!("diff {dir} {archive}")).status.success());
        assert!(contents(Path::new(&dir)) == files, "the directory was modified");

        // The time that a change prints selects it.
        let time = changes(&format!("{archive} /k"))[2]["time"].as_str().unwrap().to_owned();
        let last = changes(&format!("{archive} /k --from {time} --to {time}")).pop().unwrap();
        assert_eq!(last["operation"], "delete");
    });
}

fn directories_of_the_originals_are_read(product: Product) {
    Spec { size: 3, originals: &[2], ..Spec::new(product) }.run(|cluster| {
        let points = write_history(&cluster, 2);
        let dirs = [0, 2].map(|member| data_dir(&cluster, member));
        for dir in &dirs {
            wait("the member to log the history", || changes(&format!("{dir} /k")).len() == 3);
            check_history(product, dir, points);
        }
        for other in [&dirs[0], &address(&cluster, 2)] {
            let output = quorate(&format!("diff {} {other}", dirs[1]));
            assert!(output.status.success(), "{output:?}");
        }
    });
}

/// Writes `/k` twice and deletes it. Returns the revisions or zxids.
fn write_history(cluster: &Cluster, member: usize) -> [u64; 3] {
    let mut client = cluster.client(member, TIMEOUT);
    assert!(client.put("/other", b"x".to_vec()));
    [Some("one"), Some("two"), None].map(|value| {
        let Ok(ack) = client.write("/k", value.map(Into::into)) else { panic!("cannot write") };
        ack.version
    })
}

fn check_history(product: Product, source: &str, [first, second, _]: [u64; 3]) {
    let listed = changes(&format!("{source} /k --values"));
    let values = |field: &str| listed.iter().map(|it| it[field].as_str()).collect::<Vec<_>>();
    assert_eq!(values("value"), [Some("one"), Some("two"), None], "{source}");
    assert_eq!(values("previous"), [None, Some("one"), Some("two")], "{source}");
    assert_eq!(
        changes(&format!("{source} /k --from {second} --to {second} --values")),
        listed[1..2]
    );

    let get = product.select("get /k --print-value-only", "zk get /k");
    let read = |at: &str| quorate(&format!("{get} --source {source}{at}"));
    assert_eq!(read(&format!(" --at {first}")).stdout, b"one");
    assert_eq!(read(&format!(" --at {second}")).stdout, b"two");
    for at in ["", " --at 0x7fff00000000"] {
        assert!(!read(at).status.success() && read(at).stdout.is_empty(), "{source}{at}");
    }

    let diff = quorate(&format!("diff {source} --from {first} --to {second} --values"));
    assert_eq!(diff.stdout, b"changed  /k  \"one\" -> \"two\"\n", "{diff:?}");
    let top = quorate(&format!("{} --source {source} --json", product.select("top", "zk top")));
    assert!(String::from_utf8_lossy(&top.stdout).contains("\"/other\""), "{top:?}");
}

fn directory_is_read_while_its_server_writes(product: Product) {
    single(product).run(|cluster| {
        let is_done = AtomicBool::new(false);
        let mut writer = cluster.client(0, TIMEOUT);
        let outputs: Vec<_> = std::thread::scope(|scope| {
            scope.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    writer.put("/load", vec![b'x'; 2000]);
                }
            });

            let mut client = cluster.client(0, TIMEOUT);
            let get = product.select("get /k --print-value-only", "zk get /k");
            let read_own_write = |round: u32| {
                client.put("/k", round.to_string().into());
                quorate(&format!("{get} --source {}", data_dir(&cluster, 0)))
            };
            let outputs = (0..10).map(read_own_write).collect();
            is_done.store(true, Ordering::Relaxed);
            outputs
        });

        for (round, output) in outputs.iter().enumerate() {
            assert_eq!(output.stdout, round.to_string().as_bytes(), "{output:?}");
        }
    });
}

fn corrupt_snapshot_is_rejected(product: Product) {
    single(product).run(|cluster| {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("snapshot");
        assert!(cluster.client(0, TIMEOUT).put("/k", b"precious".to_vec()));
        cluster.run(0, &format!("snapshot save {}", file.display()));

        let mut bytes = fs::read(&file).unwrap();
        let value = bytes.windows(8).position(|window| window == b"precious").unwrap();
        bytes[value] ^= 1;
        fs::write(&file, bytes).unwrap();

        let get = product.select("get /k", "zk get /k");
        let output = quorate(&format!("{get} --source {}", file.display()));
        assert!(output.stdout.is_empty() && stderr_text(&output).contains("corrupt"), "{output:?}");
    });
}

#[test]
fn large_range_of_a_source_prints_what_the_member_serves() {
    single(Product::Etcd).run(|cluster| {
        // Three chunks.
        let mut client = cluster.client(0, TIMEOUT);
        (0..10).for_each(|key| assert!(client.put(&format!("/{key}"), vec![b'[' + key; 900_000])));

        for options in
            ["", " --limit 7 --order DESCEND", " --keys-only", " --count-only", " --json"]
        {
            let get = format!("get / --prefix{options}");
            let stored = quorate(&format!("{get} --source {}", data_dir(&cluster, 0))).stdout;
            let served = cluster.try_run(&[0], &get).stdout;
            if options == " --json" {
                let [stored, served] = [stored, served].map(|it| json(&it)["kvs"].take());
                assert!(stored == served && stored[9].is_object());
            } else {
                assert!(stored == served && !stored.is_empty(), "{options}");
            }
        }
    });
}

#[test]
fn compacted_delete_is_listed_as_a_request() {
    single(Product::Etcd).run(|cluster| {
        for line in ["put /app/a 1", "del /app/ --prefix", "put /b 2", "put /b 3"] {
            cluster.run(0, line);
        }
        cluster.compact(0);

        let request = changes(&format!("{} /app/a --exact", data_dir(&cluster, 0))).pop().unwrap();
        assert!(request["index"].is_u64() && request["revision"].is_null(), "{request}");
        assert!(changes(&format!("{} /app/a --to 2", data_dir(&cluster, 0))).is_empty());
        assert_eq!([&request["operation"], &request["range_end"]], ["delete", "/app0"]);
    });
}

#[test]
fn exported_subtree_keeps_its_sequence_counters() {
    single(Product::ZooKeeper).run(|cluster| {
        let dir = tempfile::tempdir().unwrap();
        for line in ["create -p -s /app/job- a", "create -s /app/job- b", "rm /app/job-0000000001"]
        {
            cluster.run(0, line);
        }
        let copy = |from: &str, to: &str| {
            let mut command = Command::new(quorate_binary());
            command.args(["zk", "copy", from, to]).current_dir(&dir).output().unwrap()
        };
        let server = address(&cluster, 0);

        assert!(copy(&format!("{server}/app"), "./app.snapshot").status.success());
        assert!(stderr_text(&copy(&server, "./app.snapshot")).contains("exists"));
        assert!(copy("./app.snapshot#/app", &format!("{server}/staging")).status.success());
        let diff = format!("diff {server} {server} --prefix /app --second-prefix /staging");
        assert!(quorate(&diff).status.success());
        assert_eq!(cluster.run(0, "create -s /staging/job- c"), "/staging/job-0000000002\n");

        cluster.run(0, "create /app/secret --acl digest:someone:aGFzaA==:cdrwa");
        assert!(stderr_text(&copy(&server, "./all.snapshot")).contains("was not written"));
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 1);
        assert_eq!(quorate(&diff).status.code(), Some(2));
    });
}

#[test]
fn corrupt_or_missing_zookeeper_log_never_yields_an_old_state() {
    single(Product::ZooKeeper).run(|mut cluster| {
        let mut client = cluster.client(0, TIMEOUT);
        for value in ["first", "precious", "last"] {
            assert!(client.put("/k", value.into()));
        }
        cluster.kill(&[0]);

        let dir = data_dir(&cluster, 0);
        let has_value = |bytes: &[u8]| bytes.windows(8).position(|window| window == b"precious");
        let mut files = contents(Path::new(&dir)).into_iter();
        let (log, mut bytes) = files.find(|(_, bytes)| has_value(bytes).is_some()).unwrap();
        let value = has_value(&bytes).unwrap();
        bytes[value] ^= 1;
        fs::write(&log, bytes).unwrap();

        let get = format!("zk get /k --source {dir}");
        assert!(stderr_text(&quorate(&get)).contains("is corrupt at byte"));
        let listed = quorate(&format!("changes {dir} /k --values"));
        let text = String::from_utf8_lossy(&listed.stdout);
        assert!(!listed.status.success() && text.ends_with("value=\"last\"\n"), "{listed:?}");

        fs::remove_file(&log).unwrap();
        let empty = tempfile::tempdir().unwrap();
        for line in [format!("{get} --data-log-dir {}", empty.path().display()), get] {
            assert!(stderr_text(&quorate(&line)).contains("has no transaction log"), "{line}");
        }
    });
}

#[test]
fn log_that_a_snapshot_has_replaced_is_a_gap() {
    Spec { size: 3, ..Spec::new(Product::ZooKeeper) }.run(|mut cluster| {
        let write = |cluster: &Cluster, value: &str| {
            wait("a write", || cluster.client(1, TIMEOUT).put("/k", value.into()));
        };
        write(&cluster, "old");
        let dir = data_dir(&cluster, 0);
        wait("server 0 to log the write", || !changes(&format!("{dir} /k")).is_empty());
        cluster.stop(&[0]);
        write(&cluster, "new");

        // This is what server 0 would receive from the leader of the next epoch.
        let last = changes(&data_dir(&cluster, 1)).pop().unwrap();
        let next_epoch = (backup::parse_version(&last["zxid"]) >> 32) + 1;
        cluster.run(1, &format!("snapshot save {dir}/version-2/snapshot.{:x}", next_epoch << 32));

        let get = format!("zk get /k --source {dir}");
        assert_eq!(quorate(&get).stdout, b"new");
        let earlier = quorate(&format!("{get} --at {}", last["time"].as_str().unwrap()));
        assert!(stderr_text(&earlier).contains("lacks the transactions"), "{earlier:?}");
        assert!(
            stderr_text(&quorate(&format!("changes {dir}"))).contains("lacks the transactions")
        );
    });
}

fn data_dir(cluster: &Cluster, member: usize) -> String {
    cluster.members.dir(member).display().to_string()
}

fn address(cluster: &Cluster, member: usize) -> String {
    cluster.addresses[member].replace("http://", "")
}

fn quorate(line: &str) -> Output {
    Command::new(quorate_binary()).args(line.split(' ')).output().expect("run quorate")
}

fn changes(arguments: &str) -> Vec<Value> {
    let output = quorate(&format!("changes {arguments} --json"));
    assert!(output.status.success(), "{output:?}");
    output.stdout.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()).map(json).collect()
}

fn json(bytes: &[u8]) -> Value {
    serde_json::from_slice(bytes).expect("valid JSON")
}

/// The files below `dir`, in order.
fn contents(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut paths: Vec<_> = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    let read = |path: PathBuf| match fs::read(&path) {
        Ok(bytes) => vec![(path, bytes)],
        Err(_) => contents(&path),
    };
    paths.into_iter().flat_map(read).collect()
}
