//! Builds the server's configuration from the flag values, with the checks that etcd makes before it starts.

mod gates;
mod tls;
mod tokens;

use super::error::{ConfigFault, rule};
use super::flags;
use super::sources::FlagValues;
use super::value::{FlagKind, ParsedFlagValue};
use crate::config::Retention;
use crate::{ClusterState, Config};
use etcd_migrate::data_dir::{FolderContents, contents, log_folder};
use etcd_migrate::initial_cluster::{are_same, unknown_host};
use etcd_wire::bootstrap::{InitialClusterError, MemberSpec, parse_initial_cluster};
use etcd_wire::url::{Address, Url};
use gates::FeatureGates;
use std::net::{IpAddr, UdpSocket};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Maximum election timeout, in milliseconds.
const ELECTION_MS_MAX: u64 = 50_000;
/// The default and the minimum interval between progress notifications to idle watches (etcd's v3rpc/watch.go).
const WATCH_PROGRESS: Duration = Duration::from_secs(10 * 60);
const WATCH_PROGRESS_MIN: Duration = Duration::from_millis(100);
/// Timeout for resolving this member's advertised host name (etcd's pkg/netutil). Kubernetes publishes a pod's DNS name only once
/// the pod is running.
const LOOKUP_PATIENCE: Duration = Duration::from_secs(30);
const LOOKUP_PAUSE: Duration = Duration::from_secs(1);

/// Builds the configuration, or returns the first validation error. Appends non-fatal problems to `warnings`.
pub(super) fn config(given: &FlagValues, warnings: &mut Vec<String>) -> Result<Config, ConfigFault> {
    check_listeners(given)?;
    check_advertised(given)?;
    check_timing(given)?;
    if given.is_given("listen-client-urls") && !given.is_given("advertise-client-urls") && !given.is_given_by_file() {
        return rule("--advertise-client-urls is required when --listen-client-urls is set explicitly");
    }
    if given.words("log-outputs").len() > 1 && given.words("log-outputs").iter().any(|output| output == "default") {
        return rule(
            "multi logoutput for \"default\" is not supported yet: use \"stderr\" instead of \"default\" in --log-outputs",
        );
    }

    let name = given.text("name").to_owned();
    if name == "default" {
        warnings.push("this member uses the name \"default\"; set a unique --name on each member".to_owned());
    }
    let advertise_peer = advertised(given, "initial-advertise-peer-urls", "listen-peer-urls", warnings);
    let advertise_client = advertised(given, "advertise-client-urls", "listen-client-urls", warnings);
    let data_dir = match given.text("data-dir") {
        "" => PathBuf::from(format!("{name}.etcd")),
        folder => PathBuf::from(folder),
    };
    let wal_dir = match given.text("wal-dir") {
        "" => None,
        folder => log_folder(&data_dir, Path::new(folder)).map_err(ConfigFault::Rule)?,
    };
    let initial_cluster = initial_cluster(given, &name, &advertise_peer)?;
    if matches!(contents(&data_dir), FolderContents::Nothing | FolderContents::Others(_)) {
        check_founders(&name, &advertise_peer, &initial_cluster)?;
    }
    let catchup = ["snapshot-catchup-entries", "experimental-snapshot-catchup-entries"];
    let catchup = catchup.into_iter().find(|name| given.is_given(name)).unwrap_or(catchup[0]);
    let newer =
        |name: &'static str, older: &'static str| if given.is_given(older) && !given.is_given(name) { older } else { name };
    let corrupt_check = given.span(newer("corrupt-check-time", "experimental-corrupt-check-time"));
    let compact_check = newer("compact-hash-check-time", "experimental-compact-hash-check-time");
    if given.span(compact_check).is_zero() {
        return rule(format!("--{compact_check} must be >0 (set to 0s)"));
    }
    let watch_progress = match given.span(newer("watch-progress-notify-interval", "experimental-watch-progress-notify-interval"))
    {
        Duration::ZERO => WATCH_PROGRESS,
        interval => interval.max(WATCH_PROGRESS_MIN),
    };
    let tls = tls::read(given, warnings)?;
    let gates = FeatureGates::read(&given.words("feature-gates"), warnings)?;
    let tokens = tokens::read(given, warnings)?;
    let clamp = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
    let defaults = Config::new(&name, data_dir);
    Ok(Config {
        threads: NonZeroUsize::new(clamp(given.number("threads"))).unwrap_or(defaults.threads),
        wal_dir,
        listen_peer_urls: given.urls("listen-peer-urls"),
        listen_client_urls: given.urls("listen-client-urls"),
        listen_client_http_urls: given.urls("listen-client-http-urls"),
        listen_metrics_urls: given.urls("listen-metrics-urls"),
        initial_advertise_peer_urls: advertise_peer,
        advertise_client_urls: advertise_client,
        initial_cluster,
        initial_cluster_token: given.text("initial-cluster-token").to_owned(),
        initial_cluster_state: match given.text("initial-cluster-state") {
            "existing" => ClusterState::Existing,
            _ => ClusterState::New,
        },
        found_anew: given.bool("found-anew"),
        force_new_cluster: given.bool("force-new-cluster"),
        strict_reconfig_check: given.bool("strict-reconfig-check"),
        heartbeat_interval: Duration::from_millis(given.number("heartbeat-interval")),
        election_timeout: Duration::from_millis(given.number("election-timeout")),
        pre_vote: given.bool("pre-vote"),
        snapshot_count: given.number("snapshot-count"),
        snapshot_catchup_entries: given.number(catchup),
        max_request_bytes: clamp(given.number("max-request-bytes")),
        max_txn_ops: clamp(given.number("max-txn-ops")),
        cors: given.words("cors"),
        host_whitelist: given.words("host-whitelist"),
        json_gateway: given.bool("enable-grpc-gateway"),
        max_concurrent_streams: u32::try_from(given.number("max-concurrent-streams")).unwrap_or(u32::MAX),
        grpc_keepalive_interval: given.span("grpc-keepalive-interval"),
        grpc_keepalive_timeout: given.span("grpc-keepalive-timeout"),
        quota_backend_bytes: u64::try_from(given.signed("quota-backend-bytes")).ok().filter(|&bytes| bytes > 0),
        auto_compaction: retention(given)?,
        initial_corrupt_check: gates.initial_corrupt_check.unwrap_or_else(|| given.bool("experimental-initial-corrupt-check")),
        corrupt_check_time: Some(corrupt_check).filter(|time| !time.is_zero()),
        compact_hash_check_time: given.span(compact_check),
        extensive_metrics: given.text("metrics") == "extensive",
        watch_progress_notify_interval: watch_progress,
        client_tls: tls.clients,
        peer_tls: tls.peers,
        client_auto_tls: tls.client_auto,
        peer_auto_tls: tls.peer_auto,
        auth_token: tokens.kind,
        auth_token_ttl: tokens.ttl,
        bcrypt_cost: tokens.bcrypt_cost,
        ..defaults
    })
}

