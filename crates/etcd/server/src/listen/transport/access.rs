//! Access control for plain HTTP: the host allowlist and CORS.
//!
//! Browsers send `Origin` with every POST and WebSocket, so the gateway admits only the origins of
//! `--cors`. A page can also resolve its own host name to this machine (DNS rebinding,
//! CVE-2018-5702), so an origin that equals `Host` proves nothing by itself. `--host-whitelist`
//! lists the host names that this member accepts on any route.

use super::http::{TEXT, text};
use crate::config::Config;
use etcd_wire::url::Address;
use hyper::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN, HOST,
    HeaderValue, ORIGIN,
};
use hyper::{Method, Request, Response, StatusCode};
use std::net::IpAddr;
use tonic::body::Body;

/// Matches any host or origin.
const ANY: &str = "*";

/// The `Access-Control-Allow-Origin` value for this request, if its origin is allowed.
pub(super) fn allowed_origin<B>(request: &Request<B>, config: &Config) -> Option<HeaderValue> {
    if allows(&config.cors, ANY) {
        return Some(HeaderValue::from_static(ANY));
    }
    let origin = request.headers().get(ORIGIN)?;
    origin.to_str().is_ok_and(|origin| allows(&config.cors, origin)).then(|| origin.clone())
}

pub(super) fn add_cors_headers(origin: HeaderValue, response: &mut Response<Body>) {
    let headers = response.headers_mut();
    headers.insert(
        ACCESS_CONTROL_ALLOW_METHODS,
        HeaderValue::from_static("POST, GET, OPTIONS, PUT, DELETE"),
    );
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(
        ACCESS_CONTROL_ALLOW_HEADERS,
        HeaderValue::from_static("accept, content-type, authorization"),
    );
}

/// Returns an error response if the request may come from a web page that `--cors` does not list.
pub(super) fn reject_unknown_origin<B>(
    request: &Request<B>,
    config: &Config,
    is_secure: bool,
) -> Option<Response<Body>> {
    let origin = request.headers().get(ORIGIN)?.to_str().unwrap_or_default();
    if allows(&config.cors, origin) || is_own_origin(request, origin, config, is_secure) {
        return None;
    }
    let origin = format!("{origin:.255}");
    let message = format!(
        "quorate: origin {origin:?} is not allowed. To allow it, add it to the member's --cors\n"
    );
    Some(text(StatusCode::FORBIDDEN, TEXT, message))
}

/// Whether the origin is this member, under a name that no web page can rebind. WebSocket libraries
/// send such an origin.
fn is_own_origin<B>(request: &Request<B>, origin: &str, config: &Config, is_secure: bool) -> bool {
    let Some((_, authority)) = origin.split_once("://") else { return false };
    if request.headers().get(HOST).is_none_or(|host| host != authority) {
        return false;
    }

    let name = host_name(authority);
    let is_advertised = config
        .advertise_client_urls
        .iter()
        .any(|url| matches!(url.address(), Address::Tcp { host, .. } if host == name));
    let is_listed = config.host_whitelist.iter().any(|host| host == name);
    is_secure || is_advertised || is_listed || name == "localhost" || name.parse::<IpAddr>().is_ok()
}

/// Whether this is a CORS preflight request.
pub(super) fn is_preflight<B>(request: &Request<B>) -> bool {
    *request.method() == Method::OPTIONS && request.headers().contains_key(ORIGIN)
}

/// Returns an error response if the request's host is not on the allowlist.
pub(super) fn reject_unknown_host<B>(
    request: &Request<B>,
    config: &Config,
) -> Option<Response<Body>> {
    // An empty list allows every host, as in etcd.
    if config.host_whitelist.is_empty() {
        return None;
    }

    // A request may name several hosts: in an absolute target, and in repeated headers. All must be
    // allowed.
    let headers =
        request.headers().get_all(HOST).iter().map(|host| host.to_str().unwrap_or_default());
    let mut hosts = request
        .uri()
        .authority()
        .map(|authority| authority.as_str())
        .into_iter()
        .chain(headers)
        .map(host_name);
    let first = hosts.next().unwrap_or_default();
    let host =
        std::iter::once(first).chain(hosts).find(|host| !allows(&config.host_whitelist, host))?;
    let host = format!("{host:.255}");
    let message = format!(
        "quorate: host {host:?} is not allowed. To allow it, start the member with \
         --host-whitelist={host}; with TLS every host is allowed\n"
    );
    Some(text(StatusCode::MISDIRECTED_REQUEST, TEXT, message))
}

fn host_name(authority: &str) -> &str {
    let split = authority
        .rsplit_once(':')
        .filter(|(_, port)| port.bytes().all(|byte| byte.is_ascii_digit()));
    let host = split.map_or(authority, |(host, _)| host);
    host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host)
}

fn allows(names: &[String], name: &str) -> bool {
    names.iter().any(|known| known == ANY || known == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(cors: &[&str], hosts: &[&str]) -> Config {
        let owned = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        Config { cors: owned(cors), host_whitelist: owned(hosts), ..Config::new("m1", "m1") }
    }

    fn request(host: &str, origin: &str) -> Request<()> {
        Request::get("/version").header(HOST, host).header(ORIGIN, origin).body(()).unwrap()
    }

    #[test]
    fn rejects_hosts_not_on_allowlist() {
        let config = config(&[], &["example.com", "127.0.0.1", "::1"]);
        for known in ["example.com", "example.com:2379", "127.0.0.1:2379", "[::1]:2379"] {
            assert!(reject_unknown_host(&request(known, ""), &config).is_none(), "{known}");
        }
        for unknown in ["evil.example:2379", "", "example.com.evil"] {
            let rejection = reject_unknown_host(&request(unknown, ""), &config).unwrap();
            assert_eq!(rejection.status(), StatusCode::MISDIRECTED_REQUEST);
        }
    }

    #[test]
    fn cors_allows_only_listed_origins() {
        let allowed =
            |cors: &[&str], origin| allowed_origin(&request("a", origin), &config(cors, &[]));
        assert_eq!(allowed(&["*"], "http://a").unwrap(), "*");
        assert_eq!(allowed(&["http://a", "http://b"], "http://b").unwrap(), "http://b");
        assert_eq!(allowed(&["http://a"], "http://b"), None);
        assert_eq!(allowed(&[], "http://b"), None);
    }

    #[test]
    fn own_origin_needs_a_name_that_cannot_be_rebound() {
        let config = config(&[], &["*", "listed"]);
        let is_admitted = |host, origin, is_secure| {
            reject_unknown_origin(&request(host, origin), &config, is_secure).is_none()
        };
        for (host, origin) in [
            ("10.0.0.1:2379", "http://10.0.0.1:2379"),
            ("[::1]:1", "http://[::1]:1"),
            ("listed", "http://listed"),
        ] {
            assert!(is_admitted(host, origin, false), "{origin}");
        }
        for (host, origin) in [
            ("page:1", "http://page:1"),
            ("localhost:2379", "http://localhost:3000"),
            ("localhost", "null"),
        ] {
            assert!(!is_admitted(host, origin, false), "{origin}");
        }
        assert!(
            is_admitted("member:1", "https://member:1", true)
                && !is_admitted("member:1", "https://page", true)
        );
    }
}
