//! A real Kubernetes control plane on Quorate, in both of kubeadm's topologies. Run with
//! `cargo xtask prove kubernetes`.
//!
//! There is no kubelet or container runtime: the test runs the commands and probes of kubeadm's
//! manifests itself.
//!
//! | Topology | Checks |
//! |---|---|
//! | Stacked etcd | kubeadm adds and promotes two learners, removes a member, and joins its host again |
//! | External etcd | kubeadm sets up the members, and its preflight accepts their version |
//! | Both | Deployments and garbage collection; paginated, streaming and cached lists; conflicts; compaction; event expiry; complete watches through two leader kills; backup, and restore under a running API server |

mod namespace_recovery;
mod workload;

use crate::support::kubernetes::{Node, wait};
use crate::support::network;
use serde_json::json;
use std::fs;

const ETCD_CA: [&str; 2] = ["pki/etcd/ca.crt", "pki/etcd/ca.key"];
const CONTROL_PLANE_PHASES: [&str; 3] = ["certs all", "kubeconfig all", "control-plane all"];

#[test]
#[ignore = "needs Kubernetes; run by `cargo xtask prove kubernetes`"]
fn kubernetes_runs_on_stacked_etcd() {
    let hosts = ["n1", "n2", "n3"];
    network::run(&hosts, || {
        let mut nodes = hosts.map(Node::new);
        for node in &nodes {
            node.configure(&nodes[0], &json!({"local": {}}));
        }
        let [first, others @ ..] = &mut nodes;
        first.init(&CONTROL_PLANE_PHASES);
        first.init(&["etcd local"]);
        first.start("etcd");
        first.wait_ready("etcd");
        start_control_plane(first);
        let api = first.api();
        first.register(&api);
        first.init(&["upload-config all", "bootstrap-token --skip-token-print"]);
        for node in others {
            node.copy_from(first, &ETCD_CA);
            node.copy_from(first, &["pki/ca.crt", "pki/ca.key"]);
            node.init(&CONTROL_PLANE_PHASES);
            node.join_etcd();
            node.register(&api);
        }
        assert_eq!(voters(first), hosts);

        workload::deploy(first, "before");
        workload::run(&api, &mut nodes);

        let [first, _, last] = &mut nodes;
        last.kubeadm("reset phase remove-etcd-member");
        assert_eq!(voters(first), hosts[..2]);
        wait("the removed member to exit", || last.has_exited("etcd"));
        let leftovers: Vec<_> =
            fs::read_dir(last.path("/var/lib/etcd")).expect("list data directory").collect();
        assert!(leftovers.is_empty(), "the next join's preflight would reject {leftovers:?}");
        last.join_etcd();
        assert_eq!(voters(last), hosts);
        workload::deploy(first, "after");
    });
}

#[test]
#[ignore = "needs Kubernetes; run by `cargo xtask prove kubernetes`"]
fn kubernetes_runs_on_external_etcd() {
    let hosts = ["control", "e1", "e2", "e3"];
    network::run(&hosts, || {
        let [mut control, mut members @ ..] = hosts.map(Node::new);
        let local = json!({"local": {"extraArgs": [{"name": "initial-cluster", "value": initial_cluster(&members)}]}});
        for member in &members {
            member.configure(&control, &local);
        }
        members[0].init(&["certs etcd-ca", "certs apiserver-etcd-client"]);
        for member in &members[1..] {
            member.copy_from(&members[0], &ETCD_CA);
        }
        for member in &mut members {
            member.init(&[
                "certs etcd-server",
                "certs etcd-peer",
                "certs etcd-healthcheck-client",
                "etcd local",
            ]);
        }
        start_etcd(&mut members);

        let files =
            ["pki/etcd/ca.crt", "pki/apiserver-etcd-client.crt", "pki/apiserver-etcd-client.key"];
        control.copy_from(&members[0], &files);
        let [ca, cert, key] = files.map(|file| format!("/etc/kubernetes/{file}"));
        let endpoints = members.each_ref().map(|member| format!("https://{}:2379", member.address));
        let external = json!({"external": {"endpoints": endpoints, "caFile": ca, "certFile": cert, "keyFile": key}});
        control.configure(&control, &external);
        let preflight = control.preflight();
        assert!(
            preflight.contains("validating the external etcd version")
                && !preflight.contains("ExternalEtcd"),
            "{preflight}"
        );
        control.init(&CONTROL_PLANE_PHASES);
        start_control_plane(&mut control);

        workload::deploy(&control, "before");
        workload::run(&control.api(), &mut members);
        workload::deploy(&control, "after");
    });
}

fn start_control_plane(node: &mut Node) {
    node.start("kube-apiserver");
    node.wait_ready("kube-apiserver");
    node.start("kube-controller-manager");
}

fn start_etcd(members: &mut [Node]) {
    members.iter_mut().for_each(|member| member.start("etcd"));
    members.iter_mut().for_each(|member| member.wait_ready("etcd"));
}

fn initial_cluster(members: &[Node]) -> String {
    members
        .iter()
        .map(|member| format!("{}={}", member.name, member.peer_url()))
        .collect::<Vec<_>>()
        .join(",")
}

fn voters(node: &Node) -> Vec<String> {
    let list =
        node.etcd().send("POST", "/v3/cluster/member/list", &json!({"linearizable": true})).json();
    let voters = list["members"]
        .as_array()
        .expect("member list")
        .iter()
        .filter(|member| member["isLearner"] != true);
    let mut names: Vec<String> =
        voters.map(|member| member["name"].as_str().unwrap_or_default().to_owned()).collect();
    names.sort();
    names
}
