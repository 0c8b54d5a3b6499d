//! Parses each example in docs/deploy, starts its servers locally and runs its probes.
//!
//! Host names are mapped to loopback addresses, ports to free ports, and volumes to temporary directories. Everything else is
//! used as written.

use crate::support::certificates::{ECDSA, MEMBER, Pki};
use crate::support::{free_ports, http_get, signal, wait};
use regex::Regex;
use rustix::process::Signal;
use saphyr::{LoadableYamlNode, Yaml};
use std::collections::BTreeMap;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// Command names that the image provides.
const NAMES: [&str; 5] = ["etcd", "etcdctl", "zkServer.sh", "zkCli.sh", "docker-entrypoint.sh"];

fn page(name: &str) -> String {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/deploy");
    std::fs::read_to_string(folder.join(name)).expect("read example from docs/deploy")
}

/// A container's command line, environment and probes.
#[derive(Default)]
struct Container {
    words: Vec<String>,
    variables: BTreeMap<String, String>,
    probes: Vec<Vec<String>>,
    /// Port and path of each HTTP probe.
    pages: Vec<(u16, String)>,
}

fn text(yaml: &Yaml<'_>) -> String {
    yaml.as_str().map(str::to_owned).or_else(|| yaml.as_integer().map(|number| number.to_string())).expect("string or integer")
}

fn texts(yaml: &Yaml<'_>) -> Vec<String> {
    yaml.as_sequence().into_iter().flatten().map(text).collect()
}

/// Looks up `key`, following the merge key `<<`.
fn at<'a, 'b>(yaml: &'a Yaml<'b>, key: &str) -> Option<&'a Yaml<'b>> {
    yaml.as_mapping_get(key).or_else(|| yaml.as_mapping_get("<<")?.as_mapping_get(key))
}

fn pairs<'a, 'b>(yaml: &'a Yaml<'b>) -> impl Iterator<Item = (String, &'a Yaml<'b>)> {
    yaml.as_mapping().into_iter().flatten().map(|(key, value)| (text(key), value))
}

/// Parses the services of a Compose file.
fn services(page: &str) -> Vec<(String, Container)> {
    let file = &Yaml::load_from_str(page).expect("valid YAML")[0];
    let services = at(file, "services").expect("`services` is set");
    let volumes: Vec<String> = pairs(at(file, "volumes").expect("`volumes` is set")).map(|(name, _)| name).collect();
    let service = |(name, service): (String, &Yaml<'_>)| {
        for volume in texts(at(service, "volumes").expect("service mounts a volume")) {
            let volume = volume.split(':').next().expect("volume name").to_owned();
            assert!(volumes.contains(&volume), "{name} uses undeclared volume {volume}");
        }
        let test = texts(at(at(service, "healthcheck").expect("`healthcheck` is set"), "test").expect("`test` is set"));
        assert_eq!(test[0], "CMD", "{name}");
        let words = at(service, "command").map_or_else(Vec::new, |command| text(command).split(' ').map(str::to_owned).collect());
        let variables = pairs(at(service, "environment").expect("`environment` is set")).map(|(name, value)| (name, text(value))).collect();
        let words = [vec!["/docker-entrypoint.sh".to_owned()], words].concat();
        (name, Container { words, variables, probes: vec![test[1..].to_vec()], pages: Vec::new() })
    };
    pairs(services).map(service).collect()
}

/// Parses the first container of a pod spec.
fn container(spec: &Yaml<'_>) -> Container {
    let described = &at(spec, "containers").and_then(Yaml::as_sequence).expect("`containers` is set")[0];
    let mut container = Container { words: texts(at(described, "command").expect("`command` is set")), ..Container::default() };
    for variable in at(described, "env").and_then(Yaml::as_sequence).into_iter().flatten() {
        if let Some(value) = at(variable, "value") {
            container.variables.insert(text(at(variable, "name").expect("`name` is set")), text(value));
        }
    }
    let named = |port: &Yaml<'_>| {
        let ports = at(described, "ports").and_then(Yaml::as_sequence).into_iter().flatten();
        let mut called = ports.filter(|known| at(known, "name").map(text) == Some(text(port)));
        called.next().map_or_else(|| text(port), |known| text(at(known, "containerPort").expect("`containerPort` is set")))
    };
    for probe in ["startupProbe", "livenessProbe", "readinessProbe"].iter().filter_map(|name| at(described, name)) {
        match (at(probe, "exec"), at(probe, "httpGet")) {
            (Some(exec), _) => container.probes.push(texts(at(exec, "command").expect("`command` is set"))),
            (None, Some(get)) => {
                let port = named(at(get, "port").expect("`port` is set")).parse().expect("numeric port");
                container.pages.push((port, text(at(get, "path").expect("`path` is set"))));
            }
            (None, None) => panic!("unsupported probe type"),
        }
    }
    container
}

