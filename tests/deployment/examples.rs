//! Parses each example in docs/deploy, starts its servers locally and runs its probes.
//!
//! Host names are mapped to loopback addresses, ports to free ports, and volumes to temporary
//! directories. Everything else is used as written.

use crate::support::certificates::{ECDSA, MEMBER, Pki};
use crate::support::{free_ports, http_get, quorate_binary, signal, wait};
use regex::Regex;
use rustix::process::Signal;
use saphyr::{LoadableYamlNode, Yaml};
use std::collections::BTreeMap;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// Command names that the image provides.
const COMMAND_NAMES: [&str; 5] =
    ["etcd", "etcdctl", "zkServer.sh", "zkCli.sh", "docker-entrypoint.sh"];

fn read_example(name: &str) -> String {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/deploy");
    std::fs::read_to_string(dir.join(name)).expect("read example from docs/deploy")
}

/// A container's command line, environment and probes.
#[derive(Default)]
struct Container {
    args: Vec<String>,
    env: BTreeMap<String, String>,
    exec_probes: Vec<Vec<String>>,
    /// Port and path of each HTTP probe.
    http_probes: Vec<(u16, String)>,
}

fn text(yaml: &Yaml<'_>) -> String {
    yaml.as_str()
        .map(str::to_owned)
        .or_else(|| yaml.as_integer().map(|number| number.to_string()))
        .expect("string or integer")
}

fn texts(yaml: &Yaml<'_>) -> Vec<String> {
    yaml.as_sequence().into_iter().flatten().map(text).collect()
}

/// Looks up `key`, following the merge key `<<`.
fn lookup<'a, 'b>(yaml: &'a Yaml<'b>, key: &str) -> Option<&'a Yaml<'b>> {
    yaml.as_mapping_get(key).or_else(|| yaml.as_mapping_get("<<")?.as_mapping_get(key))
}

fn pairs<'a, 'b>(yaml: &'a Yaml<'b>) -> impl Iterator<Item = (String, &'a Yaml<'b>)> {
    yaml.as_mapping().into_iter().flatten().map(|(key, value)| (text(key), value))
}

/// Parses the services of a Compose file.
fn services(source: &str) -> Vec<(String, Container)> {
    let file = &Yaml::load_from_str(source).expect("valid YAML")[0];
    let services = lookup(file, "services").expect("`services` is set");
    let volumes: Vec<String> =
        pairs(lookup(file, "volumes").expect("`volumes` is set")).map(|(name, _)| name).collect();
    let service = |(name, service): (String, &Yaml<'_>)| {
        for volume in texts(lookup(service, "volumes").expect("service mounts a volume")) {
            let volume = volume.split(':').next().expect("volume name").to_owned();
            assert!(volumes.contains(&volume), "{name} uses undeclared volume {volume}");
        }
        let test = texts(
            lookup(lookup(service, "healthcheck").expect("`healthcheck` is set"), "test")
                .expect("`test` is set"),
        );
        assert_eq!(test[0], "CMD", "{name}");
        let args = lookup(service, "command")
            .map_or_else(Vec::new, |command| text(command).split(' ').map(str::to_owned).collect());
        let env = pairs(lookup(service, "environment").expect("`environment` is set"))
            .map(|(name, value)| (name, text(value)))
            .collect();
        let args = [vec!["/docker-entrypoint.sh".to_owned()], args].concat();
        (
            name,
            Container { args, env, exec_probes: vec![test[1..].to_vec()], http_probes: Vec::new() },
        )
    };
    pairs(services).map(service).collect()
}

/// Parses the first container of a pod spec.
fn container(spec: &Yaml<'_>) -> Container {
    let definition =
        &lookup(spec, "containers").and_then(Yaml::as_sequence).expect("`containers` is set")[0];
    let mut container = Container {
        args: texts(lookup(definition, "command").expect("`command` is set")),
        ..Container::default()
    };
    for probe in ["startupProbe", "livenessProbe", "readinessProbe"]
        .iter()
        .filter_map(|name| lookup(definition, name))
    {
        let get = lookup(probe, "httpGet").expect("`httpGet` is set");
        let port = text(lookup(get, "port").expect("`port` is set")).parse().expect("numeric port");
        container.http_probes.push((port, text(lookup(get, "path").expect("`path` is set"))));
    }
    container
}

/// The containers of one example, each on a simulated host.
struct Hosts {
    root: tempfile::TempDir,
    running: Vec<(Child, Container, BTreeMap<u16, u16>)>,
}

