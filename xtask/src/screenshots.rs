//! Takes the screenshots of Quorate's web pages for README.md and the manuals.

use crate::shell::{PROFILE, built, cargo, root, run};
use crate::{lint, peers};
use serde_json::Value;
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};

/// File name, `quorate` arguments, and scenario in `tests/tools/browser/screenshots.cjs`.
const SCREENSHOTS: [(&str, &[&str], &str); 3] = [
    ("live-etcd.webp", &["dev", "--json", "--fresh", "--base-port", "12379"], "raft"),
    ("live-zookeeper.webp", &["dev", "--json", "--fresh", "--base-port", "12181", "--zookeeper"], "ensemble"),
    ("lab.webp", &["lab", "--port", "0"], "lab"),
];

/// Maximum size of a screenshot, to keep clones fast.
const BYTES_MAX: u64 = 150_000;

/// Writes all screenshots to `docs/screenshots`.
pub(crate) fn take() -> Result<(), String> {
    peers::fetch()?;
    // Build as `test --all` does, to reuse its artifacts.
    run(cargo("build").args(PROFILE).args(["--bin", "quorate"]).envs(lint::while_building()?))?;
    let program = built("quorate")?;
    let folder = root().join("docs/screenshots");
    fs::create_dir_all(&folder).map_err(|error| format!("cannot create {}: {error}", folder.display()))?;
    for (name, arguments, check) in SCREENSHOTS {
        let picture = folder.join(name);
        let served = Served::start(&program, arguments)?;
        let found = root().join("target/peers");
        let mut node = Command::new("node");
        node.arg(root().join("tests/tools/browser/screenshots.cjs")).args([&served.address, check]);
        node.env("NODE_PATH", found.join("node-playwright/node_modules")).env("CHROMIUM", found.join("chromium"));
        run(node.env("SCREENSHOT", &picture))?;
        let bytes = fs::metadata(&picture).map_err(|error| format!("{}: {error}", picture.display()))?.len();
        if bytes > BYTES_MAX {
            return Err(format!("{} is {bytes} bytes, over the limit of {BYTES_MAX}", picture.display()));
        }
        println!("xtask: wrote {}", picture.display());
    }
    Ok(())
}

/// A process that serves a page. Killed on drop.
struct Served {
    process: Child,
    address: String,
    /// Kept open because `dev` exits when its stdout closes.
    _lines: BufReader<ChildStdout>,
}

impl Served {
    fn start(program: &Path, arguments: &[&str]) -> Result<Served, String> {
        let folder = root().join("target/screenshots");
        fs::create_dir_all(&folder).map_err(|error| format!("cannot create {}: {error}", folder.display()))?;
        // Use a private runtime directory, so that other commands keep using any dev cluster that is already running.
        let command = &mut Command::new(program);
        command.args(arguments).current_dir(&folder).env("XDG_RUNTIME_DIR", &folder).stdin(Stdio::null()).stdout(Stdio::piped());
        let mut process = command.spawn().map_err(|error| format!("cannot run {}: {error}", program.display()))?;
        let mut line = String::new();
        let mut lines = BufReader::new(process.stdout.take().expect("stdout is piped"));
        let read = lines.read_line(&mut line);
        let served = Served { process, address: address(&line).unwrap_or_default(), _lines: lines };
        match read {
            Ok(_) if !served.address.is_empty() => Ok(served),
            _ => Err(format!("quorate {} did not print its page URL: {line:?}", arguments.join(" "))),
        }
    }
}

impl Drop for Served {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Extracts the page URL. `dev` prints JSON, and `lab` prints a line that starts with the URL.
fn address(line: &str) -> Option<String> {
    match serde_json::from_str::<Value>(line) {
        Ok(ready) => ready["page"].as_str().map(str::to_owned),
        Err(_) => line.split_whitespace().next().filter(|word| word.starts_with("http://")).map(str::to_owned),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_is_found_in_what_its_server_says_first() {
        let found = Some("http://127.0.0.1:1/#a".to_owned());
        assert_eq!(address(r#"{"ready":true,"page":"http://127.0.0.1:1/#a"}"#), found);
        assert_eq!(address("http://127.0.0.1:1/#a shows elections"), found);
        assert_eq!(address("the port is taken"), None);
    }
}
