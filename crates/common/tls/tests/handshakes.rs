//! Peer verification, and the errors that each side reports on rejection.

use std::fs;
use std::io::{Error, ErrorKind, Result};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tls::{
    Acceptor, AllowedNames, CertificateAndKeyPaths, CertificateParams, ClientCertificateIdentity,
    Connector, HandshakeThread, Issuer, Settings, Stream,
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::{TcpListener, TcpStream};

const HOUR: Duration = Duration::from_secs(3600);

/// A test CA, with a directory for its own and its issued certificates.
struct Pki {
    dir: tempfile::TempDir,
    issuer: Issuer,
}

impl Pki {
    fn new() -> Pki {
        let dir = tempfile::tempdir().expect("create temp dir");
        let issuer = Issuer::new("test authority", HOUR).expect("generate CA");
        issuer.issued.write(dir.path(), "ca").expect("write CA files");
        Pki { dir, issuer }
    }

    fn issue(&self, common_name: &str, hosts: &[&str]) -> CertificateAndKeyPaths {
        let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
        let issued = self
            .issuer
            .issue(CertificateParams { common_name, hosts: &hosts, validity: HOUR })
            .expect("issue certificate");
        issued.write(self.dir.path(), common_name).expect("write certificate files")
    }

    fn ca_file(&self) -> Option<PathBuf> {
        Some(self.path("ca.pem"))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }
}

fn settings_with(identity: CertificateAndKeyPaths, ca_file: Option<PathBuf>) -> Settings {
    Settings { identity: Some(identity), ca_file, ..Settings::default() }
}

fn acceptor(settings: Settings) -> Acceptor {
    Acceptor::new(settings, HandshakeThread::start("test").expect("start handshake thread"))
        .expect("create acceptor")
}

/// Connects the client to the server. Returns the server's and the client's result.
async fn handshake(
    server: &Acceptor,
    client: &Connector,
    name: &str,
) -> (Result<ClientCertificateIdentity>, Result<()>) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("bind");
    let address = listener.local_addr().expect("local address");
    let server_task = async {
        let (socket, from) = listener.accept().await?;
        let (mut stream, client_identity) =
            server.accept(socket, from.ip(), |socket| socket).await?;
        stream.write_all(b"!").await?;
        stream.flush().await?;
        // Wait for the client to read the byte and disconnect.
        let _ = stream.read(&mut [0]).await;
        Ok(client_identity)
    };
    let client_task = async {
        let mut stream = client.connect(TcpStream::connect(address).await?, name).await?;
        // In TLS 1.3, the server may reject a client after the client has completed its handshake.
        if stream.read(&mut [0]).await? == 1 {
            Ok(())
        } else {
            Err(Error::other("server closed the connection"))
        }
    };
    tokio::join!(server_task, client_task)
}

fn error_message<T: std::fmt::Debug>(result: Result<T>) -> String {
    result.expect_err("connection should be rejected").to_string()
}

#[tokio::test]
async fn client_needs_trusted_certificate() {
    let pki = Pki::new();
    let server =
        acceptor(settings_with(pki.issue("server", &["127.0.0.1", "localhost"]), pki.ca_file()));
    let trusted = Connector::new(settings_with(pki.issue("alice", &[]), pki.ca_file()), None)
        .expect("create connector");
    for name in ["127.0.0.1", "localhost"] {
        let (server_result, client_result) = handshake(&server, &trusted, name).await;
        assert_eq!(server_result.expect("server accepts").common_name.as_deref(), Some("alice"));
        client_result.expect("client connects");
    }
    let anonymous = Settings { ca_file: pki.ca_file(), ..Settings::default() };
    let (server_result, client_result) = handshake(
        &server,
        &Connector::new(anonymous, None).expect("create connector"),
        "127.0.0.1",
    )
    .await;
    assert_eq!(error_message(server_result), "client did not present the required certificate");
    assert!(error_message(client_result).contains("server requires a client certificate"));

    let other_pki = Pki::new();
    let untrusted = settings_with(other_pki.issue("alice", &[]), pki.ca_file());
    let (server_result, client_result) = handshake(
        &server,
        &Connector::new(untrusted, None).expect("create connector"),
        "127.0.0.1",
    )
    .await;
    assert!(error_message(server_result).contains("not signed by a trusted CA"));
    assert!(error_message(client_result).contains("does not trust the CA"));
}

