//! Smoke-tests the image without a container engine, using Debian's umoci and runc. Each container
//! gets a separate network namespace.

use super::{compose, empty_dir, oci};
use crate::peers;
use crate::release::Architecture;
use crate::shell::{read, run_quiet};
use anyhow::{Context, Result, bail};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// The oldest Debian release that the tests run on. Its binaries also run on newer ones.
const SUITE: &str = "bookworm";

/// Capabilities that container engines grant by default.
const CAPABILITIES: [&str; 8] = [
    "CAP_CHOWN",
    "CAP_DAC_OVERRIDE",
    "CAP_FOWNER",
    "CAP_FSETID",
    "CAP_KILL",
    "CAP_NET_BIND_SERVICE",
    "CAP_SETGID",
    "CAP_SETUID",
];

/// One way of running the image.
pub(super) struct Case<'a> {
    pub(super) name: &'a str,
    pub(super) user: u32,
    pub(super) read_only: bool,
    pub(super) variables: &'a [&'a str],
    pub(super) args: &'a [&'a str],
    /// Commands to run in the container, each with a substring of its expected output.
    pub(super) checks: &'a [(&'a str, &'a str)],
}

pub(super) const DEFAULT_CASE: Case<'_> =
    Case { name: "", user: 0, read_only: false, variables: &[], args: &[], checks: &[] };

const CASES: [Case<'_>; 7] = [
    Case {
        name: "zookeeper",
        checks: &[
            ("zkServer.sh status", "Mode: standalone"),
            ("echo srvr | nc localhost 2181", "Mode: standalone"),
            ("bash -c 'nc -z localhost 2181 && echo ${HOSTNAME:+open}'", "open"),
            ("zkCli.sh create /a b; zkCli.sh get /a", "\nb\n"),
            ("ps", "zookeepe zkServer.sh start-foreground"),
            ("ls -l /conf/zoo.cfg", "zookeepe"),
            // PID 1 must reap orphans.
            ("sh -c 'sleep 0.1 &'; sleep 1; ps -o stat | grep Z || echo none", "none"),
        ],
        ..DEFAULT_CASE
    },
    Case {
        name: "zookeeper-another-user",
        user: 1234,
        read_only: true,
        variables: &[
            "ZOO_SERVERS=server.7=localhost:2888:3888;2182",
            "ZOO_MY_ID=7",
            "ZOO_4LW_COMMANDS_WHITELIST=ruok",
        ],
        args: &["zkServer.sh", "start-foreground"],
        checks: &[
            ("cat /data/myid; id -u", "7\n1234"),
            ("zkServer.sh status", "port found: 2182"),
            ("echo ruok | nc localhost 2182", "imok"),
        ],
    },
    Case {
        name: "etcd",
        args: &[
            "/usr/local/bin/etcd",
            "--listen-client-urls=http://0.0.0.0:2379",
            "--advertise-client-urls=http://localhost:2379",
        ],
        checks: &[
            ("etcdctl endpoint health", "is healthy"),
            (
                "etcdctl put a b && etcdctl snapshot save /tmp/saved && etcdutl snapshot status \
                 /tmp/saved",
                "saved",
            ),
            ("wget -qO- http://localhost:2379/health", r#""health":"true""#),
        ],
        ..DEFAULT_CASE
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
        checks: &[
            ("etcdctl member list", "started, default"),
            ("head -n 1 /etc/ssl/certs/ca-certificates.crt", "BEGIN CERTIFICATE"),
        ],
        ..DEFAULT_CASE
    },
    Case {
        name: "kubernetes-script",
        args: &[
            "bash",
            "-c",
            "ZOO_MY_ID=$((${POD##*-} + 1)) exec /docker-entrypoint.sh zkServer.sh start-foreground",
        ],
        variables: &["POD=zk-0"],
        checks: &[
            ("zkServer.sh status", "Mode: standalone"),
            ("cat /conf/zoo.cfg", "server.1=localhost:2888:3888;2181"),
        ],
        ..DEFAULT_CASE
    },
    Case {
        name: "script-that-adds-settings",
        args: &[
            "bash",
            "-c",
            "echo snapCount=5000 >>/conf/zoo.cfg && exec zkServer.sh start-foreground",
        ],
        checks: &[
            ("zkServer.sh status", "Mode: standalone"),
            ("cat /conf/zoo.cfg", "snapCount=5000"),
        ],
        ..DEFAULT_CASE
    },
    Case {
        name: "another-program",
        args: &["sleep", "60"],
        checks: &[("ps", "sleep 60")],
        ..DEFAULT_CASE
    },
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
pub(super) fn check(archive: &Path, files: &[PathBuf]) -> Result<()> {
    let engine = Engine::of(archive)?;
    for case in &CASES {
        engine.run_case(case).with_context(|| case.name.to_string())?;
        println!("image: {} works", case.name);
    }
    for file in files {
        compose::check(&engine, file).with_context(|| file.display().to_string())?;
        println!("image: {} works", file.display());
    }
    Ok(())
}

impl Engine {
    fn of(archive: &Path) -> Result<Engine> {
        let downloads = empty_dir("trial-downloads")?;
        let dir = empty_dir("trial-tools")?;
        peers::download(SUITE, Architecture::host()?, &["umoci", "runc"], &downloads)?;
        for file in fs::read_dir(&downloads)?.flatten() {
            run_quiet(Command::new("dpkg").arg("-x").arg(file.path()).arg(&dir))?;
        }
        let find = |name: &str| {
            let candidates = ["usr/bin", "usr/sbin"].map(|path| dir.join(path).join(name));
            candidates
                .into_iter()
                .find(|path| path.is_file())
                .with_context(|| format!("{name} not found in the downloaded Debian packages"))
        };
        let layout = empty_dir("trial-layout")?;
        let descriptor = oci::unpack(archive, &layout)?;
        let name = &descriptor["annotations"]["org.opencontainers.image.ref.name"];
        let image =
            format!("{}:{}", layout.display(), name.as_str().context("the image has no name")?);
        Ok(Engine {
            umoci: find("umoci")?,
            runc: find("runc")?,
            state: empty_dir("trial-state")?,
            image,
        })
    }

    fn runc(&self) -> Command {
        let mut runc = Command::new(&self.runc);
        runc.arg("--root").arg(&self.state);
        runc
    }

    /// Unpacks the image for one container.
    pub(super) fn unpack(&self, name: &str) -> Result<PathBuf> {
        let bundle = empty_dir(&format!("trial-{name}"))?.join("bundle");
        run_quiet(Command::new(&self.umoci).args(["unpack", "--image", &self.image]).arg(&bundle))?;
        Ok(bundle)
    }

    /// Starts a container from an unpacked bundle.
    pub(super) fn start<'a>(&'a self, name: &'a str, bundle: &Path) -> Result<Container<'a>> {
        let path = bundle.join("log");
        let log = fs::File::create(&path).context("cannot create the container log")?;
        let output = log.try_clone()?;
        let mut start = self.runc();
        start
            .args(["run", "--bundle"])
            .arg(bundle)
            .arg(name)
            .stdin(Stdio::null())
            .stdout(output)
            .stderr(log);
        let child = start.spawn().context("cannot run runc")?;
        Ok(Container { child, engine: self, name, log: path })
    }

    fn run_case(&self, case: &Case<'_>) -> Result<()> {
        let bundle = self.unpack("alone")?;
        case.configure(&bundle.join("config.json"), |_| Ok(()))?;
        let mut container = self.start(case.name, &bundle)?;
        for (command, expected) in case.checks {
            container.wait_for_output(command, expected)?;
        }
        if case.name == "another-program" {
            // PID 1 receives only the signals that it has handlers for, and `sleep` has none.
            return Ok(());
        }
        container.terminate()?;
        container.wait()
    }
}

/// A running container that is killed on drop.
pub(super) struct Container<'a> {
    child: Child,
    engine: &'a Engine,
    name: &'a str,
    log: PathBuf,
}

impl Container<'_> {
    /// Retries a command in the container until its output contains `expected`.
    pub(super) fn wait_for_output(&self, command: &str, expected: &str) -> Result<()> {
        let started = Instant::now();
        loop {
            let output = self.exec(command);
            if output.as_ref().is_ok_and(|output| output.contains(expected)) {
                return Ok(());
            }
            if started.elapsed() > Duration::from_secs(30) {
                let output = output.map_err(|error| format!("{error:#}"));
                let log = fs::read_to_string(&self.log).unwrap_or_default();
                bail!(
                    "{}: expected the output of `{command}` to contain {expected:?}, got \
                     {output:?}\n{log}",
                    self.name
                );
            }
            std::thread::sleep(Duration::from_millis(200));
        }
    }

    /// Runs a command in the container and returns its output.
    pub(super) fn exec(&self, command: &str) -> Result<String> {
        read(self.engine.runc().args(["exec", self.name, "sh", "-c", &format!("({command}) 2>&1")]))
    }

    /// Sends SIGTERM, as container engines do.
    pub(super) fn terminate(&self) -> Result<()> {
        run_quiet(self.engine.runc().args(["kill", self.name, "TERM"]))
    }

    /// Waits for the container to exit, and checks that it did so promptly and successfully.
    pub(super) fn wait(&mut self) -> Result<()> {
        let started = Instant::now();
        let status = self.child.wait()?;
        if !status.success() || started.elapsed() > Duration::from_secs(10) {
            bail!("{} exited with {status}, {:?} after SIGTERM", self.name, started.elapsed());
        }
        Ok(())
    }
}

