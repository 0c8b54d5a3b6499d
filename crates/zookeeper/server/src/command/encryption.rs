//! TLS, from the keys `ssl.*` (for clients) and `ssl.quorum.*` (between servers). Java: `X509Util`.

use super::error::ConfigError;
use super::keys;
use super::sources::ConfiguredValues;
use crate::{ClientTls, PeerTls, PeerTlsOptions};
use std::path::{Path, PathBuf};
use tls::{CertificateAndKeyPaths, PasswordSource, Policy, ProtocolSettings, Settings, StoreFormatAndPassword, StoreKind};

/// The prefix of the TLS keys, for clients or between servers.
#[derive(Clone, Copy)]
struct TlsKeyPrefix(&'static str);

const CLIENTS: TlsKeyPrefix = TlsKeyPrefix("ssl.");
const SERVERS: TlsKeyPrefix = TlsKeyPrefix("ssl.quorum.");

impl TlsKeyPrefix {
    fn key(self, name: &str) -> &'static str {
        let TlsKeyPrefix(prefix) = self;
        keys::all().map(|key| key.name).find(|key| key.strip_prefix(prefix) == Some(name)).expect("key is in the table")
    }

    /// The key for the certificate revocation list.
    fn revoked(self) -> &'static str {
        if self.0 == SERVERS.0 { "quorate.ssl.quorum.crl.file" } else { "quorate.ssl.crl.file" }
    }
}

/// The client TLS settings, or `None` if TLS is disabled.
pub(super) fn client_tls(given: &ConfiguredValues, warnings: &mut Vec<String>) -> Result<Option<ClientTls>, ConfigError> {
    let wanted = ["secureClientPort", "client.portUnification"];
    let Some(wanted) = wanted.into_iter().find(|key| given.is(key) || *key == wanted[0] && given.is_given(key)) else {
        return Ok(None);
    };
    let mut settings = settings(given, CLIENTS, wanted, warnings)?;
    // Java requests a client certificate only if it would verify it.
    settings.check_client_addresses =
        given.is(CLIENTS.key("hostnameVerification")) && given.is(CLIENTS.key("clientHostnameVerification"));
    if given.text(CLIENTS.key("clientAuth")).eq_ignore_ascii_case("none") {
        settings.authorities = None;
    }
    let tls = ClientTls::new(settings, given.is("client.portUnification"));
    tls.map(Some).map_err(|error| ConfigError::Rule(error.to_string()))
}

/// The peer TLS settings, or `None` if TLS is disabled.
pub(super) fn peer_tls(given: &ConfiguredValues, warnings: &mut Vec<String>) -> Result<Option<PeerTls>, ConfigError> {
    let Some(wanted) = ["sslQuorum", "portUnification"].into_iter().find(|key| given.is(key)) else { return Ok(None) };
    let (all, callers) = (SERVERS.key("hostnameVerification"), SERVERS.key("clientHostnameVerification"));
    // Java has no hostname verification that complies with FIPS 140, and FIPS mode is on unless the configuration turns it off.
    let checks_hosts = !given.is("fips-mode") && given.is(all);
    if given.is("fips-mode") && given.is_given(all) && given.is(all) {
        warnings
            .push(format!("{all}=true has no effect unless fips-mode=false, as in Java: certificates are accepted for any host"));
    }
    let mut settings = settings(given, SERVERS, wanted, warnings)?;
    settings.check_client_addresses = checks_hosts && (given.is(callers) || !given.is_given(callers));
    let calls = given.is("sslQuorum");
    let how = PeerTlsOptions { calls, is_optional: given.is("portUnification") || !calls, checks_hosts };
    PeerTls::new(settings, how).map(Some).map_err(|error| ConfigError::Rule(error.to_string()))
}

/// The settings common to client and peer TLS. `enabling_key` is the key that turned TLS on.
fn settings(
    given: &ConfiguredValues,
    side: TlsKeyPrefix,
    wanted: &'static str,
    warnings: &mut Vec<String>,
) -> Result<Settings, ConfigError> {
    let needs = |key: &str, what: &str| given.wrong(wanted, &format!("requires {key}=FILE with {what}"));
    let (own, own_store) = store(given, side, "keyStore")?
        .ok_or_else(|| needs(side.key("keyStore.location"), "the server's certificate and private key"))?;
    let auth = side.key("clientAuth");
    let (asks, is_optional) = match given.text(auth).to_ascii_lowercase().as_str() {
        "need" => (true, false),
        "want" => (true, true),
        "none" => (false, true),
        _ => return Err(given.wrong(auth, "must be none, want or need")),
    };
    let trusted = store(given, side, "trustStore")?;
    if trusted.is_none() && (asks || side.0 == SERVERS.0) {
        return Err(needs(side.key("trustStore.location"), "the trusted CA certificates"));
    }
    let (authorities, authorities_store) = trusted.unzip();
    // Java fetches CRLs from the certificates' distribution points.
    let revoked = side.revoked();
    if given.is(side.key("crl")) && !given.is_given(revoked) {
        let right =
            format!("requires {revoked}=FILE: CRLs are read from a file, not fetched");
        return Err(given.wrong(side.key("crl"), &right));
    }
    let settings = Settings {
        policy: Policy::Java,
        skip_dns_lookups: !given.is(side.key("allowReverseDnsLookup")),
        own: Some(CertificateAndKeyPaths { certificate: own.clone(), key: own }),
        own_store,
        authorities,
        authorities_store: authorities_store.unwrap_or_default(),
        revoked: given.is_given(revoked).then(|| PathBuf::from(given.text(revoked))),
        are_servers_revoked: true,
        require_client_certificate: asks,
        is_client_certificate_optional: is_optional,
        protocol: protocol(given, side, warnings)?,
        ..Settings::default()
    };
    warnings.extend(tls::expiry_warnings(&settings));
    Ok(settings)
}

