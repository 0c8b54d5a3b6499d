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
    fn crl_key(self) -> &'static str {
        if self.0 == SERVERS.0 { "quorate.ssl.quorum.crl.file" } else { "quorate.ssl.crl.file" }
    }
}

/// The client TLS settings, or `None` if TLS is disabled.
pub(super) fn client_tls(values: &ConfiguredValues, warnings: &mut Vec<String>) -> Result<Option<ClientTls>, ConfigError> {
    let enabling_key = ["secureClientPort", "client.portUnification"];
    let Some(enabling_key) =
        enabling_key.into_iter().find(|key| values.is_true(key) || *key == enabling_key[0] && values.is_set(key))
    else {
        return Ok(None);
    };
    let mut settings = settings(values, CLIENTS, enabling_key, warnings)?;
    // Java requests a client certificate only if it would verify it.
    settings.check_client_addresses =
        values.is_true(CLIENTS.key("hostnameVerification")) && values.is_true(CLIENTS.key("clientHostnameVerification"));
    if values.text(CLIENTS.key("clientAuth")).eq_ignore_ascii_case("none") {
        settings.ca_file = None;
    }
    let tls = ClientTls::new(settings, values.is_true("client.portUnification"));
    tls.map(Some).map_err(|error| ConfigError::Validation(error.to_string()))
}

/// The peer TLS settings, or `None` if TLS is disabled.
pub(super) fn peer_tls(values: &ConfiguredValues, warnings: &mut Vec<String>) -> Result<Option<PeerTls>, ConfigError> {
    let Some(enabling_key) = ["sslQuorum", "portUnification"].into_iter().find(|key| values.is_true(key)) else {
        return Ok(None);
    };
    let (verify_key, verify_client_key) = (SERVERS.key("hostnameVerification"), SERVERS.key("clientHostnameVerification"));
    // Java has no hostname verification that complies with FIPS 140, and FIPS mode is on unless the configuration turns it off.
    let verify_hostnames = !values.is_true("fips-mode") && values.is_true(verify_key);
    if values.is_true("fips-mode") && values.is_set(verify_key) && values.is_true(verify_key) {
        warnings.push(format!(
            "{verify_key}=true has no effect unless fips-mode=false, as in Java: certificates are accepted for any host"
        ));
    }
    let mut settings = settings(values, SERVERS, enabling_key, warnings)?;
    settings.check_client_addresses =
        verify_hostnames && (values.is_true(verify_client_key) || !values.is_set(verify_client_key));
    let outbound_tls = values.is_true("sslQuorum");
    let options =
        PeerTlsOptions { outbound_tls, is_optional: values.is_true("portUnification") || !outbound_tls, verify_hostnames };
    PeerTls::new(settings, options).map(Some).map_err(|error| ConfigError::Validation(error.to_string()))
}

/// The settings common to client and peer TLS. `enabling_key` is the key that turned TLS on.
fn settings(
    values: &ConfiguredValues,
    side: TlsKeyPrefix,
    enabling_key: &'static str,
    warnings: &mut Vec<String>,
) -> Result<Settings, ConfigError> {
    let missing = |key: &str, contents: &str| values.invalid(enabling_key, &format!("requires {key}=FILE with {contents}"));
    let (key_store_path, key_store) = store(values, side, "keyStore")?
        .ok_or_else(|| missing(side.key("keyStore.location"), "the server's certificate and private key"))?;
    let auth = side.key("clientAuth");
    let (requests_certificate, is_optional) = match values.text(auth).to_ascii_lowercase().as_str() {
        "need" => (true, false),
        "want" => (true, true),
        "none" => (false, true),
        _ => return Err(values.invalid(auth, "must be none, want or need")),
    };
    let trusted = store(values, side, "trustStore")?;
    if trusted.is_none() && (requests_certificate || side.0 == SERVERS.0) {
        return Err(missing(side.key("trustStore.location"), "the trusted CA certificates"));
    }
    let (trust_store_path, trust_store) = trusted.unzip();
    // Java fetches CRLs from the certificates' distribution points.
    let crl_key = side.crl_key();
    if values.is_true(side.key("crl")) && !values.is_set(crl_key) {
        let problem = format!("requires {crl_key}=FILE: CRLs are read from a file, not fetched");
        return Err(values.invalid(side.key("crl"), &problem));
    }
    let settings = Settings {
        policy: Policy::Java,
        skip_dns_lookups: !values.is_true(side.key("allowReverseDnsLookup")),
        identity: Some(CertificateAndKeyPaths { certificate: key_store_path.clone(), key: key_store_path }),
        key_store,
        ca_file: trust_store_path,
        trust_store: trust_store.unwrap_or_default(),
        crl_file: values.is_set(crl_key).then(|| PathBuf::from(values.text(crl_key))),
        check_server_revocation: true,
        require_client_certificate: requests_certificate,
        is_client_certificate_optional: is_optional,
        protocol: protocol(values, side, warnings)?,
        ..Settings::default()
    };
    warnings.extend(tls::expiry_warnings(&settings));
    Ok(settings)
}

