//! A dry run: reports what a member would do with its configuration.

use super::data_dir;
use super::error::ConfigError;
use super::sources::{self, CommandLine, FlagValues};
use crate::{ClusterState, Config, Discovery, Retention};
use cli::check::{CheckReport, StartupFailure, directories, ports};
use etcd_migrate::data_dir::{DirContents, contents};
use etcd_storage::layout::{Contents, Layout};
use etcd_wire::url::{Address, Url};
use journal::Event;
use resolver::{Resolver, local_addresses};
use std::fmt::Display;
use std::net::{Ipv6Addr, SocketAddr};
use std::path::Path;
use tls::{Acceptor, HandshakeThread, Settings};

/// Validates the flags, environment variables and data directory without starting a member.
pub fn dry_run(
    arguments: &[String],
    environment: Vec<(String, String)>,
) -> Result<CheckReport, StartupFailure> {
    let rejection =
        |error: ConfigError| StartupFailure { reason: error.to_string(), code: error.exit_code() };
    match sources::read(arguments, environment.iter().cloned()).map_err(rejection)? {
        CommandLine::Member(values) => check_member(values, &environment).map_err(rejection),
        CommandLine::Help | CommandLine::Version => Err(StartupFailure {
            reason:
                "--help and --version do not start a member, so there is no configuration to check"
                    .to_owned(),
            code: 2,
        }),
    }
}

fn check_member(
    mut values: FlagValues,
    environment: &[(String, String)],
) -> Result<CheckReport, ConfigError> {
    let mut warnings = std::mem::take(&mut values.warnings);
    super::log::LogSettings::read(&values, &mut warnings)?;
    let config = super::config::config(&values, &mut warnings)?;
    data_dir::check(&config.data_dir)?;

    for (side, settings, listen_urls, is_auto) in [
        (
            "clients",
            &config.client_tls,
            &config.listen_client_urls,
            config.client_auto_tls.is_some(),
        ),
        ("members", &config.peer_tls, &config.listen_peer_urls, config.peer_auto_tls.is_some()),
    ] {
        if settings.identity.is_none() && !is_auto && listen_urls.iter().any(Url::is_secure) {
            return Err(ConfigError::Invalid(format!(
                "TLS for {side}: a listen URL uses https://, but no certificate is configured"
            )));
        }
        check_certificates(side, settings)?;
    }
    crate::check_versions(&config).map_err(|error| ConfigError::Invalid(error.to_string()))?;

    let is_first_start =
        matches!(contents(&config.data_dir), DirContents::Empty | DirContents::Unrelated(_));
    let mut facts = vec![
        ("etcd member", config.name.clone()),
        ("data", describe_data(&config, is_first_start)),
    ];
    warnings.extend(directories::warnings(Layout::of(&config.data_dir).root(), LOCK));
    if let Some(log) = &config.wal_dir {
        facts.push(("log", log.display().to_string()));
        warnings.extend(directories::warnings(log, LOCK));
    }

    if let Some(output) = &config.audit_log {
        facts.push(("audit log", output.to_string()));
        if let Some(path) = output.path().filter(|path| path.exists())
            && let Err(error) = rustix::fs::access(path, rustix::fs::Access::WRITE_OK)
        {
            warnings.push(format!("{output} is not writable by the current user: {error}"));
        }
        if let crate::AuditOutput::RotatedFile(path, _) = output {
            warnings.extend(
                Path::new(".")
                    .join(path)
                    .parent()
                    .into_iter()
                    .flat_map(|dir| directories::warnings(dir, LOCK)),
            );
        }
    }

    if let Some(other) = last_name(&config.data_dir).filter(|name| *name != config.name) {
        let dir = config.data_dir.display();
        let name = &config.name;
        warnings.push(format!(
            "{dir} belongs to member {other}, but --name is {name}; check --data-dir"
        ));
    }
    warnings.extend(ports::warnings(listen_addresses(&config)));

    if is_first_start || config.force_new_cluster {
        facts.push(("cluster", describe_cluster(&config)));
    }
    let advertised = |listen_urls: &[Url], advertised: &[Url]| {
        format!("{}, advertised as {}", join_urls(listen_urls), join_urls(advertised))
    };
    facts.push(("clients", advertised(&config.listen_client_urls, &config.advertise_client_urls)));
    facts.push((
        "members",
        advertised(&config.listen_peer_urls, &config.initial_advertise_peer_urls),
    ));
    if !config.listen_metrics_urls.is_empty() {
        facts.push(("metrics", join_urls(&config.listen_metrics_urls)));
    }

    let heartbeat = config.heartbeat_interval.as_millis();
    let election = config.election_timeout.as_millis();
    facts.push(("election", format!("timeout {election} ms, heartbeat interval {heartbeat} ms")));
    facts.push(("quota", config.quota_backend_bytes.map_or("none".to_owned(), cli::units::size)));
    facts.push(("compaction", describe_compaction(config.auto_compaction)));
    facts.push(("backup", config.backup.as_ref().map_or("off".to_owned(), ToString::to_string)));
    warnings.extend(config.backup.iter().flat_map(|backup| backup.warnings(environment)));
    facts.push(("client TLS", describe_tls(&config.client_tls, &config.listen_client_urls)));
    facts.push(("peer TLS", describe_tls(&config.peer_tls, &config.listen_peer_urls)));

    Ok(CheckReport { facts, warnings })
}

