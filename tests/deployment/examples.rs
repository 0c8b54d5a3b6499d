//! What stands in docs/deploy to be copied: each file is read, and its servers are started here as it says, with its probes.
//!
//! Names of hosts become addresses of this machine, ports free ones, and volumes temporary folders. All else is the file's own.

use crate::support::certificates::{ECDSA, MEMBER, Pki};
use crate::support::{free_ports, http_get, signal, wait};
use regex::Regex;
use rustix::process::Signal;
use saphyr::{LoadableYamlNode, Yaml};
use std::collections::BTreeMap;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// The names that the image has.
const NAMES: [&str; 5] = ["etcd", "etcdctl", "zkServer.sh", "zkCli.sh", "docker-entrypoint.sh"];

fn page(name: &str) -> String {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/deploy");
    std::fs::read_to_string(folder.join(name)).expect("a file of docs/deploy")
}

/// One container: what it runs, with what, and how it is looked at.
#[derive(Default)]
struct Container {
    words: Vec<String>,
    variables: BTreeMap<String, String>,
    /// The probes that are commands.
    probes: Vec<Vec<String>>,
    /// The probes that are paths, with their ports.
    pages: Vec<(u16, String)>,
}

fn text(yaml: &Yaml<'_>) -> String {
    yaml.as_str().map(str::to_owned).or_else(|| yaml.as_integer().map(|number| number.to_string())).expect("text or a number")
}

fn texts(yaml: &Yaml<'_>) -> Vec<String> {
    yaml.as_sequence().into_iter().flatten().map(text).collect()
}

/// A key's value, also one that comes with `<<`.
fn at<'a, 'b>(yaml: &'a Yaml<'b>, key: &str) -> Option<&'a Yaml<'b>> {
    yaml.as_mapping_get(key).or_else(|| yaml.as_mapping_get("<<")?.as_mapping_get(key))
}

fn pairs<'a, 'b>(yaml: &'a Yaml<'b>) -> impl Iterator<Item = (String, &'a Yaml<'b>)> {
    yaml.as_mapping().into_iter().flatten().map(|(key, value)| (text(key), value))
}

/// The services of a compose file.
fn services(page: &str) -> Vec<(String, Container)> {
    let file = &Yaml::load_from_str(page).expect("YAML")[0];
    let services = at(file, "services").expect("a compose file has services");
    let volumes: Vec<String> = pairs(at(file, "volumes").expect("they have volumes")).map(|(name, _)| name).collect();
    let service = |(name, service): (String, &Yaml<'_>)| {
        for volume in texts(at(service, "volumes").expect("data lies in a volume")) {
            let volume = volume.split(':').next().expect("a name").to_owned();
            assert!(volumes.contains(&volume), "{name} names a volume {volume}, which is not declared");
        }
        let test = texts(at(at(service, "healthcheck").expect("a check"), "test").expect("a test"));
        assert_eq!(test[0], "CMD", "{name}");
        let words = at(service, "command").map_or_else(Vec::new, |command| text(command).split(' ').map(str::to_owned).collect());
        let variables = pairs(at(service, "environment").expect("variables")).map(|(name, value)| (name, text(value))).collect();
        let words = [vec!["/docker-entrypoint.sh".to_owned()], words].concat();
        (name, Container { words, variables, probes: vec![test[1..].to_vec()], pages: Vec::new() })
    };
    pairs(services).map(service).collect()
}

/// The container of a pod, or of one of a set's pods.
fn container(spec: &Yaml<'_>) -> Container {
    let described = &at(spec, "containers").and_then(Yaml::as_sequence).expect("containers")[0];
    let mut container = Container { words: texts(at(described, "command").expect("a command")), ..Container::default() };
    for variable in at(described, "env").and_then(Yaml::as_sequence).into_iter().flatten() {
        if let Some(value) = at(variable, "value") {
            container.variables.insert(text(at(variable, "name").expect("a name")), text(value));
        }
    }
    let named = |port: &Yaml<'_>| {
        let ports = at(described, "ports").and_then(Yaml::as_sequence).into_iter().flatten();
        let mut called = ports.filter(|known| at(known, "name").map(text) == Some(text(port)));
        called.next().map_or_else(|| text(port), |known| text(at(known, "containerPort").expect("a number")))
    };
    for probe in ["startupProbe", "livenessProbe", "readinessProbe"].iter().filter_map(|name| at(described, name)) {
        match (at(probe, "exec"), at(probe, "httpGet")) {
            (Some(exec), _) => container.probes.push(texts(at(exec, "command").expect("a command"))),
            (None, Some(get)) => {
                let port = named(at(get, "port").expect("a port")).parse().expect("a number");
                container.pages.push((port, text(at(get, "path").expect("a path"))));
            }
            (None, None) => panic!("a probe of an unknown kind"),
        }
    }
    container
}

