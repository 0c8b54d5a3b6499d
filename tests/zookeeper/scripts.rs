//! `zkServer.sh`, `zkCleanup.sh` and `zkServer-initialize.sh` in an installation directory.

use crate::support::certificates::secure_client_port;
use crate::support::permissions::{accessible_to_others, mode};
use crate::support::zookeeper::{Ensemble, Kind, peers};
use crate::support::{free_ports, quorate_binary, signal, stderr_text, wait};
use rustix::process::Signal;
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::PathBuf;
use std::process::{Command, Stdio};

const PID_FILE: &str = "data/zookeeper_server.pid";

struct Installation {
    root: tempfile::TempDir,
    port: u16,
}

impl Installation {
    fn new(settings: &str) -> Installation {
        let home = Installation {
            root: tempfile::tempdir().expect("create temp dir"),
            port: free_ports(1)[0],
        };
        for dir in ["bin", "conf", "data"] {
            fs::create_dir(home.path(dir)).expect("create directory");
        }
        for name in ["quorate", "zkServer.sh", "zkCleanup.sh", "zkServer-initialize.sh"] {
            symlink(quorate_binary(), home.path("bin").join(name)).expect("create symlink");
        }
        home.configure(&format!(
            "clientPort={}\nclientPortAddress=127.0.0.1\n{settings}",
            home.port
        ));
        home
    }

    fn configure(&self, settings: &str) {
        self.write(
            "conf/zoo.cfg",
            &format!("dataDir=data\nadmin.enableServer=false\npreAllocSize=64\n{settings}\n"),
        );
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).expect("write file");
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).expect("read file")
    }

    fn command(&self, line: &str) -> Command {
        let mut words = line.split(' ');
        let mut command = Command::new(self.path("bin").join(words.next().expect("program name")));
        command.args(words).current_dir(self.root.path()).env("USER", "zk").env("HOSTNAME", "host");
        command
    }

    #[track_caller]
    fn expect(&self, line: &str, code: i32, expected: &str) {
        let output = self.command(line).output().expect("run script");
        let text = String::from_utf8_lossy(&output.stdout).into_owned() + &stderr_text(&output);
        assert!(
            output.status.code() == Some(code) && text.contains(expected),
            "{line}: {}\n{text}",
            output.status
        );
    }

    fn start(&self, action: &str) {
        self.expect(&format!("zkServer.sh {action}"), 0, "Starting zookeeper ... STARTED\n");
        wait("the server to serve", || {
            self.command("zkServer.sh status").output().expect("run script").status.success()
        });
    }

    fn count(&self, dir: &str, prefix: &str) -> usize {
        let files =
            fs::read_dir(self.path(dir).join("version-2")).expect("list directory").flatten();
        files.filter(|file| file.file_name().to_string_lossy().starts_with(prefix)).count()
    }
}

impl Drop for Installation {
    fn drop(&mut self) {
        let _ = self.command("zkServer.sh stop").output();
    }
}

#[test]
fn server_starts_restarts_and_stops_by_pid_file() {
    let home = Installation::new("");
    home.expect("zkServer.sh version", 0, "Apache ZooKeeper, version 3.10.0 2026-");
    home.expect("zkServer.sh strat", 2, "{start|start-foreground|stop|");
    home.expect("zkServer.sh print-cmd", 0, "logs/zookeeper-zk-server-host.out' 2>&1 < /dev/null");
    home.start("start");
    let pid = home.read(PID_FILE);
    signal(pid.parse().expect("pid"), Signal::HUP);
    home.expect("zkServer.sh status", 0, "Mode: standalone");
    home.expect("zkServer.sh start", 1, &format!("already running as process {pid}."));
    home.start("--config conf restart zoo.cfg");
    assert_ne!(home.read(PID_FILE), pid);

    home.write("conf/zoo.cfg", &(home.read("conf/zoo.cfg") + "tickTime=soon\n"));
    home.expect("zkServer.sh status", 0, "Mode: standalone");
    home.expect("zkServer.sh stop", 0, "Stopping zookeeper ... STOPPED\n");
    assert!(home.read("logs/zookeeper-zk-server-host.out").contains("received SIGTERM"));
    home.expect("zkServer.sh status", 1, "Error contacting service.");
    home.expect("zkServer.sh start", 1, "tickTime=soon must be");
    home.expect("zkServer.sh stop", 0, "no zookeeper to stop");
}

