//! Validates a member against `--initial-cluster`, for a bootstrap or a restore.

use etcd_wire::bootstrap::MemberSpec;
use etcd_wire::url::{Address, Url};
use resolver::Resolver;
use std::net::SocketAddr;

/// `--initial-cluster` omits the member, or lists URLs that differ from its advertised ones.
#[derive(Debug, thiserror::Error)]
#[error("--initial-cluster must include this member: {0}")]
pub struct NotInCluster(pub String);

/// Checks that `cluster` lists the member `name` with the peer URLs that it advertises.
pub fn check_member(
    cluster: &[MemberSpec],
    name: &str,
    advertised: &[Url],
) -> Result<(), NotInCluster> {
    let Some(member) = cluster.iter().find(|member| member.name == name) else {
        let mut names: Vec<&str> = cluster.iter().map(|member| member.name.as_str()).collect();
        names.sort_unstable();
        return Err(NotInCluster(format!("it lists {}, but --name is {name}", names.join(", "))));
    };
    if !urls_match(&member.peer_urls, advertised) {
        let join = |urls: &[Url]| urls.iter().map(Url::as_str).collect::<Vec<_>>().join(",");
        let listed = join(&member.peer_urls);
        let advertised = join(advertised);
        return Err(NotInCluster(format!(
            "it lists {name}={listed}, but --initial-advertise-peer-urls is {advertised}"
        )));
    }
    Ok(())
}

/// Whether both lists are equally long, and each URL has a match with the same scheme, the same
/// port and a common address. etcd compares them this way: `localhost` matches `127.0.0.1`, and
/// `[::1]` matches `[0:0:0:0:0:0:0:1]`. Host names that differ only in case or in a trailing dot
/// match, even if they do not resolve.
pub fn urls_match(one: &[Url], other: &[Url]) -> bool {
    one.len() == other.len()
        && one
            .iter()
            .all(|url| other.contains(url) || other.iter().any(|other| url_matches(url, other)))
}

/// Returns the first host name that does not currently resolve.
pub fn unresolved_host<'a>(urls: impl IntoIterator<Item = &'a Url>) -> Option<&'a str> {
    urls.into_iter().find(|url| addresses(url).is_empty()).and_then(|url| match url.address() {
        Address::Tcp { host, .. } => Some(host.as_str()),
        Address::Unix(_) => None,
    })
}

fn url_matches(one: &Url, other: &Url) -> bool {
    let shares_address = || {
        let other_addresses = addresses(other);
        addresses(one).iter().any(|address| other_addresses.contains(address))
    };
    one.is_secure() == other.is_secure() && (is_same_name(one, other) || shares_address())
}

fn is_same_name(one: &Url, other: &Url) -> bool {
    let (Address::Tcp { host: one, port }, Address::Tcp { host: other, port: other_port }) =
        (one.address(), other.address())
    else {
        return false;
    };
    let name = |host: &str| host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase();
    port == other_port && name(one) == name(other)
}

/// Resolves a URL. Returns no addresses if the lookup fails.
fn addresses(url: &Url) -> Vec<SocketAddr> {
    let Address::Tcp { host, port } = url.address() else { return Vec::new() };
    Resolver::system().lookup_blocking(host, *port).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equivalent_urls_match() {
        let urls = |text: &str| Url::parse_list(text).unwrap();
        for (one, other, same) in [
            (
                "http://127.0.0.1:1,http://127.0.0.2:2",
                "http://127.0.0.2:2,http://127.0.0.1:1",
                true,
            ),
            ("http://[::1]:1", "http://[0:0:0:0:0:0:0:1]:1", true),
            ("http://127.0.0.1:1", "http://127.0.0.1:2", false),
            ("http://127.0.0.1:1", "https://127.0.0.1:1", false),
            ("http://127.0.0.1:1", "http://127.0.0.1:1,http://127.0.0.2:1", false),
            ("http://localhost:1", "http://127.0.0.1:1", true),
            ("http://Nobody.invalid:1", "http://nobody.invalid.:1", true),
            ("http://nobody.invalid:1", "http://nobody.invalid:2", false),
            ("http://nobody.invalid:1", "http://another.invalid:1", false),
        ] {
            assert_eq!(urls_match(&urls(one), &urls(other)), same, "{one} and {other}");
        }
    }
}
