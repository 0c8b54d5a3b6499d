//! TLS settings for client and peer connections: certificates, keys, and whether a certificate is required.

use super::{ConfigFault, FlagValues};
use crate::command::error::rule;
use std::path::PathBuf;
use std::time::Duration;
use tls::{AllowedNames, CertificateAndKeyPaths, ProtocolSettings, Settings};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// The names of the TLS flags for client or for peer connections.
struct TlsFlagNames {
    certificate: &'static str,
    key: &'static str,
    certificate_to_servers: &'static str,
    key_to_servers: &'static str,
    authorities: &'static str,
    require: &'static str,
    revoked: &'static str,
    common_names: &'static str,
    hosts: &'static str,
    auto: &'static str,
    listen: &'static [&'static str],
}

const CLIENTS: TlsFlagNames = TlsFlagNames {
    certificate: "cert-file",
    key: "key-file",
    certificate_to_servers: "client-cert-file",
    key_to_servers: "client-key-file",
    authorities: "trusted-ca-file",
    require: "client-cert-auth",
    revoked: "client-crl-file",
    common_names: "client-cert-allowed-cn",
    hosts: "client-cert-allowed-hostname",
    auto: "auto-tls",
    listen: &["listen-client-urls", "listen-client-http-urls"],
};

const PEERS: TlsFlagNames = TlsFlagNames {
    certificate: "peer-cert-file",
    key: "peer-key-file",
    certificate_to_servers: "peer-client-cert-file",
    key_to_servers: "peer-client-key-file",
    authorities: "peer-trusted-ca-file",
    require: "peer-client-cert-auth",
    revoked: "peer-crl-file",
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
pub(super) fn read(given: &FlagValues, warnings: &mut Vec<String>) -> Result<TlsConfig, ConfigFault> {
    let protocol = ProtocolSettings::new(
        given.text("tls-min-version"),
        given.text("tls-max-version"),
        &given.words("cipher-suites"),
        warnings,
    );
    let protocol = protocol.map_err(|error| ConfigFault::Rule(error.to_string()))?;
    let (clients, client_auto) = side(given, &CLIENTS, &protocol, warnings)?;
    let (mut peers, peer_auto) = side(given, &PEERS, &protocol, warnings)?;
    let certificates = [&clients.own, &clients.own_to_servers, &peers.own, &peers.own_to_servers];
    if certificates.into_iter().any(Option::is_some) || client_auto.or(peer_auto).is_some() {
        protocol.check().map_err(|error| ConfigFault::Rule(error.to_string()))?;
    }
    let skip = ["peer-skip-client-san-verification", "experimental-peer-skip-client-san-verification"];
    peers.check_client_addresses = !skip.into_iter().any(|flag| given.bool(flag));
    Ok(TlsConfig { clients, peers, client_auto, peer_auto })
}

fn side(
    given: &FlagValues,
    flags: &TlsFlagNames,
    protocol: &ProtocolSettings,
    warnings: &mut Vec<String>,
) -> Result<(Settings, Option<Duration>), ConfigFault> {
    let TlsFlagNames { certificate, key, authorities, require, revoked, common_names, hosts, auto, .. } = *flags;
    let own = pair(given, certificate, key)?;
    let settings = Settings {
        own_to_servers: pair(given, flags.certificate_to_servers, flags.key_to_servers)?,
        authorities: path(given, authorities),
        require_client_certificate: given.bool(require),
        revoked: path(given, revoked),
        allowed: allowed(given, common_names, hosts)?,
        protocol: protocol.clone(),
        own,
        ..Settings::default()
    };
    warnings.extend(tls::expiry_warnings(&settings));
    // Without client certificates, etcd ignores these flags and admits the clients that they should keep out.
    let guards = [(revoked, settings.revoked.is_some()), (common_names, !given.words(common_names).is_empty())];
    let guards = guards.into_iter().chain([(hosts, !given.words(hosts).is_empty())]);
    if let Some((guard, _)) = guards.into_iter().find(|(_, given)| *given && !settings.asks_clients()) {
        return rule(format!(
            "--{guard} has no effect without client certificate authentication; also set --{require} and --{authorities}"
        ));
    }
    for url in flags.listen.iter().flat_map(|flag| given.urls(flag)).filter(|url| !url.is_secure()) {
        if settings.own.is_some() {
            warnings.push(format!("scheme is HTTP while key and cert files are present; {url} is served without TLS"));
        }
        if settings.require_client_certificate {
            warnings.push(format!("scheme is HTTP while --{require} is enabled; {url} accepts connections without a certificate"));
        }
    }
    if !given.bool(auto) {
        return Ok((settings, None));
    }
    if settings.own.is_some() {
        warnings.push(format!("--{auto} has no effect, because --{certificate} is set"));
        return Ok((settings, None));
    }
    if settings.asks_clients() {
        return rule(format!(
            "--{auto} generates a self-signed certificate and cannot be combined with --{require} or --{authorities}; use \
             --{certificate} and --{key} instead"
        ));
    }
    let years = u32::try_from(given.number("self-signed-cert-validity")).unwrap_or(u32::MAX);
    match years {
        0 => rule("--self-signed-cert-validity must be >0 (set to 0 years)"),
        years => Ok((settings, Some(365 * DAY * years))),
    }
}

fn path(given: &FlagValues, flag: &'static str) -> Option<PathBuf> {
    Some(given.text(flag)).filter(|path| !path.is_empty()).map(PathBuf::from)
}

fn pair(given: &FlagValues, certificate: &'static str, key: &'static str) -> Result<Option<CertificateAndKeyPaths>, ConfigFault> {
    match (path(given, certificate), path(given, key)) {
        (Some(certificate), Some(key)) => Ok(Some(CertificateAndKeyPaths { certificate, key })),
        (None, None) => Ok(None),
        (Some(_), None) => rule(format!("--{certificate} requires --{key}")),
        (None, Some(_)) => rule(format!("--{key} requires --{certificate}")),
    }
}

fn allowed(given: &FlagValues, common_names: &'static str, hosts: &'static str) -> Result<AllowedNames, ConfigFault> {
    match (given.words(common_names), given.words(hosts)) {
        (names, hosted) if names.is_empty() && hosted.is_empty() => Ok(AllowedNames::Anyone),
        (names, hosted) if hosted.is_empty() => Ok(AllowedNames::CommonNames(names)),
        (names, hosted) if names.is_empty() => Ok(AllowedNames::Hosts(hosted)),
        (names, hosted) => {
            rule(format!("--{common_names} and --{hosts} are mutually exclusive (cns={names:?}, hostnames={hosted:?})"))
        }
    }
}
