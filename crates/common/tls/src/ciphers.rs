//! TLS versions and cipher suites, identified by their IANA names.

use super::error::TlsSetupError;
use openssl::error::ErrorStack;
use openssl::ssl::{SslContextBuilder, SslVersion, cipher_name};

const TLS13_CIPHERS: [&str; 3] =
    ["TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"];
const TLS12_CIPHERS: [&str; 6] = [
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
];

/// Weak cipher suites that Go recognizes but Quorate does not support.
const WEAK_CIPHERS: [&str; 16] = [
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_RSA_WITH_RC4_128_SHA",
];

/// The enabled TLS versions and cipher suites.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProtocolSettings {
    /// A version without cipher suites is disabled.
    tls12: Vec<&'static str>,
    tls13: Vec<&'static str>,
    /// The configured weak cipher suites, if no supported one is configured. Otherwise empty.
    only_weak: String,
}

impl Default for ProtocolSettings {
    fn default() -> ProtocolSettings {
        ProtocolSettings {
            tls12: TLS12_CIPHERS.to_vec(),
            tls13: TLS13_CIPHERS.to_vec(),
            only_weak: String::new(),
        }
    }
}

impl ProtocolSettings {
    /// Builds the settings from etcd's flags. Ignored entries of `ciphers` are reported in
    /// `warnings`.
    pub fn new(
        min: &str,
        max: &str,
        ciphers: &[String],
        warnings: &mut Vec<String>,
    ) -> Result<ProtocolSettings, TlsSetupError> {
        let invalid = |message: String| Err(TlsSetupError::Settings(message));
        for (flag, version) in [("min", min), ("max", max)] {
            if !["", "TLS1.2", "TLS1.3"].contains(&version) {
                return invalid(format!(
                    "--tls-{flag}-version={version}: unexpected TLS version (must be one of: \
                     TLS1.2, TLS1.3)"
                ));
            }
        }
        let tls12_enabled = min != "TLS1.3";
        let tls13_enabled = max != "TLS1.2";
        if !tls12_enabled && !tls13_enabled {
            return invalid(format!("min version ({min}) is greater than max version ({max})"));
        }
        let names: Vec<&str> =
            ciphers.iter().map(String::as_str).filter(|name| !name.is_empty()).collect();
        if !tls12_enabled && !names.is_empty() {
            return invalid(
                "cipher suites cannot be configured when only TLS1.3 is enabled".to_owned(),
            );
        }
        let ignored = unsupported(&names);
        if let Some(name) = ignored.iter().find(|name| !WEAK_CIPHERS.contains(name)) {
            let known = [&TLS13_CIPHERS[..], &TLS12_CIPHERS].concat();
            return invalid(format!(
                "unexpected TLS cipher suite {name:?}; supported: {}",
                known.join(", ")
            ));
        }
        let chosen = select(&TLS12_CIPHERS, tls12_enabled, &names);
        let only_weak = !ignored.is_empty() && chosen.is_empty();
        if !ignored.is_empty() && !only_weak {
            warnings.push(format!(
                "--cipher-suites: ignoring weak, unsupported cipher suites: {}",
                ignored.join(", ")
            ));
        }
        Ok(ProtocolSettings {
            tls12: if chosen.is_empty() {
                select(&TLS12_CIPHERS, tls12_enabled, &[])
            } else {
                chosen
            },
            // Go does not let these be configured.
            tls13: select(&TLS13_CIPHERS, tls13_enabled, &[]),
            only_weak: if only_weak { ignored.join(", ") } else { String::new() },
        })
    }

    /// Builds the settings as Java does, where the list restricts both versions. Also returns the
    /// unsupported names, which are ignored.
    pub fn for_java<'a>(
        tls12: bool,
        tls13: bool,
        names: &[&'a str],
    ) -> Result<(ProtocolSettings, Vec<&'a str>), TlsSetupError> {
        let enabled = |names: &[&str]| {
            [select(&TLS12_CIPHERS, tls12, names), select(&TLS13_CIPHERS, tls13, names)]
        };
        let [tls12, tls13] = enabled(names);
        if tls12.is_empty() && tls13.is_empty() {
            let supported = enabled(&[]).concat().join(", ");
            return Err(TlsSetupError::Settings(format!(
                "no supported cipher suite is listed; add one of {supported}"
            )));
        }
        Ok((ProtocolSettings { tls12, tls13, only_weak: String::new() }, unsupported(names)))
    }

