//! Runs Patroni against Quorate with TLS and password authentication. Patroni records the PostgreSQL primary through etcd's JSON
//! gateway.

use crate::support::certificates::{ECDSA, MEMBER, Pki};
use crate::support::{Addresses, Cluster, Kind, free_ports, http_get, peer, said, wait};
use rustix::process::{Pid, Signal, geteuid, kill_process, kill_process_group};
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// uid and gid of `nobody`, because PostgreSQL cannot run as root.
const NOBODY: u32 = 65534;

/// Paths and settings shared by all nodes.
struct Site {
    patroni: PathBuf,
    postgresql: PathBuf,
    etcd: String,
    folder: tempfile::TempDir,
}

/// A Patroni process and its PostgreSQL server. Both are killed on drop.
struct Node<'a> {
    site: &'a Site,
    folder: PathBuf,
    api: String,
    port: u16,
    patroni: Option<Child>,
}

impl Site {
    fn programs(&self) -> PathBuf {
        self.postgresql.join("usr/lib/postgresql/15/bin")
    }

    fn libraries(&self) -> PathBuf {
        let all = fs::read_dir(self.postgresql.join("usr/lib")).expect("list directory").flatten();
        all.map(|entry| entry.path()).find(|path| path.join("libpq.so.5").exists()).expect("libpq is installed")
    }

    /// Starts a node that trusts `ca_file` and authenticates with `password`.
    fn start(&self, name: &str, authority: &Path, password: &str) -> Node<'_> {
        let folder = self.folder.path().join(name);
        fs::create_dir(&folder).expect("create directory");
        let ports = free_ports(2);
        let (api, port) = (format!("127.0.0.1:{}", ports[0]), ports[1]);
        let settings = format!(
            "scope: shop\n\
             name: {name}\n\
             restapi: {{listen: '{api}', connect_address: '{api}'}}\n\
             etcd3: {{host: '{etcd}', protocol: https, cacert: {authority:?}, username: patroni, password: {password}}}\n\
             bootstrap:\n  \
               dcs: {{ttl: 20, loop_wait: 1, retry_timeout: 9}}\n  \
               initdb: [encoding: UTF8, locale: C, no-sync]\n  \
               pg_hba: [host all all 127.0.0.1/32 trust, host replication all 127.0.0.1/32 trust]\n\
             postgresql:\n  \
               listen: '127.0.0.1:{port}'\n  \
               connect_address: '127.0.0.1:{port}'\n  \
               bin_dir: {programs:?}\n  \
               data_dir: {data:?}\n  \
               pgpass: {pgpass:?}\n  \
               basebackup: [checkpoint: fast]\n  \
               authentication: {{superuser: {{username: postgres}}, replication: {{username: replicator}}}}\n  \
               parameters: {{unix_socket_directories: '', fsync: off}}\n",
            etcd = self.etcd,
            programs = self.programs(),
            data = folder.join("data"),
            pgpass = folder.join("pgpass"),
        );
        let file = folder.join("patroni.yml");
        fs::write(&file, settings).expect("write config file");
        let log = fs::File::create(folder.join("log")).expect("create log file");
        let mut command = Command::new("python3");
        if geteuid().is_root() {
            std::os::unix::fs::chown(&folder, Some(NOBODY), Some(NOBODY)).expect("chown directory");
            command = Command::new("setpriv");
            command.args([&format!("--reuid={NOBODY}"), &format!("--regid={NOBODY}"), "--clear-groups"]);
            // The binaries may be in a directory that only root can read.
            command.args(["--inh-caps=+dac_override", "--ambient-caps=+dac_override", "python3"]);
        }
        let patroni = command
            .args(["-B", "-m", "patroni"])
            .arg(file)
            .env("PYTHONPATH", &self.patroni)
            .env("LD_LIBRARY_PATH", self.libraries())
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("clone log handle"))
            .stderr(log)
            .process_group(0)
            .spawn()
            .expect("spawn Patroni");
        Node { site: self, folder, api: format!("http://{api}"), port, patroni: Some(patroni) }
    }
}

