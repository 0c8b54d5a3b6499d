//! The slow request log, administrative log lines and the verdict of `quorate zk status`.

use crate::support::zookeeper::client::{Client, PERSISTENT, create, get};
use crate::support::zookeeper::{Ensemble, Kind, Server, Setup};
use crate::support::{http_get, quorate_binary, wait};
use serde_json::Value;
use std::process::Command;
use std::time::Instant;
use znodes::{WriteOp, limits_of, stats_of};

#[test]
fn follower_reports_on_the_whole_ensemble() {
    let settings =
        &["admin.enableServer=false", "group.1=1:2:3", "weight.1=1", "weight.2=1", "weight.3=1"];
    let mut ensemble = Ensemble::start_with(
        &[Kind::Quorate; 4],
        &Setup { observers: 1, settings, ..Setup::default() },
    );
    let leader = ensemble.leader();
    let follower = ensemble.servers[(leader + 1) % 3].address();
    let victim = (leader + 2) % 3;
    wait_for_verdict(&follower, |_, verdict| {
        verdict["tolerates"] == 1 && verdict["unknown"][0].is_null()
    });

    wait("quorate status to recognize ZooKeeper", || {
        let output = Command::new(quorate_binary())
            .args(["status", "--endpoints", &follower])
            .output()
            .unwrap();
        String::from_utf8_lossy(&output.stdout).contains("Tolerates 1 more failure")
    });

    let mut client = Client::new(&ensemble.servers[leader]);
    set_quota(&mut client);
    wait_for_verdict(&follower, |code, verdict| {
        assert_ne!(client.try_write(create("/app/large", 11, PERSISTENT)), 0);
        assert!(!verdict.to_string().contains("/app"), "{verdict}");
        code == 1 && has_problem(verdict, "quota_full")
    });

    ensemble.servers[victim].kill();
    wait_for_verdict(&follower, |_, verdict| {
        verdict["tolerates"] == 0 && verdict["members"][victim]["state"] == "down"
    });
    ensemble.servers[leader].kill();
    wait_for_verdict(&follower, |code, verdict| code == 2 && has_problem(verdict, "no_quorum"));
    ensemble.kill_all();
    wait_for_verdict(&follower, |code, _| code == 3);
}

#[test]
fn servers_without_reports_are_judged_by_srvr() {
    let setup = Setup { settings: &["quorate.clientPortFacts=false"], ..Setup::default() };
    let mut ensemble = Ensemble::start_with(&[Kind::Quorate; 3], &setup);
    assert!(
        ensemble.servers[0]
            .four_letter_word("srvr facts\n")
            .unwrap()
            .starts_with("Zookeeper version")
    );
    wait_for_verdict(&ensemble.hosts(), |_, verdict| {
        verdict["tolerates"] == 1 && verdict["unknown"].to_string().contains("fsync")
    });
    wait_for_verdict(&ensemble.servers[0].address(), |_, verdict| {
        verdict["members"][2]["state"] == "unknown"
    });
    ensemble.servers[0].kill();
    wait_for_verdict(&ensemble.hosts(), |code, verdict| {
        code == 1 && has_problem(verdict, "member_down")
    });
}

#[test]
fn log_names_slow_requests_and_administrators() {
    let setup = Setup {
        settings: &["quorate.slowRequestThresholdMs=0", "quorate.log.format=json"],
        ..Setup::default()
    };
    let ensemble = Ensemble::start_with(&[Kind::Quorate], &setup);
    let server = &ensemble.servers[0];
    let mut client = Client::new(server);
    client.authenticate("digest", "alice:hidden-password");
    client.request(get(1, "/missing\n"));
    set_quota(&mut client);
    client.write(WriteOp::SetData {
        path: "/app".into(),
        data: Some("hidden".into()),
        version: -1,
    });
    server.four_letter_word("srst");
    http_get(&format!("http://127.0.0.1:{}", server.admin), "/commands/crst");
    server.snapshot();

    assert_eq!(line(server, "operation", "getData")["path"], "/missing\n");
    let write = line(server, "operation", "create");
    assert_eq!([&write["path"], &write["user"], &write["result"]], ["/app", "alice", "ok"]);
    let millis = |name: &str| write[format!("{name}-ms")].as_f64().unwrap();
    let sum: f64 = ["queue", "fsync", "replication", "apply", "send"].map(millis).iter().sum();
    assert!((sum - millis("took")).abs() < 0.01, "{write}");
    assert_eq!(
        line(
            server,
            "action",
            "set quota /app count=-1,bytes=-1,countHardLimit=-1,byteHardLimit=10"
        )["user"],
        "alice"
    );
    for action in ["stat_reset", "connection_stat_reset", "snapshot"] {
        assert!(
            line(server, "action", action)["client"].as_str().unwrap().starts_with("127.0.0.1:")
        );
    }
    assert!(!server.log().contains("hidden"), "{}", server.log());
}

