//! Three hosts on which a test runs an installer's steps as shell commands.
//!
//! Node `N` has the name `nN`, the address `$IP`, a working directory, and the data directory
//! `$DATA`. All nodes share the parent directory. `etcd`, `etcdctl` and `etcdutl` are Quorate's;
//! `go-etcd` and `go-etcdctl` are the originals.

use crate::support::certificates::{CLIENT, KeyType, Pki};
use crate::support::{network, peer, quorate_binary, signal, stderr_text, wait};
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};

const MEMBER_EXTENSIONS: &str = "extendedKeyUsage=serverAuth,clientAuth\n\
     subjectAltName=DNS:localhost,IP:127.0.0.1,IP:192.0.2.1,IP:192.0.2.2,IP:192.0.2.3\n";

/// The flags for mutual TLS on both ports.
pub(super) const TLS_FLAGS: &str = "--client-cert-auth=true --trusted-ca-file=$PKI/ca.crt --cert-file=$PKI/member.crt \
     --key-file=$PKI/member.key --peer-client-cert-auth=true --peer-trusted-ca-file=$PKI/ca.crt \
     --peer-cert-file=$PKI/member.crt --peer-key-file=$PKI/member.key";

pub(super) struct Nodes {
    root: tempfile::TempDir,
    pki: Option<Pki>,
    members: BTreeMap<u8, Child>,
}

/// Runs `test` in its own network. With a key type, `$PKI` holds certificates, and clients use
/// them.
pub(super) fn run(key_type: Option<KeyType>, test: impl FnOnce(&mut Nodes)) {
    let (Some(etcd), Some(etcdctl)) = (peer("etcd-3.5.16/etcd"), peer("etcdctl-3.5.16/etcdctl"))
    else {
        return;
    };
    network::run(&["n1", "n2", "n3"], || {
        let root = tempfile::tempdir().expect("create temp dir");
        for dir in ["bin", "n1", "n2", "n3"] {
            fs::create_dir(root.path().join(dir)).expect("create directory");
        }
        let ours = ["quorate", "etcd", "etcdctl", "etcdutl"].map(|name| (name, quorate_binary()));
        for (name, target) in ours.into_iter().chain([("go-etcd", etcd), ("go-etcdctl", etcdctl)]) {
            symlink(target, root.path().join("bin").join(name)).expect("link program");
        }
        let pki = key_type.map(|key_type| Pki::new("etcd-ca", key_type)).inspect(|pki| {
            pki.issue("member", "member", MEMBER_EXTENSIONS, "30");
            pki.issue("client", "client", CLIENT, "30");
        });
        test(&mut Nodes { root, pki, members: BTreeMap::new() });
    });
}

pub(super) fn peer_url(node: u8) -> String {
    format!("https://192.0.2.{node}:2380")
}

/// The value of `--initial-cluster` for the nodes 1 to `size`.
pub(super) fn initial_cluster(size: u8) -> String {
    (1..=size).map(|node| format!("n{node}={}", peer_url(node))).collect::<Vec<_>>().join(",")
}

impl Nodes {
    /// Starts the node's member with a new log. `script` must `exec` it.
    pub(super) fn start(&mut self, node: u8, script: &str) {
        assert!(!self.members.contains_key(&node), "n{node} is already running");
        let log = File::create(self.dir(node).join("log")).expect("create log");
        let child = self
            .shell(node, script)
            .stdout(log.try_clone().expect("clone log handle"))
            .stderr(log)
            .spawn();
        self.members.insert(node, child.expect("spawn member"));
    }

    /// Terminates the member, unless it has exited.
    pub(super) fn stop(&mut self, node: u8) {
        signal(self.members[&node].id(), Signal::TERM);
        self.exit_code(node);
    }

    pub(super) fn kill(&mut self, node: u8) {
        signal(self.members[&node].id(), Signal::KILL);
        self.exit_code(node);
    }

    /// Waits until the member exits.
    pub(super) fn exit_code(&mut self, node: u8) -> Option<i32> {
        let child = self.members.get_mut(&node).expect("member was started");
        wait(&format!("n{node} to exit"), || child.try_wait().expect("poll member").is_some());
        self.members.remove(&node)?.wait().expect("wait for member").code()
    }

