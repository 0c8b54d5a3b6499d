//! Smoke-tests the image without a container engine, using Debian's umoci and runc. Each container gets a separate network
//! namespace.

use super::{compose, empty_folder};
use crate::peers;
use crate::shell::{is_root, quietly, read, run};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// The oldest Debian release that the tests run on. Its binaries also run on newer ones.
const SUITE: &str = "bookworm";

/// Capabilities that container engines grant by default.
const CAPABILITIES: [&str; 8] =
    ["CAP_CHOWN", "CAP_DAC_OVERRIDE", "CAP_FOWNER", "CAP_FSETID", "CAP_KILL", "CAP_NET_BIND_SERVICE", "CAP_SETGID", "CAP_SETUID"];

/// One way of running the image.
pub(super) struct Case<'a> {
    pub(super) name: &'a str,
    pub(super) user: u32,
    pub(super) read_only: bool,
    pub(super) variables: &'a [&'a str],
    pub(super) words: &'a [&'a str],
    /// Commands to run in the container, each with a substring of its expected output.
    pub(super) asked: &'a [(&'a str, &'a str)],
}

pub(super) const PLAIN: Case<'_> = Case { name: "", user: 0, read_only: false, variables: &[], words: &[], asked: &[] };

const CASES: [Case<'_>; 7] = [
    Case {
        name: "zookeeper",
        asked: &[
            ("zkServer.sh status", "Mode: standalone"),
            ("echo srvr | nc localhost 2181", "Mode: standalone"),
            ("bash -c 'nc -z localhost 2181 && echo ${HOSTNAME:+open}'", "open"),
            ("zkCli.sh create /a b; zkCli.sh get /a", "\nb\n"),
            ("ps", "zookeepe zkServer.sh start-foreground"),
            ("ls -l /conf/zoo.cfg", "zookeepe"),
            // PID 1 must reap orphans.
            ("sh -c 'sleep 0.1 &'; sleep 1; ps -o stat | grep Z || echo none", "none"),
        ],
        ..PLAIN
    },
    Case {
        name: "zookeeper-another-user",
        user: 1234,
        read_only: true,
        variables: &["ZOO_SERVERS=server.7=localhost:2888:3888;2182", "ZOO_MY_ID=7", "ZOO_4LW_COMMANDS_WHITELIST=ruok"],
        words: &["zkServer.sh", "start-foreground"],
        asked: &[
            ("cat /data/myid; id -u", "7\n1234"),
            ("zkServer.sh status", "port found: 2182"),
            ("echo ruok | nc localhost 2182", "imok"),
        ],
    },
    Case {
        name: "etcd",
        words: &[
            "/usr/local/bin/etcd",
            "--listen-client-urls=http://0.0.0.0:2379",
            "--advertise-client-urls=http://localhost:2379",
        ],
        asked: &[
            ("etcdctl endpoint health", "is healthy"),
            ("etcdctl put a b && etcdctl snapshot save /tmp/saved && etcdutl snapshot status /tmp/saved", "saved"),
            ("wget -qO- http://localhost:2379/health", r#""health":"true""#),
        ],
        ..PLAIN
    },
    Case {
        name: "etcd-by-variables",
        user: 1234,
        read_only: true,
        variables: &[
            "ETCD_DATA_DIR=/data/etcd",
            "ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379",
            "ETCD_ADVERTISE_CLIENT_URLS=http://localhost:2379",
        ],
        asked: &[("etcdctl member list", "started, default")],
        ..PLAIN
    },
    Case {
        name: "kubernetes-script",
        words: &["bash", "-c", "ZOO_MY_ID=$((${POD##*-} + 1)) exec /docker-entrypoint.sh zkServer.sh start-foreground"],
        variables: &["POD=zk-0"],
        asked: &[("zkServer.sh status", "Mode: standalone"), ("cat /conf/zoo.cfg", "server.1=localhost:2888:3888;2181")],
        ..PLAIN
    },
    Case {
        name: "script-that-adds-settings",
        words: &["bash", "-c", "echo snapCount=5000 >>/conf/zoo.cfg && exec zkServer.sh start-foreground"],
        asked: &[("zkServer.sh status", "Mode: standalone"), ("cat /conf/zoo.cfg", "snapCount=5000")],
        ..PLAIN
    },
    Case { name: "another-program", words: &["sleep", "60"], asked: &[("ps", "sleep 60")], ..PLAIN },
];

/// The image and the tools that run it.
pub(super) struct Engine {
    umoci: PathBuf,
    runc: PathBuf,
    /// runc's state directory.
    state: PathBuf,
    /// The image reference for umoci.
    image: String,
}

/// Runs all [`CASES`] and the given compose files.
pub(super) fn check(archive: &Path, files: &[PathBuf]) -> Result<(), String> {
    if !is_root() {
        return Err("running containers without an engine requires root".to_owned());
    }
    if !archive.is_file() {
        return Err(format!("{} is missing: run `cargo xtask image` first", archive.display()));
    }
    let engine = Engine::of(archive)?;
    for case in &CASES {
        engine.try_out(case).map_err(|why| format!("{}: {why}", case.name))?;
        println!("image: {} works", case.name);
    }
    for file in files {
        compose::check(&engine, file).map_err(|why| format!("{}: {why}", file.display()))?;
        println!("image: {} works", file.display());
    }
    Ok(())
}

impl Engine {
    fn of(archive: &Path) -> Result<Engine, String> {
        let (downloads, folder) = (empty_folder("trial-downloads")?, empty_folder("trial-tools")?);
        peers::download(SUITE, &["umoci", "runc"], &downloads)?;
        for file in fs::read_dir(&downloads).map_err(|error| error.to_string())?.flatten() {
            quietly(Command::new("dpkg").arg("-x").arg(file.path()).arg(&folder))?;
        }
        let find = |name: &str| {
            let places = ["usr/bin", "usr/sbin"].map(|place| folder.join(place).join(name));
            places.into_iter().find(|place| place.is_file()).ok_or_else(|| format!("{name} not found in the downloaded Debian packages"))
        };
        let layout = empty_folder("trial-layout")?;
        run(Command::new("tar").arg("--extract").arg("--file").arg(archive).arg("--directory").arg(&layout))?;
        let index = fs::read_to_string(layout.join("index.json")).map_err(|error| format!("cannot read index.json: {error}"))?;
        let index: Value = serde_json::from_str(&index).map_err(|error| format!("index.json: {error}"))?;
        let name = &index["manifests"][0]["annotations"]["org.opencontainers.image.ref.name"];
        let image = format!("{}:{}", layout.display(), name.as_str().ok_or("the image has no name")?);
        Ok(Engine { umoci: find("umoci")?, runc: find("runc")?, state: empty_folder("trial-state")?, image })
    }

    fn runc(&self) -> Command {
        let mut runc = Command::new(&self.runc);
        runc.arg("--root").arg(&self.state);
        runc
    }

    /// Unpacks the image for one container.
    pub(super) fn unpack(&self, name: &str) -> Result<PathBuf, String> {
        let bundle = empty_folder(&format!("trial-{name}"))?.join("bundle");
        quietly(Command::new(&self.umoci).args(["unpack", "--image", &self.image]).arg(&bundle))?;
        Ok(bundle)
    }

    /// Starts a container from an unpacked bundle.
    pub(super) fn start<'a>(&'a self, name: &'a str, bundle: &Path) -> Result<Running<'a>, String> {
        let path = bundle.join("log");
        let log = fs::File::create(&path).map_err(|error| format!("cannot create the container log: {error}"))?;
        let output = log.try_clone().map_err(|error| error.to_string())?;
        let mut start = self.runc();
        start.args(["run", "--bundle"]).arg(bundle).arg(name).stdin(Stdio::null()).stdout(output).stderr(log);
        let child = start.spawn().map_err(|error| format!("cannot run runc: {error}"))?;
        Ok(Running { child, engine: self, name, log: path })
    }

    fn try_out(&self, case: &Case<'_>) -> Result<(), String> {
        let bundle = self.unpack("alone")?;
        case.configure(&bundle.join("config.json"), |_| Ok(()))?;
        let mut running = self.start(case.name, &bundle)?;
        for (command, wanted) in case.asked {
            running.ask(command, wanted)?;
        }
        if case.name == "another-program" {
            // PID 1 receives only the signals that it has handlers for, and `sleep` has none.
            return Ok(());
        }
        running.terminate()?;
        running.wait()
    }
}

/// A running container that is killed on drop.
pub(super) struct Running<'a> {
    child: Child,
    engine: &'a Engine,
    name: &'a str,
    log: PathBuf,
}

