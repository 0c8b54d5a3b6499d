//! Renders the Helm chart without a cluster. `cargo xtask prove chart` installs it.

use super::manifests::run;
use crate::support::certificates::{ECDSA, MEMBER, Pki};
use crate::support::{free_ports, peer, quorate_binary, stderr_text, wait};
use saphyr::{LoadableYamlNode, Yaml};
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output};

const VALUE_SETS: [&[&str]; 4] = [&[], &["--set=product=zookeeper"], &["--values=etcd.yaml"], &["--values=zookeeper.yaml"]];

struct Helm(PathBuf);

impl Helm {
    fn find() -> Option<Helm> {
        peer("helm-4.2.0/env/bin/helm").map(Helm)
    }

    fn run(&self, command: &[&str], values: &[&str]) -> Output {
        let chart = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../packaging/helm/quorate");
        Command::new(&self.0).args(command).arg(chart).args(values).current_dir(cases()).output().expect("run helm")
    }

    /// The namespace looks like a number.
    fn template(&self, values: &[&str]) -> String {
        let output = self.run(&["template", "--namespace=123", "r"], values);
        assert!(output.status.success(), "{values:?}: {}", stderr_text(&output));
        String::from_utf8(output.stdout).expect("UTF-8 output")
    }

    fn objects(&self, values: &[&str]) -> Vec<Value> {
        parse(&self.template(values))
    }
}

fn cases() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/deployment/originals/chart")
}

fn parse(text: &str) -> Vec<Value> {
    Yaml::load_from_str(text).expect("valid YAML").iter().map(to_json).filter(|value| !value.is_null()).collect()
}

fn to_json(yaml: &Yaml<'_>) -> Value {
    if let Some(mapping) = yaml.as_mapping() {
        return mapping.iter().map(|(key, value)| (key.as_str().expect("text key").to_owned(), to_json(value))).collect();
    }
    if let Some(sequence) = yaml.as_sequence() {
        return sequence.iter().map(to_json).collect();
    }
    let scalars = [json!(yaml.as_str()), json!(yaml.as_integer()), json!(yaml.as_bool())];
    scalars.into_iter().find(|scalar| !scalar.is_null()).unwrap_or_default()
}

fn find<'a>(objects: &'a [Value], kind: &str, name: &str) -> &'a Value {
    let found = objects.iter().find(|object| object["kind"] == kind && object["metadata"]["name"] == name);
    found.unwrap_or_else(|| panic!("no {kind} {name}"))
}

fn variables(set: &Value) -> impl Iterator<Item = (&str, &str)> {
    let variables = set["spec"]["template"]["spec"]["containers"][0]["env"].as_array().expect("`env` is a list");
    variables.iter().filter_map(|variable| Some((variable["name"].as_str()?, variable["value"].as_str()?)))
}

/// Decodes a value of a Secret.
fn decode(value: &Value) -> Vec<u8> {
    let script = ["-c", "printf %s \"$0\" | base64 -d", value.as_str().expect("base64 text")];
    Command::new("sh").args(script).output().expect("run base64").stdout
}

#[test]
fn chart_passes_lint_and_matches_kubernetes_schema() {
    let (Some(helm), Some(validate)) = (Helm::find(), peer("kubernetes-validate")) else { return };
    let root = tempfile::tempdir().expect("create temp dir");
    let mut all = String::new();
    for values in VALUE_SETS {
        let lint = helm.run(&["lint", "--strict"], values);
        assert!(lint.status.success(), "{values:?}: {}", String::from_utf8_lossy(&lint.stdout));
        let text = helm.template(values);
        assert_eq!(text, helm.template(values), "Argo CD needs the same output every time");
        all += &text;
    }
    // The validator skips custom resources.
    let is_valid = |text: &str| {
        let file = root.path().join("all.yaml");
        fs::write(&file, text).expect("write manifests");
        let output = run(&validate, "kubernetes_validate", &["--strict", file.to_str().expect("UTF-8 path")]);
        println!("{}{}", String::from_utf8_lossy(&output.stdout), stderr_text(&output));
        output.status.success()
    };
    assert!(is_valid(&all));
    assert!(!is_valid(&helm.template(&["--show-only=templates/statefulset.yaml"]).replace("failureThreshold:", "misspelt:")));
}

