//! Test certificates, and an HTTPS client that presents them.

use super::socket::TolerantSocket;
use openssl::asn1::Asn1Time;
use openssl::bn::{BigNum, MsbOption};
use openssl::ec::{EcGroup, EcKey};
use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::nid::Nid;
use openssl::pkey::{PKey, Private};
use openssl::rsa::Rsa;
use openssl::ssl::{SslConnector, SslFiletype, SslMethod};
use openssl::x509::{X509, X509Builder, X509Extension, X509Name};
use std::fs;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// A CA in a temporary directory, with kubeadm's layout: `ca.crt`, `ca.key`, and a `.crt` and
/// `.key` per certificate.
pub struct Pki {
    dir: tempfile::TempDir,
    key_type: KeyType,
    ca: Identity,
}

/// Generates a private key. kubeadm uses RSA; ECDSA keys are faster to generate.
pub type KeyType = fn() -> Result<PKey<Private>, ErrorStack>;
pub const RSA: KeyType = || PKey::from_rsa(Rsa::generate(2048)?);
pub const ECDSA: KeyType = || {
    let curve = EcGroup::from_curve_name(Nid::X9_62_PRIME256V1)?;
    PKey::from_ec_key(EcKey::generate(&curve)?)
};

/// X.509 extensions for key usage and subject alternative names, in openssl syntax.
pub const MEMBER: &str = "keyUsage=critical,digitalSignature,keyEncipherment\nextendedKeyUsage=serverAuth,clientAuth\n\
     subjectAltName=DNS:localhost,IP:127.0.0.1,IP:127.0.0.2,IP:127.0.0.3,IP:127.0.0.4,IP:0:0:0:0:0:0:0:1\n";
pub const CLIENT: &str =
    "keyUsage=critical,digitalSignature,keyEncipherment\nextendedKeyUsage=clientAuth\n";