/// Of a manifest with a StatefulSet: its pods, by name. What belongs to them is checked, too.
fn pods(page: &str) -> Vec<(String, Container)> {
    let files = Yaml::load_from_str(page).expect("YAML");
    let kind = |wanted: &'static str| files.iter().filter(move |file| at(file, "kind").map(text).as_deref() == Some(wanted));
    let name = |file: &Yaml<'_>| text(at(at(file, "metadata").expect("metadata"), "name").expect("a name"));
    let set = kind("StatefulSet").next().expect("a set");
    let spec = at(set, "spec").expect("a spec");
    let template = at(spec, "template").expect("a template");
    let labels: Vec<_> = pairs(at(at(template, "metadata").expect("metadata"), "labels").expect("labels")).collect();
    let service = text(at(spec, "serviceName").expect("a service"));
    assert!(kind("Service").any(|file| name(file) == service), "there is no service {service}");
    let budget = at(kind("PodDisruptionBudget").next().expect("a budget"), "spec").expect("a spec");
    let chosen = at(at(budget, "selector").expect("a selector"), "matchLabels").expect("labels");
    assert!(pairs(chosen).eq(labels.iter().cloned()), "the budget is for other pods");
    let replicas: usize = text(at(spec, "replicas").expect("a number")).parse().expect("a number");
    let one = |i| (format!("{}-{i}", name(set)), container(at(template, "spec").expect("a spec")));
    (0..replicas).map(one).collect()
}

/// The containers of one file, each as if on a host of its own.
struct Hosts {
    root: tempfile::TempDir,
    running: Vec<(Child, Container, BTreeMap<u16, u16>)>,
}

impl Hosts {
    /// Starts them. `hosts` are the names by which they know each other, `ports` those that the file uses, `folders` the mounted ones.
    fn start(containers: Vec<(String, Container)>, suffix: &str, ports: &[u16], folders: &[&str]) -> Hosts {
        let root = tempfile::tempdir().expect("a temporary folder");
        // ZooKeeper's servers change their user if root starts them.
        std::fs::set_permissions(root.path(), std::fs::Permissions::from_mode(0o755)).expect("it is ours");
        for name in NAMES {
            symlink(env!("CARGO_BIN_EXE_quorate"), root.path().join(name)).expect("a link");
        }
        // The image has it, this machine perhaps not.
        let nc = root.path().join("nc");
        std::fs::write(&nc, "#!/bin/bash\nexec 3<>/dev/tcp/$3/$4\ncat >&3\ntimeout $2 cat <&3\n").expect("a script");
        std::fs::set_permissions(&nc, std::fs::Permissions::from_mode(0o755)).expect("it is ours");
        let free = free_ports(ports.len() * containers.len());
        let maps: Vec<BTreeMap<u16, u16>> =
            free.chunks(ports.len()).map(|free| ports.iter().copied().zip(free.iter().copied()).collect()).collect();
        let names: Vec<String> = containers.iter().map(|(name, _)| format!("{name}{suffix}")).collect();
        let mut running = Vec::new();
        for (i, (name, mut container)) in containers.into_iter().enumerate() {
            let home = root.path().join(&name);
            let here = |text: &str| {
                let mut text = text.replace("$(POD_NAME)", &name);
                // First the others, by their names; what is left is this one's own.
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
                        Regex::new(&format!(r"(?:0\.0\.0\.0|127\.0\.0\.1|10\.0\.0\.1)([: ]){port}\b")).expect("a good pattern");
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
                std::fs::create_dir_all(home.join(folder.trim_start_matches('/'))).expect("a folder");
            }
            if ports.contains(&2181) {
                // As the image sets them.
                for (variable, folder) in [("CONF", "conf"), ("DATA", "data"), ("DATA_LOG", "datalog"), ("LOG", "logs")] {
                    std::fs::create_dir_all(home.join(folder)).expect("a folder");
                    let folder = home.join(folder).display().to_string();
                    container.variables.entry(format!("ZOO_{variable}_DIR")).or_insert(folder);
                }
                container.variables.insert("ZOO_ADMINSERVER_ENABLED".to_owned(), "false".to_owned());
                container.variables.insert("ZOOCFGDIR".to_owned(), home.join("conf").display().to_string());
            } else {
                container.variables.insert("ETCDCTL_ENDPOINTS".to_owned(), format!("127.0.0.1:{}", maps[i][&2379]));
            }
            container.variables.insert("HOSTNAME".to_owned(), name);
            let log = std::fs::File::create(home.with_extension("log")).expect("a log");
            let child = command(root.path(), &container, &container.words).stdout(Stdio::null()).stderr(log).spawn();
            running.push((child.expect("it starts"), container, maps[i].clone()));
        }
        Hosts { root, running }
    }

