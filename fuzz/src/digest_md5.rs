//! DIGEST-MD5 challenges and responses. No response may authenticate without the password.

use zookeeper_wire::digest_md5::{CLIENTS, SERVERS};

const NONCE: &str = "OA6MG9tEQGm2hh";
const USER: &str = "b\"öb";

pub(crate) fn run(data: &[u8]) {
    for service in [CLIENTS, SERVERS] {
        if let Ok(authenticated) = service.verify(NONCE, data, |_| Some("plum")) {
            assert_eq!(authenticated.user, USER);
        }
        assert!(service.verify(NONCE, data, |_| Some("pear")).is_err());
        let _ = service.respond(data, "cnonce", USER, "plum");
    }
}

pub(crate) fn examples() -> Vec<Vec<u8>> {
    let exchanges = [CLIENTS, SERVERS].map(|service| {
        let challenge = service.challenge(NONCE).into_bytes();
        [
            service.respond(&challenge, "cnonce", USER, "plum").expect("a valid challenge").text,
            challenge,
        ]
    });
    exchanges.concat()
}
