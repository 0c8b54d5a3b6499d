//! URLs in the form accepted by etcd's flags.
//!
//! Member ids are hashes of the URL text, so the text is preserved except for the changes that Go's
//! parser makes: lowercasing the scheme and trimming whitespace.
//!
//! The `url` crate would change the ids: it lowercases the host, drops a default port and appends a
//! slash.

use core::fmt;
use thiserror::Error;

/// A URL to listen on or to advertise.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Url {
    text: String,
    scheme: Scheme,
    address: Address,
}

/// The scheme of a URL.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Scheme {
    /// Plaintext TCP.
    Http,
    /// TCP with TLS.
    Https,
    /// A Unix domain socket.
    Unix,
    /// A Unix domain socket with TLS.
    Unixs,
}

/// The address part of a URL.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Address {
    /// A TCP address.
    Tcp {
        /// A host name or IP address, without IPv6 brackets. Empty means all interfaces.
        host: String,
        /// The port.
        port: u16,
    },
    /// The path of a socket.
    Unix(String),
}

/// An invalid URL.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum UrlError {
    /// The scheme is missing or unsupported.
    #[error("{0:?} must begin with http://, https://, unix:// or unixs://")]
    Scheme(String),
    /// The port is missing.
    #[error("{0:?} has no port: expected host:port, such as http://127.0.0.1:2380")]
    PortMissing(String),
    /// The port is not a number from 0 to 65535.
    #[error("{text:?} has invalid port {port:?}: expected a number from 0 to 65535")]
    Port {
        /// The URL.
        text: String,
        /// The invalid port.
        port: String,
    },
    /// The host contains colons but is not enclosed in brackets.
    #[error("{0:?} has colons in its host; write an IPv6 address as [::1]")]
    Brackets(String),
    /// The URL has a path, query, fragment or user info.
    #[error("{text:?} must contain only a scheme, host and port: unexpected {extra:?}")]
    Extra {
        /// The URL.
        text: String,
        /// The unexpected part.
        extra: String,
    },
    /// A socket without a path.
    #[error("{0:?} has no socket path: expected unix:// followed by a path")]
    Socket(String),
}

impl Url {
    /// Parses a URL.
    pub fn parse(text: &str) -> Result<Url, UrlError> {
        let text = text.trim();
        let (scheme, rest) = scheme(text).ok_or_else(|| UrlError::Scheme(text.into()))?;
        let address = match scheme {
            Scheme::Http | Scheme::Https => tcp(text, rest)?,
            Scheme::Unix | Scheme::Unixs if rest.is_empty() => {
                return Err(UrlError::Socket(text.into()));
            }
            Scheme::Unix | Scheme::Unixs => Address::Unix(rest.into()),
        };
        Ok(Url { text: format!("{scheme}{}", &text[scheme.as_str().len()..]), scheme, address })
    }

    /// Parses a comma-separated list and sorts it lexicographically, as etcd does.
    pub fn parse_list(list: &str) -> Result<Vec<Url>, UrlError> {
        let mut urls = list.split(',').map(Url::parse).collect::<Result<Vec<_>, _>>()?;
        urls.sort();
        Ok(urls)
    }

    /// The URL as text.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns the scheme.
    pub fn scheme(&self) -> Scheme {
        self.scheme
    }

    /// Returns the address.
    pub fn address(&self) -> &Address {
        &self.address
    }

    /// Whether the scheme uses TLS.
    pub fn is_secure(&self) -> bool {
        matches!(self.scheme, Scheme::Https | Scheme::Unixs)
    }
}

fn scheme(text: &str) -> Option<(Scheme, &str)> {
    let (scheme, rest) = text.split_once(':')?;
    let scheme = [Scheme::Http, Scheme::Https, Scheme::Unix, Scheme::Unixs]
        .into_iter()
        .find(|known| known.as_str().eq_ignore_ascii_case(scheme))?;
    // A socket may also be written as `unix:/path`.
    let is_path = matches!(scheme, Scheme::Unix | Scheme::Unixs) && rest.starts_with('/');
    Some((scheme, rest.strip_prefix("//").or(is_path.then_some(rest))?))
}

