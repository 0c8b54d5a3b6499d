//! Reads the initial members from DNS SRV records, one member per record.
//!
//! etcd skips a target that does not resolve yet, so its members can bootstrap different clusters.
//! Here every record counts.

use etcd_migrate::initial_cluster::urls_match;
use etcd_wire::bootstrap::MemberSpec;
use etcd_wire::url::{Url, UrlError};
use runtime::srv;
use std::slice::from_ref;
use tokio::task::{JoinError, spawn_blocking};

#[derive(Debug, thiserror::Error)]
pub(super) enum DnsError {
    #[error(transparent)]
    Lookup(#[from] std::io::Error),
    #[error("invalid SRV record in {domain}: {error}")]
    InvalidRecord { domain: String, error: UrlError },
    #[error(
        "cannot find local etcd member {name:?} in SRV records: none of {records} has the scheme, \
         address and port of --initial-advertise-peer-urls={advertised}"
    )]
    NotListed { name: String, records: String, advertised: String },
    #[error(transparent)]
    Task(#[from] JoinError),
}

pub(super) async fn members(
    domain: &str,
    suffix: &str,
    me: MemberSpec,
) -> Result<Vec<MemberSpec>, DnsError> {
    let records = srv::lookup(srv::ETCD_SERVER, suffix, domain).await?;
    let urls =
        records.iter().map(|record| Url::parse(&record.url())).collect::<Result<Vec<_>, _>>();
    let urls =
        urls.map_err(|error| DnsError::InvalidRecord { domain: domain.to_owned(), error })?;
    spawn_blocking(move || name_members(urls, &me)).await?
}

/// Finds this member by address. As in etcd, the others are numbered until they publish their
/// names.
fn name_members(mut urls: Vec<Url>, me: &MemberSpec) -> Result<Vec<MemberSpec>, DnsError> {
    // A port that is listed with both schemes is one member.
    let is_secure = me.peer_urls.iter().any(Url::is_secure);
    urls.sort_by_key(|url| (url.address().clone(), url.is_secure() != is_secure));
    urls.dedup_by(|one, other| one.address() == other.address());

    let is_own =
        |url: &Url| me.peer_urls.iter().any(|own| urls_match(from_ref(own), from_ref(url)));
    let (mut own, others): (Vec<Url>, Vec<Url>) = urls.into_iter().partition(is_own);
    if own.is_empty() {
        let join = |urls: &[Url]| urls.iter().map(Url::as_str).collect::<Vec<_>>().join(",");
        return Err(DnsError::NotListed {
            name: me.name.clone(),
            records: join(&others),
            advertised: join(&me.peer_urls),
        });
    }

    own.sort();
    let names = (0_usize..).map(|number| number.to_string()).filter(|name| *name != me.name);
    let others = names.zip(others).map(|(name, url)| MemberSpec { name, peer_urls: vec![url] });
    Ok(others.chain([MemberSpec { name: me.name.clone(), peer_urls: own }]).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::startup::discovery::format_members;

    fn cluster(records: &str, name: &str, advertised: &str) -> Result<String, DnsError> {
        let me =
            MemberSpec { name: name.to_owned(), peer_urls: Url::parse_list(advertised).unwrap() };
        name_members(Url::parse_list(records).unwrap(), &me).map(|members| format_members(&members))
    }

    #[test]
    fn member_finds_itself_by_address_and_keeps_the_records_url() {
        let found = cluster(
            "http://localhost:1,http://localhost:2,https://localhost:3",
            "0",
            "http://127.0.0.1:2",
        );
        assert_eq!(
            found.unwrap(),
            "1=http://localhost:1,2=https://localhost:3,0=http://localhost:2"
        );
        let error =
            cluster("http://localhost:1", "m", "https://127.0.0.1:1").unwrap_err().to_string();
        assert!(error.starts_with("cannot find local etcd member \"m\" in SRV records"), "{error}");
    }

    #[test]
    fn port_with_both_schemes_is_one_member() {
        let records =
            "http://localhost:1,https://localhost:1,http://localhost:2,https://localhost:2";
        assert_eq!(
            cluster(records, "m", "https://localhost:1").unwrap(),
            "0=https://localhost:2,m=https://localhost:1"
        );
    }
}
