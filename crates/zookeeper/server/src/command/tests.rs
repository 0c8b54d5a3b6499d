//! Tests that read whole configuration files.

mod jaas_files;
mod recent_keys;
mod security;
mod tolerance;

use super::config::config;
use super::error::ConfigError;
use super::flags::{self, SystemPropertyFlags};
use super::sources::ConfiguredValues;
use crate::Config;
use consensus::NodeId;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;
use tempfile::TempDir;

/// A temporary directory with a zoo.cfg and a data directory.
struct ConfigDir(TempDir);

impl ConfigDir {
    fn new(id: Option<&str>) -> ConfigDir {
        let dir = tempfile::tempdir().expect("create temp dir");
        fs::create_dir(dir.path().join("data")).expect("create data directory");
        if let Some(id) = id {
            fs::write(dir.path().join("data/myid"), id).expect("write myid");
        }
        ConfigDir(dir)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Loads `text` as zoo.cfg, with `dataDir` added and the admin server disabled.
    fn read(&self, text: &str) -> Result<(Config, Vec<String>), String> {
        self.read_with(text, "")
    }

    /// Like `read`, with `flags` as JVMFLAGS.
    fn read_with(&self, text: &str, flags: &str) -> Result<(Config, Vec<String>), String> {
        let data = self.path("data");
        fs::write(
            self.path("zoo.cfg"),
            format!("{text}\ndataDir={}\nadmin.enableServer=false\n", data.display()),
        )
        .expect("write zoo.cfg");
        self.read_file(flags).map_err(|error| {
            error.to_string().replace(&format!("{}/", self.0.path().display()), "")
        })
    }

    fn read_file(&self, flags: &str) -> Result<(Config, Vec<String>), ConfigError> {
        let flags = flags::read(Some(self.0.path()), &|name| {
            (name == "JVMFLAGS").then(|| flags.to_owned())
        })?;
        let mut values = ConfiguredValues::read(&self.path("zoo.cfg"), flags)?;
        let mut warnings = std::mem::take(&mut values.warnings);
        Ok((config(&mut values, &mut warnings)?, warnings))
    }
}

const THREE_SERVERS: &str = "tickTime=2000
initLimit=10
syncLimit=5
clientPort=2181
server.1=127.0.0.1:2888:3888
server.2=127.0.0.2:2888:3888
server.3=127.0.0.3:2888:3888";

#[test]
fn parses_ensemble_config() {
    let (config, warnings) = ConfigDir::new(Some("2\n")).read(THREE_SERVERS).unwrap();
    assert_eq!(
        (config.id, config.tick, config.init_limit, config.sync_limit),
        (2, Duration::from_secs(2), 10, 5)
    );
    assert_eq!(config.ensemble.configuration().voters.len(), 3);
    let client = config.client_address.unwrap();
    assert!(client.port() == 2181 && client.ip().is_unspecified(), "{client}");
    assert_eq!(
        (config.min_session_timeout.as_secs(), config.max_session_timeout.as_secs()),
        (4, 40)
    );
    assert_eq!((config.admin_address, warnings), (None, Vec::new()));
}

#[test]
fn admin_server_that_exposes_the_data_warns() {
    let warning = |settings: &str| {
        let dir = ConfigDir::new(None);
        let text = format!(
            "clientPort=0\ndataDir={}\n{}",
            dir.path("data").display(),
            settings.replace(' ', "\n")
        );
        fs::write(dir.path("zoo.cfg"), text).unwrap();
        let (_, warnings) = dir.read_file("").unwrap();
        warnings.into_iter().find(|warning| warning.starts_with("anyone who reaches"))
    };

    for (settings, action) in [
        ("", Some("can download or replace all")),
        ("admin.restore.enabled=false", Some("can download all")),
        ("admin.snapshot.enabled=false", Some("can replace all")),
        ("admin.snapshot.enabled=false admin.restore.enabled=false", None),
        ("admin.enableServer=false", None),
        (
            "enforce.auth.enabled=true enforce.auth.schemes=digest",
            Some("can download or replace all"),
        ),
        (
            "sessionRequireClientSASLAuth=true \
             authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
            None,
        ),
    ] {
        let warning = warning(&format!("admin.serverAddress=0.0.0.0 {settings}"));
        assert_eq!(warning.is_some(), action.is_some(), "{settings}: {warning:?}");
        assert!(
            warning.zip(action).is_none_or(|(warning, action)| warning.contains(action)),
            "{settings}"
        );
    }
    assert_eq!(warning(""), None);
}

#[test]
fn parses_standalone_config() {
    let (config, warnings) =
        ConfigDir::new(None).read("clientPort=0\nclientPortAddress=127.0.0.1").unwrap();
    assert!(config.is_standalone() && warnings.is_empty(), "{warnings:?}");
    assert_eq!(config.client_address, Some("127.0.0.1:0".parse().unwrap()));
    // A single `server.N` line also means standalone mode, with that line's client address.
    let (config, warnings) =
        ConfigDir::new(Some("7")).read("server.7=localhost:2888:3888;127.0.0.1:2182").unwrap();
    assert!(config.is_standalone() && warnings.len() == 1, "{warnings:?}");
    assert_eq!(config.client_address, Some("127.0.0.1:2182".parse().unwrap()));
    // Unless `standaloneEnabled=false` is set.
    let text =
        "server.7=localhost:2888:3888;2182\nstandaloneEnabled=false\ninitLimit=1\nsyncLimit=1";
    let (config, _) = ConfigDir::new(Some("7")).read(text).unwrap();
    assert_eq!((config.id, config.ensemble.servers.len()), (7, 1));
}

#[test]
fn arguments_replace_config_file() {
    let dir = ConfigDir::new(None);
    let data = dir.path("data").display().to_string();
    let keys = |args: &[&str]| {
        let args: Vec<String> = args.iter().map(|&arg| arg.to_owned()).collect();
        let super::CommandLine::Keys(keys) = super::arguments::read(&args).unwrap() else {
            panic!("keys")
        };
        ConfiguredValues::from_arguments(keys, SystemPropertyFlags::default())
            .and_then(|mut values| config(&mut values, &mut Vec::new()))
    };
    let config = keys(&["2181", &data, "500", "7"]).unwrap();
    assert_eq!(
        (config.tick, config.max_client_connections, config.initial_configuration),
        (Duration::from_millis(500), 7, None)
    );
    assert_eq!(config.admin_address, Some("127.0.0.1:8080".parse().unwrap()));
    let error = keys(&["http", &data]).unwrap_err().to_string();
    assert_eq!(error, "argument 1: clientPort=http must be an integer from 0 to 65535");
}

#[test]
fn errors_report_problem_and_line() {
    let id = Some("1");
    for (id, text, expected) in [
        (
            id,
            "tickTime=soon",
            "zoo.cfg, line 1: tickTime=soon must be an integer from 1 to 2147483647",
        ),
        (id, "a=\\u00zz", "zoo.cfg, line 1: \\u must be followed by four hexadecimal digits"),
        (id, "reconfigEnabled=yes", "zoo.cfg, line 1: reconfigEnabled=yes must be true or false"),
        (id, "electionAlg=1", "zoo.cfg, line 1: electionAlg=1 must be an integer from 3 to 3"),
        (id, "server.1=a:2888", "zoo.cfg, line 1: server.1: a:2888: expected host:port:port"),
        (
            id,
            "clientPortAddress=127.0.0.1",
            "zoo.cfg, line 1: clientPortAddress=127.0.0.1 requires clientPort",
        ),
        (
            id,
            "minSessionTimeout=9000\nmaxSessionTimeout=10",
            "zoo.cfg, line 1: minSessionTimeout=9000 is invalid: the minimum session timeout (9000 \
             ms) exceeds the maximum (10 ms)",
        ),
        (
            id,
            "server.1=a:1:2:observer",
            "all servers are observers: at least one must be a participant",
        ),
        (id, "standaloneEnabled=false", "standaloneEnabled=false requires a server.N line"),
        (
            id,
            "server.1=a:1:2|b:1:2",
            "server.1=a:1:2|b:1:2:participant has multiple addresses, which requires \
             multiAddress.enabled",
        ),
        (id, "server.1=a:1:2\nserver.2=b:1:2\ninitLimit=1", "syncLimit is not set"),
        (
            Some("9"),
            THREE_SERVERS,
            "data/myid contains 9, but server.9 is not configured: expected one of 1, 2, 3",
        ),
        (
            Some("one"),
            THREE_SERVERS,
            "data/myid contains the invalid id \"one\": expected the number",
        ),
        (
            None,
            THREE_SERVERS,
            "data/myid is missing: create it with this server's id (one of 1, 2, 3)",
        ),
    ] {
        let error = ConfigDir::new(id).read(text).unwrap_err();
        assert!(error.starts_with(expected), "{text}: {error}");
    }
}

#[test]
fn errors_name_a_misspelled_key_or_a_no_break_space() {
    let dir = ConfigDir::new(None);
    for (text, expected) in [
        (
            "DATADIR=/d",
            "line 1: dataDir is not set: correct the unknown key DATADIR; keys are case-sensitive",
        ),
        ("dataDir\u{a0}=/d", "; remove the no-break space (U+00A0)"),
        ("tickTime=\u{a0}2000", "; remove the no-break space (U+00A0)"),
        ("unrelated=1", "dataDir is not set: set it to the server's data directory"),
    ] {
        fs::write(dir.path("zoo.cfg"), text).expect("write zoo.cfg");
        let error = dir.read_file("").unwrap_err().to_string();
        assert!(error.ends_with(expected), "{text}: {error}");
    }
}

#[test]
fn unsafe_unsupported_keys_are_rejected() {
    for lines in [
        "ssl.ocsp=true\nsecureClientPort=0",
        "ssl.context.supplier.class=org.example.Certificates\nsecureClientPort=0",
        "authProvider.1=org.apache.zookeeper.server.auth.KeyAuthenticationProvider",
        "DigestAuthenticationProvider.digestAlg=SM3",
    ] {
        let error = ConfigDir::new(None).read(&format!("clientPort=0\n{lines}")).unwrap_err();
        let line = lines.lines().next().unwrap();
        assert!(error.starts_with(&format!("zoo.cfg, line 2: {line} is not supported")), "{error}");
    }
}

#[test]
fn harmless_unsupported_keys_warn() {
    let text = "clientPort=0\nforceSync=no\ncommitLogCount=500\nssl.sslProvider=OPENSSL\ntickTime=1\n\
         tickTime=2";
    let (config, warnings) = ConfigDir::new(None).read(text).unwrap();
    assert_eq!(config.tick, Duration::from_millis(2));
    let prefixes: Vec<&str> =
        warnings.iter().map(|warning| warning.split(':').next().unwrap_or_default()).collect();
    assert_eq!(
        prefixes,
        [
            "tickTime is set twice, on lines 5 and 6",
            "forceSync=no has no effect",
            "ssl.sslProvider=OPENSSL has no effect"
        ]
    );
}

#[test]
fn leader_priority_out_of_range_is_rejected() {
    let error = ConfigDir::new(None).read("quorate.scrub.bytesPerSecond=8").unwrap_err();
    assert!(error.contains("must be an integer from 65536"), "{error}");
    let error = ConfigDir::new(None).read("quorate.leaderPriority=101").unwrap_err();
    assert!(
        error.contains("quorate.leaderPriority=101 must be an integer from 0 to 100"),
        "{error}"
    );
}

#[test]
fn client_certificates_are_not_verified_with_the_jvms_cas() {
    for flags in ["", "-Djavax.net.ssl.trustStore=/cacerts"] {
        let error = ConfigDir::new(None)
            .read_with("secureClientPort=0\nssl.keyStore.location=/own.pem", flags)
            .unwrap_err();
        assert!(error.contains("requires ssl.trustStore.location=FILE"), "{error}");
    }
}

#[test]
fn ssl_crl_requires_crl_file() {
    let dir = ConfigDir::new(None);
    let certificate = dir.path("own.pem").display().to_string();
    let text = format!(
        "secureClientPort=0\nssl.crl=true\nssl.keyStore.location={certificate}\n\
         ssl.trustStore.location={certificate}"
    );
    let error = dir.read(&text).unwrap_err();
    assert!(error.contains("ssl.crl=true requires quorate.ssl.crl.file=FILE"), "{error}");
}

#[test]
fn system_property_keys_apply_from_file() {
    let text = "clientPort=0\nsnapCount=1\nsnapSizeLimitInKb=-1\npreAllocSize=64\nleaderServes=no\nskipACL=yes\nextendedTypesEnabled=true
4lw.commands.whitelist=stat, ruok, frob\nDigestAuthenticationProvider.superDigest=super:g9oN2HttPfn8MMWJZ2r45Np/LIA=\nautopurge.purgeInterval=2
autopurge.snapRetainCount=1\nmetricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider
metricsProvider.httpHost=127.0.0.1\nmetricsProvider.httpPort=7001\nmaxCnxns=9\nglobalOutstandingLimit=5";
    let (config, warnings) = ConfigDir::new(None).read(text).unwrap();
    assert_eq!(
        (config.snap_count, config.snap_bytes, config.prealloc_bytes),
        (2, u64::MAX, 64 << 10)
    );
    assert!(!config.leader_serves && config.skip_acl && config.extended_types);
    assert_eq!(
        (config.four_letter_words, config.super_digest.as_deref()),
        (
            vec!["stat".into(), "ruok".into(), "frob".into()],
            Some("super:g9oN2HttPfn8MMWJZ2r45Np/LIA=")
        )
    );
    assert_eq!(
        (config.purge_interval, config.snapshots_kept),
        (Some(Duration::from_secs(7200)), 3)
    );
    assert_eq!(config.metrics_address, Some("127.0.0.1:7001".parse().unwrap()));
    assert_eq!((config.max_connections, config.outstanding_max, warnings.len()), (9, 5, 3));
}

#[test]
fn listed_default_of_the_election_hold_changes_nothing() {
    let hold = |line: &str| {
        let (config, _) = ConfigDir::new(None).read(&format!("clientPort=0\n{line}")).unwrap();
        (config.election_hold.as_millis(), config.extends_election_hold)
    };
    let key = super::keys::find("quorate.electionHoldMs").unwrap();
    assert_eq!(hold(""), (1000, true));
    assert_eq!(hold(&format!("{}={}", key.name, key.default)), (1000, true));
    assert_eq!(hold("quorate.electionHoldMs=300"), (300, false));
}

#[test]
fn values_ignored_by_java_warn_and_use_defaults() {
    let text = "clientPort=0\npreAllocSize=64M\nsnapCount=100000L\n4lw.commands.whitelist=*\njute.maxbuffer=1;\ntraceFile=/x\nserverCnxnFactory=a
clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty\nserverCnxnSocket=a\nobserver.syncEnabled=true\nforceSync=false\nleaderServes=false\nskipACL=true";
    let dir = ConfigDir::new(None);
    let (config, warnings) = dir.read(text).unwrap();
    assert_eq!((config.prealloc_bytes, config.snap_count), (64 << 20, 100_000));
    // Java compares only against the non-default word, so any other value means the default.
    assert!(config.leader_serves && !config.skip_acl);
    for expected in [
        "preAllocSize=64M must be an integer",
        "snapCount=100000L must be",
        "jute.maxbuffer=1; must be",
        "traceFile=/x has no effect",
        "skipACL=true must be yes or no",
    ] {
        assert!(
            warnings.iter().any(|warning| warning.starts_with(expected)),
            "{expected}: {warnings:?}"
        );
    }
}

#[test]
fn config_and_myid_accept_bom_utf16_and_crlf() {
    let dir = ConfigDir::new(None);
    let text = format!(
        "{}\ndataDir={}\n",
        THREE_SERVERS.replace('\n', "\r\n"),
        dir.path("data").display()
    );
    let utf16 = |text: &str| {
        [b"\xff\xfe".to_vec(), text.encode_utf16().flat_map(u16::to_le_bytes).collect()].concat()
    };
    let with_bom = |text: &str| [b"\xef\xbb\xbf", text.as_bytes()].concat();
    for (file, id) in [
        (with_bom(&text), with_bom("2\r\n")),
        (utf16(&text), utf16("2")),
        (text.clone().into_bytes(), b" 2 \n\n".to_vec()),
    ] {
        fs::write(dir.path("zoo.cfg"), file).expect("write zoo.cfg");
        fs::write(dir.path("data/myid"), id).expect("write myid");
        let (config, _) = dir.read_file("").unwrap();
        assert_eq!((config.id, config.ensemble.configuration().voters.len()), (2, 3));
    }
}

#[test]
fn aliased_log_dir_resolves_to_data_dir() {
    let dir = ConfigDir::new(None);
    std::os::unix::fs::symlink(dir.path("data"), dir.path("link")).expect("create symlink");
    for name in ["link", "data/../data", "data/"] {
        let (config, _) =
            dir.read(&format!("clientPort=0\ndataLogDir={}", dir.path(name).display())).unwrap();
        assert_eq!(config.data_log_dir, config.data_dir, "{name}");
    }
    let (config, _) =
        dir.read(&format!("clientPort=0\ndataLogDir={}", dir.path("log").display())).unwrap();
    assert_ne!(config.data_log_dir, config.data_dir);
}

#[test]
fn reads_members_from_dynamic_config_file() {
    let dir = ConfigDir::new(Some("1"));
    let dynamic = dir.path("zoo.cfg.dynamic.1000000ff");
    let members = "server.1=127.0.0.1:1:2;127.0.0.1:5\nserver.2=b:1:2:observer\nserver.3=c:1:2\n";
    fs::write(&dynamic, members).expect("write dynamic config");
    let text = format!("initLimit=1\nsyncLimit=1\ndynamicConfigFile={}", dynamic.display());
    let (config, _) = dir.read(&text).unwrap();
    assert_eq!((config.ensemble.version, config.ensemble.servers.len()), (0x1_0000_00ff, 3));
    assert!(config.ensemble.servers[&NodeId(2)].observer);
    assert_eq!(config.client_address, Some("127.0.0.1:5".parse().unwrap()));
    // A conflicting client port is rejected, and so are members in both files.
    assert!(
        dir.read(&format!("{text}\nclientPort=6"))
            .unwrap_err()
            .contains("clientPort=6 conflicts with 127.0.0.1:5")
    );
    let error = dir.read(&format!("server.4=d:1:2\n{text}")).unwrap_err();
    assert!(
        error.starts_with("zoo.cfg, line 1: server.4 must be in zoo.cfg.dynamic.1000000ff"),
        "{error}"
    );
    fs::write(&dynamic, format!("{members}tickTime=1\n")).expect("write dynamic config");
    let error = dir.read(&text).unwrap_err();
    assert!(
        error.starts_with(
            "zoo.cfg.dynamic.1000000ff, line 4: tickTime: unknown key: expected server.N"
        ),
        "{error}"
    );
    // A pending reconfig requires `reconfigEnabled`.
    fs::write(&dynamic, members).expect("write dynamic config");
    fs::write(dir.path("zoo.cfg.dynamic.next"), format!("{members}version=200000000"))
        .expect("write pending config");
    assert!(dir.read(&text).unwrap_err().contains("a reconfig was in progress"));
    let reconfig = dir
        .read(&format!("{text}\nreconfigEnabled=true"))
        .unwrap()
        .0
        .reconfig
        .expect("reconfig is enabled");
    assert_eq!((reconfig.pending[0].version, reconfig.voters_min), (0x2_0000_0000, 2));
}

#[test]
fn invalid_data_dir_uses_java_exit_code() {
    let dir = ConfigDir::new(None);
    fs::write(
        dir.path("zoo.cfg"),
        format!("clientPort=0\ndataDir={}\n", dir.path("zoo.cfg").display()),
    )
    .expect("write zoo.cfg");
    let error = dir.read_file("").unwrap_err();
    assert_eq!(error.exit_code(), 3, "{error}");
    let text =
        format!("clientPort=0\ndatadir.autocreate=false\ndataDir={}\n", dir.path("none").display());
    fs::write(dir.path("zoo.cfg"), text).expect("write zoo.cfg");
    assert_eq!(dir.read_file("").unwrap_err().exit_code(), 3);
    fs::remove_file(dir.path("zoo.cfg")).expect("remove zoo.cfg");
    let error = dir.read_file("").unwrap_err();
    assert_eq!(error.exit_code(), 2);
    assert!(error.to_string().starts_with("failed to load"), "{error}");
}

#[test]
fn jvm_flags_follow_java_precedence() {
    let flags = "-Xmx1g -Dzookeeper.extendedTypesEnabled=true -Dzookeeper.4lw.commands.whitelist=ruok -Djute.maxbuffer=0x400000
        -Dzookeeper.tickTime=7 -Dsun.net.inetaddr.ttl=1 -Dzookeeper.log.dir=/log -Dreadonlymode.enabled=true -Dzookeeper.skipACL=yes";
    let (config, warnings) =
        ConfigDir::new(None).read_with("clientPort=0\nskipACL=no", flags).unwrap();
    assert!(config.extended_types && config.read_only_mode && !config.skip_acl);
    assert_eq!(
        (config.four_letter_words, config.jute_max, config.tick),
        (vec!["ruok".to_owned()], 4 << 20, Duration::from_secs(3))
    );
    assert_eq!(
        warnings,
        ["JVMFLAGS: -Dzookeeper.tickTime has no effect, as in Java: set tickTime in zoo.cfg"]
    );
}

#[test]
fn unsupported_security_flags_are_rejected_from_any_source() {
    let dir = ConfigDir::new(None);
    let other =
        "-Dzookeeper.authProvider.1=org.apache.zookeeper.server.auth.KeyAuthenticationProvider";
    let error = dir.read_with("clientPort=0", other).unwrap_err();
    assert!(error.starts_with(&format!("JVMFLAGS: {other} is not supported")), "{error}");
    fs::write(
        dir.path("java.env"),
        "# ours\nexport JVMFLAGS=\"-Dzookeeper.sslQuorum=true -Dzookeeper.ssl.ocsp=true \
         $JVMFLAGS\"\n",
    )
    .expect("write java.env");
    let error = dir.read("secureClientPort=0").unwrap_err();
    assert!(
        error.starts_with("java.env, line 2: -Dzookeeper.ssl.ocsp=true is not supported"),
        "{error}"
    );
    // Values that cannot be determined without running the script.
    fs::write(
        dir.path("java.env"),
        "JVMFLAGS=-Dzookeeper.DigestAuthenticationProvider.superDigest=$(cat s)",
    )
    .expect("write java.env");
    let error = dir.read("clientPort=0").unwrap_err();
    assert!(
        error.starts_with(
            "java.env, line 1: -Dzookeeper.DigestAuthenticationProvider.superDigest gets its value \
             from"
        ),
        "{error}"
    );
    fs::write(dir.path("java.env"), "[ -f x ] && JVMFLAGS=-Dzookeeper.skipACL=yes")
        .expect("write java.env");
    assert!(dir.read("clientPort=0").unwrap_err().contains("depends on a condition"));
}

/// Java servers read these keys only from flags. If we honored zoo.cfg, one large write could make
/// them drop out of the ensemble.
#[test]
fn ensemble_ignores_flag_only_keys_in_file() {
    let text = format!(
        "{THREE_SERVERS}\njute.maxbuffer=4194304\nznode.container.maxNeverUsedIntervalMs=5\n\
         jute.maxbuffer.extrasize=2048"
    );
    let (config, warnings) = ConfigDir::new(Some("1")).read(&text).unwrap();
    assert_eq!(
        (config.jute_max, config.jute_extra, config.container_never_used),
        (0xf_ffff, 2048, Duration::from_secs(300))
    );
    assert!(
        warnings.len() == 2
            && warnings.iter().all(|warning| warning.contains("has no effect in an ensemble")),
        "{warnings:?}"
    );
    let (config, warnings) =
        ConfigDir::new(Some("1")).read_with(&text, "-Djute.maxbuffer=2097152").unwrap();
    assert_eq!((config.jute_max, warnings.len()), (2 << 20, 1));
    // A standalone server has no peers to match, so the file applies.
    let (config, _) = ConfigDir::new(None).read("clientPort=0\njute.maxbuffer=4194304").unwrap();
    assert_eq!((config.jute_max, config.jute_extra), (4 << 20, 4 << 20));
}

#[test]
fn parses_observer_keys() {
    let (config, _) = ConfigDir::new(Some("1")).read(THREE_SERVERS).unwrap();
    assert_eq!(
        (config.observer_master_port, config.observer_election_delay.as_millis()),
        (None, 200)
    );
    let text = format!(
        "{THREE_SERVERS}\nobserverMasterPort=2191\nobserver.reconnectDelayMs=70\n\
         observer.election.DelayMs=0"
    );
    let (config, _) = ConfigDir::new(Some("1")).read(&text).unwrap();
    let delays = [config.observer_reconnect_delay, config.observer_election_delay]
        .map(|delay| delay.as_millis());
    assert_eq!((config.observer_master_port, delays), (Some(2191), [70, 0]));
    let error = ConfigDir::new(Some("1"))
        .read(&format!("{THREE_SERVERS}\nobserverMasterPort=65536"))
        .unwrap_err();
    assert!(error.contains("from 0 to 65535"), "{error}");
}

#[test]
fn warnings_redact_passwords() {
    let (_, warnings) =
        ConfigDir::new(None).read("clientPort=0\nfrobnicator.password=secret").unwrap();
    assert!(warnings.len() == 1 && !warnings[0].contains("secret"), "{warnings:?}");
}

#[test]
fn reads_client_users_from_jaas_conf() {
    const SASL: &str = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
    let dir = ConfigDir::new(None);
    let write = |text: &str| fs::write(dir.path("jaas.conf"), text).expect("write jaas.conf");
    let digest = "Server {\n org.apache.zookeeper.server.auth.DigestLoginModule required\n user_super=\"s\" \
         user_bob=\"b\";\n};\n";
    let flag = format!("-Djava.security.auth.login.config={}", dir.path("jaas.conf").display());
    write(digest);
    let text = format!(
        "clientPort=0\n{SASL}\n\
         authProvider.2=org.apache.zookeeper.server.auth.DigestAuthenticationProvider\n\
         superUser=bob\nsuperUser.1=ann\nsuperUser.2=joe\nsessionRequireClientSASLAuth=true\n\
         letAnySaslUserDoX=all"
    );
    let (config, warnings) = dir
        .read_with(&text, &format!("{flag} -Dzookeeper.SASLAuthenticationProvider.superPassword=t"))
        .unwrap();
    assert_eq!(warnings, Vec::<String>::new());
    let users: Vec<(&str, &str)> = config
        .logins
        .users
        .iter()
        .flatten()
        .map(|(user, password)| (user.as_str(), password.as_str()))
        .collect();
    assert_eq!(users, [("bob", "b"), ("super", "t")]);
    assert_eq!(config.logins.super_users, ["ann", "joe", "bob"]);
    assert_eq!(config.logins.required, ["sasl"]);
    assert_eq!((config.sasl_in_acls, config.sasl_wildcard_user.as_deref()), (true, Some("all")));
    assert!(!format!("{config:?}").contains("\"b\""), "Debug output must not contain passwords");

    // A file with only a `Client` section, then unusable login modules.
    write(&digest.replace("Server", "Client"));
    let (config, warnings) = dir.read_with("clientPort=0", &flag).unwrap();
    assert_eq!(config.logins.users, None);
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(
        warnings[0].ends_with("has no section Server: SASL is disabled for clients"),
        "{warnings:?}"
    );
    assert!(
        dir.read_with("clientPort=0", &format!("{flag} -Dzookeeper.sasl.serverconfig=Client"))
            .unwrap()
            .0
            .logins
            .users
            .is_some()
    );
    let kerberos = super::kerberos_auth::MODULE;
    for (module, options, expected) in [
        (
            "com.example.Login",
            "principal=zk",
            "for Kerberos, use com.sun.security.auth.module.Krb5LoginModule",
        ),
        (kerberos, "useKeyTab=true", "requires keyTab="),
        (kerberos, "useTicketCache=true", "requires useKeyTab=true"),
    ] {
        write(&format!("Server {{\n {module} required {options};\n}};"));
        let error = dir.read_with("clientPort=0", &flag).unwrap_err();
        assert!(error.starts_with("jaas.conf, line 2: ") && error.contains(expected), "{error}");
    }
}

#[test]
fn enforced_auth_requires_available_scheme() {
    let dir = ConfigDir::new(None);
    let read = |lines: &str| {
        dir.read(&format!("clientPort=0\n{lines}")).map(|(config, _)| config.logins.required)
    };
    assert_eq!(read("enforce.auth.enabled=false\nenforce.auth.schemes=digest"), Ok(vec![]));
    assert_eq!(
        read("enforce.auth.enabled=true\nenforce.auth.schemes=ip, digest"),
        Ok(vec!["ip".to_owned(), "digest".to_owned()])
    );
    for (lines, expected) in [
        ("enforce.auth.enabled=true", "requires enforce.auth.schemes, such as digest,sasl"),
        (
            "enforce.auth.enabled=true\nenforce.auth.schemes=kerberos",
            "contains the unavailable scheme kerberos: expected ip, digest, sasl or x509",
        ),
        ("enforce.auth.enabled=true\nenforce.auth.schemes=sasl", "requires authProvider.1="),
        ("sessionRequireClientSASLAuth=true", "requires authProvider.1="),
    ] {
        let error = read(lines).unwrap_err();
        assert!(error.contains(expected), "{lines}: {error}");
    }
}

#[test]
fn reads_peer_credentials_from_jaas_conf() {
    let dir = ConfigDir::new(Some("1"));
    let flag = format!("-Djava.security.auth.login.config={}", dir.path("jaas.conf").display());
    let sasl = |lines: &str| format!("{THREE_SERVERS}\nquorum.auth.enableSasl=true\n{lines}");
    let write =
        |sections: &str| fs::write(dir.path("jaas.conf"), sections).expect("write jaas.conf");
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    let server = format!("QuorumServer {{ {module} user_zk=\"s\"; }};\n");
    write(&format!("{server}QuorumLearner {{ {module} username=\"zk\" password=\"s\"; }};\n"));
    let read =
        |lines: &str| dir.read_with(&sasl(lines), &flag).map(|(config, _)| config.peer_logins);
    let logins = read("").unwrap().expect("peer SASL is enabled");
    assert!(logins.local.is_none() && !logins.required);
    assert!(
        matches!(&logins.accepted, crate::AcceptedPeerCredentials::Passwords(users) if users.len() == 1)
    );
    let all = "quorum.auth.learnerRequireSasl=true\nquorum.auth.serverRequireSasl=true";
    let logins = read(all).unwrap().expect("peer SASL is enabled");
    assert!(
        matches!(&logins.local, Some(crate::LocalPeerCredentials::Password { user, password }) if user == "zk" && password == "s")
    );
    assert!(logins.required);
    assert!(dir.read_with(THREE_SERVERS, &flag).unwrap().0.peer_logins.is_none());

    let error = dir.read(&sasl(all)).unwrap_err();
    assert!(error.contains("requires -Djava.security.auth.login.config=FILE"), "{error}");
    let error = read("quorum.auth.serverRequireSasl=true").unwrap_err();
    assert!(
        error.ends_with(
            "quorum.auth.serverRequireSasl=true requires quorum.auth.learnerRequireSasl=true"
        ),
        "{error}"
    );
    write(&format!("{server}QuorumLearner {{ {module} username=\"zk\"; }};\n"));
    assert!(read(all).unwrap_err().contains("requires username="));
    write(&server);
    assert!(read(all).unwrap_err().contains("missing section QuorumLearner"));
}
