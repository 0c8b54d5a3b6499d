//! Versions and ciphers, by the names that Go gives them.

use super::error::TlsSetupError;
use rustls::crypto::{CryptoProvider, ring};
use rustls::version::{TLS12, TLS13};
use rustls::{CipherSuite, SupportedProtocolVersion};
use std::sync::Arc;

/// Go's names of what there is here. Those of TLS 1.3 are always in use, in Go, too.
const CIPHERS: [(&str, CipherSuite); 11] = [
    ("TLS_AES_128_GCM_SHA256", CipherSuite::TLS13_AES_128_GCM_SHA256),
    ("TLS_AES_256_GCM_SHA384", CipherSuite::TLS13_AES_256_GCM_SHA384),
    ("TLS_CHACHA20_POLY1305_SHA256", CipherSuite::TLS13_CHACHA20_POLY1305_SHA256),
    ("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256),
    ("TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384),
    ("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305", CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256),
    ("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256),
    ("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256),
    ("TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", CipherSuite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384),
    ("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256),
    ("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256", CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256),
];

/// Go's names of what there is not: ciphers that are broken or about to be.
const GONE: [&str; 16] = [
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
    older: bool,
    newer: bool,
    /// For TLS 1.2; none: all.
    ciphers: Vec<CipherSuite>,
    /// The names that were given, if there is none that we have.
    only_weak: String,
}

impl Default for ProtocolSettings {
    fn default() -> ProtocolSettings {
        ProtocolSettings { older: true, newer: true, ciphers: Vec::new(), only_weak: String::new() }
    }
}

impl ProtocolSettings {
    /// Builds it from etcd's flags. Entries of `ciphers` that are left out are reported in `warnings`.
    pub fn new(min: &str, max: &str, ciphers: &[String], warnings: &mut Vec<String>) -> Result<ProtocolSettings, TlsSetupError> {
        let wrong = |sentence: String| Err(TlsSetupError::Settings(sentence));
        for (flag, version) in [("min", min), ("max", max)] {
            if !["", "TLS1.2", "TLS1.3"].contains(&version) {
                return wrong(format!("--tls-{flag}-version={version}: unexpected TLS version (must be one of: TLS1.2, TLS1.3)"));
            }
        }
        let (older, newer) = (min != "TLS1.3", max != "TLS1.2");
        if !older && !newer {
            return wrong(format!("min version ({min}) is greater than max version ({max})"));
        }
        let names: Vec<&str> = ciphers.iter().map(String::as_str).filter(|name| !name.is_empty()).collect();
        if !older && !names.is_empty() {
            return wrong("cipher suites cannot be configured when only TLS1.3 is enabled".to_owned());
        }
        let mut chosen = Vec::new();
        let mut gone = Vec::new();
        for name in &names {
            match CIPHERS.iter().find(|(known, _)| known == name) {
                Some((_, cipher)) => chosen.push(*cipher),
                None if GONE.contains(name) => gone.push(*name),
                None => {
                    let known: Vec<&str> = CIPHERS.iter().map(|(name, _)| *name).collect();
                    return wrong(format!("unexpected TLS cipher suite {name:?}; there are {}", known.join(", ")));
                }
            }
        }
        let only_weak = !gone.is_empty() && !chosen.iter().any(|cipher| is_older(*cipher));
        if !gone.is_empty() && !only_weak {
            warnings.push(format!("--cipher-suites: {} are weak, and not built; the others are used", gone.join(", ")));
        }
        Ok(ProtocolSettings { older, newer, ciphers: chosen, only_weak: if only_weak { gone.join(", ") } else { String::new() } })
    }

    /// Whether TLS can be spoken so.
    pub fn check(&self) -> Result<(), TlsSetupError> {
        if self.only_weak.is_empty() {
            return Ok(());
        }
        Err(TlsSetupError::Settings(format!(
            "--cipher-suites names only ciphers that are weak, and not built for that reason: {}; add \
             TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 and TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
            self.only_weak
        )))
    }

    pub(crate) fn versions(&self) -> Vec<&'static SupportedProtocolVersion> {
        let versions = [(self.newer, &TLS13), (self.older, &TLS12)];
        versions.into_iter().filter(|(spoken, _)| *spoken).map(|(_, version)| version).collect()
    }

    pub(crate) fn provider(&self) -> Arc<CryptoProvider> {
        #[expect(deprecated, reason = "what withstands quantum computers needs a library that takes minutes to build")]
        let mut provider = ring::default_provider();
        if self.ciphers.iter().any(|cipher| is_older(*cipher)) {
            provider.cipher_suites.retain(|known| !is_older(known.suite()) || self.ciphers.contains(&known.suite()));
        }
        Arc::new(provider)
    }
}

/// Whether it is one of TLS 1.2.
fn is_older(cipher: CipherSuite) -> bool {
    !CIPHERS[..3].iter().any(|(_, newer)| *newer == cipher)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn protocol(min: &str, max: &str, ciphers: &str) -> (Result<ProtocolSettings, TlsSetupError>, Vec<String>) {
        let ciphers: Vec<String> = ciphers.split(',').map(str::to_owned).collect();
        let mut warnings = Vec::new();
        (ProtocolSettings::new(min, max, &ciphers, &mut warnings), warnings)
    }

    #[test]
    fn gos_ciphers_are_known_by_their_names() {
        let (chosen, warnings) = protocol("TLS1.2", "", "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305,TLS_RSA_WITH_AES_128_CBC_SHA");
        let provider = chosen.unwrap().provider();
        assert_eq!(provider.cipher_suites.len(), 4, "those of TLS 1.3, which stay, and one");
        assert!(warnings[0].contains("TLS_RSA_WITH_AES_128_CBC_SHA"), "{warnings:?}");
        assert_eq!(protocol("", "", "").0.unwrap(), ProtocolSettings::default());
        assert_eq!(protocol("", "", "TLS_AES_128_GCM_SHA256").0.unwrap().provider().cipher_suites.len(), 9);
    }

    #[test]
    fn what_does_not_go_together_is_refused_in_gos_words() {
        for (min, max, ciphers, words) in [
            ("TLS1.1", "", "", "unexpected TLS version"),
            ("TLS1.3", "TLS1.2", "", "min version (TLS1.3) is greater than max version (TLS1.2)"),
            ("TLS1.3", "", "TLS_AES_128_GCM_SHA256", "cannot be configured when only TLS1.3 is enabled"),
            ("", "", "TLS_FAST", "unexpected TLS cipher suite \"TLS_FAST\""),
            ("", "", "TLS_RSA_WITH_RC4_128_SHA", "names only ciphers that are weak"),
        ] {
            let said = protocol(min, max, ciphers).0.and_then(|protocol| protocol.check()).unwrap_err().to_string();
            assert!(said.contains(words), "{said}");
        }
    }
}
