//! Finds the settings that have no effect in Java in this configuration. They only warn, even if they are unsupported or incomplete.

use super::super::keys::{BUILT_IN_PROVIDERS, X509_PROVIDER};
use super::{ConfigError, ConfiguredValues, LocatedValue};
use zookeeper_wire::config::Ensemble;

impl ConfiguredValues {
    /// Rejects the unsupported settings that Java would honor. `ensemble` is `None` in standalone mode.
    pub(in super::super) fn check_rejected(
        &self,
        ensemble: Option<&Ensemble>,
        warnings: &mut Vec<String>,
    ) -> Result<(), ConfigError> {
        for (name, entry, danger) in &self.rejected {
            let reason = self.inactive_reason(name, entry, ensemble).ok_or_else(|| entry.unsupported_error(danger))?;
            warnings.push(entry.no_effect_warning(reason));
        }
        Ok(())
    }

    fn inactive_reason(&self, name: &str, entry: &LocatedValue, ensemble: Option<&Ensemble>) -> Option<&'static str> {
        let (is_active, reason) = match name {
            "authProvider.*" => (may_be_provider(&entry.value), "the value is not the class name of a provider"),
            "IPAuthenticationProvider.usexforwardedfor" => (self.is_true("admin.enableServer"), "the admin server is disabled"),
            // With an oracle, Java also disregards groups and weights.
            "oraclePath" => (
                ensemble.is_some_and(|ensemble| {
                    ensemble.configuration().voters.len() == 2 || ensemble.is_hierarchical() || self.is_true("reconfigEnabled")
                }),
                "the oracle applies only to two participants",
            ),
            _ if name.starts_with("ssl.quorum.") => (
                ensemble.is_some() && (self.is_true("sslQuorum") || self.is_true("portUnification")),
                "TLS between servers is disabled",
            ),
            _ if name.starts_with("ssl.") => {
                (self.is_set("secureClientPort") || self.is_true("client.portUnification"), "TLS for clients is disabled")
            }
            _ => return None,
        };
        (!is_active).then_some(reason)
    }

    /// Disables optional TLS that lacks a store. Java starts, serves plaintext connections, and fails those with TLS.
    pub(in super::super) fn discard_incomplete_tls(&mut self, has_plaintext_port: bool, warnings: &mut Vec<String>) {
        const KEY_STORE: &str = "ssl.keyStore.location";
        const TRUST_STORE: &str = "ssl.trustStore.location";
        let needs_certificate = self.text("ssl.clientAuth").eq_ignore_ascii_case("need");
        let missing = [KEY_STORE].into_iter().chain(needs_certificate.then_some(TRUST_STORE)).find(|key| !self.is_set(key));
        if let Some(missing) = missing.filter(|_| has_plaintext_port) {
            // Java still registers the provider. A leader needs it to check the writes of other servers' TLS clients.
            if self.is_set("secureClientPort") && self.number("secureClientPort") != 0 || self.is_true("client.portUnification") {
                self.providers.insert(X509_PROVIDER.to_owned());
            }
            let reason = format!("no client can connect with TLS, because {missing} is not set");
            warnings.extend(
                ["secureClientPort", "secureClientPortAddress"].map(|key| self.discard(key, &reason)).into_iter().flatten(),
            );
            if self.is_true("client.portUnification") {
                warnings.extend(self.discard("client.portUnification", &reason));
            }
        }
        if self.text("ssl.clientAuth").eq_ignore_ascii_case("want")
            && !self.is_set(TRUST_STORE)
            && let Some(entry) = self.values.get_mut("ssl.clientAuth")
        {
            warnings.push(entry.no_effect_warning(&format!("no client certificate can be verified without {TRUST_STORE}")));
            entry.value = "none".to_owned();
        }
        if self.is_true("portUnification") && !self.is_true("sslQuorum") && !self.is_set("ssl.quorum.keyStore.location") {
            warnings.extend(
                self.discard("portUnification", "no peer can connect with TLS, because ssl.quorum.keyStore.location is not set"),
            );
        }
    }

    /// Unsets a key. Returns a warning if it was set.
    pub(in super::super) fn discard(&mut self, name: &'static str, reason: &str) -> Option<String> {
        self.values.remove(name).map(|entry| entry.no_effect_warning(reason))
    }
}

/// Whether Java might load `class` as a provider. It skips comments, quotes, a scheme name, a misspelling and a login module.
fn may_be_provider(class: &str) -> bool {
    let is_misspelling_of = |known: &&str| {
        let is_same = |(left, right): &(u8, u8)| left.eq_ignore_ascii_case(right);
        let prefix = class.bytes().zip(known.bytes()).take_while(is_same).count();
        let suffix = class.bytes().rev().zip(known.bytes().rev()).take_while(is_same).count();
        known.ends_with(class) || class.len().abs_diff(known.len()) <= 1 && prefix + suffix + 1 >= class.len().max(known.len())
    };
    class.chars().all(|c| c.is_alphanumeric() || "._$".contains(c))
        && class.contains(|c: char| c == '.' || c.is_uppercase())
        && !class.ends_with("LoginModule")
        && !BUILT_IN_PROVIDERS.iter().any(is_misspelling_of)
}
