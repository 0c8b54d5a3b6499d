//! SASL settings for clients and other servers: which logins are accepted, and whether a login is
//! required.

use super::error::ConfigError;
use super::jaas::{JaasConfig, LoginModule, PROPERTY as JAAS};
use super::kerberos_auth;
use super::keys::{SASL_PROVIDER, X509_PROVIDER};
use super::sources::ConfiguredValues;
use crate::{
    AcceptedPeerCredentials, ClientKerberosSettings, LocalPeerCredentials, LoginSettings, PeerAuth,
};
use std::collections::BTreeMap;

/// Login modules that only hold their options. Kafka's guides use Kafka's modules in place of
/// ZooKeeper's.
const PASSWORD_MODULES: [&str; 3] = [
    "org.apache.zookeeper.server.auth.DigestLoginModule",
    "org.apache.kafka.common.security.plain.PlainLoginModule",
    "org.apache.kafka.common.security.scram.ScramLoginModule",
];

/// The SASL mechanism that a section of jaas.conf configures.
enum SaslMechanism {
    /// DIGEST-MD5, with these options.
    Passwords(Vec<(String, String)>),
    /// Kerberos, configured by this login module.
    Kerberos(LoginModule),
}

/// Builds the client authentication settings from the keys and jaas.conf.
pub(super) fn logins(
    values: &ConfiguredValues,
    warnings: &mut Vec<String>,
) -> Result<(LoginSettings, Option<ClientKerberosSettings>), ConfigError> {
    let (users, kerberos) = match client_mechanism(values, warnings)? {
        Some(SaslMechanism::Passwords(options)) => (Some(passwords(options)), None),
        Some(SaslMechanism::Kerberos(module)) => {
            (None, Some(kerberos_auth::client_settings(values, &module, warnings)?))
        }
        None => (None, None),
    };

    let text = |key| Some(values.text(key).to_owned()).filter(|text| !text.is_empty());
    let mut logins = LoginSettings {
        users,
        super_users: values.super_users(),
        required: required_schemes(values)?,
        allow_failed_clients: values.is_true("allowSaslFailedClients"),
        ..LoginSettings::default()
    };

    if let (Some(users), Some(password)) =
        (&mut logins.users, text("SASLAuthenticationProvider.superPassword"))
        && let Some(super_password) = users.get_mut("super")
    {
        *super_password = password;
    }

    if logins.users.is_none() && kerberos.is_none() && logins.required == ["sasl"] {
        warnings.push(format!(
            "SASL authentication is required, but no client can authenticate: set {JAAS} to a file \
             that defines users"
        ));
    }
    Ok((logins, kerberos))
}

/// Java: `ServerCnxnFactory.configureSaslLogin`.
fn client_mechanism(
    values: &ConfiguredValues,
    warnings: &mut Vec<String>,
) -> Result<Option<SaslMechanism>, ConfigError> {
    let jaas = match values.jaas() {
        // Java also starts if a file that it found by default is invalid.
        Err(error) if !values.is_set(JAAS) && !values.is_set("sasl.serverconfig") => {
            warnings.push(format!("SASL is disabled for clients: {error}"));
            None
        }
        result => result?,
    };
    let Some(jaas) = jaas else { return Ok(None) };
    let name = values.text("sasl.serverconfig");
    let Some(mechanism) = section_mechanism(values, &jaas, name, warnings)? else {
        if values.is_set("sasl.serverconfig") {
            return Err(values.invalid(
                "sasl.serverconfig",
                &format!("names no section of {}", jaas.path.display()),
            ));
        }
        warnings.push(format!(
            "{} has no section {name}: SASL is disabled for clients",
            jaas.path.display()
        ));
        return Ok(None);
    };
    if matches!(&mechanism, SaslMechanism::Passwords(options) if passwords(options.clone()).is_empty())
    {
        warnings.push(format!(
            "section {name} of {} defines no user, so every SASL authentication fails, as in Java: \
             add user_NAME=\"PASSWORD\"",
            jaas.path.display()
        ));
    }
    Ok(Some(mechanism))
}

