//! Keys for authentication, authorization and encryption.

use super::super::value::ValueKind;
use super::{JavaKeyLookup, ZooCfgKey, file_key, key};

const IN_KRB5_CONF: &str = "the realm and its KDCs are taken from krb5.conf";
const PROVIDER: &str = "only Java's own providers for `digest`, `ip`, `sasl` and `x509` work here, so access lists with other schemes would allow nobody, or be refused";
/// Access lists may name who has logged in by SASL.
pub(in crate::command) const SASL_PROVIDER: &str = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
/// Access lists may name who has shown a certificate.
pub(in crate::command) const X509_PROVIDER: &str = "org.apache.zookeeper.server.auth.X509AuthenticationProvider";
/// Those that may be named.
pub(in crate::command) const BUILT_IN_PROVIDERS: [&str; 4] = [
    SASL_PROVIDER,
    X509_PROVIDER,
    "org.apache.zookeeper.server.auth.DigestAuthenticationProvider",
    "org.apache.zookeeper.server.auth.IPAuthenticationProvider",
];
const DIGEST: &str = "the digests of clients would not match those in the access lists";

pub(super) const KEYS: &[ZooCfgKey] = &[
    key("skipACL", ValueKind::YesNo, "no"),
    key("DigestAuthenticationProvider.superDigest", ValueKind::Text, ""),
    key("DigestAuthenticationProvider.enabled", ValueKind::Bool, "true")
        .refused("clients could still authenticate with a digest"),
    key("DigestAuthenticationProvider.digestAlg", ValueKind::Text, "SHA1").refused(DIGEST),
    key("IPAuthenticationProvider.usexforwardedfor", ValueKind::Bool, "false")
        .refused("operators behind a proxy would be known by the proxy's address, and not by their own"),
    key("authProvider.*", ValueKind::Text, "").refused(PROVIDER),
    key("enforce.auth.enabled", ValueKind::Bool, "false"),
    key("enforce.auth.schemes", ValueKind::Text, ""),
    key("ensembleAuthName", ValueKind::Text, "").refused("clients that meant another ensemble would be served by this one"),
    key("enableEagerACLCheck", ValueKind::Bool, "false")
        .warned("the leader checks access lists, as it does in Java without this key"),
    key("java.security.auth.login.config", ValueKind::Text, "").at(JavaKeyLookup::Flags),
    key("sasl.serverconfig", ValueKind::Text, "Server"),
    key("superUser", ValueKind::Text, ""),
    key("superUser.*", ValueKind::Text, ""),
    key("X509AuthenticationProvider.superUser", ValueKind::Text, ""),
    key("sessionRequireClientSASLAuth", ValueKind::Bool, "false"),
    key("allowSaslFailedClients", ValueKind::Bool, "false"),
    key("letAnySaslUserDoX", ValueKind::Text, ""),
    key("SASLAuthenticationProvider.superPassword", ValueKind::Text, ""),
    key("sasl.*", ValueKind::Text, "").warned("it is a setting of Java's clients"),
    key("java.security.krb5.conf", ValueKind::Text, "").at(JavaKeyLookup::Flags),
    key("java.security.krb5.realm", ValueKind::Text, "").at(JavaKeyLookup::Flags).warned(IN_KRB5_CONF),
    key("java.security.krb5.kdc", ValueKind::Text, "").at(JavaKeyLookup::Flags).warned(IN_KRB5_CONF),
    key("kerberos.removeHostFromPrincipal", ValueKind::Bool, "false"),
    key("kerberos.removeRealmFromPrincipal", ValueKind::Bool, "false"),
    key("kerberos.*", ValueKind::Text, "")
        .warned("tickets are fetched when they are needed, by the system's library and without kinit"),
    key("security.auth_to_local", ValueKind::Text, "DEFAULT"),
    file_key("quorum.auth.enableSasl", ValueKind::Bool, "false"),
    file_key("quorum.auth.learnerRequireSasl", ValueKind::Bool, "false"),
    file_key("quorum.auth.serverRequireSasl", ValueKind::Bool, "false"),
    file_key("quorum.auth.learner.saslLoginContext", ValueKind::Text, "QuorumLearner"),
    file_key("quorum.auth.server.saslLoginContext", ValueKind::Text, "QuorumServer"),
    file_key("quorum.auth.kerberos.servicePrincipal", ValueKind::Text, "zkquorum/localhost"),
    file_key("sslQuorum", ValueKind::Bool, "false"),
    file_key("portUnification", ValueKind::Bool, "false"),
    file_key("sslQuorumReloadCertFiles", ValueKind::Bool, "false"),
    key("client.certReload", ValueKind::Bool, "false"),
    key("fips-mode", ValueKind::Bool, "true"),
];