#[tokio::test]
async fn client_verifies_server_host_and_ca() {
    let pki = Pki::new();
    let server = acceptor(settings_with(pki.issue("server", &["127.0.0.2", "m1.example"]), None));
    let connector = |ca_file, insecure_skip_verify| {
        Connector::new(Settings { ca_file, insecure_skip_verify, ..Settings::default() }, None)
            .expect("create connector")
    };
    let (_, client_result) =
        handshake(&server, &connector(pki.ca_file(), false), "127.0.0.1").await;
    assert_eq!(
        error_message(client_result),
        "peer certificate is valid for m1.example, 127.0.0.2, not 127.0.0.1"
    );
    let other_pki = Pki::new();
    let (_, client_result) =
        handshake(&server, &connector(other_pki.ca_file(), false), "127.0.0.2").await;
    assert!(error_message(client_result).contains("not signed by a trusted CA"));
    let (_, client_result) = handshake(&server, &connector(None, true), "127.0.0.1").await;
    client_result.expect("verification is disabled");
}

#[tokio::test]
async fn server_enforces_allowed_names_and_addresses() {
    let pki = Pki::new();
    let identity = pki.issue("server", &["127.0.0.1"]);
    let connector = |name: &str, hosts: &[&str]| {
        Connector::new(settings_with(pki.issue(name, hosts), pki.ca_file()), None)
            .expect("create connector")
    };
    let alice = connector("alice", &["a.example"]);
    let bob = connector("bob", &["127.0.0.9"]);
    for allowed in [
        AllowedNames::CommonNames(vec!["alice".to_owned()]),
        AllowedNames::Hosts(vec!["a.example".to_owned()]),
    ] {
        let server =
            acceptor(Settings { allowed, ..settings_with(identity.clone(), pki.ca_file()) });
        assert!(handshake(&server, &alice, "127.0.0.1").await.0.is_ok());
        assert!(
            error_message(handshake(&server, &bob, "127.0.0.1").await.0)
                .contains("client certificate authentication failed")
        );
    }
    let server = acceptor(Settings {
        check_client_addresses: true,
        ..settings_with(identity, pki.ca_file())
    });
    assert!(
        error_message(handshake(&server, &bob, "127.0.0.1").await.0)
            .contains("is valid for 127.0.0.9, but the connection comes from 127.0.0.1")
    );
    assert!(handshake(&server, &connector("carol", &["127.0.0.1"]), "127.0.0.1").await.0.is_ok());
    assert!(handshake(&server, &connector("dave", &["localhost"]), "127.0.0.1").await.0.is_ok());
    assert!(handshake(&server, &connector("eve", &[]), "127.0.0.1").await.0.is_ok());
}

