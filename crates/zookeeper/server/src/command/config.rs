//! Builds a server's settings from the keys, with Java's rules for valid combinations.

use super::auth::{logins, peer_logins};
use super::encryption::{apply_admin_tls, client_tls, peer_tls};
use super::error::ConfigError;
use super::keys::{PROMETHEUS_PROVIDER, SASL_PROVIDER, X509_PROVIDER};
use super::sources::ConfiguredValues;
use super::value::parse_interval;
use super::{audit, auth_schemes, data_directory, listed_tls, members};
use crate::Config;
use crate::config::ClientPort;
use crate::membership::stored_memberships;
use crate::net::address::select_local;
use archive::BackupSettings;
use cli::paths::resolved;
use consensus::NodeId;
use replica::LeaderPriority;
use resolver::Resolver;
use runtime::scrub::ScrubSettings;
use std::net::{Ipv6Addr, SocketAddr, TcpListener};
use std::num::NonZeroU64;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use znodes::MultiReadLimits;
use zookeeper_wire::config::{Ensemble, HostPort, Server};
use zookeeper_wire::words::FourLetterWord;

const DEFAULT_METRICS: &str = "org.apache.zookeeper.metrics.impl.DefaultMetricsProvider";
const NO_METRICS: &str = "org.apache.zookeeper.metrics.impl.NullMetricsProvider";
/// Minimum interval between purges. They run on the thread that syncs the transaction log.
const PURGE_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Validates `values` and builds the server configuration.
pub(super) fn config(
    values: &mut ConfiguredValues,
    warnings: &mut Vec<String>,
) -> Result<Config, ConfigError> {
    if !values.is_set("dataDir") {
        return Err(values.missing("dataDir", "set it to the server's data directory"));
    }
    let mut config = Config::new(values.text("dataDir"));
    if values.is_set("dataLogDir") {
        config.data_log_dir = PathBuf::from(values.text("dataLogDir"));
        // Two paths to the same directory would lock it twice.
        if resolved(&config.data_log_dir) == resolved(&config.data_dir) {
            config.data_log_dir.clone_from(&config.data_dir);
        }
    }

    let ensemble = members::ensemble(values, warnings)?;
    let distributed = members::is_distributed(values, &ensemble);
    if distributed {
        values.discard_flag_only_keys(warnings);
    } else {
        warnings.extend(values.lower_buffer_warning());
    }

    let id = data_directory::myid(&config.data_dir)?;
    if distributed {
        config.id = member_id(values, id, &ensemble, &config)?;
    }

    if values.text("java.net.preferIPv4Stack").eq_ignore_ascii_case("true") {
        cli::socket::restrict_to_ipv4();
    }
    let own_line = id.and_then(|id| ensemble.servers.get(&NodeId(id)));
    if let Some(id) = id {
        listed_tls::enable(values, NodeId(id), &ensemble, distributed);
    }
    config.client_address = config.add_listen_addresses(client_address(
        values,
        ClientPort::Plaintext,
        own_line,
        &ensemble,
    )?);
    values.check_rejected(distributed.then_some(&ensemble), warnings)?;

    let values = &*values;
    config.secure_client_address = config.add_listen_addresses(client_address(
        values,
        ClientPort::Secure,
        own_line,
        &ensemble,
    )?);
    if config.client_address.is_none() && config.secure_client_address.is_none() {
        warnings.push(
            "clientPort is not set: this server will not accept client connections".to_owned(),
        );
    }

    let is_observer =
        ensemble.servers.get(&NodeId(config.id)).is_some_and(|server| server.observer);
    if distributed {
        check_role(values, config.id, is_observer, warnings)?;
        config.reconfig = members::reconfig(values, &ensemble)?;
        config.ensemble = ensemble;
    } else {
        config.standalone_server = ensemble.servers.into_values().next();
    }

    data_directory::check(
        &config.data_dir,
        &config.data_log_dir,
        values.is_true("datadir.autocreate"),
    )?;
    recover_membership(values, &mut config, warnings)?;

    apply_timeouts_and_limits(values, &mut config)?;
    apply_storage_settings(values, &mut config, warnings);
    apply_admin_settings(values, &mut config, warnings)?;

    config.initial_configuration = values.public_text().map(str::to_owned);
    config.quorum_listen_on_all_ips = values.is_true("quorumListenOnAllIPs");
    config.leader_serves = values.is_yes("leaderServes");
    config.read_only_mode = values.is_true("readonlymode.enabled");

    let scrub_rate = values.number("quorate.scrub.bytesPerSecond").unsigned_abs();
    config.scrub = ScrubSettings {
        interval: u64::try_from(values.number("quorate.scrub.intervalMs"))
            .ok()
            .map(Duration::from_millis),
        bytes_per_second: NonZeroU64::new(scrub_rate).expect("the key's range was checked"),
    };
    let backup = ["quorate.backup.url", "quorate.backup.interval", "quorate.backup.retention"]
        .map(|key| (key, values.text(key)));
    config.backup = BackupSettings::parse(backup)
        .map_err(|error| ConfigError::Validation(error.to_string()))?;

    config.failure_detector = values.is_true("quorate.failureDetector");
    config.leader_priority = LeaderPriority::new(values.number("quorate.leaderPriority"))
        .expect("the key's range was checked");
    config.enforce_quota = values.is_true("enforceQuota");
    apply_ttl_settings(values, &mut config, warnings);
    config.local_sessions = distributed && values.is_true("localSessionsEnabled");
    config.upgrade_local_sessions = values.is_true("localSessionsUpgradingEnabled");
    config.skip_acl = values.is_yes("skipACL");
    config.super_digest = Some(values.text("DigestAuthenticationProvider.superDigest").to_owned())
        .filter(|text| !text.is_empty());

    (config.logins, config.client_kerberos) = logins(values, warnings)?;
    config.peer_logins = peer_logins(values, distributed, warnings)?.map(Arc::new);

    config.client_tls = client_tls(values, warnings)?;
    listed_tls::prepare(values, &mut config, warnings);
    config.peer_tls =
        if distributed { peer_tls(values, config.own_server(), warnings)? } else { None };
    // A leader needs the scheme to check the writes of other servers' TLS clients.
    let has_secure_line =
        config.ensemble.servers.values().any(|server| server.secure_client.is_some());
    config.x509_in_acls =
        config.client_tls.is_some() || has_secure_line || values.has_provider(X509_PROVIDER);
    config.x509_super = Some(values.text("X509AuthenticationProvider.superUser").to_owned())
        .filter(|text| !text.is_empty());
    config.sasl_in_acls = values.has_provider(SASL_PROVIDER);
    config.sasl_wildcard_user =
        Some(values.text("letAnySaslUserDoX").to_owned()).filter(|text| !text.is_empty());

    // These steps depend on the authentication and TLS settings above.
    apply_admin_tls(values, &mut config, warnings)?;
    auth_schemes::apply(values, &mut config, warnings)?;
    warnings.extend(exposed_data_warning(values, &config));

    config.audit = audit::settings(values, Some(&config), warnings);
    Ok(config)
}

