//! Peer verification, and the errors that each side reports on rejection.

use std::fs;
use std::io::{Error, ErrorKind, Result};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tls::{
    Acceptor, AllowedNames, CertificateAndKeyPaths, CertificateParams, ClientCertificateIdentity, Connector, HandshakeThread,
    Issuer, Settings,
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::{TcpListener, TcpStream};

const HOUR: Duration = Duration::from_secs(3600);

/// A test CA, with a directory for its own and its issued certificates.
struct Pki {
    folder: tempfile::TempDir,
    issuer: Issuer,
}

impl Pki {
    fn new() -> Pki {
        let folder = tempfile::tempdir().expect("create temp dir");
        let issuer = Issuer::new("test authority", HOUR).expect("generate CA");
        issuer.issued.write(folder.path(), "ca").expect("write CA files");
        Pki { folder, issuer }
    }

    fn issue(&self, common_name: &str, hosts: &[&str]) -> CertificateAndKeyPaths {
        let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
        let issued = self.issuer.issue(CertificateParams { common_name, hosts: &hosts, good_for: HOUR }).expect("issue certificate");
        issued.write(self.folder.path(), common_name).expect("write certificate files")
    }

    fn authority(&self) -> Option<PathBuf> {
        Some(self.path("ca.pem"))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }
}

fn showing(own: CertificateAndKeyPaths, authorities: Option<PathBuf>) -> Settings {
    Settings { own: Some(own), authorities, ..Settings::default() }
}

fn acceptor(settings: Settings) -> Acceptor {
    Acceptor::new(settings, HandshakeThread::start("test").expect("start handshake thread")).expect("create acceptor")
}

/// Connects the client to the server. Returns the server's and the client's result.
async fn meet(server: &Acceptor, client: &Connector, name: &str) -> (Result<ClientCertificateIdentity>, Result<()>) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("bind");
    let there = listener.local_addr().expect("local address");
    let serving = async {
        let (socket, from) = listener.accept().await?;
        let (mut stream, caller) = server.accept(socket, from.ip(), |socket| socket).await?;
        stream.write_all(b"!").await?;
        stream.flush().await?;
        // Wait for the client to read the byte and disconnect.
        let _ = stream.read(&mut [0]).await;
        Ok(caller)
    };
    let calling = async {
        let mut stream = client.connect(TcpStream::connect(there).await?, name).await?;
        // In TLS 1.3, the server may reject a client after the client has completed its handshake.
        if stream.read(&mut [0]).await? == 1 { Ok(()) } else { Err(Error::other("server closed the connection")) }
    };
    tokio::join!(serving, calling)
}

fn words<T: std::fmt::Debug>(result: Result<T>) -> String {
    result.expect_err("connection should be rejected").to_string()
}

#[tokio::test]
async fn a_client_with_a_certificate_is_known_by_its_name_and_one_without_gets_in_nowhere() {
    let pki = Pki::new();
    let server = acceptor(showing(pki.issue("server", &["127.0.0.1", "localhost"]), pki.authority()));
    let known = Connector::new(showing(pki.issue("alice", &[]), pki.authority()), None).expect("create connector");
    for name in ["127.0.0.1", "localhost"] {
        let (caller, heard) = meet(&server, &known, name).await;
        assert_eq!(caller.expect("server accepts").common_name.as_deref(), Some("alice"));
        heard.expect("client connects");
    }
    let bare = Settings { authorities: pki.authority(), ..Settings::default() };
    let (caller, heard) = meet(&server, &Connector::new(bare, None).expect("create connector"), "127.0.0.1").await;
    assert_eq!(words(caller), "client did not present the required certificate");
    assert!(words(heard).contains("server requires a client certificate"));

    let foreign = Pki::new();
    let stranger = showing(foreign.issue("alice", &[]), pki.authority());
    let (caller, heard) = meet(&server, &Connector::new(stranger, None).expect("create connector"), "127.0.0.1").await;
    assert!(words(caller).contains("not signed by a trusted CA"));
    assert!(words(heard).contains("does not trust the CA"));
}

#[tokio::test]
async fn a_server_must_be_who_was_called() {
    let pki = Pki::new();
    let server = acceptor(showing(pki.issue("server", &["127.0.0.2", "m1.example"]), None));
    let trusting = |authorities, trust_any_server| {
        Connector::new(Settings { authorities, trust_any_server, ..Settings::default() }, None).expect("create connector")
    };
    let (_, heard) = meet(&server, &trusting(pki.authority(), false), "127.0.0.1").await;
    assert_eq!(words(heard), "peer certificate is valid for m1.example, 127.0.0.2, not 127.0.0.1");
    let foreign = Pki::new();
    let (_, heard) = meet(&server, &trusting(foreign.authority(), false), "127.0.0.2").await;
    assert!(words(heard).contains("not signed by a trusted CA"));
    let (_, heard) = meet(&server, &trusting(None, true), "127.0.0.1").await;
    heard.expect("verification is disabled");
}