    pub(super) fn log(&self, node: u8) -> String {
        String::from_utf8_lossy(&fs::read(self.dir(node).join("log")).unwrap_or_default())
            .into_owned()
    }

    pub(super) fn wait_for_log(&self, node: u8, texts: &[&str]) {
        wait(&format!("n{node} to log one of {texts:?}"), || {
            texts.iter().any(|text| self.log(node).contains(text))
        });
    }

    pub(super) fn wait_ready(&self, node: u8) {
        self.wait_for_log(node, &["ready to serve client requests"]);
    }

    /// Runs a script that must succeed, and returns its output.
    #[track_caller]
    pub(super) fn ok(&self, node: u8, script: &str) -> String {
        let output = self.output(node, script);
        assert!(output.status.success(), "n{node}: {script}");
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }

    /// Runs a script that must fail with `error`.
    #[track_caller]
    pub(super) fn fails(&self, node: u8, script: &str, error: &str) {
        let output = self.output(node, script);
        assert!(
            !output.status.success() && stderr_text(&output).contains(error),
            "n{node}: {script}: expected {error:?}"
        );
    }

    /// Repeats a script until it succeeds.
    pub(super) fn retry(&self, node: u8, script: &str) {
        wait(&format!("n{node}: {script}"), || self.output(node, script).status.success());
    }

    /// Returns the ID of the member on `node`, according to the first node.
    pub(super) fn member_id(&self, node: u8) -> String {
        self.ok(1, &format!("etcdctl member list | grep -w {} | cut -d, -f1", peer_url(node)))
    }

    /// Checks that the nodes 1 to `size` are exactly the voters, and that each has `value` in the
    /// key `state`.
    #[track_caller]
    pub(super) fn assert_cluster(&self, size: u8, value: &str) {
        for node in 1..=size {
            self.wait_ready(node);
            self.retry(node, "etcdctl endpoint health");
            assert_eq!(self.ok(node, "etcdctl get state --print-value-only"), value, "n{node}");
        }
        let members = self.ok(1, "etcdctl member list");
        assert_eq!(members.lines().count(), usize::from(size), "{members}");
        assert!(
            members.lines().all(|line| line.contains(", started,") && line.ends_with("false")),
            "{members}"
        );
    }

    pub(super) fn output(&self, node: u8, script: &str) -> Output {
        let output = self.shell(node, script).output().expect("run bash");
        if !output.status.success() {
            println!("n{node}: {script}: {}: {}", output.status, stderr_text(&output));
        }
        output
    }

    /// The file `profile` in the shared directory, if a test writes it, is read before each script.
    fn shell(&self, node: u8, script: &str) -> Command {
        let mut shell = network::command(&format!("n{node}"), "bash");
        shell
            .args(["-euo", "pipefail", "-c", script])
            .current_dir(self.dir(node))
            .stdin(Stdio::null())
            .env_clear();
        shell.env(
            "PATH",
            format!(
                "{}/bin:{}",
                self.root.path().display(),
                std::env::var("PATH").expect("PATH is set")
            ),
        );
        shell
            .env("NAME", format!("n{node}"))
            .env("IP", format!("192.0.2.{node}"))
            .env("DATA", self.dir(node).join("data"));
        shell.env("BASH_ENV", self.root.path().join("profile"));
        if let Some(pki) = &self.pki {
            let files = [
                ("PKI", "."),
                ("ETCDCTL_CACERT", "ca.crt"),
                ("ETCDCTL_CERT", "client.crt"),
                ("ETCDCTL_KEY", "client.key"),
            ];
            shell
                .envs(files.map(|(variable, name)| (variable, pki.path(name))))
                .env("ETCDCTL_ENDPOINTS", "https://127.0.0.1:2379");
        }
        shell
    }

    fn dir(&self, node: u8) -> PathBuf {
        self.root.path().join(format!("n{node}"))
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for child in self.members.values_mut() {
            let _ = child.kill().and_then(|()| child.wait());
        }
        for node in (1..=3).filter(|_| std::thread::panicking()) {
            println!("--- log of n{node}\n{}", self.log(node));
        }
    }
}