impl Hosts {
    /// Starts the containers. `ports` and `mounts` list the ports and paths to remap.
    fn start(containers: Vec<(String, Container)>, ports: &[u16], mounts: &[&str]) -> Hosts {
        let root = tempfile::tempdir().expect("create temp dir");
        // ZooKeeper servers drop privileges when started as root.
        std::fs::set_permissions(root.path(), std::fs::Permissions::from_mode(0o755))
            .expect("set permissions");
        for name in COMMAND_NAMES {
            symlink(quorate_binary(), root.path().join(name)).expect("create symlink");
        }
        let free = free_ports(ports.len() * containers.len());
        let maps: Vec<BTreeMap<u16, u16>> = free
            .chunks(ports.len())
            .map(|free| ports.iter().copied().zip(free.iter().copied()).collect())
            .collect();
        let names: Vec<String> = containers.iter().map(|(name, _)| name.clone()).collect();
        let mut running = Vec::new();
        for (i, (name, mut container)) in containers.into_iter().enumerate() {
            let home = root.path().join(&name);
            let remap = |text: &str| {
                let mut text = text.to_owned();
                // Remap named hosts first. The remaining addresses belong to this container.
                for (host, ports) in names.iter().zip(&maps) {
                    for (port, free) in ports {
                        text =
                            text.replace(&format!("{host}:{port}"), &format!("127.0.0.1:{free}"));
                    }
                    if let (Some(quorum), Some(election), Some(client)) =
                        (ports.get(&2888), ports.get(&3888), ports.get(&2181))
                    {
                        let pattern = format!("127.0.0.1:{quorum}:3888;2181");
                        text = text.replace(
                            &pattern,
                            &format!("127.0.0.1:{quorum}:{election};127.0.0.1:{client}"),
                        );
                    }
                }
                for (port, free) in &maps[i] {
                    let pattern = Regex::new(&format!(
                        r"(?:0\.0\.0\.0|127\.0\.0\.1|10\.0\.0\.1)([: ]){port}\b"
                    ))
                    .expect("valid regex");
                    text =
                        pattern.replace_all(&text, format!("127.0.0.1${{1}}{free}")).into_owned();
                }
                for dir in mounts {
                    text = text.replace(
                        dir,
                        &home.join(dir.trim_start_matches('/')).display().to_string(),
                    );
                }
                text.replace(
                    "/docker-entrypoint.sh",
                    &root.path().join("docker-entrypoint.sh").display().to_string(),
                )
            };
            container
                .args
                .iter_mut()
                .chain(container.env.values_mut())
                .for_each(|arg| *arg = remap(arg));
            container.exec_probes.iter_mut().flatten().for_each(|arg| *arg = remap(arg));
            for dir in mounts {
                std::fs::create_dir_all(home.join(dir.trim_start_matches('/')))
                    .expect("create directory");
            }
            if ports.contains(&2181) {
                // Environment variables that the image sets.
                for (variable, dir) in
                    [("CONF", "conf"), ("DATA", "data"), ("DATA_LOG", "datalog"), ("LOG", "logs")]
                {
                    std::fs::create_dir_all(home.join(dir)).expect("create directory");
                    let dir = home.join(dir).display().to_string();
                    container.env.entry(format!("ZOO_{variable}_DIR")).or_insert(dir);
                }
                container.env.insert("ZOO_ADMINSERVER_ENABLED".to_owned(), "false".to_owned());
                container
                    .env
                    .insert("ZOOCFGDIR".to_owned(), home.join("conf").display().to_string());
            } else {
                container.env.insert(
                    "ETCDCTL_ENDPOINTS".to_owned(),
                    format!("127.0.0.1:{}", maps[i][&2379]),
                );
            }
            container.env.insert("HOSTNAME".to_owned(), name);
            let log = std::fs::File::create(home.with_extension("log")).expect("create log file");
            let child = command(root.path(), &container, &container.args)
                .stdout(Stdio::null())
                .stderr(log)
                .spawn();
            running.push((child.expect("spawn server"), container, maps[i].clone()));
        }
        Hosts { root, running }
    }

    /// Waits until every probe succeeds.
    fn wait_healthy(&self) {
        for (_, container, ports) in &self.running {
            for probe in &container.exec_probes {
                let is_healthy = || {
                    command(self.root.path(), container, probe)
                        .output()
                        .expect("run probe")
                        .status
                        .success()
                };
                wait(&format!("the probe {probe:?}; {}", self.logs()), is_healthy);
            }
            for (port, path) in &container.http_probes {
                let url = format!("http://127.0.0.1:{}", ports[port]);
                let is_healthy = || {
                    http_get(&url, path)
                        .is_some_and(|response| response.starts_with("HTTP/1.1 200"))
                };
                wait(&format!("{url}{path}; {}", self.logs()), is_healthy);
            }
        }
    }

    fn logs(&self) -> String {
        let logs = std::fs::read_dir(self.root.path())
            .expect("list directory")
            .flatten()
            .map(|entry| entry.path());
        let logs: Vec<PathBuf> =
            logs.filter(|path| path.extension().is_some_and(|kind| kind == "log")).collect();
        logs.iter()
            .map(|log| {
                std::fs::read_to_string(log)
                    .unwrap_or_default()
                    .chars()
                    .take(1500)
                    .collect::<String>()
            })
            .collect()
    }

