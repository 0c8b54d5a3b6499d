//! Runs the commands in docs/etcd and docs/zookeeper on unusual keys and values, and README.md's etcdctl and zkCli commands.

use crate::deployment::manual::is_left_out;
use crate::support::pages::{Shell, commands, file, guide, page};
use crate::support::zookeeper::{Ensemble, Kind as Server, java, peers, succeeded};
use crate::support::{Cluster, Kind, Member, http_get, peer, wait};
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use etcd_wire::pb::etcdserverpb::{HashKvRequest, PutRequest, RangeRequest};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

/// Prefixes of the commands to skip in both manuals, with reasons.
const LEFT_OUT: [(&str, &str); 1] = [("cargo build --release", "would rebuild the binary under test")];

/// Key-value pairs, sorted by key.
type Store = Vec<(Vec<u8>, Vec<u8>)>;

/// Allowance for the encoding overhead of a put, which etcd counts toward the request size limit.
const ENVELOPE: usize = 40;

fn odd_data() -> Store {
    let large = |byte: u8| (0..1_572_864 - ENVELOPE).map(|at| if at % 997 == 0 { 0 } else { byte }).collect::<Vec<u8>>();
    let mut data: Store = vec![
        (b"empty".to_vec(), Vec::new()),
        (b"-dash".to_vec(), b"--value".to_vec()),
        (b"--prefix".to_vec(), Vec::new()),
        (b"two\nlines".to_vec(), b"three\n\nlines\n".to_vec()),
        (b"\x00\xff\xfe\x00".to_vec(), (0..=255).collect()),
        (b"quotes \"'\\ $HOME `x`".to_vec(), b"\"'\\ $HOME `x` %q \\x00".to_vec()),
        ("naïve ключ".as_bytes().to_vec(), "wert \u{1f980}".as_bytes().to_vec()),
        (b" ".to_vec(), b" \t ".to_vec()),
        (b"large".to_vec(), large(b'x')),
        (b"-large binary".to_vec(), large(0xff)[..1_400_000].to_vec()),
        (b"half\n".to_vec(), large(b'"')[..999_999].to_vec()),
        (b"what/is/not/needed/1".to_vec(), b"x".to_vec()),
        (b"zz, the last".to_vec(), b"it is here".to_vec()),
    ];
    data.extend((0..300).map(|n| (format!("many/{n:03}").into_bytes(), format!("{n}").into_bytes())));
    data.sort();
    data
}

fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("build runtime").block_on(work)
}

async fn kv(url: &str) -> KvClient<tonic::transport::Channel> {
    let channel =
        tonic::transport::Endpoint::from_shared(url.to_owned()).expect("valid URL").connect().await.expect("connect to member");
    KvClient::new(channel).max_decoding_message_size(usize::MAX)
}

fn fill(url: &str, data: &Store) {
    block_on(async {
        let mut kv = kv(url).await;
        for (key, value) in data {
            let request = PutRequest { key: key.clone().into(), value: value.clone().into(), ..PutRequest::default() };
            kv.put(request).await.unwrap_or_else(|status| panic!("{status} for key {}", String::from_utf8_lossy(key)));
        }
    });
}

/// Returns a member's key-value pairs and revision.
fn store(url: &str) -> (Store, i64) {
    block_on(async {
        let all = RangeRequest { key: vec![0].into(), range_end: vec![0].into(), ..RangeRequest::default() };
        let answer = kv(url).await.range(all).await.expect("range succeeds").into_inner();
        (
            answer.kvs.into_iter().map(|kv| (kv.key.to_vec(), kv.value.to_vec())).collect(),
            answer.header.expect("response has a header").revision,
        )
    })
}

/// Returns whether a member serves linearizable reads, which a learner does not.
fn serves(url: &str) -> bool {
    block_on(async {
        let Ok(channel) = tonic::transport::Endpoint::from_shared(url.to_owned()).expect("valid URL").connect().await else {
            return false;
        };
        let one = RangeRequest { key: b"x"[..].into(), ..RangeRequest::default() };
        KvClient::new(channel).range(one).await.is_ok()
    })
}