/// Returns the StatefulSet's pods by name, after checking that its Service and PodDisruptionBudget match.
fn pods(page: &str) -> Vec<(String, Container)> {
    let files = Yaml::load_from_str(page).expect("valid YAML");
    let kind = |wanted: &'static str| files.iter().filter(move |file| at(file, "kind").map(text).as_deref() == Some(wanted));
    let name = |file: &Yaml<'_>| text(at(at(file, "metadata").expect("`metadata` is set"), "name").expect("`name` is set"));
    let set = kind("StatefulSet").next().expect("manifest has a StatefulSet");
    let spec = at(set, "spec").expect("`spec` is set");
    let template = at(spec, "template").expect("`template` is set");
    let labels: Vec<_> = pairs(at(at(template, "metadata").expect("`metadata` is set"), "labels").expect("`labels` is set")).collect();
    let service = text(at(spec, "serviceName").expect("`serviceName` is set"));
    assert!(kind("Service").any(|file| name(file) == service), "service {service} is not defined");
    let budget = at(kind("PodDisruptionBudget").next().expect("manifest has a PodDisruptionBudget"), "spec").expect("`spec` is set");
    let chosen = at(at(budget, "selector").expect("`selector` is set"), "matchLabels").expect("`matchLabels` is set");
    assert!(pairs(chosen).eq(labels.iter().cloned()), "PodDisruptionBudget does not select the pods");
    let replicas: usize = text(at(spec, "replicas").expect("`replicas` is set")).parse().expect("numeric replica count");
    let one = |i| (format!("{}-{i}", name(set)), container(at(template, "spec").expect("`spec` is set")));
    (0..replicas).map(one).collect()
}

/// The containers of one example, each on a simulated host.
struct Hosts {
    root: tempfile::TempDir,
    running: Vec<(Child, Container, BTreeMap<u16, u16>)>,
}

