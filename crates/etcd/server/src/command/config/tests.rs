use super::*;
use crate::command::sources::{CommandLine, read};

fn flag_values(line: &str) -> FlagValues {
    let arguments: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
    match read(&arguments, std::iter::empty()) {
        Ok(CommandLine::Member(flag_values)) => flag_values,
        other => panic!("{line}: {other:?}"),
    }
}

fn valid_config(line: &str) -> Config {
    config(&flag_values(line), &mut Vec::new()).unwrap_or_else(|error| panic!("{line}: {error}"))
}

fn config_error(line: &str) -> String {
    config(&flag_values(line), &mut Vec::new()).expect_err(line).to_string()
}

#[test]
fn defaults_match_etcd() {
    let config = valid_config("");
    assert_eq!((config.name.as_str(), config.data_dir.to_str()), ("default", Some("default.etcd")));
    assert_eq!(config.initial_cluster, Config::new("default", "x").initial_cluster);
    assert_eq!(config.listen_client_urls[0].as_str(), "http://localhost:2379");
    assert_eq!(
        (config.snapshot_count, config.max_txn_ops, config.max_request_bytes),
        (100_000, 128, 1_572_864)
    );
}

#[test]
fn audit_log_is_off_by_default_and_validated() {
    assert!(valid_config("").audit_log.is_none());
    let output = valid_config("--audit-log-path=audit.log").audit_log;
    assert!(
        matches!(output, Some(crate::AuditOutput::RotatedFile(_, rotation)) if rotation.backups_max == Some(10))
    );
    assert!(config_error("--audit-log-path=.").contains("is a directory"));
    assert!(config_error("--audit-log-path=./a.log --log-outputs=a.log").contains("its own file"));
    assert!(
        config_error("--audit-log-rotation-config-json={")
            .contains("--audit-log-rotation-config-json")
    );
}

#[test]
fn scrub_flags_are_applied_and_validated() {
    assert_eq!(valid_config("").scrub, ScrubSettings::default());
    let scrub = valid_config("--scrub-interval=0 --scrub-bytes-per-second=65536").scrub;
    assert_eq!((scrub.interval, scrub.bytes_per_second.get()), (Some(Duration::ZERO), 65_536));
    for flag in ["--scrub-interval=5", "--scrub-interval=-1s", "--scrub-bytes-per-second=8"] {
        assert!(config_error(flag).contains(flag));
    }
}

#[test]
fn name_sets_default_cluster_and_data_dir() {
    let config = valid_config(
        "--name m1 --listen-peer-urls http://127.0.0.1:1 --initial-advertise-peer-urls \
         http://127.0.0.1:1",
    );
    let names: Vec<_> = config
        .initial_cluster
        .iter()
        .map(|member| format!("{}={}", member.name, member.peer_urls[0]))
        .collect();
    assert_eq!(names, ["m1=http://127.0.0.1:1"]);
    assert_eq!(config.data_dir.to_str(), Some("m1.etcd"));
}

#[test]
fn a_member_may_have_several_urls() {
    let config = valid_config(
        "--name a --initial-advertise-peer-urls http://127.0.0.1:2,http://127.0.0.1:1 \
         --initial-cluster a=http://127.0.0.1:1,b=http://127.0.0.1:3,a=http://127.0.0.1:2",
    );
    let urls: Vec<Vec<&str>> = config
        .initial_cluster
        .iter()
        .map(|member| member.peer_urls.iter().map(Url::as_str).collect())
        .collect();
    assert_eq!(
        urls,
        [vec!["http://127.0.0.1:1", "http://127.0.0.1:2"], vec!["http://127.0.0.1:3"]]
    );
}

