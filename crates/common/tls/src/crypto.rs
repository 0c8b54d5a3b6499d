//! Hashes, random bytes and signatures for uses other than TLS, so that the binary needs only one
//! cryptography library.

use crate::pem;
use openssl::bn::BigNum;
use openssl::ecdsa::EcdsaSig;
use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::nid::Nid;
use openssl::pkey::{HasPublic, Id, PKey, PKeyRef, Private, Public};
use openssl::rsa::Padding;
use openssl::sign::{RsaPssSaltlen, Signer, Verifier};

pub use openssl::sha::{Sha256, sha256};

/// Go rejects shorter keys too (crypto/rsa).
const RSA_BITS_MIN: u32 = 1024;

/// Returns bytes from the system's generator. Unlike OpenSSL's, it needs no initialization.
///
/// # Panics
///
/// If the system has no generator.
pub fn random_bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("the system RNG is available");
    bytes
}

/// Compares in a time that does not depend on the contents.
pub fn secrets_match(one: &[u8], other: &[u8]) -> bool {
    one.len() == other.len() && openssl::memcmp::eq(one, other)
}

/// A SHA-2 function.
#[derive(Clone, Copy, Debug)]
pub enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

impl Hash {
    /// Computes the HMAC (RFC 2104) of `message`.
    pub fn hmac(self, secret: &[u8], message: &[u8]) -> Result<Vec<u8>, ErrorStack> {
        Signer::new(self.digest(), &*PKey::hmac(secret)?)?.sign_oneshot_to_vec(message)
    }

    fn digest(self) -> MessageDigest {
        match self {
            Hash::Sha256 => MessageDigest::sha256(),
            Hash::Sha384 => MessageDigest::sha384(),
            Hash::Sha512 => MessageDigest::sha512(),
        }
    }

    /// The curve that ECDSA pairs with this hash, and the length of its integers in bytes (RFC 7518
    /// §3.4).
    fn curve(self) -> (Nid, u8) {
        match self {
            Hash::Sha256 => (Nid::X9_62_PRIME256V1, 32),
            Hash::Sha384 => (Nid::SECP384R1, 48),
            Hash::Sha512 => (Nid::SECP521R1, 66),
        }
    }
}

/// A public-key signature scheme, with the signature format of RFC 7518 §3.
#[derive(Clone, Copy, Debug)]
pub enum Scheme {
    Rsa(Hash),
    RsaPss(Hash),
    Ecdsa(Hash),
    Ed25519,
}

impl Scheme {
    fn accepts(self, key: &PKeyRef<impl HasPublic>) -> bool {
        match self {
            Scheme::Rsa(_) | Scheme::RsaPss(_) => key.id() == Id::RSA && key.bits() >= RSA_BITS_MIN,
            Scheme::Ecdsa(hash) => {
                key.ec_key().is_ok_and(|key| key.group().curve_name() == Some(hash.curve().0))
            }
            Scheme::Ed25519 => key.id() == Id::ED25519,
        }
    }
}

/// A private key that fits its scheme.
pub struct SigningKey {
    scheme: Scheme,
    key: PKey<Private>,
}

impl SigningKey {
    /// Returns `None` unless the file has an unencrypted key for `scheme`.
    pub fn from_pem(scheme: Scheme, file: &[u8]) -> Option<SigningKey> {
        let key = SigningKey {
            scheme,
            key: pem::private_key(file, "").ok().filter(|key| scheme.accepts(key))?,
        };
        // OpenSSL does not check that the file's public and private parts belong together.
        key.verifying_key().ok()?.verifies(b"check", &key.sign(b"check").ok()?).then_some(key)
    }

    pub fn verifying_key(&self) -> Result<VerifyingKey, ErrorStack> {
        Ok(VerifyingKey {
            scheme: self.scheme,
            key: PKey::public_key_from_der(&self.key.public_key_to_der()?)?,
        })
    }

    pub fn sign(&self, message: &[u8]) -> Result<Vec<u8>, ErrorStack> {
        let mut signer = match self.scheme {
            Scheme::Rsa(hash) | Scheme::RsaPss(hash) | Scheme::Ecdsa(hash) => {
                Signer::new(hash.digest(), &self.key)?
            }
            Scheme::Ed25519 => Signer::new_without_digest(&self.key)?,
        };
        if let Scheme::RsaPss(_) = self.scheme {
            signer.set_rsa_padding(Padding::PKCS1_PSS)?;
            signer.set_rsa_pss_saltlen(RsaPssSaltlen::DIGEST_LENGTH)?;
        }
        let signature = signer.sign_oneshot_to_vec(message)?;
        let Scheme::Ecdsa(hash) = self.scheme else { return Ok(signature) };
        let pair = EcdsaSig::from_der(&signature)?;
        let length = i32::from(hash.curve().1);
        Ok([pair.r().to_vec_padded(length)?, pair.s().to_vec_padded(length)?].concat())
    }
}

/// A public key that fits its scheme.
pub struct VerifyingKey {
    scheme: Scheme,
    key: PKey<Public>,
}

impl VerifyingKey {
    /// Returns `None` unless the file has a public key or a certificate for `scheme`.
    pub fn from_pem(scheme: Scheme, file: &[u8]) -> Option<VerifyingKey> {
        pem::public_key(file)
            .filter(|key| scheme.accepts(key))
            .map(|key| VerifyingKey { scheme, key })
    }

    pub fn is_same_key(&self, other: &VerifyingKey) -> bool {
        self.key.public_eq(&other.key)
    }

    pub fn verifies(&self, message: &[u8], signature: &[u8]) -> bool {
        self.verify(message, signature).unwrap_or(false)
    }

    fn verify(&self, message: &[u8], signature: &[u8]) -> Result<bool, ErrorStack> {
        let mut verifier = match self.scheme {
            Scheme::Rsa(hash) | Scheme::RsaPss(hash) | Scheme::Ecdsa(hash) => {
                Verifier::new(hash.digest(), &self.key)?
            }
            Scheme::Ed25519 => Verifier::new_without_digest(&self.key)?,
        };
        // Like Go, OpenSSL detects the length of the salt.
        if let Scheme::RsaPss(_) = self.scheme {
            verifier.set_rsa_padding(Padding::PKCS1_PSS)?;
        }
        let Scheme::Ecdsa(hash) = self.scheme else {
            return verifier.verify_oneshot(signature, message);
        };
        if signature.len() != 2 * usize::from(hash.curve().1) {
            return Ok(false);
        }
        let (r, s) = signature.split_at(signature.len() / 2);
        let pair =
            EcdsaSig::from_private_components(BigNum::from_slice(r)?, BigNum::from_slice(s)?)?;
        verifier.verify_oneshot(&pair.to_der()?, message)
    }
}
