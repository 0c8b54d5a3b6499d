//! SASL settings for clients and other servers: which logins are accepted, and whether a login is required.

use super::error::ConfigError;
use super::jaas::{self, JaasConfig, LoginModule, PROPERTY as JAAS};
use super::kerberos_auth;
use super::keys::SASL_PROVIDER;
use super::sources::ConfiguredValues;
use crate::{AcceptedPeerCredentials, ClientKerberosSettings, LoginSettings, OwnLoginCredentials, PeerAcceptor, PeerLogins};
use std::collections::BTreeMap;

/// Kafka's distribution often uses this module in place of [`DIGEST_MODULE`]. Both only hold their options.
const KAFKA_PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const DIGEST_MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule";

/// The SASL mechanism that a section of jaas.conf configures.
enum SaslMechanism {
    /// DIGEST-MD5, with these options.
    Passwords(Vec<(String, String)>),
    /// Kerberos, configured by this login module.
    Kerberos(LoginModule),
}

/// Builds the client authentication settings from the keys and jaas.conf.
pub(super) fn logins(
    given: &ConfiguredValues,
    warnings: &mut Vec<String>,
) -> Result<(LoginSettings, Option<ClientKerberosSettings>), ConfigError> {
    let (users, kerberos) = match way_of_clients(given, warnings)? {
        Some(SaslMechanism::Passwords(options)) => (Some(passwords(options)), None),
        Some(SaslMechanism::Kerberos(module)) => (None, Some(kerberos_auth::for_clients(given, &module)?)),
        None => (None, None),
    };
    let text = |key| Some(given.text(key).to_owned()).filter(|text| !text.is_empty());
    let mut logins = LoginSettings {
        users,
        super_users: given.super_users(),
        required: required(given)?,
        failed_may_stay: given.is("allowSaslFailedClients"),
        ..LoginSettings::default()
    };
    if let (Some(users), Some(password)) = (&mut logins.users, text("SASLAuthenticationProvider.superPassword"))
        && let Some(own) = users.get_mut("super")
    {
        *own = password;
    }
    if logins.users.is_none() && kerberos.is_none() && logins.required == ["sasl"] {
        warnings.push(format!("SASL authentication is required, but no client can authenticate: set {JAAS} to a file that defines users"));
    }
    Ok((logins, kerberos))
}

/// Java: `ServerCnxnFactory.configureSaslLogin`.
fn way_of_clients(given: &ConfiguredValues, warnings: &mut Vec<String>) -> Result<Option<SaslMechanism>, ConfigError> {
    let jaas = match jaas::read(given) {
        // Java also starts if a file that it found by default is invalid.
        Err(error) if !given.is_given(JAAS) && !given.is_given("sasl.serverconfig") => {
            warnings.push(format!("SASL is disabled for clients: {error}"));
            None
        }
        result => result?,
    };
    let Some(jaas) = jaas else { return Ok(None) };
    let name = given.text("sasl.serverconfig");
    let Some(way) = way(given, &jaas, name)? else {
        warnings.push(format!("{} has no section {name}: SASL is disabled for clients", jaas.path.display()));
        return Ok(None);
    };
    Ok(Some(way))
}

/// Builds the peer authentication settings (Java: `QuorumPeer.initialize`).
pub(super) fn peer_logins(given: &ConfiguredValues, warnings: &mut Vec<String>) -> Result<Option<PeerLogins>, ConfigError> {
    const ENABLED: &str = "quorum.auth.enableSasl";
    const LOGS_IN: &str = "quorum.auth.learnerRequireSasl";
    const REQUIRED: &str = "quorum.auth.serverRequireSasl";
    for (key, needs) in [(LOGS_IN, ENABLED), (REQUIRED, ENABLED), (REQUIRED, LOGS_IN)] {
        if given.is(key) && !given.is(needs) {
            return Err(given.wrong(key, &format!("requires {needs}=true")));
        }
    }
    if !given.is(ENABLED) {
        return Ok(None);
    }
    let Some(jaas) = jaas::read(given)? else {
        let flag = format!("requires -D{JAAS}=FILE in JVMFLAGS or java.env to define the peer credentials");
        return Err(given.wrong(ENABLED, &flag));
    };
    let section = |key: &'static str| {
        let name = given.text(key);
        way(given, &jaas, name)?
            .ok_or_else(|| ConfigError::File { path: jaas.path.clone(), why: format!("missing section {name}") })
    };
    let others = match section("quorum.auth.server.saslLoginContext")? {
        SaslMechanism::Passwords(options) => AcceptedPeerCredentials::Passwords(passwords(options)),
        SaslMechanism::Kerberos(module) => {
            AcceptedPeerCredentials::Kerberos(PeerAcceptor::new(kerberos_auth::acceptor(&module)?))
        }
    };
    let own = match section("quorum.auth.learner.saslLoginContext")? {
        _ if !given.is(LOGS_IN) => None,
        SaslMechanism::Passwords(options) => Some(own_password(given, &jaas, &options)?),
        SaslMechanism::Kerberos(module) => Some(OwnLoginCredentials::Kerberos(kerberos_auth::own(given, &module, warnings)?)),
    };
    Ok(Some(PeerLogins { own, others, required: given.is(REQUIRED) }))
}