impl Hosts {
    /// Starts the containers. A host name is the container name plus `suffix`. `ports` and `mounts` list the ports and paths to
    /// remap.
    fn start(containers: Vec<(String, Container)>, suffix: &str, ports: &[u16], folders: &[&str]) -> Hosts {
        let root = tempfile::tempdir().expect("create temp dir");
        // ZooKeeper servers drop privileges when started as root.
        std::fs::set_permissions(root.path(), std::fs::Permissions::from_mode(0o755)).expect("set permissions");
        for name in NAMES {
            symlink(env!("CARGO_BIN_EXE_quorate"), root.path().join(name)).expect("create symlink");
        }
        // The image ships `nc`, but the test machine may lack it.
        let nc = root.path().join("nc");
        std::fs::write(&nc, "#!/bin/bash\nexec 3<>/dev/tcp/$3/$4\ncat >&3\ntimeout $2 cat <&3\n").expect("write script");
        std::fs::set_permissions(&nc, std::fs::Permissions::from_mode(0o755)).expect("set permissions");
        let free = free_ports(ports.len() * containers.len());
        let maps: Vec<BTreeMap<u16, u16>> =
            free.chunks(ports.len()).map(|free| ports.iter().copied().zip(free.iter().copied()).collect()).collect();
        let names: Vec<String> = containers.iter().map(|(name, _)| format!("{name}{suffix}")).collect();
        let mut running = Vec::new();
        for (i, (name, mut container)) in containers.into_iter().enumerate() {
            let home = root.path().join(&name);
            let here = |text: &str| {
                let mut text = text.replace("$(POD_NAME)", &name);
                // Remap named hosts first. The remaining addresses belong to this container.
                for (host, ports) in names.iter().zip(&maps) {
                    for (port, free) in ports {
                        text = text.replace(&format!("{host}:{port}"), &format!("127.0.0.1:{free}"));
                    }
                    if let (Some(quorum), Some(election), Some(client)) = (ports.get(&2888), ports.get(&3888), ports.get(&2181)) {
                        let own = format!("127.0.0.1:{quorum}:3888;2181");
                        text = text.replace(&own, &format!("127.0.0.1:{quorum}:{election};127.0.0.1:{client}"));
                    }
                }
                for (port, free) in &maps[i] {
                    let own =
                        Regex::new(&format!(r"(?:0\.0\.0\.0|127\.0\.0\.1|10\.0\.0\.1)([: ]){port}\b")).expect("valid regex");
                    text = own.replace_all(&text, format!("127.0.0.1${{1}}{free}")).into_owned();
                }
                for folder in folders {
                    text = text.replace(folder, &home.join(folder.trim_start_matches('/')).display().to_string());
                }
                text.replace("/docker-entrypoint.sh", &root.path().join("docker-entrypoint.sh").display().to_string())
            };
            container.words.iter_mut().chain(container.variables.values_mut()).for_each(|word| *word = here(word));
            container.probes.iter_mut().flatten().for_each(|word| *word = here(word));
            for folder in folders {
                std::fs::create_dir_all(home.join(folder.trim_start_matches('/'))).expect("create directory");
            }
            if ports.contains(&2181) {
                // Environment variables that the image sets.
                for (variable, folder) in [("CONF", "conf"), ("DATA", "data"), ("DATA_LOG", "datalog"), ("LOG", "logs")] {
                    std::fs::create_dir_all(home.join(folder)).expect("create directory");
                    let folder = home.join(folder).display().to_string();
                    container.variables.entry(format!("ZOO_{variable}_DIR")).or_insert(folder);
                }
                container.variables.insert("ZOO_ADMINSERVER_ENABLED".to_owned(), "false".to_owned());
                container.variables.insert("ZOOCFGDIR".to_owned(), home.join("conf").display().to_string());
            } else {
                container.variables.insert("ETCDCTL_ENDPOINTS".to_owned(), format!("127.0.0.1:{}", maps[i][&2379]));
            }
            container.variables.insert("HOSTNAME".to_owned(), name);
            let log = std::fs::File::create(home.with_extension("log")).expect("create log file");
            let child = command(root.path(), &container, &container.words).stdout(Stdio::null()).stderr(log).spawn();
            running.push((child.expect("spawn server"), container, maps[i].clone()));
        }
        Hosts { root, running }
    }

    /// Waits until every probe succeeds.
    fn wait_well(&self) {
        for (_, container, ports) in &self.running {
            for probe in &container.probes {
                let is_well = || command(self.root.path(), container, probe).output().expect("run probe").status.success();
                wait(&format!("the probe {probe:?}; {}", self.logs()), is_well);
            }
            for (port, path) in &container.pages {
                let url = format!("http://127.0.0.1:{}", ports[port]);
                let is_well = || http_get(&url, path).is_some_and(|answer| answer.starts_with("HTTP/1.1 200"));
                wait(&format!("{url}{path}; {}", self.logs()), is_well);
            }
        }
    }

    fn logs(&self) -> String {
        let logs = std::fs::read_dir(self.root.path()).expect("list directory").flatten().map(|entry| entry.path());
        let logs: Vec<PathBuf> = logs.filter(|path| path.extension().is_some_and(|kind| kind == "log")).collect();
        logs.iter().map(|log| std::fs::read_to_string(log).unwrap_or_default().chars().take(1500).collect::<String>()).collect()
    }

    /// Runs a command in a container and returns its stdout.
    fn ask(&self, index: usize, words: &[&str]) -> String {
        let words: Vec<String> = words.iter().map(|&word| word.to_owned()).collect();
        let output = command(self.root.path(), &self.running[index].1, &words).output().expect("run command");
        assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("UTF-8 output")
    }

    /// Stops the containers with SIGTERM, as a container runtime does.
    fn stop(mut self) {
        for (child, ..) in &mut self.running {
            signal(child.id(), Signal::TERM);
        }
        for (child, container, _) in &mut self.running {
            assert_eq!(child.wait().expect("wait for server").code(), Some(0), "{:?}", container.words);
        }
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        for (child, ..) in &mut self.running {
            let _ = child.kill().and_then(|()| child.wait());
        }
    }
}

