//! Fetches client libraries from PyPI, and tools that validate the manifests in docs/deploy.

use super::{commit_staging, peer_dir, staging_dir};
use crate::shell::{exists, run_quiet};
use anyhow::{Context, Result, bail};
use std::process::Command;

/// A Python package and its dependencies, installed for use with `PYTHONPATH`.
pub(crate) struct Library {
    /// Directory name in `target/peers`.
    pub(crate) name: &'static str,
    /// A file whose presence indicates that the library is installed.
    pub(crate) marker: &'static str,
    /// All packages to install, with pinned versions.
    pub(crate) packages: &'static [&'static str],
}

pub(super) const KAZOO: Library =
    Library { name: "kazoo", marker: "kazoo/client.py", packages: &["kazoo==2.11.0"] };

const LIBRARIES: [Library; 5] = [
    KAZOO,
    Library {
        name: "python-etcd3",
        marker: "etcd3/client.py",
        // etcd3's generated code predates protobuf 4, and its retry logic needs tenacity < 7.
        packages: &[
            "etcd3==0.12.0",
            "protobuf==3.20.3",
            "tenacity==6.3.1",
            "grpcio==1.85.1",
            "six==1.17.0",
            "typing_extensions==4.16.0",
        ],
    },
    Library {
        name: "python-aetcd",
        marker: "aetcd/client.py",
        packages: &[
            "aetcd==1.0.0",
            "protobuf==7.36.2",
            "grpcio==1.85.1",
            "typing_extensions==4.16.0",
        ],
    },
    Library {
        // The last Python release, which parses a file without a container engine.
        name: "docker-compose",
        marker: "compose/__main__.py",
        packages: &[
            "docker-compose==1.29.2",
            "PyYAML==6.0.2",
            "attrs==24.2.0",
            "certifi==2024.8.30",
            "charset-normalizer==3.4.0",
            "distro==1.9.0",
            "docker==5.0.3",
            "dockerpty==0.4.1",
            "docopt==0.6.2",
            "idna==3.10",
            "jsonschema==3.2.0",
            "pyrsistent==0.20.0",
            "python-dotenv==0.21.1",
            "requests==2.31.0",
            "setuptools==69.5.1",
            "six==1.17.0",
            "texttable==1.7.0",
            "urllib3==1.26.20",
            "websocket-client==0.59.0",
        ],
    },
    Library {
        // Bundles the official Kubernetes schemas.
        name: "kubernetes-validate",
        marker: "kubernetes_validate/__main__.py",
        packages: &[
            "kubernetes-validate==1.37.0",
            "PyYAML==6.0.2",
            "attrs==24.2.0",
            "importlib-resources==6.4.5",
            "jsonschema==4.23.0",
            "jsonschema-specifications==2023.12.1",
            "packaging==24.1",
            "referencing==0.35.1",
            "rpds-py==0.20.0",
            "typing_extensions==4.12.2",
        ],
    },
];

pub(crate) fn fetch() -> Result<()> {
    super::join_failures(LIBRARIES.iter().map(Library::fetch))
}

impl Library {
    pub(crate) fn fetch(&self) -> Result<()> {
        let Library { name, marker, packages } = self;
        if !peer_dir(name).join(marker).is_file() {
            println!("peers: fetching {}", packages[0]);
            if !exists("python3") {
                bail!("peers: {name} requires python3 (3.8 or newer), which was not found");
            }
            let staging = staging_dir(name)?;
            let mut pip = Command::new("python3");
            pip.args([
                "-m",
                "pip",
                "install",
                "--quiet",
                "--disable-pip-version-check",
                "--no-deps",
                "--target",
            ]);
            run_quiet(pip.arg(&staging).args(*packages)).with_context(|| {
                format!("peers: cannot install {name} with pip (Debian: python3-pip)")
            })?;
            commit_staging(name)?;
        }
        println!("peers: {name} is ready at {}", peer_dir(name).display());
        Ok(())
    }
}
