//! The properties of Java's client: JVM flags, overridden by a configuration file (Java:
//! `ZKClientConfig`).

use cli::nearest::nearest;
use std::collections::BTreeMap;
use std::path::Path;
use zookeeper_config::error::{ConfigError, KeySource};
use zookeeper_config::flags::{SystemPropertyFlag, SystemPropertyFlags};
use zookeeper_config::jaas;
use zookeeper_config::krb5_conf::{KRB5_CONF, KRB5_KDC, KRB5_REALM};
use zookeeper_config::properties::{self, Property};
use zookeeper_config::system_properties::SystemProperties;
use zookeeper_config::tls_keys::KeyLookup;

pub(super) const SECURE: &str = "zookeeper.client.secure";
pub(super) const TLS_PREFIX: &str = "zookeeper.ssl.";
pub(super) const SASL_ENABLED: &str = "zookeeper.sasl.client";
pub(super) const SASL_SECTION: &str = "zookeeper.sasl.clientconfig";

/// The keys that a configuration file may contain without a warning.
const KEYS: &[&str] = &[
    SECURE,
    SASL_ENABLED,
    SASL_SECTION,
    jaas::PROPERTY,
    KRB5_CONF,
    KRB5_REALM,
    KRB5_KDC,
    "zookeeper.sasl.client.username",
    "zookeeper.sasl.client.canonicalize.hostname",
    "zookeeper.sasl.client.allowReverseDnsLookup",
    "zookeeper.server.principal",
    "zookeeper.server.realm",
    "zookeeper.fips-mode",
    "zookeeper.quorate.ssl.crl.file",
    "zookeeper.quorate.ssl.key.file",
    "zookeeper.ssl.keyStore.location",
    "zookeeper.ssl.keyStore.type",
    "zookeeper.ssl.keyStore.password",
    "zookeeper.ssl.keyStore.passwordPath",
    "zookeeper.ssl.client.keyStore.location",
    "zookeeper.ssl.client.keyStore.type",
    "zookeeper.ssl.client.keyStore.password",
    "zookeeper.ssl.client.keyStore.passwordPath",
    "zookeeper.ssl.trustStore.location",
    "zookeeper.ssl.trustStore.type",
    "zookeeper.ssl.trustStore.password",
    "zookeeper.ssl.trustStore.passwordPath",
    "zookeeper.ssl.protocol",
    "zookeeper.ssl.enabledProtocols",
    "zookeeper.ssl.ciphersuites",
    "zookeeper.ssl.hostnameVerification",
    "zookeeper.ssl.allowReverseDnsLookup",
    "zookeeper.ssl.crl",
    "zookeeper.ssl.ocsp",
    "zookeeper.ssl.context.supplier.class",
    "javax.net.ssl.trustStore",
    "javax.net.ssl.trustStorePassword",
    // Java needs this key for TLS.
    "zookeeper.clientCnxnSocket",
];

#[derive(Clone, Default)]
pub(crate) struct ClientProperties {
    values: BTreeMap<String, SystemPropertyFlag>,
    java_home: Option<String>,
    warnings: Vec<String>,
    /// The configuration file can be read only once.
    pub(super) is_from_pipe: bool,
}

impl ClientProperties {
    pub(crate) fn from_flags(flags: SystemPropertyFlags) -> ClientProperties {
        let mut properties = ClientProperties {
            java_home: flags.java_home,
            warnings: flags.warnings,
            ..Default::default()
        };
        for flag in flags.flags {
            // Unknown flags are normal, because the server shares JVMFLAGS. A key in the wrong case
            // is not.
            if KEYS.iter().any(|key| key.eq_ignore_ascii_case(&flag.name)) {
                properties.check_key(&flag);
            }
            properties.values.insert(flag.name.clone(), flag);
        }
        properties
    }

    pub(crate) fn with_file(mut self, path: &Path) -> Result<ClientProperties, ConfigError> {
        for Property { key, value, line } in properties::load(path)? {
            let flag = SystemPropertyFlag {
                name: key,
                value,
                location: KeySource::Line(path.into(), line),
                conditional: false,
            };
            self.check_key(&flag);
            self.values.insert(flag.name.clone(), flag);
        }
        Ok(ClientProperties { is_from_pipe: !path.is_file(), ..self })
    }