/// The path, format and password of a key store or trust store.
fn store(
    values: &ConfiguredValues,
    side: TlsKeyPrefix,
    store_name: &str,
) -> Result<Option<(PathBuf, StoreFormatAndPassword)>, ConfigError> {
    let key = |name: &str| side.key(&format!("{store_name}.{name}"));
    let location = key("location");
    if !values.is_set(location) {
        return Ok(None);
    }
    let path = PathBuf::from(values.text(location));
    let kind = match values.text(key("type")) {
        "" => store_kind_from_extension(&path).ok_or_else(|| {
            let problem = format!("must end in .pem, .jks or .p12, unless {} is set to PEM, JKS or PKCS12", key("type"));
            values.invalid(location, &problem)
        })?,
        kind => parse_store_kind(kind).ok_or_else(|| values.invalid(key("type"), "must be PEM, JKS or PKCS12"))?,
    };
    let password = match (values.text(key("passwordPath")), values.text(key("password"))) {
        ("", "") => PasswordSource::None,
        ("", password) => PasswordSource::Text(password.to_owned()),
        (path, _) => PasswordSource::File(path.into()),
    };
    Ok(Some((path, StoreFormatAndPassword { kind, password })))
}

fn parse_store_kind(kind: &str) -> Option<StoreKind> {
    let kinds = [("pem", StoreKind::Pem), ("jks", StoreKind::Binary), ("pkcs12", StoreKind::Binary)];
    kinds.into_iter().find(|(name, _)| kind.eq_ignore_ascii_case(name)).map(|(_, kind)| kind)
}

/// Infers the format from the file extension, as Java does.
fn store_kind_from_extension(path: &Path) -> Option<StoreKind> {
    match path.extension()?.to_str()?.to_ascii_lowercase().as_str() {
        "p12" | "pfx" => Some(StoreKind::Binary),
        extension => parse_store_kind(extension),
    }
}

/// TLS versions and cipher suites. Java's legacy ones are not supported.
fn protocol(values: &ConfiguredValues, side: TlsKeyPrefix, warnings: &mut Vec<String>) -> Result<ProtocolSettings, ConfigError> {
    let (protocol_key, enabled_key) = (side.key("protocol"), side.key("enabledProtocols"));
    let key = if values.is_set(enabled_key) { enabled_key } else { protocol_key };
    let list = |key: &'static str| values.text(key).split(',').map(|name| name.trim().to_owned()).filter(|name| !name.is_empty());
    let versions: Vec<String> = list(key).collect();
    const LEGACY: [&str; 4] = ["SSLv2Hello", "SSLv3", "TLSv1", "TLSv1.1"];
    let is_supported = |name: &str| matches!(name, "TLSv1.2" | "TLSv1.3") || name == "TLS" && key == protocol_key;
    if versions.iter().any(|name| !is_supported(name) && !LEGACY.contains(&name.as_str())) {
        return Err(values.invalid(key, "must list TLSv1.2, TLSv1.3 or both"));
    }
    let legacy: Vec<&str> = versions.iter().map(String::as_str).filter(|name| !is_supported(name)).collect();
    if !legacy.is_empty() {
        warnings.push(format!("{key}: ignoring insecure, unsupported protocols: {}", legacy.join(", ")));
    }
    // As in Java, `protocol` does not restrict the versions of incoming connections.
    let is_enabled = |version: &str| versions.is_empty() || key == protocol_key || versions.iter().any(|name| name == version);
    let (tls12, tls13) = (is_enabled("TLSv1.2"), is_enabled("TLSv1.3"));
    if !tls12 && !tls13 {
        return Err(values.invalid(key, "must list TLSv1.2, TLSv1.3 or both"));
    }
    let ciphers = side.key("ciphersuites");
    let names: Vec<String> = list(ciphers).collect();
    let (protocol, unsupported) = ProtocolSettings::for_java(tls12, tls13, &names.iter().map(String::as_str).collect::<Vec<_>>())
        .map_err(|error| values.invalid(ciphers, &format!("cannot be used: {error}")))?;
    if !unsupported.is_empty() {
        warnings.push(format!("{ciphers}: ignoring unsupported cipher suites: {}", unsupported.join(", ")));
    }
    Ok(protocol)
}
