//! Fetches Prometheus, to test the members' metrics against etcd's alert rules.

use super::apt::Apt;
use super::{commit_staging, peer_dir, staging_dir};
use anyhow::{Result, bail};

const VERSION: &str = "2.42.0";

/// Unpacks Debian's Prometheus into `target/peers/prometheus-<version>`.
pub(super) fn fetch() -> Result<()> {
    let name = format!("prometheus-{VERSION}");
    let program = peer_dir(&name).join("usr/bin/prometheus");
    if !program.is_file() {
        println!("peers: fetching prometheus {VERSION} from Debian bookworm");
        let staging = staging_dir(&name)?;
        Apt::open("bookworm")?.unpack(VERSION, &["prometheus"], &staging)?;
        if !staging.join("usr/bin/prometheus").is_file() {
            bail!("peers: package prometheus does not contain usr/bin/prometheus");
        }
        commit_staging(&name)?;
    }
    println!("peers: prometheus {VERSION} is ready at {}", program.display());
    Ok(())
}