/// With `reconfigEnabled`, applies the membership in the data directory, and the addresses that it
/// gives this server.
fn recover_membership(
    values: &ConfiguredValues,
    config: &mut Config,
    warnings: &mut Vec<String>,
) -> Result<(), ConfigError> {
    let is_tls_only = config.is_tls_only();
    let (Some(configured), Some(reconfig)) = (config.own_server().cloned(), &mut config.reconfig)
    else {
        return Ok(());
    };
    let stored = stored_memberships(&config.data_dir)
        .map_err(|error| ConfigError::DataDir(error.to_string()))?;
    let chosen = zookeeper_member::stored_membership::choose(
        &config.ensemble,
        std::mem::take(&mut reconfig.pending),
        &stored,
        warnings,
    )
    .map_err(|error| ConfigError::DataDir(error.to_string()))?;
    config.ensemble = chosen.active;
    reconfig.pending = chosen.pending;

    let local = config.own_server().unwrap_or(&configured).for_listening(&configured, is_tls_only);
    let addresses = |port: ClientPort| {
        let before = port.listed(&configured);
        let after = port.listed(&local);
        let has_moved =
            local.addresses != configured.addresses || config.is_reconfigured() && before != after;
        match (after, port.configured(config)) {
            (Some(listed), Some(address)) if !has_moved && address.port() == listed.port => {
                Ok(config.listen_addresses(Some(address)))
            }
            (Some(listed), _) => member_client_address(listed, values, &config.ensemble),
            (None, _) if before.is_some() => Ok(Vec::new()),
            (None, address) => Ok(config.listen_addresses(address)),
        }
    };
    let plaintext = addresses(ClientPort::Plaintext)?;
    let secure = addresses(ClientPort::Secure)?;
    config.client_address = config.add_listen_addresses(plaintext);
    config.secure_client_address = config.add_listen_addresses(secure);
    config.local_server = Some(local);
    Ok(())
}

