//! Chooses the endpoints to connect to.

use super::member::MemberUrlAndTls;
use crate::args::TlsArgs;
use cli::dev_endpoints::{DevEndpointsFile, DevTlsFiles, Product, note_path, read_dev, select_dev};
use std::net::TcpStream;
use std::time::Duration;

/// Where a member listens if nothing else is known.
const DEFAULT: &str = "127.0.0.1:2379";

impl From<DevTlsFiles> for TlsArgs {
    fn from(files: DevTlsFiles) -> TlsArgs {
        let DevTlsFiles { cacert, cert, key } = files;
        TlsArgs { cacert: Some(cacert), cert: Some(cert), key: Some(key), ..TlsArgs::default() }
    }
}

/// Like [`choose`], but a member at the default address takes precedence over a dev cluster: backups run unattended.
pub(super) fn choose_for_backup(given: &[String], tls: &TlsArgs) -> Result<Vec<MemberUrlAndTls>, String> {
    let is_listening =
        || DEFAULT.parse().is_ok_and(|address| TcpStream::connect_timeout(&address, Duration::from_secs(1)).is_ok());
    let has_dev_elsewhere = || read_dev(&note_path(Product::Etcd)).is_some_and(|dev| !dev.listens_at(DEFAULT));
    if given.iter().all(String::is_empty) && has_dev_elsewhere() && is_listening() {
        return choose(&[DEFAULT.to_owned()], tls);
    }
    choose(given, tls)
}

/// The members to ask, in order: those given, else a running dev's, else etcd's default.
pub(super) fn choose(given: &[String], tls: &TlsArgs) -> Result<Vec<MemberUrlAndTls>, String> {
    let given: Vec<&String> = given.iter().filter(|endpoint| !endpoint.is_empty()).collect();
    if !given.is_empty() {
        let urls: Result<_, String> = given.into_iter().map(|endpoint| url(endpoint, tls)).collect();
        return MemberUrlAndTls::all(urls?, tls);
    }
    match select_dev(Product::Etcd, DEFAULT) {
        Some(DevEndpointsFile { endpoints, tls: Some(files), .. }) if *tls == TlsArgs::default() => {
            MemberUrlAndTls::all(endpoints, &files.into())
        }
        Some(DevEndpointsFile { endpoints, .. }) => MemberUrlAndTls::all(endpoints, tls),
        None => MemberUrlAndTls::all(vec![url(DEFAULT, tls)?], tls),
    }
}

/// `host:port` with or without a scheme, as etcdctl takes it.
fn url(endpoint: &str, tls: &TlsArgs) -> Result<String, String> {
    let (scheme, address) = match endpoint.split_once("://") {
        None if tls.is_wanted() => ("https", endpoint),
        None => ("http", endpoint),
        Some((scheme @ ("http" | "https"), address)) => (scheme, address),
        Some(_) => return Err(format!("--endpoints {endpoint:?} is no address; expected host:port")),
    };
    let address = address.trim_end_matches('/');
    match address.rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => Ok(format!("{scheme}://{address}")),
        _ => Err(format!("--endpoints {endpoint:?} is no address; expected host:port, such as {DEFAULT}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_take_etcdctls_forms() {
        for (given, url_text) in [
            ("127.0.0.1:2379", "http://127.0.0.1:2379"),
            ("http://localhost:1/", "http://localhost:1"),
            ("[::1]:2379", "http://[::1]:2379"),
            ("https://a:1", "https://a:1"),
        ] {
            assert_eq!(url(given, &TlsArgs::default()).as_deref(), Ok(url_text));
        }
        let with_authority = TlsArgs { cacert: Some("ca.pem".to_owned()), ..TlsArgs::default() };
        for (given, url_text) in [("a:1", "https://a:1"), ("http://a:1", "http://a:1")] {
            assert_eq!(url(given, &with_authority).as_deref(), Ok(url_text));
        }
        for bad in ["localhost", "unix:///x", "a:b", ":2379"] {
            assert!(url(bad, &TlsArgs::default()).is_err(), "{bad}");
        }
    }
}
