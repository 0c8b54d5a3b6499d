//! The keys for key stores, TLS versions and cipher suites below a prefix such as `ssl.` (Java:
//! `X509Util`).

use super::error::ConfigError;
use std::path::{Path, PathBuf};
use tls::{
    CertificateAndKeyPaths, PasswordSource, ProtocolSettings, StoreFormatAndPassword, StoreKind,
};

/// The configured values of a server or client.
pub trait KeyLookup {
    /// The key's value or default. Empty if it has neither.
    fn text(&self, key: &str) -> &str;

    /// Builds the error `KEY=VALUE <problem>`, located where the key was set.
    fn invalid(&self, key: &str, problem: &str) -> ConfigError;
}

/// The path, format and password of a key store or trust store.
pub fn store(
    values: &impl KeyLookup,
    prefix: &str,
    store_name: &str,
) -> Result<Option<(PathBuf, StoreFormatAndPassword)>, ConfigError> {
    let key = |name: &str| format!("{prefix}{store_name}.{name}");
    let location = &key("location");
    if values.text(location).is_empty() {
        return Ok(None);
    }
    let path = PathBuf::from(values.text(location));
    let kind = match values.text(&key("type")) {
        "" => store_kind_from_extension(&path).ok_or_else(|| {
            let problem = format!(
                "must end in .pem, .jks or .p12, unless {} is set to PEM, JKS or PKCS12",
                key("type")
            );
            values.invalid(location, &problem)
        })?,
        kind => parse_store_kind(kind)
            .ok_or_else(|| values.invalid(&key("type"), "must be PEM, JKS or PKCS12"))?,
    };
    let password = match (values.text(&key("passwordPath")), values.text(&key("password"))) {
        ("", "") => PasswordSource::None,
        ("", password) => PasswordSource::Text(password.to_owned()),
        (path, _) => PasswordSource::File(path.into()),
    };
    Ok(Some((path, StoreFormatAndPassword { kind, password })))
}

/// The files of the key store at `path`. `key_file` is the name of the key that can move its
/// private key to another file, as in a Kubernetes Secret.
pub fn identity(
    values: &impl KeyLookup,
    key_file: &str,
    path: PathBuf,
    format: &StoreFormatAndPassword,
) -> Result<CertificateAndKeyPaths, ConfigError> {
    let key = match values.text(key_file) {
        "" => path.clone(),
        _ if format.kind != StoreKind::Pem => {
            return Err(values.invalid(key_file, "requires a key store of type PEM"));
        }
        file => file.into(),
    };
    Ok(CertificateAndKeyPaths { certificate: path, key })
}

/// The certificate that a client presents: that of `client.keyStore`, or else of `keyStore` (Java:
/// `buildClientKeyManager`).
pub fn client_identity(
    values: &impl KeyLookup,
    prefix: &str,
    key_file: &str,
) -> Result<Option<(CertificateAndKeyPaths, StoreFormatAndPassword)>, ConfigError> {
    if let Some((path, format)) = store(values, prefix, "client.keyStore")? {
        return Ok(Some((CertificateAndKeyPaths { certificate: path.clone(), key: path }, format)));
    }
    let Some((path, format)) = store(values, prefix, "keyStore")? else { return Ok(None) };
    Ok(Some((identity(values, key_file, path, &format)?, format)))
}

/// The trust store of the whole JVM, which applies where ZooKeeper has none of its own.
pub fn jvm_trust_store(values: &impl KeyLookup) -> Option<(PathBuf, StoreFormatAndPassword)> {
    let path = Some(values.text("javax.net.ssl.trustStore")).filter(|path| !path.is_empty())?;
    let password = PasswordSource::Text(values.text("javax.net.ssl.trustStorePassword").to_owned());
    Some((path.into(), StoreFormatAndPassword { kind: StoreKind::Binary, password }))
}

fn parse_store_kind(kind: &str) -> Option<StoreKind> {
    let kinds =
        [("pem", StoreKind::Pem), ("jks", StoreKind::Binary), ("pkcs12", StoreKind::Binary)];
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
pub fn protocol(
    values: &impl KeyLookup,
    prefix: &str,
    warnings: &mut Vec<String>,
) -> Result<ProtocolSettings, ConfigError> {
    let protocol_key = &format!("{prefix}protocol");
    let enabled_key = &format!("{prefix}enabledProtocols");
    let key = if values.text(enabled_key).is_empty() { protocol_key } else { enabled_key };
    let list = |key: &str| {
        values
            .text(key)
            .split(',')
            .map(|name| name.trim().to_owned())
            .filter(|name| !name.is_empty())
    };
    let versions: Vec<String> = list(key).collect();
    const LEGACY: [&str; 4] = ["SSLv2Hello", "SSLv3", "TLSv1", "TLSv1.1"];
    let is_supported = |name: &str| {
        matches!(name, "TLSv1.2" | "TLSv1.3")
            || matches!(name, "TLS" | "SSL") && key == protocol_key
    };
    if versions.iter().any(|name| !is_supported(name) && !LEGACY.contains(&name.as_str())) {
        return Err(values.invalid(key, "must list TLSv1.2, TLSv1.3 or both"));
    }
    let legacy: Vec<&str> =
        versions.iter().map(String::as_str).filter(|name| !is_supported(name)).collect();
    if !legacy.is_empty() {
        warnings.push(format!(
            "{key}: ignoring insecure, unsupported protocols: {}",
            legacy.join(", ")
        ));
    }
    // As in Java, `protocol` does not restrict the versions of incoming connections.
    let is_enabled = |version: &str| {
        versions.is_empty() || key == protocol_key || versions.iter().any(|name| name == version)
    };
    let tls12 = is_enabled("TLSv1.2");
    let tls13 = is_enabled("TLSv1.3");
    if !tls12 && !tls13 {
        return Err(values.invalid(key, "must list TLSv1.2, TLSv1.3 or both"));
    }
    let ciphers = &format!("{prefix}ciphersuites");
    let names: Vec<String> = list(ciphers).collect();
    let (protocol, unsupported) = ProtocolSettings::for_java(
        tls12,
        tls13,
        &names.iter().map(String::as_str).collect::<Vec<_>>(),
    )
    .map_err(|error| values.invalid(ciphers, &format!("cannot be used: {error}")))?;
    if !unsupported.is_empty() {
        warnings.push(format!(
            "{ciphers}: ignoring unsupported cipher suites: {}",
            unsupported.join(", ")
        ));
    }
    Ok(protocol)
}
