//! Takes the screenshots of Quorate's web pages for README.md and the manuals.

use crate::peers;
use crate::shell::{built, root, run};
use anyhow::{Context, Result, anyhow, bail};
use serde_json::Value;
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};

/// File name, `quorate` arguments, and scenario in `tests/tools/browser/screenshots.cjs`.
const SCREENSHOTS: [(&str, &[&str], &str); 3] = [
    ("live-etcd.webp", &["dev", "--json", "--fresh", "--base-port", "12379"], "raft"),
    (
        "live-zookeeper.webp",
        &["dev", "--json", "--fresh", "--base-port", "12181", "--zookeeper"],
        "ensemble",
    ),
    ("lab.webp", &["lab", "--port", "0"], "lab"),
];

/// Maximum size of a screenshot, to keep clones fast.
const BYTES_MAX: u64 = 150_000;

/// Writes all screenshots to `docs/screenshots`.
pub(crate) fn take() -> Result<()> {
    peers::fetch()?;
    if !peers::peer_dir("chromium").is_file() {
        bail!("the screenshots need a browser: install Chromium, or set CHROMIUM to its path");
    }
    crate::test::build()?;

    let program = built("quorate")?;
    let dir = root().join("docs/screenshots");
    fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
    for (name, arguments, scenario) in SCREENSHOTS {
        let screenshot = dir.join(name);
        let server = PageServer::start(&program, arguments)?;
        let peers_dir = root().join("target/peers");
        let mut node = Command::new("node");
        node.arg(root().join("tests/tools/browser/screenshots.cjs"))
            .args([&server.address, scenario]);
        node.env("NODE_PATH", peers_dir.join("node-playwright/node_modules"))
            .env("CHROMIUM", peers_dir.join("chromium"));
        run(node.env("SCREENSHOT", &screenshot))?;
        let bytes =
            fs::metadata(&screenshot).with_context(|| screenshot.display().to_string())?.len();
        if bytes > BYTES_MAX {
            bail!("{} is {bytes} bytes, over the limit of {BYTES_MAX}", screenshot.display());
        }
        println!("xtask: wrote {}", screenshot.display());
    }
    Ok(())
}

/// A process that serves a page. Killed on drop.
struct PageServer {
    process: Child,
    address: String,
    /// Kept open because `dev` exits when its stdout closes.
    _lines: BufReader<ChildStdout>,
}

impl PageServer {
    fn start(program: &Path, arguments: &[&str]) -> Result<PageServer> {
        let dir = root().join("target/screenshots");
        fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
        // Use a private runtime directory, so that other commands keep using any dev cluster that
        // is already running.
        let command = &mut Command::new(program);
        command
            .args(arguments)
            .current_dir(&dir)
            .env("XDG_RUNTIME_DIR", &dir)
            .stdin(Stdio::null())
            .stdout(Stdio::piped());
        let mut process =
            command.spawn().with_context(|| format!("cannot run {}", program.display()))?;
        let mut line = String::new();
        let mut lines = BufReader::new(process.stdout.take().expect("stdout is piped"));
        let read = lines.read_line(&mut line);
        let server =
            PageServer { process, address: address(&line).unwrap_or_default(), _lines: lines };
        match read {
            Ok(_) if !server.address.is_empty() => Ok(server),
            _ => {
                Err(anyhow!("quorate {} did not print its page URL: {line:?}", arguments.join(" ")))
            }
        }
    }
}

impl Drop for PageServer {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Extracts the page URL. `dev` prints JSON, and `lab` prints a line that starts with the URL.
fn address(line: &str) -> Option<String> {
    match serde_json::from_str::<Value>(line) {
        Ok(ready) => ready["page"].as_str().map(str::to_owned),
        Err(_) => line
            .split_whitespace()
            .next()
            .filter(|word| word.starts_with("http://"))
            .map(str::to_owned),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_url_is_parsed_from_first_line() {
        let expected = Some("http://127.0.0.1:1/#a".to_owned());
        assert_eq!(address(r#"{"ready":true,"page":"http://127.0.0.1:1/#a"}"#), expected);
        assert_eq!(address("http://127.0.0.1:1/#a shows elections"), expected);
        assert_eq!(address("the port is taken"), None);
    }
}