impl Drop for Container<'_> {
    fn drop(&mut self) {
        let _ = self.engine.runc().args(["kill", self.name, "KILL"]).stderr(Stdio::null()).status();
        let _ = self.child.wait();
    }
}

impl Case<'_> {
    /// Applies this case to runc's `config.json`, then calls `customize`.
    pub(super) fn configure(
        &self,
        path: &Path,
        customize: impl FnOnce(&mut Value) -> Result<()>,
    ) -> Result<()> {
        let text =
            fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
        let mut settings: Value =
            serde_json::from_str(&text).with_context(|| path.display().to_string())?;
        settings["root"]["readonly"] = self.read_only.into();
        let process = &mut settings["process"];
        process["terminal"] = false.into();
        process["user"] = json!({ "uid": self.user, "gid": 0 });
        let capabilities: &[&str] = if self.user == 0 { &CAPABILITIES } else { &[] };
        for (_, kind) in process["capabilities"].as_object_mut().into_iter().flatten() {
            *kind = json!(capabilities);
        }
        add(&mut process["env"], self.variables)?;
        add(&mut process["args"], self.args)?;
        customize(&mut settings)?;
        fs::write(path, settings.to_string())
            .with_context(|| format!("cannot write {}", path.display()))
    }
}

fn add(list: &mut Value, items: &[&str]) -> Result<()> {
    let list = list.as_array_mut().context("expected an array in config.json")?;
    list.extend(items.iter().map(|&item| item.into()));
    Ok(())
}
