//! TLS, from the keys `ssl.*` (for clients) and `ssl.quorum.*` (between servers). Java: `X509Util`.

mod admin;

pub(super) use admin::apply_admin_tls;

use super::error::ConfigError;
use super::keys;
use super::sources::ConfiguredValues;
use crate::{ClientTls, PeerTls, PeerTlsOptions};
use std::path::PathBuf;
use tls::{AllowedNames, Policy, Settings};
use zookeeper_config::tls_keys::{KeyLookup, identity, jvm_trust_store, protocol, store};

/// The prefix of the TLS keys, for clients or between servers.
#[derive(Clone, Copy)]
struct TlsKeyPrefix(&'static str);

const CLIENTS: TlsKeyPrefix = TlsKeyPrefix("ssl.");
const SERVERS: TlsKeyPrefix = TlsKeyPrefix("ssl.quorum.");
const ALLOWED_HOSTNAMES: &str = "quorate.ssl.quorum.allowedHostnames";

impl TlsKeyPrefix {
    fn key(self, name: &str) -> &'static str {
        let TlsKeyPrefix(prefix) = self;
        keys::all().map(|key| key.name).find(|key| key.strip_prefix(prefix) == Some(name)).expect("key is in the table")
    }

    /// The key for a private key outside the key store.
    fn private_key_key(self) -> &'static str {
        if self.0 == SERVERS.0 { "quorate.ssl.quorum.key.file" } else { "quorate.ssl.key.file" }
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
    if values.is_set(ALLOWED_HOSTNAMES) {
        if !values.text(SERVERS.key("clientAuth")).eq_ignore_ascii_case("need") {
            return Err(values.invalid(ALLOWED_HOSTNAMES, "requires ssl.quorum.clientAuth=need"));
        }
        let hosts = values.text(ALLOWED_HOSTNAMES).split(',').map(|host| host.trim().to_owned());
        settings.allowed = AllowedNames::Hosts(hosts.collect());
    }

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
    let (key_store_path, key_store) = store(values, side.0, "keyStore")?
        .ok_or_else(|| missing(side.key("keyStore.location"), "the server's certificate and private key"))?;

    let auth = side.key("clientAuth");
    let (requests_certificate, is_optional) = match values.text(auth).to_ascii_lowercase().as_str() {
        "need" => (true, false),
        "want" => (true, true),
        "none" => (false, true),
        _ => return Err(values.invalid(auth, "must be none, want or need")),
    };

    // Only Java's peer ports use the JVM's CAs. Its X509AuthenticationProvider rejects every client without ZooKeeper's own store.
    let is_between_servers = side.0 == SERVERS.0;
    let trusted = store(values, side.0, "trustStore")?.or_else(|| jvm_trust_store(values).filter(|_| is_between_servers));
    if trusted.is_none() && requests_certificate && !is_between_servers {
        return Err(missing(side.key("trustStore.location"), "the trusted CA certificates"));
    }
    if trusted.is_none() && is_between_servers {
        warnings.push(format!(
            "{} is not set, so as in Java, a certificate from any of the system's CAs is accepted",
            side.key("trustStore.location")
        ));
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
        identity: Some(identity(values, side.private_key_key(), key_store_path, &key_store)?),
        key_store,
        ca_file: trust_store_path,
        trust_store: trust_store.unwrap_or_default(),
        crl_file: values.is_set(crl_key).then(|| PathBuf::from(values.text(crl_key))),
        check_server_revocation: true,
        require_client_certificate: requests_certificate,
        is_client_certificate_optional: is_optional,
        protocol: protocol(values, side.0, warnings)?,
        ..Settings::default()
    };
    warnings.extend(tls::expiry_warnings(&settings));
    Ok(settings)
}

impl KeyLookup for ConfiguredValues {
    fn text(&self, key: &str) -> &str {
        self.text(keys::find(key).expect("key is in the table").name)
    }

    fn invalid(&self, key: &str, problem: &str) -> ConfigError {
        self.invalid(keys::find(key).expect("key is in the table").name, problem)
    }
}
