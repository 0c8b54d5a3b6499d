//! A single ZooKeeper server: its data directory, process and four-letter-word queries.

use crate::support::{self, network, peer, tail, wait};
use launcher::MemberProcess;
use launcher::zookeeper::{SERVER_CLASS, base_config, classpath, four_letter_word, write_files};
use rustix::process::Signal;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The implementation that a server runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Quorate,
    /// Java ZooKeeper 3.9.3.
    Java393,
    /// Java ZooKeeper 3.8.0.
    Java380,
    /// The Java ZooKeeper in `$ZOOKEEPER_CLASSPATH`.
    JavaFromClasspath,
}

impl Kind {
    pub fn is_java(self) -> bool {
        self != Kind::Quorate
    }
}

pub struct Server {
    pub kind: Kind,
    pub name: String,
    pub client: u16,
    /// The admin server port.
    pub admin: u16,
    /// The `dataDir`.
    pub dir: PathBuf,
    /// This server's `server.N` line in zoo.cfg. Empty in standalone mode.
    pub line: String,
    /// Path of zoo.cfg.
    pub config: PathBuf,
    /// The initial content of zoo.cfg.
    template: String,
    /// Environment variables for the next start.
    pub environment: Vec<(String, String)>,
    /// Another build of Quorate for the next start.
    pub build: Option<PathBuf>,
    /// The cgroup for the next start.
    pub cgroup: Option<PathBuf>,
    pub process: MemberProcess,
    /// Number of times the server has been started.
    pub starts: u32,
}

impl Server {
    pub(super) fn prepare(
        kind: Kind,
        id: u8,
        client: u16,
        admin: u16,
        root: &Path,
        lines: &[String],
        environment: &[(&str, &str)],
    ) -> Server {
        let name = format!("z{id}");
        let dir = root.join(&name);
        let prefix = format!("server.{id}=");
        let line = lines.iter().find(|line| line.starts_with(&prefix)).cloned().unwrap_or_default();
        let ip = (!network::is_isolated()).then_some(Ipv4Addr::LOCALHOST);
        let base = base_config(&dir, ip, client);
        let template = format!("{}\n{base}admin.serverPort={admin}\n", lines.join("\n"));
        let config = write_files(&dir, id.into(), &template).expect("write myid and zoo.cfg");
        Server {
            kind,
            client,
            admin,
            dir,
            line,
            config,
            template,
            process: MemberProcess::new(root, &name),
            environment: environment
                .iter()
                .map(|&(key, value)| (key.into(), value.into()))
                .collect(),
            build: None,
            cgroup: None,
            starts: 0,
            name,
        }
    }

    pub fn spawn(&mut self) {
        assert!(!self.is_running(), "{} is already running", self.name);
        self.starts += 1;
        let command = match self.kind {
            Kind::Quorate => {
                let mut command = Command::new(
                    self.build.clone().unwrap_or_else(|| support::server_binary(&self.environment)),
                );
                command.arg("zookeeper");
                command
            }
            Kind::Java393 => java("zookeeper-3.9.3", &[], SERVER_CLASS),
            Kind::JavaFromClasspath => {
                let classpath =
                    std::env::var_os("ZOOKEEPER_CLASSPATH").expect("ZOOKEEPER_CLASSPATH is set");
                let mut command = Command::new(peer("java/bin/java").expect("Java is available"));
                command.args([
                    "-Xmx128m",
                    "-XX:+UseSerialGC",
                    "-XX:TieredStopAtLevel=1",
                    "-Dzookeeper.admin.enableServer=false",
                ]);
                command.arg("-cp").arg(classpath).arg(SERVER_CLASS);
                command
            }
            Kind::Java380 => java("zookeeper-3.8.0", &[], SERVER_CLASS),
        };
        let mut on_host =
            support::server_command(&self.name, self.cgroup.as_deref(), command.get_program());
        on_host
            .args(command.get_args())
            .envs(self.environment.iter().map(|(key, value)| (key, value)))
            .arg(&self.config);
        self.process.spawn(&mut on_host).expect("start server");
    }

    /// Restores the initial zoo.cfg and deletes the dynamic configuration files, as a new container
    /// does.
    pub fn regenerate_config(&self) {
        for file in fs::read_dir(self.config.parent().expect("config has a parent dir"))
            .expect("read config dir")
            .flatten()
        {
            if file.file_name().to_string_lossy().starts_with(&format!("{}.cfg.", self.name)) {
                fs::remove_file(file.path()).expect("remove dynamic config file");
            }
        }
        fs::write(&self.config, &self.template).expect("write zoo.cfg");
    }

