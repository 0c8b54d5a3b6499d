//! Generates the certificates for a local TLS cluster.
//!
//! ```text
//!   tls/
//!     ca.pem                            the CA that members and clients trust
//!     member.pem      member-key.pem    server and peer certificate
//!     client.pem      client-key.pem    client certificate
//! ```

use cli::dev_endpoints::DevTlsFiles;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tls::{CertificateAndKeyPaths, CertificateParams, Connector, Issuer, Settings, TlsSetupError};

/// Certificate validity: ten years, so that expiry never breaks a dev cluster.
const GOOD_FOR: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CertificateFolder(PathBuf);

impl CertificateFolder {
    /// Returns the certificate directory of the cluster in `dir`.
    pub fn of(dir: &Path) -> CertificateFolder {
        CertificateFolder(dir.join("tls"))
    }

    /// Generates the certificates unless all files already exist.
    pub fn prepare(&self) -> Result<(), String> {
        let there = ["ca.pem", "member.pem", "member-key.pem", "client.pem", "client-key.pem"];
        if there.iter().all(|name| self.0.join(name).is_file()) {
            return Ok(());
        }
        self.make().map_err(|error| format!("cannot generate certificates: {error}"))
    }

    fn make(&self) -> Result<(), TlsSetupError> {
        let issuer = Issuer::new("quorate dev", GOOD_FOR)?;
        let hosts = ["localhost", "127.0.0.1", "::1"].map(str::to_owned);
        let member = issuer.issue(CertificateParams { common_name: "member", hosts: &hosts, good_for: GOOD_FOR })?;
        let client = issuer.issue(CertificateParams { common_name: "root", hosts: &[], good_for: GOOD_FOR })?;
        issuer.issued.write(&self.0, "ca")?;
        member.write(&self.0, "member")?;
        client.write(&self.0, "client").map(drop)
    }

    fn path(&self, name: &str) -> String {
        self.0.join(name).display().to_string()
    }

    /// Returns the client TLS files as absolute paths, because clients may run in another working directory.
    pub fn files(&self) -> DevTlsFiles {
        let here = CertificateFolder(std::path::absolute(&self.0).unwrap_or_else(|_| self.0.clone()));
        DevTlsFiles { cacert: here.path("ca.pem"), cert: here.path("client.pem"), key: here.path("client-key.pem") }
    }

    /// The TLS flags to pass to etcdctl.
    pub fn flags(&self) -> String {
        format!("--cacert {} --cert {} --key {}", self.path("ca.pem"), self.path("client.pem"), self.path("client-key.pem"))
    }

    /// The TLS connector for clients that query the members' status.
    pub(crate) fn connector(certificates: Option<&CertificateFolder>) -> Result<Connector, String> {
        let settings = certificates.map_or_else(Settings::default, |CertificateFolder(folder)| Settings {
            own: Some(CertificateAndKeyPaths { certificate: folder.join("client.pem"), key: folder.join("client-key.pem") }),
            authorities: Some(folder.join("ca.pem")),
            ..Settings::default()
        });
        Connector::new(settings, None).map_err(|error| error.to_string())
    }

    /// The TLS flags to pass to a member.
    pub fn member_flags(&self) -> Vec<String> {
        let of = |prefix: &str| {
            [("cert-file", "member.pem"), ("key-file", "member-key.pem"), ("trusted-ca-file", "ca.pem")]
                .map(|(flag, file)| format!("--{prefix}{flag}={}", self.path(file)))
        };
        let asks = ["--client-cert-auth", "--peer-client-cert-auth"].map(str::to_owned);
        of("").into_iter().chain(of("peer-")).chain(asks).collect()
    }

    /// Returns the TLS settings for zoo.cfg, and writes the combined key and certificate file that ZooKeeper requires.
    pub fn zoo_cfg(&self) -> std::io::Result<String> {
        let (store, authority) = (self.path("member-store.pem"), self.path("ca.pem"));
        std::fs::write(&store, [std::fs::read(self.path("member-key.pem"))?, std::fs::read(self.path("member.pem"))?].concat())?;
        let keys =
            ["ssl", "ssl.quorum"].map(|of| format!("{of}.keyStore.location={store}\n{of}.trustStore.location={authority}\n"));
        Ok(keys.concat() + "sslQuorum=true\nserverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n")
    }

    /// Returns the TLS sections of an etcd configuration file.
    pub fn configuration(&self) -> String {
        let section = |name: &str| {
            let (authority, own, key) = (self.path("ca.pem"), self.path("member.pem"), self.path("member-key.pem"));
            format!(
                "{name}-transport-security:\n  cert-file: {own:?}\n  key-file: {key:?}\n  trusted-ca-file: {authority:?}\n  \
                 client-cert-auth: true\n"
            )
        };
        section("client") + &section("peer")
    }
}
