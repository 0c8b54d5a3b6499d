//! The CAs that are trusted if no CA file is configured. As in Go and Java, they are read once, and
//! unusable entries are skipped.

use super::certificate::Certificate;
use super::pem;
use super::policy::Policy;
use super::store::KeyStoreContents;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::{env, fs};

/// Go reads the first of these bundles that exists, and every file in the directories
/// (`crypto/x509/root_linux.go`).
const BUNDLES: [&str; 6] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/tls/cacert.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
];
const DIRECTORIES: &str = "/etc/ssl/certs:/etc/pki/tls/certs";
/// Java reads the first of these stores below its home directory (`TrustStoreManager`). `jre` is
/// Java 8's layout.
const JAVA_STORES: [&str; 4] = [
    "lib/security/jssecacerts",
    "lib/security/cacerts",
    "jre/lib/security/jssecacerts",
    "jre/lib/security/cacerts",
];
/// The stores to which the JDKs of Linux distributions link.
const DISTRIBUTION_JAVA_STORES: [&str; 2] =
    ["/etc/ssl/certs/java/cacerts", "/etc/pki/java/cacerts"];

type Variables<'a> = &'a dyn Fn(&str) -> Option<OsString>;

pub(crate) fn certificates(policy: Policy) -> &'static [Certificate] {
    static GO: OnceLock<Vec<Certificate>> = OnceLock::new();
    static JAVA: OnceLock<Option<Vec<Certificate>>> = OnceLock::new();
    let variables = |name: &str| env::var_os(name).filter(|value| !value.is_empty());
    let java =
        (policy == Policy::Java).then(|| JAVA.get_or_init(|| as_java(&variables)).as_deref());
    java.flatten().unwrap_or_else(|| GO.get_or_init(|| as_go(&variables)))
}

fn as_go(variables: Variables<'_>) -> Vec<Certificate> {
    let bundles = variables("SSL_CERT_FILE")
        .map_or_else(|| BUNDLES.map(PathBuf::from).to_vec(), |file| vec![file.into()]);
    let directories = variables("SSL_CERT_DIR").unwrap_or_else(|| DIRECTORIES.into());
    let entries = env::split_paths(&directories)
        .filter_map(|directory| fs::read_dir(directory).ok())
        .flatten()
        .flatten();
    let files = bundles
        .into_iter()
        .find(|path| path.is_file())
        .into_iter()
        .chain(entries.map(|entry| entry.path()));
    // A directory has several links to each certificate, and usually the bundle too.
    let files: BTreeSet<PathBuf> =
        files.filter_map(|path| path.canonicalize().ok()).filter(|path| path.is_file()).collect();
    let blocks: BTreeSet<String> = files
        .iter()
        .filter_map(|path| storage::whole_file::read_large(path).ok())
        .flat_map(|bytes| pem::certificate_blocks(&bytes))
        .collect();
    blocks.iter().filter_map(|block| pem::certificates(block.as_bytes()).ok()).flatten().collect()
}

/// Returns `None` on a host without a Java trust store, and if a variable names the CAs.
fn as_java(variables: Variables<'_>) -> Option<Vec<Certificate>> {
    if variables("SSL_CERT_FILE").or_else(|| variables("SSL_CERT_DIR")).is_some() {
        return None;
    }
    let in_home = variables("JAVA_HOME")
        .into_iter()
        .flat_map(|home| JAVA_STORES.map(|store| Path::new(&home).join(store)));
    let bytes = in_home
        .chain(DISTRIBUTION_JAVA_STORES.map(PathBuf::from))
        .find_map(|path| storage::whole_file::read_large(path).ok())?;
    let store = ["", "changeit"]
        .into_iter()
        .find_map(|password| KeyStoreContents::read(&bytes, password).ok());
    Some(
        store
            .unwrap_or_default()
            .trusted
            .iter()
            .filter_map(|der| Certificate::from_der(der))
            .collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Issuer;
    use std::time::Duration;

    #[test]
    fn bundle_and_directories_are_read_and_corrupt_entries_are_skipped() {
        let root = tempfile::tempdir().unwrap();
        let pem = |name| Issuer::new(name, Duration::from_secs(60)).unwrap().issued.certificate;
        let corrupt = "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n";
        let bundle = root.path().join("bundle");
        let directory = root.path().join("certs");
        let first = pem("first");
        fs::create_dir(&directory).unwrap();
        fs::write(&bundle, format!("{corrupt}{first}")).unwrap();
        fs::write(directory.join("site.crt"), first + &pem("second")).unwrap();
        fs::write(directory.join("README"), "text").unwrap();
        let directories = format!("/nonexistent:{}", directory.display());
        let found = as_go(&|name| {
            Some(if name == "SSL_CERT_FILE" {
                bundle.clone().into()
            } else {
                directories.clone().into()
            })
        });
        let mut names: Vec<String> = found.iter().filter_map(Certificate::common_name).collect();
        names.sort();
        assert_eq!(names, ["first", "second"]);
    }

    #[test]
    fn java_prefers_jssecacerts() {
        let home = tempfile::tempdir().unwrap();
        let mut stores = JAVA_STORES.into_iter();
        fs::create_dir_all(home.path().join("lib/security")).unwrap();
        for name in ["site", "public"] {
            let pem = Issuer::new(name, Duration::from_secs(60)).unwrap().issued.certificate;
            let der = pem::certificates(pem.as_bytes()).unwrap()[0].x509.to_der().unwrap();
            // Version 1, with one trusted certificate without an alias or a date.
            let header = [0xfeed_feed, 1, 1, 2].map(u32::to_be_bytes).concat();
            let store =
                [&header[..], &[0; 10], &(der.len() as u32).to_be_bytes(), &der, &[0; 20]].concat();
            fs::write(home.path().join(stores.next().unwrap()), store).unwrap();
        }
        let found = as_java(&|name| (name == "JAVA_HOME").then(|| home.path().into())).unwrap();
        assert_eq!(Vec::from_iter(found.iter().filter_map(Certificate::common_name)), ["site"]);
    }
}
