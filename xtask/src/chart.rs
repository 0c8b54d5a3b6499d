//! Tests the Helm chart with the scenarios of `tests/chart`.

use crate::image;
use crate::peers::python::Library;
use crate::peers::{self, conda};
use crate::release::Release;
use crate::shell::{is_root, root, run};
use std::path::PathBuf;
use std::process::Command;

/// kazoo's optional dependency for SASL authentication.
const PURE_SASL: Library = Library { name: "pure-sasl", marker: "puresasl/client.py", packages: &["pure-sasl==0.6.2"] };

/// The arguments are those of `tests/chart/run.py`. `binary` provides the binary for the image.
pub(crate) fn prove(arguments: &[&str], binary: impl FnOnce() -> Result<PathBuf, String>) -> Result<(), String> {
    // Reject a wrong argument before the release build.
    run(scenarios(arguments).arg("--list"))?;
    if arguments.iter().any(|argument| ["--list", "--help"].contains(argument)) {
        return Ok(());
    }
    if !is_root() {
        return Err("the chart's scenarios create network namespaces, which requires root".to_owned());
    }
    let fetchers: [peers::Fetcher; 5] =
        [peers::fetch, conda::fetch_kubernetes, conda::fetch_helm, conda::fetch_helm_3, || PURE_SASL.fetch()];
    fetchers.iter().try_for_each(|fetch| fetch())?;
    let archive = image::build(&Release::from_head()?, &binary()?)?;
    run(scenarios(arguments).arg("--image").arg(archive))
}

fn scenarios(arguments: &[&str]) -> Command {
    let mut python = Command::new("python3");
    python.arg("-B").arg(root().join("tests/chart/run.py")).args(arguments);
    python
}
