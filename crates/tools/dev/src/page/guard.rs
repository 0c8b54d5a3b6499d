//! Access control for viewing the page and for sending commands.

use hyper::header::HeaderMap;
use runtime::web;
use tls::crypto::{random_bytes, secrets_match};

/// The request header that carries the access key.
const KEY_HEADER: &str = "x-quorate-key";

/// The page's port, and the access key of this run.
pub(super) struct PageAccess {
    port: u16,
    key: String,
}

impl PageAccess {
    pub(super) fn new(port: u16) -> PageAccess {
        PageAccess {
            port,
            key: random_bytes::<16>().iter().map(|byte| format!("{byte:02x}")).collect(),
        }
    }

    /// Returns the page URL, including the access key.
    pub(super) fn address(&self) -> String {
        format!("http://127.0.0.1:{}/#{}", self.port, self.key)
    }

    /// Checks the Host header. With DNS rebinding, a malicious site can direct a browser here under
    /// its own host name.
    pub(super) fn is_valid_host(&self, headers: &HeaderMap) -> bool {
        web::has_local_host(self.port, headers)
    }

    /// Rejects commands that are cross-origin or lack the access key.
    pub(super) fn authorize_command(&self, headers: &HeaderMap) -> Result<(), &'static str> {
        if !web::is_same_origin(self.port, headers) {
            return Err("cross-origin commands are not allowed");
        }
        let presented = headers.get(KEY_HEADER).map_or(&[][..], |key| key.as_bytes());
        if secrets_match(presented, self.key.as_bytes()) {
            Ok(())
        } else {
            Err("missing or invalid access key: open the full URL printed by `quorate dev`")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(headers: &[(&'static str, &str)]) -> HeaderMap {
        headers
            .iter()
            .map(|(name, value)| {
                (
                    name.parse().expect("valid header name"),
                    value.parse().expect("valid header value"),
                )
            })
            .collect()
    }

    #[test]
    fn commands_require_same_origin_and_access_key() {
        let guard = PageAccess::new(2378);
        let key = guard.key.as_str();
        assert_eq!(key.len(), 32);
        assert!(guard.is_valid_host(&headers(&[("host", "localhost:2378")])));
        for foreign_host in ["evil.example:2378", "127.0.0.1:2379", "127.0.0.1"] {
            assert!(!guard.is_valid_host(&headers(&[("host", foreign_host)])), "{foreign_host}");
        }
        assert_eq!(
            guard.authorize_command(&headers(&[
                ("origin", "http://127.0.0.1:2378"),
                (KEY_HEADER, key)
            ])),
            Ok(())
        );
        assert_eq!(
            guard.authorize_command(&headers(&[(KEY_HEADER, key)])),
            Ok(()),
            "non-browser clients send no Origin header"
        );
        for rejected in [
            &[(KEY_HEADER, "0")][..],
            &[],
            &[("origin", "http://evil.example"), (KEY_HEADER, key)],
            &[("origin", "null"), (KEY_HEADER, key)],
        ] {
            assert!(guard.authorize_command(&headers(rejected)).is_err(), "{rejected:?}");
        }
    }
}