#[test]
fn stale_pid_file_neither_blocks_start_nor_stops_another_process() {
    let home = Installation::new("");
    let other = Installation::new("");
    other.start("start");
    let mut unrelated = Command::new("cat").stdin(Stdio::piped()).spawn().expect("spawn cat");
    for stale in
        [unrelated.id().to_string(), other.read(PID_FILE), i32::MAX.to_string(), String::new()]
    {
        home.write(PID_FILE, &stale);
        home.expect("zkServer.sh stop", 0, "stale pid file");
        assert!(!home.path(PID_FILE).exists());
    }
    home.write(PID_FILE, &unrelated.id().to_string());
    home.start("start");
    other.expect("zkServer.sh status", 0, "Mode: standalone");
    assert!(unrelated.wait().expect("wait for cat").success());
}

#[test]
fn working_directory_precedes_installation() {
    let home = Installation::new("");
    fs::create_dir(home.path("data/conf")).expect("create directory");
    home.write("data/conf/zoo.cfg", "");
    let output = home
        .command("zkServer.sh version")
        .current_dir(home.path("data"))
        .output()
        .expect("run script");
    assert!(
        stderr_text(&output).contains("Using config: conf/zoo.cfg"),
        "{}",
        stderr_text(&output)
    );
}

#[test]
fn sample_file_does_not_hide_configuration_elsewhere() {
    let home = Installation::new("");
    fs::create_dir(home.path("data/conf")).expect("create directory");
    home.write("data/conf/other.cfg", "");
    fs::rename(home.path("conf/zoo.cfg"), home.path("conf/zoo_sample.cfg")).expect("rename file");
    let output = home
        .command("zkServer.sh version")
        .env("ZOOCFG", "other.cfg")
        .current_dir(home.path("data"))
        .output()
        .expect("run script");
    // Otherwise the final `stop` could select a system-wide installation.
    home.configure("");
    assert!(
        stderr_text(&output).contains("Using config: conf/other.cfg"),
        "{}",
        stderr_text(&output)
    );
}

#[test]
fn stop_ends_java_server() {
    if !peers() {
        return;
    }
    let home = Installation::new("");
    let ensemble = Ensemble::start(&[Kind::Java393]);
    let java = &ensemble.servers[0];
    fs::write(java.dir.join("zookeeper_server.pid"), java.pid().to_string())
        .expect("write pid file");
    home.expect(&format!("zkServer.sh stop {}", java.config.display()), 0, "STOPPED");
    assert_eq!(java.mode(), None);
}

#[test]
fn environment_files_are_executed() {
    let home = Installation::new("");
    home.write("conf/java.env", "JVMFLAGS='-Da=1\n");
    home.expect("zkServer.sh start", 2, "java.env");
    home.write("bin/zkEnv.sh", "ZOO_LOG_DIR=$ZOOBINDIR/out\n");
    home.write("conf/zookeeper-env.sh", "\u{feff}ZOOPIDFILE=$(echo run)/zk.pid\r\n");
    home.write(
        "conf/java.env",
        "if true; then SERVER_JVMFLAGS=-Dzookeeper.snapCount=$((20 + 30)); fi\n",
    );
    home.start("start");
    assert!(home.path("run/zk.pid").exists() && !home.path(PID_FILE).exists());
    home.expect("zkServer.sh stop", 0, "STOPPED");
    assert!(
        home.read("bin/out/zookeeper-zk-server-host.out")
            .contains("settings from SERVER_JVMFLAGS: snapCount")
    );
}

#[test]
fn status_reaches_tls_only_server() {
    let home = Installation::new("");
    let (pki, settings) = secure_client_port(home.port);
    let (other_pki, _) = secure_client_port(home.port);
    home.configure(&settings);
    home.start("start");
    for (trusted, code, expected) in
        [(&pki, 0, "Client SSL: true.\nMode: standalone"), (&other_pki, 1, "CLIENT_JVMFLAGS")]
    {
        let stores = [("keyStore", pki.path("server.pem")), ("trustStore", trusted.path("ca.pem"))];
        let flags = stores
            .map(|(store, path)| format!("-Dzookeeper.ssl.{store}.location={}", path.display()));
        home.write("conf/java.env", &format!("CLIENT_JVMFLAGS='{}'", flags.join(" ")));
        home.expect("zkServer.sh status", code, expected);
    }
}

