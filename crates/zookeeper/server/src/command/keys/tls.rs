//! TLS: the same keys for clients and between servers.

use super::super::value::{SOME, ValueKind};
use super::{ZooCfgKey, key};

const SUPPLIER: &str = "certificates come from files here, and not from Java's classes";
const CRL: &str =
    "the list of revoked certificates is a file (quorate.ssl.crl.file, quorate.ssl.quorum.crl.file); none is fetched";
const OCSP: &str = "nobody is asked which certificates were revoked, so whoever shows such a certificate would be let in";
const PATIENCE: &str = "ten seconds are waited for the first word";

macro_rules! keys {
    ($prefix:literal, $more:expr) => {
        &[
            key(concat!($prefix, "keyStore.location"), ValueKind::Text, ""),
            key(concat!($prefix, "keyStore.password"), ValueKind::Text, ""),
            key(concat!($prefix, "keyStore.passwordPath"), ValueKind::Text, ""),
            key(concat!($prefix, "keyStore.type"), ValueKind::Text, ""),
            key(concat!($prefix, "trustStore.location"), ValueKind::Text, ""),
            key(concat!($prefix, "trustStore.password"), ValueKind::Text, ""),
            key(concat!($prefix, "trustStore.passwordPath"), ValueKind::Text, ""),
            key(concat!($prefix, "trustStore.type"), ValueKind::Text, ""),
            key(concat!($prefix, "clientAuth"), ValueKind::Text, "need"),
            key(concat!($prefix, "protocol"), ValueKind::Text, ""),
            key(concat!($prefix, "enabledProtocols"), ValueKind::Text, ""),
            key(concat!($prefix, "ciphersuites"), ValueKind::Text, ""),
            key(concat!($prefix, "hostnameVerification"), ValueKind::Bool, "true"),
            key(concat!($prefix, "clientHostnameVerification"), ValueKind::Bool, ""),
            key(concat!($prefix, "allowReverseDnsLookup"), ValueKind::Bool, "true"),
            key(concat!($prefix, "context.supplier.class"), ValueKind::Text, "").refused(SUPPLIER),
            key(concat!($prefix, "crl"), ValueKind::Bool, "false").partly(CRL),
            key(concat!("quorate.", $prefix, "crl.file"), ValueKind::Text, ""),
            key(concat!($prefix, "ocsp"), ValueKind::Bool, "false").refused(OCSP),
            key(concat!($prefix, "handshakeDetectionTimeoutMillis"), SOME, "5000").warned(PATIENCE),
            $more,
        ]
    };
}

pub(super) const FOR_CLIENTS: &[ZooCfgKey] = keys!(
    "ssl.",
    key("ssl.authProvider", ValueKind::Text, "x509")
        .refused("clients are known by the subjects of their certificates, and by nothing else in them")
);
pub(super) const BETWEEN_SERVERS: &[ZooCfgKey] = keys!(
    "ssl.quorum.",
    key("ssl.*", ValueKind::Text, "").warned("Java's servers know no such key, either, or it is about Netty")
);
