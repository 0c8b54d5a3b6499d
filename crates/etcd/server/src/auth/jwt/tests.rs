//! Tests with keys in openssl's formats and with each kind of token.

use super::*;

const TTL: Duration = Duration::from_secs(60);
const RSA: &[u8] = include_bytes!("keys/rsa.key");
const RSA_PUBLIC: &[u8] = include_bytes!("keys/rsa.pub");
const EC: &[u8] = include_bytes!("keys/ec.key");
const ED: &[u8] = include_bytes!("keys/ed.key");

fn keys(method: &str, public: Option<&[u8]>, private: Option<&[u8]>) -> Result<JwtKeys, String> {
    JwtKeys::new(method, public, private, TTL).map_err(|error| error.to_string())
}

#[test]
fn public_key_verifies_but_cannot_sign() {
    let rsa = |method: &'static str| (method, RSA, RSA_PUBLIC);
    let others: [(&str, &[u8], &[u8]); 2] = [
        ("ES256", EC, include_bytes!("keys/ec.pub")),
        ("EdDSA", ED, include_bytes!("keys/ed.pub")),
    ];
    for (method, private, public) in
        ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"].map(rsa).into_iter().chain(others)
    {
        let signer = keys(method, Some(public), Some(private)).unwrap();
        let token = signer.token("alice", 7, "").unwrap();
        let verifier = keys(method, Some(public), None).unwrap();
        for _ in 0..2 {
            assert_eq!(verifier.user_of(&token), Some(("alice".into(), 7)), "{method}");
        }
        assert!(verifier.token("alice", 7, "").unwrap_err().contains("verify-only"));
        let mut forged = token.into_bytes();
        let at = forged.len() / 2;
        forged[at] ^= 1;
        assert_eq!(verifier.user_of(&String::from_utf8(forged).unwrap()), None, "{method}");
    }
}

/// `keys/tokens.txt` has a line for each method, with a token that PyJWT signed.
#[test]
fn agrees_with_another_implementation_on_every_method() {
    let lines: Vec<_> =
        include_str!("keys/tokens.txt").lines().filter_map(|line| line.split_once(' ')).collect();
    assert_eq!(lines.len(), 13);
    for (method, token) in lines {
        let private: &[u8] = match method {
            "ES256" => EC,
            "ES384" => include_bytes!("keys/ec384.key"),
            "ES512" => include_bytes!("keys/ec521.key"),
            "EdDSA" => ED,
            _ if method.starts_with("HS") => &[b's'; 64],
            _ => RSA,
        };
        let keys = keys(method, None, Some(private)).unwrap();
        assert_eq!(keys.user_of(token), Some(("alice".into(), 7)), "{method}");
        let (message, signature) = token.rsplit_once('.').unwrap();
        let message = message.as_bytes();
        let signature = URL_SAFE_NO_PAD.decode(signature).unwrap();
        // Half of the integers of P-521 have a leading zero.
        for _ in 0..8 {
            let ours = keys.keys.sign(message).unwrap();
            assert!(keys.keys.verifies(message, &ours), "{method}");
            assert_eq!(ours.len(), signature.len(), "{method}");
            assert_eq!(
                ours == signature,
                !method.starts_with("PS") && !method.starts_with("ES"),
                "{method}"
            );
        }
        let zeros = vec![0; signature.len()];
        let longer = [&signature[..], &[0]].concat();
        for forged in [&[][..], &signature[1..], &zeros, &longer] {
            assert!(!keys.keys.verifies(message, forged), "{method}");
        }
        assert!(!keys.keys.verifies(&message[1..], &signature), "{method}");
    }
}

#[test]
fn accepts_pkcs8_keys_and_certificates() {
    let token = keys("RS256", None, Some(include_bytes!("keys/rsa.pkcs8")))
        .unwrap()
        .token("alice", 7, "")
        .unwrap();
    let verifier = keys("RS256", Some(include_bytes!("keys/rsa.crt")), None).unwrap();
    assert_eq!(verifier.user_of(&token), Some(("alice".into(), 7)));
}

#[test]
fn hmac_secret_is_used_verbatim() {
    for method in ["HS256", "HS384", "HS512"] {
        let signer = keys(method, None, Some(b"secret")).unwrap();
        let token = signer.token("bob", 1, "").unwrap();
        assert_eq!(
            keys(method, None, Some(b"secret")).unwrap().user_of(&token),
            Some(("bob".into(), 1))
        );
        assert_eq!(keys(method, None, Some(b"secret\n")).unwrap().user_of(&token), None);
    }
}

#[test]
fn claims_of_the_wrong_type_are_rejected() {
    let parses = |header: &str, claims: &str| {
        let token = [header, claims, ""].map(|part| URL_SAFE_NO_PAD.encode(part)).join(".");
        token::parse(&token, "HS256", |_, _| true).is_some()
    };
    let header = r#"{"alg":"HS256"}"#;
    let user = r#""revision":1,"username":"root""#;
    assert!(parses(header, &format!("{{{user}}}")));
    for name in ["exp", "iat", "nbf"] {
        for value in ["1", "null", "\"1\"", "true", "[]", "{}"] {
            assert_eq!(
                parses(header, &format!("{{{user},\"{name}\":{value}}}")),
                value == "1",
                "{name}: {value}"
            );
        }
    }
    assert!(!parses(header, r#"[1,1,1,1,"root"]"#));
    assert!(!parses(r#"["HS256"]"#, &format!("{{{user}}}")));
}

#[test]
fn exp_and_nbf_bound_token_validity() {
    let keys = JwtKeys::new("HS256", None, Some(b"secret"), Duration::ZERO).unwrap();
    let token = keys.token("bob", 1, "").unwrap();
    let claims = keys.verify(&token).unwrap();
    let expiry = claims.exp.unwrap();
    assert!(claims.is_valid_at(expiry) && !claims.is_valid_at(expiry + 1.0));
    let early = ParsedClaims { exp: None, nbf: Some(expiry), ..claims };
    assert!(early.is_valid_at(expiry) && !early.is_valid_at(expiry - 1.0));
}

#[test]
fn errors_identify_the_invalid_key() {
    let error = |method: &str, public: Option<&[u8]>, private: Option<&[u8]>| {
        keys(method, public, private).unwrap_err()
    };
    assert!(error("ES128", None, Some(EC)).contains("unsupported sign-method \"ES128\""));
    assert!(
        error("ES512", None, Some(EC)).contains("the priv-key file contains no PEM key for ES512")
    );
    assert_eq!(error("RS256", None, None), "jwt requires priv-key or pub-key=FILE");
    assert_eq!(error("HS256", Some(RSA_PUBLIC), None), "jwt requires priv-key=FILE");
    assert!(
        error("ES256", None, Some(include_bytes!("keys/ec-mismatched.key")))
            .contains("no PEM key for ES256")
    );
    assert!(
        error("ES256", None, Some(RSA)).contains("the priv-key file contains no PEM key for ES256")
    );
    assert!(
        error("RS256", Some(include_bytes!("keys/ec.pub")), None)
            .contains("the pub-key file contains no PEM key for RS256")
    );
    assert!(
        error("ES256", Some(b"-----BEGIN PUBLIC KEY-----\nMAA=\n-----END PUBLIC KEY-----"), None)
            .contains("pub-key")
    );
    assert_eq!(
        error("ES256", Some(&unrelated_certificate()), Some(EC)),
        "pub-key does not match priv-key"
    );
}

/// A certificate with an unrelated P-256 key.
fn unrelated_certificate() -> Vec<u8> {
    tls::Issuer::new("other", Duration::ZERO).unwrap().issued.certificate.into_bytes()
}
