//! `quorate backup recover` writes a deleted prefix or subtree into a running cluster.

pub mod namespace;
mod plans;
mod queues;

use crate::harness::checkers::backup;
use crate::harness::{ArchiveKind, Cluster, Product, Spec, for_both_products};
use crate::support::zookeeper::client::{Client, PERSISTENT, acl, create, get};
use crate::support::zookeeper::succeeded;
use crate::support::{quorate_binary, signal, stderr_text, wait};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::io::Read;
use std::process::{Command, Stdio};
use std::time::Duration;
use znodes::{CreateMode, OpResponse, WriteOp};
use zookeeper_wire::client::ReplyBody;
use zookeeper_wire::opcode;

const TIMEOUT: Duration = Duration::from_secs(30);

for_both_products! {
    restores_only_missing_data_unless_told_to_overwrite,
    recovers_through_an_original_server,
    survives_a_leader_kill_and_keeps_concurrent_writes,
}

fn single(product: Product) -> Spec<'static> {
    Spec { size: 1, archive: Some(ArchiveKind::Directory), ..Spec::new(product) }
}

fn restores_only_missing_data_unless_told_to_overwrite(product: Product) {
    single(product).run(|cluster| {
        let point = recovers_through(&cluster, 0);

        assert!(
            failure(&cluster, &format!("/typo {point}"))
                .contains("the source has nothing under \"/typo\"")
        );
        let other_option = product.select("--digest a:b", "--dial-timeout 1");
        assert!(
            failure(&cluster, &format!("/app {point} {other_option}")).contains("does not apply")
        );
        // The replay would reject this time.
        assert!(
            failure(&cluster, "/app --to-time 2020-01-01T00:00:00Z --timeout soon")
                .contains("--timeout")
        );
    });
}

fn recovers_through_an_original_server(product: Product) {
    Spec { size: 3, originals: &[2], ..single(product) }
        .run(|cluster| drop(recovers_through(&cluster, 2)));
}

/// Returns the option that selects the recovered point.
fn recovers_through(cluster: &Cluster, member: usize) -> String {
    let mut client = cluster.client(member, TIMEOUT);
    for key in ["/app", "/app/deleted", "/app/newer", "/app/taken", "/outside"] {
        assert!(client.put(key, b"old".to_vec()));
    }
    assert!(client.put("/app/large", vec![b'x'; 900_000]));
    let _first_holder = hold(cluster, member, "/app/lock");
    let point = archived_point(cluster);

    for key in ["/app/deleted", "/app/large", "/app/taken", "/app/lock", "/outside"] {
        assert!(client.write(key, None).is_ok());
    }
    assert!(client.put("/app/newer", b"new".to_vec()) && client.put("/app/added", b"new".to_vec()));
    let _second_holder = hold(cluster, member, "/app/taken");
    let read = |key: &str| value(cluster, member, key);

    let plan = &recover(cluster, member, &format!("/app {point}"))["plan"];
    assert_eq!(plan["create"], group(&["/app/deleted", "/app/large"]));
    assert_eq!(plan["identical"]["sample"], json!(["/app"]));
    assert_eq!(plan["different"]["sample"], json!(["/app/newer"]));
    assert_eq!(plan[cluster.product.select("leased", "ephemeral")]["sample"], json!(["/app/lock"]));
    assert_eq!(
        plan[cluster.product.select("leased_now", "ephemeral_now")]["sample"],
        json!(["/app/taken"])
    );
    assert_eq!(read("/app/deleted"), "");

    assert_eq!(
        recover_partly(cluster, member, &format!("/app {point} --yes"))["result"],
        json!({"created": plan["create"]})
    );
    assert_eq!(
        ["/app/deleted", "/app/newer", "/app/lock", "/outside"].map(read),
        ["old", "new", "", ""]
    );
    assert_eq!(read("/app/large").len(), 900_000);

    let overwrite = format!("/app {point} --yes --overwrite");
    assert_eq!(
        recover_partly(cluster, member, &overwrite)["result"],
        json!({"overwritten": group(&["/app/newer"])})
    );
    assert_eq!(["/app/newer", "/app/added", "/app/taken"].map(read), ["old", "new", "\x07"]);
    assert_eq!(recover_partly(cluster, member, &overwrite)["result"], json!({}));

    // The archived lock is missing, but belongs to its holder.
    assert_eq!(
        recover(cluster, member, &format!("/app --exclude /app/taken {point} --yes"))["complete"],
        true
    );
    point
}