/// Validates `myid` against the ensemble, and checks the keys that a member requires.
fn member_id(
    values: &ConfiguredValues,
    id: Option<u64>,
    ensemble: &Ensemble,
    config: &Config,
) -> Result<u64, ConfigError> {
    let ids: Vec<String> = ensemble.servers.keys().map(|id| id.0.to_string()).collect();
    let ids = ids.join(", ");
    let myid_path = config.data_dir.join("myid");
    let Some(id) = id else {
        let message = format!(
            "{} is missing: create it with this server's id (one of {ids})",
            myid_path.display()
        );
        return Err(ConfigError::Validation(message));
    };

    if !ensemble.servers.contains_key(&NodeId(id)) {
        return Err(ConfigError::Validation(format!(
            "{} contains {id}, but server.{id} is not configured: expected one of {ids}",
            myid_path.display()
        )));
    }

    for limit in ["initLimit", "syncLimit"] {
        if !values.is_set(limit) {
            return Err(values.missing(
                limit,
                "specify a positive number of ticks (typically initLimit=10 and syncLimit=5)",
            ));
        }
    }

    // A session id holds the server id in one byte, and 255 is reserved (Java:
    // EphemeralType.validateServerId).
    if values.is_true("extendedTypesEnabled") && id > 254 {
        return Err(values.invalid(
            "extendedTypesEnabled",
            &format!(
                "requires a server id of at most 254, but {} contains {id}",
                myid_path.display()
            ),
        ));
    }
    Ok(id)
}

/// As in Java, `server.N` takes precedence over `peerType`, which must still be valid.
fn check_role(
    values: &ConfiguredValues,
    id: u64,
    observer: bool,
    warnings: &mut Vec<String>,
) -> Result<(), ConfigError> {
    let peer_type = values.text("peerType");
    if !["observer", "participant"].iter().any(|role| peer_type.eq_ignore_ascii_case(role)) {
        return Err(values.invalid("peerType", "must be participant or observer"));
    }
    if peer_type.eq_ignore_ascii_case("observer") != observer {
        let role = if observer { "an observer" } else { "a participant" };
        warnings.push(format!(
            "peerType={peer_type} is ignored: server.{id} declares this server {role}"
        ));
    }
    Ok(())
}

/// The addresses of a client port, from its keys or from this server's `server.N` line.
fn client_address(
    values: &ConfiguredValues,
    port: ClientPort,
    own_line: Option<&Server>,
    ensemble: &Ensemble,
) -> Result<Vec<SocketAddr>, ConfigError> {
    let (port_key, host_key) = match port {
        ClientPort::Plaintext => ("clientPort", "clientPortAddress"),
        ClientPort::Secure => ("secureClientPort", "secureClientPortAddress"),
    };
    let listed = own_line.and_then(|server| port.listed(server));
    if !values.is_set(port_key) {
        if values.is_set(host_key) {
            return Err(values.invalid(host_key, &format!("requires {port_key}")));
        }
        return listed
            .map_or(Ok(Vec::new()), |listed| member_client_address(listed, values, ensemble));
    }

    let number = values.number(port_key) as u16;
    let host = if values.is_set(host_key) {
        values.text(host_key).trim_matches(['[', ']'])
    } else {
        "0.0.0.0"
    };
    let configured = resolve(&HostPort { host: host.to_owned(), port: number }, values, host_key)?;

    let Some(listed) = listed else { return Ok(configured) };
    let addresses = member_client_address(listed, values, ensemble)?;
    let is_consistent = |address: &SocketAddr| {
        if address.ip().is_unspecified() {
            listed.port == number
        } else {
            addresses.contains(address)
        }
    };
    if addresses.is_empty() || configured.iter().any(is_consistent) {
        Ok(addresses)
    } else {
        let problem = format!(
            "conflicts with {listed} in this server's server.N line: make them match, or remove \
             {port_key}"
        );
        Err(values.invalid(port_key, &problem))
    }
}

