//! Test certificates, generated with openssl as an operator would.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

/// A CA in a temporary directory, with kubeadm's layout: `ca.crt`, `ca.key`, and a `.crt` and `.key` per certificate.
pub struct Pki {
    dir: tempfile::TempDir,
    key_type: &'static [&'static str],
}

/// Key types. kubeadm uses RSA; ECDSA keys are faster to generate.
pub const RSA: &[&str] = &["rsa:2048"];
pub const ECDSA: &[&str] = &["ec", "-pkeyopt", "ec_paramgen_curve:P-256"];

/// X.509 extensions for key usage and subject alternative names, in openssl syntax.
pub const MEMBER: &str = "keyUsage=critical,digitalSignature,keyEncipherment\nextendedKeyUsage=serverAuth,clientAuth\n\
                          subjectAltName=DNS:localhost,IP:127.0.0.1,IP:127.0.0.2,IP:127.0.0.3,IP:127.0.0.4,IP:0:0:0:0:0:0:0:1\n";
pub const CLIENT: &str = "keyUsage=critical,digitalSignature,keyEncipherment\nextendedKeyUsage=clientAuth\n";

impl Pki {
    /// Creates a CA whose certificates all use the given key type.
    pub fn new(name: &str, key_type: &'static [&'static str]) -> Pki {
        let pki = Pki { dir: tempfile::tempdir().expect("create temp dir"), key_type };
        pki.request(name, "ca.key", &["-x509", "-days", "3650", "-out", "ca.crt"]);
        pki
    }

    fn request(&self, common_name: &str, key: &str, extra_args: &[&str]) {
        let subject = format!("/CN={common_name}");
        self.openssl(&[&["req", "-nodes", "-keyout", key, "-subj", &subject, "-newkey"], self.key_type, extra_args].concat());
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Issues a certificate and its key. Without extensions, the certificate is X.509 v1.
    pub fn issue(&self, name: &str, common_name: &str, extensions: &str, days: &str) {
        let (key, request, certificate) = (format!("{name}.key"), format!("{name}.csr"), format!("{name}.crt"));
        self.request(common_name, &key, &["-new", "-out", &request]);
        let mut sign =
            vec!["x509", "-req", "-in", &request, "-CA", "ca.crt", "-CAkey", "ca.key", "-CAcreateserial", "-out", &certificate];
        sign.extend(["-days", days]);
        if !extensions.is_empty() {
            fs::write(self.path("extensions"), extensions).expect("write extensions file");
            sign.extend(["-extfile", "extensions"]);
        }
        self.openssl(&sign);
    }

    /// Writes a CRL, `revoked.pem`, that lists this certificate.
    pub fn revoke(&self, name: &str) {
        let settings = "[ca]\ndefault_ca=this\n[this]\ndatabase=index.txt\ndefault_md=sha256\ndefault_crl_days=30\n";
        fs::write(self.path("ca.cnf"), settings).expect("write ca.cnf");
        fs::write(self.path("index.txt"), "").expect("write index.txt");
        let ca = ["ca", "-config", "ca.cnf", "-keyfile", "ca.key", "-cert", "ca.crt"];
        self.openssl(&[&ca[..], &["-revoke", &format!("{name}.crt")]].concat());
        self.openssl(&[&ca[..], &["-gencrl", "-out", "revoked.pem"]].concat());
    }

    pub fn openssl(&self, arguments: &[&str]) {
        let output = Command::new("openssl").args(arguments).current_dir(self.dir.path()).output();
        let output = output.expect("run openssl (install the `openssl` package)");
        assert!(output.status.success(), "openssl {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// Sends `GET path` to `https://address`, optionally with a client certificate.
    pub fn get(&self, address: &str, path: &str, certificate: Option<&Path>) -> Output {
        let mut command = Command::new("openssl");
        command.args(["s_client", "-quiet", "-ign_eof", "-verify_return_error", "-connect", address, "-CAfile"]);
        command.arg(self.path("ca.crt"));
        if let Some(certificate) = certificate {
            command.arg("-cert").arg(certificate).arg("-key").arg(certificate.with_extension("key"));
        }
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("spawn openssl");
        let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
        // openssl may already have exited if the handshake was rejected.
        let _ = std::io::Write::write_all(child.stdin.as_mut().expect("stdin is piped"), request.as_bytes());
        child.wait_with_output().expect("wait for openssl")
    }
}

/// Writes the certificates of a cluster with separate CAs to `dir`. `peer-ca.crt` signs `peer.crt`. `ca.crt` signs `server.crt` and
/// a certificate for each of `clients`. A certificate's file name is its common name.
pub fn write_with_separate_cas(dir: &Path, clients: &[&str]) {
    let (client_ca, peer_ca) = (Pki::new("clients", ECDSA), Pki::new("peers", ECDSA));
    let copy = |ca: &Pki, from: &str, to: &str| {
        fs::copy(ca.path(from), dir.join(to)).expect("copy PEM file");
    };
    let issue = |ca: &Pki, name: &str, extensions: &str| {
        ca.issue(name, name, extensions, "30");
        for file in [format!("{name}.crt"), format!("{name}.key")] {
            copy(ca, &file, &file);
        }
    };
    copy(&client_ca, "ca.crt", "ca.crt");
    copy(&peer_ca, "ca.crt", "peer-ca.crt");
    issue(&peer_ca, "peer", MEMBER);
    issue(&client_ca, "server", MEMBER);
    clients.iter().for_each(|name| issue(&client_ca, name, CLIENT));
}

/// Returns a CA with a `client.crt` for alice, and the zoo.cfg settings that enable TLS on `port`.
pub fn secure_client_port(port: u16) -> (Pki, String) {
    let pki = Pki::new("authority", ECDSA);
    pki.issue("server", "server", MEMBER, "30");
    pki.issue("client", "alice", CLIENT, "30");
    let key_store = ["server.key", "server.crt"].map(|name| fs::read(pki.path(name)).expect("read server key pair")).concat();
    fs::write(pki.path("server.pem"), key_store).expect("write server.pem");
    fs::copy(pki.path("ca.crt"), pki.path("ca.pem")).expect("copy CA certificate");
    let settings = [
        format!("secureClientPort={port}\nsecureClientPortAddress=127.0.0.1"),
        format!("ssl.keyStore.location={}", pki.path("server.pem").display()),
        format!("ssl.trustStore.location={}", pki.path("ca.pem").display()),
    ];
    (pki, settings.join("\n"))
}
