//! Verifies the peer's certificate. rustls calls these verifiers during a handshake.

use super::allowed;
use super::authorities::Authorities;
use super::certificate::{Certificate, CertificateUsage};
use super::error::TlsSetupError;
use super::material::LoadedTlsFiles;
use super::revoked::RevocationList;
use super::settings::{AllowedNames, Settings};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme};
use std::fmt;
use std::sync::Arc;
use webpki::EndEntityCert;

/// Verifies client certificates.
#[derive(Debug)]
pub(crate) struct ClientVerifier {
    judge: ChainVerifier,
    names: Vec<DistinguishedName>,
    /// Who has none is let in.
    is_optional: bool,
}

/// Verifies server certificates.
#[derive(Debug)]
pub(crate) struct ServerVerifier {
    judge: ChainVerifier,
    /// Accept any server certificate.
    any: bool,
    /// Wherever it is.
    any_host: bool,
}

#[derive(Debug)]
struct ChainVerifier {
    authorities: Authorities,
    revoked: RevocationList,
    allowed: AllowedNames,
    algorithms: WebPkiSupportedAlgorithms,
}

/// The error for a certificate that is valid but not allowed.
#[derive(Debug)]
struct NotAllowed(String);

impl fmt::Display for NotAllowed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for NotAllowed {}

impl ChainVerifier {
    fn new(settings: &Settings, material: &LoadedTlsFiles, provider: &CryptoProvider) -> Result<ChainVerifier, TlsSetupError> {
        Ok(ChainVerifier {
            authorities: Authorities::of(material.authorities.as_ref())?,
            revoked: material.revoked.as_ref().map(RevocationList::of).transpose()?.unwrap_or_default(),
            allowed: settings.allowed.clone(),
            algorithms: provider.signature_verification_algorithms,
        })
    }

    fn judge(
        &self,
        shown: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        usage: CertificateUsage,
        now: UnixTime,
    ) -> Result<(), Error> {
        self.authorities.vouch(shown, between, usage, now, &self.algorithms)?;
        let certificate = Certificate::parse(shown).ok_or(CertificateError::BadEncoding)?;
        if self.allowed.lets_in(shown, &certificate) {
            let all = [shown].into_iter().chain(between);
            let revoked = all.filter_map(|shown| Certificate::parse(shown)).any(|shown| self.revoked.names(&shown));
            return if revoked { Err(CertificateError::Revoked.into()) } else { Ok(()) };
        }
        let (name, (hosts, addresses)) = (certificate.common_name().unwrap_or_default(), certificate.hosts());
        Err(not_allowed(format!(
            "client certificate authentication failed: its certificate is good, but its common name {name:?} and its hosts {hosts:?} \
             {addresses:?} have none of {}",
            allowed::in_words(&self.allowed)
        )))
    }

    /// Verifies the handshake signature, which proves that the peer has the certificate's private key.
    fn signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
        standard: fn(
            &[u8],
            &CertificateDer<'_>,
            &DigitallySignedStruct,
            &WebPkiSupportedAlgorithms,
        ) -> Result<HandshakeSignatureValid, Error>,
    ) -> Result<HandshakeSignatureValid, Error> {
        if EndEntityCert::try_from(shown).is_ok() {
            return standard(message, shown, signed, &self.algorithms);
        }
        // One of version 1: the same without webpki's reader.
        let key = Certificate::parse(shown).ok_or(CertificateError::BadEncoding)?.key;
        let known = self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
        let good = known.into_iter().flat_map(|(_, algorithms)| algorithms.iter()).any(|algorithm| {
            *algorithm.public_key_alg_id() == *key.algorithm
                && algorithm.verify_signature(key.bits, message, signed.signature()).is_ok()
        });
        if good { Ok(HandshakeSignatureValid::assertion()) } else { Err(CertificateError::BadSignature.into()) }
    }
}

fn not_allowed(why: String) -> Error {
    Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(NotAllowed(why)))))
}

impl ClientVerifier {
    pub(crate) fn new(
        settings: &Settings,
        material: &LoadedTlsFiles,
        provider: &CryptoProvider,
    ) -> Result<ClientVerifier, TlsSetupError> {
        let judge = ChainVerifier::new(settings, material, provider)?;
        let is_optional = settings.is_client_certificate_optional;
        Ok(ClientVerifier { names: judge.authorities.names(), judge, is_optional })
    }

    /// Judges what a client has shown, now or when it was here before.
    pub(crate) fn judge(&self, shown: &[CertificateDer<'_>], now: UnixTime) -> Result<(), Error> {
        let Some((own, between)) = shown.split_first() else { return Err(Error::NoCertificatesPresented) };
        self.judge.judge(own, between, CertificateUsage::Client, now)
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.names
    }

    fn client_auth_mandatory(&self) -> bool {
        !self.is_optional
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let shown: Vec<CertificateDer<'_>> = [own].into_iter().chain(between).cloned().collect();
        self.judge(&shown, now).map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.judge.signature(message, shown, signed, verify_tls12_signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.judge.signature(message, shown, signed, verify_tls13_signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.judge.algorithms.supported_schemes()
    }
}

impl ServerVerifier {
    pub(crate) fn new(
        settings: &Settings,
        material: &LoadedTlsFiles,
        provider: &CryptoProvider,
    ) -> Result<ServerVerifier, TlsSetupError> {
        Ok(ServerVerifier {
            judge: ChainVerifier::new(settings, material, provider)?,
            any: settings.trust_any_server,
            any_host: settings.is_any_host_good,
        })
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if !self.any {
            self.judge.judge(own, between, CertificateUsage::Server, now)?;
            // Go, too, looks for the name among the subject's other names alone.
            let named =
                self.any_host || EndEntityCert::try_from(own).is_ok_and(|own| own.verify_is_valid_for_subject_name(name).is_ok());
            if !named {
                let (hosts, addresses) = Certificate::parse(own).map(|own| own.hosts()).unwrap_or_default();
                let all: Vec<String> = hosts.into_iter().chain(addresses.iter().map(ToString::to_string)).collect();
                let all = if all.is_empty() {
                    "no host at all (it has no subject alternative names)".to_owned()
                } else {
                    all.join(", ")
                };
                return Err(not_allowed(format!("its certificate is for {all}, and not for {}", name.to_str())));
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        // If any certificate is accepted, checking that the server has its key proves nothing.
        if self.any {
            return Ok(HandshakeSignatureValid::assertion());
        }
        self.judge.signature(message, shown, signed, verify_tls12_signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if self.any {
            return Ok(HandshakeSignatureValid::assertion());
        }
        self.judge.signature(message, shown, signed, verify_tls13_signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let mut schemes = self.judge.algorithms.supported_schemes();
        if self.any {
            // Of this kind are the keys that Go etcd makes for itself (--auto-tls).
            schemes.push(SignatureScheme::ECDSA_NISTP521_SHA512);
        }
        schemes
    }
}