impl Node<'_> {
    fn is_primary(&self) -> bool {
        http_get(&self.api, "/primary").is_some_and(|answer| answer.lines().next().is_some_and(|status| status.contains(" 200 ")))
    }

    fn log(&self) -> String {
        fs::read_to_string(self.folder.join("log")).unwrap_or_default()
    }

    /// Returns the statement's output, which is empty on failure.
    fn sql(&self, statement: &str) -> String {
        let output = Command::new(self.site.programs().join("psql"))
            .args(["-h", "127.0.0.1", "-U", "postgres", "-p", &self.port.to_string(), "-Atc", statement])
            .env("LD_LIBRARY_PATH", self.site.libraries())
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
        let file = self.folder.join("data/postmaster.pid");
        let postmaster = fs::read_to_string(&file).ok().and_then(|told| Pid::from_raw(told.lines().next()?.parse().ok()?));
        if let Some(postmaster) = postmaster {
            let _ = kill_process(postmaster, Signal::QUIT);
            let begin = Instant::now();
            while file.exists() && begin.elapsed() < Duration::from_secs(10) {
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
            eprintln!("--- log tail of {}\n{}", self.folder.display(), lines[lines.len().saturating_sub(30)..].join("\n"));
        }
    }
}

#[test]
fn patroni_makes_another_postgresql_the_primary_when_the_first_dies() {
    let (Some(patroni), Some(postgresql)) = (peer("patroni"), peer("postgresql-15")) else { return };
    let (pki, foreign) = (Pki::new("authority", ECDSA), Pki::new("authority", ECDSA));
    pki.issue("member", "member", MEMBER, "365");
    let authority = pki.path("ca.crt");
    let ports = free_ports(2);
    let etcd = format!("127.0.0.1:{}", ports[0]);
    let addresses = Addresses::plain(format!("https://{etcd}"), format!("http://127.0.0.1:{}", ports[1]));
    let flags = [("cert-file", "member.crt"), ("key-file", "member.key")];
    let mut flags: Vec<String> = flags.iter().map(|(flag, name)| format!("--{flag}={}", pki.path(name).display())).collect();
    // Patroni's timeouts are short, and the machine may be busy.
    flags.push("--bcrypt-cost=4".to_owned());
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let mut cluster = Cluster::assemble(&[Kind::Quorate], &[addresses], &flags, &[]);
    cluster.members[0].spawn();
    let quorate = |line: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
        command.args(line.split(' ')).env("ETCDCTL_ENDPOINTS", &cluster.members[0].client).env("ETCDCTL_CACERT", &authority);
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
        assert!(output.status.success(), "{line}: {}", said(&output));
    }

    let site = Site { patroni, postgresql, etcd, folder: tempfile::tempdir().expect("create temp dir") };
    let mut nodes = ["one", "two"].map(|name| site.start(name, &authority, "elephant"));
    wait("a primary", || nodes.iter().any(Node::is_primary));
    let first = nodes.iter().position(Node::is_primary).expect("a primary exists");
    let second = 1 - first;
    nodes[first].sql("create table fruit as select 'apple'");
    wait("the replica to catch up", || nodes[second].sql("table fruit") == "apple");
    assert!(!nodes[second].is_primary());
    nodes[first].kill();

    // During the failover, start one node with a wrong password and one with a wrong CA.
    let stranger = site.start("stranger", &authority, "mouse");
    let misled = site.start("misled", &foreign.path("ca.crt"), "elephant");
    wait("the wrong password to be rejected", || stranger.log().contains("authentication failed, invalid user ID or password"));
    wait("the certificate to be rejected", || misled.log().contains("certificate verify failed"));
    wait("the member to log the failed handshake", || cluster.members[0].log_contains(&["rejected connection on client endpoint"]));

    wait("the replica to be promoted", || {
        nodes[second].is_primary() && nodes[second].sql("insert into fruit values ('pear')") == "INSERT 0 1"
    });
    assert_eq!(nodes[second].sql("table fruit"), "apple\npear");
    // Patroni restarts its watch after losing a race, so allow a few failures. A watch that the member canceled would restart
    // constantly.
    let log = nodes[second].log();
    assert!(log.matches("watchprefix failed").count() < 5 && !log.contains("Watch request canceled"), "{log}");
}
