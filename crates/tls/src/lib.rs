//! TLS as etcd and ZooKeeper have it: certificates in files, who is let in, and connections that are encrypted.
//!
//! ```text
//!   Settings ──▶ Acceptor    what a port shows, and whom it lets in      accept(socket)  ──▶ Stream, Caller
//!          └───▶ Connector   what servers are shown, and who is one      connect(socket) ──▶ Stream
//!
//!   secure(socket) ──▶ Secured    of either, for whoever writes only what is taken at once
//!
//!   files ──▶ material ──▶ fresh: read at each handshake, in force once they are right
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

pub use acceptor::{Acceptor, PeerIdentity};
pub use ciphers::Protocol;
pub use connector::Connector;
pub use encrypted_socket::EncryptedSocket;
pub use error::TlsError;
pub use http::HttpConnector;
pub use issue::{CertificateRequest, IssuedCertificate, Issuer, keep_self_signed};
pub use settings::{AllowedNames, KeyPair, Settings};
pub use shown::ShownCertificate;
pub use store::{KeyStoreOptions, Password, StoreKind};
pub use stream::{Socket, Stream};
pub use thread::HandshakeThread;
pub use unix::{connect_unix, from_unix};