/// The path, format and password of a key store or trust store.
fn store(
    given: &ConfiguredValues,
    side: TlsKeyPrefix,
    which: &str,
) -> Result<Option<(PathBuf, StoreFormatAndPassword)>, ConfigError> {
    let key = |name: &str| side.key(&format!("{which}.{name}"));
    let location = key("location");
    if !given.is_given(location) {
        return Ok(None);
    }
    let path = PathBuf::from(given.text(location));
    let kind = match given.text(key("type")) {
        "" => kind_of(&path).ok_or_else(|| {
            let right = format!("must end in .pem, .jks or .p12, unless {} is set to PEM, JKS or PKCS12", key("type"));
            given.wrong(location, &right)
        })?,
        kind => known(kind).ok_or_else(|| given.wrong(key("type"), "must be PEM, JKS or PKCS12"))?,
    };
    let password = match (given.text(key("passwordPath")), given.text(key("password"))) {
        ("", "") => PasswordSource::None,
        ("", password) => PasswordSource::Text(password.to_owned()),
        (path, _) => PasswordSource::File(path.into()),
    };
    Ok(Some((path, StoreFormatAndPassword { kind, password })))
}

fn known(kind: &str) -> Option<StoreKind> {
    let kinds = [("pem", StoreKind::Pem), ("jks", StoreKind::Binary), ("pkcs12", StoreKind::Binary)];
    kinds.into_iter().find(|(name, _)| kind.eq_ignore_ascii_case(name)).map(|(_, kind)| kind)
}

/// Infers the format from the file extension, as Java does.
fn kind_of(path: &Path) -> Option<StoreKind> {
    match path.extension()?.to_str()?.to_ascii_lowercase().as_str() {
        "p12" | "pfx" => Some(StoreKind::Binary),
        extension => known(extension),
    }
}

/// TLS versions and cipher suites. Java's legacy ones are not supported.
fn protocol(given: &ConfiguredValues, side: TlsKeyPrefix, warnings: &mut Vec<String>) -> Result<ProtocolSettings, ConfigError> {
    let (one, several) = (side.key("protocol"), side.key("enabledProtocols"));
    let key = if given.is_given(several) { several } else { one };
    let list = |key: &'static str| given.text(key).split(',').map(|name| name.trim().to_owned()).filter(|name| !name.is_empty());
    let named: Vec<String> = list(key).collect();
    const OLD: [&str; 4] = ["SSLv2Hello", "SSLv3", "TLSv1", "TLSv1.1"];
    let is_new = |name: &str| matches!(name, "TLSv1.2" | "TLSv1.3") || name == "TLS" && key == one;
    if named.iter().any(|name| !is_new(name) && !OLD.contains(&name.as_str())) {
        return Err(given.wrong(key, "must list TLSv1.2, TLSv1.3 or both"));
    }
    let old: Vec<&str> = named.iter().map(String::as_str).filter(|name| !is_new(name)).collect();
    if !old.is_empty() {
        warnings.push(format!("{key}: ignoring insecure, unsupported protocols: {}", old.join(", ")));
    }
    // As in Java, `protocol` does not restrict the versions of incoming connections.
    let speaks = |version: &str| named.is_empty() || key == one || named.iter().any(|name| name == version);
    let (tls12, tls13) = (speaks("TLSv1.2"), speaks("TLSv1.3"));
    if !tls12 && !tls13 {
        return Err(given.wrong(key, "must list TLSv1.2, TLSv1.3 or both"));
    }
    let ciphers = side.key("ciphersuites");
    let names: Vec<String> = list(ciphers).collect();
    let (protocol, left_out) = ProtocolSettings::for_java(tls12, tls13, &names.iter().map(String::as_str).collect::<Vec<_>>())
        .map_err(|error| given.wrong(ciphers, &format!("cannot be used: {error}")))?;
    if !left_out.is_empty() {
        warnings.push(format!("{ciphers}: ignoring unsupported cipher suites: {}", left_out.join(", ")));
    }
    Ok(protocol)
}
