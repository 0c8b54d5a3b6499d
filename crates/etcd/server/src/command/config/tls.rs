//! TLS settings for client and peer connections: certificates, keys, and whether a certificate is
//! required.

use super::{ConfigError, FlagValues};
use crate::command::error::invalid;
use etcd_wire::url::Url;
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
pub(super) fn read(
    values: &FlagValues,
    warnings: &mut Vec<String>,
) -> Result<TlsConfig, ConfigError> {
    let protocol = ProtocolSettings::new(
        values.text("tls-min-version"),
        values.text("tls-max-version"),
        &values.list("cipher-suites"),
        warnings,
    );
    let protocol = protocol.map_err(|error| ConfigError::Invalid(error.to_string()))?;

    let (clients, client_auto) = read_settings(values, &CLIENTS, &protocol, warnings)?;
    let (mut peers, peer_auto) = read_settings(values, &PEERS, &protocol, warnings)?;
    let certificates =
        [&clients.identity, &clients.client_identity, &peers.identity, &peers.client_identity];
    if certificates.into_iter().any(Option::is_some) || client_auto.or(peer_auto).is_some() {
        protocol.check().map_err(|error| ConfigError::Invalid(error.to_string()))?;
    }

    let client_flags = [CLIENTS.cert_auth, CLIENTS.trusted_ca, CLIENTS.certificate, CLIENTS.auto];
    require_secure_listener(
        values,
        &client_flags,
        &[CLIENTS.listen, &["listen-metrics-urls"]].concat(),
    )?;
    // A peer's certificate and CAs also apply to the connections that it opens.
    require_secure_listener(
        values,
        &[PEERS.cert_auth, PEERS.common_names, PEERS.hosts],
        PEERS.listen,
    )?;

    // Peers send their messages over the streams that this member opens.
    peers.check_server_revocation = true;
    let skip =
        ["peer-skip-client-san-verification", "experimental-peer-skip-client-san-verification"];
    peers.check_client_addresses = !skip.into_iter().any(|flag| values.bool(flag));
    Ok(TlsConfig { clients, peers, client_auto, peer_auto })
}

/// Rejects a setting among `flags` that would protect none of the URLs in `listen`.
fn require_secure_listener(
    values: &FlagValues,
    flags: &[&str],
    listen: &[&str],
) -> Result<(), ConfigError> {
    let has_secure_url = listen.iter().any(|flag| values.urls(flag).iter().any(Url::is_secure));
    match flags.iter().find(|flag| values.is_changed(flag)) {
        Some(flag) if !has_secure_url => invalid(format!(
            "--{flag} has no effect, because no URL in --{} uses TLS, so anyone could connect in \
             plaintext; listen on an https:// URL, or remove the TLS settings",
            listen[0]
        )),
        _ => Ok(()),
    }
}

fn read_settings(
    given: &FlagValues,
    flags: &TlsFlagNames,
    protocol: &ProtocolSettings,
    warnings: &mut Vec<String>,
) -> Result<(Settings, Option<Duration>), ConfigError> {
    let TlsFlagNames {
        certificate,
        key,
        trusted_ca,
        cert_auth,
        crl,
        common_names,
        hosts,
        auto,
        ..
    } = *flags;
    let identity = key_pair(given, certificate, key)?;
    let settings = Settings {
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

    // Without client certificates, etcd ignores these flags and admits the clients that they should
    // keep out.
    let restrictions =
        [(crl, settings.crl_file.is_some()), (common_names, !given.list(common_names).is_empty())];
    let restrictions = restrictions.into_iter().chain([(hosts, !given.list(hosts).is_empty())]);
    if let Some((restriction, _)) = restrictions
        .into_iter()
        .find(|(_, given)| *given && !settings.requests_client_certificate())
    {
        return invalid(format!(
            "--{restriction} has no effect without client certificate authentication; also set \
             --{cert_auth} and --{trusted_ca}"
        ));
    }

    let is_auto = given.bool(auto) && settings.identity.is_none();
    if is_auto && settings.requests_client_certificate() {
        return invalid(format!(
            "--{auto} generates a self-signed certificate and cannot be combined with \
             --{cert_auth} or --{trusted_ca}; use --{certificate} and --{key} instead"
        ));
    }
    if settings.require_client_certificate
        && settings.ca_file.is_none()
        && settings.allowed == AllowedNames::Any
    {
        return invalid(format!(
            "--{cert_auth} without --{trusted_ca} would admit every certificate of a public CA; \
             set --{trusted_ca}, or restrict the names with --{hosts}"
        ));
    }

    for url in flags.listen.iter().flat_map(|flag| given.urls(flag)).filter(|url| !url.is_secure())
    {
        if settings.identity.is_some() || is_auto {
            warnings.push(format!(
                "scheme is HTTP while key and cert files are present; {url} is served without TLS"
            ));
        }
        if settings.require_client_certificate {
            warnings.push(format!(
                "scheme is HTTP while --{cert_auth} is enabled; {url} accepts connections \
                     without a certificate"
            ));
        }
    }

    if !is_auto {
        warnings.extend(
            given
                .bool(auto)
                .then(|| format!("--{auto} has no effect, because --{certificate} is set")),
        );
        return Ok((settings, None));
    }

    let years = u32::try_from(given.number("self-signed-cert-validity")).unwrap_or(u32::MAX);
    match years {
        0 if given.is_from_file() => Ok((settings, Some(365 * DAY))),
        0 => invalid("--self-signed-cert-validity must be >0 (set to 0 years)"),
        years => Ok((settings, Some(365 * DAY * years))),
    }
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

fn allowed_names(
    values: &FlagValues,
    common_names: &'static str,
    hosts: &'static str,
) -> Result<AllowedNames, ConfigError> {
    match (values.list(common_names), values.list(hosts)) {
        (names, host_names) if names.is_empty() && host_names.is_empty() => Ok(AllowedNames::Any),
        (names, host_names) if host_names.is_empty() => Ok(AllowedNames::CommonNames(names)),
        (names, host_names) if names.is_empty() => Ok(AllowedNames::Hosts(host_names)),
        (names, host_names) => invalid(format!(
            "--{common_names} and --{hosts} are mutually exclusive (cns={names:?}, \
             hostnames={host_names:?})"
        )),
    }
}
