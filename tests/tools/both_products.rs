//! The exit codes and options that the manual gives for both products.

use crate::support::zookeeper::{self, Ensemble, Setup};
use crate::support::{Cluster, Kind, free_ports, quorate_binary, stderr_text, wait};
use std::fs;
use std::path::Path;
use std::process::{Command, Output};

/// A command line, its exit code, and a text that its output has, or lacks after `!`. A product
/// replaces the words in braces.
type Row = (&'static str, i32, &'static str);

const RUNNING: &[Row] = &[
    // docs/commands.md
    ("{client} get /big --endpoints {up} {login}", 0, "vvv"),
    ("{client} --servers {up} {login} get /big", 0, "vvv"),
    ("{prefix}_ENDPOINTS={up} {client} get /big {login}", 0, "vvv"),
    ("{prefix}_ENDPOINTS={down} {client} get /big {here}", 0, "vvv"),
    ("{prefix}_USER=root {prefix}_PASSWORD=pw {client} get /big --servers {up}", 0, "vvv"),
    ("{client} get /big --servers {up} --user root --password pw", 0, "vvv"),
    ("{client} get /big --servers {up}", 1, "!vvv"),
    ("{client} get /big {here} --json", 0, "{\""),
    ("{client} -w json get /big {here}", 0, "{\""),
    ("{prefix}_WRITE_OUT=json {client} get /big {here}", 0, "{\""),
    ("{prefix}_WRITE_OUT=json {client} get /big {here} -w simple", 0, "!{\""),
    ("{client} get /big {here} --timeout 30", 0, "vvv"),
    ("{client} --command-timeout=30s get /big {here}", 0, "vvv"),
    ("{client} get /big {here} --timeout soon", 2, "soon"),
    // docs/problems.md
    ("{client} status --check {here}", 0, "Healthy"),
    ("{client} status {here} -w table", 0, "Healthy"),
    ("{client} status {here} -w simple", 0, "!Healthy"),
    ("{client} status --check {here} -w simple", 0, "!Healthy"),
    ("status --servers {up} -w simple {etcd-login}", 0, "!Healthy"),
    ("{client} status --check --servers {up},{down} {login}", 1, "refused"),
    ("{client} status --servers {up},{down} {login}", 1, "1 of 2"),
    ("{client} status --check --unknown", 2, "--unknown"),
    ("{client} status --check --servers {down}", 3, "refused"),
    ("{client} status --servers {down}", 1, "refused"),
    ("{client} status --check --servers {up} {accepted}", 0, "Healthy"),
    ("{client} status --check --servers {up} {rejected}", 3, "authentication"),
    ("{client} status --servers {up} {rejected}", 1, "authentication"),
    // docs/monitoring.md
    ("{client} top --space --limit 1 {here}", 0, "\n/big"),
    ("{client} top --space --limit 1 --sort count {here}", 0, "\n/many"),
    ("{client} top --load --sort count {here}", 2, "--sort"),
    ("{client} top --servers {down} --timeout 1", 1, "refused"),
    // docs/storage.md
    ("verify {data}", 2, "stop"),
    // docs/install.md
    ("check {config}", 0, "UNHEARD"),
    ("check --strict {config}", 1, "UNHEARD"),
    ("QUORATE_FATAL_EXIT_CODE=78 {invalid-server}", 78, "soon"),
];

const STOPPED: &[Row] = &[
    ("verify {data}", 0, ""),
    ("salvage {data} --output salvaged", 0, ""),
    ("salvage {data} --output salvaged", 2, "salvaged"),
    ("verify missing", 2, "missing"),
];

#[test]
fn etcd_behaves_as_the_manual_says() {
    let dir = tempfile::tempdir().unwrap();
    let ports = free_ports(2);
    let config = format!(
        "ETCD_UNHEARD=1\nETCD_LISTEN_PEER_URLS=http://127.0.0.1:{}\n\
         ETCD_LISTEN_CLIENT_URLS=http://127.0.0.1:{port}\n\
         ETCD_ADVERTISE_CLIENT_URLS=http://127.0.0.1:{port}\n",
        ports[0],
        port = ports[1]
    );
    fs::write(dir.path().join("etcd"), config).unwrap();
    let mut cluster = Cluster::start_with(&[Kind::Quorate], &["--bcrypt-cost=4"], &[]);
    let member = &mut cluster.members[0];
    let product = Product::new(
        dir.path(),
        &member.client,
        &member.data_dir(),
        &[
            ("{client}", ""),
            ("{prefix}", "ETCDCTL"),
            ("{etcd-login}", "{login}"),
            ("{accepted}", "{login}"),
            ("{rejected}", "--user root:wrong"),
            ("{config}", "etcd"),
            ("{invalid-server}", "etcd --heartbeat-interval=soon"),
        ],
    );
    product.prepare(&[
        &format!("put /big {}", "v".repeat(9000)),
        "put /many/1 v",
        "put /many/2 v",
        "put /many/3 v",
        "user add root:pw",
        "auth enable",
    ]);

    product.check(RUNNING);
    member.kill();
    product.check(STOPPED);
    assert!(dir.path().join("salvaged/salvage-report.json").is_file());
}

