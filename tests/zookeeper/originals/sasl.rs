//! SASL authentication with a shared jaas.conf. Java ZooKeeper and Quorate must reply identically.

use super::differential::differences;
use crate::support::zookeeper::{
    Ensemble, Kind, Setup, Workload, assert_equal_trees, java, peers, run_python, succeeded,
};
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Stdio;
use std::time::Duration;

pub(super) const JAAS: &str = "Server {
    org.apache.zookeeper.server.auth.DigestLoginModule required
    user_bob=\"bob's\"
    user_boss=\"all\"
    user_jürg=\"gehäim\";
};
QuorumServer {
    org.apache.zookeeper.server.auth.DigestLoginModule required
    user_zk=\"theirs\";
};
QuorumLearner {
    org.apache.zookeeper.server.auth.DigestLoginModule required
    username=\"zk\" password=\"theirs\";
};
Client {
    org.apache.zookeeper.server.auth.DigestLoginModule required
    username=\"bob\"
    password=\"bob's\";
};
";

/// Calls `test` with an ensemble configured with jaas.conf, and the JVM flag that points to that
/// file.
pub(super) fn with_sasl<T>(
    kinds: &[Kind],
    settings: &[&str],
    test: impl FnOnce(Ensemble, &str) -> T,
) -> T {
    let dir = tempfile::tempdir().expect("create temp dir");
    let file = dir.path().join("jaas.conf");
    fs::write(&file, JAAS).expect("write jaas.conf");
    let flag = format!("-Djava.security.auth.login.config={}", file.display());
    let mut all =
        vec!["authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"];
    all.extend(settings);
    let environment = [("JAVA_TOOL_OPTIONS", flag.as_str()), ("JVMFLAGS", flag.as_str())];
    let setup = Setup { settings: &all, environment: &environment, ..Setup::default() };
    test(Ensemble::start_with(kinds, &setup), &flag)
}

/// Runs `run_client` against a server of each implementation and compares the output.
fn assert_same_output(settings: &[&str], run_client: impl Fn(&str, &str) -> String) {
    if !peers() {
        return;
    }
    let [theirs, ours] = [Kind::Java393, Kind::Quorate].map(|kind| {
        with_sasl(&[kind], settings, |ensemble, flag| {
            run_client(&ensemble.servers[0].address(), flag)
        })
    });
    assert!(theirs == ours, "{}", differences(&theirs, &ours));
}

#[test]
fn client_sasl_matches_java() {
    assert_same_output(&["superUser=boss", "letAnySaslUserDoX=users"], |address, flag| {
        let raw = run_python("differential.py", &["logins", address]);
        let mut client = java("zookeeper-3.9.3", &[], "org.apache.zookeeper.ZooKeeperMain");
        client
            .env("JAVA_TOOL_OPTIONS", flag)
            .args(["-server", address, "whoami"])
            .stdin(Stdio::null());
        let stdout = succeeded("zkCli", &client.output().expect("run zkCli"));
        // Another thread prints the SaslAuthenticated event, at any point or not at all.
        let sasl_lines: Vec<&str> =
            stdout.lines().filter(|line| line.starts_with("sasl")).collect();
        assert!(sasl_lines.contains(&"sasl: bob"), "{stdout}");
        format!("{raw}\n{}", sasl_lines.join("\n"))
    });
}

#[test]
fn required_client_sasl_matches_java() {
    assert_same_output(&["sessionRequireClientSASLAuth=true"], |address, _| {
        run_python("differential.py", &["logins_required", address])
    });
}

/// In the order in which ZooKeeper's guide enables them.
const QUORUM_SASL: [&str; 3] = [
    "quorum.auth.enableSasl=true",
    "quorum.auth.learnerRequireSasl=true",
    "quorum.auth.serverRequireSasl=true",
];

/// Java connects to the first server, and the last server connects to Java.
const MIXED: [Kind; 3] = [Kind::Quorate, Kind::Java393, Kind::Quorate];

fn assert_unauthenticated_peer_rejected(ensemble: &Ensemble) {
    let address =
        ensemble.servers[0].line.split(['=', ':']).skip(1).take(2).collect::<Vec<_>>().join(":");
    let mut stream = TcpStream::connect(&address).expect("connect to quorum port");
    stream.set_read_timeout(Some(Duration::from_secs(20))).expect("set read timeout");
    stream.write_all(&[0; 64]).expect("send invalid handshake");
    let mut reply = Vec::new();
    stream.read_to_end(&mut reply).expect("server closes the connection");
    assert_eq!(
        reply.get(8..12),
        Some(&(-1_i32).to_be_bytes()[..]),
        "expected an error status: {reply:?}"
    );
}

#[test]
fn quorum_sasl_works_in_mixed_ensemble() {
    if !peers() {
        return;
    }
    with_sasl(&MIXED, &QUORUM_SASL, |ensemble, _| {
        run_python("write.py", &[&ensemble.hosts(), "/logins", "20"]);
        assert_equal_trees(&ensemble);
        assert_unauthenticated_peer_rejected(&ensemble);
    });
}

#[test]
fn quorum_sasl_is_enabled_without_downtime() {
    if !peers() {
        return;
    }
    with_sasl(&MIXED, &[], |mut ensemble, _| {
        let mut load = Workload::start(&ensemble);
        let mut lines: Vec<String> =
            ensemble.servers.iter().map(|server| server.line.clone()).collect();
        for step in QUORUM_SASL {
            lines.push(step.to_owned());
            for (index, kind) in MIXED.into_iter().enumerate() {
                ensemble.servers[index].set_membership(&lines);
                ensemble.servers[index].restart_as(kind);
                ensemble.wait_serving();
                load.wait_progress();
            }
        }
        load.finish();
        assert_equal_trees(&ensemble);
        assert_unauthenticated_peer_rejected(&ensemble);
    });
}