/// Resolves the client address in this server's line. If a reconfig has set it, the running server
/// retries and logs the error.
fn member_client_address(
    address: &HostPort,
    values: &ConfiguredValues,
    ensemble: &Ensemble,
) -> Result<Vec<SocketAddr>, ConfigError> {
    match resolve(address, values, "server.N") {
        Err(_) if members::is_reconfigured(values, ensemble) => Ok(Vec::new()),
        result => result,
    }
}

/// Returns the local addresses of a host, at least one.
fn resolve(
    host_port: &HostPort,
    values: &ConfiguredValues,
    key: &'static str,
) -> Result<Vec<SocketAddr>, ConfigError> {
    if host_port.is_wildcard() {
        return Ok(vec![wildcard_address(host_port.port)]);
    }
    match Resolver::system().lookup_blocking(&host_port.host, host_port.port) {
        Ok(addresses) => Ok(select_local(addresses)),
        Err(_) if values.is_set(key) => {
            Err(values.invalid(key, "cannot be resolved: expected a local host name or IP address"))
        }
        Err(_) => Err(ConfigError::Validation(format!(
            "{key}: cannot resolve {host_port}: expected a local host name or IP address"
        ))),
    }
}

/// The wildcard address, dual-stack if IPv6 is available. Java treats 0.0.0.0 the same way.
fn wildcard_address(port: u16) -> SocketAddr {
    let has_ipv6 = TcpListener::bind((Ipv6Addr::UNSPECIFIED, 0)).is_ok();
    if has_ipv6 { (Ipv6Addr::UNSPECIFIED, port).into() } else { ([0, 0, 0, 0], port).into() }
}

fn apply_timeouts_and_limits(
    values: &ConfiguredValues,
    config: &mut Config,
) -> Result<(), ConfigError> {
    let millis = |name| values.size(name).map(Duration::from_millis);
    let count = |name| u32::try_from(values.number(name)).unwrap_or(0);

    config.tick = millis("tickTime").expect("validated as positive");
    if values.is_set("initLimit") {
        config.init_limit = count("initLimit");
    }
    if values.is_set("syncLimit") {
        config.sync_limit = count("syncLimit");
    }

    config.min_session_timeout = millis("minSessionTimeout").unwrap_or(2 * config.tick);
    config.max_session_timeout = millis("maxSessionTimeout").unwrap_or(20 * config.tick);
    if config.min_session_timeout > config.max_session_timeout {
        let min = config.min_session_timeout.as_millis();
        let max = config.max_session_timeout.as_millis();
        let name = if values.is_set("minSessionTimeout") {
            "minSessionTimeout"
        } else {
            "maxSessionTimeout"
        };
        return Err(values.invalid(
            name,
            &format!(
                "is invalid: the minimum session timeout ({min} ms) exceeds the maximum ({max} ms)"
            ),
        ));
    }

    if let Some(backlog) = values.size("clientPortListenBacklog").filter(|&backlog| backlog > 0) {
        config.client_backlog = backlog as u32;
    }
    config.max_client_connections = count("maxClientCnxns");
    config.max_connections = count("maxCnxns");
    config.threads = NonZeroUsize::new(values.number("threads") as usize).unwrap_or(config.threads);
    config.outstanding_max = values.number("globalOutstandingLimit") as usize;

    config.jute_max = values.number("jute.maxbuffer") as usize;
    // Defaults to `jute.maxbuffer`, as in Java.
    let extra = values
        .is_set("jute.maxbuffer.extrasize")
        .then(|| values.number("jute.maxbuffer.extrasize") as usize);
    config.jute_extra = extra.unwrap_or(config.jute_max);

    config.container_check_interval =
        millis("znode.container.checkIntervalMs").expect("validated as positive");
    config.containers_per_minute = count("znode.container.maxPerMinute");
    config.container_never_used =
        millis("znode.container.maxNeverUsedIntervalMs").unwrap_or_default();

    // Zero or less means no limit.
    let limit = |name| {
        usize::try_from(values.number(name)).ok().filter(|&limit| limit > 0).unwrap_or(usize::MAX)
    };
    config.multi_read = MultiReadLimits {
        ops: limit("multiRead.maxOps"),
        response_bytes: limit("multiRead.maxResponseBytes"),
    };

    if values.is_set("quorate.electionHoldMs") {
        config.election_hold = millis("quorate.electionHoldMs").unwrap_or_default();
        config.extends_election_hold = false;
    }
    config.slow_request_threshold =
        values.number("quorate.slowRequestThresholdMs").try_into().ok().map(Duration::from_millis);
    config.client_port_facts = values.is_true("quorate.clientPortFacts");

    config.observer_master_port =
        Some(values.number("observerMasterPort") as u16).filter(|&port| port > 0);
    config.observer_reconnect_delay = millis("observer.reconnectDelayMs").unwrap_or_default();
    config.observer_election_delay = millis("observer.election.DelayMs").unwrap_or_default();

    config.bind_attempts = count("electionPortBindRetry");
    config.election_connect_timeout = millis("cnxTimeout").expect("validated as positive");
    config.notification_interval_min =
        millis("fastleader.minNotificationInterval").expect("validated as positive");
    config.notification_interval_max =
        millis("fastleader.maxNotificationInterval").expect("validated as positive");
    Ok(())
}

