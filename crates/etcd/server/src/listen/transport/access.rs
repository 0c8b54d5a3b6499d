//! Access control for plain HTTP: the host allowlist and CORS.
//!
//! A malicious web page can resolve its own host name to this machine, and so read data that its server cannot reach (DNS
//! rebinding, CVE-2018-5702). `--host-whitelist` lists the host names that this member accepts.

use crate::config::Config;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN, CONTENT_TYPE, HOST, HeaderValue,
    ORIGIN,
};
use hyper::{Method, Request, Response, StatusCode};
use std::convert::Infallible;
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
    headers.insert(ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("POST, GET, OPTIONS, PUT, DELETE"));
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, HeaderValue::from_static("accept, content-type, authorization"));
}

/// Whether this is a CORS preflight request.
pub(super) fn is_preflight<B>(request: &Request<B>) -> bool {
    *request.method() == Method::OPTIONS && request.headers().contains_key(ORIGIN)
}

/// Returns an error response if the request's host is not on the allowlist.
pub(super) fn reject_unknown_host<B>(request: &Request<B>, config: &Config) -> Option<Response<Body>> {
    // A request may name several hosts: in an absolute target, and in repeated headers. All must be allowed.
    let headers = request.headers().get_all(HOST).iter().map(|host| host.to_str().unwrap_or_default());
    let mut hosts = request.uri().authority().map(|authority| authority.as_str()).into_iter().chain(headers).map(host_name);
    let first = hosts.next().unwrap_or_default();
    let host = std::iter::once(first).chain(hosts).find(|host| !allows(&config.host_whitelist, host))?;
    let host = format!("{host:.255}");
    let message = format!(
        "quorate: host {host:?} is not allowed. To allow it, start the member with --host-whitelist={host}; with TLS every \
         host is allowed\n"
    );
    let mut response = Response::new(Body::new(Full::new(Bytes::from(message)).map_err(|never: Infallible| match never {})));
    *response.status_mut() = StatusCode::MISDIRECTED_REQUEST;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    Some(response)
}

fn host_name(authority: &str) -> &str {
    let split = authority.rsplit_once(':').filter(|(_, port)| port.bytes().all(|byte| byte.is_ascii_digit()));
    let host = split.map_or(authority, |(host, _)| host);
    host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host)
}

/// An empty list allows every name, as in etcd.
fn allows(names: &[String], name: &str) -> bool {
    names.is_empty() || names.iter().any(|known| known == ANY || known == name)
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
        let allowed = |cors: &[&str], origin| allowed_origin(&request("a", origin), &config(cors, &[]));
        assert_eq!(allowed(&["*"], "http://a").unwrap(), "*");
        assert_eq!(allowed(&["http://a", "http://b"], "http://b").unwrap(), "http://b");
        assert_eq!(allowed(&["http://a"], "http://b"), None);
    }
}
