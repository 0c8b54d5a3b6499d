//! TLS as etcd and ZooKeeper use it: certificate files, peer verification and encrypted connections.
//!
//! ```text
//!   Settings ──▶ Acceptor    a port's certificate, and client checks     accept(socket)  ──▶ Stream, ClientCertificateIdentity
//!          └───▶ Connector   the client certificate, and server checks   connect(socket) ──▶ Stream
//!
//!   secure(socket) ──▶ EncryptedSocket    on either side, for callers that use non-blocking writes
//!
//!   files ──▶ material ──▶ reload: read at each handshake, used once they are valid
//! ```
//!
//! rustls speaks TLS, and its webpki judges certificates. Go takes some that webpki does not: `authorities` judges those.

#![forbid(unsafe_code)]

mod acceptor;
mod address;
mod allowed;
mod authorities;
mod certificate;
mod ciphers;
mod connector;
mod decrypt;
mod der;
mod encrypted_socket;
mod error;
mod explain;
mod http;
mod issue;
mod jks;
mod material;
mod pkcs12;
mod reload;
mod revoked;
mod settings;
mod shown;
mod store;
mod stream;
mod thread;
mod unix;
mod verifier;

pub use acceptor::{Acceptor, ClientCertificateIdentity};
pub use ciphers::ProtocolSettings;
pub use connector::Connector;
pub use encrypted_socket::EncryptedSocket;
pub use error::TlsSetupError;
pub use http::HttpConnector;
pub use issue::{CertificateParams, IssuedCertificate, Issuer, keep_self_signed};
pub use settings::{AllowedNames, CertificateAndKeyPaths, Settings};
pub use shown::VerifiedPeerCertificate;
pub use store::{PasswordSource, StoreFormatAndPassword, StoreKind};
pub use stream::{Socket, Stream};
pub use thread::HandshakeThread;
pub use unix::{connect_unix, from_unix};
