//! The key types and signature algorithms that Go and Java accept, excluding insecure ones.

use super::certificate::Certificate;
use super::policy::Policy;
use openssl::nid::Nid;
use openssl::pkey::Id;
use x509_parser::oid_registry::{OID_NIST_HASH_SHA256, OID_NIST_HASH_SHA384, OID_NIST_HASH_SHA512};
use x509_parser::signature_algorithm::SignatureAlgorithm;

const CURVES: [Nid; 3] = [Nid::X9_62_PRIME256V1, Nid::SECP384R1, Nid::SECP521R1];
/// The first byte of an uncompressed curve point (SEC 1 §2.3.3). Go and Java read no other form.
const UNCOMPRESSED: u8 = 4;

/// A key or a signature that is not accepted. The message completes the sentence "the certificate
/// …".
#[derive(Debug, thiserror::Error)]
pub(crate) enum AlgorithmError {
    #[error(
        "has an unsupported key; use RSA with 2048 to 8192 bits, ECDSA with P-256, P-384 or P-521, \
         or Ed25519"
    )]
    UnsupportedKey,
    #[error("has an RSA key of {bits} bits, which is too weak; reissue it with at least 2048")]
    WeakRsaKey { bits: u32 },
    #[error("is signed with {0}, which is insecure; reissue it with SHA-256")]
    InsecureDigest(&'static str),
    #[error("has an unsupported signature algorithm or parameters ({0}); reissue it with SHA-256")]
    UnsupportedSignature(String),
}

pub(crate) fn check_key(certificate: &Certificate, policy: Policy) -> Result<(), AlgorithmError> {
    let key = certificate.x509.public_key().map_err(|_| AlgorithmError::UnsupportedKey)?;
    let is_supported = match (key.id(), policy) {
        (Id::RSA | Id::RSA_PSS, _) if key.bits() < 2048 => {
            return Err(AlgorithmError::WeakRsaKey { bits: key.bits() });
        }
        (Id::RSA, _) | (Id::RSA_PSS, Policy::Java) => key.bits() <= 8192,
        (Id::EC, _) => {
            let fields = certificate.fields();
            let info = fields.public_key();
            key.ec_key()
                .ok()
                .and_then(|key| key.group().curve_name())
                .is_some_and(|curve| CURVES.contains(&curve))
                && info.algorithm.parameters().is_some_and(|curve| curve.as_oid().is_ok())
                && info.subject_public_key.data.first() == Some(&UNCOMPRESSED)
        }
        (Id::ED25519, _) => true,
        _ => false,
    };
    if is_supported { Ok(()) } else { Err(AlgorithmError::UnsupportedKey) }
}

pub(crate) fn check_signature(
    certificate: &Certificate,
    policy: Policy,
) -> Result<(), AlgorithmError> {
    let algorithm = certificate.x509.signature_algorithm().object();
    let is_supported =
        match algorithm.nid().signature_algorithms().map(|parts| (parts.digest, parts.pkey)) {
            Some((Nid::SHA1, _)) => return Err(AlgorithmError::InsecureDigest("SHA-1")),
            Some((Nid::MD5, _)) => return Err(AlgorithmError::InsecureDigest("MD5")),
            Some((Nid::SHA256 | Nid::SHA384 | Nid::SHA512, _)) => true,
            Some((_, Nid::RSASSAPSS)) => has_supported_pss_parameters(certificate, policy),
            Some((_, key)) => Id::from_raw(key.as_raw()) == Id::ED25519,
            None => false,
        };
    if is_supported {
        return Ok(());
    }
    Err(AlgorithmError::UnsupportedSignature(algorithm.to_string()))
}

/// Go requires one hash function throughout, and a salt of its length (crypto/x509:
/// `getSignatureAlgorithmFromAI`).
fn has_supported_pss_parameters(certificate: &Certificate, policy: Policy) -> bool {
    let fields = certificate.fields();
    let Ok(SignatureAlgorithm::RSASSA_PSS(parameters)) =
        SignatureAlgorithm::try_from(&fields.signature_algorithm)
    else {
        return false;
    };
    [(OID_NIST_HASH_SHA256, 32), (OID_NIST_HASH_SHA384, 48), (OID_NIST_HASH_SHA512, 64)].iter().any(
        |(hash, length)| {
            let is_uniform = parameters.salt_length() == *length
                && parameters.mask_gen_algorithm().is_ok_and(|mask| mask.hash == *hash);
            parameters.hash_algorithm_oid() == hash && (is_uniform || policy == Policy::Java)
        },
    )
}
