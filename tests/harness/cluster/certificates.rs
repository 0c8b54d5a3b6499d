//! The certificates of a secure cluster.

use super::Spec;
use crate::harness::process::publish;
use crate::support::certificates::{ECDSA, Pki};
use crate::support::network;
use std::fs;
use std::process::Command;

/// A CA, and one key and certificate for all members.
pub struct Certificates {
    pki: Pki,
    extensions: String,
    generation: u32,
}

impl Certificates {
    pub fn new(spec: Spec<'_>) -> Certificates {
        let name =
            |member| format!("DNS:{},IP:{}", spec.host(member), network::ip(member as u8 + 1));
        let names = (0..spec.size).map(name).collect::<Vec<_>>().join(",");
        // Go etcd's gateway connects to its own member.
        let extensions = format!(
            "extendedKeyUsage=serverAuth,clientAuth\nsubjectAltName={names},IP:127.0.0.1\n"
        );
        let mut certificates =
            Certificates { pki: Pki::new("authority", ECDSA), extensions, generation: 0 };
        fs::copy(certificates.pki.path("ca.crt"), certificates.authority())
            .expect("copy CA certificate");
        certificates.rotate();
        certificates
    }

    pub fn authority(&self) -> String {
        self.pki.path("ca.pem").display().to_string()
    }

    /// The file with the current key and certificate.
    pub fn identity(&self) -> String {
        self.pki.path("member.pem").display().to_string()
    }

    fn common_name(&self) -> String {
        format!("generation-{}-member", self.generation)
    }

    pub fn has_rotated(&self) -> bool {
        self.generation > 1
    }

    pub fn rotate(&mut self) {
        self.generation += 1;
        self.pki.issue("next", &self.common_name(), &self.extensions, "30");
        let parts = ["next.key", "next.crt"]
            .map(|name| fs::read_to_string(self.pki.path(name)).expect("read key pair"));
        publish(self.identity().as_ref(), &parts.concat());
    }

    /// Whether a member presents the current certificate.
    pub fn is_presented(&self, host: &str, port: u16) -> bool {
        let mut openssl = Command::new("timeout");
        openssl.args([
            "60",
            "openssl",
            "s_client",
            "-connect",
            &format!("{host}:{port}"),
            "-cert",
            &self.identity(),
        ]);
        String::from_utf8_lossy(&openssl.output().expect("run openssl").stdout)
            .contains(&self.common_name())
    }
}