#[tokio::test]
async fn valid_files_reload_at_next_handshake() {
    let old = Pki::new();
    let new = Pki::new();
    let identity = old.issue("server", &["127.0.0.1"]);
    let server = acceptor(settings_with(identity.clone(), old.ca_file()));
    let client = |pki: &Pki| {
        Connector::new(settings_with(pki.issue("alice", &[]), pki.ca_file()), None)
            .expect("create connector")
    };
    let before = client(&old);
    let after = client(&new);
    assert!(handshake(&server, &before, "127.0.0.1").await.1.is_ok());

    let copy = |from: &Path, to: &Path| fs::copy(from, to).map(drop).expect("copy file");
    let issued = new.issue("server", &["127.0.0.1"]);
    // Neither a new certificate with the old key nor a truncated file is loaded.
    copy(&issued.certificate, &identity.certificate);
    assert!(handshake(&server, &before, "127.0.0.1").await.1.is_ok());
    assert_eq!(server.expiry().unusable_files(), ["certificate and key"]);
    copy(&issued.key, &identity.key);
    fs::write(old.path("ca.pem"), "-----BEGIN CERTIFICATE-----\nMIIB").expect("write CA file");
    // The new key pair is served, while the previous CA still admits its clients.
    let between = Connector::new(settings_with(old.issue("bob", &[]), new.ca_file()), None)
        .expect("create connector");
    assert!(handshake(&server, &between, "127.0.0.1").await.1.is_ok());
    assert_eq!(server.expiry().unusable_files(), ["trusted CAs"]);

    copy(&new.path("ca.pem"), &old.path("ca.pem"));
    assert!(handshake(&server, &after, "127.0.0.1").await.1.is_ok());
    assert!(handshake(&server, &before, "127.0.0.1").await.0.is_err());
}

#[test]
fn setup_errors_name_file_and_problem() {
    let pki = Pki::new();
    let identity = pki.issue("server", &["127.0.0.1"]);
    let read = |path: &Path| fs::read_to_string(path).expect("read file");
    let certificate = read(&identity.certificate);
    let key = read(&identity.key);
    let load = |certificate: &str, key: &str| {
        fs::write(&identity.certificate, certificate).expect("write certificate");
        fs::write(&identity.key, key).expect("write key");
        let thread = HandshakeThread::start("test").expect("start handshake thread");
        Acceptor::new(settings_with(identity.clone(), None), thread)
            .map(drop)
            .map_err(|error| error.to_string())
    };
    let chain = format!("{certificate}{}", read(&pki.path("ca.pem")));
    let with_preamble = format!("Certificate:\n    Data: …\n{certificate}");
    for valid in [
        certificate.clone(),
        certificate.replace('\n', "\r\n"),
        format!("\u{feff}{certificate}"),
        with_preamble,
        chain,
    ] {
        assert_eq!(load(&valid, &key), Ok(()), "{valid}");
    }
    assert_eq!(
        load(&format!("{certificate}{key}"), &format!("{certificate}{key}")),
        Ok(()),
        "certificate and key in one file"
    );

    let other = read(&pki.issue("other", &[]).key);
    let encrypted = key.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY");
    let legacy_encrypted = "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\n\
         AAAA\n-----END RSA PRIVATE KEY-----\n";
    let reversed_chain = format!("{}{certificate}", read(&pki.path("ca.pem")));
    let corrupt = certificate.replace("MII", "MI-");
    let certificate = certificate.as_str();
    let key = key.as_str();
    for (certificate, key, file, expected) in [
        (
            certificate,
            other.as_str(),
            "server-key.pem",
            "private key does not match the certificate in",
        ),
        (reversed_chain.as_str(), key, "server-key.pem", "the first of several in that file"),
        (certificate, encrypted.as_str(), "server-key.pem", "is encrypted"),
        (certificate, legacy_encrypted, "server-key.pem", "openssl pkey -in"),
        (certificate, certificate, "server-key.pem", "no private key found"),
        (key, key, "server.pem", "no certificate found"),
        (&certificate[..200], key, "server.pem", "file is truncated"),
        (corrupt.as_str(), key, "server.pem", "invalid base64"),
    ] {
        let message = load(certificate, key).expect_err(expected);
        assert!(message.contains(expected) && message.contains(file), "{message}");
    }
}