impl Running<'_> {
    /// Retries a command in the container until its output contains `expected`.
    pub(super) fn ask(&self, command: &str, wanted: &str) -> Result<(), String> {
        let begun = Instant::now();
        loop {
            let said = self.hear(command);
            if said.as_ref().is_ok_and(|said| said.contains(wanted)) {
                return Ok(());
            }
            if begun.elapsed() > Duration::from_secs(30) {
                let log = fs::read_to_string(&self.log).unwrap_or_default();
                return Err(format!("{}: expected the output of `{command}` to contain {wanted:?}, got {said:?}\n{log}", self.name));
            }
            std::thread::sleep(Duration::from_millis(200));
        }
    }

    /// Runs a command in the container and returns its output.
    pub(super) fn hear(&self, command: &str) -> Result<String, String> {
        read(self.engine.runc().args(["exec", self.name, "sh", "-c", &format!("({command}) 2>&1")]))
    }

    /// Sends SIGTERM, as container engines do.
    pub(super) fn terminate(&self) -> Result<(), String> {
        quietly(self.engine.runc().args(["kill", self.name, "TERM"]))
    }

    /// Waits for the container to exit, and checks that it did so promptly and successfully.
    pub(super) fn wait(&mut self) -> Result<(), String> {
        let begun = Instant::now();
        let ended = self.child.wait().map_err(|error| error.to_string())?;
        if !ended.success() || begun.elapsed() > Duration::from_secs(10) {
            return Err(format!("{} exited with {ended}, {:?} after SIGTERM", self.name, begun.elapsed()));
        }
        Ok(())
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        let _ = self.engine.runc().args(["kill", self.name, "KILL"]).stderr(Stdio::null()).status();
        let _ = self.child.wait();
    }
}

