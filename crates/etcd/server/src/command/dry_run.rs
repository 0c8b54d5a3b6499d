//! A dry run: reports what a member would do with its configuration.

use super::data_dir;
use super::error::ConfigFault;
use super::sources::{self, CommandLine, FlagValues};
use crate::{ClusterState, Config};
use cli::check::{ConfigFactsAndWarnings, StartupRefusal, directories, ports};
use etcd_migrate::data_dir::{FolderContents, contents};
use etcd_storage::layout::{Contents, Layout};
use etcd_wire::url::{Address, Url};
use journal::Event;
use std::fs;
use std::net::{Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::path::Path;
use tls::{Acceptor, HandshakeThread, Settings};

/// Validates the flags, environment variables and data directory without starting a member.
pub fn dry_run(arguments: &[String], environment: Vec<(String, String)>) -> Result<ConfigFactsAndWarnings, StartupRefusal> {
    let refusal = |fault: ConfigFault| StartupRefusal { why: fault.to_string(), code: fault.exit_code() };
    match sources::read(arguments, environment.into_iter()).map_err(refusal)? {
        CommandLine::Member(given) => of_member(given).map_err(refusal),
        CommandLine::Help | CommandLine::Version => {
            Err(StartupRefusal { why: "--help and --version do not start a member, so there is no configuration to check".to_owned(), code: 2 })
        }
    }
}

fn of_member(mut given: FlagValues) -> Result<ConfigFactsAndWarnings, ConfigFault> {
    let mut warnings = std::mem::take(&mut given.warnings);
    let config = super::config::config(&given, &mut warnings)?;
    data_dir::check(&config.data_dir)?;
    for (whose, settings, listens, is_auto) in [
        ("clients", &config.client_tls, &config.listen_client_urls, config.client_auto_tls.is_some()),
        ("members", &config.peer_tls, &config.listen_peer_urls, config.peer_auto_tls.is_some()),
    ] {
        if settings.own.is_none() && !is_auto && listens.iter().any(Url::is_secure) {
            return Err(ConfigFault::Rule(format!(
                "TLS for {whose}: a listen URL uses https://, but no certificate is configured"
            )));
        }
        check_certificates(settings).map_err(|why| ConfigFault::Rule(format!("TLS for {whose}: {why}")))?;
    }
    crate::check_versions(&config).map_err(|error| ConfigFault::Rule(error.to_string()))?;
    let is_first = matches!(contents(&config.data_dir), FolderContents::Nothing | FolderContents::Others(_));
    let mut facts = vec![("etcd member", config.name.clone()), ("data", data(&config, is_first))];
    warnings.extend(directories::warnings(Layout::of(&config.data_dir).root(), LOCK));
    if let Some(log) = &config.wal_dir {
        facts.push(("log", log.display().to_string()));
        warnings.extend(directories::warnings(log, LOCK));
    }
    if let Some(other) = last_name(&config.data_dir).filter(|name| *name != config.name) {
        let (folder, name) = (config.data_dir.display(), &config.name);
        warnings.push(format!("{folder} belongs to member {other}, but --name is {name}; check --data-dir"));
    }
    warnings.extend(ports::warnings(listens(&config)));
    if is_first || config.force_new_cluster {
        facts.push(("cluster", cluster(&config)));
    }
    let advertised = |listens: &[Url], advertised: &[Url]| format!("{}, advertised as {}", list(listens), list(advertised));
    facts.push(("clients", advertised(&config.listen_client_urls, &config.advertise_client_urls)));
    facts.push(("members", advertised(&config.listen_peer_urls, &config.initial_advertise_peer_urls)));
    if !config.listen_metrics_urls.is_empty() {
        facts.push(("metrics", list(&config.listen_metrics_urls)));
    }
    let (heartbeat, election) = (config.heartbeat_interval.as_millis(), config.election_timeout.as_millis());
    facts.push(("election", format!("timeout {election} ms, heartbeat interval {heartbeat} ms")));
    Ok(ConfigFactsAndWarnings { facts, warnings })
}

/// The file that a running member has locked.
const LOCK: &str = "lock";

/// The name of the member that last ran in a data directory, according to its journal.
fn last_name(folder: &Path) -> Option<String> {
    let journal = fs::read(Layout::of(folder).path("journal")).ok()?;
    let records = journal::parse(&String::from_utf8_lossy(&journal));
    // A failed start may have been configured with the wrong name.
    let mut reliable = records.iter().rev().filter(|record| !matches!(record.event, Event::StartFailed { .. }));
    reliable.find_map(|record| record.source.member_name()).map(str::to_owned)
}

/// Returns the listen addresses that currently resolve.
fn listens(config: &Config) -> Vec<SocketAddr> {
    let lists =
        [&config.listen_client_urls, &config.listen_client_http_urls, &config.listen_peer_urls, &config.listen_metrics_urls];
    let addresses = |url: &Url| match url.address() {
        Address::Tcp { host, port } if host.is_empty() => vec![SocketAddr::from((Ipv6Addr::UNSPECIFIED, *port))],
        Address::Tcp { host, port } => (host.as_str(), *port).to_socket_addrs().map(Iterator::collect).unwrap_or_default(),
        Address::Unix(_) => Vec::new(),
    };
    lists.into_iter().flatten().flat_map(addresses).collect()
}

fn data(config: &Config, is_first: bool) -> String {
    let folder = config.data_dir.display();
    let contents = Contents::of(&config.data_dir).ok();
    if contents == Some(Contents::GoEtcd) {
        format!("{folder}: Go etcd member data, which will be imported")
    } else if matches!(contents, Some(Contents::Legacy | Contents::Migrating)) {
        format!("{folder}: existing member data in an earlier format; the next start moves the data into {folder}/member")
    } else if is_first {
        format!("{folder}: no data yet")
    } else {
        format!("{folder}: existing member data; --initial-cluster and the other bootstrap flags are ignored")
    }
}

fn cluster(config: &Config) -> String {
    let names: Vec<&str> = config.initial_cluster.iter().map(|member| member.name.as_str()).collect();
    let names = names.join(", ");
    match config.initial_cluster_state {
        _ if config.force_new_cluster => "removes all other members and keeps this member's data, unless a quorum is running or the previous start also \
             had --force-new-cluster".to_owned(),
        ClusterState::Existing => format!("joins the existing cluster of {names}; requires a prior `member add`"),
        ClusterState::New => format!("bootstraps a new cluster of {names} with token {}", config.initial_cluster_token),
    }
}

fn list(urls: &[Url]) -> String {
    let urls: Vec<String> = urls.iter().map(ToString::to_string).collect();
    if urls.is_empty() { "none".to_owned() } else { urls.join(", ") }
}

/// Loads the certificates and keys as startup would.
fn check_certificates(settings: &Settings) -> Result<(), String> {
    if settings.own.is_none() {
        return Ok(());
    }
    let thread = HandshakeThread::start("tls").map_err(|error| error.to_string())?;
    Acceptor::new(settings.clone(), thread).map(|_| ()).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    fn fact(outlook: &ConfigFactsAndWarnings, wanted: &str) -> String {
        outlook.facts.iter().find(|(name, _)| *name == wanted).map(|(_, fact)| fact.clone()).unwrap_or_default()
    }

    #[test]
    fn says_what_becomes_of_an_empty_folder_and_of_a_full_one() {
        let root = tempfile::tempdir().expect("create temp dir");
        let look = |folder: &Path, more: &[&str]| {
            let flags = ["--name=m1", "--initial-advertise-peer-urls=http://127.0.0.1:2380"].map(str::to_owned);
            let flags = flags.into_iter().chain(["--initial-cluster=m1=http://127.0.0.1:2380".to_owned()]);
            let flags = flags.chain([format!("--data-dir={}", folder.display())]).chain(more.iter().map(|&flag| flag.to_owned()));
            dry_run(&flags.collect::<Vec<_>>(), Vec::new())
        };
        let empty = look(&root.path().join("m1"), &[]).unwrap_or_else(|refusal| panic!("{}", refusal.why));
        assert_eq!(fact(&empty, "cluster"), "bootstraps a new cluster of m1 with token etcd-cluster");
        assert!(!root.path().join("m1").exists(), "a dry run must not write");
        let joins = look(&root.path().join("m1"), &["--initial-cluster-state=existing"]).ok().expect("valid configuration");
        assert!(fact(&joins, "cluster").starts_with("joins the existing cluster of m1"));
        std::fs::create_dir_all(root.path().join("m2/member")).expect("create directory");
        std::fs::write(root.path().join("m2/member/quorate"), "").unwrap();
        let full = look(&root.path().join("m2"), &[]).ok().expect("valid configuration");
        assert!(fact(&full, "data").contains("existing member data;") && fact(&full, "cluster").is_empty());
        std::fs::create_dir_all(root.path().join("m3/version-2")).expect("create directory");
        let refusal = look(&root.path().join("m3"), &[]).err().expect("foreign data is rejected");
        assert!(refusal.why.contains("ZooKeeper data"), "{}", refusal.why);
        let refusal = look(&root.path().join("m1"), &["--cert-file=/absent.pem", "--key-file=/absent.key"]).err();
        assert!(refusal.is_some_and(|refusal| refusal.why.contains("/absent.")));
    }
}