#[test]
fn chart_rejects_invalid_values_and_says_why() {
    let Some(helm) = Helm::find() else { return };
    let cases = fs::read_to_string(cases().join("rejected.txt")).expect("read cases");
    for line in cases.lines().filter(|line| !line.starts_with('#')) {
        let (values, expected) = line.split_once(" => ").expect("values and an error");
        let output = helm.run(&["template", "r"], &["--set", values]);
        assert!(!output.status.success() && stderr_text(&output).contains(expected), "{line}: {}", stderr_text(&output));
    }
}

#[test]
fn every_pod_of_the_chart_is_restricted_and_only_members_are_selected() {
    let Some(helm) = Helm::find() else { return };
    for values in VALUE_SETS {
        let objects = helm.objects(values);
        let of_kind = |kind: &'static str| objects.iter().filter(move |object| object["kind"] == kind);
        let workloads =
            ["StatefulSet", "Job", "Pod"].into_iter().flat_map(|kind| of_kind(kind).map(move |object| (kind, object)));
        let workloads: Vec<_> = workloads.collect();
        assert_eq!(workloads.len(), 4, "the members, two hooks and the test");
        for (kind, object) in workloads {
            let pod = if kind == "Pod" { object } else { &object["spec"]["template"] };
            let (outer, inner) = (&pod["spec"]["securityContext"], &pod["spec"]["containers"][0]["securityContext"]);
            assert!(outer["runAsNonRoot"] == true && outer["seccompProfile"]["type"] == "RuntimeDefault", "{kind}: {outer}");
            assert!(inner["allowPrivilegeEscalation"] == false && inner["capabilities"]["drop"][0] == "ALL", "{kind}: {inner}");
            let services = of_kind("Service").map(|service| &service["spec"]["selector"]);
            for selector in
                services.chain(of_kind("PodDisruptionBudget").map(|budget| &budget["spec"]["selector"]["matchLabels"]))
            {
                let selects =
                    selector.as_object().expect("labels").iter().all(|(key, value)| pod["metadata"]["labels"][key] == *value);
                assert_eq!(selects, kind == "StatefulSet", "{kind}: {selector}");
            }
        }
    }
}

#[test]
fn scaling_the_chart_restarts_no_pod() {
    let Some(helm) = Helm::find() else { return };
    for values in VALUE_SETS {
        let [small, large] = ["--set=replicaCount=1", "--set=replicaCount=7"]
            .map(|size| helm.objects(&[values, &[size, "--show-only=templates/statefulset.yaml"]].concat()).remove(0));
        assert_eq!(large["spec"]["replicas"], 7);
        assert_eq!(small["spec"]["template"], large["spec"]["template"]);
    }
}

