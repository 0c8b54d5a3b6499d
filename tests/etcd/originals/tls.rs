//! Clusters with mutual TLS, configured as kubeadm and the usual guides do.

use crate::support::certificates::{CLIENT, ECDSA, MEMBER, Pki, RSA};
use crate::support::compare::{CommandOutput, command};
use crate::support::{Addresses, Cluster, Kind, free_ports, http_get, peer, quorate_binary, wait};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Runs etcdctl with a client certificate.
struct Etcdctl<'a> {
    program: PathBuf,
    pki: &'a Pki,
}

impl Etcdctl<'_> {
    fn run(&self, endpoints: &str, certificate: &str, arguments: &[&str]) -> CommandOutput {
        let mut command = command(&self.program, endpoints, arguments);
        command.env("ETCDCTL_CACERT", self.pki.path("ca.crt"));
        command.env("ETCDCTL_CERT", self.pki.path(&format!("{certificate}.crt")));
        command.env("ETCDCTL_KEY", self.pki.path(&format!("{certificate}.key")));
        let output = command.output().expect("run etcdctl");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        CommandOutput {
            code: output.status.code(),
            stdout: text(&output.stdout),
            stderr: text(&output.stderr),
        }
    }

    /// Writes through each endpoint and reads it back through the next.
    fn write_through_each(&self, endpoints: &[String], certificate: &str) {
        for (i, endpoint) in endpoints.iter().enumerate() {
            let value = format!("value-{i}");
            let put = self.run(endpoint, certificate, &["put", "key", &value]);
            assert_eq!(put.stdout, "OK\n", "through {endpoint}: {put}");
            let got = self.run(
                &endpoints[(i + 1) % endpoints.len()],
                certificate,
                &["get", "key", "--print-value-only"],
            );
            assert_eq!(got.stdout.trim_end(), value, "{got}");
        }
    }
}

/// Formats a flag whose value is a file in `pki`.
fn file_flag(flag: &str, pki: &Pki, name: &str) -> String {
    format!("--{flag}={}", pki.path(name).display())
}

/// Returns the `host:port` of a URL.
fn address(url: &str) -> &str {
    url.strip_prefix("https://").expect("HTTPS URL")
}

