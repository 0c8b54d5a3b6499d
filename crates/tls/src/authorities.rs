//! Trusted certificate authorities, and verification against them.
//!
//! webpki judges chains. Beside that there is what Go takes, and webpki does not: a certificate of version 1, as OpenSSL makes it of a request; one
//! that could itself sign others; and one that is its own authority. Those are taken if an authority has signed them with its own hand, or is them.

use super::certificate::{Certificate, CertificateUsage, PublicKey, Validity};
use super::error::TlsSetupError;
use super::material::LoadedFile;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use rustls::{CertificateError, DistinguishedName, Error, OtherError};
use std::borrow::Cow;
use std::sync::Arc;
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert};

/// The trusted certificate authorities.
#[derive(Debug, Default)]
pub(crate) struct Authorities {
    anchors: Vec<TrustAnchor<'static>>,
    /// Of each, the certificate itself and when it is good.
    known: Vec<(CertificateDer<'static>, Validity)>,
    /// Certificates that may not sign others. Each speaks for itself alone.
    single: Vec<(CertificateDer<'static>, Validity)>,
}

impl Authorities {
    pub(crate) fn of(file: Option<&LoadedFile>) -> Result<Authorities, TlsSetupError> {
        let mut authorities = Authorities::default();
        let Some(file) = file else { return Ok(authorities) };
        for certificate in file.trusted()? {
            let Some(Certificate { validity, .. }) = Certificate::parse(&certificate) else { continue };
            // webpki takes whatever it is given for an authority.
            let may_sign = Certificate::parse(&certificate).is_some_and(|read| read.may_sign());
            match anchor_from_trusted_cert(&certificate).map(|anchor| anchor.to_owned()) {
                Ok(anchor) if may_sign => {
                    authorities.anchors.push(anchor);
                    authorities.known.push((certificate, validity));
                }
                _ => authorities.single.push((certificate, validity)),
            }
        }
        Ok(authorities)
    }

    /// The authorities' names. A client uses them to choose its certificate.
    pub(crate) fn names(&self) -> Vec<DistinguishedName> {
        let single = self.single.iter().filter_map(|(single, _)| Some(Certificate::parse(single)?.subject));
        self.anchors.iter().map(|anchor| &anchor.subject[..]).chain(single).map(DistinguishedName::in_sequence).collect()
    }

    /// Whether one of them stands behind a certificate, which came with others that may lead there.
    pub(crate) fn vouch(
        &self,
        bytes: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        usage: CertificateUsage,
        now: UnixTime,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<(), Error> {
        let moment = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        let purpose = match usage {
            CertificateUsage::Server => KeyUsage::server_auth(),
            CertificateUsage::Client => KeyUsage::client_auth(),
        };
        let anchors = self.anchors_at(moment);
        let judged = EndEntityCert::try_from(bytes).and_then(|certificate| {
            certificate.verify_for_usage(algorithms.all, &anchors, between, now, purpose, None, None).map(drop)
        });
        match judged {
            Ok(()) => Ok(()),
            Err(error) if self.vouch_directly(bytes, usage, moment, algorithms) => {
                tracing::trace!(%error, "a certificate that Go takes, too");
                Ok(())
            }
            Err(error) => Err(Error::InvalidCertificate(in_rustls_words(error))),
        }
    }

    fn vouch_directly(
        &self,
        bytes: &CertificateDer<'_>,
        usage: CertificateUsage,
        now: i64,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> bool {
        let Some(certificate) = Certificate::parse(bytes) else { return false };
        if !certificate.validity.holds(now) || !certificate.is_for(usage) {
            return false;
        }
        let mut good = self.known.iter().zip(&self.anchors).filter(|((_, validity), _)| validity.holds(now));
        self.known.iter().chain(&self.single).any(|(known, _)| known == bytes)
            || good.any(|(_, anchor)| *anchor.subject == *certificate.issuer && has_signed(anchor, &certificate, algorithms))
    }

    /// Those that are good now: webpki does not ask how old an authority is, and Go does.
    fn anchors_at(&self, now: i64) -> Cow<'_, [TrustAnchor<'static>]> {
        if self.known.iter().all(|(_, validity)| validity.holds(now)) {
            return Cow::Borrowed(&self.anchors);
        }
        let good = self.known.iter().zip(&self.anchors).filter(|((_, validity), _)| validity.holds(now));
        Cow::Owned(good.map(|(_, anchor)| anchor.clone()).collect())
    }
}

fn has_signed(authority: &TrustAnchor<'_>, certificate: &Certificate<'_>, algorithms: &WebPkiSupportedAlgorithms) -> bool {
    // An authority that may speak for some names only does not do so without webpki.
    let Some(key) = PublicKey::of_parts(&authority.subject_public_key_info).filter(|_| authority.name_constraints.is_none())
    else {
        return false;
    };
    algorithms.all.iter().any(|algorithm| {
        *algorithm.signature_alg_id() == *certificate.algorithm
            && *algorithm.public_key_alg_id() == *key.algorithm
            && algorithm.verify_signature(key.bits, certificate.signed, certificate.signature).is_ok()
    })
}

fn in_rustls_words(error: webpki::Error) -> CertificateError {
    match error {
        webpki::Error::CertExpired { time, not_after } => CertificateError::ExpiredContext { time, not_after },
        webpki::Error::CertNotValidYet { time, not_before } => CertificateError::NotValidYetContext { time, not_before },
        webpki::Error::UnknownIssuer => CertificateError::UnknownIssuer,
        // An authority that is only called like one that is trusted.
        webpki::Error::InvalidSignatureForPublicKey | webpki::Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            CertificateError::UnknownIssuer
        }
        webpki::Error::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        // Nobody has signed it whose word is taken, or it would have been taken above.
        webpki::Error::UnsupportedCertVersion | webpki::Error::CaUsedAsEndEntity => CertificateError::UnknownIssuer,
        error => CertificateError::Other(OtherError(Arc::new(error))),
    }
}