    fn check_key(&mut self, SystemPropertyFlag { name, location, .. }: &SystemPropertyFlag) {
        if KEYS.contains(&name.as_str()) {
            return;
        }
        let suggestion = match name.as_str() {
            // Kafka's name for the key.
            "zookeeper.ssl.client.enable" => Some(SECURE),
            name => KEYS.iter().copied().find(|key| key.strip_prefix("zookeeper.") == Some(name)),
        };
        self.warnings.push(match suggestion.or_else(|| nearest(name, KEYS.iter().copied())) {
            Some(key) => format!("{location}: {name} has no effect; did you mean {key}?"),
            None if name.starts_with("zookeeper.") => format!("{location}: {name} has no effect"),
            // The line may be a misplaced password.
            None => format!("{location}: this key has no effect"),
        });
    }

    pub(super) fn print_warnings(&self) {
        self.warnings.iter().for_each(|warning| super::warn(warning));
    }

    /// Sets a property on behalf of a command-line option.
    pub(super) fn set(&mut self, key: &str, value: &str, option: &str) {
        let name = key.to_owned();
        let location = KeySource::Variable(option.to_owned());
        self.values.insert(
            key.to_owned(),
            SystemPropertyFlag { name, value: value.to_owned(), location, conditional: false },
        );
    }

    /// Returns `None` for an empty value, too.
    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(|flag| flag.value.as_str()).filter(|value| !value.is_empty())
    }

    /// Java reads any invalid value as false, which would silently disable TLS, SASL or a check.
    pub(super) fn boolean(&self, key: &str, default: bool) -> Result<bool, ConfigError> {
        self.check_resolved(|name| name == key)?;
        let Some(value) = self.get(key) else { return Ok(default) };
        value.to_ascii_lowercase().parse().map_err(|_| self.invalid(key, "must be true or false"))
    }

    pub(super) fn is_false(&self, key: &str) -> bool {
        self.boolean(key, true) == Ok(false)
    }

    pub(super) fn has_tls_keys(&self) -> bool {
        KEYS.iter().any(|key| key.starts_with(TLS_PREFIX) && self.get(key).is_some())
    }

    /// Whether the file at `path` sets a selected key.
    pub(super) fn is_in_file(&self, path: &Path, is_selected: impl Fn(&str) -> bool) -> bool {
        let mut keys = KEYS.iter().filter(|key| is_selected(key) && self.get(key).is_some());
        keys.any(|key| matches!(&self.values[*key].location, KeySource::Line(file, _) if **file == *path))
    }

    /// Takes the TLS switch from `shared` if it is unset, and the TLS settings if there are none.
    pub(super) fn inherit_tls(mut self, shared: &ClientProperties) -> ClientProperties {
        let has_settings = KEYS.iter().any(|key| is_tls_setting(key) && self.get(key).is_some());
        for (key, flag) in &shared.values {
            let is_inherited = key == SECURE
                || (!has_settings && (is_tls_setting(key) || key == "zookeeper.fips-mode"));
            if is_inherited && self.get(key).is_none() {
                self.values.insert(key.clone(), flag.clone());
            }
        }
        self
    }

    /// Fails if the value of a selected key depends on running java.env.
    pub(super) fn check_resolved(
        &self,
        is_selected: impl Fn(&str) -> bool,
    ) -> Result<(), ConfigError> {
        let mut flags =
            KEYS.iter().filter(|key| is_selected(key)).filter_map(|key| self.values.get(*key));
        flags
            .try_for_each(|flag| flag.resolved_value().map(drop))
            .map_err(|error| ConfigError::Validation(error.to_string()))
    }

    /// The properties with which JAAS files are found and expanded.
    pub(super) fn system(&self) -> SystemProperties {
        let mut system = SystemProperties::default();
        self.values
            .values()
            .for_each(|flag| system.define(flag.name.clone(), flag.resolved_value()));
        system.define_jvm_defaults(self.java_home.clone());
        system
    }
}

pub(super) fn is_tls_setting(key: &str) -> bool {
    key.contains(".ssl.")
}

impl KeyLookup for ClientProperties {
    fn text(&self, key: &str) -> &str {
        self.get(key).unwrap_or_default()
    }

    fn invalid(&self, key: &str, problem: &str) -> ConfigError {
        match self.values.get(key) {
            Some(flag) => ConfigError::InvalidSetting {
                location: flag.location.clone(),
                message: format!("{key}={} {problem}", flag.value),
            },
            None => ConfigError::Validation(format!("the default of {key} {problem}")),
        }
    }
}