#[test]
fn chart_keeps_text_and_scopes_its_alerts() {
    let Some(helm) = Helm::find() else { return };
    let objects = helm.objects(&["--values=etcd.yaml"]);
    let values = parse(&fs::read_to_string(cases().join("etcd.yaml")).expect("read values")).remove(0);
    let password = decode(&find(&objects, "Secret", "r-etcd-auth")["data"]["etcd-root-password"]);
    assert_eq!(values["auth"]["rbac"]["rootPassword"], String::from_utf8(password).expect("UTF-8 password"));
    let variables: Vec<_> = variables(find(&objects, "StatefulSet", "r-etcd")).collect();
    assert!(variables.contains(&("ETCD_AUTO_COMPACTION_RETENTION", "10000000")), "{variables:?}");
    assert!(variables.contains(&("ETCD_BACKUP_URL", "s3://bucket/a: $$(QUORATE_POD_NAME) #")), "{variables:?}");

    let dashboard = find(&objects, "ConfigMap", "r-etcd-dashboard")["data"]["quorate-etcd.json"].as_str().expect("dashboard");
    assert!(serde_json::from_str::<Value>(dashboard).expect("valid JSON")["panels"].is_array());
    let groups = find(&objects, "PrometheusRule", "r-etcd")["spec"]["groups"].as_array().expect("rule groups");
    for rule in groups.iter().flat_map(|group| group["rules"].as_array().expect("rules")) {
        let query = rule["expr"].as_str().expect("expression");
        assert!(query.contains(r#"job="r-etcd",namespace="123""#) && !query.contains("job=~"), "{query}");
    }
}

struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Runs a standalone server on the chart's files, with its directories and ports replaced.
#[test]
fn zookeeper_serves_with_the_charts_certificate_files_and_passwords() {
    let Some(helm) = Helm::find() else { return };
    let objects = helm.objects(&[
        "--values=zookeeper.yaml",
        "--set=metrics.enabled=false,metrics.serviceMonitor.enabled=false",
        "--set=metrics.prometheusRule.enabled=false,metrics.dashboard.enabled=false",
    ]);
    let (pki, port) = (Pki::new("ca", ECDSA), free_ports(1)[0]);
    pki.issue("tls", "member", MEMBER, "90");
    let dir = pki.path("");
    let remap = |text: &str| {
        let paths = ["/etc/quorate/tls/", "/etc/quorate/jaas/", "/bitnami/zookeeper/"];
        let text =
            text.replace("Port=3181", &format!("Port={port}\nsecureClientPortAddress=127.0.0.1\nadmin.enableServer=false"));
        paths.iter().fold(text, |text, path| text.replace(path, dir.to_str().expect("UTF-8 path")))
    };
    for (name, text) in find(&objects, "ConfigMap", "no-config")["data"].as_object().expect("files") {
        fs::write(dir.join(name), remap(text.as_str().expect("text"))).expect("write file");
    }
    for (name, value) in find(&objects, "Secret", "no-auth")["data"].as_object().expect("passwords") {
        fs::write(dir.join(name), decode(value)).expect("write password");
    }
    let command = |program: &Path| {
        let mut command = Command::new(program);
        command.current_dir(&dir).envs(variables(find(&objects, "StatefulSet", "no")).map(|(name, value)| (name, remap(value))));
        command
    };
    assert!(command(Path::new("bash")).args(["jaas.sh", ".", "jaas.conf"]).status().expect("run bash").success());
    let _server = Server(command(Path::new(&quorate_binary())).args(["zookeeper", "zoo.cfg"]).spawn().expect("start server"));

    let address = format!("127.0.0.1:{port}");
    let can_read = |credentials: &[&str]| {
        let mut client = Command::new(quorate_binary());
        client.args(["zk", "ls", "/", "--servers", &address, "--cacert", "ca.crt", "--cert", "tls.crt", "--key", "tls.key"]);
        client.args(credentials).current_dir(&dir).output().expect("run client").status.success()
    };
    wait("the server to accept a user", || can_read(&["--sasl", "kafka:123"]));
    let values = parse(&fs::read_to_string(cases().join("zookeeper.yaml")).expect("read values")).remove(0);
    assert!(can_read(&["--sasl", &format!("007:{}", values["auth"]["client"]["clientPassword"].as_str().expect("password"))]));
    assert!(can_read(&["--sasl", "pinot:*"]));
    assert!(!can_read(&["--sasl", "kafka:*"]) && !can_read(&[]));

    symlink(quorate_binary(), dir.join("zkCli.sh")).expect("create symlink");
    let arguments = ["-client-configuration", "client.properties", "-server", &address, "stat", "/zookeeper/config"];
    let output = command(&dir.join("zkCli.sh")).args(arguments).output().expect("run zkCli.sh");
    assert!(output.status.success(), "{}", stderr_text(&output));
}
