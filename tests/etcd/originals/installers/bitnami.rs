//! Bitnami's start script runs etcd once to read its log. Depending on that log, it keeps or
//! deletes the data directory.

use super::nodes::{self, Nodes};

const ENVIRONMENT: &str = "export ETCD_NAME=$NAME ETCD_DATA_DIR=$DATA ETCD_LOG_LEVEL=info ETCD_ON_K8S=yes \
     ETCD_CERT_FILE= ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379 \
     ETCD_ADVERTISE_CLIENT_URLS=http://$NAME:2379 ETCD_AUTO_TLS=false \
     ETCD_LISTEN_PEER_URLS=http://0.0.0.0:2380 ETCD_INITIAL_ADVERTISE_PEER_URLS=http://$NAME:2380 \
     ETCD_ROOT_PASSWORD=secret \
     ETCD_INITIAL_CLUSTER=n1=http://n1:2380,n2=http://n2:2380,n3=http://n3:2380 \
     ETCD_INITIAL_CLUSTER_TOKEN=etcd-cluster-k8s";
const ETCDCTL: &str = "etcdctl --endpoints=n1:2379,n2:2379,n3:2379";

/// The script waits, without a timeout, for this text or one of `DELETE`.
const KEEP: &str = "established TCP streaming connection with remote peer";
const DELETE: [&str; 4] = [REMOVED, OTHER_CLUSTER, FATAL, "ignored streaming request; ID mismatch"];
const REMOVED: &str = "the member has been permanently removed from the cluster";
const OTHER_CLUSTER: &str = r#""error":"cluster ID mismatch""#;
const FATAL: &str = r#""level":"fatal""#;

#[test]
fn cluster_survives_its_lifecycle() {
    nodes::run(None, |nodes| {
        // The script passes the password even before authentication is enabled.
        nodes.ok(
            1,
            "openssl genrsa -out ../jwt.pem 2048; echo export ETCDCTL_USER=root:secret > \
             ../profile",
        );
        nodes.ok(
            1,
            "echo export ETCD_AUTH_TOKEN=jwt,priv-key=../jwt.pem,sign-method=RS256,ttl=10m \
             ETCD_BCRYPT_COST=4 >> ../profile",
        );
        (1..=2).for_each(|node| {
            start(nodes, node, "ETCD_INITIAL_CLUSTER=n1=http://n1:2380,n2=http://n2:2380")
        });
        nodes.retry(
            1,
            "etcdctl member list; etcdctl auth status | grep 'Authentication Status: false'",
        );
        nodes.ok(
            1,
            "etcdctl user add root --interactive=false <<< secret; etcdctl user grant-role root \
             root; etcdctl auth enable",
        );
        nodes.retry(
            2,
            "etcdctl auth status | grep 'Authentication Status: true'; etcdctl put state saved",
        );

        // If this fails, a new pod bootstraps a second cluster.
        nodes.retry(3, &format!("{ETCDCTL} endpoint status --cluster"));
        // The third pod is interrupted after it has added itself. The trial run does not load the
        // saved variables.
        add_self(nodes, 3);
        assert_eq!(trial_run(nodes, 3), Some(FATAL));
        replace_self(nodes, 3);

        nodes.stop(3);
        nodes.ok(3, "chmod -R 700 $DATA");
        assert_eq!(trial_run(nodes, 3), None);
        start(nodes, 3, "");
        nodes.assert_cluster(3, "saved");

        // After the loss of a volume, the first start fails. It must leave a file, or the script
        // never makes the trial run.
        nodes.kill(3);
        nodes.ok(3, "rm -r $DATA/*");
        start(nodes, 3, "");
        assert_eq!(nodes.exit_code(3), Some(1));
        assert_ne!(nodes.ok(3, "ls $DATA"), "");
        assert_eq!(trial_run(nodes, 3), Some(FATAL));
        replace_self(nodes, 3);

        // Scaling down removes the member but keeps its volume.
        nodes.stop(3);
        remove_self(nodes, 3);
        nodes.retry(3, "etcdctl --endpoints=n1:2379,n2:2379 endpoint health");
        assert_eq!(trial_run(nodes, 3), Some(REMOVED));

        nodes.ok(
            3,
            "etcdctl snapshot save ../backup.db --endpoints=n1:2379; etcdctl put state lost \
             --endpoints=n1:2379",
        );
        (1..=2).for_each(|node| nodes.kill(node));
        for node in 1..=3 {
            let restore = "rm -r $DATA; etcdutl snapshot restore ../backup.db --data-dir $DATA --name $NAME \
                 --initial-cluster $ETCD_INITIAL_CLUSTER --initial-cluster-token \
                 $ETCD_INITIAL_CLUSTER_TOKEN --initial-advertise-peer-urls \
                 $ETCD_INITIAL_ADVERTISE_PEER_URLS";
            nodes.ok(node, &format!("{ENVIRONMENT}; {restore}"));
            start(nodes, node, "");
        }
        nodes.assert_cluster(3, "saved");
    });
}

