//! Talos passes the initial cluster only while the data directory is empty, and restores snapshots
//! with Go's library.

use super::nodes::{self, Nodes, TLS_FLAGS, initial_cluster, peer_url};
use crate::support::certificates::ECDSA;
use crate::support::wait;

#[test]
fn cluster_survives_its_lifecycle() {
    nodes::run(Some(ECDSA), |nodes| {
        start_service(
            nodes,
            1,
            &format!("--initial-cluster-state=new --initial-cluster={}", initial_cluster(1)),
        );
        nodes.wait_ready(1);
        nodes.ok(1, "go-etcdctl put state saved");
        join(nodes, 2, "");
        // Talos copies the member list, in which another unstarted member would have no name.
        join(nodes, 3, ",=https://127.0.0.1:1");

        nodes.kill(2);
        start_service(nodes, 2, "");
        nodes.assert_cluster(3, "saved");

        // A node leaves through its own member, and empties the directory while the member is still
        // running.
        let id = nodes.member_id(3);
        wait("n3 to leave", || {
            nodes.output(3, &format!("go-etcdctl member remove {id}")).status.success()
                || !nodes.ok(1, "etcdctl member list").contains(&id)
        });
        nodes.ok(3, "rm -r $DATA/*");
        nodes.stop(3);
        assert_eq!(nodes.ok(3, "ls -A $DATA"), "", "Talos joins only with an empty directory");
        join(nodes, 3, "");
        nodes.assert_cluster(3, "saved");

        nodes.ok(1, "go-etcdctl snapshot save backup.db; go-etcdctl put state lost");
        for node in 1..=3 {
            nodes.kill(node);
            nodes.ok(node, "rm -r $DATA/*");
        }
        nodes.ok(
            1,
            "go-etcdctl snapshot status backup.db; go-etcdctl snapshot restore backup.db \
             --name=$NAME --data-dir=$DATA --initial-cluster=$NAME=https://$IP:2380 \
             --initial-advertise-peer-urls=https://$IP:2380 --initial-cluster-token=",
        );
        start_service(nodes, 1, "");
        nodes.wait_ready(1);
        join(nodes, 2, "");
        nodes.assert_cluster(2, "saved");
    });
}

fn join(nodes: &mut Nodes, node: u8, unstarted: &str) {
    nodes.retry(
        1,
        &format!("go-etcdctl member add n{node} --learner --peer-urls={}", peer_url(node)),
    );
    let promote = format!("go-etcdctl member promote {}", nodes.member_id(node));
    nodes.fails(1, &promote, "can only promote a learner member which is in sync with leader");
    start_service(
        nodes,
        node,
        &format!(
            "--initial-cluster-state=existing --initial-cluster={}{unstarted}",
            initial_cluster(node)
        ),
    );
    nodes.retry(1, &promote);
    // The health check, and the call from whose header Talos takes the member ID.
    nodes.retry(node, "go-etcdctl get health; go-etcdctl alarm list -w json | grep member_id");
}

fn start_service(nodes: &mut Nodes, node: u8, initial_flags: &str) {
    let script = format!(
        "mkdir -p -m 700 $DATA; exec etcd --name=$NAME --data-dir=$DATA {TLS_FLAGS} \
         {initial_flags} --auto-tls=false --peer-auto-tls=false --tls-min-version=TLS1.3 \
         --watch-progress-notify-interval=5s --listen-client-urls=https://0.0.0.0:2379 \
         --listen-client-http-urls=https://0.0.0.0:2383 --listen-peer-urls=https://0.0.0.0:2380 \
         --advertise-client-urls=https://$IP:2379 --initial-advertise-peer-urls=https://$IP:2380 \
         --feature-gates=InitialCorruptCheck=true --feature-gates=CompactHashCheck=true"
    );
    nodes.start(node, &script);
}
