//! A dry run: reports what a server would do with its zoo.cfg.

use super::error::ConfigError;
use super::process::variable;
use super::sources::ConfiguredValues;
use super::{config, flags, kerberos_auth};
use crate::Config;
use cli::check::{ConfigFactsAndWarnings, StartupRefusal, directories, ports};
use consensus::NodeId;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::Path;
use storage::Disk;
use zookeeper_storage::{OpenError, refuse_foreign};

/// Checks a configuration file and its data directory.
pub fn dry_run(path: &Path) -> Result<ConfigFactsAndWarnings, StartupRefusal> {
    look(path).map_err(|fault| StartupRefusal { why: fault.to_string(), code: fault.exit_code() })
}

fn look(path: &Path) -> Result<ConfigFactsAndWarnings, ConfigError> {
    let mut given = ConfiguredValues::read(path, flags::read(path.parent(), &variable)?)?;
    kerberos_auth::use_krb5_conf(&given)?;
    let mut warnings = std::mem::take(&mut given.warnings);
    let config = config::config(&mut given, &mut warnings)?;
    // An unreadable directory is only a warning in a dry run.
    if let Err(OpenError::Foreign { .. }) = refuse_foreign(&Disk::real(&config.data_dir)) {
        return Err(ConfigError::Folder(format!("dataDir={} contains the data of an etcd member", config.data_dir.display())));
    }
    let mut facts = vec![("ZooKeeper server", role(&config)), ("data", data(&config))];
    warnings.extend(directories::warnings(&config.data_dir, LOCK));
    if config.data_log_dir != config.data_dir {
        facts.push(("log", config.data_log_dir.display().to_string()));
        warnings.extend(directories::warnings(&config.data_log_dir, LOCK));
    }
    warnings.extend(ports::warnings(listens(&config)));
    let place = |address: Option<std::net::SocketAddr>| address.map_or("none".to_owned(), |address| address.to_string());
    facts.push(("clients", place(config.client_address)));
    if config.secure_client_address.is_some() {
        facts.push(("clients with TLS", place(config.secure_client_address)));
    }
    for (id, server) in &config.ensemble.servers {
        facts.push(("ensemble", format!("server.{}={server}", id.0)));
    }
    facts.extend(kerberos_auth::facts(&config));
    facts.push(("admin", place(config.admin_address)));
    facts.push(("metrics", place(config.metrics_address)));
    let (least, most) = (config.min_session_timeout.as_millis(), config.max_session_timeout.as_millis());
    facts.push(("sessions", format!("time out after {least} to {most} ms, as requested by the client")));
    Ok(ConfigFactsAndWarnings { facts, warnings })
}

/// Locked while a server is running.
const LOCK: &str = "quorate.lock";

/// The listen addresses, omitting those that do not currently resolve.
fn listens(config: &Config) -> Vec<SocketAddr> {
    let own = config.own_server().into_iter().flat_map(|server| &server.addresses);
    let peers = own.flat_map(|address| [address.quorum_port, address.election_port].map(|port| (address.host.as_str(), port)));
    let everywhere = config.quorum_listen_on_all_ips;
    let peers = peers.filter_map(|(host, port)| {
        let host = if everywhere { "0.0.0.0" } else { host };
        (host, port).to_socket_addrs().ok()?.next()
    });
    peers
        .chain(
            [config.client_address, config.secure_client_address, config.admin_address, config.metrics_address]
                .into_iter()
                .flatten(),
        )
        .collect()
}

fn role(config: &Config) -> String {
    match config.ensemble.servers.get(&NodeId(config.id)) {
        Some(server) if server.observer => format!("{}, observer", config.id),
        Some(_) => format!("{}, voter", config.id),
        None if config.is_standalone() => "standalone".to_owned(),
        None => format!("{}, not a member (non-voting follower)", config.id),
    }
}

fn data(config: &Config) -> String {
    let folder = config.data_dir.display();
    if config.data_dir.join("version-2").is_dir() {
        format!("{folder}: existing Java or Quorate data, which will be used")
    } else if config.autocreate || config.data_dir.join("initialize").exists() {
        format!("{folder}: no data yet")
    } else {
        format!("{folder}: no data yet; db.autocreate=false requires a file named initialize in this directory")
    }
}