impl Pki {
    /// Creates a CA whose certificates all use the given key type.
    pub fn new(name: &str, key_type: KeyType) -> Pki {
        let dir = tempfile::tempdir().expect("create temp dir");
        let ca =
            Identity::generate(key_type, name, "basicConstraints=critical,CA:TRUE", 3650, None)
                .expect("generate CA");
        ca.write(dir.path(), "ca");
        Pki { dir, key_type, ca }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Issues a certificate and its key. Without extensions, the certificate is X.509 v1.
    pub fn issue(&self, name: &str, common_name: &str, extensions: &str, days: &str) {
        let days = days.parse().expect("number of days");
        let identity =
            Identity::generate(self.key_type, common_name, extensions, days, Some(&self.ca));
        identity.expect("generate certificate").write(self.dir.path(), name);
    }

    /// Writes a CRL, `revoked.pem`, that lists this certificate. Uses [`Pki::openssl`].
    pub fn revoke(&self, name: &str) {
        let settings = "[ca]\ndefault_ca=this\n[this]\ndatabase=index.txt\ndefault_md=sha256\n\
             default_crl_days=30\n";
        fs::write(self.path("ca.cnf"), settings).expect("write ca.cnf");
        fs::write(self.path("index.txt"), "").expect("write index.txt");
        let ca = ["ca", "-config", "ca.cnf", "-keyfile", "ca.key", "-cert", "ca.crt"];
        self.openssl(&[&ca[..], &["-revoke", &format!("{name}.crt")]].concat());
        self.openssl(&[&ca[..], &["-gencrl", "-out", "revoked.pem"]].concat());
    }

    /// Runs the `openssl` program, which only tests in `originals` modules may require.
    pub fn openssl(&self, arguments: &[&str]) {
        let output = Command::new("openssl").args(arguments).current_dir(self.dir.path()).output();
        let output = output.expect("run openssl (install the `openssl` package)");
        assert!(
            output.status.success(),
            "openssl {arguments:?}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
    }

    /// Sends `GET path` to `https://address`, optionally with a client certificate. Each line of
    /// `headers` ends with CRLF.
    ///
    /// Returns the raw response, including the status line and headers.
    pub fn get(
        &self,
        address: &str,
        path: &str,
        headers: &str,
        certificate: Option<&Path>,
    ) -> io::Result<String> {
        let mut connector =
            SslConnector::builder(SslMethod::tls_client()).expect("create TLS connector");
        connector.set_ca_file(self.path("ca.crt")).expect("load CA");
        if let Some(certificate) = certificate {
            connector
                .set_certificate_file(certificate, SslFiletype::PEM)
                .expect("load certificate");
            connector
                .set_private_key_file(certificate.with_extension("key"), SslFiletype::PEM)
                .expect("load key");
        }

        let (host, _) = address.rsplit_once(':').expect("address has a port");
        let socket = TcpStream::connect(address)?;
        socket.set_read_timeout(Some(Duration::from_secs(60)))?;
        let mut stream =
            connector.build().connect(host, TolerantSocket(socket)).map_err(io::Error::other)?;

        let request =
            format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n{headers}\r\n");
        stream.write_all(request.as_bytes())?;
        let mut response = Vec::new();
        match stream.read_to_end(&mut response) {
            Err(error) if response.is_empty() => Err(error),
            // Not every server sends close_notify after its response.
            _ => Ok(String::from_utf8_lossy(&response).into_owned()),
        }
    }
}

/// Writes the certificates of a cluster with separate CAs to `dir`. `peer-ca.crt` signs `peer.crt`.
/// `ca.crt` signs `server.crt` and a certificate for each of `clients`. A certificate's file name
/// is its common name.
pub fn write_with_separate_cas(dir: &Path, clients: &[&str]) {
    let client_ca = Pki::new("clients", ECDSA);
    let peer_ca = Pki::new("peers", ECDSA);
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
    let key_store = ["server.key", "server.crt"]
        .map(|name| fs::read(pki.path(name)).expect("read server key pair"))
        .concat();
    fs::write(pki.path("server.pem"), key_store).expect("write server.pem");
    fs::copy(pki.path("ca.crt"), pki.path("ca.pem")).expect("copy CA certificate");
    let settings = [
        format!("secureClientPort={port}\nsecureClientPortAddress=127.0.0.1"),
        format!("ssl.keyStore.location={}", pki.path("server.pem").display()),
        format!("ssl.trustStore.location={}", pki.path("ca.pem").display()),
    ];
    (pki, settings.join("\n"))
}

/// A certificate and its private key.
struct Identity {
    certificate: X509,
    key: PKey<Private>,
}

impl Identity {
    /// Without an issuer, the certificate is self-signed. With negative `days`, it has expired.
    fn generate(
        key_type: KeyType,
        common_name: &str,
        extensions: &str,
        days: i64,
        issuer: Option<&Identity>,
    ) -> Result<Identity, ErrorStack> {
        let key = key_type()?;
        let mut subject = X509Name::builder()?;
        subject.append_entry_by_nid(Nid::COMMONNAME, common_name)?;
        let subject = subject.build();

        let mut serial = BigNum::new()?;
        serial.rand(127, MsbOption::ONE, false)?;
        let serial = serial.to_asn1_integer()?;

        let now = jiff::Timestamp::now().as_second();
        let not_before = Asn1Time::from_unix(now)?;
        let not_after = Asn1Time::from_unix(now + days * 86_400)?;

        let mut builder = X509::builder()?;
        builder.set_serial_number(&serial)?;
        builder.set_subject_name(&subject)?;
        builder.set_issuer_name(
            issuer.map_or(&*subject, |issuer| issuer.certificate.subject_name()),
        )?;
        builder.set_not_before(&not_before)?;
        builder.set_not_after(&not_after)?;
        builder.set_pubkey(&key)?;
        if !extensions.is_empty() {
            add_extensions(&mut builder, extensions, issuer)?;
        }
        builder.sign(issuer.map_or(&key, |issuer| &issuer.key), MessageDigest::sha256())?;
        Ok(Identity { certificate: builder.build(), key })
    }

    fn write(&self, dir: &Path, name: &str) {
        let key_path = dir.join(format!("{name}.key"));
        fs::write(&key_path, self.key.private_key_to_pem_pkcs8().expect("encode key"))
            .expect("write key");
        fs::set_permissions(&key_path, fs::Permissions::from_mode(0o600)).expect("set permissions");

        let certificate = self.certificate.to_pem().expect("encode certificate");
        fs::write(dir.join(format!("{name}.crt")), certificate).expect("write certificate");
    }
}

/// Adds one extension per line, and the key identifiers that `openssl x509` adds.
#[allow(deprecated, reason = "openssl's extension syntax is unsafe only for untrusted input")]
fn add_extensions(
    builder: &mut X509Builder,
    extensions: &str,
    issuer: Option<&Identity>,
) -> Result<(), ErrorStack> {
    const X509_V3: i32 = 2;
    builder.set_version(X509_V3)?;

    let issuer = issuer.map(|issuer| &*issuer.certificate);
    let authority_key = issuer.map(|_| "authorityKeyIdentifier=keyid");
    for line in extensions.lines().chain(["subjectKeyIdentifier=hash"]).chain(authority_key) {
        let (name, value) = line.split_once('=').expect("extension is NAME=VALUE");
        let extension =
            X509Extension::new(None, Some(&builder.x509v3_context(issuer, None)), name, value)?;
        builder.append_extension(extension)?;
    }
    Ok(())
}
