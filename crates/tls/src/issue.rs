//! Generates certificates for `--auto-tls` and `quorate dev --tls`. Keys are ECDSA with P-256.

use super::certificate::Certificate;
use super::der::{BIT_STRING, BOOLEAN, INTEGER, OCTET_STRING, OID, SEQUENCE, SET, UTF8, element, group, time, unix_seconds};
use super::error::TlsSetupError;
use super::material::LoadedTlsFiles;
use super::settings::{CertificateAndKeyPaths as Files, Settings};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::rand::{SecureRandom, SystemRandom};
use ring::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair};
use rustls::sign::CertifiedKey;
use std::fmt::Write as _;
use std::fs::{DirBuilder, OpenOptions};
use std::io::Write as _;
use std::net::IpAddr;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;

/// 1.2.840.10045.4.3.2: ECDSA with SHA-256.
const SIGNED_SO: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x03, 0x02];
/// 1.2.840.10045.2.1 and 1.2.840.10045.3.1.7: a key on a curve, and which.
const CURVE: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01];
const P256: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07];
/// 2.5.4.3 and 2.5.4.10
const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];
const ORGANIZATION: &[u8] = &[0x55, 0x04, 0x0a];
/// 2.5.29.15, .17, .19 and .37: key usage, other names, whether it may sign others, extended key usage.
const KEY_USAGE: &[u8] = &[0x55, 0x1d, 0x0f];
const NAMES: &[u8] = &[0x55, 0x1d, 0x11];
const CONSTRAINTS: &[u8] = &[0x55, 0x1d, 0x13];
const USAGES: &[u8] = &[0x55, 0x1d, 0x25];
/// For servers and for clients.
const USAGE: [&[u8]; 2] = [&[0x2b, 6, 1, 5, 5, 7, 3, 1], &[0x2b, 6, 1, 5, 5, 7, 3, 2]];
/// So many seconds before now a certificate is good already: clocks differ.
const EARLIER: i64 = 60 * 60;
/// The last second that a certificate can name.
const FOREVER: i64 = 253_402_300_799;

/// A certificate and its key, in PEM.
#[derive(Clone, Debug)]
pub struct IssuedCertificate {
    /// The certificate.
    pub certificate: String,
    /// Its key.
    pub key: String,
}

/// The subject and lifetime of a certificate to issue.
#[derive(Clone, Copy, Debug)]
pub struct CertificateParams<'a> {
    /// Its common name; may be empty.
    pub common_name: &'a str,
    /// Names and addresses of its host.
    pub hosts: &'a [String],
    /// How long it is good.
    pub good_for: Duration,
}

/// A newly generated certificate authority.
pub struct Issuer {
    name: Vec<u8>,
    key: EcdsaKeyPair,
    random: SystemRandom,
    /// Its own certificate, and its key.
    pub issued: IssuedCertificate,
}

/// A certificate that nobody stands behind but itself.
fn self_signed(wanted: CertificateParams<'_>) -> Result<IssuedCertificate, TlsSetupError> {
    let random = SystemRandom::new();
    let (key, pem) = new_key(&random)?;
    let name = name(wanted.common_name);
    let certificate = sign(&random, &key, &name, &name, &key, &extensions(wanted.hosts, false), wanted.good_for)?;
    Ok(IssuedCertificate { certificate, key: pem })
}

impl IssuedCertificate {
    /// Writes both into a folder, as `NAME.pem` and `NAME-key.pem`; the key only for its owner.
    pub fn write(&self, folder: &Path, name: &str) -> Result<Files, TlsSetupError> {
        self.write_as(folder, &format!("{name}.pem"), &format!("{name}-key.pem"))
    }

