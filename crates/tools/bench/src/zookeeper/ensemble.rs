//! A local ZooKeeper ensemble on free loopback ports, in a temporary directory. The servers exit when this process does.

use super::super::member::{Member, peer};
use crate::args::ZooKeeperServerKind;
use cli::processes::{current_executable, free_ports};
use dev::certificates::CertificateDir;
use rustix::process::Signal;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use zookeeper_client::{ZkTlsArgs, srvr};

/// Timeout for the ensemble to start serving. A JVM starts slowly on a busy machine.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for a `srvr` request.
const STATUS_TIMEOUT: Duration = Duration::from_millis(500);

/// The running servers of a benchmark ensemble.
pub(crate) struct Ensemble {
    members: Vec<Member>,
    /// Secure client addresses and TLS settings, if TLS is enabled.
    secure: Option<(Vec<String>, ZkTlsArgs)>,
    dir: PathBuf,
}

impl Ensemble {
    /// Starts `count` servers and waits until all are serving. `tick_time` is in milliseconds.
    pub(crate) async fn start(
        kind: ZooKeeperServerKind,
        binary: Option<&Path>,
        count: u16,
        base_dir: Option<&Path>,
        tick_time: u64,
        sync_limit: u64,
        tls: bool,
    ) -> Result<Ensemble, String> {
        let root = base_dir.map_or_else(std::env::temp_dir, Path::to_owned);
        let dir = root.join(format!("quorate-bench-{}", std::process::id()));
        let count = usize::from(count);
        let ports = free_ports(4 * count).map_err(|error| format!("cannot allocate free ports: {error}"))?;
        let servers: String =
            (0..count).map(|i| format!("server.{}=127.0.0.1:{}:{}\n", i + 1, ports[3 * i + 1], ports[3 * i + 2])).collect();
        let (program, base_arguments) = program(kind, binary)?;
        let write_error = |error| format!("cannot write to {}: {error}", dir.display());
        let (certificates, secure_ports) = (CertificateDir::of(&dir), &ports[3 * count..]);
        let tls_config =
            if tls { Some(certificates.prepare().and_then(|()| certificates.zoo_cfg().map_err(write_error))?) } else { None };
        let mut members = Vec::new();
        for i in 0..count {
            let (name, data) = (format!("z{}", i + 1), dir.join(format!("z{}", i + 1)));
            let config = dir.join(format!("{name}.cfg"));
            let mut text = format!(
                "dataDir={}\nclientPort={}\nclientPortAddress=127.0.0.1\ntickTime={tick_time}\ninitLimit=10\nsyncLimit={sync_limit}\n\
                 maxClientCnxns=0\nadmin.enableServer=false\n4lw.commands.whitelist=*\n{servers}",
                data.display(),
                ports[3 * i]
            );
            if let Some(tls_config) = &tls_config {
                text += &format!("secureClientPort={}\nsecureClientPortAddress=127.0.0.1\n{tls_config}", secure_ports[i]);
            }
            fs::create_dir_all(&data)
                .and_then(|()| fs::write(data.join("myid"), (i + 1).to_string()))
                .and_then(|()| fs::write(&config, text))
                .map_err(write_error)?;
            let mut arguments = base_arguments.clone();
            arguments.push(config.display().to_string());
            let client = format!("127.0.0.1:{}", ports[3 * i]);
            members.push(Member::new(name, client, program.clone(), arguments, &dir));
        }
        let secure_addresses = secure_ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        let secure = tls.then(|| (secure_addresses, ZkTlsArgs::from_dev_files(certificates.files())));
        let mut ensemble = Ensemble { members, secure, dir };
        for index in 0..count {
            ensemble.spawn(index)?;
        }
        ensemble.wait_healthy().await?;
        Ok(ensemble)
    }

    /// Plaintext client addresses.
    pub(crate) fn servers(&self) -> Vec<String> {
        self.members.iter().map(|member| member.client.clone()).collect()
    }

    /// The addresses to benchmark, and their TLS settings.
    pub(crate) fn bench_endpoints(&self) -> (Vec<String>, ZkTlsArgs) {
        self.secure.clone().unwrap_or_else(|| (self.servers(), ZkTlsArgs::default()))
    }

    pub(crate) fn spawn(&mut self, index: usize) -> Result<(), String> {
        self.members[index].spawn()
    }

    pub(crate) fn signal(&self, index: usize, signal: Signal) {
        self.members[index].signal(signal);
    }

    /// Waits for a killed server to exit.
    pub(crate) async fn reap(&mut self, index: usize) {
        self.members[index].reap().await;
    }

    /// Waits until all servers are serving and returns the leader's index.
    pub(crate) async fn wait_healthy(&self) -> Result<usize, String> {
        let deadline = Instant::now() + READY_TIMEOUT;
        loop {
            let mut modes = Vec::new();
            for member in &self.members {
                modes.push(srvr(&member.client, STATUS_TIMEOUT).await.ok().map(|srvr| srvr.mode));
            }
            if modes.iter().all(Option::is_some)
                && let Some(leader) = modes.iter().position(|mode| matches!(mode.as_deref(), Some("leader" | "standalone")))
            {
                return Ok(leader);
            }
            if Instant::now() > deadline {
                return Err(format!(
                    "timed out after {} s waiting for all servers to become ready; see the logs in {}",
                    READY_TIMEOUT.as_secs(),
                    self.dir.display()
                ));
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Kills the servers and deletes their directory.
    pub(crate) async fn shutdown(mut self) {
        for member in &mut self.members {
            member.signal(Signal::KILL);
            member.reap().await;
        }
        let _ = fs::remove_dir_all(&self.dir);
    }
}

/// Returns the executable and the arguments that precede the configuration file.
fn program(kind: ZooKeeperServerKind, binary: Option<&Path>) -> Result<(PathBuf, Vec<String>), String> {
    let version = match kind {
        ZooKeeperServerKind::Quorate => {
            return Ok((binary.map_or_else(current_executable, Path::to_owned), vec!["zookeeper".to_owned()]));
        }
        ZooKeeperServerKind::Java => "zookeeper-3.9.3",
    };
    let missing = || format!("Java ZooKeeper not found ({version}); fetch it with `cargo xtask peers`");
    let (java, dir) = (peer("java/bin/java").ok_or_else(missing)?, peer(version).ok_or_else(missing)?);
    let jars = fs::read_to_string(dir.join("classpath")).map_err(|_| missing())?;
    let jars: Vec<String> = jars.lines().map(|jar| dir.join(jar).display().to_string()).collect();
    // Same heap size as in Debian's scripts.
    let jvm_flags = ["-Xmx1000m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp"];
    let mut arguments: Vec<String> = jvm_flags.iter().map(|flag| (*flag).to_owned()).collect();
    arguments.push(jars.join(":"));
    arguments.push("org.apache.zookeeper.server.quorum.QuorumPeerMain".to_owned());
    Ok((java, arguments))
}
