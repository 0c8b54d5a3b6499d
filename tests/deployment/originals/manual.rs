//! Runs each product's commands in the manual on unusual keys and values, and README.md's etcdctl
//! and zkCli commands.
//!
//! The runbooks are in `etcd_runbooks` and `zookeeper_runbooks`.

use crate::deployment::manual::{is_skipped, run_readme};
use crate::deployment::zookeeper_runbooks::config;
use crate::support::pages::{Shell, commands, file, guide, page, scripts};
use crate::support::zookeeper::{Ensemble, Kind as Server, java, peers, succeeded};
use crate::support::{Cluster, Kind, http_get, peer, quorate_binary, wait};
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::{PutRequest, RangeRequest};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

/// Prefixes of the commands to skip in both manuals, with reasons.
const SKIPPED: [(&str, &str); 1] =
    [("cargo build --release", "would rebuild the binary under test")];

/// Key-value pairs, sorted by key.
pub type Store = Vec<(Vec<u8>, Vec<u8>)>;

/// Allowance for the encoding overhead of a put, which etcd counts toward the request size limit.
const PUT_OVERHEAD_BYTES: usize = 40;

pub fn edge_case_data() -> Store {
    let large = |byte: u8| {
        (0..1_572_864 - PUT_OVERHEAD_BYTES)
            .map(|offset| if offset % 997 == 0 { 0 } else { byte })
            .collect::<Vec<u8>>()
    };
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
    data.extend(
        (0..300).map(|n| (format!("many/{n:03}").into_bytes(), format!("{n}").into_bytes())),
    );
    data.sort();
    data
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("build runtime")
        .block_on(future)
}

async fn kv(url: &str) -> KvClient<tonic::transport::Channel> {
    let channel = tonic::transport::Endpoint::from_shared(url.to_owned())
        .expect("valid URL")
        .connect()
        .await
        .expect("connect to member");
    KvClient::new(channel).max_decoding_message_size(usize::MAX)
}

fn fill(url: &str, data: &Store) {
    block_on(async {
        let mut kv = kv(url).await;
        for (key, value) in data {
            let request = PutRequest {
                key: key.clone().into(),
                value: value.clone().into(),
                ..PutRequest::default()
            };
            kv.put(request).await.unwrap_or_else(|status| {
                panic!("{status} for key {}", String::from_utf8_lossy(key))
            });
        }
    });
}

fn read_store(url: &str) -> Store {
    block_on(async {
        let all = RangeRequest {
            key: vec![0].into(),
            range_end: vec![0].into(),
            ..RangeRequest::default()
        };
        let response = kv(url).await.range(all).await.expect("range succeeds").into_inner();
        response.kvs.into_iter().map(|kv| (kv.key.to_vec(), kv.value.to_vec())).collect()
    })
}

pub fn assert_store_eq(actual: &Store, expected: &Store, after: &str) {
    let summarize = |data: &Store| {
        data.iter()
            .map(|(key, value)| (String::from_utf8_lossy(key).into_owned(), value.len()))
            .collect::<Vec<_>>()
    };
    assert!(
        actual == expected,
        "after {after}: got {:?}\nexpected {:?}",
        summarize(actual),
        summarize(expected)
    );
}