#[tokio::test]
async fn a_good_certificate_may_not_be_enough() {
    let pki = Pki::new();
    let own = pki.issue("server", &["127.0.0.1"]);
    let calling = |name: &str, hosts: &[&str]| {
        Connector::new(showing(pki.issue(name, hosts), pki.authority()), None).expect("create connector")
    };
    let (alice, bob) = (calling("alice", &["a.example"]), calling("bob", &["127.0.0.9"]));
    for allowed in [AllowedNames::CommonNames(vec!["alice".to_owned()]), AllowedNames::Hosts(vec!["a.example".to_owned()])] {
        let server = acceptor(Settings { allowed, ..showing(own.clone(), pki.authority()) });
        assert!(meet(&server, &alice, "127.0.0.1").await.0.is_ok());
        assert!(words(meet(&server, &bob, "127.0.0.1").await.0).contains("client certificate authentication failed"));
    }
    let server = acceptor(Settings { check_client_addresses: true, ..showing(own, pki.authority()) });
    assert!(words(meet(&server, &bob, "127.0.0.1").await.0).contains("is valid for 127.0.0.9, but the connection comes from 127.0.0.1"));
    assert!(meet(&server, &calling("carol", &["127.0.0.1"]), "127.0.0.1").await.0.is_ok());
    assert!(meet(&server, &calling("dave", &["localhost"]), "127.0.0.1").await.0.is_ok());
    assert!(meet(&server, &calling("eve", &[]), "127.0.0.1").await.0.is_ok());
}

#[tokio::test]
async fn changed_files_are_in_force_at_the_next_handshake_unless_they_are_broken() {
    let (old, new) = (Pki::new(), Pki::new());
    let own = old.issue("server", &["127.0.0.1"]);
    let server = acceptor(showing(own.clone(), old.authority()));
    let client =
        |pki: &Pki| Connector::new(showing(pki.issue("alice", &[]), pki.authority()), None).expect("create connector");
    let (before, after) = (client(&old), client(&new));
    assert!(meet(&server, &before, "127.0.0.1").await.1.is_ok());

    let put = |from: &Path, to: &Path| fs::copy(from, to).map(drop).expect("copy file");
    let issued = new.issue("server", &["127.0.0.1"]);
    // Neither a new certificate with the old key nor a truncated file is loaded.
    put(&issued.certificate, &own.certificate);
    assert!(meet(&server, &before, "127.0.0.1").await.1.is_ok());
    put(&issued.key, &own.key);
    fs::write(old.path("ca.pem"), "-----BEGIN CERTIFICATE-----\nMIIB").expect("write CA file");
    assert!(meet(&server, &before, "127.0.0.1").await.0.is_ok());

    put(&new.path("ca.pem"), &old.path("ca.pem"));
    assert!(meet(&server, &after, "127.0.0.1").await.1.is_ok());
    assert!(meet(&server, &before, "127.0.0.1").await.0.is_err());
}

#[test]
fn files_that_cannot_be_used_are_named_with_what_would_be_right() {
    let pki = Pki::new();
    let own = pki.issue("server", &["127.0.0.1"]);
    let read = |path: &Path| fs::read_to_string(path).expect("read file");
    let (certificate, key) = (read(&own.certificate), read(&own.key));
    let started = |certificate: &str, key: &str| {
        fs::write(&own.certificate, certificate).expect("write certificate");
        fs::write(&own.key, key).expect("write key");
        let thread = HandshakeThread::start("test").expect("start handshake thread");
        Acceptor::new(showing(own.clone(), None), thread).map(drop).map_err(|error| error.to_string())
    };
    let chain = format!("{certificate}{}", read(&pki.path("ca.pem")));
    let talkative = format!("Certificate:\n    Data: …\n{certificate}");
    for good in [certificate.clone(), certificate.replace('\n', "\r\n"), format!("\u{feff}{certificate}"), talkative, chain] {
        assert_eq!(started(&good, &key), Ok(()), "{good}");
    }
    assert_eq!(started(&format!("{certificate}{key}"), &format!("{certificate}{key}")), Ok(()), "certificate and key in one file");

    let other = read(&pki.issue("other", &[]).key);
    let encrypted = key.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY");
    let older = "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\nAAAA\n-----END RSA PRIVATE KEY-----\n";
    let turned = format!("{}{certificate}", read(&pki.path("ca.pem")));
    let damaged = certificate.replace("MII", "MI-");
    let (certificate, key) = (certificate.as_str(), key.as_str());
    for (certificate, key, file, words) in [
        (certificate, other.as_str(), "server-key.pem", "private key does not match the certificate in"),
        (turned.as_str(), key, "server-key.pem", "the first of several in that file"),
        (certificate, encrypted.as_str(), "server-key.pem", "is encrypted"),
        (certificate, older, "server-key.pem", "openssl pkey -in"),
        (certificate, certificate, "server-key.pem", "no private key found"),
        (key, key, "server.pem", "no certificate found"),
        (&certificate[..200], key, "server.pem", "file is truncated"),
        (damaged.as_str(), key, "server.pem", "invalid base64"),
    ] {
        let said = started(certificate, key).expect_err(words);
        assert!(said.contains(words) && said.contains(file), "{said}");
    }
}