    /// Replaces all `server.N` lines in zoo.cfg with `lines`, which also override other settings
    /// with the same key. Applies at the next start.
    pub fn set_membership(&self, lines: &[String]) {
        let key = |line: &str| line.split('=').next().unwrap_or_default().to_owned();
        let text = fs::read_to_string(&self.config).expect("read zoo.cfg");
        let others = text.lines().filter(|line| {
            !line.starts_with("server.") && !lines.iter().any(|new| key(new) == key(line))
        });
        let text: Vec<&str> = others.chain(lines.iter().map(String::as_str)).collect();
        fs::write(&self.config, text.join("\n") + "\n").expect("write zoo.cfg");
    }

    pub fn is_running(&self) -> bool {
        self.process.pid().is_some()
    }

    pub fn has_exited(&mut self) -> bool {
        self.process.has_exited()
    }

    pub fn pid(&self) -> u32 {
        self.process.pid().expect("server is running")
    }

    pub fn kill(&mut self) {
        self.process.kill();
    }

    /// Sends SIGSTOP and waits for all threads to stop. Until the kernel stops it, a running thread
    /// can still send messages.
    pub fn pause(&self) {
        support::signal(self.pid(), Signal::STOP);
        wait("all threads to stop", || {
            let threads =
                fs::read_dir(format!("/proc/{}/task", self.pid())).expect("list threads").flatten();
            let stat = |thread: fs::DirEntry| {
                fs::read_to_string(thread.path().join("stat")).unwrap_or_default()
            };
            threads
                .map(stat)
                .all(|stat| stat.rsplit(") ").next().is_some_and(|state| state.starts_with('T')))
        });
    }

    /// Sends SIGTERM and waits for the server to exit.
    pub fn terminate(&mut self) {
        support::signal(self.pid(), Signal::TERM);
        wait("the server to stop", || self.has_exited());
    }

    /// Restarts on the same data directory with another implementation. Does not wait until the
    /// server is serving.
    pub fn restart_as(&mut self, kind: Kind) {
        if self.is_running() {
            self.terminate();
        }
        self.kind = kind;
        self.spawn();
    }

    pub fn address(&self) -> String {
        format!("{}:{}", network::host(&self.name), self.client)
    }

    /// Sends a four-letter word and returns the response.
    pub fn four_letter_word(&self, word: &str) -> Option<String> {
        four_letter_word(self.address(), word, Duration::from_secs(10)).ok()
    }

    /// Returns `leader`, `follower`, `observer` or `standalone`, or `None` if the server is not
    /// serving.
    pub fn mode(&self) -> Option<String> {
        Some(
            self.four_letter_word("srvr")?
                .lines()
                .find_map(|line| line.strip_prefix("Mode: "))?
                .to_owned(),
        )
    }

    /// Returns the value of an `mntr` key.
    pub fn metric(&self, key: &str) -> Option<String> {
        Some(
            self.four_letter_word("mntr")?
                .lines()
                .find_map(|line| line.strip_prefix(key)?.strip_prefix('\t'))?
                .to_owned(),
        )
    }

    pub fn wait_serving(&self) {
        wait(&format!("{} ({:?}) to serve", self.name, self.kind), || {
            assert!(
                self.is_alive(),
                "{} ({:?}) exited; log tail:\n{}",
                self.name,
                self.kind,
                self.log_tail(3_000)
            );
            self.mode().is_some()
        });
    }