#[test]
fn invalid_configurations_have_specific_errors() {
    let cluster = "--name a --initial-cluster";
    for (line, expected) in [
        (
            "--heartbeat-interval 300".to_owned(),
            "--election-timeout[1000ms] should be at least as 5 times as \
             --heartbeat-interval[300ms]",
        ),
        ("--heartbeat-interval 0".to_owned(), "--heartbeat-interval must be >0"),
        (
            "--election-timeout 50001".to_owned(),
            "--election-timeout[50001ms] is too long, and should be set less than 50000ms",
        ),
        (
            "--listen-client-urls http://127.0.0.1:1".to_owned(),
            "--advertise-client-urls is required when --listen-client-urls is set explicitly",
        ),
        (
            "--listen-peer-urls http://example.com:1".to_owned(),
            "expected IP in URL for binding (http://example.com:1)",
        ),
        ("--cert-file c.pem".to_owned(), "--cert-file requires --key-file"),
        ("--peer-key-file k.pem".to_owned(), "--peer-key-file requires --peer-cert-file"),
        (
            "--client-crl-file r.pem".to_owned(),
            "--client-crl-file has no effect without client certificate authentication",
        ),
        ("--auto-tls --client-cert-auth".to_owned(), "cannot be combined with --client-cert-auth"),
        ("--peer-auto-tls --self-signed-cert-validity 0".to_owned(), "must be >0"),
        ("--tls-min-version TLS1.1".to_owned(), "must be one of: TLS1.2, TLS1.3"),
        ("--advertise-client-urls http://:1".to_owned(), "unexpected empty host (http://:1)"),
        (
            format!("{cluster} b=http://localhost:2380"),
            "couldn't find local name \"a\" in the initial cluster configuration",
        ),
        (
            format!("{cluster} a=http://localhost:2381"),
            "--initial-cluster has a=http://localhost:2381 but --initial-advertise-peer-urls has \
             http://localhost:2380",
        ),
        (
            format!("{cluster} a=http://localhost:2380,b=http://localhost:2380"),
            "http://localhost:2380 is listed for both",
        ),
        (format!("{cluster} a"), "expected name=http://host:port"),
        (format!("{cluster} ,"), "initial cluster unset and no discovery URL found"),
    ] {
        let message = config_error(&line);
        assert!(message.contains(expected), "{line}: {message}");
    }
}

#[test]
fn initial_cluster_is_not_checked_if_data_exists() {
    let dir = tempfile::tempdir().expect("create temp dir");
    std::fs::write(dir.path().join("quorate"), "").expect("write marker");
    let config = valid_config(&format!(
        "--name a --data-dir {} --initial-cluster b=http://localhost:2381",
        dir.path().display()
    ));
    assert_eq!(config.name, "a");
    for flag in ["--initial-cluster=malformed", "--discovery=http://a.test/t"] {
        assert_eq!(
            valid_config(&format!("--data-dir {} {flag}", dir.path().display())).initial_cluster,
            []
        );
    }
}

#[test]
fn wildcard_listener_advertises_default_route_address() {
    let mut warnings = Vec::new();
    let line = "--name a --listen-peer-urls http://0.0.0.0:7001";
    let config = config(&flag_values(line), &mut warnings).expect("valid");
    if let Some(address) = default_route_address() {
        let expected = format!("http://{address}:7001");
        assert_eq!(config.initial_advertise_peer_urls[0].as_str(), expected);
        assert_eq!(config.initial_cluster[0].peer_urls[0].as_str(), expected);
        assert_eq!(warnings.len(), 1);
    }
}

#[test]
fn retention_accepts_hours_durations_and_revisions() {
    let hour = Duration::from_secs(3600);
    for (line, expected) in [
        ("", None),
        ("--auto-compaction-retention=0", None),
        ("--auto-compaction-retention=2", Some(Retention::Period(2 * hour))),
        ("--auto-compaction-retention=90m", Some(Retention::Period(hour * 3 / 2))),
        (
            "--auto-compaction-mode=revision --auto-compaction-retention=1000",
            Some(Retention::Revisions(1000)),
        ),
        ("--auto-compaction-mode=revision", None),
    ] {
        assert_eq!(valid_config(line).auto_compaction, expected, "{line}");
    }
    assert!(
        config_error("--auto-compaction-retention=soon").contains("number of hours or a duration")
    );
    assert!(
        config_error("--auto-compaction-mode=revision --auto-compaction-retention=all")
            .contains("number of revisions")
    );
    for negative in ["-1", "-1h"] {
        assert!(
            config_error(&format!("--auto-compaction-retention={negative}"))
                .contains("must not be negative")
        );
    }
}