fn assert_same(url: &str, expected: &Store, after: &str) {
    let (found, _) = store(url);
    let names = |data: &Store| {
        data.iter().map(|(key, value)| (String::from_utf8_lossy(key).into_owned(), value.len())).collect::<Vec<_>>()
    };
    assert!(found == *expected, "after {after}: got {:?}\nexpected {:?}", names(&found), names(expected));
}

fn hash(member: &str) -> u32 {
    block_on(async {
        let channel =
            tonic::transport::Endpoint::from_shared(member.to_owned()).expect("valid URL").connect().await.expect("connect to member");
        MaintenanceClient::new(channel).hash_kv(HashKvRequest { revision: 0 }).await.expect("HashKV succeeds").into_inner().hash
    })
}

fn wait_healthy(url: &str) {
    wait(&format!("{url} to be healthy"), || {
        http_get(url, "/health").is_some_and(|answer| answer.contains(r#""health":"true""#))
    });
}

/// Runs the commands in docs/etcd.
struct Operator {
    page: String,
    shell: Shell,
    data: Store,
    /// Client URLs of the guide's three members.
    members: [String; 3],
}

impl Operator {
    fn new(etcdctl: &Path) -> Operator {
        let page = guide("etcd");
        let mut shell = Shell::open(&page);
        shell.program("etcdctl", etcdctl);
        shell.replace("/usr/local/bin", &shell.path("installed").display().to_string());
        shell.replace("target/release/quorate", env!("CARGO_BIN_EXE_quorate"));
        std::fs::create_dir(shell.path("installed")).expect("create directory");
        let members = ["2379", "2479", "2579"].map(|port| shell.here(&format!("http://127.0.0.1:{port}")));
        Operator { page, shell, data: odd_data(), members }
    }

    /// Starts all three members, deriving their commands from `line`, the command for m1.
    fn start_members(&mut self, line: &str) {
        for (name, ports) in [("m1", None), ("m2", Some(("2479", "2480"))), ("m3", Some(("2579", "2580")))] {
            let shown = file(&self.page, "m1.yml");
            // The files differ only in the name, the data directory and the ports.
            let own = shown.lines().map(|text| match (ports, text.starts_with("initial-cluster:")) {
                (Some((client, peer)), false) => {
                    text.replace("m1", name).replace(":2379", &format!(":{client}")).replace(":2380", &format!(":{peer}"))
                }
                _ => text.to_owned(),
            });
            let own = self.shell.here(&own.collect::<Vec<_>>().join("\n"));
            std::fs::write(self.shell.path(&format!("{name}.yml")), own).expect("write config file");
            self.shell.go(name, &line.replace("m1", name));
        }
        self.members.iter().for_each(|member| wait_healthy(member));
    }

    fn stop_members(&mut self) {
        ["m1", "m2", "m3"].into_iter().for_each(|name| self.shell.end(name));
    }

    /// Runs a mirror until `target` matches `source`.
    fn mirror(&mut self, line: &str, source: &str, target: &str) {
        self.shell.go("mirror", line);
        let expected = store(source).0;
        wait("the mirror to catch up", || store(target).0.len() == expected.len());
        assert_same(target, &expected, line);
        self.shell.end("mirror");
    }

    fn type_all(&mut self) {
        let lines = commands(&self.page);
        let (mut restored, mut before_recovery) = (0, None);
        for line in &lines {
            if is_left_out("docs/etcd", line, &LEFT_OUT) {
                continue;
            }
            match line.as_str() {
                "quorate recover m1" => {
                    before_recovery = Some(store(&self.members[0]));
                    self.stop_members();
                    self.shell.run(line);
                }
                line if line.starts_with("quorate etcd --config-file") && before_recovery.is_some() => {
                    self.shell.go("m1", line);
                    wait_healthy(&self.members[0]);
                    assert!(Some(store(&self.members[0])) == before_recovery, "recovery changed the data or the revision");
                }
                line if line.starts_with("quorate etcd --config-file") => {
                    self.start_members(line);
                    let data = self.data.clone();
                    fill(&self.members[0], &data);
                }
                line if line.contains("<the old cluster>") => {
                    let clusters = [Kind::Go, Kind::Quorate].map(|kind| Cluster::start(&[kind]));
                    let [old, new] = clusters.each_ref().map(|cluster| cluster.members[0].client.as_str());
                    fill(old, &self.data);
                    self.shell.replace("<the old cluster>", old);
                    self.shell.replace("<a member of the new one>", new);
                    self.mirror(line, old, new);
                }
                line if line.contains("http://backup.example:2379") => {
                    let backup = Cluster::start(&[Kind::Quorate]);
                    let url = backup.members[0].client.clone();
                    self.shell.replace("http://backup.example:2379", &url);
                    let source = self.members[0].clone();
                    self.mirror(line, &source, &url);
                }
                line if line.starts_with("cp -a m1 ") => {
                    self.stop_members();
                    for name in ["m1", "m2", "m3"] {
                        self.shell.run(&line.replace("m1", name));
                    }
                    self.start_members("quorate etcd --config-file m1.yml");
                }
                line if line.starts_with("quorate member add m4") => {
                    let said = self.shell.run(line);
                    let (_, command) = said.split_once("\n\n").expect("output includes a start command");
                    // The printed ports are already remapped, so run the command from a script.
                    std::fs::write(self.shell.path("m4.sh"), format!("exec {}", command.trim())).expect("write script");
                    self.shell.go("m4", "bash m4.sh");
                    let client = self.shell.here("http://127.0.0.1:2679");
                    wait("the new member to become a voter", || serves(&client));
                }
                "quorate member remove m3" => {
                    self.shell.end("m3");
                    std::fs::remove_dir_all(self.shell.path("m3")).expect("remove data directory");
                    self.shell.run(line);
                }
                line if line.starts_with("quorate member update m3") => {
                    self.shell.run(line);
                    // Revert the peer URL, because the member does not actually move.
                    self.shell.run(&line.replace("2680", "2580"));
                }
                line if line.starts_with("quorate etcd --name m3 --data-dir m3") => {
                    self.shell.go("m3", line);
                    wait("the new member to become a voter", || serves(&self.members[2]));
                    wait("the new member to catch up", || store(&self.members[0]).0 == store(&self.members[2]).0);
                }
                line if line.starts_with("quorate etcd --name m") => {
                    restored += 1;
                    self.shell.go(&format!("restored-{restored}"), line);
                    if restored == 3 {
                        self.check_restored();
                    }
                }
                line if line.starts_with("python3 restore.py") => self.put_back(line),
                line => drop(self.shell.run(line)),
            }
        }
        assert!(lines.len() > 25 && restored == 3 && before_recovery.is_some(), "{lines:#?}");
    }

    /// Checks that the restored cluster has the source cluster's data and is independent of it.
    fn check_restored(&mut self) {
        let new = ["3379", "3479", "3579"].map(|port| self.shell.here(&format!("http://127.0.0.1:{port}")));
        new.iter().for_each(|member| wait_healthy(member));
        let (expected, revision) = store(&self.members[0]);
        assert_same(&new[0], &expected, "quorate restore");
        assert_eq!(store(&new[1]).1, revision);
        let hashes: Vec<u32> = new.iter().chain(&self.members).map(|member| hash(member)).collect();
        assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
        fill(&new[2], &vec![(b"only here".to_vec(), b"x".to_vec())]);
        assert_same(&self.members[0], &expected, "a write to the new cluster");
    }

    /// Restores the JSON backup into an empty cluster.
    fn put_back(&mut self, line: &str) {
        let script = file(&self.page, "restore.py");
        std::fs::write(self.shell.path("restore.py"), script).expect("write script");
        let empty = Cluster::start(&[Kind::Quorate]);
        let url = &empty.members[0].client;
        self.shell.replace("<the empty cluster>", url);
        self.shell.run(&format!("ETCDCTL_ENDPOINTS=<the empty cluster> {line}"));
        assert_same(url, &store(&self.members[0]).0, line);
    }
}

#[test]
fn operators_of_etcd_can_type_what_their_page_says() {
    let (Some(_), Some(etcdctl)) = (peer("etcd-3.5.16/etcd"), peer("etcdctl-3.5.16/etcdctl")) else { return };
    Operator::new(&etcdctl).type_all();
}

#[test]
fn an_empty_store_is_backed_up_and_restored_like_any_other() {
    let (Some(_), Some(etcdctl)) = (peer("etcd-3.5.16/etcd"), peer("etcdctl-3.5.16/etcdctl")) else { return };
    let mut operator = Operator::new(&etcdctl);
    let lines = commands(&operator.page);
    let backup = lines.iter().find(|line| line.ends_with("> backup.json")).expect("guide has a backup command");
    let restore = lines.iter().find(|line| line.starts_with("python3 restore.py")).expect("guide has a restore command");
    let empty = Cluster::start(&[Kind::Quorate]);
    operator.members[0].clone_from(&empty.members[0].client);
    operator.shell.replace("<the first cluster>", &empty.members[0].client);
    operator.shell.run(&format!("ETCDCTL_ENDPOINTS=<the first cluster> {backup}"));
    operator.put_back(restore);
}

#[test]
fn the_readmes_lines_for_the_original_clients_can_be_typed() {
    let Some(etcdctl) = peer("etcdctl-3.5.16/etcdctl") else { return };
    if !peers() {
        return;
    }
    let text = page("README.md");
    let mut shell = Shell::open(&text);
    shell.program("etcdctl", &etcdctl);
    know_zk_cli(&shell);
    let cluster = Cluster::start(&[Kind::Quorate; 3]);
    let ensemble = Ensemble::start(&[Server::Quorate; 3]);
    let bare = |url: &str| url.replace("http://", "");
    for (member, port) in cluster.members.iter().map(|member: &Member| bare(&member.client)).zip(["2379", "2479", "2579"]) {
        let page = shell.here(&format!("127.0.0.1:{port}"));
        shell.replace(&page, &member);
    }
    for (server, port) in ensemble.servers.iter().map(|server| server.address()).zip(["2181", "2281", "2381"]) {
        let page = shell.here(&format!("127.0.0.1:{port}"));
        shell.replace(&page, &server);
    }
    let originals = ["export ETCDCTL_ENDPOINTS", "etcdctl", "zkCli.sh"];
    let lines: Vec<String> =
        commands(&text).into_iter().filter(|line| originals.iter().any(|begin| line.starts_with(begin))).collect();
    assert!(lines.len() >= 4, "{lines:?}");
    lines.iter().for_each(|line| drop(shell.run(line)));
}

/// Installs a `zkCli.sh` that runs the Java client.
fn know_zk_cli(shell: &Shell) {
    let command = java("zookeeper-3.9.3", &[], "org.apache.zookeeper.ZooKeeperMain");
    let words: Vec<String> = std::iter::once(command.get_program())
        .chain(command.get_args())
        .map(|word| format!("'{}'", word.to_string_lossy()))
        .collect();
    let script = shell.path("bin/zkCli.sh");
    std::fs::write(&script, format!("#!/bin/sh\nexec {} \"$@\"\n", words.join(" "))).expect("write script");
    std::fs::set_permissions(&script, std::fs::Permissions::from_mode(0o755)).expect("set permissions");
}

/// Runs the commands in docs/zookeeper.
struct Keeper {
    page: String,
    shell: Shell,
}

impl Keeper {
    fn new() -> Keeper {
        let page = guide("zookeeper");
        let mut shell = Shell::open(&page);
        know_zk_cli(&shell);
        shell.program("zkServer.sh", Path::new(env!("CARGO_BIN_EXE_quorate")));
        shell.replace("/usr/local/bin", &shell.path("installed").display().to_string());
        shell.replace("target/release/quorate", env!("CARGO_BIN_EXE_quorate"));
        std::fs::create_dir(shell.path("installed")).expect("create directory");
        Keeper { page, shell }
    }

    /// Writes the guide's `z1.cfg` with this server's `dataDir` and first three ports.
    fn write_file(&self, server: u16) {
        let moved =
            self.shell.here("127.0.0.1:2181").rsplit(':').next().and_then(|port| port.parse::<u16>().ok()).expect("numeric port")
                - 2181;
        let port = regex::Regex::new(r"(Port=|:)(\d{4})").expect("valid regex");
        let shown = file(&self.page, "z1.cfg");
        let text = port.replace_all(&shown, |found: &regex::Captures<'_>| {
            let own = if &found[1] == "Port=" { 100 * (server - 1) } else { 0 };
            format!("{}{}", &found[1], found[2].parse::<u16>().expect("numeric port") + own + moved)
        });
        let text = text.replace("dataDir=z1", &format!("dataDir=z{server}"));
        std::fs::write(self.shell.path(&format!("z{server}.cfg")), text).expect("write config file");
    }

    fn start(&mut self, server: u16) {
        self.shell.go(&format!("z{server}"), &format!("quorate zookeeper z{server}.cfg"));
    }

    fn wait_serving(&self) {
        ["z1", "z2", "z3"].into_iter().for_each(|name| drop(self.shell.wait_for(name, "ready to serve client requests")));
    }

    fn type_all(&mut self) {
        let lines = commands(&self.page);
        let old = Ensemble::start(&[Server::Quorate]);
        self.shell.replace("old1:2181,old2:2181", &old.hosts());
        let mut restored = false;
        for line in &lines {
            if is_left_out("docs/zookeeper", line, &LEFT_OUT) {
                continue;
            }
            match line.as_str() {
                // Covered by `documented_migration_replaces_java_servers`.
                line if line.starts_with("quorate zookeeper /etc/") => {}
                line if line.starts_with("quorate zookeeper z1.cfg") => {
                    (1..=3).for_each(|server| self.write_file(server));
                    (1..=3).for_each(|server| self.start(server));
                    self.wait_serving();
                }
                line if line.starts_with("cp -a z1 backup") => {
                    self.shell.end("z1");
                    self.shell.run(line);
                    self.start(1);
                    self.wait_serving();
                    self.shell.run("quorate zk set /greeting later --servers $servers");
                }
                "mkdir old" => {
                    ["z1", "z2", "z3"].into_iter().for_each(|name| self.shell.end(name));
                    self.shell.run(line);
                    restored = true;
                }
                line => {
                    let told = self.shell.run(line);
                    assert!(!line.contains("zk get /greeting") || told.contains("hello"), "{line}: {told}");
                }
            }
        }
        assert!(lines.len() > 25 && restored, "{lines:#?}");
        (1..=3).for_each(|server| self.start(server));
        self.wait_serving();
        let told = self.shell.run("quorate zk get /greeting --servers $servers");
        assert!(told.contains("hello"), "expected the value from the backup: {told}");
    }
}

#[test]
fn operators_of_zookeeper_can_type_what_their_page_says() {
    if peers() {
        Keeper::new().type_all();
    }
}

#[test]
fn java_servers_are_replaced_as_the_page_says() {
    if !peers() {
        return;
    }
    let mut keeper = Keeper::new();
    let lines = commands(&keeper.page);
    let line = lines.iter().find(|line| line.starts_with("quorate zookeeper /etc/")).expect("guide has a migration command");
    let mut ensemble = Ensemble::start(&[Server::Java393; 3]);
    let hosts = ensemble.hosts();
    // Bypass the guide's shell, which remaps ports.
    let zk = |words: &[&str]| {
        let output = Command::new(env!("CARGO_BIN_EXE_quorate")).arg("zk").args(words).args(["--servers", &hosts]).output();
        succeeded("quorate zk", &output.expect("run quorate"))
    };
    zk(&["create", "/greeting", "hello"]);
    // Replace the leader last.
    let leader = ensemble.leader();
    for index in [(leader + 1) % 3, (leader + 2) % 3, leader] {
        let server = &mut ensemble.servers[index];
        server.terminate();
        keeper.shell.replace("/etc/zookeeper/conf/zoo.cfg", &server.dir.with_extension("cfg").display().to_string());
        keeper.shell.go(&server.name, line);
        wait("the server to start serving", || server.mode().is_some());
    }
    assert_eq!(zk(&["get", "/greeting"]), "hello\n");
}
