//! Stores that Java's keytool and openssl have made, with the password "secret", and sockets that are written as they take it.

use std::io::{ErrorKind, IoSlice};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use tls::{
    Acceptor, CertificateAndKeyPaths, Connector, EncryptedSocket, HandshakeThread, PasswordSource, Settings,
    StoreFormatAndPassword, StoreKind, TlsSetupError,
};
use tokio::net::{TcpListener, TcpStream};

fn captured(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/captured").join(name)
}

fn kind(name: &str) -> StoreKind {
    match name.rsplit('.').next() {
        Some("jks" | "p12") => StoreKind::Binary,
        _ => StoreKind::Pem,
    }
}

fn settings(own: &Path, trusted: &Path, password: &str) -> Settings {
    let store = |path: &Path| StoreFormatAndPassword {
        kind: kind(&path.display().to_string()),
        password: PasswordSource::Text(password.to_owned()),
    };
    Settings {
        own: Some(CertificateAndKeyPaths { certificate: own.to_owned(), key: own.to_owned() }),
        own_store: store(own),
        authorities: Some(trusted.to_owned()),
        authorities_store: store(trusted),
        policy: tls::Policy::Java,
        ..Settings::default()
    }
}

fn acceptor(settings: Settings) -> Result<Acceptor, TlsSetupError> {
    Acceptor::new(settings, HandshakeThread::start("test").expect("a thread"))
}

/// Both ends of a connection.
async fn connect(settings: &Settings) -> (EncryptedSocket, EncryptedSocket) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a free port");
    let there = listener.local_addr().expect("it is bound");
    let (acceptor, connector) =
        (acceptor(settings.clone()).expect("the files are right"), Connector::new(settings.clone(), None).expect("they are"));
    let called = async {
        let (socket, from) = listener.accept().await.expect("a caller");
        acceptor.secure(socket, from.ip()).await.expect("it is let in")
    };
    let calls = async { connector.secure(TcpStream::connect(there).await.expect("a listener"), None).await.expect("it is good") };
    let ((here, client), there) = tokio::join!(called, calls);
    assert_eq!(client.expect("a certificate").subject(), "CN=zk,O=Example");
    (here, there)
}

#[tokio::test]
async fn every_kind_of_store_opens() {
    // openssl has changed how it encrypts stores and keys; `openssl.p12` is written in its present way in part, and `old` ones in none.
    for own in ["server.jks", "server.p12", "openssl.p12", "old.p12", "server.pem", "old.pem"] {
        for trusted in ["trusted.jks", "trusted.p12"] {
            connect(&settings(&captured(own), &captured(trusted), "secret")).await;
        }
    }
}

#[tokio::test]
async fn a_store_is_recognized_by_its_content() {
    let directory = tempfile::tempdir().unwrap();
    let (own, trusted) = (directory.path().join("own.jks"), directory.path().join("trusted.p12"));
    std::fs::copy(captured("server.p12"), &own).unwrap();
    std::fs::copy(captured("trusted.jks"), &trusted).unwrap();
    connect(&settings(&own, &trusted, "secret")).await;
}

#[test]
fn the_chain_of_a_key_entry_is_not_trusted() {
    for name in ["server.p12", "server.jks"] {
        let error = acceptor(settings(&captured(name), &captured(name), "secret")).unwrap_err().to_string();
        assert!(error.contains("no certificate that is trusted"), "{error}");
    }
}

#[test]
fn what_does_not_open_is_named() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let good = captured("trusted.jks");
    for name in ["server.jks", "server.p12", "openssl.p12", "old.p12", "server.pem", "old.pem"] {
        let own = captured(name);
        let refused = acceptor(settings(&own, &good, "wrong")).err().map(|error| error.to_string()).unwrap_or_default();
        assert!(refused.contains(name) && refused.contains("password"), "{name}: {refused:?}");
        let bytes = std::fs::read(&own).expect("it is there");
        for length in [0, 3, 30, bytes.len() / 2, bytes.len() - 1] {
            let cut = folder.path().join(name);
            std::fs::write(&cut, &bytes[..length]).expect("a file");
            let refused = acceptor(settings(&cut, &good, "secret")).err().map(|error| error.to_string());
            assert!(
                name.ends_with(".pem") || refused.as_ref().is_some_and(|refused| refused.contains(name)),
                "{name}: {refused:?}"
            );
        }
    }
}

/// More than sockets take at once goes both ways, though nobody writes again after the last piece.
#[tokio::test]
async fn what_the_socket_does_not_take_at_once_arrives_later() {
    const BYTES: usize = 20 << 20;
    let (one, other) = connect(&settings(&captured("server.p12"), &captured("trusted.p12"), "secret")).await;
    let ends = [Rc::new(one), Rc::new(other)];
    let local = tokio::task::LocalSet::new();
    for end in &ends {
        let end = end.clone();
        local.spawn_local(async move { end.send_rest().await });
    }
    let write = async |end: &EncryptedSocket| {
        let piece = vec![7; 100_000];
        let mut left = BYTES;
        while left > 0 {
            std::future::poll_fn(|context| end.poll_write_ready(context)).await.expect("it is open");
            match end.try_write_vectored(&[IoSlice::new(&piece[..left.min(piece.len())])]) {
                Ok(written) => left -= written,
                Err(error) => assert_eq!(error.kind(), ErrorKind::WouldBlock),
            }
        }
        end.hang_up();
    };
    let read = async |end: &EncryptedSocket| {
        let (mut buffer, mut read) = (vec![0; 50_000], 0);
        loop {
            std::future::poll_fn(|context| end.poll_read_ready(context)).await.expect("it is open");
            match end.try_read(&mut buffer) {
                Ok(0) => return read,
                Ok(more) => read += more,
                Err(error) => assert_eq!(error.kind(), ErrorKind::WouldBlock),
            }
        }
    };
    let [one, other] = &ends;
    let all = async { tokio::join!(write(one), write(other), read(one), read(other)) };
    let (_, _, here, there) = local.run_until(all).await;
    assert_eq!((here, there), (BYTES, BYTES));
}
