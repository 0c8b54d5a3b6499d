//! The spellings that users bring from etcdctl, from zkCli.sh, and from Quorate's client for the
//! other product.

use crate::support::certificates::{ECDSA, MEMBER, Pki};
use crate::support::zookeeper::{self, Ensemble};
use crate::support::{Cluster, Kind, free_ports, quorate_binary, signal, stderr_text, wait};
use rustix::process::Signal;
use serde_json::Value;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Output};
use std::time::Duration;

const PROVIDER: &str = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider";

fn quorate(line: &str, variables: &[(&str, &str)]) -> Output {
    Command::new(quorate_binary())
        .args(line.split(' '))
        .envs(variables.iter().copied())
        .output()
        .unwrap()
}

fn stdout(line: &str, variables: &[(&str, &str)]) -> String {
    let output = quorate(line, variables);
    assert!(output.status.success(), "{line}: {}", stderr_text(&output));
    String::from_utf8(output.stdout).unwrap()
}

fn json(line: &str) -> Value {
    serde_json::from_str(&stdout(line, &[])).unwrap()
}

#[test]
fn etcd_client_accepts_habits() {
    let cluster = Cluster::start(&[Kind::Quorate; 2]);
    let endpoints = cluster.endpoints().join(",");
    let variables = [("ETCDCTL_ENDPOINTS", endpoints.as_str())];
    assert_eq!(
        json(&format!("member list --json --servers {endpoints}"))["members"]
            .as_array()
            .unwrap()
            .len(),
        2
    );
    assert!(!json(&format!("status --json --endpoints {endpoints}")).is_null());
    for line in ["endpoint status", "endpoint status -w table", "defrag"] {
        assert!(
            stdout(line, &variables)
                .contains(cluster.members[1].client.trim_start_matches("http://")),
            "{line}"
        );
    }
    let first = &cluster.members[0].client;
    assert_eq!(
        json(&format!("defrag --json --endpoints {first}"))["endpoint"].as_str(),
        Some(first.as_str())
    );
    let dir = tempfile::tempdir().unwrap();
    let snapshot = dir.path().join("snapshot").display().to_string();
    assert_eq!(
        json(&format!("snapshot save {snapshot} -w json --endpoints {first}"))["path"].as_str(),
        Some(snapshot.as_str())
    );
    let follower = &cluster.members[1 - cluster.leader()];
    let id = follower.status().unwrap().id;
    stdout(&format!("move-leader {id:x}"), &variables);
    wait("the transfer", || follower.status().is_some_and(|status| status.leader == id));
    let expected = format!("{} has been leader", follower.name);
    wait("why to read the variable", || stdout("why", &variables).contains(&expected));
    assert!(
        stdout(&format!("why --endpoints {}", endpoints.replace("http://", "")), &[])
            .contains(&expected)
    );
    for output in ["--json", "-w json"] {
        let report = json(&format!("why {output} --timeout 10 --endpoints {endpoints}"));
        assert_eq!(
            report[0]["elections"][0]["leader"].as_str(),
            Some(follower.name.as_str()),
            "{report}"
        );
        assert!(report[0]["elections"][0]["previous"]["loss"]["cause"].is_string(), "{report}");
    }
    assert!(
        json(&format!("bench etcd put --total 10 --clients 1 -w json --servers {endpoints}"))
            .is_object()
    );
    assert!(stdout("version", &[]).contains("etcd API"));
    assert!(stderr_text(&quorate("lock name", &[])).contains("`etcdctl lock`"));
}

#[test]
fn etcd_client_takes_options_from_any_position_and_from_variables() {
    let cluster = Cluster::start(&[Kind::Quorate; 2]);
    let endpoints = cluster.endpoints().join(",");
    stdout(
        &format!(
            "--endpoints {endpoints} --command-timeout=5s --dial-timeout 2000ms put key value"
        ),
        &[],
    );
    assert_eq!(
        json(&format!("-w json member --endpoints={endpoints} list"))["members"]
            .as_array()
            .unwrap()
            .len(),
        2
    );
    let variables = [("ETCDCTL_ENDPOINTS", endpoints.as_str()), ("ETCDCTL_WRITE_OUT", "json")];
    for line in ["get key", "status", "why"] {
        assert!(serde_json::from_str::<Value>(&stdout(line, &variables)).is_ok(), "{line}");
    }
    assert_eq!(stdout("get key -w table --count-only", &variables), "1\n");
    assert_eq!(stdout("get key --print-value-only", &variables), "value\n");
    for (options, warning) in [
        ("--password secret", "without --user"),
        ("--cacert ca.crt", "https://"),
        ("--print-value-only --json", "-w simple"),
    ] {
        let error = stderr_text(&quorate(&format!("get key {options}"), &variables));
        assert!(error.contains(warning), "{options}: {error}");
    }
    let follower = &cluster.members[1 - cluster.leader()];
    stdout(&format!("move-leader {}", follower.name), &variables);
    wait("the transfer", || follower.status().is_some_and(|status| status.leader == status.id));
}

