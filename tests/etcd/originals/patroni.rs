//! Runs Patroni against Quorate with TLS and password authentication. Patroni records the
//! PostgreSQL primary through etcd's JSON gateway.

use crate::support::certificates::{ECDSA, MEMBER, Pki};
use crate::support::{
    Addresses, Cluster, Kind, free_ports, http_get, peer, quorate_binary, stderr_text, wait,
};
use rustix::process::{Pid, Signal, geteuid, kill_process, kill_process_group};
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// uid and gid of `nobody`, because PostgreSQL cannot run as root.
const NOBODY_ID: u32 = 65534;

/// Paths and settings shared by all nodes.
struct Deployment {
    patroni: PathBuf,
    postgresql: PathBuf,
    etcd: String,
    dir: tempfile::TempDir,
}

/// A Patroni process and its PostgreSQL server. Both are killed on drop.
struct Node<'a> {
    deployment: &'a Deployment,
    dir: PathBuf,
    api: String,
    port: u16,
    patroni: Option<Child>,
}

impl Deployment {
    fn bin_dir(&self) -> PathBuf {
        self.postgresql.join("usr/lib/postgresql/15/bin")
    }

    fn lib_dir(&self) -> PathBuf {
        let all = fs::read_dir(self.postgresql.join("usr/lib")).expect("list directory").flatten();
        all.map(|entry| entry.path())
            .find(|path| path.join("libpq.so.5").exists())
            .expect("libpq is installed")
    }

    /// Starts a node that trusts `ca_file` and authenticates with `password`.
    fn start(&self, name: &str, ca_file: &Path, password: &str) -> Node<'_> {
        let dir = self.dir.path().join(name);
        fs::create_dir(&dir).expect("create directory");
        let ports = free_ports(2);
        let api = format!("127.0.0.1:{}", ports[0]);
        let port = ports[1];
        let settings = format!(
            "scope: shop\nname: {name}\nrestapi: {{listen: '{api}', connect_address: '{api}'}}\n\
             etcd3: {{host: '{etcd}', protocol: https, cacert: {ca_file:?}, username: patroni, \
             password: {password}}}\nbootstrap:\n  dcs: {{ttl: 20, loop_wait: 1, retry_timeout: \
             9}}\n  initdb: [encoding: UTF8, locale: C, no-sync]\n  pg_hba: [host all all \
             127.0.0.1/32 trust, host replication all 127.0.0.1/32 trust]\npostgresql:\n  listen: \
             '127.0.0.1:{port}'\n  connect_address: '127.0.0.1:{port}'\n  bin_dir: {programs:?}\n  \
             data_dir: {data:?}\n  pgpass: {pgpass:?}\n  basebackup: [checkpoint: fast]\n  \
             authentication: {{superuser: {{username: postgres}}, replication: {{username: \
             replicator}}}}\n  parameters: {{unix_socket_directories: '', fsync: off}}\n",
            etcd = self.etcd,
            programs = self.bin_dir(),
            data = dir.join("data"),
            pgpass = dir.join("pgpass"),
        );
        let file = dir.join("patroni.yml");
        fs::write(&file, settings).expect("write config file");
        let log = fs::File::create(dir.join("log")).expect("create log file");
        let mut command = Command::new("python3");
        if geteuid().is_root() {
            std::os::unix::fs::chown(&dir, Some(NOBODY_ID), Some(NOBODY_ID))
                .expect("chown directory");
            command = Command::new("setpriv");
            command.args([
                &format!("--reuid={NOBODY_ID}"),
                &format!("--regid={NOBODY_ID}"),
                "--clear-groups",
            ]);
            // The binaries may be in a directory that only root can read.
            command.args(["--inh-caps=+dac_override", "--ambient-caps=+dac_override", "python3"]);
        }
        let patroni = command
            .args(["-B", "-m", "patroni"])
            .arg(file)
            .env("PYTHONPATH", &self.patroni)
            .env("LD_LIBRARY_PATH", self.lib_dir())
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("clone log handle"))
            .stderr(log)
            .process_group(0)
            .spawn()
            .expect("spawn Patroni");
        Node { deployment: self, dir, api: format!("http://{api}"), port, patroni: Some(patroni) }
    }
}

