//! In a mixed cluster, Go etcd and Quorate members must agree on users, roles and authorization decisions.

use crate::support::compare::{Printed, etcdctl};
use crate::support::{Cluster, Kind, Member, peer, wait};
use serde_json::Value;
use std::path::PathBuf;
use std::process::Command;

struct Access {
    cluster: Cluster,
    etcdctl: PathBuf,
}

impl Access {
    fn ask(&self, member: &Member, line: &str) -> Printed {
        etcdctl(&self.etcdctl, &member.client, &line.split(' ').collect::<Vec<_>>(), "")
    }

    fn tell(&self, member: &Member, line: &str) -> String {
        let printed = self.ask(member, line);
        assert_eq!(printed.code, Some(0), "{line}: {printed}");
        printed.stdout
    }

    fn hash(&self, member: &Member) -> Value {
        let output = self.tell(member, "--user=root:root endpoint hashkv -w json");
        let answer: Value = serde_json::from_str(&output).expect("valid JSON");
        answer[0]["HashKV"]["hash"].clone()
    }
}

#[test]
fn members_of_both_kinds_know_the_same_users_and_judge_alike() {
    let (Some(_), Some(etcdctl)) = (peer("etcd-3.5.16/etcd"), peer("etcdctl-3.5.16/etcdctl")) else { return };
    // Mix both implementations, so that each must agree with the other.
    let cluster = Cluster::start_with(&[Kind::Go, Kind::Quorate, Kind::Go], &["--bcrypt-cost=4"], &[]);
    let mut access = Access { cluster, etcdctl };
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
    for (number, line) in lines.into_iter().enumerate() {
        access.tell(&access.cluster.members[number % 3], line);
    }
    let judge = |access: &Access, password: &str| {
        for (number, member) in access.cluster.members.iter().enumerate() {
            let alice = |line: &str| format!("--user=alice:{password} {line}");
            access.tell(member, &alice(&format!("put own/{number} x")));
            for line in ["put secret y", "get secret", "del own/ --prefix --from-key", "user list"] {
                assert_ne!(access.ask(member, &alice(line)).code, Some(0), "{line}");
            }
            assert!(access.ask(member, "put own/x x").stderr.contains("user name is empty"));
            // A client that uses one token across all members.
            let all = access.cluster.endpoints().join(",");
            access.tell(member, &alice(&format!("--endpoints={all} get own/0")));
        }
    };
    judge(&access, "alice");
    nobody_does_through_others_what_he_may_not(&access);
    ranges_that_end_before_they_begin_are_judged_alike(&access);
    // A token issued by either implementation is valid on the other.
    for number in [0, 1] {
        let (gives, takes) = (&access.cluster.members[number], &access.cluster.members[1 - number]);
        let token = token(gives, "alice");
        let answer = ask_with(takes, &token);
        assert_eq!(answer, Ok(1), "token issued by {:?}, used on {:?}", gives.kind, takes.kind);
    }

    for member in &access.cluster.members {
        access.tell(member, "--user=root:root role grant-permission owner read shared");
        access.tell(member, "--user=root:root role revoke-permission owner shared");
    }
    // A member that missed changes while down enforces the same permissions after restarting.
    access.cluster.members[1].kill();
    let away = "--user=root:root --new-user-password=new user add carol";
    wait("a user to be added while a member is down", || access.ask(&access.cluster.members[0], away).code == Some(0));
    access.cluster.respawn_all();
    judge(&access, "alice");
    for member in &access.cluster.members {
        assert_eq!(access.tell(member, "--user=root:root user list"), "alice\nbob\ncarol\nroot\n");
    }
    wait("matching KV hashes", || {
        let hashes: Vec<Value> = access.cluster.members.iter().map(|member| access.hash(member)).collect();
        hashes.iter().all(|hash| *hash == hashes[0])
    });
    // Quorate's client prints the same output as etcdctl.
    let ours = |line: &str| {
        let words = ["--user=root:root", "--endpoints", &access.cluster.members[1].client];
        let output = Command::new(env!("CARGO_BIN_EXE_quorate")).args(line.split(' ')).args(words).output().expect("run quorate");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    for line in ["user list", "user get alice", "user get alice --detail", "role get owner", "role list", "auth status"] {
        assert_eq!(ours(line), access.tell(&access.cluster.members[0], &format!("--user=root:root {line}")), "{line}");
    }
    assert_eq!(ours("auth disable"), "Authentication Disabled\n");
    access.tell(&access.cluster.members[2], "get secret");
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("build runtime")
}

/// Go members strip a transaction's reads before checking permissions, and skip the checks while an alarm is active. Neither may
/// be exploitable through a Quorate member.
fn nobody_does_through_others_what_he_may_not(access: &Access) {
    let [go, ours, _] = &access.cluster.members[..] else { panic!("expected three members") };
    for line in ["role add writer", "role grant-permission writer write log", "user add bob:bob", "user grant-role bob writer"] {
        access.tell(go, &format!("--user=root:root {line}"));
    }
    let txn = etcdctl(&access.etcdctl, &ours.client, &["--user=bob:bob", "txn"], "\nput log x\nget log\n\n\n");
    assert!(txn.stderr.contains("permission denied"), "{txn}");

    let alarm = |action| {
        let body = format!(r#"{{"action":"{action}","memberID":"7","alarm":"NOSPACE"}}"#);
        let token = format!("Authorization: {}", token(ours, "root"));
        let url = format!("{}/v3/maintenance/alarm", ours.client);
        let output = Command::new("curl").args(["-s", "-m", "20", "-H", &token, "-d", &body, &url]).output().expect("run curl");
        assert!(String::from_utf8_lossy(&output.stdout).contains("NOSPACE"), "{output:?}");
    };
    alarm("ACTIVATE");
    for line in
        ["auth disable", "--user=bob:bob auth disable", "--user=bob:bob user grant-role bob root", "--user=bob:bob del secret"]
    {
        assert_ne!(access.ask(ours, line).code, Some(0), "{line}");
    }
    alarm("DEACTIVATE");
    for member in &access.cluster.members {
        assert!(access.ask(member, "get secret").stderr.contains("user name is empty"));
        for (key, value) in [("secret", "x\n"), ("log", "")] {
            assert_eq!(access.tell(member, &format!("--user=root:root get {key} --print-value-only")), value);
        }
        assert!(!access.tell(member, "--user=root:root user get bob").contains("root"));
    }
}

/// An inverted range matches no keys, but its permission check decides whether the rest of the transaction is applied.
fn ranges_that_end_before_they_begin_are_judged_alike(access: &Access) {
    let [go, ..] = &access.cluster.members[..] else { panic!("expected three members") };
    access.tell(go, "--user=root:root role add parts");
    for part in ["a b", "c d", "e f"] {
        access.tell(go, &format!("--user=root:root role grant-permission parts readwrite {part}"));
    }
    access.tell(go, "--user=root:root user grant-role bob parts");
    for (number, member) in access.cluster.members.iter().enumerate() {
        let txn = |range: &str, key: &str| {
            let words = format!("\ndel {range}\nput {key} {number}\n\n\n");
            etcdctl(&access.etcdctl, &member.client, &["--user=bob:bob", "txn"], &words)
        };
        assert!(txn("e b", "a").stderr.contains("permission denied"), "member {number}");
        assert_eq!(txn("e d", "c").code, Some(0), "member {number}");
    }
    for member in &access.cluster.members {
        for (key, value) in [("a", ""), ("c", "2\n")] {
            assert_eq!(access.tell(member, &format!("--user=root:root get {key} --print-value-only")), value);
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
fn ask_with(member: &Member, token: &str) -> Result<i64, String> {
    use etcd_wire::pb::etcdserverpb::{RangeRequest, kv_client::KvClient};
    runtime().block_on(async {
        let mut client = KvClient::new(crate::support::watching::connect(member).await);
        let mut request = tonic::Request::new(RangeRequest { key: "own/0".into(), ..RangeRequest::default() });
        request.metadata_mut().insert("token", token.parse().expect("ASCII token"));
        client.range(request).await.map(|answer| answer.into_inner().count).map_err(|status| status.message().to_owned())
    })
}
