//! In a mixed cluster, Go etcd and Quorate members must agree on users, roles and authorization
//! decisions.

use crate::support::compare::{CommandOutput, etcdctl};
use crate::support::{Cluster, Kind, Member, peer, quorate_binary, signal, wait};
use rustix::process::Signal;
use serde_json::Value;
use std::path::PathBuf;
use std::process::Command;

struct Fixture {
    cluster: Cluster,
    etcdctl: PathBuf,
}

impl Fixture {
    fn try_run(&self, member: &Member, line: &str) -> CommandOutput {
        etcdctl(&self.etcdctl, &member.client, &line.split(' ').collect::<Vec<_>>(), "")
    }

    fn run(&self, member: &Member, line: &str) -> String {
        let output = self.try_run(member, line);
        assert_eq!(output.code, Some(0), "{line}: {output}");
        output.stdout
    }

    fn hash_kv(&self, member: &Member) -> Value {
        let output = self.run(member, "--user=root:root endpoint hashkv -w json");
        let response: Value = serde_json::from_str(&output).expect("valid JSON");
        response[0]["HashKV"]["hash"].clone()
    }
}

#[test]
fn mixed_cluster_agrees_on_users_and_permissions() {
    let (Some(_), Some(etcdctl)) = (peer("etcd-3.5.16/etcd"), peer("etcdctl-3.5.16/etcdctl"))
    else {
        return;
    };
    // Mix both implementations, so that each must agree with the other.
    let cluster =
        Cluster::start_with(&[Kind::Go, Kind::Quorate, Kind::Go], &["--bcrypt-cost=4"], &[]);
    let mut fixture = Fixture { cluster, etcdctl };
    let lines = [
        "role add owner",
        "role grant-permission owner readwrite own/ --prefix",
        "user add alice:alice",
        "user add root:root",
        "user grant-role alice owner",
        "user grant-role root root",
        "put secret x",
        "auth enable",
    ];
    for (index, line) in lines.into_iter().enumerate() {
        fixture.run(&fixture.cluster.members[index % 3], line);
    }
    let check_permissions = |fixture: &Fixture, password: &str| {
        for (index, member) in fixture.cluster.members.iter().enumerate() {
            let alice = |line: &str| format!("--user=alice:{password} {line}");
            fixture.run(member, &alice(&format!("put own/{index} x")));
            for line in ["put secret y", "get secret", "del own/ --prefix --from-key", "user list"]
            {
                assert_ne!(fixture.try_run(member, &alice(line)).code, Some(0), "{line}");
            }
            assert!(fixture.try_run(member, "put own/x x").stderr.contains("user name is empty"));
            // A client that uses one token across all members.
            let all = fixture.cluster.endpoints().join(",");
            fixture.run(member, &alice(&format!("--endpoints={all} get own/0")));
        }
    };
    check_permissions(&fixture, "alice");
    check_no_bypass_via_go_members(&fixture);
    check_inverted_ranges(&fixture);
    // A token issued by either implementation is valid on the other.
    for index in [0, 1] {
        let issuer = &fixture.cluster.members[index];
        let verifier = &fixture.cluster.members[1 - index];
        let token = token(issuer, "alice");
        let response = count_with_token(verifier, &token);
        assert_eq!(
            response,
            Ok(1),
            "token issued by {:?}, used on {:?}",
            issuer.kind,
            verifier.kind
        );
    }

    for member in &fixture.cluster.members {
        fixture.run(member, "--user=root:root role grant-permission owner read shared");
        fixture.run(member, "--user=root:root role revoke-permission owner shared");
    }
    // A member that missed changes while down enforces the same permissions after restarting.
    fixture.cluster.members[1].kill();
    let add_user = "--user=root:root --new-user-password=new user add carol";
    wait("a user to be added while a member is down", || {
        fixture.try_run(&fixture.cluster.members[0], add_user).code == Some(0)
    });
    fixture.cluster.respawn_all();
    check_permissions(&fixture, "alice");
    for member in &fixture.cluster.members {
        assert_eq!(fixture.run(member, "--user=root:root user list"), "alice\nbob\ncarol\nroot\n");
    }
    wait("matching KV hashes", || {
        let hashes: Vec<Value> =
            fixture.cluster.members.iter().map(|member| fixture.hash_kv(member)).collect();
        hashes.iter().all(|hash_kv| *hash_kv == hashes[0])
    });
    // Quorate's client prints the same output as etcdctl.
    let ours = |line: &str| {
        let args = ["--user=root:root", "--endpoints", &fixture.cluster.members[1].client];
        let output = Command::new(quorate_binary())
            .args(line.split(' '))
            .args(args)
            .output()
            .expect("run quorate");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    for line in [
        "user list",
        "user get alice",
        "user get alice --detail",
        "role get owner",
        "role list",
        "auth status",
    ] {
        assert_eq!(
            ours(line),
            fixture.run(&fixture.cluster.members[0], &format!("--user=root:root {line}")),
            "{line}"
        );
    }
    assert_eq!(ours("auth disable"), "Authentication Disabled\n");
    fixture.run(&fixture.cluster.members[2], "get secret");
}

/// Older Go members apply these requests without the permissions, and newer ones reject them.
#[test]
fn unauthorized_request_to_a_go_member_has_the_same_effect_on_all_members() {
    let (Some(_), Some(etcdctl)) = (peer("etcd-3.5.16/etcd"), peer("etcdctl-3.5.16/etcdctl"))
    else {
        return;
    };
    let cluster =
        Cluster::start_with(&[Kind::Go, Kind::Quorate, Kind::Quorate], &["--bcrypt-cost=4"], &[]);
    let mut fixture = Fixture { cluster, etcdctl };
    for line in [
        "user add root:root",
        "user grant-role root root",
        "user add bob:bob",
        "role add writer",
        "role grant-permission writer write a",
        "user grant-role bob writer",
        "auth enable",
    ] {
        fixture.run(&fixture.cluster.members[0], line);
    }

    let post = |member: &Member, user: &str, path: &str, body: &str| {
        let token = format!("Authorization: {}", token(member, user));
        let url = format!("{}/v3/{path}", member.client);
        let output = Command::new("curl")
            .args(["-s", "-m", "20", "-H", &token, "-d", body, &url])
            .output()
            .expect("run curl");
        let response = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(
            response.contains("header") || response.contains("etcdserver"),
            "{body}: {output:?}"
        );
        response
    };
    let alarm = |member: &Member, action: &str| {
        post(
            member,
            "root",
            "maintenance/alarm",
            &format!(r#"{{"action":"{action}","memberID":"7","alarm":"NOSPACE"}}"#),
        )
    };
    let assert_agreement = |fixture: &Fixture| {
        let revision = |member: &Member| {
            let response: Value =
                serde_json::from_str(&fixture.run(member, "--user=root:root get a -w json"))
                    .unwrap();
            response["header"]["revision"].clone()
        };
        let states: Vec<_> = fixture
            .cluster
            .members
            .iter()
            .map(|member| (revision(member), fixture.hash_kv(member)))
            .collect();
        assert!(states.iter().all(|state| *state == states[0]), "{states:?}");
    };
    let with_prev_kv = r#"{"success":[{"request_put":{"key":"YQ==","prev_kv":true}}]}"#;
    let nested = r#"{"success":[{"request_txn":{"success":[{"request_put":{"key":"Yg=="}}]}}]}"#;
    let delete = r#"{"key":"Yg=="}"#;

    // The second Quorate member learns everything from the log of the last leader.
    fixture.cluster.members[2].kill();
    for leader in [0, 1] {
        let [go, ours, _] = &fixture.cluster.members[..] else { panic!("expected three members") };
        let mut status = Value::Null;
        wait("a status", || {
            let output = fixture.try_run(
                &fixture.cluster.members[leader],
                "--user=root:root endpoint status -w json",
            );
            serde_json::from_str(&output.stdout).map(|parsed| status = parsed).is_ok()
        });
        let transfer = format!(
            "--user=root:root move-leader {:x}",
            status[0]["Status"]["header"]["member_id"].as_u64().unwrap()
        );
        wait("the leadership transfer", || {
            [go, ours].iter().any(|member| fixture.try_run(member, &transfer).code == Some(0))
        });

        for txn in [with_prev_kv, nested] {
            post(go, "bob", "kv/txn", txn);
            assert!(post(ours, "bob", "kv/txn", txn).contains("permission denied"));
        }
        alarm(ours, "ACTIVATE");
        post(go, "root", "kv/txn", nested);
        assert!(post(ours, "bob", "kv/deleterange", delete).contains("permission denied"));
        post(go, "bob", "kv/deleterange", delete);
        alarm(go, "DEACTIVATE");
    }
    fixture.cluster.members[2].spawn();
    fixture.cluster.wait_healthy();
    assert_agreement(&fixture);

    // A Go member that starts during an alarm checks permissions. The others replay their logs.
    fixture.run(&fixture.cluster.members[0], "--user=root:root put b x");
    alarm(&fixture.cluster.members[0], "ACTIVATE");
    // After a kill, it could replay the alarm.
    signal(fixture.cluster.members[0].pid(), Signal::TERM);
    wait("the Go member to stop", || fixture.cluster.members[0].has_exited());
    fixture.cluster.kill_all();
    fixture.cluster.members.iter_mut().for_each(Member::spawn);
    for member in &fixture.cluster.members {
        wait("a read", || fixture.try_run(member, "--user=root:root get a").code == Some(0));
    }
    assert!(
        post(&fixture.cluster.members[0], "bob", "kv/deleterange", delete)
            .contains("permission denied")
    );
    assert_agreement(&fixture);
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("build runtime")
}

/// Go members strip a transaction's reads before checking permissions, and skip the checks while an
/// alarm is active. Neither may be exploitable through a Quorate member.
fn check_no_bypass_via_go_members(fixture: &Fixture) {
    let [go, ours, _] = &fixture.cluster.members[..] else { panic!("expected three members") };
    for line in [
        "role add writer",
        "role grant-permission writer write log",
        "user add bob:bob",
        "user grant-role bob writer",
    ] {
        fixture.run(go, &format!("--user=root:root {line}"));
    }
    let txn = etcdctl(
        &fixture.etcdctl,
        &ours.client,
        &["--user=bob:bob", "txn"],
        "\nput log x\nget log\n\n\n",
    );
    assert!(txn.stderr.contains("permission denied"), "{txn}");

    let alarm = |action| {
        let body = format!(r#"{{"action":"{action}","memberID":"7","alarm":"NOSPACE"}}"#);
        let token = format!("Authorization: {}", token(ours, "root"));
        let url = format!("{}/v3/maintenance/alarm", ours.client);
        let output = Command::new("curl")
            .args(["-s", "-m", "20", "-H", &token, "-d", &body, &url])
            .output()
            .expect("run curl");
        assert!(String::from_utf8_lossy(&output.stdout).contains("NOSPACE"), "{output:?}");
    };
    alarm("ACTIVATE");
    for line in [
        "auth disable",
        "--user=bob:bob auth disable",
        "--user=bob:bob user grant-role bob root",
        "--user=bob:bob del secret",
    ] {
        assert_ne!(fixture.try_run(ours, line).code, Some(0), "{line}");
    }
    alarm("DEACTIVATE");
    for member in &fixture.cluster.members {
        assert!(fixture.try_run(member, "get secret").stderr.contains("user name is empty"));
        for (key, value) in [("secret", "x\n"), ("log", "")] {
            assert_eq!(
                fixture.run(member, &format!("--user=root:root get {key} --print-value-only")),
                value
            );
        }
        assert!(!fixture.run(member, "--user=root:root user get bob").contains("root"));
    }
}

/// An inverted range matches no keys, but its permission check decides whether the rest of the
/// transaction is applied.
fn check_inverted_ranges(fixture: &Fixture) {
    let [go, ..] = &fixture.cluster.members[..] else { panic!("expected three members") };
    fixture.run(go, "--user=root:root role add parts");
    for part in ["a b", "c d", "e f"] {
        fixture.run(go, &format!("--user=root:root role grant-permission parts readwrite {part}"));
    }
    fixture.run(go, "--user=root:root user grant-role bob parts");
    for (index, member) in fixture.cluster.members.iter().enumerate() {
        let txn = |range: &str, key: &str| {
            let input = format!("\ndel {range}\nput {key} {index}\n\n\n");
            etcdctl(&fixture.etcdctl, &member.client, &["--user=bob:bob", "txn"], &input)
        };
        assert!(txn("e b", "a").stderr.contains("permission denied"), "member {index}");
        assert_eq!(txn("e d", "c").code, Some(0), "member {index}");
    }
    for member in &fixture.cluster.members {
        for (key, value) in [("a", ""), ("c", "2\n")] {
            assert_eq!(
                fixture.run(member, &format!("--user=root:root get {key} --print-value-only")),
                value
            );
        }
    }
}

/// Returns an auth token for a user whose password equals the user name.
fn token(member: &Member, user: &str) -> String {
    use etcd_wire::pb::etcdserverpb::{AuthenticateRequest, auth_client::AuthClient};
    runtime().block_on(async {
        let mut client = AuthClient::new(crate::support::watching::connect(member).await);
        let request = AuthenticateRequest { name: user.into(), password: user.into() };
        client.authenticate(request).await.expect("authenticate").into_inner().token
    })
}

/// Reads `own/0` with `token` and returns the key count.
fn count_with_token(member: &Member, token: &str) -> Result<i64, String> {
    use etcd_wire::pb::etcdserverpb::{RangeRequest, kv_client::KvClient};
    runtime().block_on(async {
        let mut client = KvClient::new(crate::support::watching::connect(member).await);
        let mut request =
            tonic::Request::new(RangeRequest { key: "own/0".into(), ..RangeRequest::default() });
        request.metadata_mut().insert("token", token.parse().expect("ASCII token"));
        client
            .range(request)
            .await
            .map(|response| response.into_inner().count)
            .map_err(|status| status.message().to_owned())
    })
}