/// The file that a running member has locked.
const LOCK: &str = "lock";

/// The name of the member that last ran in a data directory, according to its journal.
fn last_name(dir: &Path) -> Option<String> {
    let journal = storage::whole_file::read_large(Layout::of(dir).path("journal")).ok()?;
    let records = journal::parse(&String::from_utf8_lossy(&journal));
    // A failed start may have been configured with the wrong name.
    let mut reliable =
        records.iter().rev().filter(|record| !matches!(record.event, Event::StartFailed { .. }));
    reliable.find_map(|record| record.source.member_name()).map(str::to_owned)
}

/// Returns the listen addresses that currently resolve.
fn listen_addresses(config: &Config) -> Vec<SocketAddr> {
    let lists = [
        &config.listen_client_urls,
        &config.listen_client_http_urls,
        &config.listen_peer_urls,
        &config.listen_metrics_urls,
    ];
    let addresses = |url: &Url| match url.address() {
        Address::Tcp { host, port } if host.is_empty() => {
            vec![SocketAddr::from((Ipv6Addr::UNSPECIFIED, *port))]
        }
        Address::Tcp { host, port } => {
            Resolver::system().lookup_blocking(host, *port).map(local_addresses).unwrap_or_default()
        }
        Address::Unix(_) => Vec::new(),
    };
    lists.into_iter().flatten().flat_map(addresses).collect()
}

fn describe_data(config: &Config, is_first_start: bool) -> String {
    let dir = config.data_dir.display();
    let contents = Contents::of(&config.data_dir).ok();
    if contents == Some(Contents::GoEtcd) {
        format!("{dir}: Go etcd member data, which will be imported")
    } else if matches!(contents, Some(Contents::Legacy | Contents::Migrating)) {
        format!(
            "{dir}: existing member data in an earlier format; the next start moves the data into \
             {dir}/member"
        )
    } else if is_first_start {
        format!("{dir}: no data yet")
    } else {
        format!(
            "{dir}: existing member data; --initial-cluster and the other bootstrap flags are \
             ignored"
        )
    }
}

fn describe_cluster(config: &Config) -> String {
    let names: Vec<&str> =
        config.initial_cluster.iter().map(|member| member.name.as_str()).collect();
    let (names, token) = match &config.discovery {
        None => (names.join(", "), &config.initial_cluster_token),
        Some(Discovery::Dns { domain, .. }) => {
            (format!("the members in the SRV records of {domain}"), &config.initial_cluster_token)
        }
        Some(Discovery::Service(service)) => (
            format!("the members that register at {}", join_urls(&service.endpoints)),
            &service.token,
        ),
    };
    match config.initial_cluster_state {
        _ if config.force_new_cluster => {
            "removes all other members and keeps this member's data, unless a quorum is running or \
             the previous start also had --force-new-cluster"
                .to_owned()
        }
        ClusterState::Existing => {
            format!("joins the existing cluster of {names}; requires a prior `member add`")
        }
        ClusterState::New => format!("bootstraps a new cluster of {names} with token {token}"),
    }
}

