//! TLS, from the keys `ssl.*` (for clients) and `ssl.quorum.*` (between servers). Java: `X509Util`.

mod admin;

pub(super) use admin::apply_admin_tls;

use super::error::ConfigError;
use super::keys;
use super::sources::ConfiguredValues;
use crate::net::encryption::is_wildcard;
use crate::{ClientTls, PeerTls, PeerTlsOptions};
use std::path::PathBuf;
use tls::{AllowedNames, CertificateAndKeyPaths, Policy, Settings, StoreFormatAndPassword};
use zookeeper_config::tls_keys::{KeyLookup, identity, jvm_trust_store, protocol, store};
use zookeeper_wire::config::Server;

/// The prefix of the TLS keys, for clients or between servers.
#[derive(Clone, Copy)]
struct TlsKeyPrefix(&'static str);

const CLIENTS: TlsKeyPrefix = TlsKeyPrefix("ssl.");
const SERVERS: TlsKeyPrefix = TlsKeyPrefix("ssl.quorum.");
const ALLOWED_HOSTNAMES: &str = "quorate.ssl.quorum.allowedHostnames";

impl TlsKeyPrefix {
    fn key(self, name: &str) -> &'static str {
        let TlsKeyPrefix(prefix) = self;
        keys::all()
            .map(|key| key.name)
            .find(|key| key.strip_prefix(prefix) == Some(name))
            .expect("key is in the table")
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

/// A key store or trust store.
type Store = (PathBuf, StoreFormatAndPassword);

/// The client TLS settings, or `None` if TLS is disabled.
pub(super) fn client_tls(
    values: &ConfiguredValues,
    warnings: &mut Vec<String>,
) -> Result<Option<ClientTls>, ConfigError> {
    let enabling_key = ["secureClientPort", "client.portUnification"];
    let Some(enabling_key) = enabling_key
        .into_iter()
        .find(|key| values.is_true(key) || *key == enabling_key[0] && values.is_set(key))
    else {
        match reject_required_certificates(values, CLIENTS, "requires secureClientPort") {
            // A reconfig can add or remove the secure port, and the server must start before and
            // after it.
            Err(error) if values.is_true("reconfigEnabled") => warnings.push(error.to_string()),
            result => result?,
        }
        return Ok(None);
    };

    let mut settings = settings(values, CLIENTS, enabling_key, warnings)?;
    apply_client_auth(values, CLIENTS, &mut settings)?;
    // Java's X509AuthenticationProvider rejects every client without ZooKeeper's own store, so the
    // JVM's CAs do not apply.
    if settings.require_client_certificate {
        let trusted = incoming_trust_store(values, CLIENTS)?;
        settings = trusting(
            settings,
            trusted.ok_or_else(|| missing_trust_store(values, CLIENTS, enabling_key))?,
        );
    }
    settings.skip_dns_lookups = !values.is_true(CLIENTS.key("allowReverseDnsLookup"));

    warnings.extend(tls::expiry_warnings(&settings));
    let tls = ClientTls::new(settings, values.is_true("client.portUnification"));
    tls.map(Some).map_err(|error| ConfigError::Validation(error.to_string()))
}

/// The peer TLS settings, or `None` if TLS is disabled. `own` is this server's line.
pub(super) fn peer_tls(
    values: &ConfiguredValues,
    own: Option<&Server>,
    warnings: &mut Vec<String>,
) -> Result<Option<PeerTls>, ConfigError> {
    let Some(enabling_key) =
        ["sslQuorum", "portUnification"].into_iter().find(|key| values.is_true(key))
    else {
        // An explicit `sslQuorum=false` turns all of TLS off, as in a rollback.
        if !values.is_set("sslQuorum") {
            reject_required_certificates(values, SERVERS, "requires sslQuorum=true")?;
            if values.is_set(ALLOWED_HOSTNAMES) {
                return Err(values.invalid(ALLOWED_HOSTNAMES, "requires sslQuorum=true"));
            }
        }
        return Ok(None);
    };

    let mut settings = settings(values, SERVERS, enabling_key, warnings)?;
    apply_client_auth(values, SERVERS, &mut settings)?;
    settings.skip_dns_lookups = !allows_reverse_lookups_of_peers(values);
    if let Some((path, format)) = store(values, SERVERS.0, "client.keyStore")? {
        settings.client_identity =
            Some(CertificateAndKeyPaths { certificate: path.clone(), key: path });
        settings.client_key_store = Some(format);
    }
    if values.is_set(ALLOWED_HOSTNAMES) {
        if settings.is_client_certificate_optional {
            return Err(values.invalid(ALLOWED_HOSTNAMES, "requires ssl.quorum.clientAuth=need"));
        }
        let hosts = values.text(ALLOWED_HOSTNAMES).split(',').map(|host| host.trim().to_owned());
        settings.allowed = AllowedNames::Hosts(hosts.collect());
    }

    // Java falls back to the system's CAs, which would make the owner of any public certificate a
    // peer.
    let trusted = store(values, SERVERS.0, "trustStore")?.or_else(|| jvm_trust_store(values));
    let trusted = trusted.ok_or_else(|| missing_trust_store(values, SERVERS, enabling_key))?;
    let outgoing = trusting(settings.clone(), trusted.clone());
    let incoming = trusting(settings, incoming_trust_store(values, SERVERS)?.unwrap_or(trusted));

    let outbound_tls = values.is_true("sslQuorum");
    let verify_hostnames = values.is_true(SERVERS.key("hostnameVerification"));
    warnings.extend(tls::expiry_warnings(&incoming));
    if verify_hostnames && !values.is_set(ALLOWED_HOSTNAMES) {
        warnings.extend(own.and_then(|own| own_host_warning(&incoming, own)));
    }

    let options = PeerTlsOptions {
        outbound_tls,
        is_optional: values.is_true("portUnification") || !outbound_tls,
        verify_hostnames,
    };
    PeerTls::new(incoming, outgoing, options)
        .map(Some)
        .map_err(|error| ConfigError::Validation(error.to_string()))
}

/// The settings common to all ports, without a trust store. `enabling_key` is the key that turned
/// TLS on.
fn settings(
    values: &ConfiguredValues,
    side: TlsKeyPrefix,
    enabling_key: &'static str,
    warnings: &mut Vec<String>,
) -> Result<Settings, ConfigError> {
    let (key_store_path, key_store) = store(values, side.0, "keyStore")?.ok_or_else(|| {
        let problem = format!(
            "requires {}=FILE with the server's certificate and private key",
            side.key("keyStore.location")
        );
        values.invalid(enabling_key, &problem)
    })?;

    // Java fetches CRLs from the certificates' distribution points.
    let crl_key = side.crl_key();
    if values.is_true(side.key("crl")) && !values.is_set(crl_key) {
        let problem = format!("requires {crl_key}=FILE: CRLs are read from a file, not fetched");
        return Err(values.invalid(side.key("crl"), &problem));
    }

    Ok(Settings {
        policy: Policy::Java,
        identity: Some(identity(values, side.private_key_key(), key_store_path, &key_store)?),
        key_store,
        crl_file: values.is_set(crl_key).then(|| PathBuf::from(values.text(crl_key))),
        check_server_revocation: true,
        protocol: protocol(values, side.0, warnings)?,
        ..Settings::default()
    })
}

/// Applies the keys that decide whether the connecting side needs a certificate, and for which
/// host.
fn apply_client_auth(
    values: &ConfiguredValues,
    side: TlsKeyPrefix,
    settings: &mut Settings,
) -> Result<(), ConfigError> {
    let auth_key = side.key("clientAuth");
    (settings.require_client_certificate, settings.is_client_certificate_optional) =
        match values.text(auth_key).to_ascii_lowercase().as_str() {
            "need" => (true, false),
            "want" => (true, true),
            "none" => (false, true),
            _ => return Err(values.invalid(auth_key, "must be none, want or need")),
        };

    let verify_key = side.key("hostnameVerification");
    let verify_client_key = side.key("clientHostnameVerification");
    settings.check_client_addresses =
        values.is_true(verify_key) && values.is_true(verify_client_key);
    if values.is_set(verify_client_key) && values.is_true(verify_client_key) {
        if !values.is_true(verify_key) {
            return Err(values.invalid(verify_client_key, &format!("requires {verify_key}=true")));
        }
        if !settings.require_client_certificate {
            return Err(
                values.invalid(verify_client_key, &format!("requires {auth_key}=need or want"))
            );
        }
    }
    Ok(())
}

/// For a side without TLS: fails if the configuration demands certificates nevertheless.
fn reject_required_certificates(
    values: &ConfiguredValues,
    side: TlsKeyPrefix,
    problem: &str,
) -> Result<(), ConfigError> {
    let key = side.key("clientAuth");
    if values.is_set(key) && values.text(key).eq_ignore_ascii_case("need") {
        return Err(
            values.invalid(key, &format!("{problem}: without TLS, no certificate is checked"))
        );
    }
    Ok(())
}

/// A reverse lookup also admits an application with a certificate for its own host, so it is the
/// default only where a peer may depend on it: a server connects before a reconfig lists it, and
/// Java 3.9 looks up with `fips-mode=false`.
fn allows_reverse_lookups_of_peers(values: &ConfiguredValues) -> bool {
    let key = SERVERS.key("allowReverseDnsLookup");
    if values.is_set(key) {
        values.is_true(key)
    } else {
        values.is_true("reconfigEnabled") || !values.is_true("fips-mode")
    }
}

/// The CAs of the connecting side (Java: `X509Util.buildServerTrustManager`).
fn incoming_trust_store(
    values: &ConfiguredValues,
    side: TlsKeyPrefix,
) -> Result<Option<Store>, ConfigError> {
    match store(values, side.0, "server.trustStore")? {
        None => store(values, side.0, "trustStore"),
        dedicated => Ok(dedicated),
    }
}

fn trusting(settings: Settings, (path, trust_store): Store) -> Settings {
    Settings { ca_file: Some(path), trust_store, ..settings }
}

fn missing_trust_store(
    values: &ConfiguredValues,
    side: TlsKeyPrefix,
    enabling_key: &'static str,
) -> ConfigError {
    values.invalid(
        enabling_key,
        &format!(
            "requires {}=FILE with the trusted CA certificates",
            side.key("trustStore.location")
        ),
    )
}

fn own_host_warning(settings: &Settings, own: &Server) -> Option<String> {
    let hosts: Vec<&str> = own.addresses.iter().map(|address| address.host.as_str()).collect();
    if hosts.iter().any(|host| is_wildcard(host)) {
        return None;
    }
    let valid_hosts = tls::mismatched_hosts(settings, &hosts)?;
    Some(format!(
        "the quorum certificate is valid for {valid_hosts}, but this server's line has {}, so \
         peers may reject it: add that host to the certificate",
        hosts.join(" and ")
    ))
}

impl KeyLookup for ConfiguredValues {
    fn text(&self, key: &str) -> &str {
        self.text(keys::find(key).expect("key is in the table").name)
    }

    fn invalid(&self, key: &str, problem: &str) -> ConfigError {
        self.invalid(keys::find(key).expect("key is in the table").name, problem)
    }
}
