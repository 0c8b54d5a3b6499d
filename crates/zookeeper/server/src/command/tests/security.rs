//! A security setting takes effect, or prevents startup.

use super::super::jaas::PROPERTY;
use super::super::keys::{DIGEST_PROVIDER, PROMETHEUS_PROVIDER};
use super::{Config, ConfigDir, THREE_SERVERS};
use std::fs;
use std::time::Duration;
use tls::{CertificateParams, Issuer};

const QUORUM_KEY_STORE: &str = "ssl.quorum.keyStore.location=DIR/own.pem";
const QUORUM_TLS: &str = "sslQuorum=true ssl.quorum.keyStore.location=DIR/own.pem \
     ssl.quorum.trustStore.location=DIR/ca.pem";
const CLIENT_TLS: &str =
    "secureClientPort=2281 ssl.keyStore.location=DIR/own.pem ssl.trustStore.location=DIR/ca.pem";

/// Loads server 1 of three, whose certificate is for `host`. `settings` are separated by spaces,
/// and include the flags.
fn load(host: &str, settings: &str) -> Result<(Config, Vec<String>), String> {
    let dir = ConfigDir::new(Some("1"));
    let validity = Duration::from_secs(90 * 86_400);
    let issuer = Issuer::new("ca", validity).unwrap();
    issuer.issued.write(dir.0.path(), "ca").unwrap();
    let own = issuer
        .issue(CertificateParams { common_name: "own", hosts: &[host.to_owned()], validity })
        .unwrap();
    let own = own.write(dir.0.path(), "server").unwrap();
    fs::write(
        dir.path("own.pem"),
        [own.key, own.certificate].map(|path| fs::read(path).unwrap()).concat(),
    )
    .unwrap();
    fs::write(
        dir.path("jaas"),
        "Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_a=b; };",
    )
    .unwrap();

    let settings =
        format!("dataDir=DIR/data {settings}").replace("DIR", &dir.0.path().display().to_string());
    let (flags, lines): (Vec<&str>, Vec<&str>) =
        settings.split(' ').partition(|setting| setting.starts_with("-D"));
    fs::write(dir.path("zoo.cfg"), format!("{THREE_SERVERS}\n{}", lines.join("\n"))).unwrap();
    dir.read_file(&flags.join(" ")).map_err(|error| error.to_string())
}

#[test]
fn unknown_security_key_that_is_off_only_warns() {
    let (_, warnings) =
        load("127.0.0.1", "ssl.enabled=false").expect("the key requests no protection");
    assert!(warnings.iter().any(|warning| warning.contains("ssl.enabled")), "{warnings:?}");
    load("127.0.0.1", "ssl.enabled=true").expect_err("the key requests TLS");
}

