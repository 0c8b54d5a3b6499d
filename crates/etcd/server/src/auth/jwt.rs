//! JSON Web Tokens (RFC 7519). A token carries the user name, and is signed with a key shared by
//! all members (etcd: jwt.go, options.go).
//!
//! The `jsonwebtoken` crate lacks ES512 and rejects small RSA keys, both of which etcd accepts.

use super::error::TokenOptionError;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use serde::Serialize;
use std::collections::HashMap;
use std::fmt;
use std::sync::Mutex;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tls::crypto::{Hash, Scheme, SigningKey, VerifyingKey, secrets_match};
use token::{Header, ParsedClaims};

mod token;

/// Maximum number of cached verified tokens. Clients send the same token with every request.
const CACHED_TOKENS_MAX: usize = 4096;

/// The keys for a signing method.
enum Keys {
    Secret(Hash, Vec<u8>),
    /// Without the private key, this member cannot issue tokens.
    Pair(Option<SigningKey>, VerifyingKey),
}

/// Signs and verifies tokens.
pub struct JwtKeys {
    method: String,
    keys: Keys,
    ttl: Duration,
    /// Cached claims of tokens with a verified signature.
    verified: Mutex<HashMap<String, ParsedClaims>>,
}

/// The claims written into a token.
#[derive(Serialize)]
struct ClaimsToSign<'a> {
    exp: u64,
    /// Quorate's extension, which Go etcd ignores.
    password_id: &'a str,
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
        let keys = Keys::new(method, public, private)?;
        Ok(JwtKeys { method: method.to_owned(), keys, ttl, verified: Mutex::default() })
    }

    /// Issues a token for an authenticated user. The error text is etcd's.
    pub(super) fn token(
        &self,
        user: &str,
        revision: u64,
        password_id: &str,
    ) -> Result<String, &'static str> {
        let exp = (now() + self.ttl.as_secs_f64()) as u64;
        let header = Header { alg: self.method.clone(), typ: "JWT".to_owned() };
        let mut token = format!(
            "{}.{}",
            encode(&header),
            encode(&ClaimsToSign { exp, password_id, revision, username: user })
        );
        let signature = self.keys.sign(token.as_bytes())?;
        token.push('.');
        URL_SAFE_NO_PAD.encode_string(signature, &mut token);
        Ok(token)
    }

    /// Returns the user and auth revision of a valid token.
    pub(super) fn user_of(&self, token: &str) -> Option<(Bytes, u64)> {
        self.valid_claims(token).map(|claims| (claims.username.into(), claims.revision as u64))
    }

    /// Identifies the password for which a valid token was issued. Go's tokens do not have that
    /// claim.
    pub(super) fn password_id_of(&self, token: &str) -> Option<String> {
        self.valid_claims(token)?.password_id
    }

    fn valid_claims(&self, token: &str) -> Option<ParsedClaims> {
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
        claims.is_valid_at(now).then_some(claims)
    }

    fn verify(&self, token: &str) -> Option<ParsedClaims> {
        token::parse(token, &self.method, |message, signature| {
            self.keys.verifies(message, signature)
        })
    }
}

impl Keys {
    fn new(
        method: &str,
        public: Option<&[u8]>,
        private: Option<&[u8]>,
    ) -> Result<Keys, TokenOptionError> {
        let hash = match method.get(2..) {
            Some("256") => Some(Hash::Sha256),
            Some("384") => Some(Hash::Sha384),
            Some("512") => Some(Hash::Sha512),
            _ => None,
        };
        let scheme = match (method.get(..2), hash) {
            (Some("HS"), Some(hash)) => {
                let secret = private
                    .filter(|secret| !secret.is_empty())
                    .ok_or(TokenOptionError::NoKey("priv-key"))?;
                return Ok(Keys::Secret(hash, secret.to_vec()));
            }
            (Some("RS"), Some(hash)) => Scheme::Rsa(hash),
            (Some("PS"), Some(hash)) => Scheme::RsaPss(hash),
            (Some("ES"), Some(hash)) => Scheme::Ecdsa(hash),
            _ if method == "EdDSA" => Scheme::Ed25519,
            _ => return Err(TokenOptionError::Method(method.to_owned())),
        };

        let bad_private = || invalid_key("priv-key", method);
        let private = private
            .map(|file| SigningKey::from_pem(scheme, file).ok_or_else(bad_private))
            .transpose()?;
        let derived = private
            .as_ref()
            .map(|key| key.verifying_key().map_err(|_| bad_private()))
            .transpose()?;
        let public = public
            .map(|file| {
                VerifyingKey::from_pem(scheme, file).ok_or_else(|| invalid_key("pub-key", method))
            })
            .transpose()?;

        if let (Some(derived), Some(configured)) = (&derived, &public)
            && !derived.is_same_key(configured)
        {
            return Err(TokenOptionError::KeyMismatch);
        }
        Ok(Keys::Pair(
            private,
            derived.or(public).ok_or(TokenOptionError::NoKey("priv-key or pub-key"))?,
        ))
    }

    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, &'static str> {
        let signature = match self {
            Keys::Secret(hash, secret) => hash.hmac(secret, message),
            Keys::Pair(Some(private), _) => private.sign(message),
            Keys::Pair(None, _) => {
                return Err("auth: token signing attempted with verify-only key");
            }
        };
        signature.map_err(|_| "quorate: the token could not be signed")
    }

    fn verifies(&self, message: &[u8], signature: &[u8]) -> bool {
        match self {
            Keys::Secret(..) => {
                self.sign(message).is_ok_and(|expected| secrets_match(&expected, signature))
            }
            Keys::Pair(_, public) => public.verifies(message, signature),
        }
    }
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
        f.debug_struct("JwtKeys")
            .field("method", &self.method)
            .field("ttl", &self.ttl)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
