//! A configuration on which Java starts is accepted, with a warning for each part that has no
//! effect, unless that part is a security setting.

use super::super::jaas::PROPERTY;
use super::{Config, ConfigDir, NodeId, THREE_SERVERS};
use std::fs;

/// Loads a standalone configuration that must cause exactly one warning.
fn warns(lines: &str, flags: &str, expected: &str) -> Config {
    let (config, warnings) =
        ConfigDir::new(None).read_with(&format!("clientPort=0\n{lines}"), flags).unwrap();
    assert!(warnings.len() == 1 && warnings[0].contains(expected), "{lines} {flags}: {warnings:?}");
    config
}

#[test]
fn unknown_settings_warn_and_require_no_authentication() {
    for (line, flag, expected) in [
        ("tikTime=1", "", "line 2: unknown key tikTime has no effect; did you mean tickTime?"),
        ("purgeInterval=1", "", "did you mean autopurge.purgeInterval?"),
        ("requireClientAuthScheme=sasl", "", "requires nothing"),
        (
            "quorum.auth.server.loginContext=QuorumServer",
            "",
            "did you mean quorum.auth.server.saslLoginContext?",
        ),
        ("zookeeper.allowSaslFailedClients=false", "", "did you mean allowSaslFailedClients?"),
        ("sslQuorum=true", "-Dzookeeper.sslQuorum=true", "set sslQuorum in zoo.cfg"),
        ("", "-DrequireClientAuthScheme=sasl", "requires nothing"),
        ("", "-Dzookeeper.jute.maxbuffer=9", "did you mean -Djute.maxbuffer?"),
        ("", "-Djdk.tls.server.protocols=TLSv1.3", "SECURITY"),
        ("", "-javaagent:trace.jar=token", "-javaagent:trace.jar has no effect"),
    ] {
        assert!(warns(line, flag, expected).logins.required.is_empty());
    }
}

#[test]
fn tolerated_values_mean_the_same_as_in_java() {
    assert!(!warns("digest.enabled=yes", "", "is false").digest);
    assert!(!warns("", "-Dzookeeper.extendedTypesEnabled", "is false").extended_types);
    assert_eq!(warns("snapCount=many", "-Dzookeeper.snapCount=7", "ignored").snap_count, 100_000);
    assert_eq!(warns("autopurge.snapRetainCount=-1", "", "ignored").snapshots_kept, 3);
    assert_eq!(warns("tickTime=soon\ntickTime=7", "", "set twice").tick.as_millis(), 7);
    assert_eq!(warns("jute.maxbuffer=4096", "", "Java ignores it").jute_max, 4096);
    assert_eq!(ConfigDir::new(None).read("maxClientCnxns=-5").unwrap().0.max_client_connections, 0);
}

#[test]
fn inactive_settings_only_warn() {
    for line in [
        "ssl.ocsp=true",
        "ssl.quorum.ocsp=true",
        "oraclePath=/oracle",
        "emulate353TTLNodes=true",
        "quorum.auth.enableSasl=true",
        "metricsProvider.httpsPort=7443",
    ] {
        warns(line, "", "has no effect");
    }
}

#[test]
fn ttl_emulation_reaches_the_tree_only_with_extended_types() {
    let is_emulated = |lines| {
        crate::assemble::tree_settings(&ConfigDir::new(None).read(lines).unwrap().0).emulate_353_ttl
    };
    assert!(is_emulated("extendedTypesEnabled=true\nemulate353TTLNodes=true"));
    assert!(!is_emulated("extendedTypesEnabled=true") && !is_emulated("emulate353TTLNodes=true"));
}

#[test]
fn active_settings_that_cannot_be_honored_are_rejected() {
    for (lines, expected) in [
        ("sslQuorum=true\nssl.quorum.ocsp=true", "not supported"),
        ("server.3=c:1:2:observer\noraclePath=/oracle", "not supported"),
        ("sslQuorum=true\nportUnification=true", "requires ssl.quorum.keyStore.location"),
        ("group1=1:2:3", "expected server.N, group.N"),
    ] {
        let error =
            ConfigDir::new(Some("1")).read(&format!("{THREE_SERVERS}\n{lines}")).unwrap_err();
        assert!(error.contains(expected), "{lines}: {error}");
    }
}

#[test]
fn membership_lines_are_read_as_in_java() {
    let (config, warnings) = ConfigDir::new(Some("1"))
        .read(&format!("{THREE_SERVERS}\nserver.3=:1:2:;\ngroups.1=1:2:3:"))
        .unwrap();
    assert_eq!(config.ensemble.servers[&NodeId(3)].to_string(), "localhost:1:2:participant");
    assert_eq!(config.ensemble.groups[&1].len(), 3);
    assert_eq!(warnings, ["server.3 is set twice, on lines 7 and 8: using the last value"]);
}

#[test]
fn jmx_settings_and_computed_tuning_flags_warn_once() {
    for (script, expected) in [
        ("JMXPORT=9999", "Prometheus endpoint"),
        (
            "KAFKA_OPTS=-javaagent:/opt/jmx_prometheus_javaagent.jar=7071:zk.yml",
            "Prometheus endpoint",
        ),
        (
            "JVMFLAGS=\"-Dcom.sun.management.jmxremote -Dzookeeper.jmx.log4j.disable=$(a)\"",
            "Prometheus endpoint",
        ),
        (
            "JMXPORT=9999 JMXDISABLE=true JVMFLAGS=-Dzookeeper.snapCount=$(a)",
            "the flag has no effect",
        ),
    ] {
        let directory = ConfigDir::new(None);
        fs::write(directory.path("java.env"), script).unwrap();
        let (_, warnings) = directory.read("clientPort=0").unwrap();
        assert!(warnings.len() == 1 && warnings[0].contains(expected), "{script}: {warnings:?}");
    }
}

#[test]
fn only_user_options_of_the_server_section_define_users() {
    let directory = ConfigDir::new(None);
    for (module, options, users, warning_count) in [
        (
            "org.apache.kafka.common.security.plain.PlainLoginModule",
            "user_kafka=k",
            &["kafka"][..],
            0,
        ),
        ("org.apache.kafka.common.security.scram.ScramLoginModule", "", &[], 1),
        ("com.example.Login", "user_kafka=k", &["kafka"], 1),
    ] {
        let text = format!(
            "KafkaServer {{ a.B required user_b=b; }}; Server {{ {module} required username=a \
             password=a {options}; }};"
        );
        fs::write(directory.path("jaas"), text).unwrap();
        let (config, warnings) = directory
            .read_with(
                "clientPort=0",
                &format!("-D{PROPERTY}={}", directory.path("jaas").display()),
            )
            .unwrap();
        assert_eq!(config.logins.users.unwrap().into_keys().collect::<Vec<_>>(), users);
        assert_eq!(warnings.len(), warning_count, "{warnings:?}");
    }
}