    fn write_as(&self, folder: &Path, certificate: &str, key: &str) -> Result<Files, TlsSetupError> {
        let failed = |path: &Path| {
            let path = path.to_owned();
            move |source| TlsSetupError::Write { path, source }
        };
        DirBuilder::new().recursive(true).mode(0o700).create(folder).map_err(failed(folder))?;
        for (name, text, mode) in [(certificate, &self.certificate, 0o644), (key, &self.key, 0o600)] {
            let path = folder.join(name);
            let file = OpenOptions::new().write(true).create(true).truncate(true).mode(mode).open(&path);
            file.and_then(|mut file| file.write_all(text.as_bytes())).map_err(failed(&path))?;
        }
        Ok(Files { certificate: folder.join(certificate), key: folder.join(key) })
    }
}

/// The certificate of its own making that a folder holds: `cert.pem` and `key.pem`, as in etcd. Where there is none, or it is good no more, one is made.
pub fn keep_self_signed(folder: &Path, wanted: CertificateParams<'_>) -> Result<Files, TlsSetupError> {
    let files = Files { certificate: folder.join("cert.pem"), key: folder.join("key.pem") };
    let settings = Settings { own: Some(files.clone()), ..Settings::default() };
    let known = LoadedTlsFiles::of_server(&settings).and_then(|known| known.own());
    // Go's have keys that cannot be used here.
    let is_good = |known: &CertifiedKey| Certificate::parse(&known.cert[0]).is_some_and(|own| own.validity.holds(unix_seconds()));
    let good = known.is_ok_and(|known| known.is_some_and(|known| is_good(&known)));
    if good { Ok(files) } else { self_signed(wanted)?.write_as(folder, "cert.pem", "key.pem") }
}

impl Issuer {
    /// Makes one.
    pub fn new(common_name: &str, good_for: Duration) -> Result<Issuer, TlsSetupError> {
        let random = SystemRandom::new();
        let (key, pem) = new_key(&random)?;
        let name = name(common_name);
        let certificate = sign(&random, &key, &name, &name, &key, &extensions(&[], true), good_for)?;
        Ok(Issuer { name, key, random, issued: IssuedCertificate { certificate, key: pem } })
    }

    /// Makes a certificate for servers and clients.
    pub fn issue(&self, wanted: CertificateParams<'_>) -> Result<IssuedCertificate, TlsSetupError> {
        let (key, pem) = new_key(&self.random)?;
        let (subject, more) = (name(wanted.common_name), extensions(wanted.hosts, false));
        let certificate = sign(&self.random, &self.key, &self.name, &subject, &key, &more, wanted.good_for)?;
        Ok(IssuedCertificate { certificate, key: pem })
    }
}

fn new_key(random: &SystemRandom) -> Result<(EcdsaKeyPair, String), TlsSetupError> {
    let written = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, random)?;
    let key =
        EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, written.as_ref(), random).map_err(|_| TlsSetupError::Random)?;
    Ok((key, pem("PRIVATE KEY", written.as_ref())))
}

/// Of a subject or an issuer.
fn name(common: &str) -> Vec<u8> {
    let part = |id: &[u8], text: &str| group(SET, &[group(SEQUENCE, &[element(OID, id), element(UTF8, text.as_bytes())])]);
    let common = (!common.is_empty()).then(|| part(COMMON_NAME, common));
    group(SEQUENCE, &[part(ORGANIZATION, "quorate"), common.unwrap_or_default()])
}

fn extensions(hosts: &[String], authority: bool) -> Vec<u8> {
    let extension = |id: &[u8], critical: bool, value: Vec<u8>| {
        let critical = if critical { element(BOOLEAN, &[0xff]) } else { Vec::new() };
        group(SEQUENCE, &[element(OID, id), critical, element(OCTET_STRING, &value)])
    };
    // Bits from the left, and how many are not used: digitalSignature; keyCertSign and cRLSign.
    let (uses, may_sign) = if authority { ([1, 0x06], element(BOOLEAN, &[0xff])) } else { ([7, 0x80], Vec::new()) };
    let mut all =
        vec![extension(KEY_USAGE, true, element(BIT_STRING, &uses)), extension(CONSTRAINTS, true, group(SEQUENCE, &[may_sign]))];
    if !authority {
        all.push(extension(USAGES, false, group(SEQUENCE, &USAGE.map(|usage| element(OID, usage)))));
    }
    let names: Vec<Vec<u8>> = hosts.iter().map(|host| general_name(host)).collect();
    if !names.is_empty() {
        all.push(extension(NAMES, false, group(SEQUENCE, &names)));
    }
    group(SEQUENCE, &all)
}

