//! Runs the services of a compose file with the Quorate image substituted. docker-compose parses
//! the file; this module creates an isolated network in place of a container engine's.

use super::empty_dir;
use super::smoke_test::{Case, Container, DEFAULT_CASE, Engine};
use crate::shell::{read, root, run_quiet};
use anyhow::{Context, Result, anyhow};
use serde_json::{Value, json};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// Prints the services of a compose file as JSON, as resolved by docker-compose.
const PARSE_SCRIPT: &str = r#"
python3 -B -m compose --file "$1" config | python3 -B -c '
import json, shlex, sys, yaml
words = lambda said: shlex.split(said) if isinstance(said, str) else said
def mount(said):
    if isinstance(said, str):
        source, target, *mode = said.split(":")
        return dict(source=source, target=target, mode=mode[0] if mode else "rw")
    return dict(source=said.get("source", ""), target=said["target"], mode="ro" if said.get("read_only") else "rw")
def probe(test):
    if not test or test == ["NONE"]: return "true"
    if isinstance(test, str): return test
    return test[1] if test[0] == "CMD-SHELL" else shlex.join(test[1:])
json.dump([dict(
    name=name,
    hostname=service.get("hostname", name),
    entrypoint=words(service.get("entrypoint")),
    command=words(service.get("command")) or [],
    variables=["%s=%s" % pair for pair in (service.get("environment") or {}).items() if pair[1] is not None],
    mounts=[mount(one) for one in service.get("volumes") or []],
    probe=probe((service.get("healthcheck") or {}).get("test")),
) for name, service in yaml.safe_load(sys.stdin)["services"].items()], sys.stdout)'
"#;

/// Connects a container to the bridge with a veth pair. Arguments: the namespace holder's PID and
/// the container's number.
const CONNECT_SCRIPT: &str = r#"
set -e
ip link add port$2 type veth peer name eth0 netns $1
ip link set port$2 master bridge up
exec nsenter --net=/proc/$1/ns/net sh -c "ip address add 192.0.2.$2/24 dev eth0 && ip link set eth0 up"
"#;

/// Starts all services, checks that they are healthy and form one cluster, then stops them.
pub(super) fn check(engine: &Engine, file: &Path) -> Result<()> {
    let mut python = Command::new("sh");
    python
        .args(["-c", PARSE_SCRIPT, "sh"])
        .arg(file)
        .env("PYTHONPATH", root().join("target/peers/docker-compose"));
    let services: Vec<Value> = serde_json::from_str(&read(&mut python)?)
        .context("cannot parse the file with docker-compose")?;
    let hub = NetNamespace::new("ip link add bridge type bridge && ip link set bridge up")?;
    let names: Vec<&str> = services.iter().map(|service| text(&service["name"])).collect();
    let hosts = (1..).zip(&services).map(|(i, service)| {
        let names = [text(&service["name"]), text(&service["hostname"])];
        format!("192.0.2.{i} {}\n", names.join(" "))
    });
    let hosts_file = empty_dir("trial-network")?.join("hosts");
    super::write(&hosts_file, "127.0.0.1 localhost\n".to_owned() + &hosts.collect::<String>())?;
    let mut namespaces = Vec::new();
    let mut running = Vec::new();
    for (i, service) in (1..).zip(&services) {
        let netns = NetNamespace::new("ip link set lo up")?;
        hub.run(CONNECT_SCRIPT, &[&netns.pid(), &i.to_string()])?;
        let bundle = engine.unpack(text(&service["name"]))?;
        configure(service, &bundle, &netns, &hosts_file)?;
        running.push(engine.start(text(&service["name"]), &bundle)?);
        namespaces.push(netns);
    }
    for (container, service) in running.iter().zip(&services) {
        container.wait_for_output(
            &format!("({}) && echo probe-passed", text(&service["probe"])),
            "probe-passed",
        )?;
    }
    check_single_cluster(&running, &names)?;
    running.iter().try_for_each(Container::terminate)?;
    running.iter_mut().try_for_each(Container::wait)
}

