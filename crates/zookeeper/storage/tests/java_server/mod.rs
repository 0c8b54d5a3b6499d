//! Runs the standalone Java ZooKeeper server and tools that `cargo xtask peers` installs.

use launcher::MemberProcess;
use launcher::zookeeper::{SERVER_CLASS, base_config, classpath, four_letter_word};
use std::fs;
use std::io::Write;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

#[allow(dead_code, unreachable_pub, reason = "shared with other test crates")]
#[path = "../../../../../tests/support/ports.rs"]
mod ports;

#[allow(unreachable_pub, reason = "shared with other test crates")]
#[path = "../../../../../tests/support/originals.rs"]
mod originals;

#[allow(unreachable_pub, reason = "shared with other test crates")]
#[path = "../../../../../tests/support/skip.rs"]
mod skip;

use originals::peer;

/// One version of Java ZooKeeper.
pub(crate) struct Java {
    java: PathBuf,
    classpath: String,
    /// A class data sharing archive, for faster startup.
    archive: PathBuf,
}

impl Java {
    pub(crate) fn find(bundle: &str) -> Option<Java> {
        let java = peer("java/bin/java")?;
        let dir = peer(bundle)?;
        let classpath = classpath(&dir).expect("read classpath");
        Some(Java { java, classpath, archive: dir.join("classes.jsa") })
    }

    fn command(&self, class: &str) -> Command {
        let mut command = Command::new(&self.java);
        command.args(["-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]);
        command.arg(format!("-XX:SharedArchiveFile={}", self.archive.display())).args([
            "-cp",
            &self.classpath,
            class,
        ]);
        command
    }

    /// Runs a tool and returns its stdout.
    pub(crate) fn run_tool(&self, class: &str, arguments: &[&str]) -> String {
        let output = self.command(class).args(arguments).output().expect("run java");
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(
            output.status.success(),
            "{class}: {text}\n{}",
            String::from_utf8_lossy(&output.stderr)
        );
        text
    }

    /// Starts a standalone server on `data` with extra configuration `lines`, and waits until it is
    /// ready.
    pub(crate) fn serve(&self, data: &Path, lines: &[&str]) -> Server<'_> {
        let port = ports::free_ports(1)[0];
        let mut config = base_config(data, Some(Ipv4Addr::LOCALHOST), port)
            + "admin.enableServer=false\n4lw.commands.whitelist=*\ntickTime=2000\n";
        lines.iter().for_each(|line| config += &format!("{line}\n"));
        let config_path = data.with_extension("cfg");
        fs::write(&config_path, config).expect("write zoo.cfg");
        let logs = tempfile::tempdir().expect("create temp dir");
        let mut process = MemberProcess::new(logs.path(), "server");
        process.spawn(self.command(SERVER_CLASS).arg(config_path)).expect("spawn java");
        let mut server = Server { java: self, port, process, _logs: logs };
        server.wait_serving();
        server
    }
}

/// A running server, killed on drop.
pub(crate) struct Server<'a> {
    java: &'a Java,
    port: u16,
    process: MemberProcess,
    _logs: tempfile::TempDir,
}

impl Server<'_> {
    fn wait_serving(&mut self) {
        let start = Instant::now();
        let address = (Ipv4Addr::LOCALHOST, self.port);
        let srvr = || four_letter_word(address, "srvr", Duration::from_secs(10));
        while !srvr().is_ok_and(|response| response.contains("Mode:")) {
            assert!(
                !self.process.has_exited() && start.elapsed() < Duration::from_secs(60),
                "server did not become ready:\n{}",
                self.log()
            );
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// The server's log output.
    pub(crate) fn log(&self) -> String {
        self.process.log_text()
    }

    /// Runs `commands` in zkCli and returns its stdout.
    pub(crate) fn client(&self, commands: &str) -> String {
        let mut client = self
            .java
            .command("org.apache.zookeeper.ZooKeeperMain")
            .args(["-server", &format!("127.0.0.1:{}", self.port)])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("spawn java");
        let mut input = client.stdin.take().expect("stdin is piped");
        let commands = format!("{commands}\nquit\n");
        let feeder = std::thread::spawn(move || input.write_all(commands.as_bytes()));
        let output = client.wait_with_output().expect("wait for client");
        feeder.join().expect("join feeder thread").expect("write commands");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    pub(crate) fn kill(mut self) -> String {
        self.process.kill();
        self.log()
    }
}
