//! `quorate connections` and `quorate zk connections`.

use crate::support::certificates::{CLIENT, ECDSA, MEMBER, Pki, secure_client_port};
use crate::support::watching::{self, WatchStream};
use crate::support::zookeeper::client::{Client, PERSISTENT, acl, create};
use crate::support::zookeeper::{self, Ensemble, Setup, admin};
use crate::support::{Cluster, Kind, free_ports, peer, quorate_binary, stderr_text, wait};
use etcd_wire::pb::etcdserverpb::lease_client::LeaseClient;
use etcd_wire::pb::etcdserverpb::watch_request::RequestUnion;
use etcd_wire::pb::etcdserverpb::{LeaseGrantRequest, WatchCancelRequest};
use serde_json::Value;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Command, Output};
use tungstenite::Message;
use znodes::{CreateMode, QueryOp, WriteOp};
use zookeeper_wire::client::RequestWithHeader;

const EPHEMERAL: CreateMode = CreateMode::Ephemeral { sequential: false };

#[test]
fn etcd_lists_an_idle_leak_first_and_closes_it() {
    let mut cluster = Cluster::start(&[Kind::Quorate; 3]);
    let endpoint = cluster.endpoints()[0].clone();
    let run = |line: &str| quorate(&format!("{line} --endpoints {endpoint}"));
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("build runtime");
    let (mut leak, _channel) = runtime.block_on(async {
        let channel = watching::connect(&cluster.members[1]).await;
        let mut leak = WatchStream::open(channel.clone(), false, ("k", "", 0)).await.expect("open");
        (0..2000).for_each(|_| leak.create(("k", "", 0)));
        leak.send(RequestUnion::CancelRequest(WatchCancelRequest { watch_id: 0 }));
        while !leak.next().await.expect("watch response").canceled {}
        drop(WatchStream::open(channel.clone(), false, ("k", "", 0)).await.expect("open"));
        for id in 1..=3 {
            let grant = LeaseGrantRequest { id, ttl: 600 };
            LeaseClient::new(channel.clone()).lease_grant(grant).await.expect("grant");
        }
        (leak, channel)
    });
    stdout(run("lease revoke 3"));

    let address = endpoint.trim_start_matches("http://");
    let (mut websocket, _) = tungstenite::connect(format!("ws://{address}/v3/watch")).expect("ws");
    for _ in 0..2 {
        websocket.send(Message::text(r#"{"create_request":{"key":"aw=="}}"#)).expect("send");
        websocket.read().expect("created");
    }
    let mut gateway = TcpStream::connect(address).expect("connect");
    let body = "{\"ID\":1}";
    let head = "POST /v3/lease/keepalive HTTP/1.1\r\nHost: localhost\r\nContent-Length";
    write!(gateway, "{head}: {}\r\n\r\n{body}", body.len()).expect("send");

    let mut report = Value::Null;
    wait("the three clients, in order", || {
        report = json(run("connections --limit 3 --json"));
        let held = |row: &Value| [&row["watchers"], &row["leases"]].map(Value::as_u64);
        rows(&report).iter().map(held).eq([[2000, 2], [2, 0], [0, 1]].map(|row| row.map(Some)))
    });
    assert_eq!(report["connections"][0]["member"], cluster.members[1].name);
    let ids: Vec<_> = rows(&report).iter().map(|row| text(&row["id"])).collect();
    assert_eq!(report["connections"][2]["address"], gateway.local_addr().unwrap().to_string());
    assert!(stdout(run("connections")).lines().nth(2).is_some_and(|row| row.contains(&ids[0])));

    let port = address.rsplit(':').next().and_then(|port| port.parse().ok()).expect("a port");
    let close = |method: &str, header| {
        let line = format!("{method} /quorate/connections?close={}", ids[1]);
        admin::request(port, &line, header, 0, &[]).status
    };
    assert_eq!([close("GET", ""), close("POST", "Origin: http://localhost\r\n")], [405, 403]);
    for id in &ids[..2] {
        assert!(stdout(run(&format!("connections close {id}"))).starts_with("Closed connection"));
        assert!(failure(run(&format!("connections close {id}"))).contains("does not exist"));
    }
    assert!(runtime.block_on(leak.next()).is_err() && websocket.read().is_err());
    assert_eq!(close("POST", ""), 410);
    drop(gateway);
    wait("only the command's own connections", || {
        let report = json(run("connections --json"));
        rows(&report).iter().all(|row| !ids.contains(&text(&row["id"])))
    });

    cluster.members[2].kill();
    let warning = stderr_text(&run("connections"));
    assert!(warning.contains(&format!("{}: ", cluster.members[2].name)), "{warning}");
    assert!(failure(run(&format!("connections close {}", ids[0]))).contains("only these members"));
}

#[test]
fn etcd_id_misses_the_connections_of_a_later_process() {
    let mut cluster = Cluster::start(&[Kind::Quorate]);
    let endpoint = cluster.endpoints()[0].clone();
    let run = |line: &str| quorate(&format!("{line} --endpoints {endpoint}"));
    let old = text(&json(run("connections --json"))["connections"][0]["id"]);
    cluster.kill_all();
    cluster.respawn_all();
    cluster.wait_healthy();

    let address = endpoint.trim_start_matches("http://");
    let mut silent = TcpStream::connect(address).expect("connect");
    let local = silent.local_addr().unwrap().to_string();
    let report = json(run("connections --json"));
    let new = text(&rows(&report).iter().find(|row| row["address"] == local).unwrap()["id"]);
    let stale = format!("{}-{}", old.split_once('-').unwrap().0, new.split_once('-').unwrap().1);
    assert!(failure(run(&format!("connections close {stale}"))).contains("does not exist"));
    assert_eq!(json(run(&format!("connections close {new} --json")))["closed"]["address"], local);
    assert_eq!(silent.read(&mut [0]).expect("end of stream"), 0);
}

#[test]
fn etcd_requires_root_and_audits_who_closed_a_connection() {
    let pki = Pki::new("authority", ECDSA);
    pki.issue("server", "server", MEMBER, "30");
    pki.issue("client", "alice", CLIENT, "30");
    let path = |name: &str| pki.path(name).display().to_string();
    let port = free_ports(1)[0];
    let mut cluster = Cluster::start(&[Kind::Quorate]);
    let plain = cluster.endpoints()[0].clone();
    let member = &mut cluster.members[0];
    member.kill();
    for (flag, value) in [
        ("listen-client-urls", format!("{plain},https://127.0.0.1:{port}")),
        ("cert-file", path("server.crt")),
        ("key-file", path("server.key")),
        ("trusted-ca-file", path("ca.crt")),
        ("client-cert-auth", "true".to_owned()),
        ("audit-log-path", path("audit.log")),
        ("bcrypt-cost", "4".to_owned()),
    ] {
        member.set_flag(&format!("--{flag}"), Some(value.as_ref()));
    }
    member.spawn();
    member.wait_healthy();
    let run = |line: &str| quorate(&format!("{line} --endpoints {plain}"));
    let tls = format!("--cacert {} --cert {}", path("ca.crt"), path("client.crt"));
    let tls = format!("--endpoints https://127.0.0.1:{port} {tls} --key {}", path("client.key"));
    let as_alice = |line: &str| quorate(&format!("{line} {tls}"));
    for line in ["user add root:r", "user add alice:a", "auth enable"] {
        stdout(run(line));
    }

    assert!(failure(run("connections --user alice:a")).contains("root role"));
    assert!(failure(as_alice("connections")).contains("root role"));
    let report = json(as_alice("connections --json --user root:r"));
    let own = rows(&report).iter().find(|row| !row["certificate"].is_null()).expect("a TLS client");
    assert!(own["user"] == "root" && own["certificate"]["subject"] == "CN=alice", "{report}");
    assert_issued_for_30_days(&own["certificate"]);

    let victim = TcpStream::connect(plain.trim_start_matches("http://")).expect("connect");
    let local = victim.local_addr().unwrap().to_string();
    let report = json(run("connections --json --user root:r"));
    let id = text(&rows(&report).iter().find(|row| row["address"] == local).unwrap()["id"]);
    let line = format!("POST /quorate/connections?close={id}");
    let plain_port = victim.peer_addr().unwrap().port();
    assert_eq!(admin::request(plain_port, &line, "", 0, &[]).status, 403);
    assert!(failure(as_alice(&format!("connections close {id}"))).contains("root role"));
    stdout(run("user grant-role alice root --user root:r"));
    stdout(as_alice(&format!("connections close {id}")));

    let mut records: Vec<Value> = Vec::new();
    wait("the audit records", || {
        let log = fs::read_to_string(path("audit.log")).unwrap_or_default();
        let lines = log.lines().filter(|line| line.contains("connection_close"));
        records = lines.filter_map(|line| serde_json::from_str(line).ok()).collect();
        records.len() == 2
    });
    assert_eq!(records[0]["result"], "denied");
    let fields = ["result", "user", "connection", "target_remote"];
    assert_eq!(fields.map(|name| text(&records[1][name])), ["success", "alice", &id, &local]);
}

#[test]
fn zookeeper_lists_closes_and_ends_sessions() {
    let setup = Setup { settings: &["audit.enable=true"], ..Setup::default() };
    let mut ensemble = Ensemble::start_with(&[zookeeper::Kind::Quorate; 3], &setup);
    let hosts = ensemble.hosts();
    let run = |line: &str| quorate(&format!("zk {line} --servers {hosts}"));
    let as_super = |line: &str| run(&format!("{line} --digest super:super"));
    let mut leak = Client::new(&ensemble.servers[2]);
    for credentials in ["secret-without-user", "ann\u{1b}:secret"] {
        leak.authenticate("digest", credentials);
    }
    leak.write(create("/leak", 0, EPHEMERAL));
    let exists = |n| RequestWithHeader::read(n, QueryOp::Exists { path: format!("/{n}") }, true);
    let mut watches: Vec<_> = (1..200).map(exists).collect();
    watches.push(RequestWithHeader::read(200, QueryOp::GetChildren { path: "/leak".into() }, true));
    leak.send(&watches);
    watches.iter().for_each(|watch| drop(leak.read_reply(watch)));
    let mut holder = Client::new(&ensemble.servers[1]);
    holder.write(create("/lock", 0, EPHEMERAL));

    let report = json(run("connections --json"));
    let [first, second] = [0, 1].map(|index| &report["connections"][index]);
    assert!(first["watchers"] == 200 && first["ephemeral_nodes"] == 1, "{report}");
    assert_eq!(first["member"], ensemble.servers[2].address());
    let user = text(&first["user"]);
    assert!(user.starts_with("ann") && !user.contains(['\u{1b}', ':', ',']), "{user}");
    let close = format!("connections close {}", text(&first["id"]));
    let [end_leak, end_holder] =
        [first, second].map(|row| format!("connections end-session {}", text(&row["session"])));
    for line in [&close, &end_holder] {
        assert!(failure(run(line)).contains("not authorized"), "{line}");
    }

    stdout(as_super(&close));
    assert_eq!(leak.frame(), None);
    stdout(run("stat /leak"));
    let mut successor = Client::new(&ensemble.servers[2]);
    assert!(failure(as_super(&close)).contains("does not exist"));
    for (line, path) in [(&end_leak, "/leak"), (&end_holder, "/lock")] {
        assert!(stdout(as_super(line)).starts_with("Ended session"));
        wait("the deletion", || successor.try_write(create(path, 0, PERSISTENT)) == 0);
    }
    assert_eq!(holder.frame(), None);
    assert!(holder.has_expired(&ensemble.servers[1], 0));
    assert!(failure(as_super("connections end-session 0x1")).contains("does not exist"));

    for (operation, target, user, result) in [
        ("closeConnection", &first["id"], "user=super", "success"),
        ("endSession", &second["session"], "user=super", "success"),
        ("endSession", &second["session"], "user=127.0.0.1", "failure"),
    ] {
        let words = [operation, &text(target), &format!("result={result}")].map(str::to_owned);
        let has_user = |line: &str| line.replace("127.0.0.1,", "").contains(user);
        let is_record = |line: &str| has_user(line) && words.iter().all(|word| line.contains(word));
        wait(operation, || ensemble.servers.iter().any(|it| it.log().lines().any(is_record)));
    }

    successor.authenticate("digest", "owner:o");
    successor.write(WriteOp::SetAcl { path: "/".to_owned(), acl: acl("auth", ""), version: -1 });
    wait("the restricted root", || stderr_text(&run("connections")).contains("not authorized"));
    ensemble.servers[1].kill();
    wait("a report without the server", || {
        let output = run("connections --digest owner:o");
        output.status.success() && stderr_text(&output).contains("omits these members")
    });
}

#[test]
fn zookeeper_lists_certificates_across_pages() {
    let port = free_ports(1)[0];
    let (pki, tls_settings) = secure_client_port(port);
    let setup = Setup { settings: &[&tls_settings, "jute.maxbuffer=1024"], ..Setup::default() };
    let ensemble = Ensemble::start_with(&[zookeeper::Kind::Quorate], &setup);
    let _clients: Vec<_> = (0..10).map(|_| Client::new(&ensemble.servers[0])).collect();
    let [ca, certificate, key] =
        ["ca.crt", "client.crt", "client.key"].map(|name| pki.path(name).display().to_string());
    let tls = format!("--servers 127.0.0.1:{port} --cacert {ca} --cert {certificate} --key {key}");

    let report = json(quorate(&format!("zk connections --json {tls}")));
    let sessions: Vec<_> = rows(&report).iter().filter(|row| row["session"].is_string()).collect();
    let secure: Vec<_> = sessions.iter().filter(|row| !row["certificate"].is_null()).collect();
    assert_eq!([sessions.len(), secure.len()], [11, 1], "{report}");
    assert!(secure[0]["user"] == "CN=alice" && secure[0]["certificate"]["subject"] == "CN=alice");
    assert_issued_for_30_days(&secure[0]["certificate"]);
}

#[test]
fn zookeeper_ends_a_local_session_on_its_server() {
    let setup = Setup { settings: &["localSessionsEnabled=true"], ..Setup::default() };
    let ensemble = Ensemble::start_with(&[zookeeper::Kind::Quorate; 2], &setup);
    let hosts = ensemble.hosts();
    let run = |line: &str| quorate(&format!("zk {line} --servers {hosts} --digest super:super"));
    let mut client = Client::new(&ensemble.servers[1]);
    client.request(RequestWithHeader::read(1, QueryOp::Exists { path: "/a".to_owned() }, true));

    let session = text(&json(run("connections --json"))["connections"][0]["session"]);
    stdout(run(&format!("connections end-session {session}")));
    assert_eq!(client.frame(), None);
    assert!(client.has_expired(&ensemble.servers[1], 0));
}

mod originals {
    use super::*;
    use zookeeper::Kind::{Java393, Quorate};

    #[test]
    fn go_member_is_named() {
        if peer("etcd-3.5.16/etcd").is_none() {
            return;
        }
        let cluster = Cluster::start(&[Kind::Quorate, Kind::Go]);
        let output = quorate(&format!("connections --endpoints {}", cluster.endpoints()[1]));
        assert!(stderr_text(&output).contains("Go etcd, which cannot report"), "{output:?}");
        assert!(stdout(output).contains("on 1 of 2 members"));
    }

    #[test]
    fn session_on_a_java_leader_is_ended() {
        if !zookeeper::peers() {
            return;
        }
        let mut ensemble = Ensemble::prepare(&[Java393, Quorate, Java393], &Setup::default());
        for index in [0, 2] {
            ensemble.servers[index].spawn();
        }
        ensemble.servers[2].wait_serving();
        ensemble.servers[1].spawn();
        ensemble.wait_serving();
        let hosts = ensemble.hosts();
        let run =
            |line: &str| quorate(&format!("zk {line} --servers {hosts} --digest super:super"));
        assert!(stderr_text(&run("connections")).contains("Java ZooKeeper, which cannot report"));
        assert_ne!(ensemble.leader(), 1);

        let mut successor = Client::new(&ensemble.servers[1]);
        for (index, server) in ensemble.servers.iter().enumerate() {
            let path = format!("/lock{index}");
            let mut holder = Client::new(server);
            holder.write(create(&path, 0, EPHEMERAL));
            let stat = stdout(quorate(&format!("zk stat {path} --servers {}", server.address())));
            let owner = stat.lines().find(|line| line.starts_with("ephemeralOwner"));
            let session = owner.and_then(|line| line.split(' ').next_back()).expect("an owner");
            stdout(run(&format!("connections end-session {session}")));
            assert_eq!(holder.frame(), None);
            successor.write(create(&path, 0, PERSISTENT));
        }
    }
}

fn assert_issued_for_30_days(certificate: &Value) {
    let expires: jiff::Timestamp = text(&certificate["expires"]).parse().expect("a time");
    let days = expires.duration_since(jiff::Timestamp::now()).as_hours() / 24;
    assert!(certificate["issuer"] == "CN=authority" && (28..=30).contains(&days), "{certificate}");
}

fn quorate(line: &str) -> Output {
    Command::new(quorate_binary()).args(line.split(' ')).output().expect("run quorate")
}

fn stdout(output: Output) -> String {
    assert!(output.status.success(), "{}", stderr_text(&output));
    String::from_utf8(output.stdout).expect("UTF-8")
}

fn failure(output: Output) -> String {
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    stderr_text(&output)
}

fn json(output: Output) -> Value {
    serde_json::from_str(&stdout(output)).expect("valid JSON")
}

fn rows(report: &Value) -> &[Value] {
    report["connections"].as_array().expect("a list of connections")
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_else(|| panic!("expected a string: {value}")).to_owned()
}