/// Builds the peer authentication settings (Java: `QuorumPeer.initialize`).
pub(super) fn peer_logins(
    values: &ConfiguredValues,
    is_distributed: bool,
    warnings: &mut Vec<String>,
) -> Result<Option<PeerAuth>, ConfigError> {
    const ENABLED: &str = "quorum.auth.enableSasl";
    const LEARNER_REQUIRED: &str = "quorum.auth.learnerRequireSasl";
    const SERVER_REQUIRED: &str = "quorum.auth.serverRequireSasl";
    for (key, prerequisite) in [
        (LEARNER_REQUIRED, ENABLED),
        (SERVER_REQUIRED, ENABLED),
        (SERVER_REQUIRED, LEARNER_REQUIRED),
    ] {
        if values.is_true(key) && !values.is_true(prerequisite) {
            return Err(values.invalid(key, &format!("requires {prerequisite}=true")));
        }
    }

    if !values.is_true(ENABLED) {
        return Ok(None);
    }
    if !is_distributed {
        warnings.push(format!("{ENABLED}=true has no effect in standalone mode"));
        return Ok(None);
    }
    let Some(jaas) = values.jaas()? else {
        let hint = format!(
            "requires -D{JAAS}=FILE in JVMFLAGS or java.env to define the peer credentials"
        );
        return Err(values.invalid(ENABLED, &hint));
    };

    let section = |key: &'static str, warnings: &mut Vec<String>| {
        let name = values.text(key);
        section_mechanism(values, &jaas, name, warnings)?.ok_or_else(|| ConfigError::File {
            path: jaas.path.clone(),
            reason: format!("missing section {name}"),
        })
    };

    let server = section("quorum.auth.server.saslLoginContext", warnings)?;
    let learner = section("quorum.auth.learner.saslLoginContext", warnings)?;
    let accepted = match server {
        SaslMechanism::Passwords(options) => AcceptedPeerCredentials::Passwords(passwords(options)),
        SaslMechanism::Kerberos(module) => {
            let learner = if let SaslMechanism::Kerberos(learner) = &learner {
                learner.option("principal")
            } else {
                None
            };
            AcceptedPeerCredentials::Kerberos(kerberos_auth::peer_acceptor(
                values, &module, learner, warnings,
            )?)
        }
    };

    let local = match learner {
        _ if !values.is_true(LEARNER_REQUIRED) => None,
        SaslMechanism::Passwords(options) => Some(learner_password(values, &jaas, &options)?),
        SaslMechanism::Kerberos(module) => Some(LocalPeerCredentials::Kerberos(
            kerberos_auth::peer_initiator(values, &module, warnings)?,
        )),
    };

    Ok(Some(PeerAuth { local, accepted, required: values.is_true(SERVER_REQUIRED) }))
}

fn learner_password(
    values: &ConfiguredValues,
    jaas: &JaasConfig,
    options: &[(String, String)],
) -> Result<LocalPeerCredentials, ConfigError> {
    let option =
        |name: &str| options.iter().rfind(|(key, _)| key == name).map(|(_, value)| value.clone());
    let (Some(user), Some(password)) = (option("username"), option("password")) else {
        let name = values.text("quorum.auth.learner.saslLoginContext");
        let reason = format!("section {name} requires username=\"…\" and password=\"…\"");
        return Err(ConfigError::File { path: jaas.path.clone(), reason });
    };
    Ok(LocalPeerCredentials::Password { user, password })
}