fn wait_healthy(url: &str) {
    wait(&format!("{url} to be healthy"), || {
        http_get(url, "/health").is_some_and(|response| response.contains(r#""health":"true""#))
    });
}

/// Returns the guide's `m1.yml` with this member's name, data directory and ports.
pub fn etcd_config(member: u16) -> String {
    let name = format!("m{member}");
    let port = |first: u16| format!(":{}", first + 100 * (member - 1));
    let adapt = |line: &str| {
        if line.starts_with("initial-cluster:") {
            line.to_owned()
        } else {
            line.replace("m1", &name).replace(":2379", &port(2379)).replace(":2380", &port(2380))
        }
    };
    file(&page("etcd/setup.md"), "m1.yml").lines().map(|line| adapt(line) + "\n").collect()
}

/// Fails if a changed format or heading hides the guide's commands or its shared pages.
fn assert_guide_is_complete(lines: &[String]) {
    assert!(lines.len() > 20, "{lines:#?}");
    for shared in ["/quorate/journal", "quorate why"] {
        assert!(lines.iter().any(|line| line.contains(shared)), "no {shared} in {lines:#?}");
    }
}

/// Runs the commands in docs/etcd.
struct EtcdOperator {
    page: String,
    shell: Shell,
    data: Store,
    /// Client URLs of the guide's three members.
    members: [String; 3],
}

impl EtcdOperator {
    fn new(etcdctl: &Path) -> EtcdOperator {
        let page = guide("etcd");
        // The prose also names the TCP gateway's port, which is too far from the others to map.
        let mut shell = Shell::open(&scripts(&page).concat());
        shell.program("etcdctl", etcdctl);
        shell.replace("/usr/local/bin", &shell.path("installed").display().to_string());
        shell.replace("target/release/quorate", &quorate_binary().display().to_string());
        std::fs::create_dir(shell.path("installed")).expect("create directory");
        let members = ["2379", "2479", "2579"]
            .map(|port| shell.substituted(&format!("http://127.0.0.1:{port}")));
        EtcdOperator { page, shell, data: edge_case_data(), members }
    }

    /// Starts all three members, deriving their commands from `line`, the command for m1.
    fn start_members(&mut self, line: &str) {
        for member in 1..=3 {
            let name = format!("m{member}");
            self.shell.write(&format!("{name}.yml"), &self.shell.substituted(&etcd_config(member)));
            self.shell.spawn(&name, &line.replace("m1", &name));
        }
        self.members.iter().for_each(|member| wait_healthy(member));
    }

    /// Follows the guide's cutover, with a last write just before the mirror is stopped.
    fn mirror(&mut self, line: &str, source: &str, target: &str) {
        // The guide's other commands run with Go's etcdctl.
        self.shell.spawn("mirror", &line.replace("etcdctl", "exec -a etcdctl quorate"));
        self.shell.wait_for("mirror", "Copied revision");
        self.shell.run("ETCDCTL_ENDPOINTS=<the old cluster> etcdctl put last write");
        self.shell.stop("mirror");
        self.shell.wait_for("mirror", "Caught up with revision");
        assert_store_eq(&read_store(target), &read_store(source), line);
    }

    fn run_all(&mut self) {
        let lines = commands(&self.page);
        for line in &lines {
            if is_skipped("docs/etcd", line, &SKIPPED) {
                continue;
            }
            match line.as_str() {
                line if line.starts_with("quorate etcd --config-file") => {
                    self.start_members(line);
                    let data = self.data.clone();
                    fill(&self.members[0], &data);
                }
                line if line.contains("<the old cluster>") => {
                    let clusters = [Kind::Go, Kind::Quorate].map(|kind| Cluster::start(&[kind]));
                    let [old, new] =
                        clusters.each_ref().map(|cluster| cluster.members[0].client.as_str());
                    fill(old, &self.data);
                    self.shell.replace("<the old cluster>", old);
                    self.shell.replace("<a member of the new one>", new);
                    self.mirror(line, old, new);
                }
                line => drop(self.shell.run(line)),
            }
        }
        assert_guide_is_complete(&lines);
    }
}

#[test]
fn etcd_guide_commands_work() {
    let (Some(_), Some(etcdctl)) = (peer("etcd-3.5.16/etcd"), peer("etcdctl-3.5.16/etcdctl"))
    else {
        return;
    };
    EtcdOperator::new(&etcdctl).run_all();
}

#[test]
fn readme_commands_for_upstream_clients_work() {
    let Some(etcdctl) = peer("etcdctl-3.5.16/etcdctl") else { return };
    if !peers() {
        return;
    }
    let shell = Shell::open(&page("README.md"));
    shell.program("etcdctl", &etcdctl);
    install_zk_cli(&shell);
    run_readme(shell);
}

/// Installs a `zkCli.sh` that runs the Java client.
fn install_zk_cli(shell: &Shell) {
    let command = java("zookeeper-3.9.3", &[], "org.apache.zookeeper.ZooKeeperMain");
    let args: Vec<String> = std::iter::once(command.get_program())
        .chain(command.get_args())
        .map(|arg| format!("'{}'", arg.to_string_lossy()))
        .collect();
    let script = shell.path("bin/zkCli.sh");
    std::fs::write(&script, format!("#!/bin/sh\nexec {} \"$@\"\n", args.join(" ")))
        .expect("write script");
    std::fs::set_permissions(&script, std::fs::Permissions::from_mode(0o755))
        .expect("set permissions");
}

/// Runs the commands in docs/zookeeper.
struct ZookeeperOperator {
    page: String,
    shell: Shell,
}

impl ZookeeperOperator {
    fn new() -> ZookeeperOperator {
        let page = guide("zookeeper");
        let mut shell = Shell::open(&page);
        install_zk_cli(&shell);
        shell.program("zkServer.sh", &quorate_binary());
        shell.replace("/usr/local/bin", &shell.path("installed").display().to_string());
        shell.replace("target/release/quorate", &quorate_binary().display().to_string());
        std::fs::create_dir(shell.path("installed")).expect("create directory");
        ZookeeperOperator { page, shell }
    }

    fn start(&mut self, server: u16) {
        self.shell.spawn(&format!("z{server}"), &format!("quorate zookeeper z{server}.cfg"));
    }

    fn wait_serving(&self) {
        ["z1", "z2", "z3"]
            .into_iter()
            .for_each(|name| drop(self.shell.wait_for(name, "ready to serve client requests")));
    }

    fn run_all(&mut self) {
        let lines = commands(&self.page);
        let old = Ensemble::start(&[Server::Quorate]);
        self.shell.replace("old1:2181,old2:2181", &old.hosts());
        for line in &lines {
            if is_skipped("docs/zookeeper", line, &SKIPPED) {
                continue;
            }
            match line.as_str() {
                // Covered by `documented_migration_replaces_java_servers`.
                line if line.starts_with("quorate zookeeper /etc/") => {}
                line if line.starts_with("quorate zookeeper z1.cfg") => {
                    (1..=3).for_each(|server| {
                        self.shell.write(&format!("z{server}.cfg"), &config(&self.shell, server))
                    });
                    (1..=3).for_each(|server| self.start(server));
                    self.wait_serving();
                }
                line => {
                    let output = self.shell.run(line);
                    assert!(
                        !line.contains("zk get /greeting") || output.contains("hello"),
                        "{line}: {output}"
                    );
                }
            }
        }
        assert_guide_is_complete(&lines);
    }
}

#[test]
fn zookeeper_guide_commands_work() {
    if peers() {
        ZookeeperOperator::new().run_all();
    }
}

#[test]
fn documented_migration_replaces_java_servers() {
    if !peers() {
        return;
    }
    let mut operator = ZookeeperOperator::new();
    let lines = commands(&operator.page);
    let line = lines
        .iter()
        .find(|line| line.starts_with("quorate zookeeper /etc/"))
        .expect("guide has a migration command");
    let mut ensemble = Ensemble::start(&[Server::Java393; 3]);
    let hosts = ensemble.hosts();
    // Bypass the guide's shell, which remaps ports.
    let zk = |args: &[&str]| {
        let output = Command::new(quorate_binary())
            .arg("zk")
            .args(args)
            .args(["--servers", &hosts])
            .output();
        succeeded("quorate zk", &output.expect("run quorate"))
    };
    zk(&["create", "/greeting", "hello"]);
    // Replace the leader last.
    let leader = ensemble.leader();
    for index in [(leader + 1) % 3, (leader + 2) % 3, leader] {
        let server = &mut ensemble.servers[index];
        server.terminate();
        operator.shell.replace(
            "/etc/zookeeper/conf/zoo.cfg",
            &server.dir.with_extension("cfg").display().to_string(),
        );
        operator.shell.spawn(&server.name, line);
        wait("the server to start serving", || server.mode().is_some());
    }
    assert_eq!(zk(&["get", "/greeting"]), "hello\n");
}
