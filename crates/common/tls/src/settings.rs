//! TLS settings: the paths of certificates, and the peers that are accepted.

use super::ciphers::ProtocolSettings;
use super::policy::Policy;
use super::store::StoreFormatAndPassword;
use std::path::PathBuf;

/// One side's TLS settings. Files are PEM unless another store format is set.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Settings {
    /// The certificate presented to clients. It is also presented to servers, unless `own_to_servers` is set.
    pub own: Option<CertificateAndKeyPaths>,
    /// How both of its files are kept.
    pub own_store: StoreFormatAndPassword,
    /// What is shown to servers instead.
    pub own_to_servers: Option<CertificateAndKeyPaths>,
    /// Authorities whose word is taken for others. Without, those that the system trusts.
    pub authorities: Option<PathBuf>,
    /// How these are kept.
    pub authorities_store: StoreFormatAndPassword,
    /// A client that is asked for a certificate may have none.
    pub is_client_certificate_optional: bool,
    /// Clients must show a certificate.
    pub require_client_certificate: bool,
    /// A list of revoked certificates of clients, in PEM or DER.
    pub revoked: Option<PathBuf>,
    /// It counts for servers that are called, too.
    pub are_servers_revoked: bool,
    /// Which of the certificates that are good are let in.
    pub allowed: AllowedNames,
    /// Whose rules apply to certificates and host names.
    pub policy: Policy,
    /// A client's certificate must match the host that it connects from.
    pub check_client_addresses: bool,
    /// That check uses only the address, without DNS.
    pub skip_dns_lookups: bool,
    /// Any server is spoken to, whatever it shows.
    pub trust_any_server: bool,
    /// Versions and ciphers.
    pub protocol: ProtocolSettings,
    /// What may be spoken over it, the best first (ALPN): `h2`, `http/1.1`.
    pub application_protocols: &'static [&'static str],
}

/// The paths of a certificate chain and its private key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CertificateAndKeyPaths {
    /// The file with the certificate.
    pub certificate: PathBuf,
    /// The file with the key.
    pub key: PathBuf,
}

/// The names that a valid certificate may have.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum AllowedNames {
    /// Any name.
    #[default]
    Anyone,
    /// Those with one of these common names.
    CommonNames(Vec<String>),
    /// Those for one of these hosts: names or addresses.
    Hosts(Vec<String>),
}

/// Where systems keep the authorities that they trust, as Go looks for them.
const SYSTEM: [&str; 6] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/tls/cacert.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

impl Settings {
    /// The file with the authorities; `None` if there is none on this machine.
    pub(crate) fn authorities(&self) -> Option<PathBuf> {
        let system = || {
            let named = std::env::var_os("SSL_CERT_FILE").map(PathBuf::from);
            named.into_iter().chain(SYSTEM.map(PathBuf::from)).find(|path| path.is_file())
        };
        self.authorities.clone().or_else(system)
    }

    /// Whether clients are asked for a certificate. As in etcd, who names authorities wants that.
    pub fn asks_clients(&self) -> bool {
        self.require_client_certificate || self.authorities.is_some()
    }
}
