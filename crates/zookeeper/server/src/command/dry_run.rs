//! A dry run: reports what a server would do with its zoo.cfg.

use super::error::ConfigError;
use super::process::env_var;
use super::sources::ConfiguredValues;
use super::system_properties::SystemProperties;
use super::{config, flags, jaas, kerberos_auth};
use crate::net::address::select_local;
use crate::{Config, PeerTls};
use cli::check::{CheckReport, StartupFailure, directories, ports};
use consensus::NodeId;
use resolver::Resolver;
use std::net::SocketAddr;
use std::path::Path;
use storage::Disk;
use zookeeper_storage::{OpenError, reject_foreign};

/// Checks a configuration file and its data directory.
pub fn dry_run(path: &Path) -> Result<CheckReport, StartupFailure> {
    inspect(path)
        .map_err(|error| StartupFailure { reason: error.to_string(), code: error.exit_code() })
}

fn inspect(path: &Path) -> Result<CheckReport, ConfigError> {
    let mut values = ConfiguredValues::read(path, flags::read(path.parent(), &env_var)?)?;
    kerberos_auth::use_krb5_conf(&values)?;
    let mut warnings = std::mem::take(&mut values.warnings);
    let config = config::config(&mut values, &mut warnings)?;
    super::log_settings(&values, &config)?;

    // An unreadable directory is only a warning in a dry run.
    if let Err(OpenError::Foreign { .. }) = reject_foreign(&Disk::real(&config.data_dir)) {
        return Err(ConfigError::DataDir(format!(
            "dataDir={} contains the data of an etcd member",
            config.data_dir.display()
        )));
    }

    let mut facts =
        vec![("ZooKeeper server", describe_role(&config)), ("data", describe_data(&config))];
    warnings.extend(directories::warnings(&config.data_dir, LOCK_FILE));
    if config.data_log_dir != config.data_dir {
        facts.push(("log", config.data_log_dir.display().to_string()));
        warnings.extend(directories::warnings(&config.data_log_dir, LOCK_FILE));
    }
    if let Some(dir) = config
        .audit
        .as_ref()
        .and_then(|audit| audit.output.path().filter(|path| !path.exists())?.parent())
    {
        warnings.extend(directories::warnings(dir, LOCK_FILE));
    }
    warnings.extend(ports::warnings(listen_addresses(&config)));
    warnings.extend(running_java_warnings(path, &values, &config));

    let format_address = |address: Option<std::net::SocketAddr>| {
        address.map_or("none".to_owned(), |address| address.to_string())
    };
    facts.push(("clients", format_address(config.client_address)));
    if config.secure_client_address.is_some() {
        facts.push(("clients with TLS", format_address(config.secure_client_address)));
    }
    for (id, server) in &config.ensemble.servers {
        facts.push(("ensemble", format!("server.{}={server}", id.0)));
    }

    facts.push(("client TLS", describe_client_tls(&config, &values)));
    facts.extend(security_facts(&config));
    facts.extend(kerberos_auth::facts(&config));

    facts.push(("admin", format_address(config.admin_address)));
    if let Some(tls) = &config.admin_tls {
        facts.push(("admin TLS", if tls.is_optional { "optional" } else { "required" }.to_owned()));
    }
    facts.push(("metrics", format_address(config.metrics_address)));
    facts.extend(config.audit.as_ref().map(|audit| ("audit log", audit.output.to_string())));

    let min = config.min_session_timeout.as_millis();
    let max = config.max_session_timeout.as_millis();
    facts.push((
        "sessions",
        format!("time out after {min} to {max} ms, as requested by the client"),
    ));
    let purge = config.purge_interval.map_or("off".to_owned(), |interval| {
        format!("every {} s, keeps {} snapshots", interval.as_secs(), config.snapshots_kept)
    });
    facts.extend([
        ("autopurge", purge),
        ("quotas", if config.enforce_quota { "enforced" } else { "only logged" }.to_owned()),
    ]);
    facts.push(("backup", config.backup.as_ref().map_or("off".to_owned(), ToString::to_string)));
    warnings.extend(config.backup.iter().flat_map(|backup| backup.warnings(&[])));

    Ok(CheckReport { facts, warnings })
}

/// Lists the sections of a JAAS file, without its passwords.
pub fn check_jaas(path: &Path) -> Result<CheckReport, StartupFailure> {
    // The leading `=` excludes the user's default file.
    let read = jaas::read(Some(&format!("={}", path.display())), &SystemProperties::default());
    let config = read
        .map_err(|error| StartupFailure { reason: error.to_string(), code: error.exit_code() })?;
    let describe = |section: jaas::Section| {
        let classes: Vec<&str> =
            section.modules.iter().map(|module| module.class.as_str()).collect();
        ("JAAS section", format!("{}: {}", section.name, classes.join(", ")))
    };
    let mut facts: Vec<_> =
        config.into_iter().flat_map(|config| config.sections).map(describe).collect();
    facts.push((
        "effect",
        format!(
            "check zoo.cfg with JVMFLAGS=-D{}={}",
            jaas::PROPERTY,
            cli::text::shell_word(path.display())
        ),
    ));
    Ok(CheckReport { facts, warnings: Vec::new() })
}

