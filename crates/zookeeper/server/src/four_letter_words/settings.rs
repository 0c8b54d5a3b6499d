//! `conf`, `dirs` and `envi`: the server's settings and its environment.

use super::{VERSION, dir_size};
use crate::clients::Clients;
use crate::config::Config;
use std::fs::read_to_string;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// The snapshot and transaction log directories (Java: `FileTxnSnapLog`).
pub(crate) fn data_dirs(config: &Config) -> (PathBuf, PathBuf) {
    let version_dir =
        |dir: &Path| std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned()).join("version-2");
    (version_dir(&config.data_dir), version_dir(&config.data_log_dir))
}

/// `dirs` (Java: `DirsCommand`).
pub(super) fn dirs(clients: &Clients) -> String {
    let (data, log) = data_dirs(clients.core().config());
    format!("datadir_size: {}\nlogdir_size: {}\n", dir_size(&data), dir_size(&log))
}

/// `conf` (Java: `ZooKeeperServer.dumpConf`, `QuorumZooKeeperServer.dumpConf`).
pub(super) fn conf(clients: &Clients) -> String {
    let config = clients.core().config();
    let (data, log) = data_dirs(config);
    let id = if config.is_standalone() { 0 } else { config.id };
    let port =
        |address: Option<SocketAddr>| address.map_or(-1, |address| i32::from(address.port()));

    let mut text = format!(
        "clientPort={}\nsecureClientPort={}\ndataDir={}\ndataDirSize={}\ndataLogDir={}\n\
         dataLogSize={}\ntickTime={}\nmaxClientCnxns={}\nminSessionTimeout={}\n\
         maxSessionTimeout={}\nclientPortListenBacklog={}\nserverId={id}\n",
        port(clients.core().client_address.get()),
        port(clients.core().secure_client_address.get()),
        data.display(),
        dir_size(&data),
        log.display(),
        dir_size(&log),
        config.tick.as_millis(),
        config.max_client_connections,
        config.min_session_timeout.as_millis(),
        config.max_session_timeout.as_millis(),
        config.client_backlog,
    );

    let servers = clients.core().servers();
    if let Some(me) = servers.servers.get(&config.me()) {
        let ports = |select: fn(&zookeeper_wire::config::QuorumAndElectionAddress) -> u16| {
            me.addresses
                .iter()
                .map(|address| select(address).to_string())
                .collect::<Vec<_>>()
                .join("|")
        };
        text += &format!(
            "initLimit={}\nsyncLimit={}\nelectionAlg=3\nelectionPort={}\nquorumPort={}\n\
             peerType={}\nmembership: \n{}",
            config.init_limit,
            config.sync_limit,
            ports(|address| address.election_port),
            ports(|address| address.quorum_port),
            i32::from(me.observer),
            *servers
        );
    }
    text
}

/// `envi` (Java: `EnvCommand`).
pub(super) fn envi() -> String {
    let lines = environment().into_iter().map(|(key, value)| format!("{key}={value}\n"));
    std::iter::once("Environment:\n".to_owned()).chain(lines).collect()
}

/// The environment under Java's property names, without the JVM-specific ones (Java:
/// `Environment.list`).
pub(crate) fn environment() -> Vec<(&'static str, String)> {
    let kernel = |file: &str| {
        read_to_string(Path::new("/proc/sys/kernel").join(file))
            .unwrap_or_default()
            .trim()
            .to_owned()
    };
    let env_var = |name: &str| std::env::var(name).unwrap_or_default();
    let dir = std::env::current_dir().map(|dir| dir.display().to_string()).unwrap_or_default();
    let architecture = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        other => other,
    };
    let memory = |key: &str| format!("{}MB", status_kilobytes(key) / 1024);
    vec![
        ("zookeeper.version", VERSION.to_owned()),
        ("host.name", kernel("hostname")),
        ("os.name", if cfg!(target_os = "macos") { "Mac OS X" } else { "Linux" }.to_owned()),
        ("os.arch", architecture.to_owned()),
        ("os.version", kernel("osrelease")),
        ("user.name", env_var("USER")),
        ("user.home", env_var("HOME")),
        ("user.dir", dir),
        ("jvm.memory.total", memory("VmRSS:")),
        ("jvm.memory.max", memory("VmHWM:")),
    ]
}

/// Reads a size field from /proc/self/status.
fn status_kilobytes(key: &str) -> u64 {
    let status = read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix(key));
    line.and_then(|line| line.split_whitespace().next()?.parse().ok()).unwrap_or(0)
}
