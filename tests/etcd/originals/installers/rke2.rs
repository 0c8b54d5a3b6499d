//! RKE2 keeps its own files in the data directory, and reads `member/snap/db` with Go's library
//! before each restart.

use super::nodes::{self, Nodes, initial_cluster, peer_url};
use crate::support::certificates::ECDSA;

const CONFIG: &str = "
name: $(cat $DATA/name)
data-dir: $DATA
advertise-client-urls: https://$IP:2379
listen-client-urls: https://127.0.0.1:2379,https://$IP:2379
listen-client-http-urls: https://127.0.0.1:2382
listen-metrics-urls: http://127.0.0.1:2381
listen-peer-urls: https://127.0.0.1:2380,https://$IP:2380
client-transport-security:
  {cert-file: $PKI/member.crt, key-file: $PKI/member.key, client-cert-auth: true, trusted-ca-file: $PKI/ca.crt}
peer-transport-security:
  {cert-file: $PKI/member.crt, key-file: $PKI/member.key, client-cert-auth: true, trusted-ca-file: $PKI/ca.crt}
election-timeout: 5000
heartbeat-interval: 500
snapshot-count: 10000
experimental-initial-corrupt-check: true
experimental-watch-progress-notify-interval: 5000000000
logger: zap
log-outputs: [stderr]
";

const NEW_CLUSTER: &str = "
initial-advertise-peer-urls: https://$IP:2380
initial-cluster: $(cat $DATA/name)=https://$IP:2380
initial-cluster-state: new
";

#[test]
fn cluster_survives_its_lifecycle() {
    nodes::run(Some(ECDSA), |nodes| {
        install(nodes);
        nodes.ok(1, "go-etcdctl put /bootstrap/token rotated-certificates");
        assert_go_reads_bootstrap_key(nodes, 1, "rotated-certificates");
        nodes.stop(1);
        start_pod(nodes, 1, NEW_CLUSTER);
        check_member(nodes, 1);
        join(nodes, 2);
        join(nodes, 3);

        // A node needs a tombstone to join again, whether its removed member was stopped or exited.
        nodes.ok(1, "test ! -e $DATA/tombstone");
        nodes.retry(1, &format!("go-etcdctl member remove {}", nodes.member_id(3)));
        nodes.wait_for_log(3, &["removed from the cluster"]);
        nodes.stop(3);
        nodes.ok(3, "rm $DATA/tombstone");
        start_pod(nodes, 3, "");
        assert_eq!(nodes.exit_code(3), Some(0));
        nodes.ok(3, "test -f $DATA/tombstone; mv $DATA removed");
        join(nodes, 3);
        nodes.assert_cluster(3, "saved");

        nodes.ok(1, "go-etcdctl snapshot save backup.db; go-etcdctl put state later");
        (1..=3).for_each(|node| nodes.kill(node));
        reset_cluster(nodes, "n1-reset");
        nodes.assert_cluster(1, "later");

        nodes.stop(1);
        nodes.ok(
            1,
            "mv $DATA old; go-etcdctl snapshot restore backup.db --name=$NAME --data-dir=$DATA \
             --initial-cluster-token= --initial-cluster=$NAME=https://$IP:2380 \
             --initial-advertise-peer-urls=https://$IP:2380",
        );
        reset_cluster(nodes, "n1-restored");
        // This member receives a snapshot, which must replace the relocated data file.
        nodes.ok(2, "rm -r $DATA");
        join(nodes, 2);
        assert_go_reads_bootstrap_key(nodes, 2, "rotated-certificates");
        nodes.kill(2);
        start_pod(nodes, 2, "");
        nodes.assert_cluster(2, "saved");
    });
}