impl Node<'_> {
    fn is_primary(&self) -> bool {
        http_get(&self.api, "/primary").is_some_and(|response| {
            response.lines().next().is_some_and(|status| status.contains(" 200 "))
        })
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.join("log")).unwrap_or_default()
    }

    /// Returns the statement's output, which is empty on failure.
    fn sql(&self, statement: &str) -> String {
        let output = Command::new(self.deployment.bin_dir().join("psql"))
            .args([
                "-h",
                "127.0.0.1",
                "-U",
                "postgres",
                "-p",
                &self.port.to_string(),
                "-Atc",
                statement,
            ])
            .env("LD_LIBRARY_PATH", self.deployment.lib_dir())
            .output()
            .expect("run psql");
        String::from_utf8_lossy(&output.stdout).trim_end().to_owned()
    }

    /// Kills Patroni and PostgreSQL.
    fn kill(&mut self) {
        let Some(mut patroni) = self.patroni.take() else { return };
        let _ = kill_process_group(Pid::from_child(&patroni), Signal::KILL);
        let _ = patroni.wait();
        // PostgreSQL treats SIGQUIT as a crash, but still releases its shared memory.
        let file = self.dir.join("data/postmaster.pid");
        let postmaster = fs::read_to_string(&file)
            .ok()
            .and_then(|contents| Pid::from_raw(contents.lines().next()?.parse().ok()?));
        if let Some(postmaster) = postmaster {
            let _ = kill_process(postmaster, Signal::QUIT);
            let started = Instant::now();
            while file.exists() && started.elapsed() < Duration::from_secs(10) {
                std::thread::sleep(Duration::from_millis(20));
            }
        }
    }
}

impl Drop for Node<'_> {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            let log = self.log();
            let lines: Vec<&str> = log.lines().collect();
            eprintln!(
                "--- log tail of {}\n{}",
                self.dir.display(),
                lines[lines.len().saturating_sub(30)..].join("\n")
            );
        }
    }
}

#[test]
fn patroni_fails_over_when_primary_dies() {
    let (Some(patroni), Some(postgresql)) = (peer("patroni"), peer("postgresql-15")) else {
        return;
    };
    let pki = Pki::new("authority", ECDSA);
    let other_pki = Pki::new("authority", ECDSA);
    pki.issue("member", "member", MEMBER, "365");
    let ca_file = pki.path("ca.crt");
    let ports = free_ports(2);
    let etcd = format!("127.0.0.1:{}", ports[0]);
    let addresses =
        Addresses::plain(format!("https://{etcd}"), format!("http://127.0.0.1:{}", ports[1]));
    let flags = [("cert-file", "member.crt"), ("key-file", "member.key")];
    let mut flags: Vec<String> =
        flags.iter().map(|(flag, name)| format!("--{flag}={}", pki.path(name).display())).collect();
    // Patroni's timeouts are short, and the machine may be busy.
    flags.push("--bcrypt-cost=4".to_owned());
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let mut cluster = Cluster::assemble(&[Kind::Quorate], &[addresses], &flags, &[]);
    cluster.members[0].spawn();
    let quorate = |line: &str| {
        let mut command = Command::new(quorate_binary());
        command
            .args(line.split(' '))
            .env("ETCDCTL_ENDPOINTS", &cluster.members[0].client)
            .env("ETCDCTL_CACERT", &ca_file);
        command.output().expect("run quorate")
    };
    wait("the member to serve", || quorate("status").status.success());
    for line in [
        "user add root:secret",
        "user grant-role root root",
        "user add patroni:elephant",
        "role add patroni",
        "role grant-permission patroni readwrite /service/ --prefix",
        "user grant-role patroni patroni",
        "auth enable",
    ] {
        let output = quorate(line);
        assert!(output.status.success(), "{line}: {}", stderr_text(&output));
    }

    let deployment = Deployment {
        patroni,
        postgresql,
        etcd,
        dir: tempfile::tempdir().expect("create temp dir"),
    };
    let mut nodes = ["one", "two"].map(|name| deployment.start(name, &ca_file, "elephant"));
    wait("a primary", || nodes.iter().any(Node::is_primary));
    let primary = nodes.iter().position(Node::is_primary).expect("a primary exists");
    let replica = 1 - primary;
    nodes[primary].sql("create table fruit as select 'apple'");
    wait("the replica to catch up", || nodes[replica].sql("table fruit") == "apple");
    assert!(!nodes[replica].is_primary());
    nodes[primary].kill();

    // During the failover, start one node with a wrong password and one with a wrong CA.
    let bad_password_node = deployment.start("unauthorized", &ca_file, "mouse");
    let bad_ca_node = deployment.start("misled", &other_pki.path("ca.crt"), "elephant");
    wait("the wrong password to be rejected", || {
        bad_password_node.log().contains("authentication failed, invalid user ID or password")
    });
    wait("the certificate to be rejected", || {
        bad_ca_node.log().contains("certificate verify failed")
    });
    wait("the member to log the failed handshake", || {
        cluster.members[0].log_contains(&["rejected connection on client endpoint"])
    });

    wait("the replica to be promoted", || {
        nodes[replica].is_primary()
            && nodes[replica].sql("insert into fruit values ('pear')") == "INSERT 0 1"
    });
    assert_eq!(nodes[replica].sql("table fruit"), "apple\npear");
    // Patroni restarts its watch after losing a race, so allow a few failures. A watch that the
    // member canceled would restart constantly.
    let log = nodes[replica].log();
    assert!(
        log.matches("watchprefix failed").count() < 5 && !log.contains("Watch request canceled"),
        "{log}"
    );
}
