//! Generates certificates for `--auto-tls` and `quorate dev --tls`. Keys are ECDSA with P-256.

use super::error::TlsSetupError;
use super::material::{LoadedTlsFiles, Part, TlsPaths};
use super::settings::{CertificateAndKeyPaths as Files, Settings};
use openssl::asn1::Asn1Time;
use openssl::bn::{BigNum, MsbOption};
use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::pkey::{PKey, Private};
use openssl::x509::extension::{
    AuthorityKeyIdentifier, BasicConstraints, ExtendedKeyUsage, KeyUsage, SubjectAlternativeName,
    SubjectKeyIdentifier,
};
use openssl::x509::{X509, X509Builder, X509Name};
use std::fs::{DirBuilder, OpenOptions};
use std::io::Write as _;
use std::net::IpAddr;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;
use x509_parser::time::ASN1Time;

/// Time by which `notBefore` is backdated to tolerate clock skew.
const BACKDATE_SECONDS: i64 = 60 * 60;
/// Latest timestamp that X.509 can represent.
const TIMESTAMP_MAX: i64 = 253_402_300_799;

/// A certificate and its key, in PEM.
#[derive(Clone, Debug)]
pub struct IssuedCertificate {
    /// The certificate.
    pub certificate: String,
    /// The private key.
    pub key: String,
}

/// The subject and lifetime of a certificate to issue.
#[derive(Clone, Copy, Debug)]
pub struct CertificateParams<'a> {
    /// The subject's common name. May be empty.
    pub common_name: &'a str,
    /// DNS names and IP addresses for the subject alternative names.
    pub hosts: &'a [String],
    /// The validity period.
    pub validity: Duration,
}

/// A newly generated certificate authority.
pub struct Issuer {
    certificate: X509,
    key: PKey<Private>,
    /// The CA certificate and its private key.
    pub issued: IssuedCertificate,
}

impl IssuedCertificate {
    /// Writes `NAME.pem` and `NAME-key.pem` to `dir`. Only the owner can read the key.
    pub fn write(&self, dir: &Path, name: &str) -> Result<Files, TlsSetupError> {
        self.write_as(dir, &format!("{name}.pem"), &format!("{name}-key.pem"))
    }

    fn write_as(&self, dir: &Path, certificate: &str, key: &str) -> Result<Files, TlsSetupError> {
        let write_error = |path: &Path| {
            let path = path.to_owned();
            move |source| TlsSetupError::Write { path, source }
        };
        DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(write_error(dir))?;
        for (name, text, mode) in [(certificate, &self.certificate, 0o644), (key, &self.key, 0o600)]
        {
            let path = dir.join(name);
            let file =
                OpenOptions::new().write(true).create(true).truncate(true).mode(mode).open(&path);
            file.and_then(|mut file| file.write_all(text.as_bytes()))
                .map_err(write_error(&path))?;
        }
        Ok(Files { certificate: dir.join(certificate), key: dir.join(key) })
    }
}

/// Returns the self-signed certificate in `dir` (`cert.pem` and `key.pem`, as in etcd). Generates a
/// new one if it is missing or no longer valid.
pub fn ensure_self_signed(
    dir: &Path,
    params: CertificateParams<'_>,
) -> Result<Files, TlsSetupError> {
    let files = Files { certificate: dir.join("cert.pem"), key: dir.join("key.pem") };
    let settings = Settings { identity: Some(files.clone()), ..Settings::default() };
    let existing = LoadedTlsFiles::read(&settings, &TlsPaths::for_server(&settings), Part::KeyPair)
        .and_then(|existing| existing.identity());
    if existing.is_ok_and(|existing| {
        existing.is_some_and(|existing| existing.chain[0].fields().validity().is_valid())
    }) {
        return Ok(files);
    }
    issue(params, None)?.write_as(dir, "cert.pem", "key.pem")
}

impl Issuer {
    /// Generates a CA.
    pub fn new(common_name: &str, validity: Duration) -> Result<Issuer, TlsSetupError> {
        let (mut builder, key) = template(common_name, validity)?;
        builder.append_extension(BasicConstraints::new().critical().ca().build()?)?;
        builder.append_extension(KeyUsage::new().critical().key_cert_sign().crl_sign().build()?)?;
        builder.sign(&key, MessageDigest::sha256())?;
        let certificate = builder.build();
        Ok(Issuer { issued: encode(&certificate, &key)?, certificate, key })
    }

    /// Issues a certificate for servers and clients.
    pub fn issue(&self, params: CertificateParams<'_>) -> Result<IssuedCertificate, TlsSetupError> {
        Ok(issue(params, Some(self))?)
    }
}

/// Without an issuer, the certificate is self-signed.
fn issue(
    params: CertificateParams<'_>,
    issuer: Option<&Issuer>,
) -> Result<IssuedCertificate, ErrorStack> {
    let (mut builder, key) = template(params.common_name, params.validity)?;
    builder.append_extension(BasicConstraints::new().critical().build()?)?;
    builder.append_extension(KeyUsage::new().critical().digital_signature().build()?)?;
    builder.append_extension(ExtendedKeyUsage::new().server_auth().client_auth().build()?)?;
    if !params.hosts.is_empty() {
        let mut names = SubjectAlternativeName::new();
        for host in params.hosts {
            if host.parse::<IpAddr>().is_ok() {
                names.ip(host)
            } else {
                names.dns(host)
            };
        }
        builder.append_extension(names.build(&builder.x509v3_context(None, None))?)?;
    }
    if let Some(Issuer { certificate, .. }) = issuer {
        builder.set_issuer_name(certificate.subject_name())?;
        builder.append_extension(
            AuthorityKeyIdentifier::new()
                .keyid(true)
                .build(&builder.x509v3_context(Some(certificate), None))?,
        )?;
    }
    builder.sign(issuer.map_or(&key, |issuer| &issuer.key), MessageDigest::sha256())?;
    encode(&builder.build(), &key)
}

/// A new key, and an unsigned self-issued certificate for it.
fn template(
    common_name: &str,
    validity: Duration,
) -> Result<(X509Builder, PKey<Private>), ErrorStack> {
    let key = PKey::ec_gen("P-256")?;
    let mut name = X509Name::builder()?;
    name.append_entry_by_text("O", "quorate")?;
    if !common_name.is_empty() {
        name.append_entry_by_text("CN", common_name)?;
    }
    let name = name.build();
    let mut serial = BigNum::new()?;
    serial.rand(127, MsbOption::ONE, false)?;
    let now = ASN1Time::now().timestamp();
    let mut builder = X509::builder()?;
    builder.set_version(2)?;
    builder.set_serial_number(&*serial.to_asn1_integer()?)?;
    builder.set_subject_name(&name)?;
    builder.set_issuer_name(&name)?;
    builder.set_not_before(&*Asn1Time::from_unix(now - BACKDATE_SECONDS)?)?;
    builder.set_not_after(&*Asn1Time::from_unix(
        now.saturating_add_unsigned(validity.as_secs()).min(TIMESTAMP_MAX),
    )?)?;
    builder.set_pubkey(&key)?;
    builder.append_extension(
        SubjectKeyIdentifier::new().build(&builder.x509v3_context(None, None))?,
    )?;
    Ok((builder, key))
}

fn encode(certificate: &X509, key: &PKey<Private>) -> Result<IssuedCertificate, ErrorStack> {
    let text = |pem: Vec<u8>| String::from_utf8_lossy(&pem).into_owned();
    Ok(IssuedCertificate {
        certificate: text(certificate.to_pem()?),
        key: text(key.private_key_to_pem_pkcs8()?),
    })
}