fn survives_a_leader_kill_and_keeps_concurrent_writes(product: Product) {
    Spec { size: 3, ..single(product) }.run(|mut cluster| {
        let keys: Vec<String> = (0..600).map(|number| format!("/key{number:03}")).collect();
        let mut client = cluster.client(0, TIMEOUT);
        keys.iter().for_each(|key| assert!(client.put(key, vec![b'x'; 10_000])));
        let point = archived_point(&cluster);
        keys[..599].iter().for_each(|key| assert!(client.write(key, None).is_ok()));
        assert!(client.put(&keys[599], b"different".to_vec()));

        let leader = cluster.leader();
        let followers = cluster.all_but(&[leader]);
        let members = [leader, followers[0], followers[1]];
        let mut recovery = command(&cluster, &members, &format!("/ {point} --yes --overwrite"));
        let mut child = recovery.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let has_plan = child.stdout.as_mut().unwrap().read_exact(&mut [0]).is_ok();
        signal(child.id(), Signal::STOP);

        let mut client = cluster.client(followers[0], TIMEOUT);
        let has_written = keys[598..].iter().all(|key| client.put(key, b"concurrent".to_vec()));
        cluster.kill(&[leader]);
        signal(child.id(), Signal::CONT);
        let output = child.wait_with_output().unwrap();
        assert_eq!(output.status.code(), Some(3), "{output:?}");
        let output = String::from_utf8_lossy(&output.stdout);
        assert!(
            has_plan
                && has_written
                && output.contains("598 created")
                && output.contains("2 kept: changed"),
            "{output}"
        );

        let mut contents = None;
        wait("a new leader", || {
            contents = client.contents();
            contents.is_some()
        });
        let contents = contents.unwrap();
        keys[..598].iter().for_each(|key| {
            assert!(contents[key] == (vec![b'x'; 10_000], 1), "{key} was not written once")
        });
        keys[598..]
            .iter()
            .for_each(|key| assert!(contents[key].0 == b"concurrent", "{key} was overwritten"));
    });
}

#[test]
fn etcd_reports_a_missing_permission_and_gives_each_key_a_revision() {
    single(Product::Etcd).run(|cluster| {
        run_all(&cluster, &["put /app/a 1", "put /app/b 2", "put /app/c 3"]);
        let point = archived_point(&cluster);
        run_all(&cluster, &["del --prefix /app/", "user add root:secret", "user grant-role root root", "user add ann:secret"]);
        run_all(&cluster, &["role add app", "role grant-permission app read /app/ --prefix", "user grant-role ann app"]);
        run_all(&cluster, &["role grant-permission app write /app/a", "auth enable"]);

        let error = failure(&cluster, &format!("/app/ {point} --yes --user ann:secret"));
        assert!(error.contains("permission denied. 1 of 3 planned writes"), "{error}");
        assert_eq!(recover(&cluster, 0, &format!("/app/ {point} --yes --user root:secret"))["result"]["created"]["count"], 2);

        let range: Value = serde_json::from_str(&cluster.run(0, "get --prefix /app/ --json --user root:secret")).unwrap();
        assert_ne!(range["kvs"][1]["mod_revision"], range["kvs"][2]["mod_revision"]);
    });
}