fn describe_compaction(retention: Option<Retention>) -> String {
    match retention {
        None => "only on request".to_owned(),
        Some(Retention::Revisions(count)) => format!("automatic, keeps {count} revisions"),
        Some(Retention::Period(period)) => format!("automatic, keeps {} s", period.as_secs_f64()),
    }
}

fn describe_tls(settings: &Settings, listen_urls: &[Url]) -> String {
    if !listen_urls.iter().any(Url::is_secure) {
        return "off".to_owned();
    }
    let scope =
        if listen_urls.iter().all(Url::is_secure) { "required" } else { "only on the secure URLs" };
    let certificate =
        settings.identity.as_ref().map_or("a self-signed certificate".to_owned(), |paths| {
            paths.certificate.display().to_string()
        });
    let clients = match &settings.ca_file {
        Some(ca_file) => format!("client certificates are verified against {}", ca_file.display()),
        None if settings.require_client_certificate => {
            "client certificates are verified against the system's CAs".to_owned()
        }
        None => "no client certificate is required".to_owned(),
    };
    format!("{scope}, with {certificate}; {clients}")
}

fn join_urls(urls: &[Url]) -> String {
    let urls: Vec<String> = urls.iter().map(ToString::to_string).collect();
    if urls.is_empty() { "none".to_owned() } else { urls.join(", ") }
}

/// Loads the certificates and keys as startup would.
fn check_certificates(side: &str, settings: &Settings) -> Result<(), ConfigError> {
    if settings.identity.is_none() {
        return Ok(());
    }
    let invalid = |error: &dyn Display| ConfigError::Invalid(format!("TLS for {side}: {error}"));
    let thread = HandshakeThread::start("tls").map_err(|error| invalid(&error))?;
    Acceptor::new(settings.clone(), thread).map(drop).map_err(|error| invalid(&error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    fn fact(report: &CheckReport, wanted: &str) -> String {
        report
            .facts
            .iter()
            .find(|(name, _)| *name == wanted)
            .map(|(_, fact)| fact.clone())
            .unwrap_or_default()
    }

    #[test]
    fn describes_empty_and_existing_data_dirs() {
        let root = tempfile::tempdir().expect("create temp dir");
        let check = |dir: &Path, extra_flags: &[&str]| {
            let flags = ["--name=m1", "--initial-advertise-peer-urls=http://127.0.0.1:2380"]
                .map(str::to_owned);
            let flags =
                flags.into_iter().chain(["--initial-cluster=m1=http://127.0.0.1:2380".to_owned()]);
            let flags = flags
                .chain([format!("--data-dir={}", dir.display())])
                .chain(extra_flags.iter().map(|&flag| flag.to_owned()));
            dry_run(&flags.collect::<Vec<_>>(), Vec::new())
        };
        let empty = check(&root.path().join("m1"), &[])
            .unwrap_or_else(|rejection| panic!("{}", rejection.reason));
        assert_eq!(
            fact(&empty, "cluster"),
            "bootstraps a new cluster of m1 with token etcd-cluster"
        );
        assert!(!root.path().join("m1").exists(), "a dry run must not write");
        assert_eq!(fact(&empty, "backup"), "off");
        let joins = check(&root.path().join("m1"), &["--initial-cluster-state=existing"])
            .ok()
            .expect("valid configuration");
        assert!(fact(&joins, "cluster").starts_with("joins the existing cluster of m1"));
        std::fs::create_dir_all(root.path().join("m2/member")).expect("create directory");
        std::fs::write(root.path().join("m2/member/quorate"), "").unwrap();
        let existing = check(&root.path().join("m2"), &[]).ok().expect("valid configuration");
        assert!(
            fact(&existing, "data").contains("existing member data;")
                && fact(&existing, "cluster").is_empty()
        );
        std::fs::create_dir_all(root.path().join("m3/version-2")).expect("create directory");
        let rejection =
            check(&root.path().join("m3"), &[]).err().expect("foreign data is rejected");
        assert!(rejection.reason.contains("ZooKeeper data"), "{}", rejection.reason);
        let rejection = check(
            &root.path().join("m1"),
            &["--peer-cert-file=/absent.pem", "--peer-key-file=/absent.key"],
        )
        .err();
        assert!(rejection.is_some_and(|rejection| rejection.reason.contains("/absent.")));
    }
}