#[test]
fn only_rejected_actions_are_rate_limited() {
    const ATTEMPTS: u64 = 300;
    let setup = Setup {
        settings: &["quorate.slowRequestThresholdMs=-1", "quorate.log.format=json"],
        ..Setup::default()
    };
    let ensemble = Ensemble::start_with(&[Kind::Quorate], &setup);
    let server = &ensemble.servers[0];
    let mut client = Client::new(server);
    set_quota(&mut client);
    let set = |path| WriteOp::SetData {
        path: limits_of(path),
        data: Some("count=7".into()),
        version: -1,
    };
    let started = Instant::now();
    for _ in 0..ATTEMPTS / 2 {
        assert_ne!(client.try_write(set("/missing")), 0);
        http_get(&format!("http://127.0.0.1:{}", server.admin), "/commands/snapshot");
        client.write(set("/app"));
    }
    let count = |text: &str| server.log().matches(text).count() as u64;
    let rejected = || count("set quota /missing") + count(r#""action":"snapshot""#);
    assert!(rejected() <= 10 * (started.elapsed().as_secs() + 1), "{}", server.log());
    wait("every attempt to be logged or counted", || {
        let log = server.log();
        let suppressed = log
            .lines()
            .flat_map(serde_json::from_str::<Value>)
            .filter_map(|line| line["suppressed"].as_u64());
        suppressed.sum::<u64>() + rejected() == ATTEMPTS
            && count("set quota /app count=7") == ATTEMPTS / 2
    });
}

fn set_quota(client: &mut Client) {
    for path in ["/app", "/zookeeper/quota/app", &limits_of("/app"), &stats_of("/app")] {
        client.write(create(path, 0, PERSISTENT));
    }
    client.write(WriteOp::SetData {
        path: limits_of("/app"),
        data: Some("byteHardLimit=10".into()),
        version: -1,
    });
}

/// The first log line with this value in `field`.
fn line(server: &Server, field: &str, value: &str) -> Value {
    let log = server.log();
    log.lines()
        .flat_map(serde_json::from_str::<Value>)
        .find(|line| line[field] == value)
        .expect(value)
}

/// Waits until the exit code of `--check` and the verdict meet a condition.
pub fn wait_for_verdict(servers: &str, mut condition: impl FnMut(i32, &Value) -> bool) {
    wait("the expected verdict", || {
        let output = Command::new(quorate_binary())
            .args(["zk", "status", "--check", "--json", "--servers", servers])
            .output()
            .unwrap();
        let rows: Value = serde_json::from_slice(&output.stdout).unwrap();
        println!("{}", rows[0]["verdict"]["headline"]);
        condition(output.status.code().unwrap(), &rows[0]["verdict"])
    });
}

pub fn has_problem(verdict: &Value, kind: &str) -> bool {
    verdict["problems"]
        .as_array()
        .is_some_and(|problems| problems.iter().any(|problem| problem["kind"] == kind))
}

#[test]
fn running_server_is_not_called_down() {
    let port = crate::support::free_ports(1)[0];
    let (_pki, settings) = crate::support::certificates::secure_client_port(port);
    let mut ensemble = Ensemble::prepare(
        &[Kind::Quorate; 3],
        &Setup { settings: &[&settings], ..Setup::default() },
    );
    ensemble.servers[0].spawn();
    for (address, mode) in
        [(ensemble.servers[0].address(), "not serving"), (format!("127.0.0.1:{port}"), "unknown")]
    {
        wait(mode, || {
            let output = Command::new(quorate_binary())
                .args(["zk", "status", "--servers", &address])
                .output()
                .unwrap();
            String::from_utf8_lossy(&output.stdout).contains(&format!("{address}  {mode}"))
        });
    }
}

#[test]
fn usage_route_demands_what_the_client_port_demands() {
    for (scheme, status) in [("digest", 200), ("sasl", 403)] {
        let schemes = format!("enforce.auth.schemes={scheme}");
        let settings = &[
            "enforce.auth.enabled=true",
            &schemes,
            "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
        ];
        let ensemble =
            Ensemble::start_with(&[Kind::Quorate], &Setup { settings, ..Setup::default() });
        let header = "Authorization: digest nobody:nothing\r\n";
        let reply = crate::support::zookeeper::admin::request(
            ensemble.servers[0].admin,
            "POST /quorate/top",
            header,
            0,
            &[],
        );
        assert_eq!(reply.status, status, "{scheme}");
    }
}
