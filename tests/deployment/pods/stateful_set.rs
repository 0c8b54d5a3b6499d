//! Starts and stops the processes of a StatefulSet, and keeps their volumes.

use crate::support::certificates::{ECDSA, Pki};
use crate::support::{copy_dir, network, quorate_binary, signal, stderr_text, wait};
use rustix::process::Signal;
use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{Child, Command, Output};
use tempfile::TempDir;

pub const HOSTS: [&str; 3] = ["pod-0.members", "pod-1.members", "pod-2.members"];
const PASSWORD: &str = "pass word$1";

#[derive(Clone, Copy, PartialEq)]
pub enum Product {
    Etcd,
    ZooKeeper,
}

pub struct StatefulSet {
    product: Product,
    /// If set, etcd uses peer TLS and authentication.
    pki: Option<Pki>,
    root: TempDir,
    processes: [Option<Child>; 3],
    pub backup: Option<PathBuf>,
    pub restore: Option<PathBuf>,
    /// Further environment variables of the members.
    pub variables: Vec<(&'static str, &'static str)>,
}

impl StatefulSet {
    pub fn new(product: Product, is_secure: bool) -> StatefulSet {
        let pki = is_secure.then(|| Pki::new("pods", ECDSA));
        let names = HOSTS.map(|host| format!("DNS:{host}")).join(",");
        let extensions =
            format!("extendedKeyUsage=serverAuth,clientAuth\nsubjectAltName={names}\n");
        pki.iter().for_each(|pki| pki.issue("pod", "pod", &extensions, "90"));
        StatefulSet {
            product,
            pki,
            root: tempfile::tempdir().unwrap(),
            processes: Default::default(),
            backup: None,
            restore: None,
            variables: Vec::new(),
        }
    }

