//! Renders the Helm chart without a cluster. `cargo xtask prove chart` installs it.

use super::manifests::run;
use crate::support::certificates::{ECDSA, MEMBER, Pki};
use crate::support::pages::page;
use crate::support::{free_ports, peer, quorate_binary, stderr_text, wait};
use saphyr::{LoadableYamlNode, Yaml};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output};

const VALUE_SETS: [&[&str]; 4] =
    [&[], &["--set=product=zookeeper"], &["--values=etcd.yaml"], &["--values=zookeeper.yaml"]];

struct Helm {
    binary: PathBuf,
    chart: PathBuf,
}

impl Helm {
    fn find() -> Option<Helm> {
        let chart = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../packaging/helm/quorate");
        peer("helm-4.2.0/env/bin/helm").map(|binary| Helm { binary, chart })
    }

    /// Creates the parent chart at `path`, with this chart as its dependency.
    fn in_parent(&self, path: PathBuf) -> Helm {
        copy_dir(&cases().join("parent"), &path);
        copy_dir(&self.chart, &path.join("charts/quorate"));
        Helm { binary: self.binary.clone(), chart: path }
    }

    fn run(&self, command: &[&str], values: &[&str]) -> Output {
        Command::new(&self.binary)
            .args(command)
            .arg(&self.chart)
            .args(values)
            .current_dir(cases())
            .output()
            .expect("run helm")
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

    fn assert_rejects(&self, file: &str) {
        let cases = fs::read_to_string(cases().join(file)).expect("read cases");
        for line in cases.lines().filter(|line| !line.starts_with('#')) {
            let (values, expected) = line.split_once(" => ").expect("values and an error");
            let output = self.run(&["template", "r"], &["--set", values]);
            assert!(
                !output.status.success() && stderr_text(&output).contains(expected),
                "{line}: {}",
                stderr_text(&output)
            );
        }
    }
}

fn copy_dir(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("create directory");
    assert!(
        Command::new("cp")
            .arg("-R")
            .arg(from.join("."))
            .arg(to)
            .status()
            .expect("run cp")
            .success()
    );
}

fn write_chart(path: &Path, name: &str) {
    fs::create_dir_all(path.join("templates")).expect("create directory");
    fs::write(path.join("Chart.yaml"), format!("apiVersion: v2\nname: {name}\nversion: 1.0.0\n"))
        .expect("write Chart.yaml");
}

fn cases() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/deployment/originals/chart")
}

fn parse(text: &str) -> Vec<Value> {
    Yaml::load_from_str(text)
        .expect("valid YAML")
        .iter()
        .map(to_json)
        .filter(|value| !value.is_null())
        .collect()
}

fn to_json(yaml: &Yaml<'_>) -> Value {
    if let Some(mapping) = yaml.as_mapping() {
        return mapping
            .iter()
            .map(|(key, value)| (key.as_str().expect("text key").to_owned(), to_json(value)))
            .collect();
    }
    if let Some(sequence) = yaml.as_sequence() {
        return sequence.iter().map(to_json).collect();
    }
    let scalars = [json!(yaml.as_str()), json!(yaml.as_integer()), json!(yaml.as_bool())];
    scalars.into_iter().find(|scalar| !scalar.is_null()).unwrap_or_default()
}

fn find<'a>(objects: &'a [Value], kind: &str, name: &str) -> &'a Value {
    let found =
        objects.iter().find(|object| object["kind"] == kind && object["metadata"]["name"] == name);
    found.unwrap_or_else(|| panic!("no {kind} {name}"))
}

fn of_kind<'a>(objects: &'a [Value], kind: &'a str) -> impl Iterator<Item = &'a Value> {
    objects.iter().filter(move |object| object["kind"] == kind)
}

fn selects(labels: &Value, pod: &Value) -> bool {
    labels
        .as_object()
        .expect("labels")
        .iter()
        .all(|(key, value)| pod["metadata"]["labels"][key] == *value)
}

fn variables(set: &Value) -> impl Iterator<Item = (&str, &str)> {
    let variables = set["spec"]["template"]["spec"]["containers"][0]["env"]
        .as_array()
        .expect("`env` is a list");
    variables
        .iter()
        .filter_map(|variable| Some((variable["name"].as_str()?, variable["value"].as_str()?)))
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
        let output = run(
            &validate,
            "kubernetes_validate",
            &["--strict", file.to_str().expect("UTF-8 path")],
        );
        println!("{}{}", String::from_utf8_lossy(&output.stdout), stderr_text(&output));
        output.status.success()
    };
    assert!(is_valid(&all));
    assert!(!is_valid(
        &helm
            .template(&["--show-only=templates/statefulset.yaml"])
            .replace("failureThreshold:", "misspelt:")
    ));
}

