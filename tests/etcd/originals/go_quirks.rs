//! Entries, snapshots and files that only Go members produce must neither stall nor mislead a
//! Quorate member.

use crate::support::compare::etcdctl;
use crate::support::watching::connect;
use crate::support::{Cluster, Kind, Member, has_curl, peer, skip, wait};
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::request_op::Request;
use etcd_wire::pb::etcdserverpb::{PutRequest, RequestOp, TxnRequest};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;

struct Client(PathBuf);

impl Client {
    fn find() -> Option<Client> {
        if std::env::var_os("QUORATE_GO_ETCD").is_some() {
            skip("needs the v2 API and the bugs of Go etcd 3.5.16");
            return None;
        }
        peer("etcd-3.5.16/etcd")
            .and(peer("etcdctl-3.5.16/etcdctl"))
            .filter(|_| has_curl())
            .map(Client)
    }

    /// Repeats the command until it succeeds, and returns its output.
    fn run(&self, member: &Member, line: &str) -> String {
        let mut stdout = String::new();
        wait(&format!("`{line}` to succeed at {}", member.name), || {
            let output = etcdctl(&self.0, &member.client, &line.split(' ').collect::<Vec<_>>(), "");
            stdout = output.stdout;
            output.code == Some(0)
        });
        stdout
    }

    fn make_first_member_lead(&self, cluster: &Cluster) {
        let leader = cluster.leader();
        if leader != 0 {
            self.run(
                &cluster.members[leader],
                &format!("move-leader {:x}", cluster.members[0].status().unwrap().id),
            );
        }
        wait("the first member to lead", || cluster.leader() == 0);
    }

    /// Adds a Quorate learner without starting it. Returns its id.
    fn add_learner(&self, cluster: &mut Cluster) -> String {
        let index = cluster.joiner(Kind::Quorate);
        let first = &cluster.members[0];
        let learner = &cluster.members[index];
        let added = self.run(
            first,
            &format!("member add {} --learner --peer-urls={} -w json", learner.name, learner.peer),
        );
        let initial = format!("{}={},{}={}", first.name, first.peer, learner.name, learner.peer);
        cluster.members[index].set_flag("--initial-cluster", Some(Path::new(&initial)));
        format!(
            "{:x}",
            serde_json::from_str::<Value>(&added).unwrap()["member"]["ID"].as_u64().unwrap()
        )
    }

    /// Starts a Go member that has a v2 key in a snapshot file, and whose log starts after that
    /// snapshot.
    fn start_with_v2_snapshot(&self) -> Cluster {
        let mut cluster =
            Cluster::start_with(&[Kind::Go], &["--enable-v2=true", "--snapshot-count=5"], &[]);
        write_v2(&cluster.members[0], "PUT", &"dir/".repeat(100));
        (0..12).for_each(|_| drop(self.run(&cluster.members[0], "put key value")));
        wait("a snapshot", || cluster.members[0].log_text().matches("saved snapshot").count() >= 2);
        restart_as(&mut cluster, Kind::Go);
        cluster
    }
}

fn write_v2(member: &Member, method: &str, key: &str) {
    let url = format!("{}/v2/keys/{key}", member.client);
    let output = Command::new("curl")
        .args(["-sSf", "-m", "20", "-X", method, "-d", "value=%ff", &url])
        .output()
        .unwrap();
    assert!(output.status.success(), "{method} {key}: {output:?}");
}

fn restart_as(cluster: &mut Cluster, kind: Kind) {
    cluster.kill_all();
    cluster.members[0].kind = kind;
    cluster.members[0].spawn();
    cluster.wait_healthy();
}

#[test]
fn v2_writes_at_go_leader_are_skipped_with_a_warning() {
    let Some(client) = Client::find() else { return };
    let cluster =
        Cluster::start_with(&[Kind::Go, Kind::Quorate, Kind::Quorate], &["--enable-v2=true"], &[]);
    client.make_first_member_lead(&cluster);
    for (method, key) in [("PUT", "key"), ("PUT", "%ff"), ("POST", "queue"), ("DELETE", "key")] {
        write_v2(&cluster.members[0], method, key);
    }

    cluster.members.iter().for_each(|member| drop(client.run(member, "put key value")));
    assert!(
        cluster.members[1..].iter().all(|member| member.log_contains(&["v2 API write PUT /1/key"]))
    );
}

#[test]
fn go_leader_is_replaced_if_no_quorum_can_apply_its_entry() {
    let Some(client) = Client::find() else { return };
    let cluster = Cluster::start_with(
        &[Kind::Go, Kind::Quorate, Kind::Quorate],
        &["--max-txn-ops=1000"],
        &[],
    );
    client.make_first_member_lead(&cluster);
    let only = |request| TxnRequest {
        success: vec![RequestOp { request: Some(request) }],
        ..TxnRequest::default()
    };
    let put = only(Request::RequestPut(PutRequest { key: "deep".into(), ..PutRequest::default() }));
    let too_deep = (0..520).fold(put, |txn, _| only(Request::RequestTxn(txn)));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let result = runtime
        .block_on(async { KvClient::new(connect(&cluster.members[0]).await).txn(too_deep).await });
    assert!(result.is_err_and(|status| status.message().contains("timed out")));

    for member in &cluster.members {
        client.run(member, "put key value");
        assert_eq!(client.run(member, "get deep"), "");
    }
}

/// etcd before 3.5.31 records a learner as a voter after `member update`, although Raft still
/// treats it as a learner.
#[test]
fn snapshot_with_v2_keys_and_an_updated_learner_is_installed() {
    let Some(client) = Client::find() else { return };
    let mut cluster = client.start_with_v2_snapshot();
    let id = client.add_learner(&mut cluster);
    client.run(
        &cluster.members[0],
        &format!("member update {id} --peer-urls={}", cluster.members[1].peer),
    );

    cluster.members[1].spawn();
    let learner = &cluster.members[1];
    wait("the learner to have the key", || {
        client.run(learner, "get key --consistency=s").contains("value")
    });
    assert!(client.run(learner, "endpoint status -w json").contains(r#""isLearner":true"#));
    assert!(learner.log_contains(&["a snapshot has keys of the v2 API"]));
}

#[test]
fn v2_keys_are_discarded_by_an_import_only_on_request() {
    let Some(client) = Client::find() else { return };
    let mut cluster = client.start_with_v2_snapshot();
    cluster.kill_all();
    let member = &mut cluster.members[0];
    member.kind = Kind::Quorate;
    member.spawn();
    wait("the import to fail", || member.has_exited());
    assert!(member.log_contains(&["--v2-deprecation=write-only-drop-data"]));

    member.set_flag("--v2-deprecation", Some(Path::new("write-only-drop-data")));
    member.spawn();
    assert_eq!(client.run(member, "get key"), "key\nvalue\n");
    assert!(member.log_contains(&["data written through the v2 API is not imported"]));
}

#[test]
fn new_member_applies_plaintext_password_logged_by_etcd_3_4() {
    let Some(client) = peer("etcd-3.4.23/etcd").and_then(|_| Client::find()) else { return };
    let mut cluster = Cluster::start(&[Kind::OldGo]);
    for line in ["user add root:secret", "user grant-role root root", "put key value"] {
        client.run(&cluster.members[0], line);
    }
    restart_as(&mut cluster, Kind::Go);

    let id = client.add_learner(&mut cluster);
    cluster.members[1].spawn();
    client.run(&cluster.members[0], &format!("member promote {id}"));
    client.run(&cluster.members[1], "auth enable");
    assert_eq!(client.run(&cluster.members[1], "get key --user=root:secret"), "key\nvalue\n");
}
