//! Kubespray configures etcd through an environment file, and parses the output of the etcdctl that
//! it installs.

use super::nodes::{self, Nodes, initial_cluster, peer_url};
use crate::support::certificates::RSA;
use crate::support::stderr_text;

const ENVIRONMENT: &str = "ETCD_NAME=$NAME ETCD_DATA_DIR=$DATA ETCD_INITIAL_CLUSTER_TOKEN=k8s_etcd ETCD_PROXY=off \
     ETCD_LISTEN_CLIENT_URLS=https://$IP:2379,https://127.0.0.1:2379 \
     ETCD_ADVERTISE_CLIENT_URLS=https://$IP:2379 ETCD_LISTEN_PEER_URLS=https://$IP:2380 \
     ETCD_INITIAL_ADVERTISE_PEER_URLS=https://$IP:2380 ETCD_ELECTION_TIMEOUT=5000 \
     ETCD_HEARTBEAT_INTERVAL=250 ETCD_METRICS=basic ETCD_LOG_LEVEL=info \
     ETCD_AUTO_COMPACTION_RETENTION=8 ETCD_SNAPSHOT_COUNT=100000 ETCD_MAX_SNAPSHOTS=5 \
     ETCD_MAX_WALS=5 ETCD_QUOTA_BACKEND_BYTES=2147483648 ETCD_MAX_REQUEST_BYTES=1572864 \
     ETCD_CLIENT_CERT_AUTH=true ETCD_PEER_CLIENT_CERT_AUTH=True \
     ETCD_{,PEER_}TRUSTED_CA_FILE=$PKI/ca.crt ETCD_{,PEER_}CERT_FILE=$PKI/member.crt \
     ETCD_{,PEER_}KEY_FILE=$PKI/member.key ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK=True \
     ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL=5s";

/// Most tasks list the whole inventory, including hosts on which no member runs.
const ETCDCTL: &str = "ETCDCTL_API=3 \
     ETCDCTL_ENDPOINTS=https://192.0.2.3:2379,https://192.0.2.2:2379,https://192.0.2.1:2379 \
     etcdctl";

#[test]
fn cluster_survives_its_lifecycle() {
    nodes::run(Some(RSA), |nodes| {
        nodes.ok(1, r"etcd --version | grep -E '^etcd Version: [0-9]+\.[0-9]+\.[0-9]+$'");
        start_service(nodes, 1, 1, "new");
        wait_healthy(nodes, 1);
        nodes.ok(1, "etcdctl put state saved");

        // A second run rewrites the state to `existing`, and takes a backup before the restart.
        nodes.ok(1, "test -d $DATA/member; etcdctl snapshot save before-restart.db");
        nodes.stop(1);
        start_service(nodes, 1, 1, "existing");
        wait_healthy(nodes, 1);

        join(nodes, 2);
        join(nodes, 3);

        nodes.kill(3);
        assert_eq!(count_endpoints(nodes), (2, 1));
        nodes.ok(3, "rm -r $DATA");
        nodes.retry(1, &format!("{ETCDCTL} member remove {}", nodes.member_id(3)));
        join(nodes, 3);
        nodes.assert_cluster(3, "saved");

        // After quorum loss, the snapshot comes from the survivor. It is restored with etcdctl, not
        // etcdutl.
        (2..=3).for_each(|node| nodes.kill(node));
        nodes.ok(1, "etcdctl snapshot save backup.db");
        nodes.kill(1);
        nodes.ok(
            1,
            "rm -r $DATA; etcdctl snapshot restore backup.db --name $NAME --initial-cluster \
             $NAME=https://$IP:2380 --initial-cluster-token k8s_etcd --initial-advertise-peer-urls \
             https://$IP:2380 --data-dir $DATA",
        );
        start_service(nodes, 1, 1, "existing");
        wait_healthy(nodes, 1);
        nodes.assert_cluster(1, "saved");
    });
}

fn join(nodes: &mut Nodes, node: u8) {
    // The service starts before the member is added. It must fail, or the play would block.
    start_service(nodes, node, 3, "existing");
    assert_eq!(nodes.exit_code(node), Some(1));
    let add = format!("{ETCDCTL} member add $NAME --peer-urls={}", peer_url(node));
    nodes.retry(node, &add);
    nodes.fails(
        1,
        &format!("etcdctl member add n{node} --peer-urls={}", peer_url(node)),
        "Peer URLs already exists",
    );
    nodes.ok(node, &format!("{ETCDCTL} member list | grep -w $IP"));
    start_service(nodes, node, node, "existing");
    wait_healthy(nodes, node);
}

fn start_service(nodes: &mut Nodes, node: u8, size: u8, state: &str) {
    let cluster = initial_cluster(size);
    nodes.start(node, &format!("exec env {ENVIRONMENT} ETCD_INITIAL_CLUSTER={cluster} ETCD_INITIAL_CLUSTER_STATE={state} \
         etcd"));
}

fn wait_healthy(nodes: &Nodes, node: u8) {
    nodes.retry(
        node,
        "curl -sfk --cert $PKI/member.crt --key $PKI/member.key https://$IP:2379/health",
    );
    nodes.retry(
        node,
        &format!("{ETCDCTL} endpoint --cluster status; {ETCDCTL} endpoint --cluster health"),
    );
}

/// Counts healthy endpoints on stdout and unhealthy ones on stderr. If the second number is larger,
/// Kubespray restores a snapshot.
fn count_endpoints(nodes: &Nodes) -> (usize, usize) {
    let output = nodes.output(1, &format!("{ETCDCTL} endpoint health"));
    (
        String::from_utf8_lossy(&output.stdout).matches("is healthy").count(),
        stderr_text(&output).matches("is unhealthy").count(),
    )
}