#[test]
fn status_waits_as_long_as_the_given_timeout() {
    let cluster = Cluster::start(&[Kind::Quorate]);
    let ensemble = Ensemble::start(&[zookeeper::Kind::Quorate]);
    let pids = [cluster.members[0].pid(), ensemble.servers[0].pid()];
    let lines = [
        format!("status --timeout 60 --endpoints {}", cluster.members[0].client),
        format!("zk status --timeout 60 --servers {}", ensemble.hosts()),
    ];

    for pid in pids {
        signal(pid, Signal::STOP);
    }
    let outputs = std::thread::scope(|scope| {
        let commands = lines.each_ref().map(|line| scope.spawn(move || quorate(line, &[])));
        std::thread::sleep(Duration::from_secs(4));
        for pid in pids {
            signal(pid, Signal::CONT);
        }
        commands.map(|command| command.join().unwrap())
    });

    for (line, output) in lines.iter().zip(outputs) {
        assert!(output.status.success(), "{line}: {}", stderr_text(&output));
    }
}

#[test]
fn endpoint_commands_query_the_default_endpoints() {
    let mut cluster = Cluster::start(&[Kind::Quorate]);
    let dir = tempfile::tempdir().unwrap();
    let endpoint = cluster.members[0].client.clone();
    let file = dir.path().join("quorate-dev.json");
    fs::write(
        &file,
        serde_json::json!({"pid": std::process::id(), "endpoints": [endpoint]}).to_string(),
    )
    .unwrap();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
    let variables = [("XDG_RUNTIME_DIR", dir.path().to_str().unwrap()), ("ETCDCTL_ENDPOINTS", "")];
    let lines = ["endpoint health", "endpoint status", "endpoint hashkv", "defrag"];
    for line in lines {
        assert!(stdout(line, &variables).contains(&endpoint), "{line}");
    }
    cluster.members[0].kill();
    for line in lines {
        assert!(!quorate(&format!("{line} --timeout 0.2"), &variables).status.success(), "{line}");
    }
}

#[test]
fn unsupported_habits_name_the_right_command() {
    for (line, advice) in [
        ("--endpoints 127.0.0.1:1 elect name", "`etcdctl elect`"),
        ("check perf", "`etcdctl check perf`"),
        ("defrag --data-dir dir", "`etcdutl defrag"),
        ("zk deleteall /a", "`quorate zk rm -r`"),
        ("zk -server 127.0.0.1:1 ls /", "--servers"),
        ("zk get -w /a", "`quorate zk watch`"),
        ("zk ls / --servers 127.0.0.1:1/kafka", "chroot"),
    ] {
        let output = quorate(line, &[]);
        assert!(
            output.status.code() == Some(2) && stderr_text(&output).contains(advice),
            "{line}: {}",
            stderr_text(&output)
        );
    }
}

#[test]
fn zookeeper_client_reads_variables() {
    let ensemble = Ensemble::start(&[zookeeper::Kind::Quorate]);
    let hosts = ensemble.hosts();
    let variables = [
        ("QUORATE_ZK_ENDPOINTS", hosts.as_str()),
        ("QUORATE_ZK_USER", "alice"),
        ("QUORATE_ZK_PASSWORD", "secret"),
    ];
    stdout("zk create /a --acl auth::cdrwa", &variables);
    assert!(!quorate(&format!("zk get /a --servers {hosts}"), &[]).status.success());
    assert!(!quorate("zk get /a --auth digest:bob:secret", &variables).status.success());
    assert!(stderr_text(&quorate("zk set /a", &variables[..2])).contains("no password for alice"));
    assert!(!quorate("zk get /a --password wrong", &variables).status.success());
    stdout(&format!("--endpoints {hosts} zk set /a data -v 0 --user alice --password secret"), &[]);
    assert_eq!(
        stdout(
            "zk delete /a -v 1",
            &[&variables[..], &[("QUORATE_ZK_WRITE_OUT", "json")]].concat()
        ),
        "{\"path\":\"/a\"}\n"
    );
    assert!(
        stderr_text(&quorate("zk snapshot restore file", &variables))
            .contains("name the ensemble with --servers")
    );
}

#[test]
fn zookeeper_client_accepts_habits() {
    let ensemble = Ensemble::start(&[zookeeper::Kind::Quorate]);
    let zk = format!("zk --endpoints {}", ensemble.hosts());
    stdout(&format!("{zk} create /a data"), &[]);
    assert_eq!(json(&format!("{zk} get /a -w json")), json(&format!("{zk} get /a --json")));
    assert!(!json(&format!("{zk} -w json status")).is_null());
    assert!(stdout(&format!("{zk} whoami --user alice:secret"), &[]).contains("alice"));
    let bench = format!(
        "bench zookeeper set --total 10 --connections 1 -w json --endpoints {}",
        ensemble.hosts()
    );
    assert!(json(&bench).is_object());
    stdout(&format!("{zk} delete /a"), &[]);
    assert!(!quorate(&format!("{zk} get /a"), &[]).status.success());

    stdout(&format!("{zk} acl set / auth::cdrwa --user alice:secret"), &[]);
    assert!(!quorate(&format!("{bench} --user alice:wrong"), &[]).status.success());
    assert!(json(&format!("{bench} --user alice --password secret")).is_object());
}

