//! What systemd does with a server that does not start: packaging/systemd has the units.

use crate::support::{free_ports, said};
use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

/// The variable by which a unit names the code of what only people can mend.
const FATAL: &str = "QUORATE_FATAL_EXIT_CODE";

/// That code, after which the unit does not start the server again.
fn fatal(unit: &str) -> i32 {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../packaging/systemd").join(unit);
    let unit = fs::read_to_string(path).expect("a unit");
    let value = |key: &str| unit.lines().find_map(|line| line.strip_prefix(key)).expect("the unit says it");
    let code = value(&format!("Environment={FATAL}="));
    assert!(value("RestartPreventExitStatus=").split(' ').any(|prevented| prevented == code), "{unit}");
    assert_eq!(value("Restart="), "on-failure");
    code.parse().expect("a number")
}

/// The code with which a server ends, as its unit runs it, and what it says.
fn end(words: &[&str], code: i32) -> (Option<i32>, String) {
    let mut server = Command::new(env!("CARGO_BIN_EXE_quorate"));
    let output = server.args(words).env(FATAL, code.to_string()).output().expect("the binary runs");
    (output.status.code(), said(&output))
}

#[test]
fn an_etcd_member_is_started_again_only_if_that_can_help() {
    let fatal = fatal("etcd.service");
    let root = tempfile::tempdir().expect("a temporary folder");
    fs::create_dir_all(root.path().join("zookeeper/version-2")).expect("a folder");
    let zookeepers = format!("--data-dir={}", root.path().join("zookeeper").display());
    let data = format!("--data-dir={}", root.path().join("m1").display());
    let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let taken = format!("http://{}", taken.local_addr().expect("its address"));
    let [client, peer] = [0, 1].map(|i| format!("http://127.0.0.1:{}", free_ports(2)[i]));
    let secure = client.replace("http", "https");
    let listen = |url: &str| [format!("--listen-client-urls={url}"), format!("--advertise-client-urls={url}")];
    let ([listen_taken, tell_taken], [listen_secure, tell_secure]) = (listen(&taken), listen(&secure));
    let peers = [
        format!("--listen-peer-urls={peer}"),
        format!("--initial-advertise-peer-urls={peer}"),
        format!("--initial-cluster=default={peer}"),
    ];
    for (flags, code) in [
        (&["member"][..], fatal),
        (&["--nmae=m1"], fatal),
        (&["--heartbeat-interval=300"], fatal),
        (&["--config-file=/nowhere.yml"], fatal),
        (&["--data-dir=/dev/null/m1"], fatal),
        (&["--initial-cluster=m2=http://127.0.0.1:1", &data], fatal),
        (&[&zookeepers], fatal),
        (&[&data, &listen_secure, &tell_secure, "--cert-file=/nowhere.crt", "--key-file=/nowhere.key"], fatal),
        // Who has the port may end.
        (&[&data, &listen_taken, &tell_taken], 1),
    ] {
        let peers = peers.iter().map(String::as_str).filter(|_| flags.contains(&&*data) && flags.len() > 2);
        let words: Vec<&str> = ["etcd"].into_iter().chain(flags.iter().copied()).chain(peers).collect();
        let (ended, said) = end(&words, fatal);
        assert_eq!(ended, Some(code), "{words:?}: {said}");
    }
    // What cannot be a code changes nothing.
    let (ended, said) = end(&["etcd", "member"], 256);
    assert!(ended == Some(1) && said.contains("QUORATE_FATAL_EXIT_CODE=256 should be a whole number from 1 to 255"), "{said}");
}

#[test]
fn a_zookeeper_server_is_started_again_only_if_that_can_help() {
    let fatal = fatal("zookeeper.service");
    let root = tempfile::tempdir().expect("a temporary folder");
    let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = taken.local_addr().expect("its address").port();
    fs::create_dir_all(root.path().join("etcd/member/snap")).expect("a folder");
    let (data, etcds) = (root.path().join("data").display().to_string(), root.path().join("etcd").display().to_string());
    for (text, code) in [
        (format!("dataDir={data}\ntickTime=soon"), fatal),
        ("dataDir=/dev/null/data".to_owned(), fatal),
        (format!("dataDir={etcds}\nclientPort=0\nclientPortAddress=127.0.0.1\nadmin.enableServer=false"), fatal),
        // Who has the port may end.
        (format!("dataDir={data}\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false"), 1),
    ] {
        let file = root.path().join("zoo.cfg");
        fs::write(&file, &text).expect("a file");
        let (ended, said) = end(&["zookeeper", file.to_str().expect("plain letters")], fatal);
        assert_eq!(ended, Some(code), "{text}: {said}");
    }
}
