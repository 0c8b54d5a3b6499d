//! Clients on a `secureClientPort`.

mod records;

use crate::support::certificates::secure_client_port;
use crate::support::zookeeper::{Ensemble, Kind, Setup};
use crate::support::{free_ports, quorate_binary, stderr_text};
use std::process::Command;

#[test]
fn client_supports_tls_and_copies_between_tls_and_plaintext() {
    let port = free_ports(1)[0];
    let (pki, settings) = secure_client_port(port);
    let _new = Ensemble::start_with(
        &[Kind::Quorate],
        &Setup { settings: &[&settings], ..Setup::default() },
    );
    let old = Ensemble::start(&[Kind::Quorate]);
    let plain = old.hosts();
    let secure = format!("127.0.0.1:{port}");
    let zk = |args: String, succeeds: bool, expected: &str| {
        let mut command = Command::new(quorate_binary());
        let output = command
            .arg("zk")
            .args(args.split(' '))
            .current_dir(pki.path(""))
            .output()
            .expect("run quorate");
        let all = String::from_utf8_lossy(&output.stdout).into_owned() + &stderr_text(&output);
        assert!(
            output.status.success() == succeeds && all.contains(expected),
            "{args:.200}: {all:.500}"
        );
    };
    let tls = "--cacert ca.crt --cert client.crt --key client.key";
    zk(format!("whoami --servers {secure} {tls}"), true, "CN=alice");
    zk(format!("status --servers {secure} {tls}"), true, "standalone");

    // Spans multiple TLS records.
    let data = "x".repeat(100_000);
    zk(format!("create /big {data} --servers {plain}"), true, "");
    zk(format!("copy {plain}/big {secure}/big --plain from {tls}"), true, "");
    zk(format!("copy {secure}/big {plain}/back --plain to {tls}"), true, "");
    zk(format!("get /back --servers {plain}"), true, &data);

    zk(format!("status --servers {secure} --cacert ca.crt"), false, "certificate required");
    zk(
        format!("status --servers {secure} --cert client.crt --key client.key"),
        false,
        "not signed by a trusted CA",
    );
    zk(
        format!(
            "whoami --servers {secure} --cert client.crt --key client.key \
             --insecure-skip-tls-verify"
        ),
        true,
        "CN=alice",
    );
    zk(
        format!("ls --servers {secure} --cert client.crt"),
        false,
        "--cert and --key must be specified together",
    );

    let variables = [
        ("ENDPOINTS", secure.as_str()),
        ("CACERT", "ca.crt"),
        ("CERT", "client.crt"),
        ("KEY", "client.key"),
    ];
    let variables = variables.map(|(name, value)| (format!("QUORATE_ZK_{name}"), value));
    let output = Command::new(quorate_binary())
        .args(["zk", "whoami"])
        .envs(variables)
        .current_dir(pki.path(""))
        .output()
        .unwrap();
    assert!(
        String::from_utf8_lossy(&output.stdout).contains("CN=alice"),
        "{}",
        stderr_text(&output)
    );
}
