//! Parses a JWT: `header.claims.signature`, each part in base64url.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};

/// The claims read from a token.
#[derive(Clone, Deserialize)]
pub(super) struct ParsedClaims {
    #[serde(default, deserialize_with = "timestamp")]
    pub(super) exp: Option<f64>,
    #[serde(default, deserialize_with = "timestamp")]
    pub(super) iat: Option<f64>,
    #[serde(default, deserialize_with = "timestamp")]
    pub(super) nbf: Option<f64>,
    pub(super) password_id: Option<String>,
    /// Go accepts any number and truncates the fraction.
    pub(super) revision: f64,
    pub(super) username: String,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Header {
    pub(super) alg: String,
    #[serde(default)]
    pub(super) typ: String,
}

impl ParsedClaims {
    pub(super) fn is_valid_at(&self, now: f64) -> bool {
        self.exp.is_none_or(|expiry| now <= expiry)
            && [self.iat, self.nbf].into_iter().flatten().all(|start| start <= now)
    }
}

/// Returns the claims if the token uses `algorithm`, and `verify` accepts its message and
/// signature.
pub(super) fn parse(
    token: &str,
    algorithm: &str,
    verify: impl FnOnce(&[u8], &[u8]) -> bool,
) -> Option<ParsedClaims> {
    let (message, signature) = token.rsplit_once('.')?;
    let (header, claims) = message.split_once('.')?;
    if decode::<Header>(header)?.alg != algorithm
        || !verify(message.as_bytes(), &URL_SAFE_NO_PAD.decode(signature).ok()?)
    {
        return None;
    }
    decode(claims)
}

fn decode<T: DeserializeOwned>(part: &str) -> Option<T> {
    // serde would also fill a struct from an array.
    let json = URL_SAFE_NO_PAD
        .decode(part)
        .ok()
        .filter(|json| json.trim_ascii_start().starts_with(b"{"))?;
    serde_json::from_slice(&json).ok()
}

/// A time claim may be absent, but not `null` (RFC 7519 §4.1.4).
fn timestamp<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<f64>, D::Error> {
    f64::deserialize(deserializer).map(Some)
}