fn command(names: &Path, container: &Container, words: &[String]) -> Command {
    let path = format!("{}:{}", names.display(), std::env::var("PATH").expect("PATH is set"));
    let program = if words[0].contains('/') { words[0].clone() } else { find(&path, &words[0]) };
    let mut command = Command::new(program);
    command.args(&words[1..]).env_clear().env("PATH", path).envs(&container.variables).stdin(Stdio::null());
    command
}

/// Resolves a program name as a container runtime does.
fn find(path: &str, name: &str) -> String {
    let mut places = path.split(':').map(|folder| Path::new(folder).join(name));
    places.find(|place| place.exists()).unwrap_or_else(|| panic!("{name} not found in PATH")).display().to_string()
}

const ETCD: [u16; 3] = [2379, 2380, 2381];
const ZOOKEEPER: [u16; 3] = [2181, 2888, 3888];

fn serves_as_etcd(hosts: Hosts) {
    hosts.wait_well();
    assert_eq!(hosts.ask(0, &["etcdctl", "put", "key", "value"]), "OK\n");
    assert_eq!(hosts.ask(2, &["etcdctl", "get", "key"]), "key\nvalue\n");
    assert_eq!(hosts.ask(1, &["etcdctl", "member", "list"]).lines().count(), 3);
    hosts.stop();
}

fn serves_as_zookeeper(hosts: Hosts) {
    hosts.wait_well();
    let server = |i: usize| format!("127.0.0.1:{}", hosts.running[i].2[&2181]);
    hosts.ask(0, &["zkCli.sh", "-server", &server(0), "create", "/key", "value"]);
    hosts.ask(2, &["zkCli.sh", "-server", &server(2), "sync", "/"]);
    assert!(hosts.ask(2, &["zkCli.sh", "-server", &server(2), "get", "/key"]).ends_with("\nvalue\n"));
    let modes: Vec<String> = (0..3).map(|i| hosts.ask(i, &["zkServer.sh", "status"])).collect();
    assert_eq!(modes.iter().filter(|mode| mode.ends_with("Mode: leader\n")).count(), 1, "{modes:?}");
    hosts.stop();
}

#[test]
fn the_compose_file_of_etcd_starts_a_cluster() {
    serves_as_etcd(Hosts::start(services(&page("etcd-compose.yaml")), "", &ETCD, &["/var/lib/etcd"]));
}

#[test]
fn the_stateful_set_of_etcd_is_a_cluster() {
    serves_as_etcd(Hosts::start(pods(&page("etcd-statefulset.yaml")), ".etcd-members", &ETCD, &["/var/lib/etcd"]));
}

#[test]
fn the_compose_file_of_zookeeper_starts_an_ensemble() {
    let hosts = Hosts::start(services(&page("zookeeper-compose.yaml")), "", &ZOOKEEPER, &[]);
    hosts.wait_well();
    let owner =
        |path: &str| std::fs::metadata(hosts.root.path().join("zoo1").join(path)).expect("entrypoint wrote the file").uid();
    assert_eq!(owner("conf/zoo.cfg"), owner("data/myid"), "the server's user must own both files, even if started as root");
    serves_as_zookeeper(hosts);
}

#[test]
fn the_stateful_set_of_zookeeper_is_an_ensemble() {
    serves_as_zookeeper(Hosts::start(pods(&page("zookeeper-statefulset.yaml")), ".zookeeper-servers", &ZOOKEEPER, &["/data"]));
}

#[test]
fn kubeadms_manifest_starts_a_member() {
    let pki = Pki::new("etcd-ca", ECDSA);
    ["server", "peer"].iter().for_each(|name| pki.issue(name, "node-1", MEMBER, "365"));
    let page = page("kubeadm-etcd.yaml").replace("/etc/kubernetes/pki/etcd", &pki.path("").display().to_string());
    let manifest = &Yaml::load_from_str(&page).expect("valid YAML")[0];
    let pod = container(at(manifest, "spec").expect("`spec` is set"));
    // The manifest's two addresses both map to loopback.
    let hosts = Hosts::start(vec![("node-1".to_owned(), pod)], "", &ETCD, &["/var/lib/etcd"]);
    hosts.wait_well();
    let file = |name: &str| pki.path(name).display().to_string();
    let (ca, cert, key) = (file("ca.crt"), file("server.crt"), file("server.key"));
    let health = hosts.ask(0, &["etcdctl", "--cacert", &ca, "--cert", &cert, "--key", &key, "endpoint", "health"]);
    assert!(health.contains(" is healthy: "), "{health}");
    hosts.stop();
}
