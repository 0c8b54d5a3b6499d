//! Fetches Patroni, which stores its state in etcd, and the PostgreSQL server that it manages.

use super::apt::Apt;
use super::python::Library;
use super::{commit_staging, peer_dir, staging_dir};
use anyhow::{Result, bail};

const PATRONI: Library = Library {
    name: "patroni",
    marker: "patroni/__main__.py",
    packages: &[
        "patroni==4.1.5",
        "python-etcd==0.4.5",
        "psycopg2-binary==2.9.13",
        "dnspython==2.9.2",
        "idna==3.22",
        "psutil==7.2.2",
        "python-dateutil==4.0.0",
        "PyYAML==6.0.5",
        "urllib3==2.8.1",
    ],
};

/// The major version, which is constant across Debian bookworm updates.
const POSTGRESQL_VERSION: &str = "15";

/// PostgreSQL, and the libraries that a host with curl and openssl may still lack.
const PACKAGES: [&str; 7] = [
    "postgresql-15",
    "postgresql-client-15",
    "libpq5",
    "libicu72",
    "libldap-2.5-0",
    "libsasl2-2",
    "libxml2",
];

/// Installs Patroni into `target/peers/patroni` and PostgreSQL into
/// `target/peers/postgresql-<version>`.
pub(super) fn fetch() -> Result<()> {
    PATRONI.fetch()?;
    let name = format!("postgresql-{POSTGRESQL_VERSION}");
    let bin_dir = format!("usr/lib/postgresql/{POSTGRESQL_VERSION}/bin");
    if !peer_dir(&name).join(&bin_dir).join("postgres").is_file() {
        println!("peers: fetching PostgreSQL {POSTGRESQL_VERSION} from Debian bookworm");
        let staging = staging_dir(&name)?;
        Apt::open("bookworm")?.unpack(POSTGRESQL_VERSION, &PACKAGES, &staging)?;
        if !staging.join(&bin_dir).join("postgres").is_file() {
            bail!("peers: package {} does not contain {bin_dir}/postgres", PACKAGES[0]);
        }
        commit_staging(&name)?;
    }
    println!(
        "peers: PostgreSQL {POSTGRESQL_VERSION} is ready at {}",
        peer_dir(&name).join(&bin_dir).display()
    );
    Ok(())
}