    /// Starts `size` pods without TLS, and waits until they are ready.
    pub fn ready(product: Product, size: u8) -> StatefulSet {
        let mut set = StatefulSet::new(product, false);
        set.set_size(size);
        // A bootstrap waits for every pod whose name resolves.
        (0..HOSTS.len()).for_each(|ordinal| set.start(ordinal));
        set.wait_ready(size.into());
        (size.into()..HOSTS.len()).for_each(|ordinal| set.kill(ordinal));
        set
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    pub fn set_size(&self, size: u8) {
        fs::write(self.path("size.tmp"), format!("{size}\n")).unwrap();
        fs::rename(self.path("size.tmp"), self.path("size")).unwrap();
    }

    pub fn start(&mut self, ordinal: usize) {
        let mut command = self.pod(ordinal);
        let data = self.path(&format!("{ordinal}/data"));
        command.envs(self.restore.iter().map(|archive| ("QUORATE_POD_RESTORE_FROM", archive)));
        command.envs(self.variables.iter().copied());
        if self.product == Product::Etcd {
            command
                .args(["etcd", "--", "--listen-client-urls=http://0.0.0.0:2379"])
                .env("ETCD_DATA_DIR", data);
            command.arg(format!("--advertise-client-urls=http://{}:2379", HOSTS[ordinal]));
            command.arg(format!(
                "--listen-peer-urls={}://0.0.0.0:2380",
                if self.pki.is_some() { "https" } else { "http" }
            ));
            command.envs(self.backup.iter().map(|archive| ("ETCD_BACKUP_URL", archive)));
        } else {
            let backup = self
                .backup
                .as_ref()
                .map(|archive| format!("quorate.backup.url={}", archive.display()))
                .unwrap_or_default();
            let config = self.path(&format!("{ordinal}.cfg"));
            fs::write(
                &config,
                format!(
                    "dataDir={}\nclientPort=2181\ntickTime=500\ninitLimit=20\nsyncLimit=10\n\
                     {backup}",
                    data.display()
                ),
            )
            .unwrap();
            command.arg("zookeeper").arg(config);
        }
        if let Some(pki) = &self.pki {
            fs::write(self.path("password"), format!("{PASSWORD}\n")).unwrap();
            command
                .env("QUORATE_POD_ROOT_PASSWORD_FILE", self.path("password"))
                .env("ETCD_BCRYPT_COST", "4");
            for prefix in ["QUORATE_POD", "ETCD_PEER"] {
                command
                    .env(format!("{prefix}_CERT_FILE"), pki.path("pod.crt"))
                    .env(format!("{prefix}_KEY_FILE"), pki.path("pod.key"));
            }
            command.env("ETCD_PEER_TRUSTED_CA_FILE", pki.path("ca.crt"));
        }
        let log = fs::File::options()
            .create(true)
            .append(true)
            .open(self.path(&format!("{ordinal}.log")))
            .unwrap();
        self.processes[ordinal] =
            Some(command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());
    }

    pub fn stop(&mut self, ordinal: usize) {
        let mut process = self.processes[ordinal].take().unwrap();
        signal(process.id(), Signal::TERM);
        wait("the pod to exit", || process.try_wait().unwrap().is_some());
        let status = process.wait().unwrap();
        // A removed member restarts in place, and then briefly has neither a server nor a signal
        // handler.
        let has_restarted = fs::read_to_string(self.path(&format!("{ordinal}.log")))
            .unwrap()
            .contains("no longer a member");
        assert!(
            status.success() || (has_restarted && status.signal() == Some(Signal::TERM.as_raw())),
            "{status}"
        );
    }

    pub fn lose_volume(&mut self, ordinal: usize) {
        self.kill(ordinal);
        fs::remove_dir_all(self.path(&ordinal.to_string())).unwrap();
    }

    /// Kills the pod and copies its volume.
    pub fn snapshot_volume(&mut self, ordinal: usize) {
        self.kill(ordinal);
        copy_dir(&self.path(&ordinal.to_string()), &self.path(&format!("{ordinal}.snapshot")));
    }

    /// Kills the pod and replaces its volume with that copy.
    pub fn restore_volume(&mut self, ordinal: usize) {
        self.kill(ordinal);
        copy_dir(&self.path(&format!("{ordinal}.snapshot")), &self.path(&ordinal.to_string()));
    }

    /// Runs a subcommand of `quorate pod` in a pod.
    pub fn command(&self, ordinal: usize, arguments: &[&str]) -> Output {
        self.pod(ordinal).args(arguments).output().unwrap()
    }

    pub fn status(&self) -> String {
        String::from_utf8_lossy(&self.command(0, &["status"]).stdout).into_owned()
    }

    pub fn wait_for_status(&self, text: &str) {
        wait(text, || self.status().contains(text));
    }

    pub fn wait_ready(&self, voters: usize) {
        wait("all pods to be ready", || {
            let status = self.command(0, &["status"]);
            status.status.success()
                && String::from_utf8_lossy(&status.stdout)
                    .contains(&format!("leader of {voters} voters"))
        });
    }

    pub fn write(&self, ordinal: usize, key: &str) {
        let verb = if self.product == Product::Etcd { "put" } else { "create" };
        let output = self.client(ordinal, true, &[verb, &format!("/{key}"), key]);
        assert!(output.status.success(), "{}", stderr_text(&output));
    }

    /// Whether the pod acknowledges a write within a second.
    pub fn try_write(&self, ordinal: usize, key: &str) -> bool {
        let verb = if self.product == Product::Etcd { "put" } else { "create" };
        self.client(ordinal, true, &[verb, &format!("/{key}"), key, "--timeout=1s"])
            .status
            .success()
    }

    pub fn assert_has(&self, keys: &[&str]) {
        for ordinal in (0..HOSTS.len()).filter(|&ordinal| self.processes[ordinal].is_some()) {
            for key in keys {
                let get = |as_root| self.client(ordinal, as_root, &["get", &format!("/{key}")]);
                wait(key, || {
                    String::from_utf8_lossy(&get(true).stdout).lines().any(|line| line == *key)
                });
                assert_eq!(get(false).status.success(), self.pki.is_none());
            }
        }
    }

    pub fn client(&self, ordinal: usize, as_root: bool, arguments: &[&str]) -> Output {
        let mut command = Command::new(quorate_binary());
        match self.product {
            Product::Etcd => {
                command.args(arguments).arg(format!("--endpoints={}:2379", HOSTS[ordinal]))
            }
            Product::ZooKeeper => command
                .args(["zk", "--servers", &format!("{}:2181", HOSTS[ordinal])])
                .args(arguments),
        };
        command
            .args((as_root && self.pki.is_some()).then(|| format!("--user=root:{PASSWORD}")))
            .output()
            .unwrap()
    }

    fn pod(&self, ordinal: usize) -> Command {
        let mut command = network::command(HOSTS[ordinal], quorate_binary());
        command
            .arg("pod")
            .env("QUORATE_POD_NAME", format!("pod-{ordinal}"))
            .env("QUORATE_POD_SERVICE", "members");
        command
            .env("QUORATE_POD_SIZE_FILE", self.path("size"))
            .env("QUORATE_POD_DIR", self.path(&format!("{ordinal}/pod")));
        command.envs(self.pki.iter().map(|pki| ("QUORATE_POD_CA_FILE", pki.path("ca.crt"))));
        command
    }

    pub fn kill(&mut self, ordinal: usize) {
        if let Some(mut process) = self.processes[ordinal].take() {
            let _ = process.kill().and_then(|()| process.wait());
        }
    }
}

impl Drop for StatefulSet {
    fn drop(&mut self) {
        for ordinal in 0..HOSTS.len() {
            self.kill(ordinal);
            if std::thread::panicking() {
                println!(
                    "pod {ordinal}:\n{}",
                    fs::read_to_string(self.path(&format!("{ordinal}.log"))).unwrap_or_default()
                );
            }
        }
    }
}