#[test]
fn zookeeper_resumes_under_a_read_only_acl_and_continues_the_sequence() {
    single(Product::ZooKeeper).run(|cluster| {
        run_all(
            &cluster,
            &[
                "create /top",
                "create /top/app parent",
                "create /top/app/queue --acl world:anyone:r",
            ],
        );
        run_all(&cluster, &["create -s /top/app/queue/item-"; 3]);
        cluster.run(0, "create -s /top/app/queue/item- larger-than-the-quota");
        run_all(
            &cluster,
            &["rm /top/app/queue/item-0000000000", "rm /top/app/queue/item-0000000001"],
        );
        let archived_acl = cluster.run(0, "acl get /top/app/queue");
        let arguments =
            format!("/top/app/queue {} --yes --digest ann:secret", archived_point(&cluster));
        run_all(&cluster, &["rm -r /top/app", "quota set /top -B 10"]);

        let error = failure(&cluster, &arguments);
        assert!(
            error.contains("quota exceeded") && error.contains("3 of 4 planned writes"),
            "{error}"
        );
        assert_ne!(cluster.run(0, "acl get /top/app/queue"), archived_acl);

        cluster.run(0, "quota delete /top");
        let plan = &recover_partly(&cluster, 0, &arguments)["plan"];
        assert_eq!(plan["unconfirmed"], group(&["/top/app/queue/item-0000000002"]));
        assert_eq!(value(&cluster, 0, "/top/app"), "parent");
        assert_eq!(cluster.run(0, "acl get /top/app/queue"), archived_acl);
        assert_eq!(cluster.run(0, "ls /top/app/queue"), "item-0000000002\nitem-0000000003\n");
        assert_eq!(
            cluster.run(0, "create -s /top/app/queue/item-").trim(),
            "/top/app/queue/item-0000000004"
        );
        assert!(failure(&cluster, "/zookeeper/quota --latest").contains("belongs to the ensemble"));
    });
}

#[test]
fn zookeeper_leaves_a_protected_parent_to_a_run_with_credentials() {
    single(Product::ZooKeeper).run(|cluster| {
        run_all(&cluster, &["create /app", "create /app/leaf --acl world:anyone:r"]);
        run_all(
            &cluster,
            &["create /app/local --acl ip:127.0.0.0/8:cdrwa", "create /app/local/child"],
        );
        run_all(
            &cluster,
            &[
                "create /app/own --acl digest:bob:hash:cdrwa",
                "create /app/own/a",
                "create /app/own/a/b data",
            ],
        );
        let archived_acl = cluster.run(0, "acl get /app/own");
        let arguments = format!("/app {}", archived_point(&cluster));
        cluster.run(0, "rm -r /app");

        let plan = &recover(&cluster, 0, &arguments)["plan"];
        assert_eq!(
            plan["needs_credentials"]["sample"],
            json!(["/app/own", "/app/own/a", "/app/own/a/b"])
        );
        let error = failure(&cluster, &format!("{arguments} --yes"));
        assert!(error.contains("cannot recover /app/own without a digest or SASL"), "{error}");
        assert_eq!(cluster.run(0, "ls /app"), "leaf\nlocal\n");

        let result =
            &recover(&cluster, 0, &format!("{arguments} --yes --digest ann:secret"))["result"];
        assert_eq!(result["created"], plan["needs_credentials"]);
        assert_eq!(value(&cluster, 0, "/app/own/a/b"), "data");
        assert_eq!(cluster.run(0, "acl get /app/own"), archived_acl);
    });
}

#[test]
fn zookeeper_raises_a_counter_only_for_a_sequential_child() {
    single(Product::ZooKeeper).run(|cluster| {
        cluster.run(0, "create /app");
        for parent in ["/app/locks", "/app/plain", "/app/queue"] {
            run_all(
                &cluster,
                &[
                    &format!("create {parent}"),
                    &format!("create {parent}/old"),
                    &format!("rm {parent}/old"),
                ],
            );
        }
        run_all(&cluster, &["create /app/plain/child-123456789", "create -s /app/queue/item-"]);
        let _holder = hold(&cluster, 0, "/app/locks/lock-0000000001");
        let arguments = format!("/app {}", archived_point(&cluster));
        cluster.run(0, "rm -r /app");

        let plan = &recover(&cluster, 0, &arguments)["plan"];
        assert_eq!(plan["raise_counter"]["names"], json!(["/app/locks", "/app/queue"]));
        assert_eq!(plan["raise_counter"]["writes"], 6);
        let output = succeeded(
            "the recovery",
            &command(&cluster, &[0], &arguments).arg("--yes").output().unwrap(),
        );
        assert!(output.contains("by 6 writes in total"), "{output}");

        for (prefix, next) in [("/app/locks/n", 2), ("/app/plain/n", 1), ("/app/queue/n", 2)] {
            assert_eq!(
                cluster.run(0, &format!("create -s {prefix}")).trim(),
                format!("{prefix}{next:010}")
            );
        }
    });
}

