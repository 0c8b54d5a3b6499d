//! Builds the server's configuration from the flag values, with the checks that etcd makes before
//! it starts.

mod discovery;
mod gates;
mod tls;
mod tokens;

use super::error::{ConfigError, invalid};
use super::flags;
use super::sources::FlagValues;
use super::value::{FlagKind, ParsedFlagValue};
use crate::config::{Discovery, Retention};
use crate::{ClusterState, Config};
use archive::BackupSettings;
use etcd_migrate::data_dir::{DirContents, contents, resolve_wal_dir};
use etcd_migrate::initial_cluster::{unresolved_host, urls_match};
use etcd_wire::bootstrap::{InitialClusterError, MemberSpec, parse_initial_cluster};
use etcd_wire::url::{Address, Url};
use etcd_wire::version::Version;
use gates::FeatureGates;
use replica::LeaderPriority;
use runtime::scrub::ScrubSettings;
use std::net::{IpAddr, UdpSocket};
use std::num::NonZeroU64;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Maximum election timeout, in milliseconds.
const ELECTION_MS_MAX: u64 = 50_000;
/// The default and the minimum interval between progress notifications to idle watches (etcd's
/// v3rpc/watch.go).
const WATCH_PROGRESS: Duration = Duration::from_secs(10 * 60);
const WATCH_PROGRESS_MIN: Duration = Duration::from_millis(100);
/// Timeout for resolving this member's advertised host name (etcd's pkg/netutil). Kubernetes
/// publishes a pod's DNS name only once the pod is running.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);
const LOOKUP_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Builds the configuration, or returns the first validation error. Appends non-fatal problems to
/// `warnings`.
pub(super) fn config(
    values: &FlagValues,
    warnings: &mut Vec<String>,
) -> Result<Config, ConfigError> {
    check_listeners(values)?;
    check_advertised(values)?;
    check_timing(values)?;
    if values.is_set("listen-client-urls")
        && !values.is_set("advertise-client-urls")
        && !values.is_from_file()
    {
        return invalid(
            "--advertise-client-urls is required when --listen-client-urls is set explicitly",
        );
    }

    let name = values.text("name").to_owned();
    if name == "default" {
        warnings.push(
            "this member uses the name \"default\"; set a unique --name on each member".to_owned(),
        );
    }
    let advertise_peer =
        advertised(values, "initial-advertise-peer-urls", "listen-peer-urls", warnings);
    let advertise_client =
        advertised(values, "advertise-client-urls", "listen-client-urls", warnings);

    let data_dir = match values.text("data-dir") {
        "" => PathBuf::from(format!("{name}.etcd")),
        dir => PathBuf::from(dir),
    };
    let wal_dir = match values.text("wal-dir") {
        "" => None,
        dir => resolve_wal_dir(&data_dir, Path::new(dir))
            .map_err(|error| ConfigError::Invalid(error.to_string()))?,
    };

    let is_first_start =
        matches!(contents(&data_dir), DirContents::Empty | DirContents::Unrelated(_));
    let discovery = discovery::read(values, is_first_start, warnings)?;
    let initial_cluster = match initial_cluster(values, &name, &advertise_peer) {
        _ if discovery.is_some() || values.is_changed("discovery") => Vec::new(),
        Err(error) if !is_first_start => {
            warnings.push(format!("{error}; the flag has no effect, because this member has data"));
            Vec::new()
        }
        parsed => parsed?,
    };

    // RKE2 gives a joining member its peer URL only in the initial cluster.
    let advertise_peer = match initial_cluster.iter().find(|member| member.name == name) {
        Some(listed) if is_joining(values) && !values.is_changed("initial-advertise-peer-urls") => {
            listed.peer_urls.clone()
        }
        _ => advertise_peer,
    };
    if is_first_start && discovery.is_none() {
        check_initial_cluster(&name, &advertise_peer, &initial_cluster)?;
    }

    let catchup = ["snapshot-catchup-entries", "experimental-snapshot-catchup-entries"];
    let catchup = catchup.into_iter().find(|name| values.is_set(name)).unwrap_or(catchup[0]);
    let effective_flag = |name: &'static str, legacy_name: &'static str| {
        if values.is_set(legacy_name) && !values.is_set(name) { legacy_name } else { name }
    };
    let corrupt_check =
        values.duration(effective_flag("corrupt-check-time", "experimental-corrupt-check-time"));
    let compact_check =
        effective_flag("compact-hash-check-time", "experimental-compact-hash-check-time");
    if values.duration(compact_check).is_zero() {
        return invalid(format!("--{compact_check} must be >0 (set to 0s)"));
    }

    let watch_progress = match values.duration(effective_flag(
        "watch-progress-notify-interval",
        "experimental-watch-progress-notify-interval",
    )) {
        Duration::ZERO => WATCH_PROGRESS,
        interval => interval.max(WATCH_PROGRESS_MIN),
    };

    let mut tls = tls::read(values, warnings)?;
    // A forged SRV record can name any host with a publicly trusted certificate, so etcd requires
    // one for the domain.
    if let Some(Discovery::Dns { domain, .. }) = &discovery
        && is_first_start
        && tls.peers.ca_file.is_none()
    {
        tls.peers.server_name = Some(domain.clone());
    }

    let gates = FeatureGates::read(values, warnings)?;
    let tokens = tokens::read(values)?;
    let peer_source_address = if gates.get("SetMemberLocalAddr") == Some(true) {
        source_address(&advertise_peer, warnings)
    } else {
        None
    };

    let metrics = values.text("metrics").to_lowercase();
    if !["", "basic", "extensive"].contains(&metrics.as_str()) {
        warnings.push(format!("--metrics={metrics} has no effect: expected basic or extensive"));
    }

    let clamp = |number: u64| u32::try_from(number).unwrap_or(u32::MAX) as usize;
    let defaults = Config::new(&name, data_dir);
    Ok(Config {
        threads: NonZeroUsize::new(clamp(values.number("threads"))).unwrap_or(defaults.threads),
        wal_dir,
        listen_peer_urls: values.urls("listen-peer-urls"),
        listen_client_urls: values.urls("listen-client-urls"),
        listen_client_http_urls: values.urls("listen-client-http-urls"),
        listen_metrics_urls: values.urls("listen-metrics-urls"),
        initial_advertise_peer_urls: advertise_peer,
        has_default_peer_urls: !values.is_set("initial-advertise-peer-urls"),
        advertise_client_urls: advertise_client,
        initial_cluster,
        discovery,
        initial_cluster_token: values.text("initial-cluster-token").to_owned(),
        initial_cluster_state: match values.text("initial-cluster-state") {
            "existing" => ClusterState::Existing,
            _ => ClusterState::New,
        },
        rebootstrap: values.bool("found-anew"),
        force_new_cluster: values.bool("force-new-cluster"),
        discard_v2_keys: matches!(
            values.text("v2-deprecation"),
            "write-only-skip-check" | "write-only-drop-data" | "gone"
        ),
        strict_reconfig_check: values.bool("strict-reconfig-check"),
        max_learners: clamp(values.number("max-learners")),
        heartbeat_interval: Duration::from_millis(values.number("heartbeat-interval")),
        election_timeout: Duration::from_millis(values.number("election-timeout")),
        pre_vote: values.bool("pre-vote"),
        failure_detector: values.bool("failure-detector"),
        target_cluster_version: Version::parse_cluster(values.text("target-cluster-version")),
        downgrade_check_time: values
            .duration(effective_flag("downgrade-check-time", "experimental-downgrade-check-time")),
        leader_priority: LeaderPriority::new(values.number("leader-priority"))
            .expect("the flag's range was checked"),
        scrub: scrub(values)?,
        backup: backup(values)?,
        snapshot_count: values.nonzero("snapshot-count"),
        snapshot_catchup_entries: values.nonzero(catchup),
        max_request_bytes: clamp(values.number("max-request-bytes")),
        max_txn_ops: clamp(values.number("max-txn-ops")),
        cors: values.list("cors"),
        host_whitelist: values.list("host-whitelist"),
        json_gateway: values.bool("enable-grpc-gateway"),
        max_concurrent_streams: u32::try_from(values.nonzero("max-concurrent-streams"))
            .unwrap_or(u32::MAX),
        grpc_keepalive_interval: values.duration("grpc-keepalive-interval"),
        grpc_keepalive_timeout: values.duration("grpc-keepalive-timeout"),
        quota_backend_bytes: u64::try_from(values.signed("quota-backend-bytes"))
            .ok()
            .filter(|&bytes| bytes > 0),
        auto_compaction: retention(values, warnings)?,
        initial_corrupt_check: gates.get("InitialCorruptCheck") == Some(true),
        reported_feature_gates: gates.effective(),
        lease_checkpoints: gates.get("LeaseCheckpoint"),
        peer_source_address,
        reuse_port: values.bool("socket-reuse-port"),
        corrupt_check_time: Some(corrupt_check).filter(|time| !time.is_zero()),
        compact_hash_check_time: values.duration(compact_check),
        warning_request_duration: match values.duration(effective_flag(
            "warning-unary-request-duration",
            "experimental-warning-unary-request-duration",
        )) {
            Duration::ZERO => defaults.warning_request_duration,
            duration => duration,
        },
        warning_apply_duration: values.duration(effective_flag(
            "warning-apply-duration",
            "experimental-warning-apply-duration",
        )),
        audit_log: super::log::audit_output(values, warnings)?,
        extensive_metrics: metrics == "extensive",
        watch_progress_notify_interval: watch_progress,
        client_tls: tls.clients,
        peer_tls: tls.peers,
        client_auto_tls: tls.client_auto,
        peer_auto_tls: tls.peer_auto,
        anonymous_cluster_info: values.bool("anonymous-cluster-info"),
        auth_token: tokens.kind,
        auth_token_ttl: tokens.ttl,
        bcrypt_cost: tokens.bcrypt_cost,
        ..defaults
    })
}