#[test]
fn quota_is_unlimited_by_default() {
    assert_eq!(valid_config("").quota_backend_bytes, None);
    assert_eq!(valid_config("--quota-backend-bytes=-1").quota_backend_bytes, None);
    assert_eq!(
        valid_config("--quota-backend-bytes=8589934592").quota_backend_bytes,
        Some(8_589_934_592)
    );
}

/// etcd 3.6's sample configuration file also sets these options without enabling TLS.
#[test]
fn tls_options_are_ignored_without_tls() {
    let config = valid_config(
        "--cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256 \
         --tls-min-version=TLS1.2",
    );
    assert!(config.client_tls.identity.is_none() && config.peer_tls.identity.is_none());
    // This cipher suite is not supported.
    valid_config("--cipher-suites=TLS_RSA_WITH_AES_128_CBC_SHA");
    assert!(
        config_error("--cipher-suites=TLS_RSA_WITH_AES_128_CBC_SHA --peer-auto-tls")
            .contains("lists only weak cipher suites")
    );
}

#[test]
fn peer_urls_are_compared_by_resolved_address() {
    let config = valid_config(
        "--name a --initial-advertise-peer-urls http://127.0.0.1:1 --initial-cluster \
         a=http://localhost:1,b=http://127.0.0.1:3",
    );
    assert_eq!(config.initial_cluster.len(), 2);
    config_error(
        "--name a --initial-advertise-peer-urls http://127.0.0.1:1 --initial-cluster \
         a=http://localhost:2,b=http://127.0.0.1:3",
    );
}

#[test]
fn stable_flag_overrides_experimental_flag() {
    assert!(valid_config("--feature-gates=InitialCorruptCheck=true").initial_corrupt_check);
    assert!(
        !valid_config(
            "--feature-gates=InitialCorruptCheck=false --experimental-initial-corrupt-check"
        )
        .initial_corrupt_check
    );
    let both = valid_config("--experimental-corrupt-check-time=1h --corrupt-check-time=2h");
    assert_eq!(both.corrupt_check_time, Some(Duration::from_secs(7200)));
    assert_eq!(
        valid_config("--experimental-corrupt-check-time=1h").corrupt_check_time,
        Some(Duration::from_secs(3600))
    );
    assert_eq!(valid_config("").corrupt_check_time, None);
    assert!(config_error("--experimental-compact-hash-check-time=0").contains("must be >0"));
}

#[test]
fn cluster_version_flags_reach_the_configuration() {
    let config =
        valid_config("--target-cluster-version=3.7 --experimental-downgrade-check-time=1s");
    assert_eq!(
        (config.target_cluster_version, config.downgrade_check_time),
        (Some(Version::V3_7), Duration::from_secs(1))
    );
    assert_eq!(valid_config("").target_cluster_version, None);
}

#[test]
fn discovery_flags_are_validated() {
    for (line, expected) in [
        (
            "--discovery-srv=a.test --initial-cluster=a=http://a:1",
            "multiple discovery or bootstrap flags are set",
        ),
        ("--discovery-token=t", "both --discovery-token and --discovery-endpoints must be set"),
        ("--discovery-token=t --discovery-endpoints=a:1,", "must not contain empty endpoints"),
        (
            "--discovery-token=t --discovery-endpoints=a:1 --initial-cluster-state=existing",
            "only bootstraps",
        ),
        ("--discovery=http://a.test/t", "would bootstrap its own cluster"),
    ] {
        assert!(config_error(line).contains(expected), "{line}");
    }
    for (flag, expected) in [
        ("", false),
        ("--discovery-cacert=ca.pem", true),
        ("--discovery-insecure-transport=false", true),
    ] {
        let config = valid_config(&format!("--discovery-token=t --discovery-endpoints=a:1 {flag}"));
        assert!(
            matches!(config.discovery, Some(Discovery::Service(service)) if service.endpoints[0].is_secure() == expected)
        );
    }
}

