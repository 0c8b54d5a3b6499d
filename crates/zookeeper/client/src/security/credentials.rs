//! SASL credentials from the client's section of a JAAS file.

use super::properties::{ClientProperties, SASL_ENABLED, SASL_SECTION};
use super::warn;
use crate::sasl::{Sasl, ServicePrincipal};
use zookeeper_config::error::ConfigError;
use zookeeper_config::jaas::{self, LoginModule};
use zookeeper_config::krb5_conf::{self, KRB5_CONF, Krb5Conf};
use zookeeper_config::krb5_module;

pub(super) const DEFAULT_SECTION: &str = "Client";

/// The login modules that only pass on their options `username` and `password`.
const PASSWORD_MODULES: [&str; 3] = [
    "org.apache.zookeeper.server.auth.DigestLoginModule",
    "org.apache.kafka.common.security.plain.PlainLoginModule",
    "org.apache.kafka.common.security.scram.ScramLoginModule",
];

/// Re-executes the process if the Kerberos library needs other krb5.conf files, so it must precede
/// all output. The library merges the files of both sides of a copy.
pub(crate) fn use_krb5_conf(sides: &[&ClientProperties]) -> Result<(), ConfigError> {
    let is_configured = |properties: &&ClientProperties| {
        [KRB5_CONF, krb5_conf::KRB5_REALM].iter().any(|key| properties.get(key).is_some())
    };
    match Krb5Conf::find(sides)? {
        Some(found) if !sides.iter().any(|properties| properties.is_from_pipe) => {
            match found.apply() {
                error if sides.iter().any(is_configured) => Err(error),
                // The host's krb5.conf must not stop a client that may never use Kerberos.
                _ => Ok(()),
            }
        }
        Some(_) if sides.iter().any(is_configured) => Err(ConfigError::Validation(format!(
            "{KRB5_CONF} cannot be combined with a configuration from a pipe: set KRB5_CONFIG \
             instead"
        ))),
        _ => Ok(()),
    }
}

/// Returns `None` if SASL is disabled or not configured.
pub(super) fn sasl(properties: &ClientProperties) -> Result<Option<Sasl>, ConfigError> {
    if !properties.boolean(SASL_ENABLED, true)? {
        return Ok(None);
    }
    properties.check_resolved(|key| [jaas::PROPERTY, SASL_SECTION].contains(&key))?;
    let location = properties.get(jaas::PROPERTY);
    let section = properties.get(SASL_SECTION);
    let name = section.unwrap_or(DEFAULT_SECTION);
    let problem = match jaas::read(location, &properties.system()) {
        Ok(Some(config)) => match config
            .sections
            .iter()
            .find(|section| section.name == name && !section.modules.is_empty())
        {
            Some(section) => return from_modules(&section.modules, properties).map(Some),
            None => format!("{} has no section {name}", config.path.display()),
        },
        Ok(None) if section.is_none() && properties.get(SASL_ENABLED).is_none() => return Ok(None),
        Ok(None) => format!("{} is not set", jaas::PROPERTY),
        Err(error) if location.is_some() => return Err(error),
        Err(error) => error.to_string(),
    };
    if section.is_some() {
        return Err(ConfigError::Validation(format!("cannot authenticate with SASL: {problem}")));
    }
    // JVMFLAGS often names a file that is meant only for the server.
    warn(&format!(
        "connecting without SASL: {problem}; if that is intended, set -D{SASL_ENABLED}=false"
    ));
    Ok(None)
}

/// As in Java, Kerberos takes precedence over a password. `modules` is not empty.
fn from_modules(
    modules: &[LoginModule],
    properties: &ClientProperties,
) -> Result<Sasl, ConfigError> {
    if let Some(module) = modules.iter().find(|module| module.class == krb5_module::MODULE) {
        return kerberos(module, properties);
    }
    let Some(module) =
        modules.iter().find(|module| PASSWORD_MODULES.contains(&module.class.as_str()))
    else {
        let class = &modules[0].class;
        let digest = PASSWORD_MODULES[0];
        let kerberos = krb5_module::MODULE;
        return Err(modules[0]
            .error(format!("login module {class} is not supported: use {digest} or {kerberos}")));
    };
    match (module.option("username"), module.option("password")) {
        (Some(user), Some(password)) => {
            Ok(Sasl::Digest { user: user.to_owned(), password: password.to_owned() })
        }
        _ => {
            Err(module.error("a client's login module requires the options username and password"))
        }
    }
}

fn kerberos(module: &LoginModule, properties: &ClientProperties) -> Result<Sasl, ConfigError> {
    properties.check_resolved(|key| {
        key.starts_with("java.security.krb5.") || key.contains(".sasl.") || key.contains(".server.")
    })?;
    krb5_conf::check_file(properties)?;
    let service = ServicePrincipal {
        fixed: properties.get("zookeeper.server.principal").map(str::to_owned),
        user: properties.get("zookeeper.sasl.client.username").unwrap_or("zookeeper").to_owned(),
        realm: properties.get("zookeeper.server.realm").map(str::to_owned),
        canonicalizes_host: properties
            .boolean("zookeeper.sasl.client.canonicalize.hostname", true)?,
        resolves_address: properties
            .boolean("zookeeper.sasl.client.allowReverseDnsLookup", false)?,
    };
    Ok(Sasl::kerberos(krb5_module::initiator(module)?, service))
}