/// The mechanism that a section of jaas.conf configures, or `None` if the section is missing.
fn section_mechanism(
    values: &ConfiguredValues,
    jaas: &JaasConfig,
    name: &str,
    warnings: &mut Vec<String>,
) -> Result<Option<SaslMechanism>, ConfigError> {
    let section =
        jaas.sections.iter().find(|section| section.name == name && !section.modules.is_empty());
    let Some(section) = section else { return Ok(None) };

    // Java never lets a module verify a client. It reads the users from the options, unless the
    // module provides a principal.
    for module in &section.modules {
        let LoginModule { class, location, .. } = module;
        if class == kerberos_auth::MODULE || PASSWORD_MODULES.contains(&class.as_str()) {
            continue;
        }
        if class.contains("Krb5") || module.option("principal").is_some() {
            let message = format!(
                "unsupported login module {class}: for Kerberos, use {}",
                kerberos_auth::MODULE
            );
            return Err(ConfigError::InvalidSetting { location: location.clone(), message });
        }
        warnings.push(format!(
            "{location}: login module {class} is not executed: its options are read as those of \
             DigestLoginModule"
        ));
    }

    // Kerberos takes precedence over passwords (Java: `SecurityUtils.createSaslServer`).
    Ok(Some(match section.modules.iter().find(|module| module.class == kerberos_auth::MODULE) {
        Some(module) => zookeeper_config::krb5_conf::check_file(values)
            .map(|()| SaslMechanism::Kerberos(module.clone()))?,
        // Java also applies the key's default, which would lock out every user of passwords after
        // an upgrade.
        None if values.is_set("fips-mode") && values.is_true("fips-mode") => {
            let problem = format!(
                "forbids DIGEST-MD5, which section {name} of {} uses: use Kerberos",
                jaas.path.display()
            );
            return Err(values.invalid("fips-mode", &format!("{problem}, or set fips-mode=false")));
        }
        None => SaslMechanism::Passwords(
            section.modules.iter().flat_map(|module| module.options.clone()).collect(),
        ),
    }))
}

/// Collects the `user_NAME="PASSWORD"` options.
fn passwords(options: Vec<(String, String)>) -> BTreeMap<String, String> {
    options
        .into_iter()
        .filter_map(|(key, value)| Some((key.strip_prefix("user_")?.to_owned(), value)))
        .collect()
}

/// The enforced schemes. A client must authenticate with at least one (Java:
/// `AuthenticationHelper`).
fn required_schemes(values: &ConfiguredValues) -> Result<Vec<String>, ConfigError> {
    let has_sasl = values.has_provider(SASL_PROVIDER);
    let provider_hint = format!("requires authProvider.1={SASL_PROVIDER}");
    if values.is_true("sessionRequireClientSASLAuth") {
        return if has_sasl {
            Ok(vec!["sasl".to_owned()])
        } else {
            Err(values.invalid("sessionRequireClientSASLAuth", &provider_hint))
        };
    }

    if values.is_set("enforce.auth.schemes") && !values.is_set("enforce.auth.enabled") {
        return Err(values.invalid("enforce.auth.schemes", "requires enforce.auth.enabled=true"));
    }
    if !values.is_true("enforce.auth.enabled") {
        return Ok(Vec::new());
    }
    let schemes =
        values.text("enforce.auth.schemes").split(',').map(|scheme| scheme.trim().to_owned());
    let schemes: Vec<String> = schemes.filter(|scheme| !scheme.is_empty()).collect();
    if schemes.is_empty() {
        return Err(values.invalid(
            "enforce.auth.enabled",
            "requires enforce.auth.schemes, such as digest,sasl",
        ));
    }

    let has_tls = values.is_set("secureClientPort") || values.is_true("client.portUnification");
    let is_available = |scheme: &str| match scheme {
        "sasl" => has_sasl,
        "x509" => has_tls || values.has_provider(X509_PROVIDER),
        scheme => matches!(scheme, "ip" | "digest"),
    };
    match schemes.iter().find(|scheme| !is_available(scheme)) {
        Some(scheme) if scheme == "sasl" => {
            Err(values.invalid("enforce.auth.schemes", &provider_hint))
        }
        Some(scheme) => Err(values.invalid(
            "enforce.auth.schemes",
            &format!("contains the unavailable scheme {scheme}: expected ip, digest, sasl or x509"),
        )),
        None => Ok(schemes),
    }
}
