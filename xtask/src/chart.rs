//! Tests the Helm chart with the scenarios of `tests/chart`.

use crate::image;
use crate::other_builds::{LATEST_RELEASE, build_commit};
use crate::peers::python::Library;
use crate::peers::{self, conda, containerd};
use crate::release::Release;
use crate::shell::{exists, is_root, read, root, run};
use anyhow::{Result, bail};
use std::path::PathBuf;
use std::process::Command;

/// kazoo's optional dependency for SASL authentication.
const PURE_SASL: Library =
    Library { name: "pure-sasl", marker: "puresasl/client.py", packages: &["pure-sasl==0.6.2"] };

/// The programs that must be installed on the host, each with its Debian package.
const HOST_PROGRAMS: [(&str, &str); 4] =
    [("ip", "iproute2"), ("nft", "nftables"), ("openssl", "openssl"), ("unshare", "util-linux")];

const FETCHERS: [peers::Fetcher; 7] = [
    peers::fetch,
    conda::fetch_kubernetes,
    conda::fetch_kubernetes_node,
    conda::fetch_coredns,
    conda::fetch_helm_3,
    containerd::fetch,
    || PURE_SASL.fetch(),
];

/// The scenario that needs a build of the latest release.
const UPGRADE_RELEASED: &str = "upgrade-released";

/// The arguments are those of `tests/chart/run.py`. `binary` provides the binary for the image.
pub(crate) fn prove(arguments: &[&str], binary: impl FnOnce() -> Result<PathBuf>) -> Result<()> {
    // Reject a wrong argument before the release build.
    let selected = read(scenarios(arguments).arg("--list"))?;
    print!("{selected}");
    if arguments.iter().any(|argument| ["--list", "--help"].contains(argument)) {
        return Ok(());
    }

    if !is_root() {
        bail!("the chart's scenarios create network namespaces, which requires root");
    }
    if let Some((program, package)) = HOST_PROGRAMS.iter().find(|(program, _)| !exists(program)) {
        bail!(
            "the chart's scenarios need {program}, which is not on PATH; install the package \
             {package}"
        );
    }
    FETCHERS.iter().try_for_each(|fetch| fetch())?;

    let binary = binary()?;
    let archive = image::build(&Release::from_head()?, &binary)?;
    let mut command = scenarios(arguments);
    command.arg("--image").arg(archive).arg("--image-binary").arg(binary);
    if selected.split_whitespace().any(|name| name == UPGRADE_RELEASED) {
        command
            .args(["--released-commit", LATEST_RELEASE, "--released-binary"])
            .arg(build_commit(LATEST_RELEASE)?);
    }
    run(&mut command)
}

fn scenarios(arguments: &[&str]) -> Command {
    let mut python = Command::new("python3");
    python.arg("-B").arg(root().join("tests/chart/run.py")).args(arguments);
    python
}
