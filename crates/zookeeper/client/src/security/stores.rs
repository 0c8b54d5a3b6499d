//! TLS from the keys `zookeeper.ssl.*` (Java: `ClientX509Util`).

use super::properties::{ClientProperties, SECURE, TLS_PREFIX, is_tls_setting};
use super::warn;
use crate::encryption::{HostCheck, Transport};
use std::path::PathBuf;
use tls::{Connector, Policy, Settings};
use zookeeper_config::error::ConfigError;
use zookeeper_config::tls_keys::{KeyLookup, client_identity, jvm_trust_store, protocol, store};

const CRL_FILE: &str = "zookeeper.quorate.ssl.crl.file";
const KEY_FILE: &str = "zookeeper.quorate.ssl.key.file";

pub(super) fn transport(properties: &ClientProperties) -> Result<Transport, ConfigError> {
    if !properties.boolean(SECURE, false)? {
        if properties.get(SECURE).is_none() && properties.has_tls_keys() {
            warn(&format!(
                "connecting without TLS: {TLS_PREFIX}* has no effect unless {SECURE}=true"
            ));
        }
        return Ok(Transport::Plaintext);
    }
    properties.check_resolved(is_tls_setting)?;
    check_support(properties)?;
    let (identity, key_store) = client_identity(properties, TLS_PREFIX, KEY_FILE)?.unzip();
    let (ca_file, trust_store) = store(properties, TLS_PREFIX, "trustStore")?
        .or_else(|| jvm_trust_store(properties))
        .unzip();
    let mut warnings = Vec::new();
    let settings = Settings {
        policy: Policy::Java,
        identity,
        key_store: key_store.unwrap_or_default(),
        ca_file,
        trust_store: trust_store.unwrap_or_default(),
        crl_file: properties.get(CRL_FILE).map(PathBuf::from),
        check_server_revocation: true,
        skip_dns_lookups: !properties.boolean("zookeeper.ssl.allowReverseDnsLookup", false)?,
        protocol: protocol(properties, TLS_PREFIX, &mut warnings)?,
        ..Settings::default()
    };
    warnings.iter().for_each(|warning| warn(warning));
    let verifies_host = properties.boolean("zookeeper.ssl.hostnameVerification", true)?;
    let check = match (verifies_host, properties.boolean("zookeeper.fips-mode", true)?) {
        (true, true) => HostCheck::DialedHost,
        (true, false) => HostCheck::NameOrAddress,
        (false, _) => HostCheck::Disabled,
    };
    let connector = Connector::new(settings, None)
        .map_err(|error| ConfigError::Validation(error.to_string()))?;
    Ok(Transport::Tls(connector, check))
}

/// Rejects unsupported settings with which Java would trust fewer servers.
fn check_support(properties: &ClientProperties) -> Result<(), ConfigError> {
    for key in ["zookeeper.ssl.crl", "zookeeper.ssl.ocsp"] {
        if properties.boolean(key, false)? && properties.get(CRL_FILE).is_none() {
            return Err(properties.invalid(
                key,
                &format!("requires {CRL_FILE}=FILE: revocations are read from a file, not fetched"),
            ));
        }
    }
    const SUPPLIER: &str = "zookeeper.ssl.context.supplier.class";
    match properties.get(SUPPLIER) {
        Some(_) => Err(properties
            .invalid(SUPPLIER, "is not supported: configure a key store and a trust store")),
        None => Ok(()),
    }
}