    /// Fails if only weak cipher suites are configured.
    pub fn check(&self) -> Result<(), TlsSetupError> {
        if self.only_weak.is_empty() {
            return Ok(());
        }
        Err(TlsSetupError::Settings(format!(
            "--cipher-suites lists only weak cipher suites, which are not supported: {}; add \
             TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 and TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
            self.only_weak
        )))
    }

    pub(crate) fn apply(&self, builder: &mut SslContextBuilder) -> Result<(), ErrorStack> {
        builder.set_min_proto_version(Some(if self.tls12.is_empty() {
            SslVersion::TLS1_3
        } else {
            SslVersion::TLS1_2
        }))?;
        builder.set_max_proto_version(Some(if self.tls13.is_empty() {
            SslVersion::TLS1_2
        } else {
            SslVersion::TLS1_3
        }))?;
        if !self.tls12.is_empty() {
            builder.set_cipher_list(
                &self.tls12.iter().map(|name| cipher_name(name)).collect::<Vec<_>>().join(":"),
            )?;
        }
        builder.set_ciphersuites(&self.tls13.join(":"))
    }
}

/// Filters one version's cipher suites by `names`. An empty list selects all.
fn select(ciphers: &[&'static str], is_enabled: bool, names: &[&str]) -> Vec<&'static str> {
    let is_named =
        |cipher: &str| names.is_empty() || names.iter().any(|name| is_name_of(name, cipher));
    ciphers.iter().copied().filter(|cipher| is_enabled && is_named(cipher)).collect()
}

fn unsupported<'a>(names: &[&'a str]) -> Vec<&'a str> {
    let is_supported = |name: &str| {
        TLS12_CIPHERS.iter().chain(&TLS13_CIPHERS).any(|cipher| is_name_of(name, cipher))
    };
    names.iter().copied().filter(|name| !is_supported(name)).collect()
}

/// Go has shorter aliases for the ChaCha20 suites.
fn is_name_of(name: &str, cipher: &str) -> bool {
    name == cipher || name.ends_with("WITH_CHACHA20_POLY1305") && cipher.starts_with(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn protocol(
        min: &str,
        max: &str,
        ciphers: &str,
    ) -> (Result<ProtocolSettings, TlsSetupError>, Vec<String>) {
        let ciphers: Vec<String> = ciphers.split(',').map(str::to_owned).collect();
        let mut warnings = Vec::new();
        (ProtocolSettings::new(min, max, &ciphers, &mut warnings), warnings)
    }

    #[test]
    fn parses_go_cipher_suite_names() {
        let (chosen, warnings) = protocol(
            "TLS1.2",
            "",
            "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305,TLS_RSA_WITH_AES_128_CBC_SHA",
        );
        let chosen = chosen.unwrap();
        assert_eq!(
            (chosen.tls12, chosen.tls13.len()),
            (vec!["TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256"], 3)
        );
        assert!(warnings[0].contains("TLS_RSA_WITH_AES_128_CBC_SHA"), "{warnings:?}");
        assert_eq!(protocol("", "", "").0.unwrap(), ProtocolSettings::default());
        assert_eq!(
            protocol("", "", "TLS_AES_128_GCM_SHA256").0.unwrap(),
            ProtocolSettings::default()
        );
    }

    #[test]
    fn java_list_restricts_both_versions_and_skips_unsupported() {
        let names = ["TLS_DHE_RSA_WITH_AES_256_GCM_SHA384", "TLS_AES_256_GCM_SHA384"];
        let (chosen, ignored) = ProtocolSettings::for_java(true, true, &names).unwrap();
        assert_eq!((chosen.tls12, chosen.tls13, ignored), (vec![], vec![names[1]], vec![names[0]]));
        let error = ProtocolSettings::for_java(true, false, &names).unwrap_err().to_string();
        assert!(error.contains("add one of TLS_ECDHE"), "{error}");
    }

    #[test]
    fn invalid_settings_fail_with_go_messages() {
        for (min, max, ciphers, expected) in [
            ("TLS1.1", "", "", "unexpected TLS version"),
            ("TLS1.3", "TLS1.2", "", "min version (TLS1.3) is greater than max version (TLS1.2)"),
            (
                "TLS1.3",
                "",
                "TLS_AES_128_GCM_SHA256",
                "cannot be configured when only TLS1.3 is enabled",
            ),
            ("", "", "TLS_FAST", "unexpected TLS cipher suite \"TLS_FAST\""),
            ("", "", "TLS_RSA_WITH_RC4_128_SHA", "lists only weak cipher suites"),
        ] {
            let message = protocol(min, max, ciphers)
                .0
                .and_then(|protocol| protocol.check())
                .unwrap_err()
                .to_string();
            assert!(message.contains(expected), "{message}");
        }
    }
}
