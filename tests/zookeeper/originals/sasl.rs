//! SASL authentication with a shared jaas.conf. Java ZooKeeper and Quorate must reply identically.

use super::differential::differences;
use crate::support::zookeeper::{Ensemble, Kind, Load, Setup, assert_equal_trees, java, peers, run_python, succeeded};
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

/// Calls `test` with an ensemble configured with jaas.conf, and the JVM flag that points to that file.
fn with_logins<T>(kinds: &[Kind], settings: &[&str], act: impl FnOnce(Ensemble, &str) -> T) -> T {
    let folder = tempfile::tempdir().expect("create temp dir");
    let file = folder.path().join("jaas.conf");
    fs::write(&file, JAAS).expect("write jaas.conf");
    let flag = format!("-Djava.security.auth.login.config={}", file.display());
    let mut all = vec!["authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"];
    all.extend(settings);
    let environment = [("JAVA_TOOL_OPTIONS", flag.as_str()), ("JVMFLAGS", flag.as_str())];
    let setup = Setup { settings: &all, environment: &environment, ..Setup::default() };
    act(Ensemble::start_with(kinds, &setup), &flag)
}

/// Runs `run_client` against a server of each implementation and compares the output.
fn both_say_the_same(settings: &[&str], ask: impl Fn(&str, &str) -> String) {
    if !peers() {
        return;
    }
    let [theirs, ours] = [Kind::Java393, Kind::Quorate]
        .map(|kind| with_logins(&[kind], settings, |ensemble, flag| ask(&ensemble.servers[0].address(), flag)));
    assert!(theirs == ours, "{}", differences(&theirs, &ours));
}

#[test]
fn clients_log_in_as_at_javas_server() {
    both_say_the_same(&["superUser=boss", "letAnySaslUserDoX=users"], |address, flag| {
        let raw = run_python("differential.py", &["logins", address]);
        let mut client = java("zookeeper-3.9.3", &[], "org.apache.zookeeper.ZooKeeperMain");
        client.env("JAVA_TOOL_OPTIONS", flag).args(["-server", address, "whoami"]).stdin(Stdio::null());
        let printed = succeeded("zkCli", &client.output().expect("run zkCli"));
        let known: Vec<&str> = printed.lines().filter(|line| line.starts_with("sasl") || line.contains("Sasl")).collect();
        assert!(known.contains(&"sasl: bob"), "{printed}");
        format!("{raw}\n{}", known.join("\n"))
    });
}

#[test]
fn who_has_to_log_in_is_served_only_then() {
    both_say_the_same(&["sessionRequireClientSASLAuth=true"], |address, _| {
        run_python("differential.py", &["logins_required", address])
    });
}

/// In the order in which ZooKeeper's guide enables them.
const QUORUM_LOGINS: [&str; 3] =
    ["quorum.auth.enableSasl=true", "quorum.auth.learnerRequireSasl=true", "quorum.auth.serverRequireSasl=true"];

/// Java connects to the first server, and the last server connects to Java.
const MIXED: [Kind; 3] = [Kind::Quorate, Kind::Java393, Kind::Quorate];

fn assert_stranger_is_refused(ensemble: &Ensemble) {
    let place = ensemble.servers[0].line.split(['=', ':']).skip(1).take(2).collect::<Vec<_>>().join(":");
    let mut stranger = TcpStream::connect(&place).expect("connect to quorum port");
    stranger.set_read_timeout(Some(Duration::from_secs(20))).expect("set read timeout");
    stranger.write_all(&[0; 64]).expect("send invalid handshake");
    let mut said = Vec::new();
    stranger.read_to_end(&mut said).expect("server closes the connection");
    assert_eq!(said.get(8..12), Some(&(-1_i32).to_be_bytes()[..]), "expected an error status: {said:?}");
}

#[test]
fn servers_of_both_kinds_log_in_to_each_other() {
    if !peers() {
        return;
    }
    with_logins(&MIXED, &QUORUM_LOGINS, |ensemble, _| {
        run_python("write.py", &[&ensemble.hosts(), "/logins", "20"]);
        assert_equal_trees(&ensemble);
        assert_stranger_is_refused(&ensemble);
    });
}

#[test]
fn servers_begin_to_log_in_without_an_outage() {
    if !peers() {
        return;
    }
    with_logins(&MIXED, &[], |mut ensemble, _| {
        let mut load = Load::start(&ensemble);
        let mut lines: Vec<String> = ensemble.servers.iter().map(|server| server.line.clone()).collect();
        for step in QUORUM_LOGINS {
            lines.push(step.to_owned());
            for (index, kind) in MIXED.into_iter().enumerate() {
                ensemble.servers[index].set_list(&lines);
                ensemble.servers[index].restart_as(kind);
                ensemble.wait_serving();
                load.wait_progress();
            }
        }
        load.finish();
        assert_equal_trees(&ensemble);
        assert_stranger_is_refused(&ensemble);
    });
}
