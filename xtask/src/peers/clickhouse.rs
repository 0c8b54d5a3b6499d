//! Fetches ClickHouse for `prove`.

use super::apt::Apt;
use super::{commit_staging, peer_dir, python, staging_dir};
use anyhow::Result;

const VERSION: &str = "18.16.1";

/// ClickHouse, and the libraries that a host with Python and curl may still lack.
const PACKAGES: &[&str] = &[
    "clickhouse-server",
    "clickhouse-common",
    "libboost-filesystem1.74.0",
    "libboost-program-options1.74.0",
    "libcapnp-0.9.2",
    "libcctz2",
    "libcpuinfo0",
    "libdouble-conversion3",
    "libfarmhash0",
    "libicu72",
    "libjemalloc2",
    "libltdl7",
    "libmariadb3",
    "libmetrohash1",
    "libodbc2",
    "libpcre3",
    "libpococrypto80",
    "libpocodata80",
    "libpocodataodbc80",
    "libpocofoundation80",
    "libpocojson80",
    "libpocomongodb80",
    "libpoconet80",
    "libpoconetssl80",
    "libpocoutil80",
    "libpocoxml80",
    "librdkafka1",
    "libre2-9",
];

/// Unpacks ClickHouse into `target/peers/clickhouse-<version>`, and fetches kazoo for its test.
pub(crate) fn fetch() -> Result<()> {
    let name = format!("clickhouse-{VERSION}");
    let server = peer_dir(&name).join("usr/sbin/clickhouse-server");
    if !server.is_file() {
        println!("peers: fetching ClickHouse {VERSION} from Debian bookworm");
        Apt::open("bookworm")?.unpack(VERSION, PACKAGES, &staging_dir(&name)?)?;
        commit_staging(&name)?;
    }
    println!("peers: ClickHouse {VERSION} is ready at {}", server.display());
    python::KAZOO.fetch()
}
