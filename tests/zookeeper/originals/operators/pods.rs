//! Pods as Kubernetes runs them. `common.sh` describes the functions that an operator's shell file
//! provides.
//!
//! A recreated pod keeps only its volume, and gets a new address. Its own hosts file has its full
//! name from the start. All other names behave like cached DNS records: they are missing, or have
//! the previous address, until the pod is published.

use super::writer::Writer;
use crate::support::{network, peer, quorate_binary, signal, stderr_text, wait};
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;

const HOSTS: [&str; 5] = ["zk-0", "zk-1", "zk-2", "zk-3", "zk-4"];
const SERVICE: &str = "zk-headless.test.svc";

/// Pods are identified by their server ID, which is their ordinal plus one.
pub(super) struct Pods {
    /// The desired number of servers.
    pub(super) replicas: u8,
    operator: &'static str,
    port: u16,
    keytool: PathBuf,
    root: tempfile::TempDir,
    containers: BTreeMap<u8, Child>,
    /// The last byte of each pod's latest address.
    addresses: BTreeMap<u8, u8>,
    /// The same, according to DNS.
    published: BTreeMap<u8, u8>,
    writer: Arc<Writer>,
}

/// Runs `test` in its own network. `port` is the plaintext client port.
pub(super) fn run(operator: &'static str, port: u16, test: impl FnOnce(&mut Pods)) {
    let Some(keytool) = peer("java/bin/keytool") else { return };
    network::run(&HOSTS, || {
        let root = tempfile::tempdir().expect("create temp dir");
        let (containers, addresses, published) = Default::default();
        let writer = Writer::start(&HOSTS, port);
        test(&mut Pods {
            replicas: 1,
            operator,
            port,
            keytool,
            root,
            containers,
            addresses,
            published,
            writer,
        });
    });
}

impl Pods {
    /// Creates the pods in parallel, and waits until they are ready.
    pub(super) fn create(&mut self, ids: &[u8]) {
        ids.iter().for_each(|&id| self.start(id));
        for &id in ids {
            self.retry(id, "is_publishable");
            self.published.insert(id, self.addresses[&id]);
            self.write_hosts_files();
            self.retry(id, "is_ready");
        }
    }

    pub(super) fn delete(&mut self, id: u8) {
        self.retry(id, "terminate");
        let container = self.containers.get_mut(&id).expect("pod exists");
        wait(&format!("server {id} to exit"), || {
            container.try_wait().expect("poll container").is_some()
        });
        assert!(container.wait().expect("wait for container").success(), "server {id} failed");
        self.containers.remove(&id);
        self.retry(id, "ip -4 address flush dev eth0");
        fs::remove_dir_all(self.dir(id).join("container")).expect("remove the container's files");
    }

    pub(super) fn replace(&mut self, id: u8) {
        self.delete(id);
        self.create(&[id]);
    }

    pub(super) fn erase_volume(&self, id: u8) {
        fs::remove_dir_all(self.dir(id).join("volume")).expect("remove volume");
    }

    /// Checks that the pods are the voters of one ensemble, pass their probes, and have all
    /// acknowledged writes.
    pub(super) fn verify(&mut self, step: &str) {
        self.verify_data(step);
        (1..=self.replicas).for_each(|id| self.retry(id, "is_ready; has_all_voters; monitor"));
        if self.replicas > 1 {
            self.leader();
        }
    }

    pub(super) fn verify_data(&self, step: &str) {
        println!("verifying: {step}");
        for &id in self.containers.keys() {
            wait(&format!("server {id} to serve after {step}"), || {
                let Some(missing) = self.writer.missing(host(id)) else { return false };
                assert!(
                    missing.is_empty(),
                    "after {step}, server {id} lacks the writes {missing:?}"
                );
                true
            });
        }
    }

    pub(super) fn leader(&self) -> u8 {
        let mut leaders = Vec::new();
        wait("exactly one leader", || {
            let is_leader =
                |id: &u8| self.shell(*id, "is_leader").output().expect("run bash").status.success();
            leaders = (1..=self.replicas).filter(is_leader).collect();
            leaders.len() == 1
        });
        leaders[0]
    }