#[test]
fn excerpt_is_never_mistaken_for_the_data() {
    nodes::run(Some(ECDSA), |nodes| {
        install(nodes);
        nodes.retry(1, "grep -q first-certificates $DATA/member/snap/db");
        nodes.stop(1);
        nodes.fails(
            1,
            "etcdutl snapshot restore --skip-hash-check $DATA/member/snap/db",
            "only RKE2's bootstrap keys",
        );
        nodes.start(1, "exec go-etcd --config-file=$DATA/config");
        assert_ne!(nodes.exit_code(1), Some(0));
        assert!(nodes.log(1).contains("quorate.wal"), "Go etcd must fail on the guard segment");

        nodes.ok(
            1,
            "cp -a $DATA unmanaged; rm unmanaged/name; quorate restore $DATA --data-dir=restored; \
             quorate to-etcd $DATA",
        );
        for command in
            ["etcd --data-dir=unmanaged", "etcd --data-dir=restored", "etcd --data-dir=$DATA"]
        {
            nodes.start(1, &format!("exec {command}"));
            nodes.wait_ready(1);
            assert_eq!(
                nodes.ok(1, "unset ${!ETCDCTL_*}; etcdctl get state --print-value-only"),
                "saved",
                "{command}"
            );
            nodes.kill(1);
        }
        assert_eq!(nodes.ok(1, "ls unmanaged/member/snap"), "db");
    });
}

fn install(nodes: &mut Nodes) {
    start_pod(nodes, 1, NEW_CLUSTER);
    check_member(nodes, 1);
    nodes.ok(1, "go-etcdctl put state saved; go-etcdctl put /bootstrap/token first-certificates");
}

/// A joining member gets no `initial-advertise-peer-urls`.
fn join(nodes: &mut Nodes, node: u8) {
    nodes.retry(
        1,
        &format!("go-etcdctl member add n{node} --learner --peer-urls={}", peer_url(node)),
    );
    start_pod(
        nodes,
        node,
        &format!("initial-cluster: {}\ninitial-cluster-state: existing", initial_cluster(node)),
    );
    nodes.retry(1, &format!("go-etcdctl member promote {}", nodes.member_id(node)));
    check_member(nodes, node);
}

/// `--cluster-reset` renames the member and starts it once with `force-new-cluster`.
fn reset_cluster(nodes: &mut Nodes, name: &str) {
    nodes.ok(1, &format!("printf {name} > $DATA/name"));
    start_pod(nodes, 1, &format!("{NEW_CLUSTER}force-new-cluster: true"));
    check_member(nodes, 1);
    nodes.stop(1);
    start_pod(nodes, 1, NEW_CLUSTER);
    check_member(nodes, 1);
}

fn start_pod(nodes: &mut Nodes, node: u8, initial: &str) {
    nodes.ok(node, "mkdir -p -m 700 $DATA; test -f $DATA/name || printf $NAME > $DATA/name");
    nodes.start(
        node,
        &format!("echo \"{CONFIG}{initial}\" > $DATA/config; exec etcd --config-file=$DATA/config"),
    );
}

/// The pod's probe, and RKE2's checks before it starts the API server.
fn check_member(nodes: &Nodes, node: u8) {
    nodes.wait_ready(node);
    nodes.retry(
        node,
        "curl -sf 'http://127.0.0.1:2381/health?serializable=true'; test -d $DATA/member/wal
         go-etcdctl defrag; go-etcdctl alarm disarm; go-etcdctl endpoint status -w json | grep -v -e errors -e isLearner
         go-etcdctl member list | grep \"$(cat $DATA/name), https://$IP:2380\"",
    );
}

/// Has Go etcd load a copy of the running member's `db`. It runs on the third node, which must be
/// idle.
fn assert_go_reads_bootstrap_key(nodes: &mut Nodes, node: u8, value: &str) {
    nodes.retry(node, &format!("cp $DATA/member/snap/db ../copy.db; grep -q {value} ../copy.db"));
    nodes.ok(3, "rm -rf copy; mkdir -p copy/member/snap; mv ../copy.db copy/member/snap/db");
    nodes.start(3, "exec go-etcd --data-dir=copy --heartbeat-interval=20 --election-timeout=100");
    nodes.wait_ready(3);
    assert_eq!(
        nodes.ok(3, "unset ${!ETCDCTL_*}; etcdctl get --prefix ''"),
        format!("/bootstrap/token\n{value}")
    );
    nodes.kill(3);
}