#[test]
fn cleanup_frees_disk_space_of_running_server() {
    let home = Installation::new("dataLogDir=txn\nsnapCount=4");
    home.start("start");
    let zk = format!("quorate zk --servers 127.0.0.1:{}", home.port);
    let mut nodes = 0;
    wait("eight snapshots", || {
        nodes += 1;
        home.expect(&format!("{zk} create /n{nodes} kept"), 0, "");
        home.count("data", "snapshot.") >= 8
    });
    home.expect("zkCleanup.sh -n 2", 1, "count should be greater than or equal to 3");
    home.expect("zkCleanup.sh missing -n 3", 1, "does not exist");
    for arguments in ["-n 6", "data -n 5", "txn data -n 4"] {
        home.expect(&format!("zkCleanup.sh {arguments}"), 0, "Removing file: ");
    }
    let descriptors = format!("/proc/{}/fd", home.read(PID_FILE));
    wait("the server to close the removed files", || {
        let mut files = fs::read_dir(&descriptors)
            .expect("list descriptors")
            .flatten()
            .flat_map(|fd| fs::read_link(fd.path()));
        !files.any(|file| {
            file.to_str().is_some_and(|file| file.contains("/log.") && file.ends_with("(deleted)"))
        })
    });
    home.expect("zkServer.sh stop", 0, "STOPPED");
    home.expect("zkCleanup.sh --config conf 3", 0, "Removing file: ");
    assert_eq!(home.count("data", "snapshot."), 3);
    home.start("start");
    (1..=nodes).for_each(|node| home.expect(&format!("{zk} get /n{node}"), 0, "kept"));
}

#[test]
fn data_is_private_and_the_operator_s_directory_keeps_its_mode() {
    let home = Installation::new("dataLogDir=txn\naudit.enable=true");
    let chmod = |name: &str| {
        fs::set_permissions(home.path(name), fs::Permissions::from_mode(0o755))
            .expect("set permissions")
    };
    ["", "data"].into_iter().for_each(chmod);
    home.expect("zkServer-initialize.sh --myid=1", 0, "Using myid");
    home.start("start");
    home.expect(
        &format!("quorate zk --servers 127.0.0.1:{} create /node secret", home.port),
        0,
        "",
    );
    home.expect("zkServer.sh stop", 0, "STOPPED");

    let data = ["data/version-2", "data/quorate.journal", "txn/version-2"];
    for name in data.into_iter().chain(["txn", "logs/zookeeper-zk-server-host.out"]) {
        assert_eq!(accessible_to_others(&home.path(name)), [""; 0]);
    }

    // Java and earlier releases follow the umask.
    data.into_iter().for_each(chmod);
    home.start("start");
    assert_eq!(data.map(|name| mode(&home.path(name))), [0o700; 3]);
    assert_eq!(mode(&home.path("data")), 0o755);
}

#[test]
fn initialize_deletes_data_only_if_forced_and_stopped() {
    let home = Installation::new("dataLogDir=txn");
    home.write("conf/java.env", "ZOO_DATADIR_AUTOCREATE_DISABLE=1");
    home.expect(
        "zkServer.sh start",
        1,
        "data directory is missing at data fix the path or run initialize",
    );
    home.expect("zkServer-initialize.sh --myid=7", 0, "Using myid of 7");
    assert!(home.read("data/myid") == "7\n" && home.path("data/initialize").exists());
    home.start("start");
    home.expect("zkServer-initialize.sh --force", 1, "stop it first");
    let without_pid_file =
        home.command("zkServer-initialize.sh --force").env("ZOOPIDFILE", "missing").output();
    assert!(!without_pid_file.expect("run script").status.success());
    home.expect("zkServer.sh stop", 0, "STOPPED");
    home.expect("zkServer-initialize.sh", 1, "already exists");
    home.expect("zkServer-initialize.sh --force --myid x", 1, "invalid --myid");
    assert_ne!(home.count("data", "snapshot."), 0);
    home.expect("zkServer-initialize.sh --configfile conf/zoo.cfg --force", 0, "No myid provided");
    assert_eq!(home.count("data", ""), 0);
    home.start("start");
}