/// Parses the retention. A bare number means hours or revisions, depending on the mode. Zero or empty disables auto-compaction.
fn retention(given: &FlagValues) -> Result<Option<Retention>, ConfigFault> {
    let text = given.text("auto-compaction-retention");
    let revisions = given.text("auto-compaction-mode") == "revision";
    let retention = match (text.parse::<u64>(), ParsedFlagValue::parse(FlagKind::Span, text)) {
        (Ok(number), _) if revisions => Retention::Revisions(number),
        (Ok(hours), _) => Retention::Period(Duration::from_secs(hours.saturating_mul(3600))),
        (_, _) if text.is_empty() => return Ok(None),
        (_, Ok(ParsedFlagValue::Span(nanoseconds))) if !revisions => {
            Retention::Period(Duration::from_nanos(u64::try_from(nanoseconds).unwrap_or(0)))
        }
        _ if revisions => return rule(format!("--auto-compaction-retention={text} must be a number of revisions, such as 1000")),
        _ => {
            return rule(format!(
                "--auto-compaction-retention={text} must be a number of hours or a duration, such as 1 or 30m"
            ));
        }
    };
    let nothing = matches!(retention, Retention::Revisions(0) | Retention::Period(Duration::ZERO));
    Ok(Some(retention).filter(|_| !nothing))
}

/// Listen URLs must use IP addresses rather than host names.
fn check_listeners(given: &FlagValues) -> Result<(), ConfigFault> {
    for flag in ["listen-peer-urls", "listen-client-urls", "listen-client-http-urls", "listen-metrics-urls"] {
        let urls = given.urls(flag);
        for url in &urls {
            let (host, _) = host_port(url);
            if host != "localhost" && !host.is_empty() && host.parse::<IpAddr>().is_err() {
                return rule(format!(
                    "expected IP in URL for binding ({url}): --{flag} takes http://IP:port or http://localhost:port"
                ));
            }
        }
        if urls.is_empty() && matches!(flag, "listen-peer-urls" | "listen-client-urls") {
            return rule(format!("--{flag} requires at least one URL, such as {}", flags::find(flag).map_or("", |f| f.default)));
        }
    }
    Ok(())
}