#[tokio::test]
async fn who_says_nothing_or_speaks_no_tls_holds_nobody_up() {
    let pki = Pki::new();
    let server = acceptor(showing(pki.issue("server", &["127.0.0.1"]), None));
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("bind");
    let there = listener.local_addr().expect("local address");
    let _silent = TcpStream::connect(there).await.expect("connect");
    let (socket, from) = listener.accept().await.expect("accept");
    let waiting = server.clone();
    let waiting = tokio::spawn(async move { waiting.accept(socket, from.ip(), |socket| socket).await.map(drop) });
    let mut plain = TcpStream::connect(there).await.expect("connect");
    plain.write_all(b"GET / HTTP/1.1\r\n\r\n").await.expect("send request");
    let (socket, from) = listener.accept().await.expect("accept");
    assert_eq!(words(server.accept(socket, from.ip(), |socket| socket).await.map(drop)), "peer is not using TLS");
    let client = Settings { authorities: pki.authority(), ..Settings::default() };
    let client = Connector::new(client, None).expect("create connector");
    assert!(meet(&server, &client, "127.0.0.1").await.1.is_ok());
    assert!(!waiting.is_finished());
    waiting.abort();
}

/// The alert arrives before the write fails, but a client that only writes would never read it.
#[tokio::test]
async fn whoever_writes_to_a_server_that_hung_up_hears_why() {
    let pki = Pki::new();
    let server = acceptor(showing(pki.issue("server", &["127.0.0.1"]), pki.authority()));
    let bare = Settings { authorities: pki.authority(), ..Settings::default() };
    let client = Connector::new(bare, None).expect("create connector");
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("bind");
    let there = listener.local_addr().expect("local address");
    let serving = async {
        let (socket, from) = listener.accept().await?;
        server.accept(socket, from.ip(), |socket| socket).await.map(|_| ())
    };
    let calling = async {
        let mut stream = client.connect(TcpStream::connect(there).await?, "127.0.0.1").await?;
        let mut written = Ok(());
        while written.is_ok() {
            tokio::time::sleep(Duration::from_millis(10)).await;
            written = stream.write_all(&[0; 1024]).await;
            written = written.and(stream.flush().await);
        }
        written
    };
    let (refused, heard) = tokio::join!(serving, calling);
    assert_eq!(words(refused), "client did not present the required certificate");
    assert!(words(heard).contains("server requires a client certificate"));
    assert!(client.last_words().is_some_and(|words| words.contains("server requires a client certificate")));
    assert_eq!(client.last_words(), None, "alert is returned only once");
}

/// A socket to an unresponsive peer: every write fails with a timeout.
#[derive(Debug)]
struct Stuck(TcpStream);

impl AsyncRead for Stuck {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Stuck {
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
async fn a_connection_that_is_given_up_ends_though_the_other_end_is_silent() {
    let pki = Pki::new();
    let server = acceptor(showing(pki.issue("server", &["localhost"]), pki.authority()));
    let client = Connector::new(showing(pki.issue("alice", &[]), pki.authority()), None).expect("create connector");
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("bind");
    let there = listener.local_addr().expect("local address");
    let calling = async { client.connect(TcpStream::connect(there).await?, "localhost").await };
    let serving = async {
        let (socket, from) = listener.accept().await?;
        server.accept(socket, from.ip(), Stuck).await
    };
    let (silent, accepted) = tokio::join!(calling, serving);
    let (_silent, (mut stream, _)) = (silent.expect("client connects"), accepted.expect("server accepts"));
    let written = async {
        stream.write_all(b"!").await?;
        stream.flush().await
    };
    let ended = tokio::time::timeout(Duration::from_secs(10), written).await.expect("write must not hang");
    assert_eq!(ended.expect_err("write should fail").kind(), ErrorKind::TimedOut);
}