#[tokio::test]
async fn idle_or_plaintext_client_does_not_block_others() {
    let pki = Pki::new();
    let server = acceptor(settings_with(pki.issue("server", &["127.0.0.1"]), None));
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("bind");
    let address = listener.local_addr().expect("local address");
    let _silent = TcpStream::connect(address).await.expect("connect");
    let (socket, from) = listener.accept().await.expect("accept");
    let waiting = server.clone();
    let waiting =
        tokio::spawn(
            async move { waiting.accept(socket, from.ip(), |socket| socket).await.map(drop) },
        );
    let mut plain = TcpStream::connect(address).await.expect("connect");
    plain.write_all(b"GET / HTTP/1.1\r\n\r\n").await.expect("send request");
    let (socket, from) = listener.accept().await.expect("accept");
    assert_eq!(
        error_message(server.accept(socket, from.ip(), |socket| socket).await.map(drop)),
        "peer is not using TLS"
    );
    let client = Settings { ca_file: pki.ca_file(), ..Settings::default() };
    let client = Connector::new(client, None).expect("create connector");
    assert!(handshake(&server, &client, "127.0.0.1").await.1.is_ok());
    assert!(!waiting.is_finished());
    waiting.abort();
}

/// The alert arrives before the write fails, but a client that only writes would never read it.
#[tokio::test]
async fn write_error_reports_server_alert() {
    let pki = Pki::new();
    let server = acceptor(settings_with(pki.issue("server", &["127.0.0.1"]), pki.ca_file()));
    let anonymous = Settings { ca_file: pki.ca_file(), ..Settings::default() };
    let client = Connector::new(anonymous, None).expect("create connector");
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("bind");
    let address = listener.local_addr().expect("local address");
    let server_task = async {
        let (socket, from) = listener.accept().await?;
        server.accept(socket, from.ip(), |socket| socket).await.map(|_| ())
    };
    let client_task = async {
        let mut stream = client.connect(TcpStream::connect(address).await?, "127.0.0.1").await?;
        let mut written = Ok(());
        while written.is_ok() {
            tokio::time::sleep(Duration::from_millis(10)).await;
            written = stream.write_all(&[0; 1024]).await;
            written = written.and(stream.flush().await);
        }
        written
    };
    let (server_result, client_result) = tokio::join!(server_task, client_task);
    assert_eq!(error_message(server_result), "client did not present the required certificate");
    assert!(error_message(client_result).contains("server requires a client certificate"));
    assert!(
        client
            .last_alert()
            .is_some_and(|alert| alert.contains("server requires a client certificate"))
    );
    assert_eq!(client.last_alert(), None, "alert is returned only once");
}

/// A socket to an unresponsive peer: every write fails with a timeout.
#[derive(Debug)]
struct StalledSocket(TcpStream);

