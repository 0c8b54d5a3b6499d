//! Keys for authentication, authorization and encryption.

use super::super::value::ValueKind;
use super::{JavaKeyLookup, ZooCfgKey, file_key, key};

const ON_DEMAND: &str = "the system Kerberos library obtains tickets on demand, without kinit";
const PROVIDER: &str = "the value must be the full class name of ZooKeeper's digest, ensemble, IP, SASL or X.509 \
     provider, such as org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
const RELOAD: &str = "key stores and trust stores are always reloaded when they change";
const METRICS_TLS: &str =
    "the Prometheus endpoint has no TLS, and would serve everyone in plaintext";
/// Enables the `sasl` scheme in ACLs.
pub(in crate::command) const SASL_PROVIDER: &str =
    "org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
/// Enables the `x509` scheme in ACLs.
pub(in crate::command) const X509_PROVIDER: &str =
    "org.apache.zookeeper.server.auth.X509AuthenticationProvider";
/// Enables the `digest` scheme, regardless of `DigestAuthenticationProvider.enabled`.
pub(in crate::command) const DIGEST_PROVIDER: &str =
    "org.apache.zookeeper.server.auth.DigestAuthenticationProvider";
/// Enables the `ensemble` scheme.
pub(in crate::command) const ENSEMBLE_PROVIDER: &str =
    "org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider";
/// The accepted values of `authProvider.N`.
pub(in crate::command) const BUILT_IN_PROVIDERS: [&str; 5] = [
    SASL_PROVIDER,
    X509_PROVIDER,
    DIGEST_PROVIDER,
    ENSEMBLE_PROVIDER,
    "org.apache.zookeeper.server.auth.IPAuthenticationProvider",
];

pub(super) const KEYS: &[ZooCfgKey] = &[
    key("skipACL", ValueKind::YesNo, "no"),
    key("DigestAuthenticationProvider.superDigest", ValueKind::Text, ""),
    key("DigestAuthenticationProvider.enabled", ValueKind::Bool, "true"),
    key("DigestAuthenticationProvider.digestAlg", ValueKind::Text, "SHA1"),
    key("IPAuthenticationProvider.usexforwardedfor", ValueKind::Bool, "false").rejected(
        "admin requests through a proxy would be authenticated by the proxy's address instead \
             of the caller's",
    ),
    key("authProvider.*", ValueKind::Text, "").restricted(PROVIDER),
    key("enforce.auth.enabled", ValueKind::Bool, "false"),
    key("enforce.auth.schemes", ValueKind::Text, ""),
    key("ensembleAuthName", ValueKind::Text, ""),
    key("enableEagerACLCheck", ValueKind::Bool, "false")
        .ignored("ACLs are checked on the leader, which is Java's default"),
    key("java.security.auth.login.config", ValueKind::Text, "").with_lookup(JavaKeyLookup::Flags),
    key("sasl.serverconfig", ValueKind::Text, "Server"),
    key("superUser", ValueKind::Text, ""),
    key("superUser.*", ValueKind::Text, ""),
    key("X509AuthenticationProvider.superUser", ValueKind::Text, ""),
    key("sessionRequireClientSASLAuth", ValueKind::Bool, "false"),
    key("allowSaslFailedClients", ValueKind::Bool, "false"),
    key("letAnySaslUserDoX", ValueKind::Text, ""),
    key("SASLAuthenticationProvider.superPassword", ValueKind::Text, ""),
    key("sasl.client", ValueKind::Text, "").ignored("applies only to Java clients"),
    key("sasl.client*", ValueKind::Text, "").ignored("applies only to Java clients"),
    key("javax.net.ssl.trustStore", ValueKind::Text, "").with_lookup(JavaKeyLookup::Flags),
    key("javax.net.ssl.trustStorePassword", ValueKind::Text, "").with_lookup(JavaKeyLookup::Flags),
    key("java.security.krb5.conf", ValueKind::Text, "").with_lookup(JavaKeyLookup::Flags),
    key("java.security.krb5.realm", ValueKind::Text, "").with_lookup(JavaKeyLookup::Flags),
    key("java.security.krb5.kdc", ValueKind::Text, "").with_lookup(JavaKeyLookup::Flags),
    key("kerberos.removeHostFromPrincipal", ValueKind::Bool, "false"),
    key("kerberos.removeRealmFromPrincipal", ValueKind::Bool, "false"),
    key("kerberos.canonicalizeHostNames", ValueKind::Bool, "false").ignored(
        "peer principals use the host names in server.N, so write the canonical names there",
    ),
    key("kerberos.minReLoginTimeMs", ValueKind::Text, "").ignored(ON_DEMAND),
    key("kerberos.shutdownTimeoutMs", ValueKind::Text, "").ignored(ON_DEMAND),
    key("kinit", ValueKind::Text, "").ignored(ON_DEMAND),
    key("requireKerberosConfig", ValueKind::Bool, "false")
        .ignored("krb5.conf is read only if a JAAS section uses Kerberos"),
    key("security.auth_to_local", ValueKind::Text, "DEFAULT"),
    file_key("quorum.auth.enableSasl", ValueKind::Bool, "false"),
    file_key("quorum.auth.learnerRequireSasl", ValueKind::Bool, "false"),
    file_key("quorum.auth.serverRequireSasl", ValueKind::Bool, "false"),
    file_key("quorum.auth.learner.saslLoginContext", ValueKind::Text, "QuorumLearner"),
    file_key("quorum.auth.server.saslLoginContext", ValueKind::Text, "QuorumServer"),
    file_key("quorum.auth.kerberos.servicePrincipal", ValueKind::Text, "zkquorum/localhost"),
    key("quorate.quorum.auth.kerberos.allowedServices", ValueKind::Text, "").extension(
        "comma-separated NAME@REALM under which peers may authenticate, besides those of this \
             server's principals",
    ),
    file_key("sslQuorum", ValueKind::Bool, "false"),
    file_key("portUnification", ValueKind::Bool, "false"),
    file_key("sslQuorumReloadCertFiles", ValueKind::Bool, "false").always_on(RELOAD),
    key("client.certReload", ValueKind::Bool, "false").always_on(RELOAD),
    key("fips-mode", ValueKind::Bool, "true").differs(
        "only an explicit `true` forbids DIGEST-MD5, and the host names of peers are verified with \
         either value",
    ),
    file_key("metricsProvider.httpsPort", ValueKind::Text, "-1").rejected(METRICS_TLS),
    file_key("metricsProvider.ssl.*", ValueKind::Text, "").rejected(METRICS_TLS),
];
