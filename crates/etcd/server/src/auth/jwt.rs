//! JSON Web Tokens (RFC 7519). A token carries the user name, and is signed with a key shared by all members (etcd: jwt.go,
//! options.go).

use super::error::TokenOptionError;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{
    self as sign, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair, RsaEncoding, RsaKeyPair, UnparsedPublicKey,
    VerificationAlgorithm,
};
use serde::Serialize;
use std::collections::HashMap;
use std::fmt;
use std::sync::Mutex;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use token::{Header, ParsedClaims};

mod token;

/// Maximum number of cached verified tokens. Clients send the same token with every request.
const CACHED_TOKENS_MAX: usize = 4096;

/// The algorithm that signs and verifies tokens.
#[derive(Clone, Copy)]
enum SigningMethod {
    Hmac(hmac::Algorithm),
    Rsa(&'static dyn RsaEncoding, &'static dyn VerificationAlgorithm),
    Ecdsa(&'static EcdsaSigningAlgorithm, &'static dyn VerificationAlgorithm),
    Ed25519,
}

impl SigningMethod {
    fn from_name(name: &str) -> Option<SigningMethod> {
        Some(match name {
            "HS256" => SigningMethod::Hmac(hmac::HMAC_SHA256),
            "HS384" => SigningMethod::Hmac(hmac::HMAC_SHA384),
            "HS512" => SigningMethod::Hmac(hmac::HMAC_SHA512),
            "RS256" => SigningMethod::Rsa(&sign::RSA_PKCS1_SHA256, &sign::RSA_PKCS1_2048_8192_SHA256),
            "RS384" => SigningMethod::Rsa(&sign::RSA_PKCS1_SHA384, &sign::RSA_PKCS1_2048_8192_SHA384),
            "RS512" => SigningMethod::Rsa(&sign::RSA_PKCS1_SHA512, &sign::RSA_PKCS1_2048_8192_SHA512),
            "PS256" => SigningMethod::Rsa(&sign::RSA_PSS_SHA256, &sign::RSA_PSS_2048_8192_SHA256),
            "PS384" => SigningMethod::Rsa(&sign::RSA_PSS_SHA384, &sign::RSA_PSS_2048_8192_SHA384),
            "PS512" => SigningMethod::Rsa(&sign::RSA_PSS_SHA512, &sign::RSA_PSS_2048_8192_SHA512),
            "ES256" => SigningMethod::Ecdsa(&sign::ECDSA_P256_SHA256_FIXED_SIGNING, &sign::ECDSA_P256_SHA256_FIXED),
            "ES384" => SigningMethod::Ecdsa(&sign::ECDSA_P384_SHA384_FIXED_SIGNING, &sign::ECDSA_P384_SHA384_FIXED),
            "EdDSA" => SigningMethod::Ed25519,
            _ => return None,
        })
    }
}

/// The key that signs tokens.
enum Signer {
    Hmac(hmac::Key),
    Rsa(Box<RsaKeyPair>, &'static dyn RsaEncoding),
    Ecdsa(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

/// The key that verifies signatures.
enum Verifier {
    Hmac(hmac::Key),
    Public(UnparsedPublicKey<Vec<u8>>),
}

/// Signs and verifies tokens.
pub struct JwtKeys {
    method: String,
    /// `None` if only the public key is configured, in which case this member cannot issue tokens.
    signer: Option<Signer>,
    verifier: Verifier,
    ttl: Duration,
    /// Cached claims of tokens with a verified signature.
    verified: Mutex<HashMap<String, ParsedClaims>>,
}

/// The claims written into a token.
#[derive(Serialize)]
struct ClaimsToSign<'a> {
    exp: u64,
    revision: u64,
    username: &'a str,
}

impl JwtKeys {
    /// Parses the contents of the key files. HMAC uses only `private`, as the raw secret.
    pub(super) fn new(
        method: &str,
        public: Option<&[u8]>,
        private: Option<&[u8]>,
        ttl: Duration,
    ) -> Result<JwtKeys, TokenOptionError> {
        let signing_method = SigningMethod::from_name(method).ok_or_else(|| TokenOptionError::Method(method.to_owned()))?;
        let (signer, verifier) = match signing_method {
            SigningMethod::Hmac(algorithm) => {
                let key = private.filter(|key| !key.is_empty()).ok_or(TokenOptionError::NoKey("priv-key"))?;
                let key = hmac::Key::new(algorithm, key);
                (Some(Signer::Hmac(key.clone())), Verifier::Hmac(key))
            }
            _ => {
                let signer = private
                    .map(|file| signer(signing_method, file).ok_or_else(|| invalid_key("priv-key", method)))
                    .transpose()?;
                let public = public
                    .map(|file| public_key(signing_method, file).ok_or_else(|| invalid_key("pub-key", method)))
                    .transpose()?;
                let derived_public = signer.as_ref().map(Signer::public_key);
                if let (Some(derived), Some(configured)) = (&derived_public, &public)
                    && derived != configured
                {
                    return Err(TokenOptionError::KeyMismatch);
                }
                let key = derived_public.or(public).ok_or(TokenOptionError::NoKey("priv-key or pub-key"))?;
                let algorithm: &'static dyn VerificationAlgorithm = match signing_method {
                    SigningMethod::Rsa(_, algorithm) | SigningMethod::Ecdsa(_, algorithm) => algorithm,
                    SigningMethod::Ed25519 | SigningMethod::Hmac(_) => &sign::ED25519,
                };
                (signer, Verifier::Public(UnparsedPublicKey::new(algorithm, key)))
            }
        };
        Ok(JwtKeys { method: method.to_owned(), signer, verifier, ttl, verified: Mutex::default() })
    }

    /// Issues a token for an authenticated user. The error text is etcd's.
    pub(super) fn token(&self, user: &str, revision: u64) -> Result<String, &'static str> {
        let signer = self.signer.as_ref().ok_or("auth: token signing attempted with verify-only key")?;
        let exp = (now() + self.ttl.as_secs_f64()) as u64;
        let header = Header { alg: self.method.clone(), typ: "JWT".to_owned() };
        let mut token = format!("{}.{}", encode(&header), encode(&ClaimsToSign { exp, revision, username: user }));
        let signature = signer.sign(token.as_bytes()).ok_or("quorate: the token could not be signed")?;
        token.push('.');
        URL_SAFE_NO_PAD.encode_string(signature, &mut token);
        Ok(token)
    }

