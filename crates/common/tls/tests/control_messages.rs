//! Handshake messages after the handshake must not occupy the thread that serves the connection.

use openssl::bn::BigNum;
use openssl::hash::MessageDigest;
use openssl::pkey::PKey;
use openssl::sign::Signer;
use openssl::ssl::{Ssl, SslContext, SslMethod};
use openssl::symm::{Cipher, encrypt_aead};
use std::future::poll_fn;
use std::io::{ErrorKind, IoSlice, Result, Write};
use std::net::TcpStream;
use std::sync::mpsc;
use std::time::Duration;
use tls::{
    Acceptor, CertificateParams, EncryptedSocket, HandshakeThread, Settings, ensure_self_signed,
};

const HANDSHAKE: u8 = 22;
const DATA: u8 = 23;
const KEY_UPDATE: [u8; 5] = [24, 0, 0, 1, 0];

/// A client that encrypts its own TLS 1.3 records.
struct RawClient {
    socket: TcpStream,
    secret: Vec<u8>,
    sequence: u8,
}

impl RawClient {
    /// HKDF-Expand-Label (RFC 8446 §7.1).
    fn expand(&self, label: &str, length: u8) -> Vec<u8> {
        let info = [&[0, length, 6 + label.len() as u8][..], b"tls13 ", label.as_bytes(), &[0, 1]]
            .concat();
        let key = PKey::hmac(&self.secret).unwrap();
        Signer::new(MessageDigest::sha256(), &key).unwrap().sign_oneshot_to_vec(&info).unwrap()
            [..length.into()]
            .to_vec()
    }

    fn record(&mut self, content_type: u8, content: &[u8]) -> Vec<u8> {
        let key = self.expand("key", 16);
        let mut nonce = self.expand("iv", 12);
        let mut tag = [0; 16];
        nonce[11] ^= self.sequence;
        self.sequence += 1;
        let header = [DATA, 3, 3, 0, content.len() as u8 + 17];
        let inner = [content, &[content_type]].concat();
        let encrypted =
            encrypt_aead(Cipher::aes_128_gcm(), &key, Some(&nonce), &header, &inner, &mut tag)
                .unwrap();
        if content == KEY_UPDATE {
            self.secret = self.expand("traffic upd", 32);
            self.sequence = 0;
        }
        [&header[..], &encrypted, &tag].concat()
    }

    fn send(&mut self, records: &[(u8, &[u8])]) {
        let bytes: Vec<u8> = records
            .iter()
            .flat_map(|(content_type, content)| self.record(*content_type, content))
            .collect();
        self.socket.write_all(&bytes).unwrap();
    }
}

async fn connect() -> (RawClient, EncryptedSocket) {
    let directory = tempfile::tempdir().unwrap();
    let identity = ensure_self_signed(
        directory.path(),
        CertificateParams { common_name: "", hosts: &[], validity: Duration::MAX },
    );
    let settings = Settings { identity: Some(identity.unwrap()), ..Settings::default() };
    let acceptor = Acceptor::new(settings, HandshakeThread::start("test").unwrap()).unwrap();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    socket.set_nodelay(true).unwrap();
    let client = std::thread::spawn(move || {
        let (sender, key_log) = mpsc::channel();
        let mut context = SslContext::builder(SslMethod::tls_client()).unwrap();
        context.set_ciphersuites("TLS_AES_128_GCM_SHA256").unwrap();
        context.set_keylog_callback(move |_, line| sender.send(line.to_owned()).unwrap());
        Ssl::new(&context.build()).unwrap().connect(&socket).unwrap();
        let line =
            key_log.try_iter().find(|line| line.starts_with("CLIENT_TRAFFIC_SECRET_0")).unwrap();
        let secret = BigNum::from_hex_str(line.rsplit(' ').next().unwrap())
            .unwrap()
            .to_vec_padded(32)
            .unwrap();
        RawClient { socket, secret, sequence: 0 }
    });
    let (accepted, from) = listener.accept().await.unwrap();
    let (server, _) = acceptor.secure(accepted, from.ip()).await.unwrap();
    (client.join().unwrap(), server)
}

async fn read(server: &EncryptedSocket) -> Result<usize> {
    loop {
        poll_fn(|context| server.poll_read_ready(context)).await?;
        match server.try_read(&mut [0; 100]) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            result => return result,
        }
    }
}

#[tokio::test]
async fn key_updates_work_up_to_a_limit() {
    let (mut client, server) = connect().await;
    for updates in 0..1100 {
        client.send(&[(HANDSHAKE, &KEY_UPDATE), (DATA, b"x")]);
        match read(&server).await {
            Ok(length) => assert_eq!(length, 1),
            Err(error) => return assert!(updates > 990, "{error}"),
        }
    }
    panic!("the connection is still open");
}

#[tokio::test]
async fn incomplete_handshake_message_fails_write() {
    let (mut client, server) = connect().await;
    client.send(&[(DATA, b"request"), (HANDSHAKE, &KEY_UPDATE[..4])]);
    assert_eq!(read(&server).await.unwrap(), 7);
    assert_eq!(
        server.try_write_vectored(&[IoSlice::new(b"response")]).unwrap_err().kind(),
        ErrorKind::InvalidData
    );
}
