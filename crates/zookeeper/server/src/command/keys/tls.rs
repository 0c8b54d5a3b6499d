//! TLS keys, which are the same for client and peer connections apart from the prefix.

use super::super::value::{POSITIVE, ValueKind};
use super::{ZooCfgKey, key};

const SUPPLIER: &str = "certificates can be loaded only from files, not from Java classes";
const CRL: &str = "CRLs are read from a file (quorate.ssl.crl.file, quorate.ssl.quorum.crl.file) and never \
     fetched";
const KEY_FILE: &str =
    "PEM file with the private key, if the PEM key store has only the certificate chain";
const OCSP: &str = "OCSP responders are not queried, so revoked certificates would be accepted";
const FIXED_TIMEOUT: &str = "the handshake detection timeout is fixed at 10 seconds";

macro_rules! keys {
    ($prefix:literal, $verifies_clients:literal, $reverse_lookup:literal $(, $more:expr)*) => {
        &[
            key(concat!($prefix, "keyStore.location"), ValueKind::Text, ""),
            key(concat!($prefix, "keyStore.password"), ValueKind::Text, ""),
            key(concat!($prefix, "keyStore.passwordPath"), ValueKind::Text, ""),
            key(concat!($prefix, "keyStore.type"), ValueKind::Text, ""),
            key(concat!($prefix, "client.keyStore.location"), ValueKind::Text, ""),
            key(concat!($prefix, "client.keyStore.password"), ValueKind::Text, ""),
            key(concat!($prefix, "client.keyStore.passwordPath"), ValueKind::Text, ""),
            key(concat!($prefix, "client.keyStore.type"), ValueKind::Text, ""),
            key(concat!("quorate.", $prefix, "key.file"), ValueKind::Text, "").extension(KEY_FILE),
            key(concat!($prefix, "trustStore.location"), ValueKind::Text, ""),
            key(concat!($prefix, "trustStore.password"), ValueKind::Text, ""),
            key(concat!($prefix, "trustStore.passwordPath"), ValueKind::Text, ""),
            key(concat!($prefix, "trustStore.type"), ValueKind::Text, ""),
            key(concat!($prefix, "server.trustStore.location"), ValueKind::Text, ""),
            key(concat!($prefix, "server.trustStore.password"), ValueKind::Text, ""),
            key(concat!($prefix, "server.trustStore.passwordPath"), ValueKind::Text, ""),
            key(concat!($prefix, "server.trustStore.type"), ValueKind::Text, ""),
            key(concat!($prefix, "clientAuth"), ValueKind::Text, "need"),
            key(concat!($prefix, "protocol"), ValueKind::Text, ""),
            key(concat!($prefix, "enabledProtocols"), ValueKind::Text, ""),
            key(concat!($prefix, "ciphersuites"), ValueKind::Text, ""),
            key(concat!($prefix, "hostnameVerification"), ValueKind::Bool, "true"),
            key(concat!($prefix, "clientHostnameVerification"), ValueKind::Bool, $verifies_clients),
            key(concat!($prefix, "allowReverseDnsLookup"), ValueKind::Bool, $reverse_lookup),
            key(concat!($prefix, "context.supplier.class"), ValueKind::Text, "").rejected(SUPPLIER),
            key(concat!($prefix, "crl"), ValueKind::Bool, "false").partial(CRL),
            key(concat!("quorate.", $prefix, "crl.file"), ValueKind::Text, ""),
            key(concat!($prefix, "ocsp"), ValueKind::Bool, "false").rejected(OCSP),
            key(concat!($prefix, "handshakeDetectionTimeoutMillis"), POSITIVE, "5000").ignored(FIXED_TIMEOUT),
            $($more,)*
        ]
    };
}

pub(super) const CLIENT_KEYS: &[ZooCfgKey] = keys!(
    "ssl.",
    "false",
    "false",
    key("ssl.authProvider", ValueKind::Text, "x509")
        .rejected("clients are identified only by their certificate subject"),
    key("ssl.sslProvider", ValueKind::Text, "JDK").ignored("TLS always uses OpenSSL")
);
pub(super) const PEER_KEYS: &[ZooCfgKey] = keys!(
    "ssl.quorum.",
    "true",
    // The default depends on other keys.
    "",
    key("quorate.ssl.quorum.allowedHostnames", ValueKind::Text, "").extension(
        "comma-separated host names; a peer's certificate must be valid for one of them"
    )
);