#[test]
fn zookeeper_behaves_as_the_manual_says() {
    let dir = tempfile::tempdir().unwrap();
    let config = "UNHEARD=1\ndataDir=data\nclientPort=0\nclientPortAddress=127.0.0.1\n\
                  admin.enableServer=false\n";
    fs::write(dir.path().join("zoo.cfg"), config).unwrap();
    fs::write(dir.path().join("invalid.cfg"), "dataDir=data\ntickTime=soon\n").unwrap();
    let jaas = dir.path().join("jaas.conf");
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    fs::write(&jaas, format!(r#"Server {{ {module} user_app="pw"; }};"#)).unwrap();
    let setup = Setup {
        settings: &["authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"],
        environment: &[(
            "JVMFLAGS",
            &format!("-Djava.security.auth.login.config={}", jaas.display()),
        )],
        ..Setup::default()
    };
    let mut ensemble = Ensemble::start_with(&[zookeeper::Kind::Quorate], &setup);
    let server = &mut ensemble.servers[0];
    let product = Product::new(
        dir.path(),
        &server.address(),
        &server.dir,
        &[
            ("{client}", "zk"),
            ("{prefix}", "QUORATE_ZK"),
            ("{etcd-login}", ""),
            ("{accepted}", "--sasl app:pw"),
            ("{rejected}", "--sasl app:wrong"),
            ("{config}", "zoo.cfg"),
            ("{invalid-server}", "zookeeper invalid.cfg"),
        ],
    );
    product.prepare(&[
        &format!("create /big {} --acl auth::cdrwa {{login}}", "v".repeat(9000)),
        "create -p /many/1",
        "create /many/2",
        "create /many/3",
        "create /many/4",
    ]);

    product.check(RUNNING);
    server.kill();
    product.check(STOPPED);
    assert!(dir.path().join("salvaged/salvage-report.json").is_file());
}

struct Product<'a> {
    dir: &'a Path,
    /// Replaced in this order.
    words: Vec<(&'a str, String)>,
}

impl<'a> Product<'a> {
    fn new(dir: &'a Path, address: &str, data: &Path, words: &[(&'a str, &str)]) -> Product<'a> {
        let down = format!("127.0.0.1:{}", free_ports(1)[0]);
        let shared = [
            ("{here}", "--endpoints {up} {login}"),
            ("{login}", "--user root:pw"),
            ("{up}", address),
            ("{down}", &down),
            ("{data}", data.to_str().unwrap()),
        ];
        let words = words.iter().chain(&shared).map(|(word, text)| (*word, text.to_string()));
        Product { dir, words: words.collect() }
    }

    fn prepare(&self, lines: &[&str]) {
        for line in lines {
            let output = self.run(&format!("{{client}} {line} --endpoints {{up}}"));
            assert!(output.status.success(), "{line}: {}", stderr_text(&output));
        }
    }

    fn check(&self, rows: &[Row]) {
        for &(line, code, expected) in rows {
            let mut output = self.run(line);
            if code == 0 && line.contains("status") {
                // A slow disk causes a warning for a while.
                wait("a healthy verdict", || {
                    output = self.run(line);
                    let is_degraded = String::from_utf8_lossy(&output.stdout).contains("Degraded");
                    !is_degraded && output.status.code() != Some(1)
                });
            }
            let text = String::from_utf8_lossy(&output.stdout).into_owned() + &stderr_text(&output);
            let matches = match expected.strip_prefix('!') {
                Some(absent) => !text.contains(absent),
                None => text.contains(expected),
            };
            let status = output.status;
            assert!(status.code() == Some(code) && matches, "{line}: {status}\n{text}");
        }
    }

    fn run(&self, line: &str) -> Output {
        let line =
            self.words.iter().fold(line.to_owned(), |line, (word, text)| line.replace(word, text));
        let (variables, arguments): (Vec<_>, Vec<_>) =
            line.split_whitespace().partition(|word| word.starts_with(char::is_uppercase));
        Command::new(quorate_binary())
            .envs(variables.iter().filter_map(|word| word.split_once('=')))
            .args(arguments)
            .current_dir(self.dir)
            .output()
            .unwrap()
    }
}
