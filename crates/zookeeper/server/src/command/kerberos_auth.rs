//! Kerberos settings from jaas.conf: the options of Java's `Krb5LoginModule`.

use super::error::ConfigError;
use super::jaas::LoginModule;
use super::sources::ConfiguredValues;
use crate::{
    AcceptedPeerCredentials, ClientKerberosSettings, Config, LocalPeerCredentials, PeerAcceptor,
    PeerInitiator,
};
use kerberos::{Acceptor, NameRules, Principal};
use std::collections::BTreeSet;
use std::sync::mpsc;
use std::time::Duration;
use zookeeper_config::krb5_conf::Krb5Conf;
pub(super) use zookeeper_config::krb5_module::MODULE;
use zookeeper_config::krb5_module::{self, keys};

const SERVICE: &str = "quorum.auth.kerberos.servicePrincipal";
const ALLOWED_SERVICES: &str = "quorate.quorum.auth.kerberos.allowedServices";
/// Maximum time for which a silent KDC delays the start.
const KDC_TIMEOUT: Duration = Duration::from_secs(1);

/// Gives the library the Kerberos configuration that Java would use. May re-execute the process.
pub(super) fn use_krb5_conf(values: &ConfiguredValues) -> Result<(), ConfigError> {
    // A server without Kerberos must not depend on the host's krb5.conf.
    let sections = values.jaas().ok().flatten().map(|jaas| jaas.sections).unwrap_or_default();
    if !sections.iter().flat_map(|section| &section.modules).any(|module| module.class == MODULE) {
        return Ok(());
    }
    match Krb5Conf::find(&[values])? {
        // `apply` returns only if it fails.
        Some(found) => Err(found.apply()),
        None => Ok(()),
    }
}

/// The Kerberos settings for client logins, and the rules that map principals to user names.
pub(super) fn client_settings(
    values: &ConfiguredValues,
    module: &LoginModule,
    warnings: &mut Vec<String>,
) -> Result<ClientKerberosSettings, ConfigError> {
    const RULES: &str = "security.auth_to_local";
    let acceptor = acceptor(values, module, warnings)?;
    let realm = kerberos::default_realm().map_err(|error| module.error(error))?;
    Ok(ClientKerberosSettings {
        acceptor,
        rules: NameRules::parse(values.text(RULES), realm)
            .map_err(|problem| values.invalid(RULES, &problem.to_string()))?,
        // Case-sensitive, like Java's `SaslServerCallbackHandler.isSystemPropertyTrue`: all servers
        // must derive the same names.
        removes_host: values.text("kerberos.removeHostFromPrincipal") == "true",
        removes_realm: values.text("kerberos.removeRealmFromPrincipal") == "true",
    })
}

/// Builds the acceptor for a section that authenticates incoming connections.
fn acceptor(
    values: &ConfiguredValues,
    module: &LoginModule,
    warnings: &mut Vec<String>,
) -> Result<Acceptor, ConfigError> {
    let problem = "Krb5LoginModule requires useKeyTab=true, keyTab=\"…\" and principal=\"…\": tickets are \
         verified with the service key";
    let acceptor = keys(module)?.map(Acceptor).ok_or_else(|| module.error(problem))?;
    acceptor.check().map_err(|error| module.error(error))?;
    // Java also logs in at startup, unless this option is off. Only warn: accepting a ticket needs
    // no KDC.
    if !values.is_probe
        && (module.option("isInitiator").is_none() || module.is_enabled("isInitiator"))
    {
        let (sender, result) = mpsc::channel();
        let acceptor = acceptor.clone();
        let _ = std::thread::Builder::new()
            .name("kerberos".to_owned())
            .spawn(move || sender.send(acceptor.check_with_kdc()));
        if let Ok(Err(error)) = result.recv_timeout(KDC_TIMEOUT) {
            warnings.push(format!(
                "{}: a test login failed: {error}. Unless the KDC is only unreachable, every login \
                 will fail; check the keytab with kinit -kt",
                module.location
            ));
        }
    }
    Ok(acceptor)
}

/// Builds the acceptor for peers. They must have the service name and realm of `module`'s
/// principal, or of `learner`, the principal with which this server connects.
pub(super) fn peer_acceptor(
    values: &ConfiguredValues,
    module: &LoginModule,
    learner: Option<&str>,
    warnings: &mut Vec<String>,
) -> Result<PeerAcceptor, ConfigError> {
    let acceptor = acceptor(values, module, warnings)?;
    let realm = kerberos::default_realm().map_err(|error| module.error(error))?;
    let service = |name: &str| {
        let name = if name.contains('@') { name.to_owned() } else { format!("{name}@{realm}") };
        Principal::parse(&name)
            .map(|principal| format!("{}@{}", principal.service, principal.realm))
    };

    let mut services: BTreeSet<String> =
        learner.into_iter().chain([acceptor.0.principal()]).filter_map(service).collect();
    for name in values.text(ALLOWED_SERVICES).split_terminator(',').map(str::trim) {
        match service(name) {
            Some(allowed) if !name.contains('/') => services.insert(allowed),
            _ => {
                return Err(values.invalid(
                    ALLOWED_SERVICES,
                    "must be a comma-separated list of NAME@REALM, without hosts",
                ));
            }
        };
    }
    Ok(PeerAcceptor::new(acceptor, services))
}

/// Builds the initiator with which this server authenticates to its peers.
pub(super) fn peer_initiator(
    values: &ConfiguredValues,
    module: &LoginModule,
    warnings: &mut Vec<String>,
) -> Result<PeerInitiator, ConfigError> {
    let initiator = krb5_module::initiator(module)?;
    // Only warn: a ticket may be obtained later.
    warnings.extend(initiator.credential_error().map(|error| {
        format!("{}: cannot currently authenticate to peers: {error}", module.location)
    }));
    Ok(PeerInitiator::new(initiator, values.text(SERVICE).to_owned()))
}

/// The Kerberos lines of `quorate check`.
pub(super) fn facts(config: &Config) -> Vec<(&'static str, String)> {
    let mut facts = Vec::new();
    facts.extend(
        config.client_kerberos.iter().map(|clients| {
            format!("clients present tickets for {}", clients.acceptor.0.principal())
        }),
    );
    if let Some(logins) = &config.peer_logins {
        if let AcceptedPeerCredentials::Kerberos(peer_acceptor) = &logins.accepted {
            facts.push(format!("peers present tickets for {}", peer_acceptor.principal()));
        }
        if let Some(LocalPeerCredentials::Kerberos(initiator)) = &logins.local {
            let peers = config.ensemble.servers.iter().filter(|(id, _)| id.0 != config.id);
            let services = peers.filter_map(|(id, server)| {
                Some(format!(
                    "{} (server.{})",
                    initiator.service_principal(&server.addresses.first()?.host),
                    id.0
                ))
            });
            let principal = initiator.principal().unwrap_or("the principal in the ticket cache");
            facts.push(format!(
                "this server authenticates as {principal} and requests tickets for {}",
                services.collect::<Vec<_>>().join(", ")
            ));
        }
    }
    facts.into_iter().map(|fact| ("Kerberos", fact)).collect()
}