fn backup(values: &FlagValues) -> Result<Option<BackupSettings>, ConfigError> {
    let settings = [
        ("--backup-url", values.text("backup-url")),
        ("--backup-interval", values.text("backup-interval")),
        ("--backup-retention", values.text("backup-retention")),
    ];
    BackupSettings::parse(settings).map_err(|error| ConfigError::Invalid(error.to_string()))
}

fn scrub(values: &FlagValues) -> Result<ScrubSettings, ConfigError> {
    let text = values.text("scrub-interval");
    let rate = values.number("scrub-bytes-per-second");
    let interval = match ParsedFlagValue::parse(FlagKind::Duration, text) {
        _ if text == "auto" => None,
        Ok(ParsedFlagValue::Duration(nanoseconds @ 0..)) => {
            Some(Duration::from_nanos(nanoseconds.unsigned_abs()))
        }
        _ => {
            return invalid(format!(
                "--scrub-interval={text} must be auto, a duration such as 1h, or 0 to disable the \
                 scrub"
            ));
        }
    };
    let min = ScrubSettings::BYTES_PER_SECOND_MIN;
    match NonZeroU64::new(rate) {
        Some(bytes_per_second) if rate >= min => Ok(ScrubSettings { interval, bytes_per_second }),
        _ => invalid(format!(
            "--scrub-bytes-per-second={rate} must be at least {min}; --scrub-interval=0 disables \
             the scrub"
        )),
    }
}