#[test]
fn why_and_bench_take_the_user_options() {
    let cluster = Cluster::start(&[Kind::Quorate]);
    let with_endpoint = |line: &str| format!("{line} --endpoints {}", cluster.members[0].client);
    for line in ["user add root:secret", "user grant-role root root", "auth enable"] {
        stdout(&with_endpoint(line), &[]);
    }
    let bench = with_endpoint("bench etcd put --total 10 --clients 1");
    assert!(!quorate(&bench, &[]).status.success());
    assert!(
        stderr_text(&quorate(&format!("{bench} --user root:wrong"), &[]))
            .contains("authentication failed")
    );
    stdout(&format!("{bench} --user root:secret"), &[]);
    stdout(&bench, &[("ETCDCTL_USER", "root"), ("ETCDCTL_PASSWORD", "secret")]);
    wait("the journal", || quorate(&with_endpoint("why --user root:secret"), &[]).status.success());
}

#[test]
fn why_and_bench_take_the_tls_options() {
    let pki = Pki::new("members", ECDSA);
    pki.issue("member", "member", MEMBER, "90");
    let ports = free_ports(2);
    let addresses = crate::support::Addresses::plain(
        format!("https://127.0.0.1:{}", ports[0]),
        format!("http://127.0.0.1:{}", ports[1]),
    );
    let mut cluster = Cluster::assemble(&[Kind::Quorate], &[addresses], &[], &[]);
    cluster.members[0].set_flag("--cert-file", Some(&pki.path("member.crt")));
    cluster.members[0].set_flag("--key-file", Some(&pki.path("member.key")));
    cluster.members[0].spawn();
    let why = format!("why --endpoints {}", cluster.members[0].client);
    wait("the member", || {
        quorate(&format!("{why} --cacert {}", pki.path("ca.crt").display()), &[]).status.success()
    });
    let error = stderr_text(&quorate(&why, &[]));
    assert!(error.contains("trusted CA"), "{error}");
    let bench =
        format!("bench etcd put --total 10 --clients 1 --endpoints {}", cluster.members[0].client);
    wait("the benchmark", || {
        quorate(&format!("{bench} --cacert {}", pki.path("ca.crt").display()), &[]).status.success()
    });
}

#[test]
fn inapplicable_options_are_rejected_with_a_reason() {
    for (line, reason) in [
        ("bench etcd put --user alice --password hunter2", "add --endpoints"),
        ("bench zookeeper get --user alice:hunter2", "add --endpoints"),
        ("bench etcd put --cacert ca.crt", "add --endpoints"),
        ("bench zookeeper get --cacert ca.crt", "add --endpoints"),
    ] {
        let output = quorate(line, &[]);
        let error = stderr_text(&output);
        assert!(
            !output.status.success() && error.contains(reason) && !error.contains("hunter2"),
            "{line}: {error}"
        );
    }
}

#[test]
fn check_shows_limits_and_security() {
    let root = tempfile::tempdir().unwrap();
    let path = |name: &str| root.path().join(name).display().to_string();
    let words = |text: String| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let flags =
        "--quota-backend-bytes=-1 --auto-compaction-mode=revision --auto-compaction-retention=50";
    let etcd = words(stdout(&format!("check -- --data-dir={} {flags}", path("etcd")), &[]));
    assert!(
        etcd.contains(
            "quota none compaction automatic, keeps 50 revisions backup off client TLS off peer \
             TLS off"
        ),
        "{etcd}"
    );

    let module = "org.apache.zookeeper.server.auth.DigestLoginModule";
    fs::write(
        path("jaas.conf"),
        format!("\u{feff}Server {{\r\n  {module} required\r\n  user_bob=\"hunter2\";\r\n}};\r\n"),
    )
    .unwrap();
    let jaas = words(stdout(&format!("check {}", path("jaas.conf")), &[]));
    assert!(jaas.contains(&format!("Server: {module}")) && !jaas.contains("hunter2"), "{jaas}");

    fs::write(
        path("zoo.cfg"),
        format!(
            "dataDir={}\nclientPort=2181\nsessionRequireClientSASLAuth=true\n\
             authProvider.1={PROVIDER}\n",
            path("zk")
        ),
    )
    .unwrap();
    let flags = format!("-Djava.security.auth.login.config={}", path("jaas.conf"));
    let zookeeper = words(stdout(&format!("check {}", path("zoo.cfg")), &[("JVMFLAGS", &flags)]));
    assert!(
        zookeeper.contains(
            "client TLS off client SASL DIGEST-MD5; users: 1 authentication requires sasl"
        ),
        "{zookeeper}"
    );
}
