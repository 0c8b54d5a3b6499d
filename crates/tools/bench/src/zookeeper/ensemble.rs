//! A local ZooKeeper ensemble in a temporary directory. The servers exit when this process does.

use super::super::member::{Member, peer};
use crate::args::ZooKeeperServerKind;
use crate::delay::DelayProxies;
use crate::layout::ClusterLayout;
use anyhow::{Context, Result, anyhow, bail};
use cli::processes::current_executable;
use dev::certificates::CertificateDir;
use rustix::process::Signal;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use zookeeper_client::{ZkTlsArgs, srvr};

/// Timeout for the ensemble to start serving. A JVM starts slowly on a busy machine.
const READY_TIMEOUT: Duration = Duration::from_secs(180);
/// Timeout for a `srvr` request.
const STATUS_TIMEOUT: Duration = Duration::from_millis(500);

/// The running servers of a benchmark ensemble.
pub(crate) struct Ensemble {
    members: Vec<Member>,
    /// Secure client addresses and TLS settings, if TLS is enabled.
    secure: Option<(Vec<String>, ZkTlsArgs)>,
    dir: PathBuf,
    _proxies: DelayProxies,
}

impl Ensemble {
    /// Starts the servers with `extra_lines` in zoo.cfg and waits until all are serving.
    /// `tick_time` is in milliseconds.
    pub(crate) async fn start(
        (program, base_arguments): (PathBuf, Vec<String>),
        layout: ClusterLayout,
        tick_time: u64,
        sync_limit: u64,
        extra_lines: &[&str],
    ) -> Result<Ensemble> {
        let dir = layout.dir;
        let context = || format!("cannot write to {}", dir.display());
        let certificates = CertificateDir::of(&dir);
        let tls_config = if layout.client_tls || layout.peer_tls {
            certificates.zoo_cfg().with_context(context)?
        } else {
            String::new()
        };
        let is_for_peers =
            |line: &str| line.starts_with("ssl.quorum.") || line.starts_with("sslQuorum");
        let tls_lines = tls_config
            .lines()
            .filter(|line| if is_for_peers(line) { layout.peer_tls } else { layout.client_tls });
        let shared: String =
            tls_lines.chain(extra_lines.iter().copied()).flat_map(|line| [line, "\n"]).collect();
        let mut members = Vec::new();
        for (i, member) in layout.members.iter().enumerate() {
            let name = format!("z{}", i + 1);
            let data = dir.join(format!("z{}", i + 1));
            let config = dir.join(format!("{name}.cfg"));
            let ip = member.client_ip;
            let port = member.client_port;
            let mut text = format!(
                "dataDir={}\nclientPort={port}\nclientPortAddress={ip}\ntickTime={tick_time}\n\
                 initLimit=10\nsyncLimit={sync_limit}\nmaxClientCnxns=0\nadmin.enableServer=false\n\
                 4lw.commands.whitelist=*\n{shared}",
                data.display(),
            );
            for (server, id) in layout.members.iter().zip(1..) {
                // A server listens on the port in its own line.
                let peer_port =
                    if id == i + 1 { server.peer_listen_port } else { server.peer_port };
                text += &format!(
                    "server.{id}={}:{peer_port}:{}\n",
                    server.peer_host, server.election_port
                );
            }
            if layout.client_tls {
                text += &format!(
                    "secureClientPort={}\nsecureClientPortAddress={ip}\n",
                    member.secure_client_port
                );
            }
            if member.namespace.is_some() {
                text += "quorumListenOnAllIPs=true\n";
            }
            fs::create_dir_all(&data)
                .and_then(|()| fs::write(data.join("myid"), (i + 1).to_string()))
                .and_then(|()| fs::write(&config, text))
                .with_context(context)?;
            let mut arguments = base_arguments.clone();
            arguments.push(config.display().to_string());
            let process =
                Member::new(name, format!("{ip}:{port}"), program.clone(), arguments, &dir);
            members.push(
                process
                    .in_namespace(member.namespace.as_deref())
                    .on_cloud_disk(layout.cloud_disk.then_some(&dir)),
            );
        }
        let secure_addresses = layout
            .members
            .iter()
            .map(|member| format!("{}:{}", member.client_ip, member.secure_client_port))
            .collect();
        let secure = layout
            .client_tls
            .then(|| (secure_addresses, ZkTlsArgs::from_dev_files(certificates.files())));
        let mut ensemble = Ensemble { members, secure, dir, _proxies: layout.proxies };
        for index in 0..layout.members.len() {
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

    pub(crate) fn spawn(&mut self, index: usize) -> Result<()> {
        self.members[index].spawn()
    }

    pub(crate) fn signal(&self, index: usize, signal: Signal) {
        self.members[index].signal(signal);
    }

    /// Waits for a killed server to exit.
    pub(crate) async fn reap(&mut self, index: usize) {
        self.members[index].reap().await;
    }

    /// Deletes the transaction log and the snapshots of a stopped server.
    pub(crate) async fn delete_data(&self, index: usize) -> Result<()> {
        let dir = self.dir.join(&self.members[index].name).join("version-2");
        let delete = move || {
            fs::remove_dir_all(&dir).with_context(|| format!("cannot delete {}", dir.display()))
        };
        tokio::task::spawn_blocking(delete).await?
    }

    /// Waits until all servers are serving and returns the leader's index.
    pub(crate) async fn wait_healthy(&self) -> Result<usize> {
        let deadline = Instant::now() + READY_TIMEOUT;
        loop {
            let mut modes = Vec::new();
            for member in &self.members {
                modes.push(srvr(&member.client, STATUS_TIMEOUT).await.ok().map(|srvr| srvr.mode));
            }
            if modes.iter().all(Option::is_some)
                && let Some(leader) = modes
                    .iter()
                    .position(|mode| matches!(mode.as_deref(), Some("leader" | "standalone")))
            {
                return Ok(leader);
            }
            if Instant::now() > deadline {
                bail!(
                    "timed out after {} s waiting for all servers to become ready; see the logs in \
                     {}",
                    READY_TIMEOUT.as_secs(),
                    self.dir.display()
                );
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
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
pub(crate) fn program(
    kind: ZooKeeperServerKind,
    binary: Option<&Path>,
) -> Result<(PathBuf, Vec<String>)> {
    let version = match kind {
        ZooKeeperServerKind::Quorate => {
            return Ok((
                binary.map_or_else(current_executable, Path::to_owned),
                vec!["zookeeper".to_owned()],
            ));
        }
        ZooKeeperServerKind::Java => "zookeeper-3.9.3",
    };
    let missing =
        || anyhow!("Java ZooKeeper not found ({version}); fetch it with `cargo xtask peers`");
    let java = peer("java/bin/java").ok_or_else(missing)?;
    let dir = peer(version).ok_or_else(missing)?;
    let jars = fs::read_to_string(dir.join("classpath")).map_err(|_| missing())?;
    let jars: Vec<String> = jars.lines().map(|jar| dir.join(jar).display().to_string()).collect();
    // Same heap size as in Debian's scripts.
    let jvm_flags = ["-Xmx1000m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp"];
    let mut arguments: Vec<String> = jvm_flags.iter().map(|flag| (*flag).to_owned()).collect();
    arguments.push(jars.join(":"));
    arguments.push("org.apache.zookeeper.server.quorum.QuorumPeerMain".to_owned());
    Ok((java, arguments))
}