fn own_password(
    given: &ConfiguredValues,
    jaas: &JaasConfig,
    options: &[(String, String)],
) -> Result<OwnLoginCredentials, ConfigError> {
    let option = |name: &str| options.iter().rfind(|(key, _)| key == name).map(|(_, value)| value.clone());
    let (Some(user), Some(password)) = (option("username"), option("password")) else {
        let name = given.text("quorum.auth.learner.saslLoginContext");
        let why = format!("section {name} requires username=\"…\" and password=\"…\"");
        return Err(ConfigError::File { path: jaas.path.clone(), why });
    };
    Ok(OwnLoginCredentials::Password { user, password })
}

/// The mechanism that a section of jaas.conf configures, or `None` if the section is missing.
fn way(given: &ConfiguredValues, jaas: &JaasConfig, name: &str) -> Result<Option<SaslMechanism>, ConfigError> {
    let section = jaas.sections.iter().find(|section| section.name == name && !section.modules.is_empty());
    let Some(section) = section else { return Ok(None) };
    if let Some(module) = section
        .modules
        .iter()
        .find(|module| ![DIGEST_MODULE, KAFKA_PLAIN_MODULE, kerberos_auth::MODULE].contains(&module.class.as_str()))
    {
        let sentence = format!("unsupported login module {}: expected {DIGEST_MODULE} or {}", module.class, kerberos_auth::MODULE);
        return Err(ConfigError::At { place: module.place.clone(), sentence });
    }
    // Kerberos takes precedence over passwords (Java: `SecurityUtils.createSaslServer`).
    Ok(Some(match section.modules.iter().find(|module| module.class == kerberos_auth::MODULE) {
        Some(module) => kerberos_auth::check_krb5_conf(given).map(|()| SaslMechanism::Kerberos(module.clone()))?,
        None => SaslMechanism::Passwords(section.modules.iter().flat_map(|module| module.options.clone()).collect()),
    }))
}

/// Collects the `user_NAME="PASSWORD"` options.
fn passwords(options: Vec<(String, String)>) -> BTreeMap<String, String> {
    options.into_iter().filter_map(|(key, value)| Some((key.strip_prefix("user_")?.to_owned(), value))).collect()
}

/// The enforced schemes. A client must authenticate with at least one (Java: `AuthenticationHelper`).
fn required(given: &ConfiguredValues) -> Result<Vec<String>, ConfigError> {
    let has_sasl = given.has_provider(SASL_PROVIDER);
    let provider = format!("requires authProvider.1={SASL_PROVIDER}");
    if given.is("sessionRequireClientSASLAuth") {
        return if has_sasl { Ok(vec!["sasl".to_owned()]) } else { Err(given.wrong("sessionRequireClientSASLAuth", &provider)) };
    }
    if !given.is("enforce.auth.enabled") {
        return Ok(Vec::new());
    }
    let schemes = given.text("enforce.auth.schemes").split(',').map(|scheme| scheme.trim().to_owned());
    let schemes: Vec<String> = schemes.filter(|scheme| !scheme.is_empty()).collect();
    if schemes.is_empty() {
        return Err(given.wrong("enforce.auth.enabled", "requires enforce.auth.schemes, such as digest,sasl"));
    }
    let has_tls = given.is_given("secureClientPort") || given.is("client.portUnification");
    let is_there = |scheme: &str| match scheme {
        "sasl" => has_sasl,
        "x509" => has_tls,
        scheme => matches!(scheme, "ip" | "digest"),
    };
    match schemes.iter().find(|scheme| !is_there(scheme)) {
        Some(scheme) if scheme == "sasl" => Err(given.wrong("enforce.auth.schemes", &provider)),
        Some(scheme) => {
            Err(given
                .wrong("enforce.auth.schemes", &format!("contains the unavailable scheme {scheme}: expected ip, digest, sasl or x509")))
        }
        None => Ok(schemes),
    }
}