#[test]
fn chart_rejects_invalid_values_and_says_why() {
    let Some(helm) = Helm::find() else { return };
    helm.assert_rejects("rejected.txt");
}

#[test]
fn every_pod_of_the_chart_is_restricted_and_only_members_are_selected() {
    let Some(helm) = Helm::find() else { return };
    for values in VALUE_SETS {
        let objects = helm.objects(values);
        let workloads = ["StatefulSet", "Job", "Pod"]
            .into_iter()
            .flat_map(|kind| of_kind(&objects, kind).map(move |object| (kind, object)));
        let workloads: Vec<_> = workloads.collect();
        assert_eq!(workloads.len(), 4, "the members, two hooks and the test");
        for (kind, object) in workloads {
            let pod = if kind == "Pod" { object } else { &object["spec"]["template"] };
            let outer = &pod["spec"]["securityContext"];
            let inner = &pod["spec"]["containers"][0]["securityContext"];
            assert!(
                outer["runAsNonRoot"] == true
                    && outer["seccompProfile"]["type"] == "RuntimeDefault",
                "{kind}: {outer}"
            );
            assert!(
                inner["allowPrivilegeEscalation"] == false
                    && inner["capabilities"]["drop"][0] == "ALL",
                "{kind}: {inner}"
            );
            let services = of_kind(&objects, "Service").map(|service| &service["spec"]["selector"]);
            for selector in services.chain(
                of_kind(&objects, "PodDisruptionBudget")
                    .map(|budget| &budget["spec"]["selector"]["matchLabels"]),
            ) {
                assert_eq!(selects(selector, pod), kind == "StatefulSet", "{kind}: {selector}");
            }
        }
    }
}

#[test]
fn scaling_the_chart_restarts_no_pod() {
    let Some(helm) = Helm::find() else { return };
    for values in VALUE_SETS {
        let [small, large] = ["--set=replicaCount=1", "--set=replicaCount=7"].map(|size| {
            helm.objects(&[values, &[size, "--show-only=templates/statefulset.yaml"]].concat())
                .remove(0)
        });
        assert_eq!(large["spec"]["replicas"], 7);
        assert_eq!(small["spec"]["template"], large["spec"]["template"]);
    }
}