fn tcp(text: &str, rest: &str) -> Result<Address, UrlError> {
    let extra = |extra: &str| UrlError::Extra { text: text.into(), extra: extra.into() };
    if let Some(at) = rest.find(['/', '?', '#']) {
        return Err(extra(&rest[at..]));
    }
    if let Some(at) = rest.rfind('@') {
        return Err(extra(&rest[..=at]));
    }
    let missing = || UrlError::PortMissing(text.into());
    let (host, port) = match rest.strip_prefix('[') {
        Some(bracketed) => {
            let (host, port) =
                bracketed.split_once(']').ok_or_else(|| UrlError::Brackets(text.into()))?;
            (host, port.strip_prefix(':').ok_or_else(missing)?)
        }
        None => {
            let (host, port) = rest.rsplit_once(':').ok_or_else(missing)?;
            if host.contains(':') {
                return Err(UrlError::Brackets(text.into()));
            }
            (host, port)
        }
    };
    if port.is_empty() {
        return Err(missing());
    }
    let number =
        if port.bytes().all(|byte| byte.is_ascii_digit()) { port.parse().ok() } else { None };
    let port = number.ok_or_else(|| UrlError::Port { text: text.into(), port: port.into() })?;
    Ok(Address::Tcp { host: host.into(), port })
}

impl Scheme {
    fn as_str(self) -> &'static str {
        match self {
            Scheme::Http => "http",
            Scheme::Https => "https",
            Scheme::Unix => "unix",
            Scheme::Unixs => "unixs",
        }
    }
}

impl fmt::Display for Scheme {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// `host:port`, as an HTTP request names it.
pub fn authority(url: &Url) -> String {
    match url.address() {
        Address::Tcp { host, port } if host.contains(':') => format!("[{host}]:{port}"),
        Address::Tcp { host, port } => format!("{host}:{port}"),
        Address::Unix(path) => path.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(text: &str) -> Address {
        Url::parse(text).unwrap().address().clone()
    }

    #[test]
    fn parses_scheme_host_and_port() {
        let tcp = |host: &str, port| Address::Tcp { host: host.into(), port };
        assert_eq!(address("http://127.0.0.1:2380"), tcp("127.0.0.1", 2380));
        assert_eq!(address("https://m1.example:2380"), tcp("m1.example", 2380));
        assert_eq!(address("http://[::1]:2380"), tcp("::1", 2380));
        assert_eq!(address("http://:2380"), tcp("", 2380));
        assert_eq!(address("unix:///run/etcd.sock"), Address::Unix("/run/etcd.sock".into()));
        assert!(Url::parse("https://a:1").unwrap().is_secure());
    }

    #[test]
    fn text_is_normalized_only_as_in_go() {
        assert_eq!(Url::parse(" HTTP://Host:2380 ").unwrap().as_str(), "http://Host:2380");
        assert_eq!(
            Url::parse("http://127.0.0.1:02380").unwrap().as_str(),
            "http://127.0.0.1:02380"
        );
    }

    #[test]
    fn errors_describe_expected_format() {
        for (text, error) in [
            (
                "127.0.0.1:2380",
                r#""127.0.0.1:2380" must begin with http://, https://, unix:// or unixs://"#,
            ),
            ("ftp://a:1", r#""ftp://a:1" must begin with http://, https://, unix:// or unixs://"#),
            ("", r#""" must begin with http://, https://, unix:// or unixs://"#),
            (
                "http://a",
                r#""http://a" has no port: expected host:port, such as http://127.0.0.1:2380"#,
            ),
            (
                "http://a:",
                r#""http://a:" has no port: expected host:port, such as http://127.0.0.1:2380"#,
            ),
            (
                "http://a:x",
                r#""http://a:x" has invalid port "x": expected a number from 0 to 65535"#,
            ),
            (
                "http://a:65536",
                r#""http://a:65536" has invalid port "65536": expected a number from 0 to 65535"#,
            ),
            (
                "http://::1:2380",
                r#""http://::1:2380" has colons in its host; write an IPv6 address as [::1]"#,
            ),
            (
                "http://[::1:2380",
                r#""http://[::1:2380" has colons in its host; write an IPv6 address as [::1]"#,
            ),
            (
                "http://a:1/",
                r#""http://a:1/" must contain only a scheme, host and port: unexpected "/""#,
            ),
            (
                "http://u@a:1",
                r#""http://u@a:1" must contain only a scheme, host and port: unexpected "u@""#,
            ),
            ("unix://", r#""unix://" has no socket path: expected unix:// followed by a path"#),
        ] {
            assert_eq!(Url::parse(text).unwrap_err().to_string(), error);
        }
    }
}
