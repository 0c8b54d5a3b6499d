//! Checks of a cluster whose faults are repaired. The checks of the clients' own observations are
//! in `history`.

pub mod backup;

use super::report::{Finding, Outcome};
use super::{Cluster, Product};
use crate::support::{quorate_binary, wait};
use serde_json::Value;
use std::process::Command;
use std::time::Duration;

pub type Checker = fn(&mut Cluster) -> Result<(), Finding>;

const READ_TIMEOUT: Duration = Duration::from_secs(20);

/// Every running member has all acknowledged writes, once each, and no others.
pub fn writes(cluster: &mut Cluster) -> Result<(), Finding> {
    cluster.running().into_iter().try_for_each(|member| {
        let mut client = cluster.client(member, READ_TIMEOUT);
        let mut result = None;
        wait(&format!("the contents of {}", cluster.name(member)), || {
            result = cluster.ledger.audit(&mut client);
            result.is_some()
        });
        result.expect("the read succeeded").map_err(|finding| finding.on(&cluster.name(member)))
    })
}

/// The members agree on the hash of etcd's history, or on the digests of ZooKeeper's transactions.
pub fn hashes(cluster: &mut Cluster) -> Result<(), Finding> {
    let hash = |member: usize| match cluster.product {
        Product::Etcd => {
            let output = cluster.run(
                member,
                &format!("endpoint hashkv -w json --rev={}", cluster.ledger.last_version()),
            );
            let response =
                &serde_json::from_str::<Value>(&output).expect("valid JSON")[0]["HashKV"];
            format!(
                "{} after a compaction at {}",
                response["hash"].as_u64().expect("a hash"),
                response["compact_revision"]
            )
        }
        Product::ZooKeeper => cluster.members.zookeeper().servers[member]
            .metric("zk_digest_mismatches_count")
            .expect("a count"),
    };
    let members = cluster.product.select(cluster.all(), cluster.all_but(&cluster.originals));
    let found: Vec<String> = members.into_iter().map(hash).collect();
    if found.iter().all(|hash| hash == cluster.product.select(found[0].as_str(), "0")) {
        return Ok(());
    }
    Err(Finding {
        outcome: Outcome::WrongValue,
        subject: format!("the members have diverged: {found:?}"),
    })
}

/// Kills all members, checks Quorate's directories with `quorate verify`, and starts the members
/// again.
pub fn files(cluster: &mut Cluster) -> Result<(), Finding> {
    cluster.kill(&cluster.all());
    let verify = |member| {
        Command::new(quorate_binary())
            .arg("verify")
            .arg(cluster.members.dir(member))
            .output()
            .expect("run verify")
    };
    let failure = cluster
        .all_but(&cluster.originals)
        .into_iter()
        .map(verify)
        .find(|output| !output.status.success());
    cluster.spawn(&cluster.all());

    let Some(output) = failure else { return Ok(()) };
    Err(Finding {
        outcome: Outcome::CorruptFile,
        subject: String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into(),
    })
}

/// After a rotation, every Quorate member presents the new certificate.
pub fn certificates(cluster: &mut Cluster) -> Result<(), Finding> {
    let certificates = cluster.certificates.as_ref().expect("the cluster is secure");
    let is_current = |member| {
        certificates.is_presented(cluster.members.host(member), cluster.product.select(2379, 3888))
    };
    if !certificates.has_rotated()
        || cluster.all_but(&cluster.originals).into_iter().all(is_current)
    {
        return Ok(());
    }
    Err(Finding { outcome: Outcome::StaleCertificate, subject: "server".to_owned() })
}
