//! Decides whether an unsupported or unread setting prevents startup. It only warns if no
//! protection depends on it.

use super::super::keys::PROMETHEUS_PROVIDER;
use super::unknown::{Risk, UnreadSetting};
use super::{ConfigError, ConfiguredValues};
use zookeeper_wire::config::Ensemble;

impl ConfiguredValues {
    /// Rejects the settings that cannot be safely ignored. `ensemble` is `None` in standalone mode.
    pub(in super::super) fn check_rejected(
        &self,
        ensemble: Option<&Ensemble>,
        warnings: &mut Vec<String>,
    ) -> Result<(), ConfigError> {
        for (name, entry, danger) in &self.rejected {
            let reason = self
                .inactive_reason(name, ensemble)
                .ok_or_else(|| entry.unsupported_error(danger))?;
            warnings.push(entry.no_effect_warning(reason));
        }

        for setting in &self.unread {
            if !self.is_harmless(setting, ensemble) {
                let message = format!(
                    "{} (a security setting must take effect: correct or remove it)",
                    setting.message
                );
                return Err(ConfigError::InvalidSetting {
                    location: setting.location.clone(),
                    message,
                });
            }
            warnings.push(setting.warning());
        }
        Ok(())
    }

    fn is_harmless(&self, setting: &UnreadSetting, ensemble: Option<&Ensemble>) -> bool {
        match setting.risk {
            Risk::None => true,
            Risk::Key(key) if key.name == "authProvider.*" => self.has_provider(&setting.value),
            Risk::Key(key) => key.kind.is_same(&setting.value, self.text(key.name)),
            Risk::JdkTls => !self.has_client_tls() && !self.uses_quorum_stores(ensemble),
            Risk::Unknown => setting.value.eq_ignore_ascii_case("false"),
        }
    }

    fn inactive_reason(&self, name: &str, ensemble: Option<&Ensemble>) -> Option<&'static str> {
        let (is_active, reason) = match name {
            "IPAuthenticationProvider.usexforwardedfor" => {
                (self.is_true("admin.enableServer"), "the admin server is disabled")
            }
            // With an oracle, Java also disregards groups and weights.
            "oraclePath" => (
                ensemble.is_some_and(|ensemble| {
                    ensemble.configuration().voters.len() == 2
                        || ensemble.is_hierarchical()
                        || self.is_true("reconfigEnabled")
                }),
                "the oracle applies only to two participants",
            ),
            _ if name.starts_with("metricsProvider.") => (
                self.text("metricsProvider.className") == PROMETHEUS_PROVIDER,
                "the Prometheus endpoint is disabled",
            ),
            _ if name.starts_with("ssl.quorum.") => {
                (self.uses_quorum_stores(ensemble), "TLS between servers is disabled")
            }
            _ if name.starts_with("ssl.") => (self.has_client_tls(), "TLS for clients is disabled"),
            _ => return None,
        };
        (!is_active).then_some(reason)
    }

    fn has_client_tls(&self) -> bool {
        self.is_set("secureClientPort") || self.is_true("client.portUnification")
    }

    /// Whether the peer ports or the admin server use TLS.
    fn uses_quorum_stores(&self, ensemble: Option<&Ensemble>) -> bool {
        ensemble.is_some() && (self.is_true("sslQuorum") || self.is_true("portUnification"))
            || self.is_true("admin.enableServer")
                && (self.is_true("admin.forceHttps") || self.is_true("admin.portUnification"))
    }
}
