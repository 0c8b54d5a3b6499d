//! The manual's procedure for a deleted namespace, on a real control plane.

use super::{CONTROL_PLANE_PHASES, start_control_plane};
use crate::scenarios::backup_recover::namespace::follow_manual;
use crate::support::kubernetes::{Node, wait};
use crate::support::network;
use serde_json::{Value, json};
use std::fs;

const WIDGETS: &str = "/apis/example.com/v1/namespaces/shop/widgets";

#[test]
#[ignore = "needs Kubernetes; run by `cargo xtask prove kubernetes`"]
fn deleted_namespace_is_recovered() {
    network::run(&["n1"], || {
        let mut node = Node::new("n1");
        let url = node.path("/archive").display().to_string();
        let flags = json!([{"name": "backup-url", "value": "/archive"}, {"name": "backup-interval", "value": "1s"}]);
        fs::create_dir(&url).expect("create the archive's directory");
        node.configure(&node, &json!({"local": {"extraArgs": flags}}));
        node.init(&CONTROL_PLANE_PHASES);
        node.init(&["etcd local"]);
        node.start("etcd");
        node.wait_ready("etcd");
        start_control_plane(&mut node);

        populate(&node);
        let before = objects(&node);
        let revision = archived_revision(&node, &url);
        node.kubectl("delete rolebinding revoked --namespace=default");
        node.kubectl("delete namespace shop shop-test");

        // The next controller manager would otherwise wait ten minutes for the lease.
        node.kill("kube-controller-manager");
        node.kubectl("delete lease kube-controller-manager --namespace=kube-system");
        let pki = node.path("/etc/kubernetes/pki/etcd").display().to_string();
        let variables = format!(
            "ETCDCTL_ENDPOINTS=https://{}:2379 ETCDCTL_CACERT={pki}/ca.crt \
             ETCDCTL_CERT={pki}/healthcheck-client.crt ETCDCTL_KEY={pki}/healthcheck-client.key",
            node.address
        );
        follow_manual(&url, "shop", &format!("--to-revision {revision}"), &variables);
        node.start("kube-controller-manager");

        // The controllers, including the garbage collector, work and leave the recovered objects
        // alone.
        super::workload::deploy(&node, "after");
        assert_eq!(objects(&node), before);
        let api = node.api();
        assert_eq!(api.get("/api/v1/namespaces/shop").json()["status"]["phase"], "Active");
        assert_eq!(api.get("/api/v1/namespaces/shop-test").status, 404);
        assert_eq!(
            api.get("/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings/revoked")
                .status,
            404
        );
    });
}

fn populate(node: &Node) {
    for line in [
        "create namespace shop",
        "create namespace shop-test",
        "create rolebinding revoked --namespace=default --clusterrole=admin --user=ann",
        "create deployment web --namespace=shop --image=none --replicas=2",
        "create service clusterip web --namespace=shop --tcp=80",
        "create secret generic web --namespace=shop --from-literal=key=value",
    ] {
        node.kubectl(line);
    }

    let api = node.api();
    let version = json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}});
    let names = json!({"plural": "widgets", "kind": "Widget"});
    let spec = json!({"group": "example.com", "scope": "Namespaced", "names": names, "versions": [version]});
    let definition = json!({"metadata": {"name": "widgets.example.com"}, "spec": spec});
    api.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", &definition);
    wait("the custom resource's definition", || api.get(WIDGETS).status == 200);
    let widget = api.create(
        WIDGETS,
        &json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "a"}}),
    );

    // This key is recovered before its owner's.
    let owner = json!({"apiVersion": "example.com/v1", "kind": "Widget", "name": "a", "uid": widget["metadata"]["uid"]});
    api.create(
        "/api/v1/namespaces/shop/configmaps",
        &json!({"metadata": {"name": "owned", "ownerReferences": [owner]}}),
    );
    wait("the controllers' objects", || {
        let objects = objects(node);
        objects.matches("Pod/").count() == 2 && objects.contains("ConfigMap/kube-root-ca.crt")
    });
}

/// The kind, name and UID of the namespace's objects.
fn objects(node: &Node) -> String {
    let kinds = "configmaps,deployments,pods,replicasets,secrets,serviceaccounts,services,widgets";
    let template =
        "{{range.items}}{{.kind}}/{{.metadata.name}}={{.metadata.uid}}{{println}}{{end}}";
    node.kubectl(&format!("get {kinds} --namespace=shop --output=go-template={template}"))
}

/// Waits until the archive has the current revision, and returns it.
fn archived_revision(node: &Node, url: &str) -> u64 {
    let status = node.etcd().send("POST", "/v3/maintenance/status", &json!({})).json();
    let revision =
        status["header"]["revision"].as_str().and_then(|text| text.parse().ok()).expect("revision");
    wait("the archive", || {
        let list: Value = serde_json::from_str(&node.quorate(&format!("backup list {url} --json")))
            .expect("valid JSON");
        list["ranges"][0]["to"]["revision"].as_u64() >= Some(revision)
    });
    revision
}