    /// Runs a command in a container and returns its stdout.
    fn exec(&self, index: usize, args: &[&str]) -> String {
        let args: Vec<String> = args.iter().map(|&arg| arg.to_owned()).collect();
        let output =
            command(self.root.path(), &self.running[index].1, &args).output().expect("run command");
        assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("UTF-8 output")
    }

    /// Stops the containers with SIGTERM, as a container runtime does.
    fn stop(mut self) {
        for (child, ..) in &mut self.running {
            signal(child.id(), Signal::TERM);
        }
        for (child, container, _) in &mut self.running {
            assert_eq!(
                child.wait().expect("wait for server").code(),
                Some(0),
                "{:?}",
                container.args
            );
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

fn command(bin_dir: &Path, container: &Container, args: &[String]) -> Command {
    let path = format!("{}:{}", bin_dir.display(), std::env::var("PATH").expect("PATH is set"));
    let program =
        if args[0].contains('/') { args[0].clone() } else { find_in_path(&path, &args[0]) };
    let mut command = Command::new(program);
    command
        .args(&args[1..])
        .env_clear()
        .env("PATH", path)
        .envs(&container.env)
        .stdin(Stdio::null());
    command
}

/// Resolves a program name as a container runtime does.
fn find_in_path(path: &str, name: &str) -> String {
    let mut candidates = path.split(':').map(|dir| Path::new(dir).join(name));
    candidates
        .find(|candidate| candidate.exists())
        .unwrap_or_else(|| panic!("{name} not found in PATH"))
        .display()
        .to_string()
}

const ETCD_PORTS: [u16; 3] = [2379, 2380, 2381];
const ZOOKEEPER_PORTS: [u16; 3] = [2181, 2888, 3888];

fn check_etcd_cluster(hosts: Hosts) {
    hosts.wait_healthy();
    assert_eq!(hosts.exec(0, &["etcdctl", "put", "key", "value"]), "OK\n");
    assert_eq!(hosts.exec(2, &["etcdctl", "get", "key"]), "key\nvalue\n");
    assert_eq!(hosts.exec(1, &["etcdctl", "member", "list"]).lines().count(), 3);
    hosts.stop();
}

fn check_zookeeper_ensemble(hosts: Hosts) {
    hosts.wait_healthy();
    let server = |i: usize| format!("127.0.0.1:{}", hosts.running[i].2[&2181]);
    hosts.exec(0, &["zkCli.sh", "-server", &server(0), "create", "/key", "value"]);
    hosts.exec(2, &["zkCli.sh", "-server", &server(2), "sync", "/"]);
    assert!(
        hosts.exec(2, &["zkCli.sh", "-server", &server(2), "get", "/key"]).ends_with("\nvalue\n")
    );
    let modes: Vec<String> = (0..3).map(|i| hosts.exec(i, &["zkServer.sh", "status"])).collect();
    assert_eq!(
        modes.iter().filter(|mode| mode.ends_with("Mode: leader\n")).count(),
        1,
        "{modes:?}"
    );
    hosts.stop();
}

#[test]
fn etcd_compose_file_starts_cluster() {
    check_etcd_cluster(Hosts::start(
        services(&read_example("etcd-compose.yaml")),
        &ETCD_PORTS,
        &["/var/lib/etcd"],
    ));
}

#[test]
fn zookeeper_compose_file_starts_ensemble() {
    let hosts =
        Hosts::start(services(&read_example("zookeeper-compose.yaml")), &ZOOKEEPER_PORTS, &[]);
    hosts.wait_healthy();
    let owner = |path: &str| {
        std::fs::metadata(hosts.root.path().join("zoo1").join(path))
            .expect("entrypoint wrote the file")
            .uid()
    };
    assert_eq!(
        owner("conf/zoo.cfg"),
        owner("data/myid"),
        "the server's user must own both files, even if started as root"
    );
    check_zookeeper_ensemble(hosts);
}

#[test]
fn kubeadm_manifest_starts_member() {
    let pki = Pki::new("etcd-ca", ECDSA);
    ["server", "peer"].iter().for_each(|name| pki.issue(name, "node-1", MEMBER, "365"));
    let source = read_example("kubeadm-etcd.yaml")
        .replace("/etc/kubernetes/pki/etcd", &pki.path("").display().to_string());
    let manifest = &Yaml::load_from_str(&source).expect("valid YAML")[0];
    let pod = container(lookup(manifest, "spec").expect("`spec` is set"));
    // The manifest's two addresses both map to loopback.
    let hosts = Hosts::start(vec![("node-1".to_owned(), pod)], &ETCD_PORTS, &["/var/lib/etcd"]);
    hosts.wait_healthy();
    let file = |name: &str| pki.path(name).display().to_string();
    let ca = file("ca.crt");
    let cert = file("server.crt");
    let key = file("server.key");
    let health = hosts.exec(
        0,
        &["etcdctl", "--cacert", &ca, "--cert", &cert, "--key", &key, "endpoint", "health"],
    );
    assert!(health.contains(" is healthy: "), "{health}");
    hosts.stop();
}
