//! Builds a server's settings from the keys, with Java's rules for valid combinations.

use super::auth::{logins, peer_logins};
use super::encryption::{client_tls, peer_tls};
use super::error::ConfigError;
use super::keys::{SASL_PROVIDER, X509_PROVIDER};
use super::sources::ConfiguredValues;
use super::{data_directory, members, stored_membership};
use crate::Config;
use cli::paths::resolved;
use consensus::NodeId;
use std::net::{Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use zookeeper_wire::config::{Ensemble, HostPort};
use zookeeper_wire::words::FourLetterWord;

const DEFAULT_METRICS: &str = "org.apache.zookeeper.metrics.impl.DefaultMetricsProvider";
const NO_METRICS: &str = "org.apache.zookeeper.metrics.impl.NullMetricsProvider";
const PROMETHEUS: &str = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";

/// Validates `values` and builds the server configuration.
pub(super) fn config(given: &mut ConfiguredValues, warnings: &mut Vec<String>) -> Result<Config, ConfigError> {
    if !given.is_given("dataDir") {
        return Err(ConfigError::Rule("dataDir is not set: set it to the server's data directory".to_owned()));
    }
    let mut config = Config::new(given.text("dataDir"));
    if given.is_given("dataLogDir") {
        config.data_log_dir = PathBuf::from(given.text("dataLogDir"));
        // Two paths to the same directory would lock it twice.
        if resolved(&config.data_log_dir) == resolved(&config.data_dir) {
            config.data_log_dir.clone_from(&config.data_dir);
        }
    }
    let ensemble = members::ensemble(given, warnings)?;
    let distributed = members::is_distributed(given, &ensemble);
    if distributed {
        given.keep_to_flags(warnings);
    }
    let given = &*given;
    let id = data_directory::id(&config.data_dir)?;
    if distributed {
        config.id = member_id(given, id, &ensemble, &config)?;
    }
    config.client_address = client_address(given, id, &ensemble)?;
    config.secure_client_address = secure_client_address(given)?;
    if config.client_address.is_none() && config.secure_client_address.is_none() {
        warnings.push("clientPort is not set: this server will not accept client connections".to_owned());
    }
    let observes = ensemble.servers.get(&NodeId(config.id)).is_some_and(|server| server.observer);
    if distributed {
        check_role(given, config.id, observes, warnings)?;
        config.reconfig = members::reconfig(given, &ensemble)?;
        config.ensemble = ensemble;
    }
    data_directory::check(&config.data_dir, &config.data_log_dir, given.is("datadir.autocreate"))?;
    recover_membership(given, &mut config, warnings)?;
    times_and_limits(given, &mut config)?;
    files(given, &mut config, warnings);
    operators(given, &mut config, warnings)?;
    config.file = given.file().map(PathBuf::from);
    config.quorum_listen_on_all_ips = given.is("quorumListenOnAllIPs");
    config.leader_serves = given.says_yes("leaderServes");
    config.read_only_mode = given.is("readonlymode.enabled");
    config.enforce_quota = given.is("enforceQuota");
    config.extended_types = given.is("extendedTypesEnabled");
    config.local_sessions = distributed && given.is("localSessionsEnabled");
    config.upgrade_local_sessions = given.is("localSessionsUpgradingEnabled");
    config.skip_acl = given.says_yes("skipACL");
    config.super_digest = Some(given.text("DigestAuthenticationProvider.superDigest").to_owned()).filter(|text| !text.is_empty());
    (config.logins, config.client_kerberos) = logins(given, warnings)?;
    config.peer_logins = peer_logins(given, warnings)?.filter(|_| distributed).map(Arc::new);
    config.client_tls = client_tls(given, warnings)?;
    config.peer_tls = if distributed { peer_tls(given, warnings)? } else { None };
    config.x509_in_lists = config.client_tls.is_some() || given.has_provider(X509_PROVIDER);
    config.x509_super = Some(given.text("X509AuthenticationProvider.superUser").to_owned()).filter(|text| !text.is_empty());
    config.sasl_in_lists = given.has_provider(SASL_PROVIDER);
    config.sasl_anyone = Some(given.text("letAnySaslUserDoX").to_owned()).filter(|text| !text.is_empty());
    Ok(config)
}

/// With `reconfigEnabled`, applies the membership in the data directory, and the addresses that it gives this server.
fn recover_membership(given: &ConfiguredValues, config: &mut Config, warnings: &mut Vec<String>) -> Result<(), ConfigError> {
    let (Some(configured), Some(reconfig)) = (config.own_server().cloned(), &mut config.reconfig) else { return Ok(()) };
    config.ensemble = stored_membership::recover(&config.data_dir, &config.ensemble, reconfig, warnings)?;
    let local = config.own_server().unwrap_or(&configured).for_listening(&configured);
    if let Some(client) = &local.client
        && (config.client_address.is_none_or(|address| address.port() != client.port) || local.addresses != configured.addresses)
    {
        config.client_address = Some(resolve(client, given, "server.N")?);
    }
    config.local_server = Some(local);
    Ok(())
}

/// Validates `myid` against the ensemble, and checks the keys that a member requires.
fn member_id(given: &ConfiguredValues, id: Option<u64>, ensemble: &Ensemble, config: &Config) -> Result<u64, ConfigError> {
    let names: Vec<String> = ensemble.servers.keys().map(|id| id.0.to_string()).collect();
    let names = names.join(", ");
    let place = config.data_dir.join("myid");
    let Some(id) = id else {
        let sentence = format!("{} is missing: create it with this server's id (one of {names})", place.display());
        return Err(ConfigError::Rule(sentence));
    };
    if !ensemble.servers.contains_key(&NodeId(id)) {
        return Err(ConfigError::Rule(format!(
            "{} contains {id}, but server.{id} is not configured: expected one of {names}",
            place.display()
        )));
    }
    for limit in ["initLimit", "syncLimit"] {
        if !given.is_given(limit) {
            return Err(ConfigError::Rule(format!("{limit} is not set: specify a number of ticks (typically initLimit=10 and syncLimit=5)")));
        }
    }
    // A session id holds the server id in one byte, and 255 is reserved (Java: EphemeralType.validateServerId).
    if given.is("extendedTypesEnabled") && id > 254 {
        return Err(
            given.wrong("extendedTypesEnabled", &format!("requires a server id of at most 254, but {} contains {id}", place.display()))
        );
    }
    Ok(id)
}

/// As in Java, `server.N` takes precedence over `peerType`, which must still be valid.
fn check_role(given: &ConfiguredValues, id: u64, observer: bool, warnings: &mut Vec<String>) -> Result<(), ConfigError> {
    let said = given.text("peerType");
    if !["observer", "participant"].iter().any(|role| said.eq_ignore_ascii_case(role)) {
        return Err(given.wrong("peerType", "must be participant or observer"));
    }
    if said.eq_ignore_ascii_case("observer") != observer {
        let role = if observer { "an observer" } else { "a participant" };
        warnings.push(format!("peerType={said} is ignored: server.{id} declares this server {role}"));
    }
    Ok(())
}

/// The client address, from `clientPort` and `clientPortAddress` or from the part of `server.N` after `;`.
fn client_address(given: &ConfiguredValues, id: Option<u64>, ensemble: &Ensemble) -> Result<Option<SocketAddr>, ConfigError> {
    let own = id.and_then(|id| ensemble.servers.get(&NodeId(id))).and_then(|server| server.client.as_ref());
    if !given.is_given("clientPort") {
        if given.is_given("clientPortAddress") {
            return Err(given.wrong("clientPortAddress", "requires clientPort"));
        }
        return own.map(|own| resolve(own, given, "server.N")).transpose();
    }
    let port = given.number("clientPort") as u16;
    let host = match given.text("clientPortAddress") {
        "" => "0.0.0.0",
        host => host.trim_start_matches('[').trim_end_matches(']'),
    };
    let given_address = resolve(&HostPort { host: host.to_owned(), port }, given, "clientPortAddress")?;
    let Some(own) = own else { return Ok(Some(given_address)) };
    let own = resolve(own, given, "server.N")?;
    let agree = if given_address.ip().is_unspecified() { own.port() == port } else { own == given_address };
    if agree {
        Ok(Some(own))
    } else {
        let right = format!("conflicts with {own} in this server's server.N line: make them match, or remove clientPort");
        Err(given.wrong("clientPort", &right))
    }
}

fn secure_client_address(given: &ConfiguredValues) -> Result<Option<SocketAddr>, ConfigError> {
    const ADDRESS: &str = "secureClientPortAddress";
    if !given.is_given("secureClientPort") {
        let alone = given.is_given(ADDRESS);
        return if alone { Err(given.wrong(ADDRESS, "requires secureClientPort")) } else { Ok(None) };
    }
    let host = if given.is_given(ADDRESS) { given.text(ADDRESS).trim_matches(['[', ']']) } else { "0.0.0.0" };
    let place = HostPort { host: host.to_owned(), port: given.number("secureClientPort") as u16 };
    resolve(&place, given, ADDRESS).map(Some)
}

fn resolve(place: &HostPort, given: &ConfiguredValues, key: &'static str) -> Result<SocketAddr, ConfigError> {
    if place.is_wildcard() {
        return Ok(everywhere(place.port));
    }
    let found = (place.host.as_str(), place.port).to_socket_addrs().map(|mut addresses| addresses.next());
    match found {
        Ok(Some(address)) => Ok(address),
        Ok(None) | Err(_) if given.is_given(key) => Err(given.wrong(key, "cannot be resolved: expected a local host name or IP address")),
        Ok(None) | Err(_) => Err(ConfigError::Rule(format!("{key}: cannot resolve {place}: expected a local host name or IP address"))),
    }
}

/// The wildcard address, dual-stack if IPv6 is available. Java treats 0.0.0.0 the same way.
fn everywhere(port: u16) -> SocketAddr {
    let both = TcpListener::bind((Ipv6Addr::UNSPECIFIED, 0)).is_ok();
    if both { (Ipv6Addr::UNSPECIFIED, port).into() } else { ([0, 0, 0, 0], port).into() }
}

fn times_and_limits(given: &ConfiguredValues, config: &mut Config) -> Result<(), ConfigError> {
    let millis = |name| given.size(name).map(Duration::from_millis);
    let count = |name| u32::try_from(given.number(name)).unwrap_or(0);
    config.tick = millis("tickTime").expect("validated as positive");
    if given.is_given("initLimit") {
        config.init_limit = count("initLimit");
    }
    if given.is_given("syncLimit") {
        config.sync_limit = count("syncLimit");
    }
    config.min_session_timeout = millis("minSessionTimeout").unwrap_or(2 * config.tick);
    config.max_session_timeout = millis("maxSessionTimeout").unwrap_or(20 * config.tick);
    if config.min_session_timeout > config.max_session_timeout {
        let (min, max) = (config.min_session_timeout.as_millis(), config.max_session_timeout.as_millis());
        let name = if given.is_given("minSessionTimeout") { "minSessionTimeout" } else { "maxSessionTimeout" };
        return Err(
            given.wrong(name, &format!("is invalid: the minimum session timeout ({min} ms) exceeds the maximum ({max} ms)"))
        );
    }
    if let Some(backlog) = given.size("clientPortListenBacklog").filter(|&backlog| backlog > 0) {
        config.client_backlog = backlog as u32;
    }
    config.max_client_connections = count("maxClientCnxns");
    config.max_connections = count("maxCnxns");
    config.threads = NonZeroUsize::new(given.number("threads") as usize).unwrap_or(config.threads);
    config.outstanding_max = given.number("globalOutstandingLimit") as usize;
    config.jute_max = given.number("jute.maxbuffer") as usize;
    // Defaults to `jute.maxbuffer`, as in Java.
    let extra = given.is_given("jute.maxbuffer.extrasize").then(|| given.number("jute.maxbuffer.extrasize") as usize);
    config.jute_extra = extra.unwrap_or(config.jute_max);
    config.container_check_interval = millis("znode.container.checkIntervalMs").expect("validated as positive");
    config.containers_per_minute = count("znode.container.maxPerMinute");
    config.container_never_used = millis("znode.container.maxNeverUsedIntervalMs").unwrap_or_default();
    config.observer_master_port = Some(given.number("observerMasterPort") as u16).filter(|&port| port > 0);
    config.observer_reconnect_delay = millis("observer.reconnectDelayMs").unwrap_or_default();
    config.observer_election_delay = millis("observer.election.DelayMs").unwrap_or_default();
    config.port_attempts = count("electionPortBindRetry");
    config.election_connect_timeout = millis("cnxTimeout").expect("validated as positive");
    config.notification_interval_min = millis("fastleader.minNotificationInterval").expect("validated as positive");
    config.notification_interval_max = millis("fastleader.maxNotificationInterval").expect("validated as positive");
    Ok(())
}

fn files(given: &ConfiguredValues, config: &mut Config, warnings: &mut Vec<String>) {
    config.digest = given.is("digest.enabled");
    config.close_session_txn = given.is("closeSessionTxn.enabled");
    config.autocreate = given.is("db.autocreate");
    config.trust_empty_snapshot = given.is("snapshot.trust.empty");
    config.snap_count = given.size("snapCount").unwrap_or(0);
    if config.snap_count < 2 {
        warnings.push(format!("snapCount={} is below the minimum; using 2", given.text("snapCount")));
        config.snap_count = 2;
    }
    // Sizes are in KiB. Zero or less means no limit.
    let kilobytes = |name| given.size(name).map(|size: u64| size.saturating_mul(1024));
    config.snap_bytes = kilobytes("snapSizeLimitInKb").filter(|&bytes| bytes > 0).unwrap_or(u64::MAX);
    config.prealloc_bytes = kilobytes("preAllocSize").unwrap_or(0);
    let kept = given.number("autopurge.snapRetainCount");
    config.snapshots_kept = usize::try_from(kept.max(3)).unwrap_or(3);
    if kept < 3 {
        warnings.push(format!("autopurge.snapRetainCount={kept} is below the minimum; using 3"));
    }
    let hours = given.size("autopurge.purgeInterval").filter(|&hours| hours > 0);
    config.purge_interval = hours.map(|hours| Duration::from_secs(3600 * hours));
}

fn operators(given: &ConfiguredValues, config: &mut Config, warnings: &mut Vec<String>) -> Result<(), ConfigError> {
    config.words = given.text("4lw.commands.whitelist").split(',').map(|word| word.trim().to_owned()).collect();
    config.words.retain(|word| !word.is_empty());
    for word in config.words.iter().filter(|word| *word != "*" && FourLetterWord::from_name(word).is_none()) {
        warnings.push(format!("4lw.commands.whitelist contains the unknown command {word}"));
    }
    config.admin_path = given.text("admin.commandURL").to_owned();
    config.admin_snapshot = given.is("admin.snapshot.enabled");
    config.admin_restore = given.is("admin.restore.enabled");
    config.admin_restore_bytes_max = given.size("quorate.admin.restore.maxBytes").unwrap_or(config.admin_restore_bytes_max);
    config.admin_interval = given.size("admin.rateLimiterIntervalInMS").map(Duration::from_millis).unwrap_or_default();
    if given.is("admin.enableServer") {
        // Java listens on all addresses by default. We default to loopback, because the commands are unauthenticated.
        let host = if given.is_given("admin.serverAddress") { given.text("admin.serverAddress") } else { "127.0.0.1" };
        let place = HostPort { host: host.to_owned(), port: given.number("admin.serverPort") as u16 };
        config.admin_address = Some(resolve(&place, given, "admin.serverAddress")?);
    }
    match given.text("metricsProvider.className") {
        PROMETHEUS => {
            let host = given.text("metricsProvider.httpHost").to_owned();
            let place = HostPort { host, port: given.number("metricsProvider.httpPort") as u16 };
            config.metrics_address = Some(resolve(&place, given, "metricsProvider.httpHost")?);
        }
        DEFAULT_METRICS | NO_METRICS => {}
        other => warnings.push(format!("metricsProvider.className={other} is not supported: use {PROMETHEUS}")),
    }
    Ok(())
}
