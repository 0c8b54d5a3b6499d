//! kubeadm runs etcd as a static pod, and keeps the flags of a member's first start.

use super::nodes::{self, Nodes, TLS_FLAGS, initial_cluster, peer_url};
use crate::support::certificates::RSA;

#[test]
fn cluster_survives_its_lifecycle() {
    nodes::run(Some(RSA), |nodes| {
        start_pod(nodes, 1);
        wait_for_probes(nodes, 1);
        nodes.ok(1, "etcdctl put state saved");

        nodes.stop(1);
        start_pod(nodes, 1);
        wait_for_probes(nodes, 1);

        join(nodes, 2);
        join(nodes, 3);
        nodes.assert_cluster(3, "saved");

        // `kubeadm reset` removes the member, and tolerates one error if it must retry.
        nodes.stop(3);
        let remove = format!("go-etcdctl member remove {}", nodes.member_id(3));
        nodes.retry(1, &remove);
        nodes.fails(1, &remove, "etcdserver: member not found");
        nodes.ok(3, "rm -r $DATA/*");
        join(nodes, 3);
        nodes.assert_cluster(3, "saved");

        // Kubernetes documents a backup with the tools in the pod's image.
        nodes.ok(
            1,
            "etcdctl snapshot save backup.db; etcdutl --write-out=table snapshot status backup.db; \
             etcdctl put state lost",
        );
        (1..=3).for_each(|node| nodes.kill(node));
        nodes.ok(1, "rm -r $DATA; etcdutl --data-dir $DATA snapshot restore backup.db");
        start_pod(nodes, 1);
        wait_for_probes(nodes, 1);
        nodes.assert_cluster(1, "saved");
    });
}

fn join(nodes: &mut Nodes, node: u8) {
    let add = format!("go-etcdctl member add n{node} --learner --peer-urls={}", peer_url(node));
    nodes.retry(1, &add);
    nodes.fails(1, &add, "etcdserver: Peer URLs already exists");
    start_pod(nodes, node);
    // kubeadm promotes a learner only after it has published its name.
    nodes.retry(1, &format!("go-etcdctl member list | grep 'started, n{node},'"));
    nodes.retry(1, &format!("go-etcdctl member promote {}", nodes.member_id(node)));
    wait_for_probes(nodes, node);
}

fn start_pod(nodes: &mut Nodes, node: u8) {
    let cluster = initial_cluster(node);
    let state = if node == 1 { "" } else { "--initial-cluster-state=existing" };
    let script = format!(
        "mkdir -p -m 700 $DATA; exec etcd --name=$NAME --data-dir=$DATA {TLS_FLAGS} \
         --initial-cluster={cluster} {state} \
         --listen-client-urls=https://127.0.0.1:2379,https://$IP:2379 \
         --advertise-client-urls=https://$IP:2379 --listen-peer-urls=https://$IP:2380 \
         --initial-advertise-peer-urls=https://$IP:2380 \
         --listen-metrics-urls=http://127.0.0.1:2381 --feature-gates=InitialCorruptCheck=true \
         --snapshot-count=10000 --watch-progress-notify-interval=5s"
    );
    nodes.start(node, &script);
}

/// The kubelet's probes, and kubeadm's check that the status lists no errors.
fn wait_for_probes(nodes: &Nodes, node: u8) {
    nodes
        .retry(node, "curl -sf http://127.0.0.1:2381/readyz; curl -sf http://127.0.0.1:2381/livez");
    nodes.retry(node, "go-etcdctl endpoint status -w json | grep -v errors");
}
