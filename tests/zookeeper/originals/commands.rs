//! Advanced `quorate zk` commands: ACLs, quotas, multi and reconfig. The output must be the same
//! against Java and Quorate servers.

use crate::support::zookeeper::{Ensemble, Kind, Setup, peers};
use crate::support::{quorate_binary, stderr_text};
use std::process::Command;

/// Runs `quorate zk` and returns its exit code, stdout and stderr.
fn zk(hosts: &str, args: &[&str]) -> (Option<i32>, String, String) {
    let output =
        Command::new(quorate_binary()).arg("zk").args(args).args(["--servers", hosts]).output();
    let output = output.expect("run quorate");
    (
        output.status.code(),
        String::from_utf8_lossy(&output.stdout).into_owned(),
        stderr_text(&output),
    )
}

/// Arguments, expected exit code, and text expected in stdout or stderr.
const STEPS: [(&[&str], i32, &str); 26] = [
    (&["create", "/a", "x", "--acl", "world:anyone:cdrwa"], 0, "/a\n"),
    (&["acl", "set", "/a", "world:anyone:r", "digest:bob:hash=:cdrwa,ip:127.0.0.1:cdrwa"], 0, ""),
    (&["acl", "get", "/a"], 0, "world:anyone:r\ndigest:bob:hash=:cdrwa\nip:127.0.0.1:cdrwa\n"),
    (&["acl", "set", "/a", "world:anyone:r", "--version", "7"], 1, "version mismatch"),
    (&["acl", "set", "/a", "nobody:x:r"], 1, "invalid ACL: unknown scheme"),
    (&["acl", "get", "/none"], 1, "node does not exist"),
    (&["create", "/a/b", "12345"], 0, "/a/b\n"),
    (&["acl", "set", "-R", "/a", "world:anyone:cdrwa"], 0, ""),
    (&["acl", "get", "/a/b"], 0, "world:anyone:cdrwa\n"),
    (
        &["quota", "set", "/a", "-n", "3", "-B", "100"],
        0,
        "/a    2      3      -           6      -      100\n",
    ),
    (&["quota", "set", "/a/b", "-n", "3"], 1, "/a/b has a parent /a which has a quota"),
    (&["quota", "set", "/none", "-n", "3"], 1, "/none does not exist."),
    (&["quota", "set", "/a", "-n", "1"], 0, "/a already exceeds the quota"),
    (
        &[
            "create",
            "/a/large",
            "0123456789012345678901234567890123456789012345678901234567890123456789012345678901234567890123456789",
        ],
        1,
        "quota exceeded",
    ),
    (&["quota", "delete", "/a", "-B"], 0, ""),
    (&["quota", "list"], 0, "/a    2      1      -           6      -      -\n"),
    (&["quota", "delete", "/a"], 0, ""),
    (&["quota", "delete", "/a"], 1, "/a has no quota"),
    (&["ls", "/zookeeper/quota"], 0, ""),
    (
        &[
            "multi",
            "create /m x",
            "create /m/s- 'two words' -s",
            "set /m y",
            "check /m --version 1",
        ],
        0,
        "/m\n/m/s-0000000000\n",
    ),
    (
        &["multi", "set /m z", "rm /none", "create /n x"],
        1,
        "operation 2 (/none): node does not exist; no operations were applied",
    ),
    (&["get", "/m"], 0, "y\n"),
    (&["multi", "rm /m/s-0000000000", "rm /m"], 0, ""),
    (&["whoami", "--auth", "digest:bob:secret"], 0, "digest:bob\n"),
    (&["whoami", "--auth", "nonsense:bob"], 1, "authentication failed; check --digest and --auth"),
    (&["config", "--clients"], 0, "\n"),
];

#[test]
fn commands_behave_the_same_on_java_and_quorate() {
    if !peers() {
        return;
    }
    for kind in [Kind::Quorate, Kind::Java393] {
        let ensemble = Ensemble::start(&[kind]);
        for (args, code, expected) in STEPS {
            let (exit_code, stdout, stderr) = zk(&ensemble.hosts(), args);
            let has_expected = stdout.contains(expected) || stderr.contains(expected);
            assert!(
                exit_code == Some(code) && has_expected,
                "{kind:?}: {args:?}: {exit_code:?}\n{stdout}{stderr}"
            );
        }
    }
}

#[test]
fn config_shows_and_reconfig_changes_membership() {
    let ensemble = Ensemble::start_with(
        &[Kind::Quorate; 3],
        &Setup { settings: &["reconfigEnabled=true"], ..Setup::default() },
    );
    let hosts = ensemble.servers[0].address();
    let (_, before, _) = zk(&hosts, &["config"]);
    let version = before.trim_end().rsplit("version=").next().expect("config has a version");
    assert!(before.contains("server.3=") && i64::from_str_radix(version, 16).is_ok(), "{before}");
    let (code, _, stderr) = zk(&hosts, &["reconfig", "--remove", "3"]);
    assert!(code == Some(1) && stderr.contains("permission denied"), "{stderr}");
    let admin = "--auth=digest:super:super";
    let (_, _, stderr) = zk(&hosts, &["reconfig", "--add", "server.4=127.0.0.1:1:1", admin]);
    assert!(stderr.contains("the new membership is invalid"), "{stderr}");
    let (code, after, stderr) =
        zk(&hosts, &["reconfig", "--remove", "3", "--version", version, admin]);
    assert!(code == Some(0) && !after.contains("server.3="), "{after}{stderr}");
    let (code, _, stderr) = zk(&hosts, &["reconfig", "--remove", "2", "--version", version, admin]);
    assert!(code == Some(1) && stderr.contains("version mismatch"), "{stderr}");
    let (code, _, stderr) = zk(&hosts, &["reconfig", "--remove", "2", admin]);
    assert!(code == Some(1) && stderr.contains("standaloneEnabled=false"), "{stderr}");

    // Replace the whole membership from a file in the format that `config` prints.
    let dir = tempfile::tempdir().expect("create temp dir");
    let file = dir.path().join("servers");
    std::fs::write(&file, &before).expect("write file");
    let file = file.to_str().expect("UTF-8 path");
    let (code, again, stderr) = zk(&hosts, &["reconfig", "--file", file, admin]);
    assert!(code == Some(0) && again.contains("server.3="), "{again}{stderr}");
    std::fs::write(file, "tickTime=1\n").expect("write file");
    let (code, _, stderr) = zk(&hosts, &["reconfig", "--file", file, admin]);
    assert!(
        code == Some(1) && stderr.contains("line 1: tickTime: unknown key: expected server.N"),
        "{stderr}"
    );
}