fn apply_ttl_settings(values: &ConfiguredValues, config: &mut Config, warnings: &mut Vec<String>) {
    config.extended_types = values.is_true("extendedTypesEnabled");
    config.emulate_353_ttl = values.is_true("emulate353TTLNodes");
    if config.emulate_353_ttl && !config.extended_types {
        warnings.push(
            "emulate353TTLNodes=true has no effect: extendedTypesEnabled is false".to_owned(),
        );
    } else if config.emulate_353_ttl && config.id > 127 {
        warnings.push(format!(
            "emulate353TTLNodes=true turns the ephemeral nodes of this server's clients into TTL \
             nodes that outlive their sessions, because its id {} is above 127: use a lower id, or \
             remove the setting if no data comes from ZooKeeper 3.5.3",
            config.id
        ));
    }
}

fn apply_storage_settings(
    values: &ConfiguredValues,
    config: &mut Config,
    warnings: &mut Vec<String>,
) {
    config.digest = values.is_true("digest.enabled");
    config.close_session_txn = values.is_true("closeSessionTxn.enabled");
    config.autocreate = values.is_true("db.autocreate");
    config.trust_empty_snapshot = values.is_true("snapshot.trust.empty");
    config.snap_count = values.size("snapCount").unwrap_or(0);
    if config.snap_count < 2 {
        warnings
            .push(format!("snapCount={} is below the minimum; using 2", values.text("snapCount")));
        config.snap_count = 2;
    }
    // Sizes are in KiB. Zero or less means no limit.
    let kilobytes = |name| values.size(name).map(|size: u64| size.saturating_mul(1024));
    config.snap_bytes =
        kilobytes("snapSizeLimitInKb").filter(|&bytes| bytes > 0).unwrap_or(u64::MAX);
    config.prealloc_bytes = kilobytes("preAllocSize").unwrap_or(0);
    let retain_count = values.number("autopurge.snapRetainCount");
    config.snapshots_kept = usize::try_from(retain_count.max(3)).unwrap_or(3);
    if retain_count < 3 {
        warnings.push(format!(
            "autopurge.snapRetainCount={retain_count} is below the minimum; using 3"
        ));
    }

    let text = values.text("autopurge.purgeInterval");
    let interval = parse_interval(text).expect("intervals are validated on load");
    if !interval.is_zero() {
        config.purge_interval = Some(interval.max(PURGE_INTERVAL_MIN));
        if interval < PURGE_INTERVAL_MIN {
            warnings.push(format!("autopurge.purgeInterval={text} is below the minimum; using 1s"));
        }
    }
}