    /// Repeats a script in a pod until it succeeds, as probes and reconcilers do.
    pub(super) fn retry(&mut self, id: u8, script: &str) {
        let mut last_error = String::new();
        wait(&format!("server {id}: {script}"), || {
            for (id, container) in &mut self.containers {
                assert_eq!(
                    container.try_wait().expect("poll container"),
                    None,
                    "server {id} exited"
                );
            }
            let output = self.shell(id, script).output().expect("run bash");
            if !output.status.success() && stderr_text(&output) != last_error {
                last_error = stderr_text(&output);
                println!("server {id}: {script}: {}", last_error.trim());
            }
            output.status.success()
        });
    }

    fn start(&mut self, id: u8) {
        for dir in ["container/bin", "volume"] {
            fs::create_dir_all(self.dir(id).join(dir)).expect("create directory");
        }
        let address = self.addresses.values().max().map_or(10, |last| last + 1);
        self.addresses.insert(id, address);
        self.write_hosts_files();
        self.retry(
            id,
            &format!("ip -4 address flush dev eth0; ip address add 192.0.2.{address}/24 dev eth0"),
        );
        let log = File::create(self.dir(id).join("log")).expect("create log");
        let container = self
            .shell(id, "start")
            .stdout(log.try_clone().expect("clone log handle"))
            .stderr(log)
            .spawn();
        self.containers.insert(id, container.expect("spawn container"));
    }

    fn write_hosts_files(&self) {
        for (&id, address) in &self.addresses {
            let mut text = format!(
                "127.0.0.1 localhost\n192.0.2.{address} {0}.{SERVICE}.cluster.local {0}\n",
                host(id)
            );
            for (&other, address) in &self.published {
                let name = format!("{}.{SERVICE}", host(other));
                let full_name =
                    if other == id { String::new() } else { format!("{name}.cluster.local") };
                text += &format!("192.0.2.{address} {full_name} {name}\n");
            }
            // The file is mounted and in use, so it can be neither replaced nor truncated.
            let file = File::options()
                .write(true)
                .create(true)
                .truncate(false)
                .open(self.dir(id).join("hosts"));
            file.and_then(|mut file| file.write_all(format!("{text:\n<1000}").as_bytes()))
                .expect("write hosts file");
        }
    }

    fn shell(&self, id: u8, script: &str) -> Command {
        let scripts =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/zookeeper/originals/operators");
        let script =
            format!(r#"source "$0/common.sh"; source "$0/{}.sh"; {script}"#, self.operator);
        let endpoints = self.containers.keys().filter(|&&other| other != id);
        let endpoints: Vec<_> = endpoints
            .map(|other| format!("192.0.2.{}:{}", self.addresses[other], self.port))
            .collect();
        let mut shell = network::command(host(id), "unshare");
        shell.args(["--mount", "bash", "-euc", &script]).arg(scripts);
        shell.current_dir(self.dir(id).join("container")).stdin(Stdio::null()).env_clear();
        shell
            .env("PATH", std::env::var_os("PATH").expect("PATH is set"))
            .env("QUORATE", quorate_binary());
        shell
            .env("ID", id.to_string())
            .env("REPLICAS", self.replicas.to_string())
            .env("PORT", self.port.to_string());
        shell
            .env("VOLUME", self.dir(id).join("volume"))
            .env("SECRETS", self.root.path().join("secrets"));
        shell.env("SERVICE", SERVICE).env("ENDPOINTS", endpoints.join(","));
        shell.envs(self.containers.get(&id).map(|container| ("PID", container.id().to_string())));
        shell.env("KEYTOOL", &self.keytool);
        shell
    }

    fn dir(&self, id: u8) -> PathBuf {
        self.root.path().join(host(id))
    }
}

impl Drop for Pods {
    fn drop(&mut self) {
        for &id in self.addresses.keys().filter(|_| std::thread::panicking()) {
            println!(
                "--- log of server {id}\n{}",
                fs::read_to_string(self.dir(id).join("log")).unwrap_or_default()
            );
        }
        for container in self.containers.values_mut() {
            // SIGTERM lets a start script stop its background server.
            if matches!(container.try_wait(), Ok(None)) {
                signal(container.id(), Signal::TERM);
                let _ = container.wait();
            }
        }
    }
}

fn host(id: u8) -> &'static str {
    HOSTS[usize::from(id) - 1]
}