    /// Returns the user and auth revision of a valid token.
    pub(super) fn user_of(&self, token: &str) -> Option<(Bytes, u64)> {
        let now = now();
        let cached = self.verified.lock().expect("lock is not poisoned").get(token).cloned();
        let claims = match cached {
            Some(claims) => claims,
            None => {
                let claims = self.verify(token)?;
                let mut verified = self.verified.lock().expect("lock is not poisoned");
                if verified.len() >= CACHED_TOKENS_MAX {
                    verified.clear();
                }
                verified.insert(token.to_owned(), claims.clone());
                claims
            }
        };
        claims.is_valid_at(now).then(|| (claims.username.into(), claims.revision as u64))
    }

    fn verify(&self, token: &str) -> Option<ParsedClaims> {
        token::parse(token, &self.method, |message, signature| match &self.verifier {
            Verifier::Hmac(key) => hmac::verify(key, message, signature).is_ok(),
            Verifier::Public(key) => key.verify(message, signature).is_ok(),
        })
    }
}

impl Signer {
    fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        let random = SystemRandom::new();
        Some(match self {
            Signer::Hmac(key) => hmac::sign(key, message).as_ref().to_vec(),
            Signer::Rsa(pair, encoding) => {
                let mut signature = vec![0; pair.public().modulus_len()];
                pair.sign(*encoding, &random, message, &mut signature).ok()?;
                signature
            }
            Signer::Ecdsa(pair) => pair.sign(&random, message).ok()?.as_ref().to_vec(),
            Signer::Ed25519(pair) => pair.sign(message).as_ref().to_vec(),
        })
    }

    fn public_key(&self) -> Vec<u8> {
        match self {
            Signer::Hmac(_) => Vec::new(),
            Signer::Rsa(pair, _) => pair.public_key().as_ref().to_vec(),
            Signer::Ecdsa(pair) => pair.public_key().as_ref().to_vec(),
            Signer::Ed25519(pair) => pair.public_key().as_ref().to_vec(),
        }
    }
}

fn signer(signing_method: SigningMethod, file: &[u8]) -> Option<Signer> {
    let key = tls::private_key_as_pkcs8(file)?;
    match signing_method {
        SigningMethod::Rsa(encoding, _) => Some(Signer::Rsa(Box::new(RsaKeyPair::from_pkcs8(&key).ok()?), encoding)),
        SigningMethod::Ecdsa(algorithm, _) => {
            EcdsaKeyPair::from_pkcs8(algorithm, &key, &SystemRandom::new()).ok().map(Signer::Ecdsa)
        }
        SigningMethod::Ed25519 => Ed25519KeyPair::from_pkcs8_maybe_unchecked(&key).ok().map(Signer::Ed25519),
        SigningMethod::Hmac(_) => None,
    }
}

/// Extracts the raw public key. Only its shape is checked here; a key of the wrong type fails at verification.
fn public_key(signing_method: SigningMethod, file: &[u8]) -> Option<Vec<u8>> {
    let key = tls::public_key_bits(file)?;
    // An uncompressed P-256 or P-384 point, an Ed25519 point, or a DER-encoded RSA modulus and exponent.
    let has_valid_shape = match signing_method {
        SigningMethod::Ecdsa(..) => matches!((key.len(), key.first()), (65 | 97, Some(4))),
        SigningMethod::Ed25519 => key.len() == 32,
        SigningMethod::Rsa(..) => key.len() > 97,
        SigningMethod::Hmac(_) => false,
    };
    has_valid_shape.then_some(key)
}

fn invalid_key(option: &'static str, method: &str) -> TokenOptionError {
    TokenOptionError::InvalidKey { option, method: method.to_owned() }
}

fn encode(part: &impl Serialize) -> String {
    URL_SAFE_NO_PAD.encode(serde_json::to_vec(part).expect("header and claims are serializable"))
}

fn now() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64()
}

/// Omits the keys.
impl fmt::Debug for JwtKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JwtKeys").field("method", &self.method).field("ttl", &self.ttl).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