fn apply_admin_settings(
    values: &ConfiguredValues,
    config: &mut Config,
    warnings: &mut Vec<String>,
) -> Result<(), ConfigError> {
    config.four_letter_words = values
        .text("4lw.commands.whitelist")
        .split(',')
        .map(|word| word.trim().to_owned())
        .collect();
    config.four_letter_words.retain(|word| !word.is_empty());
    for word in config
        .four_letter_words
        .iter()
        .filter(|word| *word != "*" && FourLetterWord::from_name(word).is_none())
    {
        warnings.push(format!("4lw.commands.whitelist contains the unknown command {word}"));
    }

    config.admin_path = values.text("admin.commandURL").to_owned();
    config.admin_snapshot = values.is_true("admin.snapshot.enabled");
    config.admin_restore = values.is_true("admin.restore.enabled");
    config.root_grants.snapshot = values.is_set("admin.snapshot.enabled");
    config.root_grants.restore = values.is_set("admin.restore.enabled");
    config.superuser_only.restore = !config.root_grants.restore;
    config.admin_restore_bytes_max =
        values.size("quorate.admin.restore.maxBytes").unwrap_or(config.admin_restore_bytes_max);
    config.admin_interval =
        values.size("admin.rateLimiterIntervalInMS").map(Duration::from_millis).unwrap_or_default();

    if values.is_true("admin.enableServer") {
        let host = values.text("admin.serverAddress");
        let host_port =
            HostPort { host: host.to_owned(), port: values.number("admin.serverPort") as u16 };
        match resolve(&host_port, values, "admin.serverAddress") {
            // Java ensemble members also continue without the admin server.
            Err(error) if !config.is_standalone() => {
                warnings.push(format!("admin server disabled: {error}"))
            }
            result => config.admin_address = config.add_listen_addresses(result?),
        }
    } else {
        config.superuser_only.snapshot = !config.root_grants.snapshot;
        config.superuser_only.client_names = !config
            .four_letter_words
            .iter()
            .any(|word| ["*", "cons", "stat"].contains(&word.as_str()));
    }

    match values.text("metricsProvider.className") {
        PROMETHEUS_PROVIDER => {
            let host = values.text("metricsProvider.httpHost").to_owned();
            const PORT: &str = "metricsProvider.httpPort";
            let port = values
                .text(PORT)
                .parse()
                .map_err(|_| values.invalid(PORT, "must be an integer from 0 to 65535"))?;
            let host_port = HostPort { host, port };
            config.metrics_address = config.add_listen_addresses(resolve(
                &host_port,
                values,
                "metricsProvider.httpHost",
            )?);
        }
        DEFAULT_METRICS | NO_METRICS => {}
        other => warnings.push(format!(
            "metricsProvider.className={other} is not supported: use {PROMETHEUS_PROVIDER}"
        )),
    }
    Ok(())
}

/// Warns if other hosts can use the admin server's `snapshot` or `restore` without a verified
/// login. The ACLs are not known before startup.
fn exposed_data_warning(values: &ConfiguredValues, config: &Config) -> Option<String> {
    let address =
        config.admin_address.filter(|address| !address.ip().to_canonical().is_loopback())?;
    let required = &config.logins.required;
    let verifies_logins = !required.is_empty()
        && required.iter().all(|scheme| scheme == "sasl" || scheme == "x509")
        || config.client_address.is_none()
            && config.client_tls.as_ref().is_some_and(crate::ClientTls::requires_certificate);
    if verifies_logins
        || values.is_true("admin.forceHttps") && values.is_true("admin.needClientAuth")
    {
        return None;
    }

    let (action, settings) = match (config.admin_snapshot, config.admin_restore) {
        (true, true) => {
            ("download or replace", "admin.snapshot.enabled=false and admin.restore.enabled=false")
        }
        (true, false) => ("download", "admin.snapshot.enabled=false"),
        (false, true) => ("replace", "admin.restore.enabled=false"),
        (false, false) => return None,
    };
    Some(format!(
        "anyone who reaches the admin server on {address} can {action} all data, unless ACLs \
         protect it: set {settings}, or require client certificates with admin.forceHttps=true and \
         admin.needClientAuth=true"
    ))
}