/// Checks that a write to one member is visible on another, and that the members form a single
/// cluster.
fn check_single_cluster(running: &[Container<'_>], names: &[&str]) -> Result<()> {
    let first = &running[0];
    let last = &running[running.len() - 1];
    let is_etcd = first.exec("ps").is_ok_and(|output| output.contains("etcd"));
    if is_etcd {
        first.wait_for_output("etcdctl put greeting hello", "OK")?;
        last.wait_for_output("etcdctl get greeting", "hello")?;
        return first
            .wait_for_output("etcdctl member list | grep -c started", &names.len().to_string());
    }
    first
        .wait_for_output("zkCli.sh create /greeting hello; zkCli.sh get /greeting", "\nhello\n")?;
    last.wait_for_output("zkCli.sh sync /; zkCli.sh get /greeting", "\nhello\n")?;
    let modes: Vec<String> =
        running.iter().map(|server| server.exec("zkServer.sh status")).collect::<Result<_, _>>()?;
    let leaders = modes
        .iter()
        .filter(|mode| mode.contains("Mode: leader") || mode.contains("Mode: standalone"))
        .count();
    if leaders == 1 {
        Ok(())
    } else {
        Err(anyhow!("expected exactly one leader among {names:?}, got {modes:?}"))
    }
}

/// Translates a compose service into runc's configuration.
fn configure(service: &Value, bundle: &Path, netns: &NetNamespace, hosts: &Path) -> Result<()> {
    let variables = texts(&service["variables"]);
    let args = texts(&service["command"]);
    let case = Case { variables: &variables, args: &args, ..DEFAULT_CASE };
    case.configure(&bundle.join("config.json"), |settings| {
        if let Some(entrypoint) = service["entrypoint"].as_array() {
            settings["process"]["args"] =
                entrypoint.iter().chain(service["command"].as_array().into_iter().flatten()).cloned().collect();
        }
        settings["hostname"] = service["hostname"].clone();
        for namespace in settings["linux"]["namespaces"].as_array_mut().into_iter().flatten() {
            if namespace["type"] == "network" {
                namespace["path"] = format!("/proc/{}/ns/net", netns.pid()).into();
            }
        }
        let mounts = settings["mounts"].as_array_mut().context("the image has no mounts")?;
        let mut bind = |source: &Path, target: &str, mode: &str| {
            mounts.retain(|mount| mount["destination"] != target);
            mounts.push(json!({ "type": "bind", "source": source, "destination": target, "options": ["bind", mode] }));
        };
        bind(hosts, "/etc/hosts", "ro");
        for (i, mount) in service["mounts"].as_array().into_iter().flatten().enumerate() {
            let source = Path::new(text(&mount["source"]));
            let target = text(&mount["target"]);
            let source = if source.is_absolute() { source.to_owned() } else { volume(bundle, i, target)? };
            bind(&source, target, text(&mount["mode"]));
        }
        Ok(())
    })
}

/// Creates a volume with the contents and owner that the image has at its mount point.
fn volume(bundle: &Path, number: usize, target: &str) -> Result<PathBuf> {
    let dir = bundle.join(format!("volume-{number}"));
    let image_path = bundle.join("rootfs").join(target.trim_start_matches('/'));
    if image_path.is_dir() {
        run_quiet(Command::new("cp").arg("-a").arg(image_path).arg(&dir))?;
    } else {
        super::create_dir(&dir)?;
    }
    Ok(dir)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn texts(list: &Value) -> Vec<&str> {
    list.as_array().into_iter().flatten().map(text).collect()
}

/// A network namespace that is destroyed on drop.
struct NetNamespace(Child);

impl NetNamespace {
    /// Creates a namespace and runs `command` in it.
    fn new(command: &str) -> Result<NetNamespace> {
        let mut holder = Command::new("unshare");
        // `cat` exits when its stdin closes, so it cannot outlive this process.
        holder.args(["--net", "sh", "-c", &format!("{command} && echo && exec cat")]);
        let holder = holder.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut netns = NetNamespace(holder.context("cannot run unshare")?);
        let output = netns.0.stdout.as_mut().context("cannot capture the output of unshare")?;
        output
            .read_exact(&mut [0])
            .map_err(|_| anyhow!("cannot set up a network namespace: `{command}` failed"))?;
        Ok(netns)
    }

    fn pid(&self) -> String {
        self.0.id().to_string()
    }

    fn run(&self, script: &str, arguments: &[&str]) -> Result<()> {
        let net_flag = format!("--net=/proc/{}/ns/net", self.pid());
        run_quiet(
            Command::new("nsenter").args([&net_flag, "sh", "-c", script, "sh"]).args(arguments),
        )
    }
}

impl Drop for NetNamespace {
    fn drop(&mut self) {
        drop(self.0.stdin.take());
        let _ = self.0.wait();
    }
}