impl AsyncRead for StalledSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for StalledSocket {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, _: &[u8]) -> Poll<Result<usize>> {
        Poll::Ready(Err(ErrorKind::TimedOut.into()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Result<()>> {
        Poll::Ready(Ok(()))
    }
}

#[tokio::test]
async fn write_timeout_is_reported_despite_silent_peer() {
    let pki = Pki::new();
    let server = acceptor(settings_with(pki.issue("server", &["localhost"]), pki.ca_file()));
    let client = Connector::new(settings_with(pki.issue("alice", &[]), pki.ca_file()), None)
        .expect("create connector");
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("bind");
    let address = listener.local_addr().expect("local address");
    let client_task =
        async { client.connect(TcpStream::connect(address).await?, "localhost").await };
    let server_task = async {
        let (socket, from) = listener.accept().await?;
        server.accept(socket, from.ip(), StalledSocket).await
    };
    let (silent, accepted) = tokio::join!(client_task, server_task);
    let _silent = silent.expect("client connects");
    let (mut stream, _) = accepted.expect("server accepts");
    let written = async {
        stream.write_all(b"!").await?;
        stream.flush().await
    };
    let result =
        tokio::time::timeout(Duration::from_secs(10), written).await.expect("write must not hang");
    assert_eq!(result.expect_err("write should fail").kind(), ErrorKind::TimedOut);
}

#[tokio::test]
async fn ca_expiry_is_that_of_the_issuer_or_else_of_the_longest_lived_ca() {
    let pki = Pki::new();
    let identity = pki.issue("server", &[]);
    let [short, issuer, long] =
        [1, 100, 200].map(|hours| Issuer::new("test authority", hours * HOUR).unwrap());
    let issued = issuer
        .issue(CertificateParams { common_name: "issued", hosts: &[], validity: HOUR })
        .unwrap();
    fs::write(pki.path("ca.pem"), [short, issuer, long].map(|ca| ca.issued.certificate).concat())
        .unwrap();
    for (identity, hours) in
        [(issued.write(pki.dir.path(), "issued").unwrap(), 99), (identity, 199)]
    {
        let acceptor = Acceptor::new(
            settings_with(identity, pki.ca_file()),
            HandshakeThread::start("test").unwrap(),
        )
        .unwrap();
        let (own, ca) = acceptor.expiry().current();
        assert_eq!((ca.unwrap() - own.unwrap() + 1800) / 3600, hours);
    }
}

#[tokio::test]
async fn unusable_key_pair_keeps_its_expiry_and_does_not_hold_up_the_cas() {
    let pki = Pki::new();
    let other = Pki::new();
    let identity = pki.issue("server", &["127.0.0.1"]);
    let client =
        Connector::new(settings_with(pki.issue("alice", &[]), other.ca_file()), None).unwrap();
    fs::copy(pki.path("ca.pem"), pki.path("clients.pem")).unwrap();
    let server = acceptor(settings_with(identity.clone(), Some(pki.path("clients.pem"))));
    let expiry = server.expiry().expires_at();
    let renewed = pki
        .issuer
        .issue(CertificateParams { common_name: "server", hosts: &[], validity: 99 * HOUR })
        .unwrap();
    fs::write(identity.certificate, renewed.certificate).unwrap();
    fs::copy(other.path("ca.pem"), pki.path("clients.pem")).unwrap();
    fs::copy(pki.path("ca.pem"), other.path("ca.pem")).unwrap();
    assert!(
        error_message(handshake(&server, &client, "127.0.0.1").await.0)
            .contains("not signed by a trusted CA")
    );
    assert_eq!(server.expiry().current().0, Some(expiry));
}

#[tokio::test]
async fn trust_store_may_have_more_names_than_a_handshake_holds() {
    let pki = Pki::new();
    let other = Issuer::new(&"n".repeat(64), HOUR).unwrap().issued.certificate;
    fs::write(pki.path("all.pem"), other.repeat(1000) + &pki.issuer.issued.certificate).unwrap();
    let server =
        acceptor(settings_with(pki.issue("server", &["127.0.0.1"]), Some(pki.path("all.pem"))));
    let client =
        Connector::new(settings_with(pki.issue("alice", &[]), pki.ca_file()), None).unwrap();
    assert_eq!(
        handshake(&server, &client, "127.0.0.1").await.0.unwrap().common_name.as_deref(),
        Some("alice")
    );
}

/// Returns both ends of a connection: the server's, then the client's.
async fn connect(server: &Acceptor, client: &Connector) -> (Stream, Stream) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("bind");
    let socket =
        TcpStream::connect(listener.local_addr().expect("local address")).await.expect("connect");
    let (accepted, from) = listener.accept().await.expect("accept");
    let (accepted, connected) = tokio::join!(
        server.accept(accepted, from.ip(), |socket| socket),
        client.connect(socket, "127.0.0.1")
    );
    (accepted.expect("server accepts").0, connected.expect("client connects"))
}

async fn assert_open((server, client): &mut (Stream, Stream)) {
    client.write_u8(1).await.expect("write");
    assert_eq!(server.read_u8().await.expect("read"), 1);
}

/// Writes an unsigned CRL that lists the certificate (RFC 5280 §5.1).
fn write_crl(path: &Path, revoked: &CertificateAndKeyPaths) {
    let der = |tag: u8, parts: &[&[u8]]| {
        [&[tag, parts.concat().len() as u8][..], &parts.concat()[..]].concat()
    };
    let certificate = openssl::x509::X509::from_pem(&fs::read(&revoked.certificate).expect("read"))
        .expect("parse certificate");
    let mut serial = certificate.serial_number().to_bn().expect("serial number").to_vec();
    if serial[0] >= 0x80 {
        serial.insert(0, 0);
    }

    let ed25519 = der(0x30, &[&[6, 3, 0x2b, 0x65, 0x70]]);
    let time = der(0x17, &[b"250101000000Z"]);
    let entry = der(0x30, &[&der(2, &[&serial]), &time]);
    let list = der(0x30, &[&ed25519, &der(0x30, &[]), &time, &der(0x30, &[&entry])]);
    fs::write(path, der(0x30, &[&list, &ed25519, &der(3, &[&[0]])])).expect("write CRL");
}

#[tokio::test]
async fn revoked_certificate_loses_its_open_connections() {
    let pki = Pki::new();
    let [own, alice, bob] = ["server", "alice", "bob"].map(|name| pki.issue(name, &["127.0.0.1"]));
    let crl = pki.path("crl");
    write_crl(&crl, &pki.issue("unused", &[]));
    let settings = |identity: &CertificateAndKeyPaths| Settings {
        crl_file: Some(crl.clone()),
        check_server_revocation: true,
        ..settings_with(identity.clone(), pki.ca_file())
    };
    let server = acceptor(settings(&own));
    let clients = [&alice, &bob].map(|identity| {
        Connector::new(settings(identity), HandshakeThread::start("test").ok()).unwrap()
    });
    let mut revoked = connect(&server, &clients[0]).await;
    let mut other = connect(&server, &clients[1]).await;

    // An unusable CA file ends no connection, and does not delay the CRL.
    fs::write(pki.path("ca.pem"), "").unwrap();
    write_crl(&crl, &alice);
    assert_eq!(error_message(revoked.0.read_u8().await), "peer certificate is no longer trusted");
    assert!(revoked.0.write_u8(1).await.is_err());
    assert_open(&mut other).await;

    write_crl(&crl, &own);
    assert_eq!(error_message(other.1.read_u8().await), "peer certificate is no longer trusted");
}

#[tokio::test]
async fn removed_ca_loses_its_open_connections() {
    let kept = Pki::new();
    let removed = Pki::new();
    let bundle = kept.path("bundle.pem");
    fs::write(
        &bundle,
        [&kept, &removed].map(|pki| pki.issuer.issued.certificate.as_str()).concat(),
    )
    .unwrap();
    let server =
        acceptor(settings_with(kept.issue("server", &["127.0.0.1"]), Some(bundle.clone())));
    let client = |pki: &Pki| {
        Connector::new(settings_with(pki.issue("alice", &[]), kept.ca_file()), None).unwrap()
    };
    let mut trusted = connect(&server, &client(&kept)).await;

    // This end has ZooKeeper's socket type.
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (accepted, from) = listener.accept().await.unwrap();
    let connector = client(&removed);
    let (accepted, _connected) =
        tokio::join!(server.secure(accepted, from.ip()), connector.secure(socket, None));
    let (distrusted, _) = accepted.unwrap();

    fs::write(&bundle, &kept.issuer.issued.certificate).unwrap();
    while distrusted.try_read(&mut [0]).unwrap_err().kind() == ErrorKind::WouldBlock {
        std::future::poll_fn(|cx| distrusted.poll_read_ready(cx)).await.unwrap();
    }
    assert_eq!(
        error_message(distrusted.try_read(&mut [0])),
        "peer certificate is no longer trusted"
    );
    assert_open(&mut trusted).await;
}
