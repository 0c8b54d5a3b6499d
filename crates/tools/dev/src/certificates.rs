//! Generates the certificates for a local TLS cluster.
//!
//! ```text
//!   tls/
//!     ca.pem                            the CA that members and clients trust
//!     member.pem      member-key.pem    server and peer certificate
//!     client.pem      client-key.pem    client certificate
//! ```

use anyhow::{Context, Result};
use cli::dev_endpoints::DevTlsFiles;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tls::{CertificateAndKeyPaths, CertificateParams, Connector, Issuer, Settings, TlsSetupError};

/// Certificate validity: ten years, so that expiry never breaks a dev cluster.
const VALIDITY: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CertificateDir(PathBuf);

impl CertificateDir {
    /// Returns the certificate directory of the cluster in `dir`.
    pub fn of(dir: &Path) -> CertificateDir {
        CertificateDir(dir.join("tls"))
    }

    /// Generates the certificates unless all files already exist.
    pub fn prepare(&self) -> Result<()> {
        self.prepare_for(&["localhost", "127.0.0.1", "::1"].map(str::to_owned))
    }

    /// Like [`prepare`](Self::prepare), for members with these host names and addresses.
    pub fn prepare_for(&self, hosts: &[String]) -> Result<()> {
        let required = ["ca.pem", "member.pem", "member-key.pem", "client.pem", "client-key.pem"];
        if required.iter().all(|name| self.0.join(name).is_file()) {
            return Ok(());
        }
        self.generate(hosts).context("cannot generate certificates")
    }

    fn generate(&self, hosts: &[String]) -> Result<(), TlsSetupError> {
        let issuer = Issuer::new("quorate dev", VALIDITY)?;
        let member =
            issuer.issue(CertificateParams { common_name: "member", hosts, validity: VALIDITY })?;
        let client = issuer.issue(CertificateParams {
            common_name: "root",
            hosts: &[],
            validity: VALIDITY,
        })?;
        issuer.issued.write(&self.0, "ca")?;
        member.write(&self.0, "member")?;
        client.write(&self.0, "client").map(drop)
    }

    fn path(&self, name: &str) -> String {
        self.0.join(name).display().to_string()
    }

    /// Returns the client TLS files as absolute paths, because clients may run in another working
    /// directory.
    pub fn files(&self) -> DevTlsFiles {
        let absolute =
            CertificateDir(std::path::absolute(&self.0).unwrap_or_else(|_| self.0.clone()));
        DevTlsFiles {
            cacert: absolute.path("ca.pem"),
            cert: absolute.path("client.pem"),
            key: absolute.path("client-key.pem"),
        }
    }

    /// The TLS flags to pass to etcdctl.
    pub fn flags(&self) -> String {
        format!(
            "--cacert {} --cert {} --key {}",
            self.path("ca.pem"),
            self.path("client.pem"),
            self.path("client-key.pem")
        )
    }

    /// The TLS connector for clients that query the members' status.
    pub(crate) fn connector(certificates: Option<&CertificateDir>) -> Result<Connector> {
        let settings =
            certificates.map_or_else(Settings::default, |CertificateDir(dir)| Settings {
                identity: Some(CertificateAndKeyPaths {
                    certificate: dir.join("client.pem"),
                    key: dir.join("client-key.pem"),
                }),
                ca_file: Some(dir.join("ca.pem")),
                ..Settings::default()
            });
        Ok(Connector::new(settings, None)?)
    }

    /// The TLS flags to pass to a member.
    pub fn member_flags(&self) -> Vec<String> {
        let flags_with_prefix = |prefix: &str| {
            [
                ("cert-file", "member.pem"),
                ("key-file", "member-key.pem"),
                ("trusted-ca-file", "ca.pem"),
            ]
            .map(|(flag, file)| format!("--{prefix}{flag}={}", self.path(file)))
        };
        let client_auth = ["--client-cert-auth", "--peer-client-cert-auth"].map(str::to_owned);
        flags_with_prefix("")
            .into_iter()
            .chain(flags_with_prefix("peer-"))
            .chain(client_auth)
            .collect()
    }

    /// Returns the TLS settings for zoo.cfg, and writes the combined key and certificate file that
    /// ZooKeeper requires.
    pub fn zoo_cfg(&self) -> std::io::Result<String> {
        let store = self.path("member-store.pem");
        let ca = self.path("ca.pem");
        std::fs::write(
            &store,
            [std::fs::read(self.path("member-key.pem"))?, std::fs::read(self.path("member.pem"))?]
                .concat(),
        )?;
        let keys = ["ssl", "ssl.quorum"].map(|prefix| {
            format!("{prefix}.keyStore.location={store}\n{prefix}.trustStore.location={ca}\n")
        });
        Ok(keys.concat()
            + "sslQuorum=true\n\
                 serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n")
    }

    /// Returns the TLS sections of an etcd configuration file.
    pub fn configuration(&self) -> String {
        let section = |name: &str| {
            let ca = self.path("ca.pem");
            let cert = self.path("member.pem");
            let key = self.path("member-key.pem");
            format!(
                "{name}-transport-security:\n  cert-file: {cert:?}\n  key-file: {key:?}\n  \
                 trusted-ca-file: {ca:?}\n  client-cert-auth: true\n"
            )
        };
        section("client") + &section("peer")
    }
}