#[test]
fn security_settings_without_effect_prevent_startup() {
    for (settings, expected) in [
        // Names that nothing reads.
        (
            "zookeeper.sessionRequireClientSASLAuth=true",
            "did you mean sessionRequireClientSASLAuth?",
        ),
        ("sslquorum=true", "did you mean sslQuorum?"),
        ("admin.needClientAut=true", "did you mean admin.needClientAuth?"),
        ("ssl.keystore.password=hidden", "did you mean ssl.keyStore.password?"),
        ("sasl.something.that.no.release.has=hidden", "correct or remove it"),
        ("-Dzookeeper.sslQuorum=true", "set sslQuorum in zoo.cfg"),
        ("-Dquorum.auth.enableSasl=true", "did you mean quorum.auth.enableSasl in zoo.cfg?"),
        (&format!("{CLIENT_TLS} -Djdk.tls.server.protocols=TLSv1.3"), "use the ssl.* keys"),
        (&format!("{QUORUM_TLS} -Dcom.sun.net.ssl.checkRevocation=true"), "use the ssl.* keys"),
        // Values that Java skips.
        ("sessionRequireClientSASLAuth=yes", "must be true or false"),
        ("admin.enableServer=no", "must be true or false"),
        (
            "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticatonProvider",
            "full class name",
        ),
        (&format!("{PROPERTY}=DIR/absent"), "absent"),
        (&format!("-D{PROPERTY}=DIR/jaas sasl.serverconfig=Other"), "names no section"),
        // Settings that depend on another.
        (&format!("sslQuorum=true {QUORUM_KEY_STORE}"), "requires ssl.quorum.trustStore.location"),
        ("portUnification=true", "requires ssl.quorum.keyStore.location"),
        ("secureClientPort=2281", "requires ssl.keyStore.location"),
        (
            "secureClientPort=2281 ssl.keyStore.location=DIR/own.pem ssl.clientAuth=want",
            "requires ssl.trustStore.location",
        ),
        ("ssl.clientAuth=need", "requires secureClientPort"),
        ("ssl.quorum.clientAuth=need", "requires sslQuorum=true"),
        ("quorate.ssl.quorum.allowedHostnames=a", "requires sslQuorum=true"),
        (
            &format!("{CLIENT_TLS} ssl.clientAuth=none ssl.clientHostnameVerification=true"),
            "requires ssl.clientAuth=need",
        ),
        ("admin.forceHttps=true", "requires ssl.quorum.keyStore.location"),
        (
            &format!("{QUORUM_TLS} admin.needClientAuth=true admin.portUnification=true"),
            "requires admin.forceHttps=true",
        ),
        (
            &format!("{QUORUM_KEY_STORE} admin.needClientAuth=true admin.forceHttps=true"),
            "requires ssl.quorum.trustStore",
        ),
        ("enforce.auth.schemes=digest", "requires enforce.auth.enabled=true"),
        ("ensembleAuthName=east", "requires authProvider.ensemble="),
        (
            &format!("DigestAuthenticationProvider.enabled=false authProvider.1={DIGEST_PROVIDER}"),
            "conflicts with",
        ),
        (&format!("-D{PROPERTY}=DIR/jaas fips-mode=true"), "forbids DIGEST-MD5"),
        (
            &format!(
                "metricsProvider.className={PROMETHEUS_PROVIDER} metricsProvider.httpsPort=7443"
            ),
            "has no TLS",
        ),
    ] {
        let error = load("127.0.0.1", settings).expect_err(settings);
        assert!(error.contains(expected) && !error.contains("hidden"), "{settings}: {error}");
    }
}

#[test]
fn complete_or_disabled_security_settings_start_without_a_warning() {
    for settings in [
        &format!("{QUORUM_TLS} {CLIENT_TLS} admin.needClientAuth=true admin.forceHttps=true"),
        "secureClientPort=2281 ssl.keyStore.location=DIR/own.pem \
         ssl.server.trustStore.location=DIR/ca.pem",
        "admin.enableServer=false admin.needClientAuth=true",
        "sslQuorum=false ssl.quorum.clientAuth=need",
        "enforce.auth.enabled=false enforce.auth.schemes=digest",
    ] {
        assert_eq!(load("127.0.0.1", settings).expect(settings).1, [""; 0], "{settings}");
    }
}

#[test]
fn client_certificates_may_be_required_before_a_reconfig_adds_the_secure_port() {
    let (_, warnings) = load("127.0.0.1", "reconfigEnabled=true ssl.clientAuth=need").unwrap();
    assert!(
        warnings.iter().any(|warning| warning.contains("no certificate is checked")),
        "{warnings:?}"
    );
}

#[test]
fn quorum_certificate_for_another_host_warns() {
    let (_, warnings) = load("other.test", QUORUM_TLS).unwrap();
    assert!(
        warnings.len() == 1
            && warnings[0].contains("valid for other.test, but this server's line has 127.0.0.1")
    );
    assert_eq!(
        load("other.test", &format!("{QUORUM_TLS} ssl.quorum.hostnameVerification=false"))
            .unwrap()
            .1,
        [""; 0]
    );
}