/// Warns about the flags of a Java server that runs with this file or on its ports.
fn running_java_warnings(path: &Path, values: &ConfiguredValues, config: &Config) -> Vec<String> {
    // The HTTP ports are left out: any other Java application may hold 8080.
    let client_ports = [config.client_address, config.secure_client_address]
        .into_iter()
        .flatten()
        .map(|address| address.port());
    let election_ports = config
        .own_server()
        .into_iter()
        .flat_map(|server| &server.addresses)
        .map(|address| address.election_port);
    let ports: Vec<u16> = client_ports.chain(election_ports).collect();

    let servers = flags::find_java_servers(path, &ports);
    servers
        .into_iter()
        .flat_map(|pid| values.missing_flag_warnings(pid, flags::read_from_process(pid)))
        .collect()
}

fn describe_client_tls(config: &Config, values: &ConfiguredValues) -> String {
    let mode = match &config.client_tls {
        None => return "off".to_owned(),
        Some(tls) if config.secure_client_address.is_none() && !tls.port_unification => {
            return "off".to_owned();
        }
        Some(_) if config.client_address.is_none() => "required",
        Some(tls) if tls.port_unification => "optional, also on the plaintext port",
        Some(_) => "optional: the plaintext port is open",
    };
    let certificates = match values.text("ssl.clientAuth").to_ascii_lowercase().as_str() {
        "need" => "required",
        "want" => "optional",
        _ => "not requested",
    };
    format!("{mode}; client certificates {certificates}")
}

fn security_facts(config: &Config) -> Vec<(&'static str, String)> {
    let logins = &config.logins;
    let mechanism = match &logins.users {
        _ if logins.use_kerberos => "Kerberos".to_owned(),
        Some(users) => format!("DIGEST-MD5; users: {}", users.len()),
        None => "off".to_owned(),
    };
    let required = if logins.required.is_empty() {
        "not required".to_owned()
    } else {
        format!("requires {}", logins.required.join(" or "))
    };
    let mut facts = vec![("client SASL", mechanism), ("authentication", required)];
    if !config.is_standalone() {
        let tls = match config.peer_tls.as_ref().map(PeerTls::options) {
            None => "off",
            Some(options) if !options.outbound_tls => {
                "accepted, but this server connects without it"
            }
            Some(options) if options.is_optional => "optional",
            Some(options) if options.verify_hostnames => "required",
            Some(_) => "required, without host name verification",
        };
        let sasl = config
            .peer_logins
            .as_ref()
            .map_or("off", |auth| if auth.required { "required" } else { "optional" });
        facts.extend([("peer TLS", tls.to_owned()), ("peer SASL", sasl.to_owned())]);
    }
    facts
}

/// Locked while a server is running.
const LOCK_FILE: &str = "quorate.lock";

/// The listen addresses, omitting those that do not currently resolve.
fn listen_addresses(config: &Config) -> Vec<SocketAddr> {
    let local = config.own_server().into_iter().flat_map(|server| &server.addresses);
    let peers = local.flat_map(|address| {
        [address.quorum_port, address.election_port].map(|port| (address.host.as_str(), port))
    });
    let all_ips = config.quorum_listen_on_all_ips;
    let peers = peers.flat_map(|(host, port)| {
        let host = if all_ips { "0.0.0.0" } else { host };
        Resolver::system().lookup_blocking(host, port).map(select_local).unwrap_or_default()
    });
    peers
        .chain(
            [
                config.client_address,
                config.secure_client_address,
                config.admin_address,
                config.metrics_address,
            ]
            .into_iter()
            .flat_map(|address| config.listen_addresses(address)),
        )
        .collect()
}

fn describe_role(config: &Config) -> String {
    match config.ensemble.servers.get(&NodeId(config.id)) {
        Some(server) if server.observer => format!("{}, observer", config.id),
        Some(_) => format!("{}, voter", config.id),
        None if config.is_standalone() => "standalone".to_owned(),
        None => format!("{}, not a member (non-voting follower)", config.id),
    }
}

fn describe_data(config: &Config) -> String {
    let dir = config.data_dir.display();
    if config.data_dir.join("version-2").is_dir() {
        format!("{dir}: existing Java or Quorate data, which will be used")
    } else if config.autocreate || config.data_dir.join("initialize").exists() {
        format!("{dir}: no data yet")
    } else {
        format!(
            "{dir}: no data yet; with db.autocreate=false, the server waits for a leader. Only for \
             a new ensemble, create a file named initialize in this directory"
        )
    }
}