    /// Waits until every probe is content.
    fn wait_well(&self) {
        for (_, container, ports) in &self.running {
            for probe in &container.probes {
                let is_well = || command(self.root.path(), container, probe).output().expect("it runs").status.success();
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
        let logs = std::fs::read_dir(self.root.path()).expect("a folder").flatten().map(|entry| entry.path());
        let logs: Vec<PathBuf> = logs.filter(|path| path.extension().is_some_and(|kind| kind == "log")).collect();
        logs.iter().map(|log| std::fs::read_to_string(log).unwrap_or_default().chars().take(1500).collect::<String>()).collect()
    }

    /// What a command prints in a container.
    fn ask(&self, index: usize, words: &[&str]) -> String {
        let words: Vec<String> = words.iter().map(|&word| word.to_owned()).collect();
        let output = command(self.root.path(), &self.running[index].1, &words).output().expect("it runs");
        assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("text")
    }

    /// Ends them as engines do.
    fn stop(mut self) {
        for (child, ..) in &mut self.running {
            signal(child.id(), Signal::TERM);
        }
        for (child, container, _) in &mut self.running {
            assert_eq!(child.wait().expect("an end").code(), Some(0), "{:?}", container.words);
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
    let path = format!("{}:{}", names.display(), std::env::var("PATH").expect("a path"));
    let program = if words[0].contains('/') { words[0].clone() } else { find(&path, &words[0]) };
    let mut command = Command::new(program);
    command.args(&words[1..]).env_clear().env("PATH", path).envs(&container.variables).stdin(Stdio::null());
    command
}

/// As a container's engine looks for a program.
fn find(path: &str, name: &str) -> String {
    let mut places = path.split(':').map(|folder| Path::new(folder).join(name));
    places.find(|place| place.exists()).unwrap_or_else(|| panic!("there is no {name}")).display().to_string()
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
        |path: &str| std::fs::metadata(hosts.root.path().join("zoo1").join(path)).expect("the first process wrote it").uid();
    assert_eq!(owner("conf/zoo.cfg"), owner("data/myid"), "both belong to the server's user, also if root started it");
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
    let manifest = &Yaml::load_from_str(&page).expect("YAML")[0];
    let pod = container(at(manifest, "spec").expect("a spec"));
    // Two addresses are one here.
    let hosts = Hosts::start(vec![("node-1".to_owned(), pod)], "", &ETCD, &["/var/lib/etcd"]);
    hosts.wait_well();
    let file = |name: &str| pki.path(name).display().to_string();
    let (ca, cert, key) = (file("ca.crt"), file("server.crt"), file("server.key"));
    let health = hosts.ask(0, &["etcdctl", "--cacert", &ca, "--cert", &cert, "--key", &key, "endpoint", "health"]);
    assert!(health.contains(" is healthy: "), "{health}");
    hosts.stop();
}
