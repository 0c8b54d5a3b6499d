//! TLS for the admin server, which uses the `ssl.quorum.*` stores (Java: `JettyAdminServer`).

use super::{
    CLIENTS, ConfigError, ConfiguredValues, SERVERS, incoming_trust_store, missing_trust_store,
    settings, store, trusting,
};
use crate::{AdminTls, Config};
use tls::{ClientTrust, Policy, Settings};

const FORCE_HTTPS: &str = "admin.forceHttps";
const PORT_UNIFICATION: &str = "admin.portUnification";
const CLIENT_AUTH: &str = "admin.needClientAuth";

/// Sets `config.admin_tls`.
pub(in crate::command) fn apply_admin_tls(
    values: &ConfiguredValues,
    config: &mut Config,
    warnings: &mut Vec<String>,
) -> Result<(), ConfigError> {
    config.status_page_on_metrics_port = !values.is_true(FORCE_HTTPS);
    if config.admin_address.is_none() {
        return Ok(());
    }
    if values.is_true(CLIENT_AUTH) && !values.is_true(FORCE_HTTPS) {
        return Err(values.invalid(
            CLIENT_AUTH,
            &format!("requires {FORCE_HTTPS}=true: an HTTP request has no certificate"),
        ));
    }

    let Some(enabling_key) =
        [FORCE_HTTPS, PORT_UNIFICATION].into_iter().find(|key| values.is_true(key))
    else {
        return Ok(());
    };
    let mut store_warnings = Vec::new();
    config.admin_tls =
        Some(admin_tls(values, enabling_key, config.x509_in_acls, &mut store_warnings)?);
    // TLS between servers has reported the same stores.
    store_warnings.retain(|warning| !warnings.contains(warning));
    warnings.extend(store_warnings);
    Ok(())
}

fn admin_tls(
    values: &ConfiguredValues,
    enabling_key: &'static str,
    has_x509_provider: bool,
    warnings: &mut Vec<String>,
) -> Result<AdminTls, ConfigError> {
    let needs_certificate = values.is_true(CLIENT_AUTH);
    let mut settings = settings(values, SERVERS, enabling_key, warnings)?;
    warnings.extend(tls::expiry_warnings(&settings));
    if needs_certificate {
        // As in Java, neither `ssl.quorum.server.trustStore` nor the JVM's CAs apply.
        let trusted = store(values, SERVERS.0, "trustStore")?;
        settings = trusting(
            settings,
            trusted.ok_or_else(|| missing_trust_store(values, SERVERS, CLIENT_AUTH))?,
        );
        settings.require_client_certificate = true;
    }
    let trust = if needs_certificate && has_x509_provider { x509_trust(values)? } else { None };
    AdminTls::new(settings, trust, enabling_key == PORT_UNIFICATION)
        .map_err(|error| ConfigError::Validation(error.to_string()))
}

/// The clients' trust store. Only its CAs may vouch for a subject in an ACL (Java:
/// `X509AuthenticationProvider`).
fn x509_trust(values: &ConfiguredValues) -> Result<Option<ClientTrust>, ConfigError> {
    let Some((path, trust_store)) = incoming_trust_store(values, CLIENTS)? else { return Ok(None) };
    let crl_file = values.is_set(CLIENTS.crl_key()).then(|| values.text(CLIENTS.crl_key()).into());
    let settings = Settings {
        policy: Policy::Java,
        ca_file: Some(path),
        trust_store,
        crl_file,
        ..Settings::default()
    };
    ClientTrust::new(settings).map(Some).map_err(|error| ConfigError::Validation(error.to_string()))
}
