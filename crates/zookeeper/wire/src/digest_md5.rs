//! DIGEST-MD5 (RFC 2831) for client and peer authentication, compatible with Java
//! (`com.sun.security.sasl.digest`):
//!
//! ```text
//!   client                                            server
//!     │  ◀── challenge with a nonce ──────────────────  │  `Service::challenge`
//!     │  ─── response derived from the password ─────▶  │  `Service::verify`
//!     │  ◀── the server's proof: `rspauth=…` ─────────  │
//! ```
//!
//! Subsequent traffic is neither signed nor encrypted.

use consensus::SmallMap;
use md5::{Digest, Md5};

/// Maximum size of a digest response (RFC 2831 §2.1.2).
const RESPONSE_BYTES_MAX: usize = 4096;
/// Java always uses this nonce count, regardless of the one in the response.
const NONCE_COUNT: &[u8] = b"00000001";

/// The SASL service that a client or peer authenticates to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Service {
    protocol: &'static str,
    /// Also used as the server name.
    realm: &'static str,
}

/// The service for client connections (Java: `ZooKeeperSaslServer`).
pub const CLIENTS: Service = Service { protocol: "zookeeper", realm: "zk-sasl-md5" };
/// The service for peer connections (Java: `QuorumAuth`).
pub const SERVERS: Service = Service { protocol: "zookeeper-quorum", realm: "zk-quorum-sasl-md5" };

/// A user who has proved knowledge of the password.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuthenticatedUser {
    /// The user name.
    pub user: String,
    /// The `rspauth` reply, which proves that the server also knows the password.
    pub reply: String,
}

/// The response to a challenge.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ComputedDigestResponse {
    /// The encoded response.
    pub text: Vec<u8>,
    /// The reply expected from a server that knows the password.
    pub reply: String,
}

/// Why a response is rejected. The message is for the operator.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DigestError {
    #[error("digest response is too long")]
    TooLong,
    #[error("malformed digest response")]
    Malformed,
    #[error("nonce does not match the challenge")]
    WrongNonce,
    #[error("realm or digest-uri does not match this service")]
    WrongService,
    #[error("unsupported qop: ZooKeeper does not support SASL signing or encryption")]
    UnsupportedQop,
    #[error("digest response has no username")]
    NoUsername,
    #[error("digest response has no cnonce")]
    NoClientNonce,
    #[error("unknown user")]
    UnknownUser,
    #[error("incorrect password")]
    IncorrectPassword,
}

impl Service {
    /// Builds a challenge. The nonce must be unpredictable and used only once.
    pub fn challenge(&self, nonce: &str) -> String {
        format!("realm=\"{}\",nonce=\"{nonce}\",charset=utf-8,algorithm=md5-sess", self.realm)
    }

    /// Verifies the response to the challenge with `nonce`. `password` looks up a user's password.
    pub fn verify<'a>(
        &self,
        nonce: &str,
        received: &[u8],
        password: impl FnOnce(&str) -> Option<&'a str>,
    ) -> Result<AuthenticatedUser, DigestError> {
        if received.len() > RESPONSE_BYTES_MAX {
            return Err(DigestError::TooLong);
        }
        let received = Directives::read(received).ok_or(DigestError::Malformed)?;
        if received.get("nonce") != Some(nonce.as_bytes()) {
            return Err(DigestError::WrongNonce);
        }
        let uri = received.get("digest-uri").unwrap_or_default();
        if received.get("realm") != Some(self.realm.as_bytes())
            || !uri.eq_ignore_ascii_case(self.uri().as_bytes())
        {
            return Err(DigestError::WrongService);
        }
        if received.get("qop").is_some_and(|protection| protection != b"auth") {
            return Err(DigestError::UnsupportedQop);
        }
        let is_utf8 = received.get("charset").is_some();
        let user = received
            .get("username")
            .map(|name| text(name, is_utf8))
            .ok_or(DigestError::NoUsername)?;
        let client_nonce = received.get("cnonce").ok_or(DigestError::NoClientNonce)?;
        let password = password(&user).ok_or(DigestError::UnknownUser)?;
        let input = DigestInput {
            service: self,
            nonce: nonce.as_bytes(),
            client_nonce,
            user: &user,
            password,
        };
        let (response, reply) = input.compute(uri, received.get("authzid"));
        // A constant-time comparison is unnecessary: both digests depend on a single-use nonce.
        if received.get("response") != Some(response.as_bytes()) {
            return Err(DigestError::IncorrectPassword);
        }
        Ok(AuthenticatedUser { user, reply: format!("rspauth={reply}") })
    }

    /// Computes the response to a challenge. Returns `None` if the challenge is not valid
    /// DIGEST-MD5.
    pub fn respond(
        &self,
        challenge: &[u8],
        client_nonce: &str,
        user: &str,
        password: &str,
    ) -> Option<ComputedDigestResponse> {
        let challenge = Directives::read(challenge)?;
        let nonce = challenge.get("nonce")?;
        let input = DigestInput {
            service: self,
            nonce,
            client_nonce: client_nonce.as_bytes(),
            user,
            password,
        };
        let uri = self.uri();
        let realm = self.realm;
        let quoted = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"");
        let (response, reply) = input.compute(uri.as_bytes(), None);
        let text = format!(
            "charset=utf-8,username=\"{}\",realm=\"{realm}\",nonce=\"{}\",nc=00000001,cnonce=\"{client_nonce}\",digest-uri=\"{uri}\",maxbuf=65536,response={response},qop=auth",
            quoted(user),
            quoted(&String::from_utf8_lossy(nonce)),
        );
        Some(ComputedDigestResponse { text: text.into_bytes(), reply: format!("rspauth={reply}") })
    }

    fn uri(&self) -> String {
        format!("{}/{}", self.protocol, self.realm)
    }
}