/// Parses the retention. A bare number means hours or revisions, depending on the mode. Zero or
/// empty disables auto-compaction.
fn retention(
    values: &FlagValues,
    warnings: &mut Vec<String>,
) -> Result<Option<Retention>, ConfigError> {
    let text = values.text("auto-compaction-retention");
    let revisions = values.text("auto-compaction-mode") == "revision";
    let retention = match (text.parse::<u64>(), ParsedFlagValue::parse(FlagKind::Duration, text)) {
        (Ok(number), _) if revisions => Retention::Revisions(number),
        (Ok(hours), _) => Retention::Period(Duration::from_secs(hours.saturating_mul(3600))),
        (_, _) if text.is_empty() => return Ok(None),
        _ if text.starts_with('-') => {
            return invalid(format!(
                "--auto-compaction-retention={text} must not be negative; 0 disables \
                 auto-compaction"
            ));
        }
        (_, Ok(ParsedFlagValue::Duration(nanoseconds))) if revisions => {
            warnings.push(format!(
                "--auto-compaction-retention={text} retains {nanoseconds} revisions, as in etcd; \
                 set a number of revisions, or --auto-compaction-mode=periodic"
            ));
            Retention::Revisions(nanoseconds.unsigned_abs())
        }
        (_, Ok(ParsedFlagValue::Duration(nanoseconds))) => {
            Retention::Period(Duration::from_nanos(nanoseconds.unsigned_abs()))
        }
        _ if revisions => {
            return invalid(format!(
                "--auto-compaction-retention={text} must be a number of revisions, such as 1000"
            ));
        }
        _ => {
            return invalid(format!(
                "--auto-compaction-retention={text} must be a number of hours or a duration, such \
                 as 1 or 30m"
            ));
        }
    };

    let is_disabled =
        matches!(retention, Retention::Revisions(0) | Retention::Period(Duration::ZERO));
    Ok(if is_disabled { None } else { Some(retention) })
}

