//! Fetches MIT Kerberos: the KDC, its admin tools, and the library that servers and clients
//! authenticate with.

use super::apt::Apt;
use super::{commit_staging, peer_dir, staging_dir};
use anyhow::{Result, bail};

/// The upstream version, which is constant across Debian bookworm updates.
const VERSION: &str = "1.20.1";

/// The programs and all their dependencies except libc.
const PACKAGES: [&str; 17] = [
    "krb5-kdc",
    "krb5-admin-server",
    "krb5-user",
    "libgssapi-krb5-2",
    "libgssrpc4",
    "libk5crypto3",
    "libkadm5clnt-mit12",
    "libkadm5srv-mit12",
    "libkdb5-10",
    "libkrb5-3",
    "libkrb5support0",
    "libcom-err2",
    "libev4",
    "libkeyutils1",
    "libss2",
    "libverto1",
    "libverto-libev1",
];

/// Unpacks the packages into `target/peers/kerberos`.
pub(super) fn fetch() -> Result<()> {
    const NAME: &str = "kerberos";
    const KDC: &str = "usr/sbin/krb5kdc";
    if !peer_dir(NAME).join(KDC).is_file() {
        println!("peers: fetching MIT Kerberos {VERSION} from Debian bookworm");
        let staging = staging_dir(NAME)?;
        Apt::open("bookworm")?.unpack(VERSION, &PACKAGES, &staging)?;
        if !staging.join(KDC).is_file() {
            bail!("peers: package {} does not contain {KDC}", PACKAGES[0]);
        }
        commit_staging(NAME)?;
    }
    println!("peers: MIT Kerberos {VERSION} is ready at {}", peer_dir(NAME).display());
    Ok(())
}
