//! Checks that the units in packaging/systemd restart a server only after transient startup errors.

use crate::support::{free_ports, quorate_binary, stderr_text};
use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

/// Environment variable that sets the exit code for errors that need operator intervention.
const FATAL_EXIT_CODE_VAR: &str = "QUORATE_FATAL_EXIT_CODE";

/// Returns the unit's fatal exit code, after checking that it prevents a restart.
fn fatal_code(unit: &str) -> i32 {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../packaging/systemd").join(unit);
    let unit = fs::read_to_string(path).expect("read unit file");
    let value = |key: &str| {
        unit.lines().find_map(|line| line.strip_prefix(key)).expect("unit sets the key")
    };
    let code = value(&format!("Environment={FATAL_EXIT_CODE_VAR}="));
    assert!(
        value("RestartPreventExitStatus=").split(' ').any(|prevented| prevented == code),
        "{unit}"
    );
    assert_eq!(value("Restart="), "on-failure");
    code.parse().expect("numeric exit code")
}

/// Runs a server with `code` as the fatal exit code. Returns its exit code and output.
fn run_to_exit(args: &[&str], code: i32) -> (Option<i32>, String) {
    let mut server = Command::new(quorate_binary());
    let output =
        server.args(args).env(FATAL_EXIT_CODE_VAR, code.to_string()).output().expect("run quorate");
    (output.status.code(), stderr_text(&output))
}

#[test]
fn etcd_unit_restarts_only_on_transient_errors() {
    let fatal_code = fatal_code("etcd.service");
    let root = tempfile::tempdir().expect("create temp dir");
    fs::create_dir_all(root.path().join("zookeeper/version-2")).expect("create directory");
    let zookeeper_dir = format!("--data-dir={}", root.path().join("zookeeper").display());
    let data = format!("--data-dir={}", root.path().join("m1").display());
    let taken = TcpListener::bind("127.0.0.1:0").expect("bind listener");
    let taken = format!("http://{}", taken.local_addr().expect("get local address"));
    let [client, peer] = [0, 1].map(|i| format!("http://127.0.0.1:{}", free_ports(2)[i]));
    let secure = client.replace("http", "https");
    let listen = |url: &str| {
        [format!("--listen-client-urls={url}"), format!("--advertise-client-urls={url}")]
    };
    let [listen_taken, advertise_taken] = listen(&taken);
    let [listen_secure, advertise_secure] = listen(&secure);
    let peers = [
        format!("--listen-peer-urls={peer}"),
        format!("--initial-advertise-peer-urls={peer}"),
        format!("--initial-cluster=default={peer}"),
    ];
    for (flags, code) in [
        (&["member"][..], fatal_code),
        (&["--nmae=m1"], fatal_code),
        (&["--heartbeat-interval=300"], fatal_code),
        (&["--config-file=/nowhere.yml"], fatal_code),
        (&["--data-dir=/dev/null/m1"], fatal_code),
        (&["--initial-cluster=m2=http://127.0.0.1:1", &data], fatal_code),
        (&[&zookeeper_dir], fatal_code),
        (
            &[
                &data,
                &listen_secure,
                &advertise_secure,
                "--cert-file=/nowhere.crt",
                "--key-file=/nowhere.key",
            ],
            fatal_code,
        ),
        // Transient: the process that holds the port may exit.
        (&[&data, &listen_taken, &advertise_taken], 1),
    ] {
        let peers =
            peers.iter().map(String::as_str).filter(|_| flags.contains(&&*data) && flags.len() > 2);
        let args: Vec<&str> =
            ["etcd"].into_iter().chain(flags.iter().copied()).chain(peers).collect();
        let (exit_code, output) = run_to_exit(&args, fatal_code);
        assert_eq!(exit_code, Some(code), "{args:?}: {output}");
    }
    // An out-of-range exit code is ignored.
    let (exit_code, output) = run_to_exit(&["etcd", "member"], 256);
    assert!(
        exit_code == Some(1)
            && output
                .contains("invalid QUORATE_FATAL_EXIT_CODE=256: expected an integer from 1 to 255"),
        "{output}"
    );
}

#[test]
fn zookeeper_unit_restarts_only_on_transient_errors() {
    let fatal_code = fatal_code("zookeeper.service");
    let root = tempfile::tempdir().expect("create temp dir");
    let taken = TcpListener::bind("127.0.0.1:0").expect("bind listener");
    let port = taken.local_addr().expect("get local address").port();
    fs::create_dir_all(root.path().join("etcd/member/snap")).expect("create directory");
    let data = root.path().join("data").display().to_string();
    let etcd_dir = root.path().join("etcd").display().to_string();
    for (text, code) in [
        (format!("dataDir={data}\ntickTime=soon"), fatal_code),
        ("dataDir=/dev/null/data".to_owned(), fatal_code),
        (
            format!(
                "dataDir={etcd_dir}\nclientPort=0\nclientPortAddress=127.0.0.1\n\
                 admin.enableServer=false"
            ),
            fatal_code,
        ),
        // Transient: the process that holds the port may exit.
        (
            format!(
                "dataDir={data}\nclientPort={port}\nclientPortAddress=127.0.0.1\n\
                 admin.enableServer=false"
            ),
            1,
        ),
    ] {
        let file = root.path().join("zoo.cfg");
        fs::write(&file, &text).expect("write zoo.cfg");
        let (exit_code, output) =
            run_to_exit(&["zookeeper", file.to_str().expect("UTF-8 path")], fatal_code);
        assert_eq!(exit_code, Some(code), "{text}: {output}");
    }
}