#[test]
fn chart_keeps_text_and_scopes_its_alerts() {
    let Some(helm) = Helm::find() else { return };
    let objects = helm.objects(&["--values=etcd.yaml"]);
    let values =
        parse(&fs::read_to_string(cases().join("etcd.yaml")).expect("read values")).remove(0);
    let password = decode(&find(&objects, "Secret", "r-etcd-auth")["data"]["etcd-root-password"]);
    assert_eq!(
        values["auth"]["rbac"]["rootPassword"],
        String::from_utf8(password).expect("UTF-8 password")
    );
    let variables: Vec<_> = variables(find(&objects, "StatefulSet", "r-etcd")).collect();
    assert!(variables.contains(&("ETCD_AUTO_COMPACTION_RETENTION", "10000000")), "{variables:?}");
    assert!(
        variables.contains(&("ETCD_BACKUP_URL", "s3://bucket/a: $$(QUORATE_POD_NAME) #")),
        "{variables:?}"
    );

    let dashboard = find(&objects, "ConfigMap", "r-etcd-dashboard")["data"]["quorate-etcd.json"]
        .as_str()
        .expect("dashboard");
    assert!(serde_json::from_str::<Value>(dashboard).expect("valid JSON")["panels"].is_array());
    let groups = find(&objects, "PrometheusRule", "r-etcd")["spec"]["groups"]
        .as_array()
        .expect("rule groups");
    for rule in groups.iter().flat_map(|group| group["rules"].as_array().expect("rules")) {
        let query = rule["expr"].as_str().expect("expression");
        assert!(
            query.contains(r#"job="r-etcd",namespace="123""#) && !query.contains("job=~"),
            "{query}"
        );
    }
}

#[test]
fn chart_restores_an_exact_point_from_its_own_backup_url() {
    let Some(helm) = Helm::find() else { return };
    // As in a values file, a number in --set-json is a float64.
    for (point, timeline) in
        [("4294967298", "2"), (r#""0x100000002""#, "0"), (r#""9007199254740993""#, r#""0""#)]
    {
        let numbers = format!("--set-json=restore.toPoint={point},restore.timeline={timeline}");
        let objects =
            helm.objects(&["--set=backup.url=s3://b/a,restore.url=s3://b/a", numbers.as_str()]);
        let variables: Vec<_> = variables(find(&objects, "StatefulSet", "r-etcd")).collect();
        assert!(
            variables.contains(&("QUORATE_POD_RESTORE_TO_POINT", point.trim_matches('"'))),
            "{variables:?}"
        );
        assert!(
            variables.contains(&("QUORATE_POD_RESTORE_TIMELINE", timeline.trim_matches('"'))),
            "{variables:?}"
        );
    }
}

#[test]
fn subchart_provides_the_addresses_and_password_that_its_parent_derives() {
    let Some(helm) = Helm::find() else { return };
    let root = tempfile::tempdir().expect("create temp dir");
    let objects = helm.in_parent(root.path().join("parent")).objects(&[]);
    let derived = |key: &str| {
        find(&objects, "ConfigMap", "application")["data"][key].as_str().expect("text").to_owned()
    };

    for (service, port) in [("etcdService", "etcdPort"), ("zookeeperService", "zookeeperPort")] {
        let service = find(&objects, "Service", &derived(service));
        assert_eq!(
            service["spec"]["ports"][0]["port"],
            derived(port).parse::<u16>().expect("port")
        );
        assert!(
            service["spec"]["ports"][0]["nodePort"].is_null(),
            "a ClusterIP Service cannot have a node port"
        );
    }
    assert_eq!(
        decode(&find(&objects, "Secret", &derived("etcdSecret"))["data"]["etcd-root-password"]),
        b"secret"
    );

    let config = find(&objects, "ConfigMap", "r-zookeeper-config")["data"]["zoo.cfg"]
        .as_str()
        .expect("zoo.cfg");
    for expected in ["clientPort=2182", "4lw.commands.whitelist=srvr,conf", "maxClientCnxns=0"] {
        assert!(config.lines().any(|line| line == expected), "{expected}: {config}");
    }
    let variables: Vec<_> = variables(find(&objects, "StatefulSet", "r-zookeeper")).collect();
    assert!(variables.contains(&("JVMFLAGS", "-Djute.maxbuffer=4194304")), "{variables:?}");
}

#[test]
fn subchart_rejects_dangerous_values_and_names_ignored_ones() {
    let Some(helm) = Helm::find() else { return };
    let root = tempfile::tempdir().expect("create temp dir");
    let parent = helm.in_parent(root.path().join("parent"));
    parent.assert_rejects("rejected-in-parent.txt");

    let objects = parent.objects(&[]);
    let ignored =
        find(&objects, "ConfigMap", "r-etcd-installed")["data"]["ignored"].as_str().expect("paths");
    let expected = [
        "disasterRecovery.enabled",
        "image.repository",
        "image.tag",
        "livenessProbe.timeoutSeconds",
        "prefix",
    ];
    assert_eq!(ignored.lines().collect::<Vec<_>>(), expected);
}

#[test]
fn subchart_does_not_replace_the_templates_of_a_common_chart() {
    let Some(helm) = Helm::find() else { return };
    let root = tempfile::tempdir().expect("create temp dir");
    let parent = helm.in_parent(root.path().join("parent"));
    let common = parent.chart.join("charts/sibling/charts/common");
    write_chart(&parent.chart.join("charts/sibling"), "sibling");
    write_chart(&common, "common");
    fs::write(
        common.join("templates/_names.tpl"),
        r#"{{ define "common.names.fullname" }}real{{ end }}"#,
    )
    .expect("write template");

    assert_eq!(
        find(&parent.objects(&[]), "ConfigMap", "application")["data"]["etcdSecret"],
        "real"
    );
}

#[test]
fn subcharts_of_two_applications_share_no_object() {
    let Some(helm) = Helm::find() else { return };
    let root = tempfile::tempdir().expect("create temp dir");
    let platform = Helm { binary: helm.binary.clone(), chart: root.path().join("platform") };
    write_chart(&platform.chart, "platform");
    let mut dependencies = Vec::new();
    for name in ["one", "two"] {
        let parent = helm.in_parent(platform.chart.join("charts").join(name));
        let about = fs::read_to_string(parent.chart.join("Chart.yaml")).expect("read Chart.yaml");
        fs::write(
            parent.chart.join("Chart.yaml"),
            about.replace("name: parent", &format!("name: {name}")),
        )
        .expect("rename chart");
        fs::remove_dir_all(parent.chart.join("templates")).expect("remove templates");
        dependencies.push(json!({"name": name, "version": "1.0.0"}));
    }
    let about = json!({"apiVersion": "v2", "name": "platform", "version": "1.0.0", "dependencies": dependencies});
    fs::write(platform.chart.join("Chart.yaml"), about.to_string()).expect("write Chart.yaml");

    let objects =
        platform.objects(&["--set=two.etcd.name=other,two.zookeeper.nameOverride=another"]);
    assert_eq!(of_kind(&objects, "StatefulSet").count(), 4);
    let mut names = BTreeSet::new();
    for name in
        objects.iter().map(|object| format!("{} {}", object["kind"], object["metadata"]["name"]))
    {
        assert!(names.insert(name.clone()), "{name} exists twice");
    }
}

#[test]
fn hooks_of_the_chart_can_run_in_a_governed_namespace() {
    let Some(helm) = Helm::find() else { return };
    let objects = helm.objects(&["--values=etcd.yaml"]);
    let member = &find(&objects, "StatefulSet", "r-etcd")["spec"]["template"];
    let policy = |name: &str| find(&objects, "NetworkPolicy", name)["spec"].clone();
    for name in ["r-etcd", "r-etcd-hooks", "r-etcd-tools"] {
        assert_eq!(policy(name)["egress"][0]["ports"][0], json!({"port": 53, "protocol": "UDP"}));
        assert!(
            selects(&policy(name)["egress"][1]["to"][0]["podSelector"]["matchLabels"], member),
            "{name}"
        );
    }

    for pod in of_kind(&objects, "Job").map(|job| &job["spec"]["template"]).chain([find(
        &objects,
        "Pod",
        "r-etcd-test",
    )]) {
        let metadata = &pod["metadata"];
        assert!(selects(&json!({"team": "007", "owner": "8", "tier": "10"}), pod), "{metadata}");
        assert!(metadata["labels"]["sidecar.istio.io/inject"].is_null(), "{metadata}");
        assert!(metadata["labels"]["istio.io/rev"].is_null(), "{metadata}");
        assert_eq!(pod["spec"]["containers"][0]["resources"], json!({"requests": {"cpu": "50m"}}));
        assert!(
            metadata["annotations"]["linkerd.io/inject"] == "disabled"
                && metadata["annotations"]["audit"] == "no",
            "{metadata}"
        );
        assert!(selects(&policy("r-etcd-hooks")["podSelector"]["matchLabels"], pod), "{metadata}");
        assert!(
            selects(&policy("r-etcd")["ingress"][1]["from"][1]["podSelector"]["matchLabels"], pod),
            "{metadata}"
        );
    }

    for metadata in objects.iter().map(|object| &object["metadata"]) {
        assert!(
            metadata["labels"]["owner"] == "8" && metadata["annotations"]["contact"] == "9",
            "{metadata}"
        );
    }
    assert_eq!(find(&objects, "Certificate", "r-etcd")["spec"]["commonName"], "7");
}

#[test]
fn new_release_admits_clients_only_from_its_namespace() {
    let Some(helm) = Helm::find() else { return };
    let sources = |values: &str, port: u16| {
        let objects = helm.objects(&["--set=metrics.enabled=true", "--set", values]);
        let rules =
            find(&objects, "NetworkPolicy", "r-etcd")["spec"]["ingress"].as_array().expect("rules");
        rules
            .iter()
            .find(|rule| rule["ports"] == json!([{"port": port}]))
            .expect("a rule for the port")["from"]
            .clone()
    };

    assert_eq!(sources("product=etcd", 2379), json!([{"podSelector": {}}]));
    assert_eq!(sources("product=etcd", 2381), Value::Null);
    assert_eq!(sources("networkPolicy.allowExternal=true", 2379), Value::Null);
    assert_eq!(sources("service.type=NodePort", 2379), Value::Null);
    for port in [2379, 2381] {
        let labeled = json!([{"podSelector": {"matchLabels": {"r-etcd-client": "true"}}}]);
        assert_eq!(
            sources("service.type=NodePort,networkPolicy.allowExternal=false", port),
            labeled
        );
    }
}

#[test]
fn adoption_keeps_the_network_policy() {
    let Some(helm) = Helm::find() else { return };
    let root = tempfile::tempdir().expect("create temp dir");
    let wrapper = Helm { binary: helm.binary.clone(), chart: root.path().join("wrapper") };
    write_chart(&wrapper.chart, "wrapper");
    copy_dir(&helm.chart, &wrapper.chart.join("charts/quorate"));

    // `helm template` looks nothing up, so the wrapper passes the running policies to the chart's
    // function.
    let template = r#"{{- include "quorate.resolve" .Subcharts.quorate -}}
{apiVersion: v1, kind: Kept, metadata: {name: kept},
 spec: {{ include "quorate.runningNetworkPolicy" (list .Subcharts.quorate .Values.policies) | fromYaml | toJson }}}"#;
    fs::write(wrapper.chart.join("templates/kept.yaml"), template).expect("write template");
    let kept = |name: &str, ingress: Value, egress: Value| {
        let spec = json!({"podSelector": {}, "policyTypes": ["Ingress", "Egress"], "ingress": ingress, "egress": egress});
        let policies = json!([{"metadata": {"name": name}, "spec": spec}]);
        find(&wrapper.objects(&[&format!("--set-json=policies={policies}")]), "Kept", "kept")["spec"].clone()
    };

    let ports = json!([{"port": 2379}, {"port": 2380}]);
    assert_eq!(
        kept("r-etcd", json!([{"ports": ports}]), json!([{}])),
        json!({"allowExternal": true})
    );
    assert_eq!(kept("deny-all", json!([]), json!([])), json!({"allowExternal": false}));

    let clients = json!([{"namespaceSelector": {"matchLabels": {"team": "a"}}}]);
    let egress = json!([{"ports": [{"port": 443}]}]);
    let expected = json!({
        "allowExternal": false,
        "extraIngress": [{"from": clients, "ports": [{"port": 2379}]}],
        "allowExternalEgress": false,
        "extraEgress": egress,
    });
    assert_eq!(kept("r-etcd", json!([{"from": clients, "ports": ports}]), egress), expected);
}

#[test]
fn chart_with_the_legacy_selector_selects_pods_without_a_component() {
    let Some(helm) = Helm::find() else { return };
    let objects = helm.objects(&["--set=adoption.legacySelector=true"]);
    let expected = json!({"app.kubernetes.io/name": "etcd", "app.kubernetes.io/instance": "r"});
    assert_eq!(
        find(&objects, "StatefulSet", "r-etcd")["spec"]["selector"]["matchLabels"],
        expected
    );
    for name in ["r-etcd", "r-etcd-headless"] {
        assert_eq!(find(&objects, "Service", name)["spec"]["selector"], expected);
    }
}

#[test]
fn chart_lets_openshift_assign_the_user_as_bitnami_does() {
    let Some(helm) = Helm::find() else { return };
    let has_user = |mode: &str, api: &str| {
        let mode = format!("--set=global.compatibility.openshift.adaptSecurityContext={mode}");
        helm.template(&[mode.as_str(), "--api-versions", api]).contains("runAsUser")
    };

    let modes = ["auto", "force", "disabled"];
    assert_eq!(modes.map(|mode| has_user(mode, "security.openshift.io/v1")), [false, false, true]);
    assert_eq!(modes.map(|mode| has_user(mode, "v1")), [true, false, true]);
}

#[test]
fn chart_accepts_optional_keys_without_a_value() {
    let Some(helm) = Helm::find() else { return };
    let values =
        ["--set=product=zookeeper,jvmFlags=-Da=b,tickTime=1000", "--values=empty-keys.yaml"];
    assert_eq!(helm.template(&values), helm.template(&values[..1]));
}

/// An upgrade with `--values` keeps nothing of the previous command, so `helm template` renders
/// what it would apply.
#[test]
fn later_commands_of_the_manual_keep_the_earlier_values() {
    let Some(helm) = Helm::find() else { return };
    let text = page("kubernetes.md");
    let (steps, _) = text.split_once("## Apply without Helm").expect("the page has this section");
    let dir = tempfile::tempdir().expect("create temp dir");
    let file = dir.path().join("values.yaml");

    let mut values = String::new();
    let mut sizes = Vec::new();
    let mut lines = steps.lines();
    while let Some(line) = lines.next() {
        if line == "```yaml" {
            values.extend(
                lines.by_ref().take_while(|line| *line != "```").map(|line| format!("{line}\n")),
            );
            fs::write(&file, &values).expect("write values");
        } else if line.starts_with("    helm install ") || line.starts_with("    helm upgrade ") {
            let line = line.replace("values.yaml", file.to_str().expect("UTF-8 path"));
            let objects = helm.objects(&line.split_whitespace().skip(4).collect::<Vec<_>>());
            let spec = &find(&objects, "StatefulSet", "r-etcd")["spec"];
            let image = spec["template"]["spec"]["containers"][0]["image"].as_str().expect("image");
            assert!(image.starts_with("registry.example/"), "{line}: {image}");
            sizes.push(spec["replicas"].clone());
        }
    }
    assert_eq!(sizes, [3, 3, 5]);
}

#[test]
fn stopping_the_chart_keeps_its_size() {
    let Some(helm) = Helm::find() else { return };
    let objects = helm.objects(&["--set=replicaCount=0"]);
    assert_eq!(find(&objects, "StatefulSet", "r-etcd")["spec"]["replicas"], 0);
    assert!(
        of_kind(&objects, "ConfigMap")
            .all(|map| map["data"]["size"].is_null() && map["data"]["replicas"].is_null())
    );
}

#[test]
fn changed_job_of_the_chart_has_another_name() {
    let Some(helm) = Helm::find() else { return };
    let longest_name = format!("--set=fullnameOverride={}", "a".repeat(52));
    let mut names = BTreeSet::new();
    for change in ["replicaCount=3", "replicaCount=1", "image.tag=next", "podLabels.a=b"] {
        let objects = helm.objects(&[longest_name.as_str(), "--set", change]);
        names.extend(
            of_kind(&objects, "Job")
                .map(|job| job["metadata"]["name"].as_str().expect("name").to_owned()),
        );
    }
    assert!(names.len() == 8 && names.iter().all(|name| name.len() <= 63), "{names:?}");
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
    let pki = Pki::new("ca", ECDSA);
    let port = free_ports(1)[0];
    pki.issue("tls", "member", MEMBER, "90");
    let dir = pki.path("");
    let remap = |text: &str| {
        let paths = ["/etc/quorate/tls/", "/etc/quorate/jaas/", "/bitnami/zookeeper/"];
        let text = text.replace(
            "Port=3181",
            &format!("Port={port}\nsecureClientPortAddress=127.0.0.1\nadmin.enableServer=false"),
        );
        paths.iter().fold(text, |text, path| text.replace(path, dir.to_str().expect("UTF-8 path")))
    };
    for (name, text) in find(&objects, "ConfigMap", "no-config")["data"].as_object().expect("files")
    {
        fs::write(dir.join(name), remap(text.as_str().expect("text"))).expect("write file");
    }
    for (name, value) in find(&objects, "Secret", "no-auth")["data"].as_object().expect("passwords")
    {
        fs::write(dir.join(name), decode(value)).expect("write password");
    }
    let command = |program: &Path| {
        let mut command = Command::new(program);
        command.current_dir(&dir).envs(
            variables(find(&objects, "StatefulSet", "no"))
                .map(|(name, value)| (name, remap(value))),
        );
        command
    };
    assert!(
        command(Path::new("bash"))
            .args(["jaas.sh", ".", "jaas.conf"])
            .status()
            .expect("run bash")
            .success()
    );
    let _server = Server(
        command(Path::new(&quorate_binary()))
            .args(["zookeeper", "zoo.cfg"])
            .spawn()
            .expect("start server"),
    );

    let address = format!("127.0.0.1:{port}");
    let can_read = |credentials: &[&str]| {
        let mut client = Command::new(quorate_binary());
        client.args([
            "zk",
            "ls",
            "/",
            "--servers",
            &address,
            "--cacert",
            "ca.crt",
            "--cert",
            "tls.crt",
            "--key",
            "tls.key",
        ]);
        client.args(credentials).current_dir(&dir).output().expect("run client").status.success()
    };
    wait("the server to accept a user", || can_read(&["--sasl", "kafka:123"]));
    let values =
        parse(&fs::read_to_string(cases().join("zookeeper.yaml")).expect("read values")).remove(0);
    assert!(can_read(&[
        "--sasl",
        &format!("007:{}", values["auth"]["client"]["clientPassword"].as_str().expect("password"))
    ]));
    assert!(can_read(&["--sasl", "pinot:*"]));
    assert!(!can_read(&["--sasl", "kafka:*"]) && !can_read(&[]));

    symlink(quorate_binary(), dir.join("zkCli.sh")).expect("create symlink");
    let arguments = [
        "-client-configuration",
        "client.properties",
        "-server",
        &address,
        "stat",
        "/zookeeper/config",
    ];
    let output = command(&dir.join("zkCli.sh")).args(arguments).output().expect("run zkCli.sh");
    assert!(output.status.success(), "{}", stderr_text(&output));
}