#[test]
fn log_condemns_only_unusable_data() {
    nodes::run(None, |nodes| {
        (1..=3).for_each(|node| start(nodes, node, ""));
        nodes.assert_cluster(3, "");
        nodes.stop(3);
        for mistake in [
            "ETCD_LISTEN_PEER_URLS=http://192.0.2.1:2380",
            "ETCD_LISTEN_CLIENT_URLS=https://0.0.0.0:2379",
            "ETCD_MAX_TXN_OPS=x",
        ] {
            start(nodes, 3, mistake);
            assert_eq!(
                (nodes.exit_code(3), reason_to_delete(nodes, 3)),
                (Some(1), None),
                "{mistake}"
            );
        }

        let start_other_cluster = |nodes: &mut Nodes, node| {
            nodes.kill(node);
            start(nodes, node, "ETCD_DATA_DIR=other ETCD_INITIAL_CLUSTER=$NAME=http://$NAME:2380");
            nodes.wait_ready(node);
        };
        start_other_cluster(nodes, 1);
        start(nodes, 3, "");
        nodes.wait_for_log(3, &["it belongs to cluster"]);
        nodes.stop(3);
        assert_eq!(reason_to_delete(nodes, 3), None, "one peer is not a majority");
        start_other_cluster(nodes, 2);
        assert_eq!(trial_run(nodes, 3), Some(OTHER_CLUSTER));

        nodes.ok(3, "tr '\\0' x < $DATA/member/snap/db/manifest > corrupt; mv corrupt $DATA/member/snap/db/manifest");
        assert_eq!(
            trial_run(nodes, 3),
            Some(OTHER_CLUSTER),
            "the data file is rebuilt from the WAL"
        );
    });
}

/// Returns the text for which the script would delete the data.
fn trial_run(nodes: &mut Nodes, node: u8) -> Option<&'static str> {
    start(nodes, node, "");
    nodes.wait_for_log(node, &[&DELETE[..], &[KEEP]].concat());
    nodes.stop(node);
    reason_to_delete(nodes, node)
}

fn reason_to_delete(nodes: &Nodes, node: u8) -> Option<&'static str> {
    DELETE.into_iter().find(|text| nodes.log(node).contains(text))
}

fn replace_self(nodes: &mut Nodes, node: u8) {
    nodes.ok(node, "rm -r $DATA");
    remove_self(nodes, node);
    add_self(nodes, node);
    start(nodes, node, "source $DATA/new_member_envs");
    nodes.assert_cluster(3, "saved");
}

/// Earlier scripts recognize their own removal by this output.
fn remove_self(nodes: &Nodes, node: u8) {
    let id =
        nodes.ok(node, &format!("{ETCDCTL} member list | grep -w http://$NAME:2380 | cut -d, -f1"));
    nodes.retry(
        node,
        &format!(
            "{ETCDCTL} member remove {id} --debug=true | grep -E '^Member +{id} removed from \
             cluster +[0-9a-f]+$'"
        ),
    );
}

fn add_self(nodes: &Nodes, node: u8) {
    let add = format!("{ETCDCTL} member add $NAME --peer-urls=http://$NAME:2380");
    nodes.retry(node, &format!("mkdir -p $DATA; {add} | grep ^ETCD_ > $DATA/new_member_envs"));
}

fn start(nodes: &mut Nodes, node: u8, overrides: &str) {
    nodes.start(node, &format!("{ENVIRONMENT}; set -a\n{overrides}\nexec etcd"));
}
