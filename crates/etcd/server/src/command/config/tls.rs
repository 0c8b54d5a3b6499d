//! TLS settings for client and peer connections: certificates, keys, and whether a certificate is required.

use super::{ConfigError, FlagValues};
use crate::command::error::invalid;
use crate::command::flags;
use std::path::PathBuf;
use std::time::Duration;
use tls::{AllowedNames, CertificateAndKeyPaths, ProtocolSettings, Settings};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// The names of the TLS flags for client or for peer connections.
struct TlsFlagNames {
    certificate: &'static str,
    key: &'static str,
    client_certificate: &'static str,
    client_key: &'static str,
    trusted_ca: &'static str,
    cert_auth: &'static str,
    crl: &'static str,
    common_names: &'static str,
    hosts: &'static str,
    auto: &'static str,
    listen: &'static [&'static str],
}

const CLIENTS: TlsFlagNames = TlsFlagNames {
    certificate: "cert-file",
    key: "key-file",
    client_certificate: "client-cert-file",
    client_key: "client-key-file",
    trusted_ca: "trusted-ca-file",
    cert_auth: "client-cert-auth",
    crl: "client-crl-file",
    common_names: "client-cert-allowed-cn",
    hosts: "client-cert-allowed-hostname",
    auto: "auto-tls",
    listen: &["listen-client-urls", "listen-client-http-urls"],
};

const PEERS: TlsFlagNames = TlsFlagNames {
    certificate: "peer-cert-file",
    key: "peer-key-file",
    client_certificate: "peer-client-cert-file",
    client_key: "peer-client-key-file",
    trusted_ca: "peer-trusted-ca-file",
    cert_auth: "peer-client-cert-auth",
    crl: "peer-crl-file",
    common_names: "peer-cert-allowed-cn",
    hosts: "peer-cert-allowed-hostname",
    auto: "peer-auto-tls",
    listen: &["listen-peer-urls"],
};

/// A member's TLS configuration.
pub(super) struct TlsConfig {
    pub(super) clients: Settings,
    pub(super) peers: Settings,
    /// Validity period of the generated self-signed certificate, if auto TLS is enabled.
    pub(super) client_auto: Option<Duration>,
    pub(super) peer_auto: Option<Duration>,
}

/// Reads and validates the TLS flags.
pub(super) fn read(values: &FlagValues, warnings: &mut Vec<String>) -> Result<TlsConfig, ConfigError> {
    let protocol = ProtocolSettings::new(
        values.text("tls-min-version"),
        values.text("tls-max-version"),
        &values.list("cipher-suites"),
        warnings,
    );
    let protocol = protocol.map_err(|error| ConfigError::Invalid(error.to_string()))?;

    let client_urls = CLIENTS.listen.iter().chain(&["listen-metrics-urls"]).flat_map(|flag| values.urls(flag));
    // etcd does not read the files of this section unless a URL needs them.
    let (clients, client_auto) = if values.is_from_file() && client_urls.into_iter().all(|url| !url.is_secure()) {
        let mut section = flags::all().filter(|flag| flag.key.is_some_and(|key| key.to_lowercase().starts_with("client")));
        if section.any(|flag| values.is_changed(flag.name)) {
            warnings
                .push("the SECURITY settings in client-transport-security have no effect: no client URL uses https".to_owned());
        }
        (Settings::default(), None)
    } else {
        read_settings(values, &CLIENTS, &protocol, warnings)?
    };

    let (mut peers, peer_auto) = read_settings(values, &PEERS, &protocol, warnings)?;
    let certificates = [&clients.identity, &clients.client_identity, &peers.identity, &peers.client_identity];
    if certificates.into_iter().any(Option::is_some) || client_auto.or(peer_auto).is_some() {
        protocol.check().map_err(|error| ConfigError::Invalid(error.to_string()))?;
    }

    let skip = ["peer-skip-client-san-verification", "experimental-peer-skip-client-san-verification"];
    peers.check_client_addresses = !skip.into_iter().any(|flag| values.bool(flag));
    Ok(TlsConfig { clients, peers, client_auto, peer_auto })
}

