//! JSON Web Tokens. The input is used as a token, as a header, and as the claims behind a valid
//! signature.

#[path = "../../crates/etcd/server/src/auth/jwt/token.rs"]
mod token;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::Value;

const HEADER: &[u8] = br#"{"alg":"HS256","typ":"JWT"}"#;
const CLAIMS: &[u8] = br#"{"exp":2e9,"iat":1,"nbf":1.5,"revision":7,"username":"b\u00f6b"}"#;

pub(crate) fn run(data: &[u8]) {
    for text in [String::from_utf8_lossy(data).into_owned(), encode(data, CLAIMS)] {
        assert!(token::parse(&text, "HS256", |_, _| false).is_none());
    }
    if let Some(claims) = token::parse(&encode(HEADER, data), "HS256", |_, _| true)
        && let Ok(json) = serde_json::from_slice::<Value>(data)
    {
        assert_eq!(json["username"], claims.username);
        assert_eq!(json["password_id"].as_str(), claims.password_id.as_deref());
        assert_eq!(json["revision"].as_f64(), Some(claims.revision));
        assert_eq!(claims.is_valid_at(f64::INFINITY), json.get("exp").is_none());
    }
}

pub(crate) fn examples() -> Vec<Vec<u8>> {
    vec![
        HEADER.to_vec(),
        CLAIMS.to_vec(),
        encode(HEADER, CLAIMS).into_bytes(),
        br#"{"exp":null,"revision":1,"username":""}"#.to_vec(),
    ]
}

fn encode(header: &[u8], claims: &[u8]) -> String {
    [header, claims, b"signature"].map(|part| URL_SAFE_NO_PAD.encode(part)).join(".")
}