    /// Whether the process exists and is not a zombie.
    fn is_alive(&self) -> bool {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.pid())).unwrap_or_default();
        stat.rsplit(") ").next().is_some_and(|rest| !rest.is_empty() && !rest.starts_with('Z'))
    }

    /// Returns the log output of all runs, across implementations.
    pub fn log(&self) -> String {
        self.process.log_text()
    }

    /// Whether this Java server hit ZOOKEEPER-4394: a proposal arrived before NEWLEADER, and its
    /// COMMIT after it.
    pub fn hit_zookeeper_4394(&self) -> bool {
        self.log().contains(r#"because "pif" is null"#)
    }

    /// Whether Java has corrupted this server's tree through ZOOKEEPER-3598.
    pub fn hit_zookeeper_3598(&self) -> bool {
        log_since_corruption(&self.log()).is_some()
    }

    /// Whether this server has led with a tree that ZOOKEEPER-3598 had corrupted.
    pub fn has_led_with_corrupt_tree(&self) -> bool {
        has_led_since_corruption(&self.log())
    }

    /// Whether the first transaction log file still exists.
    pub fn has_first_log(&self) -> bool {
        self.dir.join("version-2/log.100000001").exists()
    }

    /// Whether any transaction log contains `text`.
    pub fn has_logged(&self, text: &str) -> bool {
        let Ok(files) = fs::read_dir(self.dir.join("version-2")) else { return false };
        let logs = files.flatten().map(|file| file.path()).filter(|path| {
            path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("log."))
        });
        let contains_text =
            |bytes: Vec<u8>| bytes.windows(text.len()).any(|window| window == text.as_bytes());
        logs.flat_map(fs::read).any(contains_text)
    }

    pub fn log_tail(&self, bytes: usize) -> String {
        tail(&self.process.log, bytes)
    }
}

/// Returns the rest of a Java server's log, if its first digest mismatch came between leaving one
/// leader and joining the next. It then replays its transactions without waiting for its
/// CommitProcessor, which can apply one again after later ones.
fn log_since_corruption(log: &str) -> Option<&str> {
    let is_without_role =
        |line: &&str| !line.contains("Peer state changed") || line.ends_with("looking");
    let has_mismatch = |text: &str| {
        text.lines()
            .take_while(is_without_role)
            .any(|line| line.contains("DataTree - First digest"))
    };
    log.match_indices("CommitProcessor - Shutting down")
        .map(|(start, _)| &log[start..])
        .find(|rest| has_mismatch(rest))
}

fn has_led_since_corruption(log: &str) -> bool {
    log_since_corruption(log).is_some_and(|rest| rest.contains("Peer state changed: leading"))
}

#[test]
fn only_a_mismatch_during_shutdown_is_attributed_to_java() {
    let shutdown = "INFO CommitProcessor - Shutting down";
    let mismatch = "ERROR DataTree - First digest mismatch on txn: \
         334082663204782082,1092901064,4294967677,1799162012021,5";
    let looking = "INFO QuorumPeer - Peer state changed: looking";
    let following = "INFO QuorumPeer - Peer state changed: following";
    let is_attributed = |lines: &[&str]| log_since_corruption(&lines.join("\n")).is_some();

    assert!(is_attributed(&[following, shutdown, mismatch, looking]));
    assert!(!is_attributed(&[following, mismatch, shutdown, looking]));
    assert!(!is_attributed(&[shutdown, looking, following, mismatch]));
    assert!(!is_attributed(&[shutdown, "ERROR First digest mismatch on txn: 0x100000376"]));

    let leading = "INFO QuorumPeer - Peer state changed: leading";
    let has_led = |lines: &[&str]| has_led_since_corruption(&lines.join("\n"));
    assert!(has_led(&[following, shutdown, mismatch, looking, leading]));
    assert!(!has_led(&[
        leading, shutdown, looking, following, shutdown, mismatch, looking, following
    ]));
}

/// Builds a Java command with the classpath of `bundle` plus `extra_classpath`, tuned for low
/// memory use and fast startup.
pub fn java(bundle: &str, extra_classpath: &[PathBuf], class: &str) -> Command {
    let require = |name: &str| peer(name).expect("Java and ZooKeeper are available");
    let dir = require(bundle);
    let mut classpath = classpath(&dir).expect("read classpath file");
    classpath.extend(extra_classpath.iter().map(|path| format!(":{}", path.display())));
    let mut command = Command::new(require("java/bin/java"));
    command
        .args([
            "-Xmx128m",
            "-XX:+UseSerialGC",
            "-XX:TieredStopAtLevel=1",
            "-Dorg.slf4j.simpleLogger.showDateTime=true",
        ])
        .arg(format!("-XX:SharedArchiveFile={}", dir.join("classes.jsa").display()))
        // No test uses Java's admin server, and enabling it adds a third to the CPU time at
        // startup.
        .arg("-Dzookeeper.admin.enableServer=false")
        // TRUNC is logged only at debug level.
        .arg("-Dorg.slf4j.simpleLogger.log.org.apache.zookeeper.server.quorum.LearnerHandler=debug")
        .args(["-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS", "-cp"])
        .arg(classpath)
        .arg(class);
    command
}
