//! TLS as etcd and ZooKeeper use it: certificate files, peer verification and encrypted
//! connections.
//!
//! ```text
//!   Settings ──▶ Acceptor    server certificate, client verification   accept(socket)  ──▶ Stream, ClientCertificateIdentity
//!          └───▶ Connector   client certificate, server verification   connect(socket) ──▶ Stream
//!
//!   secure(socket) ──▶ EncryptedSocket    on either side, for callers that use non-blocking writes
//!
//!   files ──▶ material ──▶ reload: read at each handshake, each part used once it is valid
//!                             └──▶ disconnect: ends the open connections of revoked certificates
//!
//!   failures, disconnect ──▶ Lockout: the peers that cannot connect, or could not connect again
//!
//!   verifier ──▶ trust: OpenSSL validates the path ──▶ policy, hosts: the rules of Go or Java
//! ```
//!
//! OpenSSL provides TLS and path validation, and reads PKCS12 and encrypted keys. The alternatives
//! do not fit: webpki lacks URI, email and directory name constraints, policies and version 1
//! certificates, and rustls rejects a server name with a port, which etcd's clients send. This
//! crate implements the differences between Go and Java: the treatment of trust anchors (`trust`),
//! additional checks (`policy`) and wildcards (`hosts`).

mod acceptor;
mod algorithms;
mod certificate;
mod ciphers;
mod client_trust;
mod connector;
mod context;
pub mod crypto;
mod disconnect;
mod encrypted_socket;
mod error;
mod expiry;
mod explain;
mod failures;
mod ffi;
mod frames;
mod hosts;
mod http;
mod issue;
mod iterations;
mod jks;
mod known_peers;
mod lockout;
mod material;
mod pem;
mod pkcs12;
mod policy;
mod reload;
mod revoked;
mod session;
mod settings;
mod store;
mod stream;
mod subject;
mod system_trust;
mod thread;
mod trust;
mod unix;
mod validity;
mod verifier;

pub use acceptor::{Acceptor, ClientCertificateIdentity};
pub use ciphers::ProtocolSettings;
pub use client_trust::ClientTrust;
pub use connector::Connector;
pub use encrypted_socket::EncryptedSocket;
pub use error::TlsSetupError;
pub use expiry::{ExpiryMonitor, expiry_warnings};
pub use explain::is_rejection;
pub use ffi::ignore_system_configuration;
pub use http::{HttpConnector, TcpConnector};
pub use issue::{CertificateParams, IssuedCertificate, Issuer, ensure_self_signed};
pub use known_peers::{KnownPeers, mismatched_hosts};
pub use lockout::{Lockout, LockoutCause};
pub use policy::Policy;
pub use settings::{AllowedNames, CertificateAndKeyPaths, Settings};
pub use store::{
    KeyStoreContents, KeyStoreError, PasswordSource, StoreFormatAndPassword, StoreKind,
};
pub use stream::{Socket, Stream};
pub use subject::VerifiedPeerCertificate;
pub use thread::HandshakeThread;
pub use unix::{connect_unix, from_unix};
