//! TLS for the admin server, which uses the `ssl.quorum.*` stores (Java: `JettyAdminServer`).

use super::{CLIENTS, ConfigError, ConfiguredValues, SERVERS, settings, store};
use crate::{AdminTls, Config};
use tls::{ClientTrust, Policy, Settings};

const FORCE_HTTPS: &str = "admin.forceHttps";
const PORT_UNIFICATION: &str = "admin.portUnification";
const CLIENT_AUTH: &str = "admin.needClientAuth";

/// Sets `config.admin_tls`. If the stores are unusable, the server runs without an admin server, as in Java.
pub(in crate::command) fn apply_admin_tls(values: &ConfiguredValues, config: &mut Config, warnings: &mut Vec<String>) {
    config.status_page_on_metrics_port = !values.is_true(FORCE_HTTPS);
    if config.admin_address.is_none() {
        return;
    }
    if values.is_true(CLIENT_AUTH) && !values.is_true(FORCE_HTTPS) {
        warnings.push(format!("{CLIENT_AUTH}=true has no effect on plain HTTP requests, as in Java: set {FORCE_HTTPS}=true"));
    }
    let Some(enabling_key) = [FORCE_HTTPS, PORT_UNIFICATION].into_iter().find(|key| values.is_true(key)) else { return };
    let mut store_warnings = Vec::new();
    match admin_tls(values, enabling_key, config.x509_in_acls, &mut store_warnings) {
        Ok(tls) => config.admin_tls = Some(tls),
        Err(error) => {
            warnings.push(format!("the admin server is disabled, because it cannot use TLS: {error}"));
            config.admin_address = None;
        }
    }
    // TLS between servers has reported the same stores.
    store_warnings.retain(|warning| !warnings.contains(warning));
    warnings.extend(store_warnings);
}

fn admin_tls(
    values: &ConfiguredValues,
    enabling_key: &'static str,
    has_x509_provider: bool,
    warnings: &mut Vec<String>,
) -> Result<AdminTls, ConfigError> {
    let needs_certificate = values.is_true(CLIENT_AUTH);
    let mut settings = settings(values, SERVERS, enabling_key, warnings)?;
    // Java's admin server does not use the system's CAs.
    if store(values, SERVERS.0, "trustStore")?.is_none() {
        warnings.clear();
        let problem = format!("requires {}=FILE with the trusted CA certificates", SERVERS.key("trustStore.location"));
        return Err(values.invalid(enabling_key, &problem));
    }
    settings.require_client_certificate = needs_certificate;
    settings.is_client_certificate_optional = false;
    settings.ca_file = settings.ca_file.filter(|_| needs_certificate);
    let trust = if needs_certificate && has_x509_provider { x509_trust(values)? } else { None };
    AdminTls::new(settings, trust, enabling_key == PORT_UNIFICATION).map_err(|error| ConfigError::Validation(error.to_string()))
}

/// The clients' trust store. Only its CAs may vouch for a subject in an ACL (Java: `X509AuthenticationProvider`).
fn x509_trust(values: &ConfiguredValues) -> Result<Option<ClientTrust>, ConfigError> {
    let Some((path, trust_store)) = store(values, CLIENTS.0, "trustStore")? else { return Ok(None) };
    let crl_file = values.is_set(CLIENTS.crl_key()).then(|| values.text(CLIENTS.crl_key()).into());
    let settings = Settings { policy: Policy::Java, ca_file: Some(path), trust_store, crl_file, ..Settings::default() };
    ClientTrust::new(settings).map(Some).map_err(|error| ConfigError::Validation(error.to_string()))
}