/// Advertised URLs must have a host.
fn check_advertised(given: &FlagValues) -> Result<(), ConfigFault> {
    for flag in ["initial-advertise-peer-urls", "advertise-client-urls"] {
        let urls = given.urls(flag);
        for url in &urls {
            if matches!(url.address(), Address::Tcp { host, .. } if host.is_empty()) {
                return rule(format!("--{flag} \"{url}\" must be \"host:port\" (unexpected empty host ({url}))"));
            }
        }
        // Like Go etcd, allow an empty list of advertised client URLs.
        if urls.is_empty() && flag == "initial-advertise-peer-urls" {
            return rule(format!("--{flag} requires at least one URL, such as {}", flags::find(flag).map_or("", |f| f.default)));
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

fn check_timing(given: &FlagValues) -> Result<(), ConfigFault> {
    let (heartbeat, election) = (given.number("heartbeat-interval"), given.number("election-timeout"));
    if heartbeat == 0 {
        return rule("--heartbeat-interval must be >0 (set to 0ms)");
    }
    if election == 0 {
        return rule("--election-timeout must be >0 (set to 0ms)");
    }
    if 5 * heartbeat > election {
        return rule(format!(
            "--election-timeout[{election}ms] should be at least as 5 times as --heartbeat-interval[{heartbeat}ms]"
        ));
    }
    if election > ELECTION_MS_MAX {
        return rule(format!("--election-timeout[{election}ms] is too long, and should be set less than {ELECTION_MS_MAX}ms"));
    }
    Ok(())
}

/// The advertised URLs. If the flag has its default and the member listens on 0.0.0.0, it advertises this machine's address.
fn advertised(given: &FlagValues, flag: &'static str, listen: &str, warnings: &mut Vec<String>) -> Vec<Url> {
    let urls = given.urls(flag);
    let by_default = ParsedFlagValue::Urls(urls.clone()) == flags::find(flag).expect("the flag is in the table").default_value();
    let listens = given.urls(listen);
    let Some(listen) = listens.first().filter(|url| by_default && host_port(url).0 == "0.0.0.0") else { return urls };
    let Some(own) = own_address().and_then(|ip| Url::parse(&format!("{}://{ip}:{}", scheme(listen), host_port(listen).1)).ok())
    else {
        return urls;
    };
    warnings.push(format!("--{flag} is not set; advertising {own}"));
    vec![own]
}

fn scheme(url: &Url) -> &'static str {
    if url.is_secure() { "https" } else { "http" }
}

/// Returns the source address of the default route, without sending a packet.
fn own_address() -> Option<IpAddr> {
    let socket = UdpSocket::bind("0.0.0.0:0").ok()?;
    socket.connect("192.0.2.1:9").ok()?; // documentation address (RFC 5737); a UDP connect only looks up the route
    socket.local_addr().ok().map(|address| address.ip()).filter(|ip| !ip.is_unspecified())
}

/// Parses `name=url,name=url,…`. A name may be repeated.
fn initial_cluster(given: &FlagValues, name: &str, advertised: &[Url]) -> Result<Vec<MemberSpec>, ConfigFault> {
    if !given.is_given("initial-cluster") && name != "default" {
        return Ok(vec![MemberSpec { name: name.to_owned(), peer_urls: advertised.to_vec() }]);
    }
    let cluster = match parse_initial_cluster(given.text("initial-cluster")) {
        // A member that has data does not need to list any members.
        Err(InitialClusterError::Empty) => Vec::new(),
        parsed => parsed.map_err(|error| ConfigFault::Rule(format!("--initial-cluster: {error}")))?,
    };
    let mut urls = cluster.iter().flat_map(|member| &member.peer_urls);
    match urls.find(|url| matches!(url.address(), Address::Unix(path) if path.contains('/'))) {
        Some(url) if cluster.iter().any(|member| member.name != cluster[0].name) => rule(format!(
            "--initial-cluster: unsupported peer URL {url}: Unix peer sockets must be in the members' working directory, \
             such as unix://m1:2380"
        )),
        _ => Ok(cluster),
    }
}

/// Checks that `--initial-cluster` matches this member's name and URLs. Applies only to a member without data, which bootstraps
/// or joins.
fn check_founders(name: &str, advertised: &[Url], cluster: &[MemberSpec]) -> Result<(), ConfigFault> {
    if cluster.is_empty() {
        return rule("initial cluster unset and no discovery URL found: set --initial-cluster name=http://host:port,…");
    }
    let Some(MemberSpec { peer_urls: own, .. }) = cluster.iter().find(|member| member.name == name) else {
        let names = cluster.iter().map(|member| format!("{:?}", member.name)).collect::<Vec<_>>().join(", ");
        return rule(format!(
            "couldn't find local name {name:?} in the initial cluster configuration, which has {names}: --name and --initial-cluster must agree"
        ));
    };
    let (begun, mut is_told) = (Instant::now(), false);
    while !are_same(own, advertised) {
        let unknown = unknown_host(own.iter().chain(advertised)).filter(|_| own.len() == advertised.len());
        if unknown.is_none() || begun.elapsed() > LOOKUP_PATIENCE {
            let show = |urls: &[Url]| urls.iter().map(Url::as_str).collect::<Vec<_>>().join(",");
            let differ = format!(
                "--initial-cluster has {name}={} but --initial-advertise-peer-urls has {}; they must be the same",
                show(own),
                show(advertised)
            );
            return Err(match unknown {
                Some(host) => ConfigFault::Unknown(format!("{differ}, and {host} cannot be resolved")),
                None => ConfigFault::Rule(differ),
            });
        }
        if let Some(host) = unknown.filter(|_| !std::mem::replace(&mut is_told, true)) {
            eprintln!("quorate: cannot resolve {host} yet; retrying for up to {} s", LOOKUP_PATIENCE.as_secs());
        }
        std::thread::sleep(LOOKUP_PAUSE);
    }
    Ok(())
}

#[cfg(test)]
mod tests;