#[test]
fn zookeeper_keeps_node_types_and_null_data() {
    Spec { environment: &[("JVMFLAGS", "-Dznode.container.checkIntervalMs=100")], ..single(Product::ZooKeeper) }.run(|cluster| {
        let path = "/container/ttl/null";
        let mut client = Client::new(&cluster.members.zookeeper().servers[0]);
        run_all(&cluster, &["create -c /container data", "create -t 2000 /container/ttl"]);
        let acl = acl("world", "anyone");
        client.write(WriteOp::Create { path: path.to_owned(), data: None, acl, mode: PERSISTENT, op: opcode::CREATE });
        let point = archived_point(&cluster);
        let delete_and_expire = || {
            cluster.run(0, &format!("rm {path}"));
            wait("the parents to expire", || value(&cluster, 0, "/container").is_empty());
        };
        delete_and_expire();

        assert_eq!(recover(&cluster, 0, &format!("/container {point} --yes"))["result"]["created"]["count"], 3);
        assert!(matches!(client.request(get(1, path)), Some(Ok(ReplyBody::Response(OpResponse::Data { data: None, .. })))));
        delete_and_expire();
    });
}

/// Creates a leased key or an ephemeral node, whose value is the byte 7.
fn hold(cluster: &Cluster, member: usize, key: &str) -> Option<Client> {
    if cluster.product == Product::Etcd {
        let granted = cluster.run(member, "lease grant 600");
        cluster
            .run(member, &format!("put {key} \x07 --lease {}", granted.split(' ').nth(1).unwrap()));
        return None;
    }
    let mut client = Client::new(&cluster.members.zookeeper().servers[member]);
    client.write(create(key, 1, CreateMode::Ephemeral { sequential: false }));
    Some(client)
}

/// Waits until the archive has the current state, and returns the option that selects it.
fn archived_point(cluster: &Cluster) -> String {
    wait("the first base snapshot", || backup::query(cluster, "list")["ranges"][0].is_object());
    let Ok(ack) = cluster.client(0, TIMEOUT).write("/marker", Some(Vec::new())) else {
        panic!("cannot write the marker")
    };
    let field = cluster.product.select("revision", "zxid");
    wait("the marker to be archived", || {
        let list = backup::query(cluster, "list");
        list["ranges"]
            .as_array()
            .into_iter()
            .flatten()
            .any(|range| backup::parse_version(&range["to"][field]) >= ack.version)
    });
    format!("--to-{field} {}", ack.version)
}

/// Returns an empty string for a missing key.
fn value(cluster: &Cluster, member: usize, key: &str) -> String {
    let output = cluster.try_run(
        &[member],
        &format!("get {key}{}", cluster.product.select(" --print-value-only", "")),
    );
    String::from_utf8_lossy(&output.stdout).trim_end().to_owned()
}

fn run_all(cluster: &Cluster, lines: &[&str]) {
    for line in lines {
        cluster.run(0, line);
    }
}

fn recover(cluster: &Cluster, member: usize, arguments: &str) -> Value {
    let output = command(cluster, &[member], arguments).arg("--json").output().unwrap();
    serde_json::from_str(&succeeded(arguments, &output)).unwrap()
}

/// Executes a plan after which not everything is back.
fn recover_partly(cluster: &Cluster, member: usize, arguments: &str) -> Value {
    let output = command(cluster, &[member], arguments).arg("--json").output().unwrap();
    assert!(
        output.status.code() == Some(3) && stderr_text(&output).contains("not everything is back"),
        "{output:?}"
    );
    let json: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(json["complete"], false);
    json
}

/// The JSON of a category with at most ten names.
fn group(names: &[&str]) -> Value {
    json!({"count": names.len(), "sample": names, "names": names})
}

fn failure(cluster: &Cluster, arguments: &str) -> String {
    let output = command(cluster, &[0], arguments).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    stderr_text(&output)
}

fn command(cluster: &Cluster, members: &[usize], arguments: &str) -> Command {
    let endpoints: Vec<&str> =
        members.iter().map(|&member| cluster.addresses[member].as_str()).collect();
    let mut command = Command::new(quorate_binary());
    command.args([
        "backup",
        "recover",
        &cluster.archive.as_ref().unwrap().url,
        "--endpoints",
        &endpoints.join(","),
    ]);
    command.args(arguments.split(' '));
    command
}