fn read_settings(
    given: &FlagValues,
    flags: &TlsFlagNames,
    protocol: &ProtocolSettings,
    warnings: &mut Vec<String>,
) -> Result<(Settings, Option<Duration>), ConfigError> {
    let TlsFlagNames { certificate, key, trusted_ca, cert_auth, crl, common_names, hosts, auto, .. } = *flags;
    let identity = key_pair(given, certificate, key)?;
    let mut settings = Settings {
        client_identity: key_pair(given, flags.client_certificate, flags.client_key)?,
        ca_file: path(given, trusted_ca),
        require_client_certificate: given.bool(cert_auth),
        crl_file: path(given, crl),
        allowed: allowed_names(given, common_names, hosts)?,
        protocol: protocol.clone(),
        identity,
        ..Settings::default()
    };
    warnings.extend(tls::expiry_warnings(&settings));

    // Without client certificates, etcd ignores these flags and admits the clients that they should keep out.
    let restrictions = [(crl, settings.crl_file.is_some()), (common_names, !given.list(common_names).is_empty())];
    let restrictions = restrictions.into_iter().chain([(hosts, !given.list(hosts).is_empty())]);
    if let Some((restriction, _)) = restrictions.into_iter().find(|(_, given)| *given && !settings.requests_client_certificate())
    {
        let problem = format!(
            "--{restriction} has no effect without client certificate authentication; also set --{cert_auth} and --{trusted_ca}"
        );
        report_ineffective(given, problem, warnings)?;
    }

    for url in flags.listen.iter().flat_map(|flag| given.urls(flag)).filter(|url| !url.is_secure()) {
        if settings.identity.is_some() {
            warnings.push(format!("scheme is HTTP while key and cert files are present; {url} is served without TLS"));
        }
        if settings.require_client_certificate {
            warnings
                .push(format!("scheme is HTTP while --{cert_auth} is enabled; {url} accepts connections without a certificate"));
        }
    }

    if !given.bool(auto) {
        return Ok((settings, None));
    }
    if settings.identity.is_some() {
        warnings.push(format!("--{auto} has no effect, because --{certificate} is set"));
        return Ok((settings, None));
    }
    if settings.requests_client_certificate() {
        let problem = format!(
            "--{auto} generates a self-signed certificate and cannot be combined with --{cert_auth} or --{trusted_ca}; use \
             --{certificate} and --{key} instead"
        );
        report_ineffective(given, problem, warnings)?;
    }

    if given.is_from_file() {
        // As in etcd, the generated certificate replaces the whole section.
        settings = Settings { protocol: protocol.clone(), ..Settings::default() };
    }

    let years = u32::try_from(given.number("self-signed-cert-validity")).unwrap_or(u32::MAX);
    match years {
        0 if given.is_from_file() => Ok((settings, Some(365 * DAY))),
        0 => invalid("--self-signed-cert-validity must be >0 (set to 0 years)"),
        years => Ok((settings, Some(365 * DAY * years))),
    }
}

/// Reports a restriction that etcd silently ignores: as a warning for a file, and as an error for flags and variables.
fn report_ineffective(values: &FlagValues, problem: String, warnings: &mut Vec<String>) -> Result<(), ConfigError> {
    if !values.is_from_file() {
        return invalid(problem);
    }
    warnings.push(format!("a SECURITY setting has no effect, and connections without a certificate are accepted: {problem}"));
    Ok(())
}

pub(super) fn path(values: &FlagValues, flag: &'static str) -> Option<PathBuf> {
    Some(values.text(flag)).filter(|path| !path.is_empty()).map(PathBuf::from)
}

pub(super) fn key_pair(
    values: &FlagValues,
    certificate: &'static str,
    key: &'static str,
) -> Result<Option<CertificateAndKeyPaths>, ConfigError> {
    match (path(values, certificate), path(values, key)) {
        (Some(certificate), Some(key)) => Ok(Some(CertificateAndKeyPaths { certificate, key })),
        (None, None) => Ok(None),
        (Some(_), None) => invalid(format!("--{certificate} requires --{key}")),
        (None, Some(_)) => invalid(format!("--{key} requires --{certificate}")),
    }
}

fn allowed_names(values: &FlagValues, common_names: &'static str, hosts: &'static str) -> Result<AllowedNames, ConfigError> {
    match (values.list(common_names), values.list(hosts)) {
        (names, host_names) if names.is_empty() && host_names.is_empty() => Ok(AllowedNames::Any),
        (names, host_names) if host_names.is_empty() => Ok(AllowedNames::CommonNames(names)),
        (names, host_names) if names.is_empty() => Ok(AllowedNames::Hosts(host_names)),
        (names, host_names) => {
            invalid(format!("--{common_names} and --{hosts} are mutually exclusive (cns={names:?}, hostnames={host_names:?})"))
        }
    }
}