/// The inputs from which a digest is computed.
struct DigestInput<'a> {
    service: &'a Service,
    nonce: &'a [u8],
    client_nonce: &'a [u8],
    user: &'a str,
    password: &'a str,
}

impl DigestInput<'_> {
    /// Computes the client's `response` and the server's `rspauth` (RFC 2831 §2.1.2.1 and §2.1.3).
    fn compute(&self, uri: &[u8], authzid: Option<&[u8]>) -> (String, String) {
        let DigestInput { service, nonce, client_nonce, user, password } = self;
        let secret =
            Md5::digest([&bytes(user), service.realm.as_bytes(), &bytes(password)].join(&b':'));
        let mut session = [&secret[..], nonce, client_nonce].join(&b':');
        if let Some(other) = authzid {
            session.push(b':');
            session.extend(other);
        }
        let session = hex(&session);
        let prove = |method: &[u8]| {
            let action = hex(&[method, uri].join(&b':'));
            hex(&[session.as_bytes(), nonce, NONCE_COUNT, client_nonce, b"auth", action.as_bytes()]
                .join(&b':'))
        };
        (prove(b"AUTHENTICATE"), prove(b""))
    }
}

fn hex(bytes: &[u8]) -> String {
    Md5::digest(bytes).iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Encodes as Latin-1 if possible, regardless of the client's charset (RFC 2831 §2.1.2.1).
fn bytes(text: &str) -> Vec<u8> {
    let latin: Option<Vec<u8>> = text.chars().map(|ch| u8::try_from(u32::from(ch)).ok()).collect();
    latin.unwrap_or_else(|| text.as_bytes().to_vec())
}

fn text(bytes: &[u8], is_utf8: bool) -> String {
    if is_utf8 {
        String::from_utf8_lossy(bytes).into_owned()
    } else {
        bytes.iter().map(|&byte| char::from(byte)).collect()
    }
}

/// A `name=value,name="value"` list with unique names.
struct Directives(SmallMap<String, Vec<u8>>);

impl Directives {
    fn get(&self, name: &str) -> Option<&[u8]> {
        self.0.get(name).map(Vec::as_slice)
    }

    fn read(mut rest: &[u8]) -> Option<Directives> {
        let mut found = SmallMap::new();
        loop {
            while let [b' ' | b'\t' | b'\r' | b'\n' | b',', more @ ..] = rest {
                rest = more;
            }
            if rest.is_empty() {
                return Some(Directives(found));
            }
            let end = rest.iter().position(|&byte| byte == b'=')?;
            let name = str::from_utf8(rest[..end].trim_ascii()).ok()?.to_ascii_lowercase();
            let (value, more) = value(rest[end + 1..].trim_ascii_start())?;
            if found.insert(name.to_owned(), value).is_some() {
                return None;
            }
            rest = more;
        }
    }
}

/// Parses one value, and returns it with the remaining input.
fn value(text: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let Some(quoted) = text.strip_prefix(b"\"") else {
        let end = text.iter().position(|&byte| byte == b',').unwrap_or(text.len());
        return Some((text[..end].trim_ascii().to_vec(), &text[end..]));
    };
    let mut value = Vec::new();
    let mut chars = quoted.iter().enumerate();
    while let Some((index, &ch)) = chars.next() {
        match ch {
            b'"' => return Some((value, &quoted[index + 1..])),
            b'\\' => value.push(*chars.next()?.1),
            ch => value.push(ch),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An exchange captured between the Java client and a Java server.
    const NONCE: &str = "Pbpj1oshNOgRlKqgdEHNYBA4YFvSYVufgUhIPvFh";
    const RESPONSE: &str = "charset=utf-8,username=\"bob\",realm=\"zk-sasl-md5\",nonce=\"Pbpj1oshNOgRlKqgdEHNYBA4YFvSYVufgUhIPvFh\",nc=00000001,cnonce=\"OrApypwDM9QtFGDYovmSiIw3Y+fpojFJX205E8LJ\",digest-uri=\"zookeeper/zk-sasl-md5\",maxbuf=65536,response=c4878a9559cd3b9dccb0da77b31cf0ba,qop=auth,authzid=\"bob\"";
    const REPLY: &str = "rspauth=6265d8b6bdd78cbbb5190c7d949c3aa0";

    fn verify_response(response: &str) -> Result<AuthenticatedUser, DigestError> {
        CLIENTS.verify(NONCE, response.as_bytes(), |user| (user == "bob").then_some("bobsecret"))
    }

    #[test]
    fn java_client_exchange_matches_java_server() {
        assert_eq!(
            verify_response(RESPONSE),
            Ok(AuthenticatedUser { user: "bob".to_owned(), reply: REPLY.to_owned() })
        );
    }

    #[test]
    fn whitespace_and_directive_case_are_ignored() {
        let response = RESPONSE.replace(',', " , ").replace("username", "UserName");
        assert!(verify_response(&response).is_ok());
    }

    #[test]
    fn tampered_response_is_rejected() {
        for (part, other) in [
            ("username=\"bob\"", "username=\"eve\""),
            ("username=\"bob\"", "username=\"bob\",username=\"bob\""),
            ("username=\"bob\",", ""),
            ("zk-sasl-md5", "elsewhere"),
            ("digest-uri=\"zookeeper", "digest-uri=\"hbase"),
            ("qop=auth", "qop=auth-conf"),
            ("response=", "response=0"),
            ("cnonce=\"", "cnonce=\"0"),
            ("nonce=\"", "nonce=\"0"),
            ("username=\"bob\"", "username=\"bob"),
            ("username=\"bob\"", "authzid=\"super\",username=\"bob\""),
        ] {
            assert!(RESPONSE.contains(part), "{part}");
            assert!(verify_response(&RESPONSE.replacen(part, other, 1)).is_err(), "{other}");
        }
        let long = RESPONSE.to_string() + &",x=y".repeat(1024);
        for invalid in ["", "=", "\"", "username", "x=\"\\", &long] {
            assert!(verify_response(invalid).is_err(), "{invalid}");
        }
        let wrong = CLIENTS.verify(NONCE, RESPONSE.as_bytes(), |_| Some("x"));
        let invalid = CLIENTS.verify(NONCE, RESPONSE.as_bytes(), |_| None);
        assert_eq!(
            (wrong, invalid),
            (Err(DigestError::IncorrectPassword), Err(DigestError::UnknownUser))
        );
    }

    #[test]
    fn name_encoding_follows_rfc_2831() {
        assert_eq!((bytes("jürg"), bytes("j€")), (b"j\xfcrg".to_vec(), "j€".as_bytes().to_vec()));
        assert_eq!(
            (text("jürg".as_bytes(), true), text(b"j\xfcrg", false)),
            ("jürg".to_owned(), "jürg".to_owned())
        );
    }

    #[test]
    fn peers_authenticate_mutually() {
        let challenge = SERVERS.challenge("n\\1");
        assert_eq!(
            challenge,
            "realm=\"zk-quorum-sasl-md5\",nonce=\"n\\1\",charset=utf-8,algorithm=md5-sess"
        );
        let authenticate = |user: &str, password: &str| {
            let response = SERVERS
                .respond(SERVERS.challenge("n1").as_bytes(), "c", user, password)
                .expect("valid challenge");
            SERVERS
                .verify("n1", &response.text, |_| Some("s€cret"))
                .map(|verified| (verified.user, verified.reply == response.reply))
        };
        assert_eq!(authenticate("a\"b\\c", "s€cret"), Ok(("a\"b\\c".to_owned(), true)));
        assert_eq!(authenticate("a", "x"), Err(DigestError::IncorrectPassword));
        assert_eq!(SERVERS.respond(b"rspauth=1", "c", "a", "b"), None);
        let response = SERVERS
            .respond(SERVERS.challenge("n1").as_bytes(), "c", "a", "b")
            .expect("valid challenge");
        assert_eq!(
            CLIENTS.verify("n1", &response.text, |_| Some("b")),
            Err(DigestError::WrongService)
        );
    }
}
