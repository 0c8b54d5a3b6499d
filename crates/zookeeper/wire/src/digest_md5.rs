//! DIGEST-MD5 (RFC 2831) for client and peer authentication, compatible with Java (`com.sun.security.sasl.digest`):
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
const ANSWER_BYTES_MAX: usize = 4096;
/// Java always uses this nonce count, regardless of the one in the response.
const ONCE: &[u8] = b"00000001";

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

impl Service {
    /// Builds a challenge. The nonce must be unpredictable and used only once.
    pub fn challenge(&self, nonce: &str) -> String {
        format!("realm=\"{}\",nonce=\"{nonce}\",charset=utf-8,algorithm=md5-sess", self.realm)
    }

    /// Verifies the response to the challenge with `nonce`. `password` looks up a user's password. The error is a message for the
    /// operator.
    pub fn judge<'a>(
        &self,
        nonce: &str,
        answer: &[u8],
        password: impl FnOnce(&str) -> Option<&'a str>,
    ) -> Result<AuthenticatedUser, &'static str> {
        if answer.len() > ANSWER_BYTES_MAX {
            return Err("digest response is too long");
        }
        let answer = Directives::read(answer).ok_or("malformed digest response")?;
        if answer.get("nonce") != Some(nonce.as_bytes()) {
            return Err("nonce does not match the challenge");
        }
        let uri = answer.get("digest-uri").unwrap_or_default();
        if answer.get("realm") != Some(self.realm.as_bytes()) || !uri.eq_ignore_ascii_case(self.uri().as_bytes()) {
            return Err("realm or digest-uri does not match this service");
        }
        if answer.get("qop").is_some_and(|protection| protection != b"auth") {
            return Err("unsupported qop: ZooKeeper does not support SASL signing or encryption");
        }
        let is_utf8 = answer.get("charset").is_some();
        let user = answer.get("username").map(|name| text(name, is_utf8)).ok_or("digest response has no username")?;
        let client_nonce = answer.get("cnonce").ok_or("digest response has no cnonce")?;
        let password = password(&user).ok_or("unknown user")?;
        let proof = DigestInput { service: self, nonce: nonce.as_bytes(), client_nonce, user: &user, password };
        let (response, reply) = proof.make(uri, answer.get("authzid"));
        // A constant-time comparison is unnecessary: both digests depend on a single-use nonce.
        if answer.get("response") != Some(response.as_bytes()) {
            return Err("incorrect password");
        }
        Ok(AuthenticatedUser { user, reply: format!("rspauth={reply}") })
    }

    /// Computes the response to a challenge. Returns `None` if the challenge is not valid DIGEST-MD5.
    pub fn answer(&self, challenge: &[u8], client_nonce: &str, user: &str, password: &str) -> Option<ComputedDigestResponse> {
        let challenge = Directives::read(challenge)?;
        let nonce = challenge.get("nonce")?;
        let proof = DigestInput { service: self, nonce, client_nonce: client_nonce.as_bytes(), user, password };
        let (uri, realm, quoted) = (self.uri(), self.realm, |text: &str| text.replace('\\', "\\\\").replace('"', "\\\""));
        let (response, reply) = proof.make(uri.as_bytes(), None);
        let text = format!(
            "charset=utf-8,username=\"{}\",realm=\"{realm}\",nonce=\"{}\",nc=00000001,cnonce=\"{client_nonce}\",digest-uri=\"{uri}\",\
             maxbuf=65536,response={response},qop=auth",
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
    fn make(&self, uri: &[u8], on_behalf_of: Option<&[u8]>) -> (String, String) {
        let DigestInput { service, nonce, client_nonce, user, password } = self;
        let secret = Md5::digest([&bytes(user), service.realm.as_bytes(), &bytes(password)].join(&b':'));
        let mut session = [&secret[..], nonce, client_nonce].join(&b':');
        if let Some(other) = on_behalf_of {
            session.push(b':');
            session.extend(other);
        }
        let session = hex(&session);
        let prove = |method: &[u8]| {
            let action = hex(&[method, uri].join(&b':'));
            hex(&[session.as_bytes(), nonce, ONCE, client_nonce, b"auth", action.as_bytes()].join(&b':'))
        };
        (prove(b"AUTHENTICATE"), prove(b""))
    }
}

fn hex(bytes: &[u8]) -> String {
    Md5::digest(bytes).iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Encodes as Latin-1 if possible, regardless of the client's charset (RFC 2831 §2.1.2.1).
fn bytes(text: &str) -> Vec<u8> {
    let latin: Option<Vec<u8>> = text.chars().map(|letter| u8::try_from(u32::from(letter)).ok()).collect();
    latin.unwrap_or_else(|| text.as_bytes().to_vec())
}

fn text(bytes: &[u8], is_utf8: bool) -> String {
    if is_utf8 { String::from_utf8_lossy(bytes).into_owned() } else { bytes.iter().map(|&byte| char::from(byte)).collect() }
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
    let mut letters = quoted.iter().enumerate();
    while let Some((at, &letter)) = letters.next() {
        match letter {
            b'"' => return Some((value, &quoted[at + 1..])),
            b'\\' => value.push(*letters.next()?.1),
            letter => value.push(letter),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An exchange captured between the Java client and a Java server.
    const NONCE: &str = "Pbpj1oshNOgRlKqgdEHNYBA4YFvSYVufgUhIPvFh";
    const ANSWER: &str = "charset=utf-8,username=\"bob\",realm=\"zk-sasl-md5\",nonce=\"Pbpj1oshNOgRlKqgdEHNYBA4YFvSYVufgUhIPvFh\",nc=00000001,cnonce=\"OrApypwDM9QtFGDYovmSiIw3Y+fpojFJX205E8LJ\",digest-uri=\"zookeeper/zk-sasl-md5\",maxbuf=65536,response=c4878a9559cd3b9dccb0da77b31cf0ba,qop=auth,authzid=\"bob\"";
    const REPLY: &str = "rspauth=6265d8b6bdd78cbbb5190c7d949c3aa0";

    fn judged(answer: &str) -> Result<AuthenticatedUser, &'static str> {
        CLIENTS.judge(NONCE, answer.as_bytes(), |user| (user == "bob").then_some("bobsecret"))
    }

    #[test]
    fn a_client_of_javas_logs_in_as_at_javas_server() {
        assert_eq!(judged(ANSWER), Ok(AuthenticatedUser { user: "bob".to_owned(), reply: REPLY.to_owned() }));
    }

    #[test]
    fn blanks_and_upper_case_change_nothing() {
        let answer = ANSWER.replace(',', " , ").replace("username", "UserName");
        assert!(judged(&answer).is_ok());
    }

    #[test]
    fn whatever_was_changed_is_refused() {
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
            assert!(ANSWER.contains(part), "{part}");
            assert!(judged(&ANSWER.replacen(part, other, 1)).is_err(), "{other}");
        }
        let long = ANSWER.to_string() + &",x=y".repeat(1024);
        for none in ["", "=", "\"", "username", "x=\"\\", &long] {
            assert!(judged(none).is_err(), "{none}");
        }
        let (wrong, none) =
            (CLIENTS.judge(NONCE, ANSWER.as_bytes(), |_| Some("x")), CLIENTS.judge(NONCE, ANSWER.as_bytes(), |_| None));
        assert_eq!((wrong, none), (Err("incorrect password"), Err("unknown user")));
    }

    #[test]
    fn names_are_written_as_rfc_2831_says() {
        assert_eq!((bytes("jürg"), bytes("j€")), (b"j\xfcrg".to_vec(), "j€".as_bytes().to_vec()));
        assert_eq!((text("jürg".as_bytes(), true), text(b"j\xfcrg", false)), ("jürg".to_owned(), "jürg".to_owned()));
    }

    #[test]
    fn servers_log_in_to_each_other() {
        let challenge = SERVERS.challenge("n\\1");
        assert_eq!(challenge, "realm=\"zk-quorum-sasl-md5\",nonce=\"n\\1\",charset=utf-8,algorithm=md5-sess");
        let answered = |user: &str, password: &str| {
            let answer = SERVERS.answer(SERVERS.challenge("n1").as_bytes(), "c", user, password).expect("valid challenge");
            SERVERS.judge("n1", &answer.text, |_| Some("s€cret")).map(|proven| (proven.user, proven.reply == answer.reply))
        };
        assert_eq!(answered("a\"b\\c", "s€cret"), Ok(("a\"b\\c".to_owned(), true)));
        assert_eq!(answered("a", "x"), Err("incorrect password"));
        assert_eq!(SERVERS.answer(b"rspauth=1", "c", "a", "b"), None);
        let answer = SERVERS.answer(SERVERS.challenge("n1").as_bytes(), "c", "a", "b").expect("valid challenge");
        assert_eq!(CLIENTS.judge("n1", &answer.text, |_| Some("b")), Err("realm or digest-uri does not match this service"));
    }
}