#[test]
fn srv_domain_is_the_tls_server_name_unless_a_ca_is_set() {
    assert_eq!(
        valid_config("--discovery-srv=a.test").peer_tls.server_name.as_deref(),
        Some("a.test")
    );
    assert_eq!(
        valid_config("--discovery-srv=a.test --peer-trusted-ca-file=ca.pem").peer_tls.server_name,
        None
    );
}

#[test]
fn initial_cluster_and_peer_urls_default_to_each_other() {
    assert_eq!(
        valid_config("--name=a --initial-cluster=default=http://localhost:2380").initial_cluster[0]
            .name,
        "a"
    );
    let joiner = valid_config(
        "--name=a --initial-cluster-state=existing --initial-cluster=a=http://127.0.0.1:1",
    );
    assert_eq!(joiner.initial_advertise_peer_urls[0].as_str(), "http://127.0.0.1:1");
}

#[test]
fn zero_selects_the_default_where_etcd_does() {
    let config =
        valid_config("--snapshot-count=0 --snapshot-catchup-entries=0 --max-concurrent-streams=0");
    assert_eq!(
        (config.snapshot_count, config.snapshot_catchup_entries, config.max_concurrent_streams),
        (100_000, 5000, u32::MAX)
    );
}

#[test]
fn feature_gates_apply_or_warn() {
    for gate in
        include_str!("../flags/captured.txt").lines().filter_map(|line| line.strip_prefix("gate "))
    {
        valid_config(&format!("--feature-gates={gate}=1,"));
    }
    let mut warnings = Vec::new();
    let line = "--name=a --initial-advertise-peer-urls=http://127.0.0.1:1,http://192.0.2.1:1 \
                --feature-gates=InitialCorruptCheck=f --feature-gates=AllAlpha=true";
    let alpha = config(&flag_values(line), &mut warnings).unwrap();
    assert_eq!((alpha.initial_corrupt_check, alpha.lease_checkpoints), (false, Some(true)));
    assert_eq!(alpha.peer_source_address, Some([192, 0, 2, 1].into()));
    assert_eq!(warnings.len(), 2, "{warnings:?}");
    assert_eq!(
        valid_config("--experimental-enable-lease-checkpoint").lease_checkpoints,
        Some(true)
    );
    for invalid in ["InitialCorruptCheck", "InitialCorruptCheck=maybe", "NoSuchGate=true"] {
        assert!(
            config_error(&format!("--feature-gates={invalid}")).contains("--feature-gates"),
            "{invalid}"
        );
    }
}

#[test]
fn security_settings_without_effect_prevent_startup() {
    for (text, expected) in [
        (
            "client-transport-security: {cert-file: a, key-file: b}",
            "no URL in --listen-client-urls uses TLS",
        ),
        ("client-transport-security: {auto-tls: true}", "no URL in --listen-client-urls uses TLS"),
        (
            "peer-transport-security: {client-cert-auth: true, trusted-ca-file: a}",
            "no URL in --listen-peer-urls uses TLS",
        ),
        (
            "peer-transport-security: {allowed-cn: [a]}",
            "no effect without client certificate authentication",
        ),
        ("peer-transport-security: {auto-tls: true, client-cert-auth: true}", "cannot be combined"),
        ("client-transport-security: {client-cert-auth: true}", "every certificate of a public CA"),
        ("auth-token: jwt,sign-method=HS256,tll=1m", "invalid jwt option"),
        ("auth-token: simple,ttl=1m", "unknown token type"),
        ("bcrypt-cost: 32", "must be from 4 to 31"),
        (
            "discovery-config: {token: t, client: {endpoints: ['http://a:1'], secure: {cacert: \
             a}}}",
            "would ignore the TLS settings",
        ),
    ] {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        let message = config_error(&format!("--config-file={}", file.path().display()));
        assert!(message.contains(expected), "{text}: {message}");
    }
}