fn general_name(host: &str) -> Vec<u8> {
    match host.parse() {
        Ok(IpAddr::V4(address)) => element(0x87, &address.octets()),
        Ok(IpAddr::V6(address)) => element(0x87, &address.octets()),
        Err(_) => element(0x82, host.as_bytes()),
    }
}

fn sign(
    random: &SystemRandom,
    by: &EcdsaKeyPair,
    issuer: &[u8],
    subject: &[u8],
    key: &EcdsaKeyPair,
    extensions: &[u8],
    good_for: Duration,
) -> Result<String, TlsSetupError> {
    let mut serial = [0; 16];
    random.fill(&mut serial)?;
    // A number above zero that has sixteen bytes.
    serial[0] = serial[0] & 0x7f | 0x40;
    let until = unix_seconds().saturating_add(i64::try_from(good_for.as_secs()).unwrap_or(FOREVER)).min(FOREVER);
    let validity = group(SEQUENCE, &[time(unix_seconds() - EARLIER), time(until)]);
    let how = group(SEQUENCE, &[element(OID, SIGNED_SO)]);
    let point = [&[0][..], key.public_key().as_ref()].concat();
    let key = group(SEQUENCE, &[group(SEQUENCE, &[element(OID, CURVE), element(OID, P256)]), element(BIT_STRING, &point)]);
    let signed = group(
        SEQUENCE,
        &[
            element(0xa0, &element(INTEGER, &[2])), // version 3
            element(INTEGER, &serial),
            how.clone(),
            issuer.to_vec(),
            validity,
            subject.to_vec(),
            key,
            element(0xa3, extensions),
        ],
    );
    let signature = by.sign(random, &signed)?;
    let signature = [&[0][..], signature.as_ref()].concat();
    Ok(pem("CERTIFICATE", &group(SEQUENCE, &[signed, how, element(BIT_STRING, &signature)])))
}

fn pem(kind: &str, bytes: &[u8]) -> String {
    let text = STANDARD.encode(bytes);
    let mut pem = format!("-----BEGIN {kind}-----\n");
    for line in text.as_bytes().chunks(64) {
        let _ = writeln!(pem, "{}", String::from_utf8_lossy(line));
    }
    pem + &format!("-----END {kind}-----\n")
}

#[cfg(test)]
mod tests {
    use super::super::authorities::Authorities;
    use super::super::certificate::CertificateUsage;
    use super::super::material::LoadedFile;
    use super::*;
    use rustls::pki_types::pem::PemObject;
    use rustls::pki_types::{CertificateDer, UnixTime};

    /// webpki takes any certificate that it is given for an authority's.
    #[test]
    fn who_is_trusted_without_being_an_authority_speaks_for_himself_alone() {
        let random = SystemRandom::new();
        let [(alice, _), (other, _)] = [new_key(&random).unwrap(), new_key(&random).unwrap()];
        let issue = |subject: &str, key, is_authority| {
            let more = extensions(&[], is_authority);
            sign(&random, &alice, &name("alice"), &name(subject), key, &more, Duration::from_secs(60)).unwrap()
        };
        let forged = issue("root", &other, false);
        for is_authority in [false, true] {
            let own = issue("alice", &alice, is_authority);
            let authorities = Authorities::of(Some(&LoadedFile::text("ca.pem", &own))).unwrap();
            let vouches = |text: &str| {
                let certificate = CertificateDer::from_pem_slice(text.as_bytes()).unwrap();
                let algorithms = Settings::default().protocol.provider().signature_verification_algorithms;
                authorities.vouch(&certificate, &[], CertificateUsage::Client, UnixTime::now(), &algorithms).is_ok()
            };
            assert_eq!((vouches(&own), vouches(&forged)), (true, is_authority));
        }
    }
}
