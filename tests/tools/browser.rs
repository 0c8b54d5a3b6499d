//! Tests Quorate's web pages in Chromium. `tests/tools/browser` has one script per page.

use crate::support::{
    Addresses, Cluster, Kind, free_ports, http_get, peer, quorate_binary, stderr_text, wait,
};
use crate::tools::dev::{Dev, base_port_of};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// Paths of Chromium and Playwright.
pub struct Browser {
    program: PathBuf,
    library: PathBuf,
    /// The working directory of the checks.
    dir: PathBuf,
}

impl Browser {
    /// Returns `None`, and reports the test as skipped, if `cargo xtask peers` has not been run.
    pub fn find() -> Option<Browser> {
        let library = peer("node-playwright/node_modules")?;
        let program = peer("chromium")?;
        Some(Browser { program, library, dir: PathBuf::from(".") })
    }

    /// Runs the check `name`, or `all`, from `tests/tools/browser/{file}` against the page at
    /// `address`.
    pub fn check(&self, file: &str, name: &str, address: &str) {
        let script =
            PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../tests/tools/browser").join(file);
        let mut node = Command::new("node");
        node.arg(script)
            .args([address, name])
            .current_dir(&self.dir)
            .env("QUORATE", quorate_binary())
            .env("NODE_PATH", &self.library)
            .env("CHROMIUM", &self.program);
        let output = node.output().expect("run node");
        assert!(
            output.status.success(),
            "{file} {name}: {}{}",
            String::from_utf8_lossy(&output.stdout),
            stderr_text(&output)
        );
    }
}

/// A `quorate lab` process. Killed on drop.
struct Lab {
    process: Child,
    address: String,
}

impl Lab {
    fn start() -> Lab {
        let mut lab = Command::new(quorate_binary());
        let mut process =
            lab.args(["lab", "--port", "0"]).stdout(Stdio::piped()).spawn().expect("spawn lab");
        let mut line = String::new();
        BufReader::new(process.stdout.take().expect("stdout is piped"))
            .read_line(&mut line)
            .expect("read listen address");
        let address = line.split_whitespace().next().unwrap_or_default().to_owned();
        assert!(address.starts_with("http://127.0.0.1:"), "{line}");
        Lab { process, address }
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn lab_plays_scenarios_and_responds_to_controls() {
    let Some(browser) = Browser::find() else { return };
    browser.check("lab.cjs", "all", &Lab::start().address);
}

/// Runs a browser check against the page of a `quorate dev` cluster, in the cluster's directory.
fn check_dev_page(name: &str, ports: &[u16], extra_args: &[&str]) {
    let Some(mut browser) = Browser::find() else { return };
    let dir = tempfile::tempdir().expect("create temp dir");
    browser.dir = dir.path().join("dev");
    // Reserve ports for two added members. Disable automatic restarts, which would race with a slow
    // browser's click.
    let base_port = base_port_of(5, ports);
    let start = || Dev::start(&browser.dir, base_port, &[&["--no-restart"], extra_args].concat());

    let dev = start();
    browser.check("live.cjs", name, dev.ready["page"].as_str().expect("`page` is set"));
    drop(dev);
    if name == "raft" {
        // The check has removed a member that was down, and that exits at its next start.
        start();
    }
}

#[test]
fn dev_page_shows_and_controls_etcd() {
    check_dev_page("raft", &[0, 1], &[]);
}

#[test]
fn dev_page_shows_and_controls_zookeeper() {
    check_dev_page("ensemble", &[0, 1, 707, 1707], &["--zookeeper"]);
}

#[test]
fn member_name_is_html_escaped() {
    let Some(browser) = Browser::find() else { return };
    let dir = tempfile::tempdir().expect("create temp dir");
    let [client, peer] = free_ports(2)
        .try_into()
        .map(|ports: [u16; 2]| ports.map(|port| format!("http://127.0.0.1:{port}")))
        .expect("two ports");
    let name = "<b>one</b>";
    let mut member = Command::new(quorate_binary());
    member.args(["etcd", "--name", name, "--data-dir"]).arg(dir.path().join("one"));
    for (flag, value) in [
        ("--listen-client-urls", &client),
        ("--advertise-client-urls", &client),
        ("--listen-peer-urls", &peer),
        ("--initial-advertise-peer-urls", &peer),
        ("--initial-cluster", &format!("{name}={peer}")),
    ] {
        member.args([flag, value]);
    }
    let mut member = member.stderr(Stdio::null()).spawn().expect("spawn member");
    wait("the member to serve its page", || http_get(&client, "/quorate/").is_some());
    browser.check("live.cjs", "text", &format!("{client}/quorate"));
    member.kill().and_then(|()| member.wait()).expect("kill member");
}

#[test]
fn narrow_page_distinguishes_long_names_and_shows_a_dead_member() {
    let Some(browser) = Browser::find() else { return };
    let addresses = Addresses::loopback(&free_ports(6));
    let names = [1, 2, 3]
        .map(|number| format!("control-plane-{number}.etcd.kube-system.svc.cluster.local"));
    let peers: Vec<_> =
        names.iter().zip(&addresses).map(|(name, urls)| format!("{name}={}", urls.peer)).collect();
    let mut cluster = Cluster::assemble(&[Kind::Quorate; 3], &addresses, &[], &[]);
    for (member, name) in cluster.members.iter_mut().zip(&names) {
        member.set_flag("--name", Some(Path::new(name)));
        member.set_flag("--initial-cluster", Some(Path::new(&peers.join(","))));
    }
    cluster.respawn_all();
    cluster.members[2].kill();
    browser.check("live.cjs", "degraded", &format!("{}/quorate/", cluster.members[0].client));
}

#[test]
fn lab_page_type_checks() {
    let Some(typescript) = peer("node-typescript/node_modules/typescript/bin/tsc") else { return };
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../tools/lab/src/browser/tsconfig.json");
    let output =
        Command::new("node").arg(typescript).args(["--project", page]).output().expect("run node");
    assert!(
        output.status.success(),
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        stderr_text(&output)
    );
}