/// Returns the first advertised IP address that is neither loopback nor a wildcard (etcd's
/// InferLocalAddr).
fn source_address(advertised: &[Url], warnings: &mut Vec<String>) -> Option<IpAddr> {
    let mut addresses = advertised.iter().filter_map(|url| host_port(url).0.parse::<IpAddr>().ok());
    let address = addresses.find(|address| !address.is_loopback() && !address.is_unspecified());
    if address.is_none() {
        warnings.push(
            "SetMemberLocalAddr has no effect: --initial-advertise-peer-urls has no \
                 non-loopback IP address"
                .to_owned(),
        );
    }
    address
}

/// Listen URLs must use IP addresses rather than host names.
fn check_listeners(values: &FlagValues) -> Result<(), ConfigError> {
    for flag in
        ["listen-peer-urls", "listen-client-urls", "listen-client-http-urls", "listen-metrics-urls"]
    {
        for url in &values.urls(flag) {
            let (host, _) = host_port(url);
            if host != "localhost" && !host.is_empty() && host.parse::<IpAddr>().is_err() {
                return invalid(format!(
                    "expected IP in URL for binding ({url}): --{flag} takes http://IP:port or \
                     http://localhost:port"
                ));
            }
        }
    }
    Ok(())
}

/// Advertised URLs must have a host.
fn check_advertised(values: &FlagValues) -> Result<(), ConfigError> {
    for flag in ["initial-advertise-peer-urls", "advertise-client-urls"] {
        for url in &values.urls(flag) {
            if matches!(url.address(), Address::Tcp { host, .. } if host.is_empty()) {
                return invalid(format!(
                    "--{flag} \"{url}\" must be \"host:port\" (unexpected empty host ({url}))"
                ));
            }
        }
    }
    Ok(())
}

/// Returns `("", 0)` for a Unix socket.
fn host_port(url: &Url) -> (&str, u16) {
    match url.address() {
        Address::Tcp { host, port } => (host, *port),
        Address::Unix(_) => ("", 0),
    }
}

fn check_timing(values: &FlagValues) -> Result<(), ConfigError> {
    let heartbeat = values.number("heartbeat-interval");
    let election = values.number("election-timeout");
    if heartbeat == 0 {
        return invalid("--heartbeat-interval must be >0 (set to 0ms)");
    }
    if election == 0 {
        return invalid("--election-timeout must be >0 (set to 0ms)");
    }
    if 5 * heartbeat > election {
        return invalid(format!(
            "--election-timeout[{election}ms] should be at least as 5 times as \
             --heartbeat-interval[{heartbeat}ms]"
        ));
    }
    if election > ELECTION_MS_MAX {
        return invalid(format!(
            "--election-timeout[{election}ms] is too long, and should be set less than \
             {ELECTION_MS_MAX}ms"
        ));
    }
    Ok(())
}

/// The advertised URLs. If the flag has its default and the member listens on 0.0.0.0, it
/// advertises this machine's address.
fn advertised(
    values: &FlagValues,
    flag: &'static str,
    listen: &str,
    warnings: &mut Vec<String>,
) -> Vec<Url> {
    let urls = values.urls(flag);
    let is_default = ParsedFlagValue::Urls(urls.clone())
        == flags::find(flag).expect("the flag is in the table").default_value();
    let listen_urls = values.urls(listen);
    let Some(listen) =
        listen_urls.first().filter(|url| is_default && host_port(url).0 == "0.0.0.0")
    else {
        return urls;
    };
    let Some(detected) = default_route_address().and_then(|ip| {
        Url::parse(&format!("{}://{ip}:{}", scheme(listen), host_port(listen).1)).ok()
    }) else {
        return urls;
    };
    warnings.push(format!("--{flag} is not set; advertising {detected}"));
    vec![detected]
}