impl Case<'_> {
    /// Applies this case to runc's `config.json`, then calls `customize`.
    pub(super) fn configure(&self, path: &Path, more: impl FnOnce(&mut Value) -> Result<(), String>) -> Result<(), String> {
        let text = fs::read_to_string(path).map_err(|error| format!("cannot read {}: {error}", path.display()))?;
        let mut settings: Value = serde_json::from_str(&text).map_err(|error| format!("{}: {error}", path.display()))?;
        settings["root"]["readonly"] = self.read_only.into();
        let process = &mut settings["process"];
        process["terminal"] = false.into();
        process["user"] = json!({ "uid": self.user, "gid": 0 });
        let capabilities: &[&str] = if self.user == 0 { &CAPABILITIES } else { &[] };
        for (_, kind) in process["capabilities"].as_object_mut().into_iter().flatten() {
            *kind = json!(capabilities);
        }
        add(&mut process["env"], self.variables)?;
        add(&mut process["args"], self.words)?;
        more(&mut settings)?;
        fs::write(path, settings.to_string()).map_err(|error| format!("cannot write {}: {error}", path.display()))
    }
}

fn add(list: &mut Value, more: &[&str]) -> Result<(), String> {
    let list = list.as_array_mut().ok_or("expected an array in config.json")?;
    list.extend(more.iter().map(|&word| word.into()));
    Ok(())
}
