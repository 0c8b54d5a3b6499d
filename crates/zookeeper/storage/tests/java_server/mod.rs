//! Runs the standalone Java ZooKeeper server and tools that `cargo xtask peers` installs.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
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
        let jars = fs::read_to_string(dir.join("classpath")).expect("read classpath");
        let classpath: Vec<String> =
            jars.lines().map(|jar| dir.join(jar).display().to_string()).collect();
        Some(Java { java, classpath: classpath.join(":"), archive: dir.join("classes.jsa") })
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
        let mut config = format!(
            "dataDir={}\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n\
             4lw.commands.whitelist=*\ntickTime=2000\n",
            data.display()
        );
        lines.iter().for_each(|line| config += &format!("{line}\n"));
        let config_path = data.with_extension("cfg");
        fs::write(&config_path, config).expect("write zoo.cfg");
        let log = data.with_extension("log");
        let output = File::create(&log).expect("create log file");
        let child = self
            .command("org.apache.zookeeper.server.quorum.QuorumPeerMain")
            .arg(config_path)
            .stdin(Stdio::null())
            .stdout(output.try_clone().expect("clone log file handle"))
            .stderr(output)
            .spawn()
            .expect("spawn java");
        let mut server = Server { java: self, port, log, child };
        server.wait_serving();
        server
    }
}

/// A running server, killed on drop.
pub(crate) struct Server<'a> {
    java: &'a Java,
    port: u16,
    log: PathBuf,
    child: Child,
}

impl Server<'_> {
    fn wait_serving(&mut self) {
        let start = Instant::now();
        while !self.four_letter_word("srvr").is_some_and(|response| response.contains("Mode:")) {
            let exited = self.child.try_wait().expect("poll server process").is_some();
            assert!(
                !exited && start.elapsed() < Duration::from_secs(60),
                "server did not become ready:\n{}",
                self.log()
            );
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    fn four_letter_word(&self, word: &str) -> Option<String> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).ok()?;
        stream.set_read_timeout(Some(Duration::from_secs(10))).ok()?;
        stream.write_all(word.as_bytes()).ok()?;
        let mut response = String::new();
        stream.read_to_string(&mut response).ok()?;
        Some(response)
    }

    /// The server's log output.
    pub(crate) fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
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
        self.child.kill().expect("kill server");
        self.child.wait().expect("wait for server");
        self.log()
    }
}

impl Drop for Server<'_> {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