fn scheme(url: &Url) -> &'static str {
    if url.is_secure() { "https" } else { "http" }
}

/// Returns the source address of the default route, without sending a packet.
fn default_route_address() -> Option<IpAddr> {
    let socket = UdpSocket::bind("0.0.0.0:0").ok()?;
    socket.connect("192.0.2.1:9").ok()?; // documentation address (RFC 5737); a UDP connect only looks up the route
    socket.local_addr().ok().map(|address| address.ip()).filter(|ip| !ip.is_unspecified())
}

/// Parses `name=url,name=url,…`. A name may be repeated.
fn initial_cluster(
    values: &FlagValues,
    name: &str,
    advertised: &[Url],
) -> Result<Vec<MemberSpec>, ConfigError> {
    if !values.is_changed("initial-cluster") && name != "default" {
        return Ok(vec![MemberSpec { name: name.to_owned(), peer_urls: advertised.to_vec() }]);
    }
    // Installers copy the member list, in which other unstarted members have no name. A joining
    // member does not need them.
    let entries: Vec<&str> = values
        .text("initial-cluster")
        .split(',')
        .filter(|entry| !(is_joining(values) && entry.starts_with('=')))
        .collect();
    let cluster = match parse_initial_cluster(&entries.join(",")) {
        // A member that has data does not need to list any members.
        Err(InitialClusterError::Empty) => Vec::new(),
        parsed => {
            parsed.map_err(|error| ConfigError::Invalid(format!("--initial-cluster: {error}")))?
        }
    };
    let mut urls = cluster.iter().flat_map(|member| &member.peer_urls);
    match urls.find(|url| matches!(url.address(), Address::Unix(path) if path.contains('/'))) {
        Some(url) if cluster.iter().any(|member| member.name != cluster[0].name) => {
            invalid(format!(
                "--initial-cluster: unsupported peer URL {url}: Unix peer sockets must be in the \
                 members' working directory, such as unix://m1:2380"
            ))
        }
        _ => Ok(cluster),
    }
}

fn is_joining(values: &FlagValues) -> bool {
    values.text("initial-cluster-state") == "existing"
}

/// Checks that `--initial-cluster` matches this member's name and URLs. Applies only to a member
/// without data, which bootstraps or joins.
fn check_initial_cluster(
    name: &str,
    advertised: &[Url],
    cluster: &[MemberSpec],
) -> Result<(), ConfigError> {
    if cluster.is_empty() {
        return invalid(
            "initial cluster unset and no discovery URL found: set --initial-cluster \
             name=http://host:port,…",
        );
    }
    let Some(MemberSpec { peer_urls: listed, .. }) =
        cluster.iter().find(|member| member.name == name)
    else {
        let names = cluster
            .iter()
            .map(|member| format!("{:?}", member.name))
            .collect::<Vec<_>>()
            .join(", ");
        return invalid(format!(
            "couldn't find local name {name:?} in the initial cluster configuration, which has \
             {names}: --name and --initial-cluster must agree"
        ));
    };

    let start = Instant::now();
    let mut has_warned = false;
    while !urls_match(listed, advertised) {
        // A host name may not be resolvable yet, so retry. A lookup cannot fix a different number
        // of URLs.
        let unresolved = if listed.len() == advertised.len() {
            unresolved_host(listed.iter().chain(advertised))
        } else {
            None
        };
        if unresolved.is_none() || start.elapsed() > LOOKUP_TIMEOUT {
            let join = |urls: &[Url]| urls.iter().map(Url::as_str).collect::<Vec<_>>().join(",");
            let mismatch = format!(
                "--initial-cluster has {name}={} but --initial-advertise-peer-urls has {}; they \
                 must be the same",
                join(listed),
                join(advertised)
            );
            return Err(match unresolved {
                Some(host) => ConfigError::UnresolvedHost(format!(
                    "{mismatch}, and {host} cannot be resolved"
                )),
                None => ConfigError::Invalid(mismatch),
            });
        }

        if !has_warned && let Some(host) = unresolved {
            has_warned = true;
            eprintln!(
                "quorate: cannot resolve {host} yet; retrying for up to {} s",
                LOOKUP_TIMEOUT.as_secs()
            );
        }
        std::thread::sleep(LOOKUP_RETRY_DELAY);
    }
    Ok(())
}

#[cfg(test)]
mod tests;
