//! Hosts that the real kubeadm sets up, inside [`network::run`].
//!
//! kubeadm runs chrooted into a directory per host. There is no container runtime, so [`Node`] does
//! the kubelet's work: it runs the command of each static pod as a process, with Quorate as `etcd`,
//! checks its probes, and registers its mirror pod.

pub mod https;

use super::{network, peer, quorate_binary, stderr_text, tail, wait_with_timeout};
use https::Client;
use saphyr::{LoadableYamlNode, Yaml};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::ToSocketAddrs;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

const VERSION: &str = "1.34.3";
const CRI_SOCKET: &str = "unix:///absent.sock";

/// Polls `condition`, with a timeout that allows for the backoffs of Kubernetes.
pub fn wait(what: &str, condition: impl FnMut() -> bool) {
    println!("waiting for {what}");
    wait_with_timeout(what, Duration::from_secs(240), condition);
}

fn program(name: &str) -> PathBuf {
    peer(&format!("kubernetes-{VERSION}/env/bin/{name}"))
        .expect("`cargo xtask prove kubernetes` fetches Kubernetes")
}

fn stdout_of(command: &mut Command) -> String {
    let output = command.output().expect("run command");
    assert!(output.status.success(), "{command:?}: {}", stderr_text(&output));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// A host with its files and processes. The processes are killed when it is dropped.
pub struct Node {
    pub name: &'static str,
    pub address: String,
    root: tempfile::TempDir,
    processes: BTreeMap<&'static str, Child>,
}

impl Node {
    pub fn new(name: &'static str) -> Node {
        let root = tempfile::tempdir().expect("create temp dir");
        let address = (name, 0)
            .to_socket_addrs()
            .ok()
            .and_then(|mut found| found.next())
            .expect("host is on the network");
        let node =
            Node { name, address: address.ip().to_string(), root, processes: BTreeMap::new() };
        // kubeadm derives its defaults from the default route.
        let script = format!("ip route add default via {}; cat /proc/net/route", node.address);
        node.write(
            "/proc/net/route",
            &stdout_of(network::command(name, "sh").args(["-ec", &script])),
        );
        node.write("/etc/hosts", &fs::read_to_string("/etc/hosts").expect("read hosts"));
        node
    }

    /// Writes `/init.yaml` and `/join.yaml`. `etcd` is the section of the ClusterConfiguration.
    pub fn configure(&self, control_plane: &Node, etcd: &Value) {
        let api_version = "kubeadm.k8s.io/v1beta4";
        let registration =
            json!({"name": self.name, "criSocket": CRI_SOCKET, "imagePullPolicy": "Never"});
        let endpoint = json!({"advertiseAddress": self.address});
        let init = json!({
            "apiVersion": api_version, "kind": "InitConfiguration",
            "nodeRegistration": registration, "localAPIEndpoint": endpoint,
        });
        let cluster = json!({
            "apiVersion": api_version, "kind": "ClusterConfiguration", "kubernetesVersion": VERSION, "etcd": etcd,
            "controlPlaneEndpoint": format!("{}:6443", control_plane.address),
            "apiServer": {"extraArgs": [
                {"name": "etcd-compaction-interval", "value": "10s"},
                {"name": "event-ttl", "value": "5s"},
            ]},
            "controllerManager": {"extraArgs": [
                {"name": "flex-volume-plugin-dir", "value": "/var/lib/volume-plugins"},
                // Nothing would restart a controller manager that lost its lease during a restore.
                {"name": "leader-elect-lease-duration", "value": "10m"},
                {"name": "leader-elect-renew-deadline", "value": "5m"},
            ]},
        });
        let join = json!({
            "apiVersion": api_version, "kind": "JoinConfiguration",
            "nodeRegistration": registration, "controlPlane": {"localAPIEndpoint": endpoint},
            "discovery": {"file": {"kubeConfigPath": "/etc/kubernetes/admin.conf"}},
        });
        self.write("/init.yaml", &format!("{init}\n---\n{cluster}"));
        self.write("/join.yaml", &join.to_string());
    }

    /// Runs phases of `kubeadm init`.
    pub fn init(&mut self, phases: &[&str]) {
        for phase in phases {
            self.kubeadm(&format!("init phase {phase} --config=/init.yaml"));
        }
    }

    pub fn kubeadm(&mut self, line: &str) {
        self.spawn_kubeadm(line);
        assert!(self.kubeadm_succeeds(), "{}: kubeadm {line} failed", self.name);
    }

    /// Returns the output of the preflight checks. Those of the kubelet and the container runtime
    /// always fail.
    pub fn preflight(&mut self) -> String {
        self.spawn_kubeadm("init phase preflight --config=/init.yaml");
        self.kubeadm_succeeds();
        self.read("/kubeadm.log")
    }

    /// Runs kubeadm's phase that adds a learner, writes its manifest, waits for it and promotes it.
    pub fn join_etcd(&mut self) {
        let manifest = self.path("/etc/kubernetes/manifests/etcd.yaml");
        let _ = fs::remove_file(&manifest);
        self.spawn_kubeadm("join phase etcd-join --config=/join.yaml");
        wait("kubeadm to write etcd's manifest", || {
            assert!(!self.has_exited("kubeadm"), "{}: kubeadm exited", self.name);
            fs::read_to_string(&manifest).is_ok_and(|text| text.contains("\nstatus:"))
        });
        self.start("etcd");
        assert!(self.kubeadm_succeeds(), "{}: kubeadm failed to join etcd", self.name);
        self.wait_ready("etcd");
    }

    /// Starts a static pod.
    pub fn start(&mut self, pod: &'static str) {
        let mut command = network::command(
            self.name,
            if pod == "etcd" { quorate_binary() } else { program(pod) },
        );
        command.args((pod == "etcd").then_some(pod)).args(self.flags(pod));
        self.spawn(pod, &mut command);
    }

    /// Waits until all three probes of a static pod succeed.
    pub fn wait_ready(&mut self, pod: &str) {
        let manifest = self.manifest(pod);
        let container = container(&manifest);
        let port = container["ports"][0]["containerPort"].as_integer().expect("probe port");
        for probe in ["startupProbe", "livenessProbe", "readinessProbe"] {
            let [scheme, host, path] = ["scheme", "host", "path"]
                .map(|key| container[probe]["httpGet"][key].as_str().expect(key));
            let mut curl = network::command(self.name, "curl");
            // The kubelet does not verify certificates either.
            curl.args([
                "--fail",
                "--insecure",
                "--max-time",
                "15",
                &format!("{scheme}://{host}:{port}{path}"),
            ]);
            wait(&format!("the {probe} of {pod} on {}", self.name), || {
                assert!(!self.has_exited(pod), "{}: {pod} exited", self.name);
                curl.output().expect("run curl").status.success()
            });
        }
    }

    /// Creates the Node object and the mirror pods, in whose annotations kubeadm finds the
    /// endpoints.
    pub fn register(&self, api: &Client) {
        self.write(
            "/var/lib/kubelet/instance-config.yaml",
            &format!("containerRuntimeEndpoint: {CRI_SOCKET}\n"),
        );
        let name = self.name;
        api.create(
            "/api/v1/nodes",
            &json!({"metadata": {"name": name, "labels": {"kubernetes.io/hostname": name}}}),
        );
        for pod in ["etcd", "kube-apiserver"] {
            let mirror = self
                .manifest(pod)
                .replace(&format!("\n  name: {pod}\n"), &format!("\n  name: {pod}-{name}\n"))
                .replace(
                    "\n  annotations:\n",
                    "\n  annotations:\n    kubernetes.io/config.mirror: test\n",
                )
                .replace("\nspec:\n", &format!("\nspec:\n  nodeName: {name}\n"));
            api.create("/api/v1/namespaces/kube-system/pods", &mirror);
        }
    }

    pub fn kill(&mut self, process: &str) {
        let mut child = self.processes.remove(process).expect("process was started");
        child.kill().expect("kill process");
        child.wait().expect("wait for process");
    }

    pub fn has_exited(&mut self, process: &str) -> bool {
        self.processes
            .get_mut(process)
            .is_none_or(|child| child.try_wait().expect("poll process").is_some())
    }

    pub fn kubectl(&self, line: &str) -> String {
        let mut command = Command::new(program("kubectl"));
        command
            .env("HOME", self.path("/root"))
            .env("KUBECONFIG", self.path("/etc/kubernetes/super-admin.conf"));
        stdout_of(command.args(line.split(' ')))
    }

    /// Runs a `quorate` command whose paths refer to this host.
    pub fn quorate(&self, line: &str) -> String {
        stdout_of(
            network::command(self.name, quorate_binary())
                .args(line.split(' ').map(|word| self.resolve(word))),
        )
    }

    /// A client of this host's API server.
    pub fn api(&self) -> Client {
        let kubeconfig = self.read("/etc/kubernetes/super-admin.conf");
        let user = &Yaml::load_from_str(&kubeconfig).expect("valid YAML")[0]["users"][0]["user"];
        let [cert, key] = ["client-certificate-data", "client-key-data"].map(|field| {
            openssl::base64::decode_block(user[field].as_str().expect(field)).expect("valid base64")
        });
        Client::new(&self.address, 6443, &self.path("/etc/kubernetes/pki/ca.crt"), &cert, &key)
    }

    /// A client of this host's etcd member.
    pub fn etcd(&self) -> Client {
        let [cert, key] = ["crt", "key"]
            .map(|kind| self.read(&format!("/etc/kubernetes/pki/etcd/healthcheck-client.{kind}")));
        Client::new(
            &self.address,
            2379,
            &self.path("/etc/kubernetes/pki/etcd/ca.crt"),
            cert.as_bytes(),
            key.as_bytes(),
        )
    }

    pub fn peer_url(&self) -> String {
        format!("https://{}:2380", self.address)
    }

    /// Copies files below `/etc/kubernetes` from another host.
    pub fn copy_from(&self, source: &Node, files: &[&str]) {
        for path in files.iter().map(|file| format!("/etc/kubernetes/{file}")) {
            self.write(&path, &source.read(&path));
        }
    }

    /// The location of one of this host's absolute paths.
    pub fn path(&self, path: &str) -> PathBuf {
        self.root.path().join(path.trim_start_matches('/'))
    }

    fn spawn_kubeadm(&mut self, line: &str) {
        println!("{}: kubeadm {line}", self.name);
        let mut command = network::command(self.name, program("kubeadm"));
        self.spawn(
            "kubeadm",
            command.arg("--rootfs").arg(self.root.path()).arg("--v=2").args(line.split(' ')),
        );
    }

    fn kubeadm_succeeds(&mut self) -> bool {
        self.processes
            .remove("kubeadm")
            .expect("kubeadm was started")
            .wait()
            .expect("wait for kubeadm")
            .success()
    }

    fn spawn(&mut self, process: &'static str, command: &mut Command) {
        assert!(self.has_exited(process), "{}: {process} is already running", self.name);
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.path(&format!("/{process}.log")))
            .expect("open log");
        command.stdin(Stdio::null()).stdout(log.try_clone().expect("clone log handle")).stderr(log);
        self.processes.insert(process, command.spawn().expect("spawn process"));
    }

    fn flags(&self, pod: &str) -> Vec<String> {
        let manifest = self.manifest(pod);
        let container = container(&manifest);
        let command = container["command"].as_sequence().expect("command is a list");
        command[1..]
            .iter()
            .map(|flag| self.resolve(flag.as_str().expect("flag is a string")))
            .collect()
    }

    /// Moves the path in `--flag=/path` below this host's root.
    fn resolve(&self, flag: &str) -> String {
        flag.replacen("=/", &format!("={}/", self.root.path().display()), 1)
    }

    fn manifest(&self, pod: &str) -> String {
        self.read(&format!("/etc/kubernetes/manifests/{pod}.yaml"))
    }

    fn read(&self, path: &str) -> String {
        fs::read_to_string(self.path(path))
            .unwrap_or_else(|error| panic!("{}: {path}: {error}", self.name))
    }

    fn write(&self, path: &str, text: &str) {
        let path = self.path(path);
        fs::create_dir_all(path.parent().expect("path has a parent")).expect("create directory");
        fs::write(path, text).expect("write file");
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        for process in ["kubeadm", "kube-controller-manager", "kube-apiserver", "etcd"] {
            if !self.has_exited(process) {
                self.kill(process);
            }
            let log = self.path(&format!("/{process}.log"));
            if std::thread::panicking() && log.exists() {
                eprintln!("--- log tail of {process} on {}\n{}", self.name, tail(&log, 3_000));
            }
        }
    }
}

fn container(manifest: &str) -> Yaml<'_> {
    Yaml::load_from_str(manifest).expect("valid YAML")[0]["spec"]["containers"][0].clone()
}
