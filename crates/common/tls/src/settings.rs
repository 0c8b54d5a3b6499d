//! TLS settings: certificate paths and peer verification rules.

use super::ciphers::ProtocolSettings;
use super::known_peers::KnownPeers;
use super::policy::Policy;
use super::store::StoreFormatAndPassword;
use std::path::PathBuf;

/// One side's TLS settings. Files are PEM unless another store format is set.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Settings {
    /// The certificate presented to clients. It is also presented to servers, unless
    /// `client_identity` is set.
    pub identity: Option<CertificateAndKeyPaths>,
    /// Format and password of the certificate and key files.
    pub key_store: StoreFormatAndPassword,
    /// The certificate presented to servers instead of `identity`.
    pub client_identity: Option<CertificateAndKeyPaths>,
    /// Format and password of `client_identity`, if they differ from `key_store`.
    pub client_key_store: Option<StoreFormatAndPassword>,
    /// The trusted CA certificates. Defaults to the system's.
    pub ca_file: Option<PathBuf>,
    /// Format and password of `ca_file`.
    pub trust_store: StoreFormatAndPassword,
    /// Accept clients that present no certificate when one is requested.
    pub is_client_certificate_optional: bool,
    /// Require clients to present a certificate.
    pub require_client_certificate: bool,
    /// The revocation list for client certificates, in PEM or DER.
    pub crl_file: Option<PathBuf>,
    /// Also check server certificates against `crl_file`.
    pub check_server_revocation: bool,
    /// Restricts which valid certificates are accepted.
    pub allowed: AllowedNames,
    /// The validation rules for certificates and host names.
    pub policy: Policy,
    /// A client's certificate must match the host that it connects from.
    pub check_client_addresses: bool,
    /// Check client addresses without DNS lookups.
    pub skip_dns_lookups: bool,
    /// Certificates that pass `check_client_addresses`, and the check of `Connector::secure`, at
    /// any address.
    pub known_peers: Option<KnownPeers>,
    /// Skip verification of the server certificate.
    pub insecure_skip_verify: bool,
    /// The name that a server certificate must match, instead of the dialed host.
    pub server_name: Option<String>,
    /// TLS versions and cipher suites.
    pub protocol: ProtocolSettings,
    /// ALPN protocols in order of preference, such as `h2` and `http/1.1`.
    pub application_protocols: &'static [&'static str],
}

/// The paths of a certificate chain and its private key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CertificateAndKeyPaths {
    /// The certificate chain file.
    pub certificate: PathBuf,
    /// The private key file.
    pub key: PathBuf,
}

/// An allowlist of names for peer certificates.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum AllowedNames {
    /// Any name.
    #[default]
    Any,
    /// The common name must be in this list.
    CommonNames(Vec<String>),
    /// The certificate must be valid for one of these DNS names or IP addresses.
    Hosts(Vec<String>),
}

impl Settings {
    /// Whether the server requests a client certificate. As in etcd, configuring a CA file implies
    /// this.
    pub fn requests_client_certificate(&self) -> bool {
        self.require_client_certificate || self.ca_file.is_some()
    }
}
