//! Selects the HTTP proxy for a request from the environment variables.
//!
//! hyper-util's matcher applies `NO_PROXY`, but does not read the variables: it prefers the
//! uppercase names, and it treats an invalid proxy as none, so the backup would bypass the proxy
//! without an error.

use base64::prelude::{BASE64_STANDARD, Engine};
use http::{HeaderValue, Uri};
use hyper_util::client::proxy::matcher::Matcher;
use percent_encoding::percent_decode_str;

/// An invalid variable is an error only for the requests that it applies to.
#[derive(Default, Debug)]
pub(super) struct Proxies {
    http: Option<Result<Proxy, InvalidProxy>>,
    https: Option<Result<Proxy, InvalidProxy>>,
    exceptions: String,
}

#[derive(Clone, Debug)]
pub(super) struct Proxy {
    /// Without credentials.
    pub(super) uri: Uri,
    pub(super) authorization: Option<HeaderValue>,
}

/// The message omits the value, which may contain a password.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "invalid {variable}: expected http://[USER:PASSWORD@]HOST[:PORT]; SOCKS and TLS to the proxy \
     are not supported"
)]
pub(super) struct InvalidProxy {
    variable: String,
}

impl Proxies {
    pub(super) fn from_env() -> Proxies {
        Proxies::from_variables(|name| Some(std::env::var_os(name)?.to_string_lossy().into_owned()))
    }

    pub(super) fn select(&self, target: &Uri) -> Result<Option<Proxy>, InvalidProxy> {
        let (proxy, default_port) =
            if is_https(target) { (&self.https, 443) } else { (&self.http, 80) };
        if self.is_exempt(target, default_port) { Ok(None) } else { proxy.clone().transpose() }
    }

    /// An entry of `NO_PROXY` is `*`, a CIDR block, or an address or a domain with an optional
    /// port.
    fn is_exempt(&self, target: &Uri, default_port: u16) -> bool {
        // The matcher accepts no spaces as separators, ports, brackets or `*.domain`, and its `*`
        // covers no address.
        let port = format!(":{}", target.port_u16().unwrap_or(default_port));
        let mut patterns = Vec::new();
        for entry in self.exceptions.split([',', ' ']) {
            match entry.strip_suffix(&port).unwrap_or(entry).trim_matches(['[', ']']) {
                "*" => return true,
                pattern => patterns.push(pattern.trim_start_matches(['*', '.'])),
            }
        }
        Matcher::builder()
            .all("placeholder")
            .no(patterns.join(","))
            .build()
            .intercept(target)
            .is_none()
    }

    /// Lowercase names take precedence, as in curl and the AWS CLI.
    fn from_variables(lookup: impl Fn(&str) -> Option<String>) -> Proxies {
        let variable = |name: &str| {
            lookup(name).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
        };
        let proxy = |names: [&str; 4]| {
            names
                .into_iter()
                .find_map(|name| variable(name).map(|value| Proxy::parse(name, &value)))
        };
        Proxies {
            http: proxy(["http_proxy", "HTTP_PROXY", "all_proxy", "ALL_PROXY"]),
            https: proxy(["https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"]),
            exceptions: variable("no_proxy").or_else(|| variable("NO_PROXY")).unwrap_or_default(),
        }
    }
}

impl Proxy {
    fn parse(variable: &str, value: &str) -> Result<Proxy, InvalidProxy> {
        let invalid = || InvalidProxy { variable: variable.to_owned() };
        let (scheme, rest) = value.split_once("://").unwrap_or(("http", value));
        let (credentials, address) =
            rest.trim_end_matches('/').rsplit_once('@').unwrap_or(("", rest.trim_end_matches('/')));
        let uri: Uri = format!("http://{address}").parse().map_err(|_| invalid())?;
        let host = uri.host().filter(|host| !host.is_empty()).ok_or_else(invalid)?;
        let is_address = address == host
            || uri.port_u16().is_some_and(|port| address == format!("{host}:{port}"));
        if !is_address || !scheme.eq_ignore_ascii_case("http") {
            return Err(invalid());
        }

        Ok(Proxy {
            uri,
            authorization: (!credentials.is_empty()).then(|| basic_authorization(credentials)),
        })
    }
}

pub(super) fn is_https(uri: &Uri) -> bool {
    uri.scheme_str() == Some("https")
}

fn basic_authorization(credentials: &str) -> HeaderValue {
    let mut decoded: Vec<u8> = percent_decode_str(credentials).collect();
    if !credentials.contains(':') {
        decoded.push(b':');
    }
    let mut value = HeaderValue::try_from(format!("Basic {}", BASE64_STANDARD.encode(decoded)))
        .expect("Base64 is printable");
    value.set_sensitive(true);
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    fn select(variables: &[(&str, &str)], target: &str) -> Result<Option<String>, InvalidProxy> {
        let proxies = Proxies::from_variables(|name| {
            variables.iter().find(|it| it.0 == name).map(|it| it.1.to_owned())
        });
        Ok(proxies.select(&target.parse().unwrap())?.map(|proxy| proxy.uri.to_string()))
    }

    #[test]
    fn scheme_selects_the_variable() {
        let variables =
            [("https_proxy", ""), ("HTTPS_PROXY", "user:p@ss@a:1"), ("all_proxy", "http://b/")];
        assert_eq!(select(&variables, "https://s3.test"), Ok(Some("http://a:1/".to_owned())));
        assert_eq!(select(&variables, "http://s3.test"), Ok(Some("http://b/".to_owned())));
    }

    #[test]
    fn exceptions_cover_domains_ports_and_networks() {
        let variables =
            [("ALL_PROXY", "proxy"), ("NO_PROXY", ".A.test, b.test:9000,10.0.0.0/8,::1,")];
        for host in ["a.test", "s3.a.test", "b.test:9000", "10.1.2.3", "[::1]:9000"] {
            assert_eq!(select(&variables, &format!("http://{host}")), Ok(None), "{host}");
        }
        for host in ["data.test", "b.test", "11.0.0.1", "[::2]"] {
            assert!(select(&variables, &format!("http://{host}")).unwrap().is_some(), "{host}");
        }
    }

    #[test]
    fn exceptions_may_have_spaces_wildcards_brackets_and_default_ports() {
        let variables = [("ALL_PROXY", "proxy"), ("NO_PROXY", "*.a.test b.test:443 [::1]:9000")];
        for target in ["http://S3.a.test", "https://b.test", "http://[::1]:9000"] {
            assert_eq!(select(&variables, target), Ok(None), "{target}");
        }
        for target in ["http://b.test", "http://[::1]"] {
            assert!(select(&variables, target).unwrap().is_some(), "{target}");
        }
        assert_eq!(
            select(&[("ALL_PROXY", "proxy"), ("NO_PROXY", "*")], "http://10.1.2.3"),
            Ok(None)
        );
    }

    #[test]
    fn invalid_value_is_reported_without_its_password_unless_it_is_unused() {
        for value in [
            "socks5://user:secret@proxy",
            "http://user:secret",
            "user:secret@",
            "user:secret@proxy:99999",
        ] {
            let error = select(&[("ALL_PROXY", value)], "https://s3.test").unwrap_err().to_string();
            assert!(error.contains("ALL_PROXY") && !error.contains("secret"), "{error}");
            assert_eq!(
                select(&[("ALL_PROXY", value), ("no_proxy", "*")], "https://s3.test"),
                Ok(None)
            );
        }
    }
}