/// Uses the flags from kubeadm's etcd manifest, with different directories and ports.
#[test]
fn kubeadm_setup_requires_client_certificates() {
    let Some(program) = peer("etcdctl-3.5.16/etcdctl") else { return };
    let pki = Pki::new("etcd-ca", RSA);
    pki.issue("server", "node", MEMBER, "365");
    pki.issue("peer", "node", MEMBER, "365");
    pki.issue("healthcheck-client", "kube-etcd-healthcheck-client", CLIENT, "365");
    pki.issue("apiserver-etcd-client", "kube-apiserver-etcd-client", CLIENT, "365");
    let ports = free_ports(9);
    let addresses: Vec<Addresses> = (0..3)
        .map(|i| {
            let ip = format!("127.0.0.{}", i + 2);
            let client = ports[3 * i];
            let peer = ports[3 * i + 1];
            let client_url = format!("https://{ip}:{client}");
            let peer = format!("https://{ip}:{peer}");
            let listen_client = format!("https://127.0.0.1:{client},{client_url}");
            Addresses { listen_client, listen_peer: peer.clone(), client: client_url, peer }
        })
        .collect();
    let flags = [
        file_flag("cert-file", &pki, "server.crt"),
        "--client-cert-auth=true".to_owned(),
        "--experimental-initial-corrupt-check=true".to_owned(),
        "--experimental-watch-progress-notify-interval=5s".to_owned(),
        file_flag("key-file", &pki, "server.key"),
        file_flag("peer-cert-file", &pki, "peer.crt"),
        "--peer-client-cert-auth=true".to_owned(),
        file_flag("peer-key-file", &pki, "peer.key"),
        file_flag("peer-trusted-ca-file", &pki, "ca.crt"),
        "--snapshot-count=10000".to_owned(),
        file_flag("trusted-ca-file", &pki, "ca.crt"),
    ];
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let mut cluster = Cluster::assemble(&[Kind::Quorate; 3], &addresses, &flags, &[]);
    let metrics: Vec<String> =
        (0..3).map(|i| format!("http://127.0.0.1:{}", ports[3 * i + 2])).collect();
    for (member, metrics) in cluster.members.iter_mut().zip(&metrics) {
        member.set_flag("--listen-metrics-urls", Some(Path::new(metrics)));
        member.spawn();
    }
    let is_healthy = |url: &String| {
        http_get(url, "/health?exclude=NOSPACE&serializable=true")
            .is_some_and(|response| response.contains(r#""health":"true""#))
            && http_get(url, "/readyz").is_some_and(|response| response.starts_with("HTTP/1.1 200"))
    };
    wait("kubeadm's probes to succeed", || metrics.iter().all(is_healthy));
    assert!(
        http_get(&metrics[0], "/metrics")
            .is_some_and(|response| response.contains("etcd_server_has_leader 1"))
    );

    let endpoints: Vec<String> = addresses.iter().map(|urls| urls.client.clone()).collect();
    let etcdctl = Etcdctl { program, pki: &pki };
    etcdctl.write_through_each(&endpoints, "healthcheck-client");
    let through_localhost = format!("https://localhost:{}", ports[0]);
    assert_eq!(
        etcdctl.run(&through_localhost, "apiserver-etcd-client", &["put", "a", "b"]).stdout,
        "OK\n"
    );

    // Both ports reject a client without a certificate, and report the reason.
    let output = Command::new(quorate_binary())
        .args(["get", "key", "--endpoints", &addresses[0].client, "--cacert"])
        .arg(pki.path("ca.crt"))
        .output()
        .expect("run quorate");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && stderr.contains("server requires a client certificate"),
        "{stderr}"
    );
    let members = |client_cert: Option<&Path>| {
        pki.get(address(&addresses[0].peer), "/members", "", client_cert)
    };
    let with_cert = members(Some(&pki.path("peer.crt"))).expect("peer certificate is accepted");
    assert!(with_cert.contains("peerURLs"), "{with_cert}");
    let without_cert = members(None).expect_err("a certificate is required");
    assert!(without_cert.to_string().contains("certificate required"), "{without_cert}");
    // The handshake thread notifies the client before the rejection is logged.
    for message in
        ["rejected connection on client endpoint", "rejected connection on peer endpoint"]
    {
        wait(message, || cluster.members[0].log_contains(&[message]));
    }

    // A leader crash is detected immediately, as it is without TLS.
    let is_leader = |url: &String| {
        http_get(url, "/metrics")
            .is_some_and(|response| response.contains("etcd_server_is_leader 1"))
    };
    let leader = metrics.iter().position(is_leader).expect("cluster has a leader");
    cluster.members[leader].kill();
    let survivors: Vec<String> =
        (0..3).filter(|i| *i != leader).map(|i| endpoints[i].clone()).collect();
    etcdctl.write_through_each(&survivors, "healthcheck-client");
    let refused = regex::Regex::new(r"connection to \w+ refused").expect("valid regex");
    assert!(
        (0..3).any(|i| i != leader && refused.is_match(&cluster.members[i].log_text())),
        "the crash must be detected through a refused connection"
    );
}

/// Quorate accepts exactly the certificates that Go etcd accepts.
#[test]
fn mixed_tls_cluster_accepts_same_certificates() {
    let (Some(_), Some(program)) = (peer("etcd-3.5.16/etcd"), peer("etcdctl-3.5.16/etcdctl"))
    else {
        return;
    };
    let pki = Pki::new("authority", ECDSA);
    let other_pki = Pki::new("authority", ECDSA);
    pki.issue("member", "member", MEMBER, "365");
    pki.issue("expired", "client", CLIENT, "0");
    for (name, extensions) in [
        ("good", CLIENT),
        ("revoked", CLIENT),
        ("version-1", ""),
        ("authority-itself", "basicConstraints=CA:TRUE\n"),
        ("for-servers", "extendedKeyUsage=serverAuth\n"),
    ] {
        pki.issue(name, "client", extensions, "365");
    }
    other_pki.issue("good", "client", CLIENT, "365");
    pki.revoke("revoked");
    let ports = free_ports(6);
    let url = |port: u16| format!("https://127.0.0.1:{port}");
    let addresses: Vec<Addresses> =
        ports.chunks(2).map(|ports| Addresses::plain(url(ports[0]), url(ports[1]))).collect();
    let flags: Vec<String> = ["", "peer-"]
        .into_iter()
        .flat_map(|prefix| {
            [("cert-file", "member.crt"), ("key-file", "member.key"), ("trusted-ca-file", "ca.crt")]
                .map(|(flag, name)| file_flag(&format!("{prefix}{flag}"), &pki, name))
        })
        .chain([
            "--client-cert-auth".to_owned(),
            "--peer-client-cert-auth".to_owned(),
            file_flag("client-crl-file", &pki, "revoked.pem"),
        ])
        .collect();
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let mut cluster =
        Cluster::assemble(&[Kind::Go, Kind::Quorate, Kind::Quorate], &addresses, &flags, &[]);
    cluster.members.iter_mut().for_each(crate::support::Member::spawn);
    let etcdctl = Etcdctl { program, pki: &pki };
    let endpoints = cluster.endpoints();
    wait("all members to serve", || {
        endpoints
            .iter()
            .all(|endpoint| etcdctl.run(endpoint, "good", &["endpoint", "health"]).code == Some(0))
    });
    etcdctl.write_through_each(&endpoints, "good");
    // Each implementation leads once, over connections opened by the other.
    for target in [0, 1] {
        let status = |endpoint: &str| {
            let output =
                etcdctl.run(endpoint, "good", &["endpoint", "status", "-w", "json"]).stdout;
            let output: serde_json::Value = serde_json::from_str(&output).expect("valid JSON");
            let status = &output[0]["Status"];
            (
                status["header"]["member_id"].as_u64().expect("numeric member id"),
                status["leader"].as_u64().expect("numeric leader id"),
            )
        };
        let (id, leader) = status(&endpoints[target]);
        if id != leader {
            let leader_endpoint = endpoints
                .iter()
                .find(|endpoint| status(endpoint).0 == leader)
                .expect("leader is a member");
            let moved = etcdctl.run(leader_endpoint, "good", &["move-leader", &format!("{id:x}")]);
            assert_eq!(moved.code, Some(0), "{moved}");
        }
        etcdctl.write_through_each(&endpoints, "good");
    }

    // Plaintext requests get no response.
    for endpoint in &endpoints[..2] {
        assert_eq!(
            http_get(&endpoint.replace("https://", "http://"), "/version").unwrap_or_default(),
            "",
            "{endpoint}"
        );
    }
    let certificate = |pki: &Pki, name: &str| Some(pki.path(&format!("{name}.crt")));
    for (client_cert, is_valid) in [
        (certificate(&pki, "good"), true),
        (certificate(&pki, "version-1"), true),
        (certificate(&pki, "authority-itself"), true),
        (certificate(&pki, "for-servers"), false),
        (certificate(&pki, "expired"), false),
        (certificate(&pki, "revoked"), false),
        (certificate(&other_pki, "good"), false),
        (None, false),
    ] {
        for (kind, endpoint) in [("Go", &endpoints[0]), ("Quorate", &endpoints[1])] {
            let response = pki.get(address(endpoint), "/version", "", client_cert.as_deref());
            let is_accepted =
                response.as_ref().is_ok_and(|response| response.contains("etcdserver"));
            assert_eq!(
                is_accepted, is_valid,
                "{kind} with certificate {client_cert:?}: {response:?}"
            );
        }
    }
}
