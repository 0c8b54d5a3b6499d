//! Tests the Helm chart with the scenarios of `tests/chart`.

use crate::peers::python::Library;
use crate::peers::{self, conda};
use crate::release::Release;
use crate::shell::{is_root, root, run};
use crate::{dist, image};
use std::fs;
use std::path::PathBuf;
use std::process::Command;

/// kazoo's optional dependency for SASL authentication.
const PURE_SASL: Library = Library { name: "pure-sasl", marker: "puresasl/client.py", packages: &["pure-sasl==0.6.2"] };

/// `--binary FILE` selects the binary in the image. The other arguments are those of `tests/chart/run.py`.
pub(crate) fn prove(arguments: &[String]) -> Result<(), String> {
    let (binary, arguments) = take_binary(arguments)?;
    // Reject a wrong argument before the release build.
    run(scenarios(&arguments).arg("--list"))?;
    if arguments.iter().any(|argument| ["--list", "--help"].contains(argument)) {
        return Ok(());
    }
    if !is_root() {
        return Err("the chart's scenarios create network namespaces, which requires root".to_owned());
    }
    let fetchers: [peers::Fetcher; 5] =
        [peers::fetch, conda::fetch_kubernetes, conda::fetch_helm, conda::fetch_helm_3, || PURE_SASL.fetch()];
    fetchers.iter().try_for_each(|fetch| fetch())?;
    let archive = image::build(&Release::from_head()?, &binary.map_or_else(dist::binary, Ok)?)?;
    run(scenarios(&arguments).arg("--image").arg(archive))
}

fn take_binary(arguments: &[String]) -> Result<(Option<PathBuf>, Vec<&str>), String> {
    let (mut binary, mut others) = (None, Vec::new());
    let mut words = arguments.iter().flat_map(|argument| argument.splitn(2, '='));
    while let Some(word) = words.next() {
        if word == "--binary" {
            let file = words.next().unwrap_or_default();
            binary = Some(fs::canonicalize(file).map_err(|error| format!("invalid --binary {file:?}: {error}"))?);
        } else {
            others.push(word);
        }
    }
    Ok((binary, others))
}

fn scenarios(arguments: &[&str]) -> Command {
    let mut python = Command::new("python3");
    python.arg("-B").arg(root().join("tests/chart/run.py")).args(arguments);
    python
}
