//! Runs docs/three-hosts.md in three network namespaces. Each host has its own directories in place
//! of `/etc` and `/var/lib`.

use crate::support::pages::{page, scripts};
use crate::support::{network, quorate_binary, stderr_text, wait};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use tempfile::TempDir;

const HOSTS: [&str; 3] = ["node1", "node2", "node3"];

/// The test has neither the package's users nor systemd. It starts the unit that the script names.
const STAND_INS: &str = r#"
chown() { test -d "$3"; }
runuser() { shift 3; "$@"; }
systemctl() { echo -n "${@: -1}" > "$host.unit"; }
"#;

/// The package's directories, and the copied certificates.
const INSTALLATION: &str = "
mkdir -p -m 700 /etc/default /etc/zookeeper/conf /var/lib/zookeeper /var/lib/etcd
cp -a $host /etc/quorate
";

#[test]
fn etcd_runs_on_three_hosts() {
    network::run(&HOSTS, || follow_page("## Start etcd"));
}

#[test]
fn zookeeper_runs_on_three_hosts() {
    network::run(&HOSTS, || follow_page("## Start ZooKeeper"));
}

fn follow_page(heading: &str) {
    let text = page("three-hosts.md");
    let (_, section) = text.split_once(heading).expect("the page has this section");
    let [on_host, on_client, ..] = &scripts(section)[..] else {
        panic!("has the page's format changed?")
    };

    let mut site = Site { dir: TempDir::new().expect("create temp dir"), servers: Vec::new() };
    site.run(Command::new("bash"), &scripts(&text)[0]);
    for (host, id) in HOSTS.into_iter().zip(1..) {
        site.configure(host, id, on_host);
        site.start(host);
    }
    for host in HOSTS {
        wait(&format!("{host} to serve"), || {
            site.log(host).contains("ready to serve client requests")
        });
    }

    let output = site.run(Command::new("bash"), on_client);
    assert!(output.lines().any(|line| line == "hello"), "{output}");

    // The same commands fail with a certificate of the other CA.
    let script = on_client.replace("root.pem", "node1/peer.pem").replace("greeting", "other");
    let rejected = site.bash(Command::new("bash"), &script).output().expect("run bash");
    assert!(!rejected.status.success(), "{rejected:?}");
}

struct Site {
    dir: TempDir,
    servers: Vec<Child>,
}

impl Site {
    fn configure(&self, host: &str, id: u8, script: &str) {
        let script = self
            .relocate(host, &format!("host={host} id={id}\n{STAND_INS}\n{INSTALLATION}\n{script}"));
        self.run(network::command(host, "bash"), &script);
    }

    fn start(&mut self, host: &str) {
        let name = fs::read_to_string(self.path(&format!("{host}.unit")))
            .expect("the script enables a unit");
        let unit = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join(format!("../../packaging/systemd/{name}.service"));
        let unit = fs::read_to_string(unit).expect("read unit file");
        let value = |key: &str| unit.lines().find_map(|line| line.strip_prefix(key));

        let environment = value("EnvironmentFile=-").unwrap_or("/dev/null");
        let start = value("ExecStart=").expect("the unit has a command").replace("$$", "$");
        let script = self.relocate(host, &format!("set -a\n. {environment}\nexec {start}"));
        let script =
            script.replace("/usr/bin/quorate", quorate_binary().to_str().expect("UTF-8 path"));

        let log = File::create(self.path(&format!("{host}.log"))).expect("create log");
        let mut command = self.bash(network::command(host, "bash"), &script);
        self.servers.push(
            command
                .stdout(log.try_clone().expect("clone log"))
                .stderr(log)
                .spawn()
                .expect("start server"),
        );
    }

    fn relocate(&self, host: &str, script: &str) -> String {
        let root = self.path(&format!("{host}.root"));
        let root = root.display();
        script
            .replace("/etc/", &format!("{root}/etc/"))
            .replace("/var/lib/", &format!("{root}/var/lib/"))
    }

    fn run(&self, shell: Command, script: &str) -> String {
        let output = self.bash(shell, script).output().expect("run bash");
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(output.status.success(), "{script}\nfailed:\n{stdout}\n{}", stderr_text(&output));
        stdout
    }

    fn bash(&self, mut shell: Command, script: &str) -> Command {
        let script = format!("quorate() {{ \"$QUORATE\" \"$@\"; }}\n{script}");
        shell.args(["-ec", &script]).env("QUORATE", quorate_binary()).current_dir(self.dir.path());
        shell
    }

    fn log(&self, host: &str) -> String {
        fs::read_to_string(self.path(&format!("{host}.log"))).unwrap_or_default()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        for server in &mut self.servers {
            let _ = server.kill().and_then(|()| server.wait());
        }
        if std::thread::panicking() {
            HOSTS.into_iter().for_each(|host| eprintln!("--- log of {host}\n{}", self.log(host)));
        }
    }
}
